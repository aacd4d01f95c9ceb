//! A consumer in a backup: its configuration, and what it has delivered.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use stream_snapshot::legacy::{ConsumerState, Sequences};

use crate::codec::{Reader, Writer};
use crate::consumer::{ConsumerConfig, SequencePair, State, state};

/// The file of one consumer.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ConsumerFile {
    pub(super) config: ConsumerConfig,
    pub(super) state: Delivered,
}

/// A consumer's delivery state in a backup.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Delivered {
    delivered: SequencePair,
    ack_floor: SequencePair,
    /// Messages that are not acknowledged, by sequence.
    #[serde(
        skip_serializing_if = "BTreeMap::is_empty",
        deserialize_with = "or_null"
    )]
    pending: BTreeMap<u64, Pending>,
    /// The redelivery count of each message. A message that is listed here but is not pending has reached `max_deliver`.
    #[serde(
        skip_serializing_if = "BTreeMap::is_empty",
        deserialize_with = "or_null"
    )]
    redelivered: BTreeMap<u64, u64>,
    /// Up to this stream sequence, only the newest message of each subject is delivered. Only Weir writes this.
    #[serde(skip_serializing_if = "crate::json::is_default")]
    last_per_subject_until: u64,
    /// The exact state of a consumer with lanes. The other fields then end before the first undelivered message, so a
    /// server that ignores this field redelivers messages but loses none.
    #[serde(skip_serializing_if = "Option::is_none")]
    weir_scheduled: Option<Box<Delivered>>,
    /// Replaces `weir_scheduled` if the consumer has backlogs, whose messages a release before 0.4.0 would skip.
    #[serde(skip_serializing_if = "Option::is_none")]
    weir_backlogged: Option<Box<Delivered>>,
    /// Within the exact state: the binary form of the lanes and of any backlogs, in base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    lanes: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Pending {
    /// Consumer sequence of the delivery.
    sequence: u64,
    /// When it was delivered, nanoseconds since 1970.
    timestamp: i64,
}

impl ConsumerFile {
    /// The backup file of a consumer, with its state limited to the messages up to `last_seq`.
    pub(super) fn of(config: &ConsumerConfig, state: &State, last_seq: u64) -> ConsumerFile {
        let mut exact = state.lanes().map(|lanes| {
            let mut out = Writer::default();
            lanes.encode(&mut out);
            if let Some(backlogs) = state.backlogs() {
                backlogs.encode(&mut out);
            }
            Box::new(Delivered {
                lanes: Some(STANDARD.encode(out.finish())),
                ..Delivered::of(state, last_seq)
            })
        });
        let complete_seq = state.lanes().and_then(state::Lanes::oldest_head);
        let complete_seq = complete_seq.map_or(last_seq, |head| last_seq.min(head - 1));
        ConsumerFile {
            config: config.clone(),
            state: Delivered {
                weir_backlogged: exact.take_if(|_| state.backlogs().is_some()),
                weir_scheduled: exact,
                ..Delivered::of(state, complete_seq)
            },
        }
    }
}

impl Delivered {
    fn of(state: &State, last_seq: u64) -> Delivered {
        let pair = |pair: SequencePair, stream_seq: u64| SequencePair {
            consumer_seq: pair.consumer_seq,
            stream_seq: stream_seq.min(last_seq),
        };
        let delivered_seq = state.next_seq() - 1;
        let pending = state.pending().range(..=last_seq);
        let again = pending
            .clone()
            .map(|(seq, pending)| (seq, pending.deliveries));
        let again = again.chain(
            state
                .exhausted()
                .range(..=last_seq)
                .map(|(seq, deliveries)| (seq, *deliveries)),
        );
        let is_exhausted = |seq: &u64| state.exhausted().contains_key(seq);
        Delivered {
            delivered: pair(state.delivered(), delivered_seq),
            ack_floor: pair(state.ack_floor(), state.ack_floor().stream_seq),
            redelivered: again
                .filter(|(seq, deliveries)| *deliveries > 1 || is_exhausted(seq))
                .map(|(seq, deliveries)| (*seq, u64::from(deliveries) - 1))
                .collect(),
            pending: pending
                .map(|(seq, pending)| {
                    let pending = Pending {
                        sequence: pending.consumer_seq,
                        timestamp: pending.time_ns,
                    };
                    (*seq, pending)
                })
                .collect(),
            last_per_subject_until: state.last_per_subject_until().min(last_seq),
            ..Delivered::default()
        }
    }

    /// Converts a consumer from a legacy backup. Such a backup captures consumers after the messages, so their
    /// sequences can exceed `last_seq` and are clamped.
    pub(super) fn of_legacy(state: ConsumerState, last_seq: u64) -> Delivered {
        let pair = |pair: Sequences| SequencePair {
            consumer_seq: pair.consumer_seq,
            stream_seq: pair.stream_seq.min(last_seq),
        };
        let pending = state.pending.into_iter().map(|(seq, delivery)| {
            let pending = Pending {
                sequence: delivery.consumer_seq,
                timestamp: delivery.time_ns,
            };
            (seq, pending)
        });
        Delivered {
            delivered: pair(state.delivered),
            ack_floor: pair(state.ack_floor),
            pending: pending.collect(),
            redelivered: state.redelivered,
            ..Delivered::default()
        }
    }

    /// The consumer's state; `None` if it is invalid.
    pub(super) fn state(self) -> Option<State> {
        if let Some(exact) = self.weir_scheduled.or(self.weir_backlogged) {
            return exact.state();
        }
        let lanes = match &self.lanes {
            Some(text) => {
                let mut input = Reader::new(STANDARD.decode(text).ok()?.into());
                let mut lanes = state::Lanes::decode(&mut input).ok()?;
                if input.remaining() > 0 {
                    lanes.backlogs = state::Backlogs::decode(&mut input).ok()?;
                }
                Some(lanes)
            }
            None => None,
        };
        let again = |seq: &u64| self.redelivered.get(seq).copied().unwrap_or(0);
        let deliveries = |again: u64| u32::try_from(again.saturating_add(1)).unwrap_or(u32::MAX);
        let pending = self.pending.iter().map(|(seq, pending)| {
            let pending = state::Pending {
                consumer_seq: pending.sequence,
                time_ns: pending.timestamp,
                deliveries: deliveries(again(seq)),
            };
            (*seq, pending)
        });
        let exhausted = self.redelivered.iter();
        let exhausted = exhausted.filter(|(seq, _)| !self.pending.contains_key(seq));
        State::restored(state::Restored {
            delivered: self.delivered,
            ack_floor: self.ack_floor,
            last_per_subject_until: self.last_per_subject_until,
            pending: pending.collect(),
            exhausted: exhausted
                .map(|(seq, again)| (*seq, deliveries(*again)))
                .collect(),
            lanes,
        })
    }
}

/// A map that may be written as `null`.
fn or_null<'de, D, V>(deserializer: D) -> Result<BTreeMap<u64, V>, D::Error>
where
    D: serde::Deserializer<'de>,
    V: Deserialize<'de>,
{
    Option::<BTreeMap<u64, V>>::deserialize(deserializer).map(Option::unwrap_or_default)
}
