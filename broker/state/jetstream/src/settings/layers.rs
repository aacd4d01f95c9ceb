//! How one metadata map holds both a policy's settings and the own ones that they override.

use std::collections::BTreeSet;

use super::Metadata;
use crate::keys;

#[derive(Clone, Default)]
pub(super) struct Layers {
    /// The metadata as it would be without a policy.
    pub own: Metadata,
    pub policy: Option<String>,
    pub from_policy: Metadata,
    pub error: Option<String>,
}

/// The keys in a value of [`keys::POLICY_KEYS`].
pub(super) fn listed_keys(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').filter(|key| keys::is_weir(key))
}

/// The own values that a policy overrides.
pub(super) fn overridden(metadata: &Metadata) -> Metadata {
    let text = metadata.get(keys::POLICY_OVERRIDDEN);
    text.and_then(|text| serde_json::from_str(text).ok())
        .unwrap_or_default()
}

impl Layers {
    pub(super) fn of(metadata: &Metadata) -> Layers {
        let mut own = metadata.clone();
        let policy = own.remove(keys::POLICY);
        let error = own.remove(keys::POLICY_ERROR);
        let listed = own.remove(keys::POLICY_KEYS).unwrap_or_default();
        own.remove(keys::POLICY_OVERRIDDEN);
        let from_policy = listed_keys(&listed)
            .filter_map(|key| own.remove_entry(key))
            .collect();
        own.extend(overridden(metadata));
        Layers {
            own,
            policy,
            from_policy,
            error,
        }
    }

    /// The metadata with the effective values, from which [`Layers::of`] recovers the layers.
    pub(super) fn flatten(&self) -> Metadata {
        let mut metadata = self.own.clone();
        let mut overridden = Metadata::new();
        for (key, value) in &self.from_policy {
            if let Some(own) = metadata.insert(key.clone(), value.clone()) {
                overridden.insert(key.clone(), own);
            }
        }
        let listed = Vec::from_iter(self.from_policy.keys().map(String::as_str)).join(",");
        let overridden = Some(overridden).filter(|it| !it.is_empty());
        let overridden = overridden.and_then(|it| serde_json::to_string(&it).ok());
        for (key, value) in [
            (keys::POLICY, self.policy.clone()),
            (keys::POLICY_KEYS, Some(listed).filter(|it| !it.is_empty())),
            (keys::POLICY_OVERRIDDEN, overridden),
            (keys::POLICY_ERROR, self.error.clone()),
        ] {
            if let Some(value) = value {
                metadata.insert(key.to_owned(), value);
            }
        }
        metadata
    }

    /// The keys for which the two policy layers differ, sorted.
    pub(super) fn differing_keys(&self, other: &Layers) -> Vec<String> {
        let all = BTreeSet::from_iter(self.from_policy.keys().chain(other.from_policy.keys()));
        let differs = |key: &&String| self.from_policy.get(*key) != other.from_policy.get(*key);
        all.into_iter().filter(differs).cloned().collect()
    }
}
