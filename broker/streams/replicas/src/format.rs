//! The version of small text files and JSON documents.

use serde::Deserialize;

/// The top-level `version` of a JSON object. Anything without one is version 1.
pub fn json_version(content: &[u8]) -> u32 {
    #[derive(Deserialize)]
    struct Header {
        version: u32,
    }
    serde_json::from_slice(content).map_or(1, |header: Header| header.version)
}
