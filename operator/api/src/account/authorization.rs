//! Leaving it to a service who may log in.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// The allowed account that stands for all.
pub const ANY_ACCOUNT: &str = "*";

/// A service that is asked about everybody who logs in with credentials of the account: NATS's
/// authentication callout. It listens on `$SYS.REQ.USER.AUTH` in the account, and answers with users that a key
/// of their account signed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("!has(self.allowedAccounts) || size(self.allowedAccounts) == 1 || !self.allowedAccounts.exists(account, account == '*')").message(
    "allowedAccounts: * matches all accounts and cannot be combined with other entries"
))]
#[serde(rename_all = "camelCase")]
pub struct Authorization {
    /// Users that bypass the callout, which the callout service connects as: names of Users in the same namespace, or
    /// public keys (`U…`). The operator always bypasses it.
    #[schemars(
        length(min = 1, max = 16),
        inner(
            length(min = 1, max = 253),
            regex(pattern = r"^(U[A-Z2-7]{55}|[a-z0-9]([-a-z0-9.]*[a-z0-9])?)$")
        )
    )]
    pub auth_users: Vec<String>,
    /// Other accounts that the callout service may assign users to: names of Accounts in the same namespace, public
    /// keys (`A…`), or `*` for all. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 256),
        inner(
            length(min = 1, max = 253),
            regex(pattern = r"^(\*|A[A-Z2-7]{55}|[a-z0-9]([-a-z0-9.]*[a-z0-9])?)$")
        )
    )]
    pub allowed_accounts: Vec<String>,
    /// The callout service's public curve key (`X…`), used to encrypt authorization requests. Default: requests are not
    /// encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 56, max = 56), regex(pattern = r"^X[A-Z2-7]{55}$"))]
    pub xkey: Option<String>,
}
