//! Packs the Secrets and manifests of one namespace into the key bundle of a backup, and restores the Secrets from it.
//!
//! A bundle has `index.json`, `secrets/NAME.json` and `resources/KIND-NAME.json`.
//! The operator never applies the resources; users do.

use std::collections::BTreeMap;

use api::backup::JobSettings;
use api::{Account, Bridge, Consumer, KVBucket, ObjectStore, Reason, Stream, User};
use backups::keys::Bundle;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{ListParams, ObjectMeta, PostParams};
use kube::{Api, ResourceExt as _};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Kind;
use super::run::Halt;
use super::target::{Target, clusters, list};
use crate::account::seed_place;
use crate::context::{Context, MANAGER};
use crate::names;
use crate::secrets::{LEDGER_KEY, MANAGED_BY, OPERATOR_KEY, SHARED_WITH};

const INDEX: &str = "index.json";
/// The value of the approval annotation that lets a Cluster start without some Users of the backup.
const REVOKE_MISSING_USERS: &str = "revoke-missing-users";
const NAMES_SHOWN_MAX: usize = 20;

#[derive(Default, Serialize, Deserialize)]
struct Index {
    namespace: String,
    /// The name and role of each Secret.
    secrets: Vec<(String, Role)>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
enum Role {
    ClusterKeys,
    /// A ledger, with the suffix that follows the Cluster's name in its Secret's name.
    Ledger(String),
    StorageKey,
    AccountSeed {
        account: String,
        entry: String,
    },
    AccountState {
        account: String,
    },
    Credentials {
        account: String,
        user: String,
    },
}

impl Role {
    fn account(&self) -> Option<&str> {
        match self {
            Role::AccountSeed { account, .. }
            | Role::AccountState { account }
            | Role::Credentials { account, .. } => Some(account),
            _ => None,
        }
    }

    /// The entry that must be equal in an existing Secret and in the backup.
    fn identity(&self) -> Option<&str> {
        match self {
            Role::ClusterKeys => Some(OPERATOR_KEY),
            Role::AccountSeed { entry, .. } => Some(entry),
            _ => None,
        }
    }
}

pub async fn collect(
    context: &Context,
    target: &Target,
    with_cluster: bool,
) -> Result<Bundle, Halt> {
    let namespace = &target.namespace;
    let secrets = Api::<Secret>::namespaced(context.client.clone(), namespace);
    let ours = ListParams::default().labels(&format!("{MANAGED_BY}={MANAGER}"));
    let ours = secrets.list(&ours).await?.into_iter();
    let ours: BTreeMap<String, Secret> = ours.map(|secret| (secret.name_any(), secret)).collect();
    let mut bundle = Bundle::new();
    let mut desired = Vec::new();
    for account in &target.accounts {
        let (name, (secret, entry)) = (account.name_any(), seed_place(account));
        for state in [format!("{name}-account"), format!("{name}-account-state")] {
            if state != secret && ours.contains_key(&state) {
                desired.push((
                    state,
                    Role::AccountState {
                        account: name.clone(),
                    },
                ));
            }
        }
        desired.push((
            secret,
            Role::AccountSeed {
                account: name,
                entry,
            },
        ));
        add_resource(&mut bundle, &json!(account));
    }
    for user in add_members::<User>(context, target, &mut bundle).await? {
        let secret = user
            .status
            .as_ref()
            .and_then(|status| status.credentials.clone());
        if let Some(secret) = secret.filter(|secret| ours.contains_key(secret)) {
            let account = user.spec.account_ref.name.clone();
            desired.push((
                secret,
                Role::Credentials {
                    account,
                    user: user.name_any(),
                },
            ));
        }
    }
    add_members::<Stream>(context, target, &mut bundle).await?;
    add_members::<KVBucket>(context, target, &mut bundle).await?;
    add_members::<ObjectStore>(context, target, &mut bundle).await?;
    add_members::<Consumer>(context, target, &mut bundle).await?;
    add_members::<Bridge>(context, target, &mut bundle).await?;
    if with_cluster {
        let name = &target.cluster.name;
        let cluster = json!(clusters(context, namespace).get(name).await?);
        add_resource(&mut bundle, &cluster);
        let storage_key = cluster["spec"]["jetstream"]["encryption"]["secretName"].as_str();
        desired.extend(storage_key.map(|secret| (secret.to_owned(), Role::StorageKey)));
        desired.extend(ours.keys().filter_map(|secret| {
            let end = secret
                .strip_prefix(name.as_str())
                .filter(|end| end.starts_with("-ledger-"))?;
            Some((secret.clone(), Role::Ledger(end.to_owned())))
        }));
        // The Cluster's keys come last, because the Cluster starts as soon as they are restored.
        desired.push((names::keys_secret(name), Role::ClusterKeys));
    }
    for (name, role) in &desired {
        let secret = match ours.get(name) {
            Some(secret) => Some(secret.clone()),
            None => secrets.get_opt(name).await?,
        };
        let mut secret = secret.ok_or_else(|| {
            Halt::pending(
                Reason::SecretNotFound,
                format!("Secret {name} does not exist"),
            )
        })?;
        secret.metadata = ObjectMeta {
            name: Some(name.clone()),
            labels: secret.metadata.labels,
            ..ObjectMeta::default()
        };
        if let (Role::Ledger(_), Some(data)) = (role, &mut secret.data) {
            // The copies of tenants' keys stay out of the Cluster's backup.
            data.retain(|entry, _| entry == LEDGER_KEY);
        }
        secret.labels_mut().remove(names::PROTECTED_LABEL);
        secret.labels_mut().remove(names::PROTECTED_BY_LABEL);
        bundle.insert(format!("secrets/{name}.json"), json!(secret).to_string());
    }
    let index = Index {
        namespace: namespace.clone(),
        secrets: desired,
    };
    bundle.insert(INDEX.to_owned(), json!(index).to_string());
    Ok(bundle)
}

/// Adds the resources of a kind that belong to the target's accounts, and returns them.
async fn add_members<K: Kind + Serialize>(
    context: &Context,
    target: &Target,
    bundle: &mut Bundle,
) -> kube::Result<Vec<K>> {
    let mut members = list::<K>(context, &target.namespace).await?;
    // Skip resources that another one owns and recreates, such as the User of a Bridge.
    members.retain(|object| {
        !object
            .owner_references()
            .iter()
            .any(|owner| api::is_served(&owner.api_version))
    });
    members.retain(|object| {
        let object = json!(object);
        let (account, stream) = (
            &object["spec"]["accountRef"],
            object["spec"]["streamRef"]["name"].as_str(),
        );
        let is_member = match account["name"].as_str() {
            Some(name) => {
                account["namespace"]
                    .as_str()
                    .is_none_or(|namespace| namespace == target.namespace)
                    && target
                        .accounts
                        .iter()
                        .any(|account| account.name_any() == name)
            }
            None => stream.is_some_and(|name| bundle.contains_key(&resource_path("Stream", name))),
        };
        if is_member {
            add_resource(bundle, &object);
        }
        is_member
    });
    Ok(members)
}

fn resource_path(kind: &str, name: &str) -> String {
    format!("resources/{}-{name}.json", kind.to_lowercase())
}

fn add_resource(bundle: &mut Bundle, object: &Value) {
    let (kind, metadata) = (
        object["kind"].as_str().unwrap_or_default(),
        &object["metadata"],
    );
    let manifest = json!({
        // `v1` could refuse a spec that was created as `v1alpha1`.
        "apiVersion": api::ALPHA_API_VERSION,
        "kind": kind,
        "metadata": {"name": metadata["name"], "labels": metadata["labels"]},
        "spec": object["spec"],
    });
    let name = metadata["name"].as_str().unwrap_or_default();
    bundle.insert(resource_path(kind, name), format!("{manifest:#}\n"));
}

/// Creates the Secrets that are missing, and changes none that exist.
pub async fn restore(
    context: &Context,
    namespace: &str,
    settings: &JobSettings,
    bundle: &Bundle,
    is_approved: impl Fn(&str) -> bool,
) -> Result<(), Halt> {
    let mut desired = secrets_of(bundle, settings)
        .map_err(|message| Halt::failed(Reason::KeysNotUsable, message))?;
    let secrets = Api::<Secret>::namespaced(context.client.clone(), namespace);
    let mut starts_cluster = false;
    for (secret, role) in &desired {
        let Some(entry) = role.identity() else {
            continue;
        };
        let seed =
            |secret: &Secret| Some(secret.data.as_ref()?.get(entry)?.0.trim_ascii().to_vec());
        match secrets.get_opt(&secret.name_any()).await? {
            Some(found) if seed(&found) != seed(secret) => {
                let message = format!(
                    "Secret {} holds another key than the backup, and is never overwritten; restore into a new \
                     namespace, or set skipKeys to restore only the streams",
                    secret.name_any()
                );
                return Err(Halt::failed(Reason::KeysDiffer, message));
            }
            found => starts_cluster |= found.is_none() && matches!(role, Role::ClusterKeys),
        }
    }
    if settings.cluster_ref.is_some() {
        let accounts = list::<Account>(context, namespace).await?;
        let users = list::<User>(context, namespace).await?;
        let mut missing = Vec::new();
        desired.retain(|(_, role)| match role {
            Role::AccountSeed { account, .. }
                if accounts.iter().all(|found| found.name_any() != *account) =>
            {
                missing.push(format!("Account {account}"));
                false
            }
            Role::Credentials { user, .. }
                if users.iter().all(|found| found.name_any() != *user) =>
            {
                if starts_cluster && !is_approved(REVOKE_MISSING_USERS) {
                    missing.push(format!("User {user}"));
                }
                false
            }
            _ => true,
        });
        if !missing.is_empty() {
            let message = format!(
                "{} resources of the backup do not exist: {}; apply them. The credentials of a missing User would be \
                 revoked; to accept that, annotate this Restore with {}={REVOKE_MISSING_USERS}",
                missing.len(),
                missing[..missing.len().min(NAMES_SHOWN_MAX)].join(", "),
                api::APPROVE_ANNOTATION
            );
            return Err(Halt::pending(Reason::ResourcesMissing, message));
        }
    }
    for (secret, _) in desired {
        match secrets.create(&PostParams::default(), &secret).await {
            Err(kube::Error::Api(status)) if status.code == 409 => {}
            created => drop(created?),
        }
    }
    Ok(())
}

/// The Secrets that the restore target needs, renamed for that target.
fn secrets_of(bundle: &Bundle, settings: &JobSettings) -> Result<Vec<(Secret, Role)>, String> {
    let index: Index = parse(bundle, INDEX)?;
    let cluster = settings
        .cluster_ref
        .as_ref()
        .map_or("", |reference| &reference.name);
    let account = settings
        .account_ref
        .as_ref()
        .map(|reference| &*reference.name);
    let mut secrets = Vec::new();
    for (name, role) in index.secrets {
        if account.is_some() && role.account() != account {
            continue;
        }
        let mut secret: Secret = parse(bundle, &format!("secrets/{name}.json"))?;
        match &role {
            Role::ClusterKeys => {
                secret.metadata.name = Some(names::keys_secret(cluster));
            }
            Role::Ledger(end) => {
                secret.metadata.name = Some(format!("{cluster}{end}"));
                if let Some(ledger) = secret
                    .data
                    .as_mut()
                    .and_then(|data| data.get_mut(LEDGER_KEY))
                {
                    ledger.0 = with_origin(&ledger.0, &index.namespace)
                        .map_err(|error| format!("invalid ledger in Secret {name}: {error}"))?;
                }
            }
            Role::Credentials { user, .. } => {
                secret
                    .annotations_mut()
                    .insert(SHARED_WITH.to_owned(), user.clone());
            }
            _ => {}
        }
        secrets.push((secret, role));
    }
    match account {
        Some(account) if secrets.is_empty() => {
            Err(format!("the backup has no keys of Account {account}"))
        }
        None if !secrets
            .iter()
            .any(|(_, role)| matches!(role, Role::ClusterKeys)) =>
        {
            Err("the backup has no keys of a Cluster; restore it with accountRef".to_owned())
        }
        _ => Ok(secrets),
    }
}

fn parse<T: serde::de::DeserializeOwned>(bundle: &Bundle, path: &str) -> Result<T, String> {
    let text = bundle
        .get(path)
        .ok_or_else(|| format!("the keys lack {path}, so they are not from Kubernetes"))?;
    serde_json::from_str(text).map_err(|error| format!("invalid {path} in the keys: {error}"))
}

/// Adds the source namespace to an older ledger that lacks it. Without it the ledger cannot be relocated to another namespace.
fn with_origin(ledger: &[u8], namespace: &str) -> serde_json::Result<Vec<u8>> {
    let mut ledger: serde_json::Map<String, Value> = serde_json::from_slice(ledger)?;
    ledger.entry("namespace").or_insert(namespace.into());
    serde_json::to_vec(&ledger)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ledger_without_a_namespace_gets_that_of_its_backup() {
        for (stored, expected) in [("{}", "backup"), (r#"{"namespace":"own"}"#, "own")] {
            let ledger = with_origin(stored.as_bytes(), "backup").unwrap();
            let ledger: Value = serde_json::from_slice(&ledger).unwrap();
            assert_eq!(ledger["namespace"], expected);
        }
    }
}
