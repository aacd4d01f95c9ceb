//! How the operator tells a broker to require a bearer token on its monitoring port.
//!
//! It is an entry of `server_metadata`, because brokers before 0.5.0 refuse an unknown option but ignore an unknown entry.

use sha2::{Digest, Sha256};

/// The entry whose value is the [`digest`] of the token.
pub const METADATA_KEY: &str = "weir_monitor_token_sha256";

/// Monitoring shows the metadata, so it must not contain the token itself.
pub fn digest(token: &str) -> String {
    data_encoding::HEXLOWER.encode(&Sha256::digest(token))
}
