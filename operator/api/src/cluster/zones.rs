//! What is reported about the loss of a zone.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The meta group and every stream with three or more replicas keep their quorum without any one zone.
pub const ZONE_TOLERANT: &str = "ZoneTolerant";

/// A stream that has no quorum without one zone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ZoneDependentStream {
    /// Public key of its account. Empty for the meta group.
    pub account: String,
    /// The Account with that key, as `NAMESPACE/NAME`, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub account_name: Option<String>,
    /// Name of the stream on the brokers, or `_meta_` for the meta group.
    pub name: String,
    /// The zone whose loss stops it.
    pub zone: String,
}
