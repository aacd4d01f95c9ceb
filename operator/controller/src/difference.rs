//! Decides whether an object has to be written. Pure.
//!
//! The API server adds fields of its own, so an object is up to date if it contains every desired field.
//! A field that is no longer desired is detected through the hash of the last applied object.

use serde::Serialize;
use serde_json::Value;
use sha2::{Digest, Sha256};

/// The annotation with the hash of the last applied object.
pub const APPLIED_ANNOTATION: &str = "weir.dev/applied";
const HASH_BYTES: usize = 8;
const SELECTOR: &str = "selector";

/// A short hash that distinguishes versions of a value.
pub fn hash(desired: &impl Serialize) -> String {
    // Objects are plain data, and one that failed to serialize could not be sent either.
    let text = serde_json::to_vec(desired).unwrap_or_default();
    let digest = Sha256::digest(text);
    let bytes = digest.iter().take(HASH_BYTES);
    bytes.map(|byte| format!("{byte:02x}")).collect()
}

/// Whether `found` lacks a field of `desired`, or has another value for it.
pub fn needs_update(desired: &impl Serialize, found: &impl Serialize) -> bool {
    let desired = serde_json::to_value(desired).unwrap_or_default();
    let found = serde_json::to_value(found).unwrap_or_default();
    !contains(&found, &desired)
}

fn contains(found: &Value, desired: &Value) -> bool {
    match (found, desired) {
        (_, Value::Null) => true,
        (Value::Object(found), Value::Object(desired)) => desired.iter().all(|(key, desired)| {
            let found = found.get(key).unwrap_or(&Value::Null);
            // A selector must match exactly, because an extra label changes which pods it selects.
            let is_there = match key.as_str() {
                SELECTOR => found == desired,
                _ => contains(found, desired),
            };
            is_there || is_empty(found) && is_empty(desired)
        }),
        (Value::Array(found), Value::Array(desired)) => {
            found.len() == desired.len()
                && found
                    .iter()
                    .zip(desired)
                    .all(|(found, desired)| contains(found, desired))
        }
        // The API server normalizes quantities, so compare their values.
        (Value::String(found), Value::String(desired)) if found != desired => {
            let amounts = api::quantity_value(found).zip(api::quantity_value(desired));
            amounts.is_some_and(|(found, desired)| found == desired)
        }
        (found, desired) => found == desired,
    }
}

/// Whether a value is empty, so that the API server omits it.
fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.values().all(is_empty),
        Value::Number(_) | Value::Bool(true) | Value::String(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn fields_added_by_the_api_server_are_ignored() {
        let desired = json!({"spec": {"ports": [{"port": 1}], "size": "1024Mi", "none": null}});
        let found = json!({
            "spec": {"ports": [{"port": 1, "protocol": "TCP"}], "size": "1Gi", "more": 1},
            "status": {}
        });
        assert!(!needs_update(&desired, &found));
    }

    #[test]
    fn a_changed_field_is_a_difference() {
        let desired = json!({"spec": {"ports": [{"port": 1}], "flag": true, "size": "1Gi"}});
        for found in [
            json!({"spec": {"ports": [{"port": 2}], "flag": true, "size": "1Gi"}}),
            json!({"spec": {"ports": [{"port": 1}, {"port": 2}], "flag": true, "size": "1Gi"}}),
            json!({"spec": {"ports": [{"port": 1}], "size": "1Gi"}}),
            json!({"spec": {"ports": [{"port": 1}], "flag": true, "size": "2Gi"}}),
        ] {
            assert!(needs_update(&desired, &found), "{found}");
        }
    }

    #[test]
    fn a_selector_must_match_exactly() {
        let desired = json!({"selector": {"cluster": "shop"}});
        let narrower = json!({"selector": {"cluster": "shop", "test": "yes"}});
        assert!(!needs_update(&desired, &desired));
        assert!(needs_update(&desired, &narrower));
    }

    #[test]
    fn omitted_empty_values_are_ignored() {
        let desired = json!({"resources": {}, "podSelector": {"labels": {}}, "off": false});
        assert!(!needs_update(&desired, &json!({})));
    }
}
