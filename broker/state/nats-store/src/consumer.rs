//! One replica of a consumer: its files, and the Raft log, which can be ahead of them.

use serde_json::Value;
use stream_snapshot::legacy::{
    ConsumerState, Delivery, FILE_BYTES_MAX, Sequences, consumer_config, consumer_state, number,
    signed_number,
};

use crate::error::{AtPath as _, Error};
use crate::folder::{Folder, read_file};
use crate::inventory::ConsumerReplica;
use crate::raft::{Item, Log, UNKNOWN_COMMAND, little_endian};

const DELIVERED: u8 = 7;
const ACKNOWLEDGED: u8 = 8;
const SKIPPED: u8 = 10;
const ADD_PULL: u8 = 12;
const REMOVE_PULL: u8 = 13;
const RESET: u8 = 18;

pub(crate) fn read(folder: &Folder, log: Option<&Log>) -> Result<ConsumerReplica, Error> {
    let config = consumer_config(&folder.configuration()?).at(&folder.path.join("meta.inf"))?;
    let path = folder.path.join("o.dat");
    let mut state = match read_file(&path, FILE_BYTES_MAX)?.filter(|it| !it.is_empty()) {
        Some(content) => Some(consumer_state(&folder.decrypted(&path, content)?).at(&path)?),
        None => None,
    };
    let position = match log {
        Some(log) => log.replay(|item| Ok(apply(&mut state, &config, item)?))?,
        None => (0, 0),
    };
    Ok(ConsumerReplica {
        config,
        state,
        position,
    })
}

/// The subject filters in a consumer's configuration; none if it reads the whole stream.
pub(crate) fn filters(config: &Value) -> impl Iterator<Item = &str> {
    let several = config["filter_subjects"].as_array().into_iter().flatten();
    several
        .chain([&config["filter_subject"]])
        .filter_map(Value::as_str)
        .filter(|it| !it.is_empty())
}

/// Applies an item of the consumer's log. The state may have some of the log already.
pub fn apply(
    state: &mut Option<ConsumerState>,
    config: &Value,
    item: Item<'_>,
) -> Result<(), &'static str> {
    let (kind, input) = match item {
        Item::Snapshot(encoded) => {
            let snapshot = consumer_state(encoded)?;
            let progress =
                |it: &ConsumerState| (it.delivered.consumer_seq, it.ack_floor.stream_seq);
            if state.as_ref().map(progress) <= Some(progress(&snapshot)) {
                *state = Some(snapshot);
            }
            return Ok(());
        }
        Item::Command([ADD_PULL | REMOVE_PULL, ..]) => return Ok(()),
        Item::Command([kind, input @ ..]) => (*kind, &mut &*input),
        Item::Command([]) => return Err(UNKNOWN_COMMAND),
    };
    let state = state.get_or_insert_default();
    let policy = config["ack_policy"].as_str().unwrap_or("none");
    match kind {
        DELIVERED => {
            let (at, count) = (sequences(input)?, number(input)?);
            deliver(state, at, count, signed_number(input)?);
            let max_deliver = config["max_deliver"].as_u64().filter(|max| *max > 0);
            if max_deliver.is_some_and(|max| count > max) {
                state.pending.remove(&at.stream_seq);
            }
        }
        ACKNOWLEDGED => acknowledge(state, sequences(input)?.stream_seq, policy != "explicit"),
        SKIPPED | RESET => {
            if kind == RESET {
                *state = ConsumerState::default();
            }
            let passed = little_endian(input, 8)?.saturating_sub(1);
            state.delivered.stream_seq = state.delivered.stream_seq.max(passed);
        }
        _ => return Err(UNKNOWN_COMMAND),
    }
    if policy == "none" {
        state.pending.clear();
        state.ack_floor = state.delivered;
    }
    Ok(())
}

fn sequences(input: &mut &[u8]) -> Result<Sequences, &'static str> {
    Ok(Sequences {
        consumer_seq: number(input)?,
        stream_seq: number(input)?,
    })
}

fn deliver(state: &mut ConsumerState, at: Sequences, count: u64, time_ns: i64) {
    if at.consumer_seq <= state.ack_floor.consumer_seq {
        return;
    }
    if at.stream_seq > state.delivered.stream_seq {
        state.delivered.stream_seq = at.stream_seq;
        let consumer_seq = at.consumer_seq;
        let delivery = Delivery {
            consumer_seq,
            time_ns,
        };
        state.pending.insert(at.stream_seq, delivery);
    }
    state.delivered.consumer_seq = state.delivered.consumer_seq.max(at.consumer_seq);
    if let Some(delivery) = state.pending.get_mut(&at.stream_seq) {
        delivery.time_ns = time_ns;
        if count > 1 {
            let repeats = state.redelivered.entry(at.stream_seq).or_default();
            *repeats = (*repeats).max(count - 1);
        }
    }
}

fn acknowledge(state: &mut ConsumerState, seq: u64, includes_earlier: bool) {
    state.redelivered.remove(&seq);
    if state.pending.remove(&seq).is_none() {
        return;
    }
    if includes_earlier {
        state.pending = state.pending.split_off(&seq);
        state.redelivered = state.redelivered.split_off(&seq);
    }
    state.ack_floor = match state.pending.first_key_value() {
        None => state.delivered,
        Some((oldest, delivery)) if *oldest > seq => Sequences {
            consumer_seq: delivery.consumer_seq.saturating_sub(1),
            stream_seq: oldest - 1,
        },
        Some(_) => state.ack_floor,
    };
}
