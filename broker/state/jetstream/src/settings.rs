//! How the metadata of a request meets the Weir settings that a stream or consumer already has.
//!
//! A leader calls [`merge`] before it proposes a configuration. The log has the result, so replay does not depend on
//! these rules.

use std::collections::BTreeMap;

use crate::keys;

pub type Metadata = BTreeMap<String, String>;

/// The metadata that a create or update request results in. `stored` is that of the existing stream or consumer.
///
/// A Weir key that the request omits keeps its value, and an empty value removes it. The request replaces all other
/// keys, as in nats-server.
pub fn merge(stored: Option<&Metadata>, requested: Metadata) -> Metadata {
    let mut merged = stored.cloned().unwrap_or_default();
    merged.retain(|key, _| keys::is_weir(key));
    for (key, value) in requested {
        if value.is_empty() && keys::is_weir(&key) {
            merged.remove(&key);
        } else {
            merged.insert(key, value);
        }
    }
    merged
}

#[cfg(test)]
mod tests;
