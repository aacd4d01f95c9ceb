//! Logins that applications already have.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Kind, ResourceId, SecretKeyRef};

/// Every entry of `logins` is in the brokers' configuration. Absent if there are none.
pub const LOGINS_RESOLVED: &str = "LoginsResolved";

/// What an application presents, and the User that it then is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new(
    "(has(self.username) ? 1 : 0) + (has(self.tokenSecretRef) ? 1 : 0) + (has(self.nkey) ? 1 : 0) + (has(self.anonymous) && self.anonymous ? 1 : 0) == 1"
).message("set exactly one of username, tokenSecretRef, nkey and anonymous: true"))]
#[x_kube(validation = Rule::new("has(self.username) == has(self.passwordSecretRef)").message(
    "username and passwordSecretRef must be set together"
))]
#[serde(rename_all = "camelCase")]
pub struct Login {
    /// The User whose account, permissions and limits the application gets. It needs `authMethod: Password`.
    pub user_ref: UserRef,
    /// The application's username.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub username: Option<String>,
    /// Secret key with the application's password, or its bcrypt hash.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_secret_ref: Option<SecretKeyRef>,
    /// Secret key with the application's token, or its bcrypt hash.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token_secret_ref: Option<SecretKeyRef>,
    /// Public key (`U…`) of an application that has an NKey but no JWT.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 56, max = 56), regex(pattern = r"^U[A-Z2-7]{55}$"))]
    pub nkey: Option<String>,
    /// Accept every client that presents no credentials.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub anonymous: bool,
}

/// Points to a User.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct UserRef {
    /// Name of the User.
    #[schemars(
        length(min = 1, max = 253),
        regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$")
    )]
    pub name: String,
    /// Namespace of the User. Default: the Cluster's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 63),
        regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$")
    )]
    pub namespace: Option<String>,
}

impl Login {
    /// `namespace` is the Cluster's.
    pub fn user(&self, namespace: &str) -> ResourceId {
        let UserRef {
            name,
            namespace: own,
        } = &self.user_ref;
        ResourceId {
            kind: Kind::User,
            namespace: own.as_deref().unwrap_or(namespace).to_owned(),
            name: name.clone(),
        }
    }

    pub fn secret(&self) -> Option<&SecretKeyRef> {
        self.password_secret_ref
            .as_ref()
            .or(self.token_secret_ref.as_ref())
    }
}
