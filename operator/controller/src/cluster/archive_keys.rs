//! The credentials with which servers access the message archive.

use k8s_openapi::api::core::v1::Secret;

/// The archive credentials from a Secret. A missing entry is empty.
#[derive(Clone, Debug)]
pub struct ArchiveKeys {
    /// The entry `accessKeyId`.
    pub id: String,
    /// The entry `secretAccessKey`.
    pub secret: reconcile::Secret,
}

impl ArchiveKeys {
    pub fn of(secret: &Secret) -> ArchiveKeys {
        let entry = |key: &str| {
            let value = secret.data.as_ref().and_then(|data| data.get(key));
            let text = value.and_then(|value| String::from_utf8(value.0.clone()).ok());
            text.unwrap_or_default()
        };
        ArchiveKeys {
            id: entry("accessKeyId"),
            secret: reconcile::Secret::new(entry("secretAccessKey")),
        }
    }
}
