//! Reads the Users and Secrets that a Cluster's `logins` refer to.
//! An unusable entry is omitted and reported, so that no tenant can block the Cluster.

use std::collections::BTreeMap;

use api::cluster::{Cluster, LOGINS_RESOLVED, Login};
use api::{Reason, ResourceId, SecretKeyRef, User};
use k8s_openapi::api::core::v1::Secret;
use kube::core::DeserializeGuard;
use kube::{Api, Client, ResourceExt};
use reconcile::logins::{Logins, Stored};

use super::validate::ValidCluster;
use crate::conditions::ConditionState;
use crate::named::get_named;

const CREDS_KEY: &str = "user.creds";
/// How many problems the condition lists.
const NAMED_MAX: usize = 8;

/// Reads and resolves the Cluster's logins.
///
/// # Errors
/// If the API server fails. Omitting entries in that case would disconnect their clients.
pub async fn read(cluster: &Cluster, client: &Client) -> kube::Result<Logins> {
    let (namespace, logins) = (
        cluster.namespace().unwrap_or_default(),
        &cluster.spec.logins,
    );
    let id = format!("{namespace}/{}", cluster.name_any());
    let (mut secrets, mut users) = (BTreeMap::new(), BTreeMap::new());
    for login in logins {
        if let Some(reference) = login.secret() {
            secrets.insert(reference, entry(client, &namespace, reference).await?);
        }
        let user = login.user(&namespace);
        let found = creds(client, &user, &id).await?;
        users.insert(user, found);
    }
    let secret = |reference: &SecretKeyRef| secrets[reference].clone();
    Ok(Logins::resolve(logins, &namespace, secret, |user| {
        users[user].clone()
    }))
}

/// The names of the Secrets in the Cluster's namespace that hold passwords and tokens.
pub fn secrets(cluster: &Cluster) -> impl Iterator<Item = String> {
    let named = cluster.spec.logins.iter().filter_map(Login::secret);
    named.map(|reference| reference.name.clone())
}

async fn creds(client: &Client, id: &ResourceId, cluster: &str) -> kube::Result<Stored> {
    let api: Api<DeserializeGuard<User>> = Api::namespaced(client.clone(), &id.namespace);
    let user = visible(get_named(&api, &id.name).await)?.and_then(|user| user.0.ok());
    // All these cases get the same message, because the User may be in a namespace that the Cluster's owner cannot see.
    let is_here = |user: &User| {
        user.status
            .as_ref()
            .and_then(|status| status.cluster.as_deref())
            == Some(cluster)
    };
    let Some(user) = user.filter(is_here) else {
        return Ok(Err(format!(
            "{id} does not exist or has no credentials for this Cluster yet"
        )));
    };
    let name = user.spec.secret_template.and_then(|template| template.name);
    let reference = SecretKeyRef {
        name: name.unwrap_or_else(|| id.name.clone()),
        key: CREDS_KEY.to_owned(),
    };
    let found = entry(client, &id.namespace, &reference).await?;
    Ok(found.map_err(|_| format!("{id} has no password yet; it needs authMethod: Password")))
}

async fn entry(client: &Client, namespace: &str, reference: &SecretKeyRef) -> kube::Result<Stored> {
    let SecretKeyRef { name, key } = reference;
    let api: Api<Secret> = Api::namespaced(client.clone(), namespace);
    let bytes = visible(get_named(&api, name).await)?.and_then(|secret| secret.data?.remove(key));
    let text = bytes.and_then(|bytes| String::from_utf8(bytes.0).ok());
    let missing = || format!("Secret {name} does not exist or has no UTF-8 entry {key}");
    Ok(text.map(reconcile::Secret::new).ok_or_else(missing))
}

/// Treats an object in a namespace that the operator does not watch as missing.
fn visible<K>(found: kube::Result<Option<K>>) -> kube::Result<Option<K>> {
    match found {
        Err(kube::Error::Api(status)) if status.code == 403 => Ok(None),
        found => found,
    }
}

pub fn condition(cluster: &ValidCluster) -> Option<ConditionState> {
    let problems = &cluster.logins.problems;
    let named = problems[..problems.len().min(NAMED_MAX)].join("; ");
    let (reason, message) = match problems.len() {
        _ if cluster.spec.logins.is_empty() => return None,
        0 => (
            Reason::Resolved,
            "all logins are in the brokers' configuration".to_owned(),
        ),
        count => (Reason::LoginNotUsable, format!("{count} left out: {named}")),
    };
    Some(ConditionState::new(
        LOGINS_RESOLVED,
        problems.is_empty(),
        reason,
        &message,
    ))
}
