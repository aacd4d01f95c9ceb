//! Weir's settings in the metadata of streams and consumers, and how an update removes them.
//!
//! A broker keeps a setting that an update omits, and removes one whose value is empty. nats-server and Weir 0.4.0 remove what is
//! omitted, and store or refuse an empty value. So an update omits a setting first, and sends the empty value only if it stayed.

use jetstream_api::keys::WEIR_PREFIX;
use serde_json::Value;

const ARCHIVE_PREFIX: &str = "weir.archive.";

/// Whether a metadata key is one of Weir's.
pub fn is_setting(key: &str) -> bool {
    key.starts_with(WEIR_PREFIX) || key.starts_with(ARCHIVE_PREFIX)
}

/// The settings that the `stored` metadata has and the `requested` one omits.
pub fn omitted(requested: &Value, stored: &Value) -> Vec<String> {
    let keys = stored.as_object().into_iter().flat_map(|all| all.keys());
    keys.filter(|key| is_setting(key) && requested.get(key.as_str()).is_none())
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
