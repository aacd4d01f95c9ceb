//! The streams and consumers of a run, and the configurations that each stream may have now.

use std::cell::RefCell;
use std::collections::BTreeMap;

use serde_json::{Value, json};

pub const EVENTS: &str = "EVENTS";
pub const MEMORY: &str = "MEMORY";
/// A work queue.
pub const JOBS: &str = "JOBS";
/// Has interest retention and two consumers.
pub const FANOUT: &str = "FANOUT";
/// A work queue that only `SOURCED` reads.
pub const OUTBOX: &str = "OUTBOX";
/// A work queue whose messages all end in `DEAD`.
pub const FAILING: &str = "FAILING";
pub const DEAD: &str = "DEAD";
/// Mirrors `EVENTS`.
pub const MIRROR: &str = "MIRROR";
/// Sources `MEMORY` and `OUTBOX`.
pub const SOURCED: &str = "SOURCED";
pub const BATCHES: &str = "BATCHES";
pub const OBJECTS: &str = "OBJECTS";
pub const LOCKS: &str = "LOCKS";
pub const REGISTERS: &str = "REGISTERS";
pub const BUCKET: &str = "held";
/// Has a replica on every broker. Writes to it force checkpoints, which truncate the logs of all groups.
pub const BALLAST: &str = "BALLAST";
/// Mirrors `MEMORY` until it is promoted.
pub const STANDBY: &str = "STANDBY";
/// Takes publishes until it is sealed.
pub const ARCHIVE: &str = "ARCHIVE";

pub const REPLICAS: u64 = 3;
const SECOND_NS: u64 = 1_000_000_000;
/// The fields that administration changes, as JSON pointers.
const ADMINISTERED: [&str; 7] = [
    "/description",
    "/subjects",
    "/num_replicas",
    "/placement/tags",
    "/mirror/name",
    "/sealed",
    "/deny_purge",
];

struct Stream {
    initial: Value,
    /// The last configuration that was acknowledged, or that the brokers converged on.
    current: Value,
    /// Updates of this round that failed or had no answer. Each may have taken effect, even after later ones.
    unacknowledged: Vec<Value>,
}

pub struct Catalog {
    streams: RefCell<BTreeMap<String, Stream>>,
    has_dead_letters: bool,
}

impl Catalog {
    pub fn new(brokers: usize, has_dead_letters: bool) -> Catalog {
        let copy = |key: &str, origin| json!({key: origin, "subjects": [], "duplicate_window": 0});
        let work_queue = json!({"retention": "workqueue"});
        let key_value =
            json!({"max_msgs_per_subject": 1, "discard": "new", "allow_rollup_hdrs": true});
        let bucket = json!({"subjects": [format!("$KV.{BUCKET}.>")], "deny_delete": true});
        let (bucket_stream, locks) = (format!("KV_{BUCKET}"), json!({"allow_msg_ttl": true}));
        let mut streams = vec![
            (EVENTS, json!({})),
            (MEMORY, json!({"storage": "memory"})),
            (JOBS, work_queue.clone()),
            (FANOUT, json!({"retention": "interest"})),
            (OUTBOX, work_queue.clone()),
            (MIRROR, copy("mirror", json!({"name": EVENTS}))),
            (
                SOURCED,
                copy("sources", json!([{"name": MEMORY}, {"name": OUTBOX}])),
            ),
            (BATCHES, json!({"allow_atomic": true})),
            (OBJECTS, json!({"allow_rollup_hdrs": true})),
            (LOCKS, merged(&key_value, &locks)),
            (REGISTERS, json!({})),
            (&bucket_stream, merged(&key_value, &bucket)),
            (BALLAST, json!({"max_msgs": 1, "num_replicas": brokers})),
            (STANDBY, copy("mirror", json!({"name": MEMORY}))),
            (ARCHIVE, json!({})),
        ];
        if has_dead_letters {
            let target = json!({"metadata": {"weir.dev/dead-letters-from": FAILING}});
            streams.extend([(FAILING, work_queue), (DEAD, target)]);
        }
        let streams = streams.into_iter().map(|(name, options)| {
            let common = json!({
                "name": name,
                "subjects": [subject(name, ">")],
                "num_replicas": REPLICAS,
                "duplicate_window": 86_400 * SECOND_NS,
            });
            let initial = merged(&common, &options);
            let stream = Stream {
                current: initial.clone(),
                initial,
                unacknowledged: Vec::new(),
            };
            (name.to_owned(), stream)
        });
        Catalog {
            streams: RefCell::new(streams.collect()),
            has_dead_letters,
        }
    }

    pub fn names(&self) -> Vec<String> {
        self.streams.borrow().keys().cloned().collect()
    }

    /// The durable consumers: stream, name and configuration.
    pub fn consumers(&self) -> Vec<(&'static str, &'static str, Value)> {
        let mut consumers = vec![
            (EVENTS, "readers", json!({})),
            (JOBS, "workers", json!({})),
            (FANOUT, "first", json!({})),
            (FANOUT, "second", json!({})),
        ];
        if self.has_dead_letters {
            let options =
                json!({"max_deliver": 2, "metadata": {"weir.dev/dead-letter-stream": DEAD}});
            consumers.push((FAILING, "rejecting", options));
        }
        for (_, name, options) in &mut consumers {
            let common =
                json!({"durable_name": name, "ack_policy": "explicit", "ack_wait": 2 * SECOND_NS});
            *options = merged(&common, options);
        }
        consumers
    }

    pub fn initial(&self, name: &str) -> Value {
        self.streams.borrow()[name].initial.clone()
    }

    pub fn current(&self, name: &str) -> Value {
        self.streams.borrow()[name].current.clone()
    }

    /// Records an update before it is sent.
    pub fn requested(&self, name: &str, config: &Value) {
        self.change(name, |it| it.unacknowledged.push(config.clone()));
    }

    pub fn acknowledged(&self, name: &str, config: &Value) {
        self.change(name, |stream| {
            stream.unacknowledged.retain(|it| it != config);
            stream.current = config.clone();
        });
    }

    /// The configuration that a broker reports, as it was requested. Fails if the stream may not have it now.
    pub fn identify(&self, name: &str, reported: &Value) -> Result<Value, String> {
        let stream = &self.streams.borrow()[name];
        let reported = administered(reported);
        let mut allowed = stream.unacknowledged.iter().chain([&stream.current]);
        let found = allowed.find(|config| administered(config) == reported);
        found.cloned().ok_or_else(|| {
            let current = administered(&stream.current);
            format!("has the configuration {reported}, but the last acknowledged is {current}")
        })
    }

    /// To be called when no request is in flight and the brokers have converged.
    pub fn forget_unacknowledged(&self) {
        for stream in self.streams.borrow_mut().values_mut() {
            stream.unacknowledged.clear();
        }
    }

    fn change(&self, name: &str, change: impl FnOnce(&mut Stream)) {
        let mut streams = self.streams.borrow_mut();
        change(streams.get_mut(name).expect("the stream is in the catalog"));
    }
}

/// A subject that the stream captures.
pub fn subject(stream: &str, token: impl std::fmt::Display) -> String {
    format!("{}.{token}", stream.to_lowercase())
}

/// `base` with the fields of `changes`. A null removes a field.
pub fn merged(base: &Value, changes: &Value) -> Value {
    let mut fields = base.as_object().cloned().unwrap_or_default();
    fields.extend(changes.as_object().cloned().unwrap_or_default());
    fields.retain(|_, value| !value.is_null());
    fields.into()
}

/// The administered fields that do not have their default.
fn administered(config: &Value) -> Value {
    let fields = ADMINISTERED.iter().filter_map(|pointer| {
        let value = config.pointer(pointer)?;
        let is_default = [json!(null), json!(false), json!([])].contains(value);
        (!is_default).then(|| (pointer.to_string(), value.clone()))
    });
    Value::Object(fields.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unanswered_update_may_replace_the_last_acknowledged_one() {
        let catalog = Catalog::new(3, true);
        let revision = |it: &str| merged(&catalog.initial(EVENTS), &json!({"description": it}));
        let is_allowed = |it| catalog.identify(EVENTS, &revision(it)).is_ok();
        for it in ["old", "unanswered", "last"] {
            catalog.requested(EVENTS, &revision(it));
        }
        catalog.acknowledged(EVENTS, &revision("old"));
        catalog.acknowledged(EVENTS, &revision("last"));
        let revisions = ["old", "unanswered", "last"];
        assert_eq!(revisions.map(is_allowed), [false, true, true]);
        catalog.forget_unacknowledged();
        assert_eq!(revisions.map(is_allowed), [false, false, true]);
    }
}
