//! Follows redriven messages, which are in the states of consumers, from one reading of a stream to the next. Pure.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;
use serde_json::value::{RawValue, to_raw_value};

/// The name and the file of each consumer of a stream.
type Consumers = [(String, Box<RawValue>)];

const MESSAGES_FIELD: &str = "weir_detached";
const MOVES_FIELD: &str = "weir_detached_moves";

#[derive(Deserialize)]
struct File {
    state: Detached,
}

/// The fields of a consumer's state that concern the messages which it keeps itself.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Detached {
    weir_detached: BTreeMap<String, String>,
    /// Grows whenever a redriven message arrives or fails.
    weir_detached_moves: u64,
}

fn read(file: &RawValue) -> serde_json::Result<Detached> {
    Ok(serde_json::from_str::<File>(file.get())?.state)
}

/// Adds the redriven messages of a `later` reading to the consumers of an `earlier` one. Returns whether any has arrived
/// or failed in between.
pub(crate) fn merge(earlier: &mut Consumers, later: &Consumers) -> serde_json::Result<bool> {
    let mut has_moved = false;
    for (name, file) in later.iter().filter(|it| it.1.get().contains(MOVES_FIELD)) {
        let found = read(file)?;
        let Some((_, kept)) = earlier.iter_mut().find(|it| it.0 == *name) else {
            continue;
        };
        let mut merged = read(kept)?;
        if merged.weir_detached_moves == found.weir_detached_moves {
            continue;
        }
        has_moved = true;
        merged.weir_detached.extend(found.weir_detached);
        let mut value: Value = serde_json::from_str(kept.get())?;
        value["state"][MESSAGES_FIELD] = serde_json::to_value(merged.weir_detached)?;
        value["state"][MOVES_FIELD] = found.weir_detached_moves.into();
        *kept = to_raw_value(&value)?;
    }
    Ok(has_moved)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn consumers(state: Value) -> Vec<(String, Box<RawValue>)> {
        let file = to_raw_value(&json!({"config": {}, "state": state})).unwrap();
        vec![("worker".to_owned(), file)]
    }

    #[test]
    fn the_messages_of_both_readings_are_kept_with_the_earlier_position() {
        let state = |position: u64, messages: Value, moves: u64| json!({"delivered": position, MESSAGES_FIELD: messages, MOVES_FIELD: moves});
        let mut earlier = consumers(state(1, json!({"a": "1"}), 1));
        let later = consumers(state(2, json!({"b": "2"}), 2));
        assert!(merge(&mut earlier, &later).unwrap());
        assert!(!merge(&mut earlier, &later).unwrap());
        let file: Value = serde_json::from_str(earlier[0].1.get()).unwrap();
        assert_eq!(file["state"], state(1, json!({"a": "1", "b": "2"}), 2));
    }
}
