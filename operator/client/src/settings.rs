//! Weir's settings in the metadata of streams and consumers, and how an update removes them.
//!
//! A broker keeps a setting that an update omits, and removes one whose value is empty. nats-server and Weir 0.4.0 remove what is
//! omitted, and store or refuse an empty value. So an update omits a setting first, and sends the empty value only if it stayed.

use jetstream_api::keys::{POLICY_KEYS, POLICY_OVERRIDDEN, POLICY_RECORD, is_weir};
use serde_json::{Map, Value};

/// The keys of the metadata whose values come from a policy.
pub fn from_policy(metadata: &Value) -> impl Iterator<Item = &str> {
    let list = metadata[POLICY_KEYS].as_str().unwrap_or_default();
    list.split(',').filter(|key| !key.is_empty())
}

/// Whether a policy put this key into the metadata.
fn is_from_policy(metadata: &Value, key: &str) -> bool {
    POLICY_RECORD.contains(&key) || from_policy(metadata).any(|it| it == key)
}

/// The configuration without what a policy contributes, and with the own values that it overrides.
pub fn without_policy(config: &Value) -> Value {
    let mut own = config.clone();
    if let Some(metadata) = own.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.retain(|key, _| !is_from_policy(&config["metadata"], key));
        let overridden = config["metadata"][POLICY_OVERRIDDEN]
            .as_str()
            .unwrap_or_default();
        metadata.extend(serde_json::from_str::<Map<String, Value>>(overridden).unwrap_or_default());
    }
    own
}

/// The settings that the `stored` metadata has and the `requested` one omits. A policy's cannot be removed, and do not count.
pub fn omitted(requested: &Value, stored: &Value) -> Vec<String> {
    let keys = stored.as_object().into_iter().flat_map(|all| all.keys());
    keys.filter(|key| is_weir(key) && requested.get(key.as_str()).is_none())
        .filter(|key| !is_from_policy(stored, key))
        .cloned()
        .collect()
}

/// The configuration whose update removes these settings.
pub fn removing(config: &Value, keys: &[String]) -> Value {
    let mut config = config.clone();
    for key in keys {
        config["metadata"][key.as_str()] = "".into();
    }
    config
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_overridden_value_returns_without_its_policy() {
        let config = json!({"metadata": {
            "weir.dev/a": "policy", "weir.dev/b": "policy", "team": "x",
            POLICY_KEYS: "weir.dev/a,weir.dev/b", POLICY_OVERRIDDEN: r#"{"weir.dev/a":"own"}"#,
        }});
        let own = json!({"metadata": {"weir.dev/a": "own", "team": "x"}});
        assert_eq!(without_policy(&config), own);
    }

    #[test]
    fn only_stored_settings_get_an_empty_value() {
        let stored =
            json!({"weir.dev/a": "1", "weir.archive.after": "1h", "team": "x", "_nats.ver": "2"});
        let requested = json!({"metadata": {"weir.dev/a": "2"}});
        let keys = omitted(&requested["metadata"], &stored);
        assert_eq!(
            removing(&requested, &keys),
            json!({"metadata": {"weir.dev/a": "2", "weir.archive.after": ""}})
        );
        assert_eq!(omitted(&Value::Null, &stored).len(), 2);
        assert!(omitted(&stored, &Value::Null).is_empty());
    }
}
