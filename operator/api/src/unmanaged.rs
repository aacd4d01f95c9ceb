//! What the brokers hold without a resource.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The most entries in one status.
const UNMANAGED_MAX: usize = 100;

/// Streams, consumers or accounts that no resource manages.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct UnmanagedList {
    /// How many there are.
    pub count: u64,
    /// The first 100. Those that a deleted resource left behind come first.
    pub items: Vec<Unmanaged>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Unmanaged {
    /// Such as `consumer mail of stream EVENTS`.
    pub name: String,
    /// The resource that left it behind. Unset if a client created it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub former_owner: Option<String>,
    /// How to manage it with a resource.
    pub adopt: String,
    /// The command that deletes it with its data.
    pub remove: String,
}

impl UnmanagedList {
    /// `None` if there are none.
    pub fn new(mut items: Vec<Unmanaged>) -> Option<UnmanagedList> {
        let count = items.len() as u64;
        items.sort_by(|a, b| {
            (a.former_owner.is_none(), &a.name).cmp(&(b.former_owner.is_none(), &b.name))
        });
        items.truncate(UNMANAGED_MAX);
        (count > 0).then_some(UnmanagedList { count, items })
    }
}
