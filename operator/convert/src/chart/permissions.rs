//! Permissions in nats-server's configuration. A partial translation would allow too much, so it is all or nothing.

use serde_json::{Value, json};

use super::config::{duration, number, strings};
use crate::output::set;
use crate::source::object;

/// `None` if any part is not understood.
pub fn convert(permissions: &Value) -> Option<Value> {
    let mut converted = object();
    for (key, value) in permissions.as_object()? {
        match key.to_ascii_lowercase().as_str() {
            "publish" | "pub" | "import" => converted["publish"] = rules(value)?,
            "subscribe" | "sub" | "export" => converted["subscribe"] = rules(value)?,
            "allow_responses" | "publish_allow_responses" => {
                set(&mut converted, "allowResponses", responses(value)?)
            }
            _ => return None,
        }
    }
    Some(converted)
}

fn rules(value: &Value) -> Option<Value> {
    let Some(fields) = value.as_object() else {
        return Some(json!({"allow": strings(value)?}));
    };
    let rule = |(key, subjects): (&String, &Value)| {
        let key = Some(key.to_ascii_lowercase()).filter(|key| key == "allow" || key == "deny")?;
        Some((key, strings(subjects)?))
    };
    let is_void = |(key, subjects): &(&String, &Value)| *key == "deny" && **subjects == json!([]);
    fields
        .iter()
        .filter(|field| !is_void(field))
        .map(rule)
        .collect()
}

fn responses(value: &Value) -> Option<Value> {
    if let Some(is_allowed) = value.as_bool() {
        return Some(is_allowed.then(object).into());
    }
    let mut converted = object();
    for (key, value) in value.as_object()? {
        match key.as_str() {
            "max" | "max_msgs" | "max_messages" | "max_responses" => {
                converted["maxMessages"] = number(value)?
            }
            "expires" | "expiration" | "ttl" => converted["expires"] = duration(value)?,
            _ => return None,
        }
    }
    Some(converted)
}
