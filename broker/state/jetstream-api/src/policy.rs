//! Policies, which give Weir's settings to the streams and consumers of an account by name. See `docs/develop/policies.md`.

pub mod pattern;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The body and the response of `$JS.API.POLICY.PUT.<name>`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Policy {
    #[serde(skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// A stream's name, in which `*` matches any run of characters.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub streams: String,
    /// The same for consumers. If it is empty, the policy applies to the streams themselves.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub consumers: String,
    /// Metadata keys and their values.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub settings: BTreeMap<String, String>,
    /// The resource that manages the policy, in the format of [`crate::keys::OWNER`].
    #[serde(skip_serializing_if = "String::is_empty")]
    pub owner: String,
}

/// The response of `$JS.API.POLICY.LIST`: one page, ordered by name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PolicyList {
    pub policies: Vec<Policy>,
    pub total: usize,
    pub offset: usize,
    pub limit: usize,
}
