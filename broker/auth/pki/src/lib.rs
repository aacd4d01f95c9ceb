//! TLS configurations loaded from files, OCSP revocation checks, and the HTTP client used by OCSP,
//! account resolvers and token issuers.

pub mod http_client;
mod names;
pub mod ocsp;
mod peer;
mod pem;
mod roots;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod tls;

/// Current Unix time in seconds, for validating certificates and JWTs.
pub fn now_s() -> i64 {
    let since = std::time::SystemTime::UNIX_EPOCH
        .elapsed()
        .unwrap_or_default();
    i64::try_from(since.as_secs()).unwrap_or(i64::MAX)
}
