//! A consumer's files: `meta.inf` with its configuration, and `o.dat` with its state.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{number, signed_number};

const STATE_MARK: &[u8] = &[22, 2];

/// What a consumer has delivered. Its JSON is that of a backup of nats-server 2.15.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConsumerState {
    pub ack_floor: Sequences,
    pub delivered: Sequences,
    /// Unacknowledged messages, by stream sequence.
    pub pending: BTreeMap<u64, Delivery>,
    /// How often messages were redelivered, by stream sequence.
    pub redelivered: BTreeMap<u64, u64>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sequences {
    pub consumer_seq: u64,
    pub stream_seq: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    #[serde(rename = "Sequence")]
    pub consumer_seq: u64,
    #[serde(rename = "Timestamp")]
    pub time_ns: i64,
}

pub fn config(content: &[u8]) -> Result<Value, &'static str> {
    let mut fields = super::settings::read(content).ok_or("invalid consumer configuration")?;
    fields.remove("Created");
    fields.remove("Name");
    Ok(Value::Object(fields))
}

/// Sequences are stored relative to the ack floor, and wrap around if they are below it. Times are seconds before a base.
pub fn state(content: &[u8]) -> Result<ConsumerState, &'static str> {
    let input = &mut content
        .strip_prefix(STATE_MARK)
        .ok_or("unsupported version")?;
    let mut sequences = || -> Result<Sequences, &'static str> {
        Ok(Sequences {
            consumer_seq: number(input)?,
            stream_seq: number(input)?,
        })
    };
    let (floor, delivered) = (sequences()?, sequences()?);
    let mut state = ConsumerState {
        ack_floor: floor,
        delivered,
        ..ConsumerState::default()
    };
    let pending = number(input)?;
    let base_s = match pending {
        0 => 0,
        _ => signed_number(input)?,
    };
    for _ in 0..pending {
        let seq = number(input)?.wrapping_add(floor.stream_seq);
        let delivery = Delivery {
            consumer_seq: number(input)?.wrapping_add(floor.consumer_seq),
            time_ns: base_s
                .saturating_sub(signed_number(input)?)
                .saturating_mul(1_000_000_000),
        };
        state.pending.insert(seq, delivery);
    }
    for _ in 0..number(input)? {
        let seq = number(input)?.wrapping_add(floor.stream_seq);
        state.redelivered.insert(seq, number(input)?);
    }
    Ok(state)
}
