//! Formats values for `varz` as nats-server's JSON encoder does.

use std::time::Duration;

use serde_json::{Map, Value, json};

/// A JSON object without the fields that Go's `omitempty` leaves out.
pub fn omit_empty(fields: impl IntoIterator<Item = (&'static str, Value)>) -> Map<String, Value> {
    let empty = [Value::Null, json!(false), json!(0), json!([])];
    let fields = fields
        .into_iter()
        .filter(|(_, value)| !empty.contains(value));
    fields.map(|(key, value)| (key.to_owned(), value)).collect()
}

/// Seconds as Go encodes them: whole numbers have no fraction.
pub fn seconds(duration: Duration) -> Value {
    match duration.subsec_nanos() {
        0 => json!(duration.as_secs()),
        _ => json!(duration.as_secs_f64()),
    }
}
