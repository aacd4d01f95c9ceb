//! Weir's settings of a stream or consumer, and where each comes from.

use client::settings::from_policy;
use jetstream_api::keys::{
    APPLIED, OWNER, POLICY, POLICY_ERROR, POLICY_KEYS, POLICY_OVERRIDDEN, is_weir,
};
use serde_json::{Value, json};

/// The effective values. Each names its policy, or none if it is the stream's or consumer's own.
pub fn effective(config: &Value) -> Vec<Value> {
    let metadata = &config["metadata"];
    let is_bookkeeping =
        |key: &str| [OWNER, APPLIED, POLICY, POLICY_KEYS, POLICY_OVERRIDDEN].contains(&key);
    let all = metadata.as_object().into_iter().flatten();
    let settings = all.filter(|(key, _)| is_weir(key) && !is_bookkeeping(key));
    let rows = settings.map(|(key, value)| {
        let is_from_policy =
            key == POLICY_ERROR || from_policy(metadata).any(|it| it == key.as_str());
        let policy = metadata.get(POLICY).filter(|_| is_from_policy);
        json!({"key": key, "value": value, "policy": policy})
    });
    rows.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_setting_names_its_source() {
        let config = json!({"metadata": {
            "weir.dev/deny-delete": "true", "weir.dev/fair-by": "2", "team": "a",
            OWNER: "Consumer/a/b@c", POLICY: "jobs", POLICY_KEYS: "weir.dev/deny-delete",
        }});
        let expected = [
            json!({"key": "weir.dev/deny-delete", "value": "true", "policy": "jobs"}),
            json!({"key": "weir.dev/fair-by", "value": "2", "policy": null}),
        ];
        assert_eq!(effective(&config), expected);
    }
}
