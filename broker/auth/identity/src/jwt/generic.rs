//! Claims of no special kind: requests that an operator signs, such as deleting accounts.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::Body;
use crate::nkey::Kind;

/// Free claims.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Generic(pub BTreeMap<String, Value>);

impl Generic {
    /// The list of strings under a name; `None` if there is anything else.
    pub fn strings(&self, name: &str) -> Option<Vec<String>> {
        Vec::deserialize(self.0.get(name)?).ok()
    }
}

impl Body for Generic {
    const NAME: &'static str = "generic";
    // Those of nsc do.
    const MAY_BE_NAMELESS: bool = true;
    const SUBJECT: Kind = Kind::Operator;
    const ISSUERS: &'static [Kind] = &[Kind::Operator];
}
