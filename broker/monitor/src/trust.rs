//! Counters of logins and certificate checks, which the server reports for `varz`.

use serde::Serialize;

use crate::json::is_zero;

/// The counters of logins and certificate checks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct TrustStats {
    /// Clients refused because their account is not among the pinned ones.
    #[serde(skip_serializing_if = "is_zero")]
    pub pinned_account_fails: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ocsp_peer_cache: Option<OcspCacheStats>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub token_issuers: Vec<TokenIssuerStats>,
}

/// The keys of a trusted token issuer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct TokenIssuerStats {
    pub name: String,
    pub keys: usize,
    /// Why the last refresh failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// Statistics of the OCSP cache for client certificates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct OcspCacheStats {
    pub cache_type: &'static str,
    #[serde(skip_serializing_if = "is_zero")]
    pub cache_hits: i64,
    #[serde(skip_serializing_if = "is_zero")]
    pub cache_misses: i64,
    #[serde(skip_serializing_if = "is_zero")]
    pub cached_responses: i64,
    #[serde(skip_serializing_if = "is_zero")]
    pub cached_revoked_responses: i64,
    #[serde(skip_serializing_if = "is_zero")]
    pub cached_good_responses: i64,
    #[serde(skip_serializing_if = "is_zero")]
    pub cached_unknown_responses: i64,
}
