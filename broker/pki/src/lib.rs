//! Certificates: TLS configurations from files, revocation checks by OCSP, and the HTTP client that those and account
//! resolvers use.

pub mod ocsp;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod tls;
pub mod web;

/// Unix time in seconds, against which certificates and tokens are checked.
pub fn now_s() -> i64 {
    let since = std::time::SystemTime::UNIX_EPOCH
        .elapsed()
        .unwrap_or_default();
    i64::try_from(since.as_secs()).unwrap_or(i64::MAX)
}
