//! What must hold whatever happened. One file each.

mod acked_messages;
mod acked_puts;
mod batches;
mod compare_and_set;
mod confirmed_acks;
mod copies;
mod done_once;
mod fresh_reads;
mod message_ids;
mod no_false_alarm;
mod one_cluster;
mod one_order;
mod work;

use std::collections::BTreeMap;

use consensus::NodeId;
pub use no_false_alarm::false_alarms;

use crate::bus::Deliveries;
use crate::history::History;
use crate::observer::{Sightings, StreamView};

/// Everything known at the end of a run.
#[derive(Debug, Clone, Default)]
pub struct Evidence {
    pub history: History,
    /// The events stream on each broker.
    pub events: BTreeMap<NodeId, StreamView>,
    /// The keys stream on each broker.
    pub keys: BTreeMap<NodeId, StreamView>,
    /// The streams whose messages go once they are acknowledged, on each broker.
    pub work: BTreeMap<&'static str, BTreeMap<NodeId, StreamView>>,
    /// The stream with the ordered consumer on each broker, if the run has it.
    pub orders: Option<BTreeMap<NodeId, StreamView>>,
    /// The streams that copy others, and the one that keeps messages for them alone, on each broker; none if
    /// the run has no such streams.
    pub copying: BTreeMap<&'static str, BTreeMap<NodeId, StreamView>>,
    /// What was seen while it ran.
    pub sightings: Sightings,
    /// When messages were last sent to readers.
    pub deliveries: Deliveries,
}

/// A promise, and how to see that it was broken.
pub struct Invariant {
    pub name: &'static str,
    pub promise: &'static str,
    check: fn(&Evidence) -> Vec<String>,
}

/// All promises that can be checked at the end. That a healed cluster makes progress is checked
/// while it runs.
pub const ALL: &[Invariant] = &[
    Invariant {
        name: "acked messages",
        promise: "a message that was acknowledged is stored on every replica, unchanged, under the \
                  sequence that was promised",
        check: acked_messages::check,
    },
    Invariant {
        name: "acked puts",
        promise: "a key has the value that was acknowledged last, or a later one",
        check: acked_puts::check,
    },
    Invariant {
        name: "fresh reads",
        promise: "who asks the leader for the last message of a subject gets the one acknowledged last, \
                  or a later one",
        check: fresh_reads::check,
    },
    Invariant {
        name: "fast batches",
        promise: "what a publisher was told to be stored of a batch is stored on every replica, in its order",
        check: batches::check,
    },
    Invariant {
        name: "one order",
        promise: "all replicas have the same messages under the same sequences, at all times",
        check: one_order::check,
    },
    Invariant {
        name: "confirmed acks",
        promise: "what a consumer acknowledged and was confirmed is never pending again, and its \
                  ack floor never falls",
        check: confirmed_acks::check,
    },
    Invariant {
        name: "done once",
        promise: "a message is not sent again once its acknowledgement was confirmed, whoever takes \
                  himself for the leader",
        check: done_once::check,
    },
    Invariant {
        name: "work",
        promise: "a message of a work queue, or one that a consumer is interested in, is stored until it \
                  is acknowledged, and gone when that is confirmed",
        check: work::check,
    },
    Invariant {
        name: "copies",
        promise: "a mirror has what its origin has; a stream has every message of its sources once, in the order of \
                  each; what only those are interested in is stored until they have it",
        check: copies::check,
    },
    Invariant {
        name: "message ids",
        promise: "a message id is stored once",
        check: message_ids::check,
    },
    Invariant {
        name: "one cluster",
        promise: "brokers that know each other never become two clusters",
        check: one_cluster::check,
    },
    Invariant {
        name: "compare and set",
        promise: "a conditional publish is stored only right behind the message it named",
        check: compare_and_set::check,
    },
];

/// All broken promises.
pub fn check(evidence: &Evidence) -> Vec<String> {
    let mut violations = Vec::new();
    for invariant in ALL {
        let found = (invariant.check)(evidence).into_iter();
        violations.extend(found.map(|what| format!("{}: {what}", invariant.name)));
    }
    violations
}
