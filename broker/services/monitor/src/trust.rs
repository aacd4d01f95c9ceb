//! Counters of logins and certificate checks, which the server reports for `varz`.

use primitives::json::is_empty;
use serde::Serialize;

/// The counters of logins and certificate checks.
#[serde_with::apply(_ => #[serde(skip_serializing_if = "is_empty")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct TrustStats {
    /// Clients refused because their account is not among the pinned ones.
    pub pinned_account_fails: u64,
    /// Accounts whose JWT or deletion is in effect but could not be stored yet.
    pub unsaved_accounts: u64,
    pub ocsp_peer_cache: Option<OcspCacheStats>,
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
#[serde_with::apply(_ => #[serde(skip_serializing_if = "is_empty")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct OcspCacheStats {
    #[serde_with(skip_apply)]
    pub cache_type: &'static str,
    pub cache_hits: i64,
    pub cache_misses: i64,
    pub cached_responses: i64,
    pub cached_revoked_responses: i64,
    pub cached_good_responses: i64,
    pub cached_unknown_responses: i64,
}
