//! The keys with which servers encrypt their stored data.

use k8s_openapi::api::core::v1::Secret;

/// The contents of the storage encryption Secret.
#[derive(Clone, Debug)]
pub struct StorageKeys {
    /// The current key. Empty if the entry is missing or not valid UTF-8.
    pub key: reconcile::Secret,
    /// The previous key, while servers may still have data that is encrypted with it.
    pub previous: Option<reconcile::Secret>,
}

impl StorageKeys {
    pub fn of(secret: &Secret) -> StorageKeys {
        let entry = |key: &str| {
            let value = secret.data.as_ref()?.get(key)?;
            let text = String::from_utf8(value.0.clone()).ok()?;
            (!text.is_empty()).then(|| reconcile::Secret::new(text))
        };
        StorageKeys {
            key: entry("key").unwrap_or_else(|| reconcile::Secret::new(String::new())),
            previous: entry("previousKey"),
        }
    }
}
