//! The tenants of a Cluster that is restored.

use std::collections::BTreeMap;

use api::status::READY;
use api::{APPROVE_ANNOTATION, Account, Reason, Restore};
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;
use serde_json::{Value, json};

use super::approval;
use super::run::Halt;
use super::target::Target;
use crate::account::seed_place;
use crate::context::Context;

/// The value of the approval annotation that lets a Cluster start without some Accounts of the backup.
const SKIP_MISSING_ACCOUNTS: &str = "skip-missing-accounts";
/// How long a Restore waits for a tenant's Account to become ready. No tenant can delay the others beyond it.
const READY_TIMEOUT: SignedDuration = SignedDuration::from_mins(2);

/// The Accounts on a Restore's Cluster, by their names in backups.
pub async fn accounts(
    context: &Context,
    restore: &Restore,
) -> Result<BTreeMap<String, Account>, Halt> {
    let namespace = restore.namespace().unwrap_or_default();
    let target = Target::find(context, &namespace, &restore.spec.job).await?;
    let (tenants, _) = target.tenants(context).await?;
    let accounts = target.accounts.iter().cloned().chain(tenants);
    Ok(accounts.map(|it| (target.name_of(&it), it)).collect())
}

/// Whether a Restore covers the namespace of the resource with this name in backups.
pub fn is_selected(restore: &Restore, name: &str) -> bool {
    let own = restore.metadata.namespace.as_deref().unwrap_or_default();
    let namespace = name.split_once('/').map_or(own, |(namespace, _)| namespace);
    let selected = &restore.spec.namespaces;
    selected.is_empty() || selected.iter().any(|it| it == namespace)
}

/// Waits for the `awaited` Accounts, and returns the Secrets that give Accounts their former keys, which are in `copies`.
/// A key goes only to an Account that has neither a key nor a `keySecretRef`. Pure.
pub fn place(
    restore: &Restore,
    accounts: &BTreeMap<String, Account>,
    mut awaited: Vec<String>,
    copies: BTreeMap<String, Secret>,
) -> Result<Vec<Secret>, Halt> {
    awaited.retain(|name| !accounts.contains_key(name) && is_selected(restore, name));
    if !awaited.is_empty() && !approval::is_given(restore, SKIP_MISSING_ACCOUNTS) {
        let message = format!(
            "the backup has streams or credentials of Accounts that do not exist or name another Cluster: {}; apply them. To go \
             on without them, list the others in spec.namespaces, or annotate this Restore with \
             {APPROVE_ANNOTATION}={SKIP_MISSING_ACCOUNTS}",
            backups::listed(&awaited)
        );
        return Err(Halt::pending(Reason::ResourcesMissing, message));
    }
    let placed = copies.into_iter().filter_map(|(name, mut secret)| {
        let account = accounts.get(&name)?;
        secret.metadata.namespace = account.namespace();
        secret.metadata.name = Some(seed_place(account).0);
        (account.spec.key_secret_ref.is_none() && account.public_key().is_none()).then_some(secret)
    });
    Ok(placed.collect())
}

/// When the resource with this status became ready, if it is.
pub fn ready_since(status: &Value) -> Option<Timestamp> {
    let mut conditions = status["conditions"].as_array()?.iter();
    let ready = conditions.find(|it| it["type"] == READY && it["status"] == "True")?;
    ready["lastTransitionTime"].as_str()?.parse().ok()
}

/// Whether an Account may still be on its way to the brokers. Its public key can be from the lost Cluster.
pub fn is_expected(account: &Account, cluster_ready: Option<Timestamp>, now: Timestamp) -> bool {
    let since = cluster_ready.max(account.creation_timestamp().map(|time| time.0));
    ready_since(&json!(account.status)).is_none()
        && since.is_some_and(|since| now.duration_since(since) < READY_TIMEOUT)
}

#[cfg(test)]
mod tests {
    use serde_json::from_value;

    use super::*;

    fn account(namespace: &str, spec: &Value, status: &Value) -> Account {
        let metadata = json!({"name": "app", "namespace": namespace});
        from_value(json!({"metadata": metadata, "spec": spec, "status": status})).unwrap()
    }

    /// The Secrets as `NAMESPACE/NAME`, or why the Restore waits.
    fn placed(namespaces: &[&str], approval: &str) -> Result<Vec<String>, String> {
        let restore = json!({
            "metadata": {"namespace": "host", "annotations": {APPROVE_ANNOTATION: approval}},
            "spec": {"repository": {}, "namespaces": namespaces},
        });
        let provided = json!({"keySecretRef": {"name": "own", "key": "seed"}});
        let accounts = [
            account("new", &json!({}), &Value::Null),
            account("survivor", &json!({}), &json!({"publicKey": "A"})),
            account("provider", &provided, &Value::Null),
        ];
        let name = |it: &Account| format!("{}/app", it.namespace().unwrap());
        let accounts = accounts.into_iter().map(|it| (name(&it), it)).collect();
        let names = ["new/app", "survivor/app", "provider/app", "gone/app"].map(str::to_owned);
        let copies = names.clone().map(|name| (name, Secret::default()));
        let secrets = place(
            &from_value(restore).unwrap(),
            &accounts,
            names.into(),
            copies.into(),
        );
        let secrets = secrets.map_err(|halt| format!("{halt:?}"))?.into_iter();
        Ok(secrets
            .map(|it| format!("{}/{}", it.namespace().unwrap(), it.name_any()))
            .collect())
    }

    #[test]
    fn a_missing_tenant_is_awaited_and_only_a_new_account_gets_a_key() {
        let waiting = placed(&[], "").unwrap_err();
        assert!(waiting.contains("another Cluster: gone/app;"), "{waiting}");
        assert_eq!(
            placed(&[], SKIP_MISSING_ACCOUNTS).unwrap(),
            ["new/app-account"]
        );
        assert_eq!(placed(&["host", "new"], "").unwrap(), ["new/app-account"]);
    }

    #[test]
    fn an_unready_tenant_delays_a_restore_only_briefly() {
        let start = Timestamp::UNIX_EPOCH;
        let is_expected = |status, now| {
            let ready = json!({"type": READY, "status": status, "lastTransitionTime": start, "reason": "R", "message": ""});
            let account = account(
                "shop",
                &json!({}),
                &json!({"publicKey": "A", "conditions": [ready]}),
            );
            is_expected(&account, Some(start), now)
        };
        assert!(is_expected("False", start));
        assert!(!is_expected("True", start));
        assert!(!is_expected("False", start + READY_TIMEOUT));
    }
}
