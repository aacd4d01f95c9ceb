//! Issuers whose tokens log clients in.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

/// A trusted issuer, for one audience.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenIssuer {
    /// The name that users refer to.
    pub name: String,
    pub issuer: String,
    pub audience: String,
    pub keys: TokenKeys,
    pub max_token_lifetime: Duration,
    pub max_session_age: Option<Duration>,
}

/// Where an issuer's public keys come from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenKeys {
    pub source: KeySource,
    /// In PEM; the system's certificate authorities if absent.
    pub ca: Option<String>,
    /// Keeps fetched keys across a restart.
    pub cache_file: Option<PathBuf>,
    pub refresh_interval: Duration,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeySource {
    /// The JSON of a key set.
    Inline(String),
    File(PathBuf),
    Url(String),
    /// OpenID Connect discovery at this issuer.
    Discovery(String),
}

/// The tokens that log in as a configured user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenSelector {
    /// See [`TokenIssuer::name`].
    pub issuer: String,
    pub claims: BTreeMap<String, String>,
}

/// Whether keys may be fetched from a URL: over HTTPS, or over HTTP from this machine. It cannot carry credentials.
pub fn is_key_url(url: &str) -> bool {
    let Some((scheme, rest)) = url.split_once("://") else {
        return false;
    };
    let authority = rest.split('/').next().unwrap_or_default();
    let host = match authority.rsplit_once(':') {
        Some((host, port)) if port.parse::<u16>().is_ok() => host,
        _ => authority,
    };
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    let is_local = host == "localhost" || address.is_ok_and(|address| address.is_loopback());
    let is_plain = !host.is_empty()
        && !authority.contains(['@', '?', '#'])
        && url.bytes().all(|byte| byte.is_ascii_graphic());
    is_plain && (scheme == "https" || scheme == "http" && is_local)
}
