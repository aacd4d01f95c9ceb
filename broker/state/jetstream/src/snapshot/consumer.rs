//! A consumer in a backup: its configuration, and what it has delivered.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::ser::SerializeMap;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::value::RawValue;
use stream_snapshot::legacy::{ConsumerState, Sequences};

use crate::codec::{Reader, Writer};
use crate::command::MAX_CONFIG_BYTES;
use crate::consumer::detached::Change;
use crate::consumer::{ConsumerConfig, SequencePair, State, state};

/// The file of one consumer.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ConsumerFile<C = ConsumerConfig, S = Delivered> {
    pub(super) config: C,
    pub(super) state: S,
}

impl ConsumerFile {
    pub(super) fn parse(json: &[u8]) -> serde_json::Result<ConsumerFile> {
        let ConsumerFile::<&RawValue> { config, state } = serde_json::from_slice(json)?;
        if config.get().len() > MAX_CONFIG_BYTES {
            return Err(serde::de::Error::custom("its configuration is too large"));
        }
        let config = crate::json::strictly(config.get().as_bytes())?;
        Ok(ConsumerFile { config, state })
    }
}

/// A consumer's delivery state in a backup. [`LiveState`] writes it.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Delivered {
    delivered: SequencePair,
    ack_floor: SequencePair,
    /// Messages that are not acknowledged, by sequence.
    #[serde(deserialize_with = "or_null")]
    pending: BTreeMap<u64, Pending>,
    /// The redelivery count of each message. A message that is listed here but is not pending has reached `max_deliver`.
    #[serde(deserialize_with = "or_null")]
    redelivered: BTreeMap<u64, u64>,
    /// Up to this stream sequence, only the newest message of each subject is delivered. Only Weir writes this.
    last_per_subject_until: u64,
    /// The exact state of a consumer with lanes. The other fields then end before the first undelivered message, so a
    /// server that ignores this field redelivers messages but loses none.
    weir_scheduled: Option<Box<Delivered>>,
    /// Replaces `weir_scheduled` if the consumer has backlogs, whose messages a release before 0.4.0 would skip.
    weir_backlogged: Option<Box<Delivered>>,
    /// Within the exact state: the binary form of the lanes and of any backlogs, in base64.
    lanes: Option<String>,
    /// The binary form of each detached message, in base64. `weir backup` merges these maps by their keys, and compares
    /// the `weir_detached_moves` beside them.
    weir_detached: BTreeMap<String, String>,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Pending {
    /// Consumer sequence of the delivery.
    sequence: u64,
    /// When it was delivered, nanoseconds since 1970.
    timestamp: i64,
}

/// Serializes a consumer's state as [`Delivered`]. It does not copy the pending messages, which may fill the memory.
#[derive(Clone, Copy)]
pub(super) struct LiveState<'a> {
    pub(super) state: &'a State,
    /// Later messages are left out.
    pub(super) last_seq: u64,
    /// Converts the stream's time to wall-clock time.
    pub(super) offset_ns: i64,
    /// Whether this is the nested, exact state of a consumer with lanes.
    pub(super) is_exact: bool,
}

impl Serialize for LiveState<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (state, lanes) = (self.state, self.state.lanes());
        let undelivered = lanes
            .filter(|_| !self.is_exact)
            .and_then(state::Lanes::oldest_head);
        let last_seq = undelivered.map_or(self.last_seq, |seq| self.last_seq.min(seq - 1));
        let pair = |pair: SequencePair, stream_seq: u64| SequencePair {
            consumer_seq: pair.consumer_seq,
            stream_seq: stream_seq.min(last_seq),
        };
        let (mut out, floor) = (serializer.serialize_map(None)?, state.ack_floor());
        out.serialize_entry("delivered", &pair(state.delivered(), state.next_seq() - 1))?;
        out.serialize_entry("ack_floor", &pair(floor, floor.stream_seq))?;
        let pending = state.pending().range(..=last_seq);
        let deliveries = pending.clone().map(|(seq, it)| {
            let pending = Pending {
                sequence: it.consumer_seq,
                timestamp: it.time_ns.saturating_add(self.offset_ns),
            };
            (seq, pending)
        });
        Entries(deliveries).add_unless_empty("pending", &mut out)?;
        let redelivered = pending
            .map(|(seq, it)| (seq, &it.deliveries))
            .filter(|(_, deliveries)| **deliveries > 1)
            .chain(state.exhausted().range(..=last_seq))
            .map(|(seq, deliveries)| (seq, u64::from(*deliveries) - 1));
        Entries(redelivered).add_unless_empty("redelivered", &mut out)?;
        if let until @ 1.. = state.last_per_subject_until().min(last_seq) {
            out.serialize_entry("last_per_subject_until", &until)?;
        }
        if let Some(detached) = state.detached().filter(|_| !self.is_exact) {
            let messages = detached.contents().map(|(name, change)| {
                let mut binary = Writer::default();
                change.write(&mut binary);
                (name, STANDARD.encode(binary.finish()))
            });
            Entries(messages).add_unless_empty("weir_detached", &mut out)?;
            out.serialize_entry("weir_detached_moves", &detached.moves())?;
        }
        let exact = LiveState {
            is_exact: true,
            ..*self
        };
        match (lanes, state.backlogs()) {
            (None, _) => {}
            (Some(lanes), backlogs) if self.is_exact => {
                let mut binary = Writer::default();
                lanes.encode(&mut binary);
                if let Some(backlogs) = backlogs {
                    backlogs.encode(&mut binary);
                }
                out.serialize_entry("lanes", &STANDARD.encode(binary.finish()))?;
            }
            (Some(_), None) => out.serialize_entry("weir_scheduled", &exact)?,
            (Some(_), Some(_)) => out.serialize_entry("weir_backlogged", &exact)?,
        }
        out.end()
    }
}

/// Serializes an iterator as a map.
struct Entries<I>(I);

impl<K: Serialize, V: Serialize, I: Iterator<Item = (K, V)> + Clone> Entries<I> {
    fn add_unless_empty<M: SerializeMap>(&self, name: &str, out: &mut M) -> Result<(), M::Error> {
        let first = self.0.clone().next();
        first.map_or(Ok(()), |_| out.serialize_entry(name, self))
    }
}

impl<K: Serialize, V: Serialize, I: Iterator<Item = (K, V)> + Clone> Serialize for Entries<I> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.clone())
    }
}

impl Delivered {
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
    pub(super) fn state(mut self) -> Option<State> {
        let detached = std::mem::take(&mut self.weir_detached);
        let mut state = self.positions()?;
        for text in detached.into_values() {
            let mut input = Reader::new(STANDARD.decode(text).ok()?.into());
            let change = Change::read(&mut input).ok()?;
            if !change.is_restorable() {
                return None;
            }
            state.change_detached(&change);
        }
        Some(state)
    }

    /// The state without its detached messages.
    fn positions(self) -> Option<State> {
        if let Some(exact) = self.weir_scheduled.or(self.weir_backlogged) {
            return exact.positions();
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
        let exhausted = self.redelivered.iter();
        let exhausted = exhausted.filter(|(seq, _)| !self.pending.contains_key(seq));
        let exhausted = exhausted.map(|(seq, again)| (*seq, deliveries(*again)));
        let exhausted = exhausted.collect();
        let pending = self.pending.into_iter().map(|(seq, pending)| {
            let pending = state::Pending {
                consumer_seq: pending.sequence,
                time_ns: pending.timestamp,
                deliveries: deliveries(again(&seq)),
            };
            (seq, pending)
        });
        State::restored(state::Restored {
            delivered: self.delivered,
            ack_floor: self.ack_floor,
            last_per_subject_until: self.last_per_subject_until,
            pending: pending.collect(),
            exhausted,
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
