//! The credentials of a Cluster's Users in other namespaces, and of those that use a tenant's Account.
//!
//! A backup holds them only if the Cluster's namespace has the account's seed, with which its owner could issue equal ones.

use std::collections::BTreeMap;

use api::{APPROVE_ANNOTATION, Account, Reason, Restore, User};
use backups::keys::{Bundle, SEALED_BYTES_MAX};
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use kube::api::{ListParams, ObjectMeta};
use kube::core::DeserializeGuard;
use serde_json::json;

use super::{INDEX, Index, REVOKE_MISSING_USERS, Role, parse, secret_name, secret_of, secret_path};
use crate::backup::ledgers::Secrets;
use crate::backup::run::Halt;
use crate::backup::target::{Target, label};
use crate::backup::{approval, tenants};
use crate::context::{Context, MANAGER};
use crate::secrets::{CREDS_KEY, MANAGED_BY, SHARED_WITH, USER_TOKEN_KEY, is_key_entry};

/// A User's Secret in a backup, with the names that its Account and the User have there.
pub(super) struct Saved {
    pub account: String,
    pub user: String,
    pub secret: Secret,
}

/// The Users of all watched namespaces, except those of Bridges.
pub(super) async fn all(context: &Context) -> kube::Result<Vec<User>> {
    let mut users = Vec::new();
    for scope in context.scopes() {
        let found = scope.api::<DeserializeGuard<User>>();
        let found = found.list(&ListParams::default()).await?.into_iter();
        users.extend(found.filter_map(|user| user.0.ok()));
    }
    users.retain(|user| {
        let mut owners = user.owner_references().iter();
        user.metadata.deletion_timestamp.is_none()
            && !owners.any(|it| api::is_served(&it.api_version))
    });
    Ok(users)
}

/// The names of a User's Account and of the User in the backups of a namespace.
fn names_of(user: &User, own: &str) -> (String, String) {
    let namespace = user.namespace().unwrap_or_default();
    let account = reconcile::account_id(&namespace, &user.spec.account_ref);
    (
        label(own, &account.namespace, &account.name),
        label(own, &namespace, &user.name_any()),
    )
}

/// Whether the Cluster's namespace has the seed of the Account with this name in backups.
fn has_seed(name: &str, account: &Account) -> bool {
    !name.contains('/') || account.spec.key_secret_ref.is_none()
}

/// Adds the credentials to the bundle of a Cluster. Returns the Users whose credentials do not fit.
pub async fn collect(
    context: &Context,
    target: &Target,
    bundle: &mut Bundle,
) -> Result<Vec<String>, Halt> {
    let ours = ListParams::default().labels(&format!("{MANAGED_BY}={MANAGER}"));
    let mut secrets: BTreeMap<String, Secrets> = BTreeMap::new();
    let users = all(context).await?;
    for scope in context.scopes() {
        for secret in scope.api::<Secret>().list(&ours).await? {
            let namespace = secret.namespace().unwrap_or_default();
            secrets
                .entry(namespace)
                .or_default()
                .insert(secret.name_any(), secret);
        }
    }
    let accounts = target
        .accounts
        .iter()
        .map(|it| (target.name_of(it), it.clone()));
    let saved = select(&target.namespace, &accounts.collect(), &users, &secrets);
    add(bundle, saved).map_err(|message| Halt::failed(Reason::KeysNotUsable, message))
}

/// Pure.
fn select(
    own: &str,
    accounts: &BTreeMap<String, Account>,
    users: &[User],
    secrets: &BTreeMap<String, Secrets>,
) -> Vec<Saved> {
    let saved = users.iter().filter_map(|found| {
        let (account, user) = names_of(found, own);
        let host = accounts.get(&account).filter(|it| has_seed(&account, it))?;
        let reported = found
            .status
            .as_ref()
            .and_then(|it| it.account_key.as_deref());
        let is_local = !account.contains('/') && !user.contains('/');
        // After a change of `accountRef`, the Secret can still hold credentials of an account on another Cluster.
        if is_local || reported.is_some_and(|key| Some(key) != host.public_key()) {
            return None;
        }
        let secrets = secrets.get(&found.namespace()?)?;
        let mut secret = secrets[&secret_of(found, secrets)?].clone();
        // The API server may require other entries in a Secret of another type.
        let is_opaque = secret.type_.as_deref().is_none_or(|it| it == "Opaque");
        secret.data.as_mut()?.retain(|name, _| match is_opaque {
            true => [CREDS_KEY, USER_TOKEN_KEY].contains(&name.as_str()),
            false => !is_key_entry(name),
        });
        secret.metadata = ObjectMeta::default();
        Some(Saved {
            account,
            user,
            secret,
        })
    });
    saved.collect()
}

/// Adds Secrets for as long as the bundle is sure to stay within its limit, and returns the other Users. Pure.
fn add(bundle: &mut Bundle, saved: Vec<Saved>) -> Result<Vec<String>, String> {
    let mut index: Index = parse(bundle, INDEX)?;
    let mut bytes = json!(bundle).to_string().len();
    let mut added = Vec::new();
    let mut left_out = Vec::new();
    for Saved {
        account,
        user,
        secret,
    } in saved
    {
        let name = format!("user_{}", user.replace('/', "_"));
        let file = (secret_path(&name), json!(secret).to_string());
        let item = (
            name,
            Role::TenantUser {
                account,
                user: user.clone(),
            },
        );
        bytes += json!([file, json!(item).to_string()]).to_string().len();
        if bytes <= SEALED_BYTES_MAX {
            bundle.extend([file]);
            added.push(item);
        } else {
            left_out.push(user);
        }
    }
    index.secrets.splice(..0, added);
    index.has_tenants = true;
    bundle.insert(INDEX.to_owned(), json!(index).to_string());
    Ok(left_out)
}

/// Waits for the Users whose Accounts exist, and returns the Secrets of those that are new. Each is named by its User,
/// never by the backup. Pure.
pub(super) fn place(
    restore: &Restore,
    accounts: &BTreeMap<String, Account>,
    users: &[User],
    saved: Vec<Saved>,
) -> Result<Vec<Secret>, Halt> {
    let own = restore.namespace().unwrap_or_default();
    let users = BTreeMap::from_iter(users.iter().map(|it| (names_of(it, &own), it)));
    let mut placed = Vec::new();
    let mut missing = Vec::new();
    for Saved {
        account,
        user,
        mut secret,
    } in saved
    {
        if !accounts
            .get(&account)
            .is_some_and(|it| has_seed(&account, it))
        {
            continue;
        }
        match users.get(&(account, user.clone())) {
            Some(found) if found.public_key().is_none() => {
                secret.metadata = ObjectMeta {
                    name: Some(secret_name(found)),
                    namespace: found.namespace(),
                    annotations: Some([(SHARED_WITH.to_owned(), found.name_any())].into()),
                    labels: Some([(MANAGED_BY.to_owned(), MANAGER.to_owned())].into()),
                    ..ObjectMeta::default()
                };
                placed.push(secret);
            }
            None if tenants::is_selected(restore, &user) => missing.push(user),
            _ => {}
        }
    }
    if missing.is_empty() || approval::is_given(restore, REVOKE_MISSING_USERS) {
        return Ok(placed);
    }
    let message = format!(
        "Users of the backup do not exist: {}; apply them. Their credentials would be revoked; to accept that, annotate this \
         Restore with {APPROVE_ANNOTATION}={REVOKE_MISSING_USERS}",
        backups::listed(missing)
    );
    Err(Halt::pending(Reason::ResourcesMissing, message))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value};

    use super::*;

    fn accounts() -> BTreeMap<String, Account> {
        let provided = json!({"keySecretRef": {"name": "own", "key": "seed"}});
        let all = [
            ("app", json!({})),
            ("shop/app", json!({})),
            ("shop/provided", provided),
        ];
        BTreeMap::from(all.map(|(name, spec)| {
            let account = json!({"metadata": {}, "spec": spec, "status": {"publicKey": "A"}});
            (name.to_owned(), from_value(account).unwrap())
        }))
    }

    fn user(namespace: &str, name: &str, account: &Value, status: &Value) -> User {
        let metadata = json!({"namespace": namespace, "name": name});
        from_value(json!({"metadata": metadata, "spec": {"accountRef": account}, "status": status}))
            .unwrap()
    }

    fn saved() -> Vec<Saved> {
        let users = [
            ("host", "local", json!({"name": "app"}), "A"),
            ("shop", "web", json!({"name": "app"}), "A"),
            (
                "shop",
                "guest",
                json!({"name": "app", "namespace": "host"}),
                "A",
            ),
            ("shop", "moved", json!({"name": "app"}), "B"),
            ("shop", "private", json!({"name": "provided"}), "A"),
            ("stranger", "web", json!({"name": "app"}), "A"),
        ];
        let users = users.map(|(namespace, name, account, key)| {
            user(
                namespace,
                name,
                &account,
                &json!({"credentials": "secret", "accountKey": key}),
            )
        });
        let secret =
            json!({"metadata": {}, "data": {"user.creds": "", "url": "", "account.nk": ""}});
        let secrets = Secrets::from([("secret".to_owned(), from_value(secret).unwrap())]);
        let secrets = ["host", "shop", "stranger"].map(|it| (it.to_owned(), secrets.clone()));
        select("host", &accounts(), &users, &secrets.into())
    }

    #[test]
    fn only_credentials_that_the_cluster_could_issue_are_saved() {
        let found = Vec::from_iter(
            saved()
                .into_iter()
                .map(|it| json!([it.user, it.secret.data])),
        );
        let data = json!({"user.creds": ""});
        assert_eq!(
            json!(found),
            json!([["shop/web", data], ["shop/guest", data]])
        );
    }

    #[test]
    fn credentials_that_do_not_fit_leave_the_backup_usable() {
        let mut bundle = Bundle::from([(INDEX.to_owned(), json!(Index::default()).to_string())]);
        let mut saved = saved();
        saved[1].secret.type_ = Some("x".repeat(SEALED_BYTES_MAX));
        assert_eq!(add(&mut bundle, saved).unwrap(), ["shop/guest"]);
        assert_eq!(
            Vec::from_iter(bundle.keys()),
            [INDEX, "secrets/user_shop_web.json"]
        );
    }

    #[test]
    fn credentials_return_only_to_a_new_user_of_the_same_account() {
        let placed = |approval: &str, status: Value| {
            let metadata =
                json!({"namespace": "new", "annotations": {APPROVE_ANNOTATION: approval}});
            let restore =
                from_value(json!({"metadata": metadata, "spec": {"repository": {}}})).unwrap();
            let users =
                ["web", "guest"].map(|name| user("shop", name, &json!({"name": "app"}), &status));
            let secrets = place(&restore, &accounts(), &users, saved());
            let secrets = secrets.map_err(|halt| format!("{halt:?}"))?.into_iter();
            Ok::<_, String>(Vec::from_iter(
                secrets.map(|it| format!("{}/{}", it.namespace().unwrap(), it.name_any())),
            ))
        };
        let waiting = placed("", Value::Null).unwrap_err();
        assert!(waiting.contains("do not exist: shop/guest;"), "{waiting}");
        assert_eq!(
            placed(REVOKE_MISSING_USERS, Value::Null).unwrap(),
            ["shop/web"]
        );
        assert!(
            placed(REVOKE_MISSING_USERS, json!({"publicKey": "U"}))
                .unwrap()
                .is_empty()
        );
    }
}
