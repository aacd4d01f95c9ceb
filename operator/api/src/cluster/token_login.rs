//! The issuers whose tokens log Users in.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Duration;

/// Every running broker has current keys for every issuer in `tokenLogin`. Absent if there are none.
pub const TOKEN_LOGIN_READY: &str = "TokenLoginReady";

/// Trusted token issuers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TokenLogin {
    /// Accept the ServiceAccount tokens of this Kubernetes cluster that have the audience `weir.dev/NAMESPACE/NAME`, with the
    /// Cluster's namespace and name. `{}` enables it with the defaults. Default: disabled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service_accounts: Option<TokenLimits>,
    /// OpenID Connect issuers, each for one audience and the Users of one namespace. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub oidc: Vec<OidcIssuer>,
}

/// How long tokens and their connections may last.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TokenLimits {
    /// Tokens that were issued for longer are refused. Default: `1h` for ServiceAccounts, `24h` for OIDC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_token_lifetime: Option<Duration>,
    /// Connections are closed at 80% to 100% of this age, even if their token is still valid. Default: a connection ends
    /// when its token expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_session_age: Option<Duration>,
}

/// An OpenID Connect issuer, as one namespace may use it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct OidcIssuer {
    /// The name that Users give in `oidc.issuer`. Unique for each `namespace`.
    #[schemars(
        length(min = 1, max = 63),
        regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$")
    )]
    pub name: String,
    /// The only namespace whose Users these tokens can match. Default: the Cluster's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 63),
        regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$")
    )]
    pub namespace: Option<String>,
    /// The tokens' exact `iss` claim, such as `https://id.example.com`.
    #[schemars(length(min = 1, max = 1024))]
    pub issuer: String,
    /// The tokens' `aud` claim, often a client ID. Entries with the same `issuer` need different audiences.
    #[schemars(length(min = 1, max = 255))]
    pub audience: String,
    /// HTTPS URL from which brokers fetch the issuer's keys. Default: found by discovery at `issuer`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub jwks_url: Option<String>,
    /// PEM certificates of the CAs that sign the issuer's TLS certificate. Default: the public CAs in the broker image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 8192))]
    pub ca_bundle: Option<String>,
    #[serde(flatten)]
    pub limits: TokenLimits,
}
