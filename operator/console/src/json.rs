//! Reads the servers' responses, which omit fields that are empty or zero.

use serde_json::Value;

pub fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

pub fn number(field: &Value) -> u64 {
    field.as_u64().unwrap_or_default()
}

pub fn text(field: &Value) -> &str {
    field.as_str().unwrap_or_default()
}
