//! Decides which Secrets a resource may send to a server that its author chooses.

use api::Reason;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;

use crate::context::MANAGER;
use crate::secrets::MANAGED_BY;

const TOKEN_TYPE: &str = "kubernetes.io/service-account-token";

/// A condition's reason and message, if the Secret belongs to the operator or to a ServiceAccount.
pub(super) fn refusal(secret: &Secret) -> Option<(Reason, String)> {
    let is_managed = secret
        .labels()
        .get(MANAGED_BY)
        .is_some_and(|by| by == MANAGER);
    (is_managed || secret.type_.as_deref() == Some(TOKEN_TYPE)).then(|| {
        let name = secret.name_any();
        let message = format!(
            "Secret {name} belongs to the operator or to a ServiceAccount; use a Secret of your own"
        );
        (Reason::SecretNotAllowed, message)
    })
}

/// Whether an entry holds a User's credentials. Those are meant for logging in, so a `connection` may use them.
pub(super) fn is_login(secret: &Secret, key: &str) -> bool {
    let mut owners = secret.owner_references().iter();
    matches!(key, "user.creds" | "user.jwt" | "username" | "password")
        && owners.any(|owner| crate::owners::is_kind(owner, "User"))
}
