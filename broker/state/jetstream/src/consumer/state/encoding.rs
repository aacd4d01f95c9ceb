//! The binary form of a consumer's state, for checkpoints and snapshots.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::codec::{Damaged, Reader, UNLIMITED, Writer};

use super::super::detached::Detached;
use super::super::progress::{deliveries, sequence};
use super::{Backlogs, DeadLetters, Lanes, Leases, MAX_EXHAUSTED, Pending, SequencePair, State};

/// Begins a state with detached messages, which come first. Any other state begins with a sequence, which is lower.
const DETACHED_MARK: u64 = u64::MAX;

impl State {
    pub fn encode(&self) -> Bytes {
        let mut out = Writer::with_capacity(64 + 20 * self.pending.len());
        if let Some(detached) = &self.detached {
            out.u64(DETACHED_MARK);
            detached.encode(&mut out);
        }
        for pair in [self.delivered, self.ack_floor] {
            out.u64(pair.consumer_seq);
            out.u64(pair.stream_seq);
        }
        out.u64(self.passed);
        out.u64(self.last_per_subject_until);
        encode_pending(&mut out, &self.pending);
        out.u64(self.exhausted.len() as u64);
        for (&stream_seq, &deliveries) in &self.exhausted {
            out.u64(stream_seq);
            out.u64(u64::from(deliveries));
        }
        // Dead letters need a stream state version that indicates them.
        match (&self.dead_letters, &self.lanes) {
            (Some(dead), _) => dead.encode(&mut out),
            (None, Some(_)) => DeadLetters::default().encode(&mut out),
            (None, None) => {}
        }
        if let Some(lanes) = &self.lanes {
            lanes.encode(&mut out);
        }
        match (self.leases(), self.backlogs()) {
            (Some(leases), _) => leases.encode(&mut out),
            (None, Some(_)) => Leases::default().encode(&mut out),
            (None, None) => {}
        }
        if let Some(backlogs) = self.backlogs() {
            backlogs.encode(&mut out);
        }
        out.finish()
    }

    /// Reads what [`encode`](State::encode) wrote. Takes memory in proportion to the input.
    pub fn decode(input: Bytes) -> Result<State, Damaged> {
        let mut input = Reader::new(input);
        let mut state = State {
            detached: decode_detached(&mut input)?,
            delivered: decode_pair(&mut input)?,
            ack_floor: decode_pair(&mut input)?,
            passed: sequence(&mut input)?,
            last_per_subject_until: sequence(&mut input)?,
            pending: decode_pending(&mut input)?,
            exhausted: input.list(MAX_EXHAUSTED, "exhausted count", |input| {
                Ok((sequence(input)?, deliveries(input)?))
            })?,
            ..State::default()
        };
        if input.remaining() > 0 {
            let dead = DeadLetters::decode(&mut input, state.pending.len())?;
            if !dead
                .waiting()
                .keys()
                .all(|seq| state.pending.contains_key(seq))
            {
                return Err(input.damaged("dead letter"));
            }
            let is_placeholder = input.remaining() > 0 && dead == DeadLetters::default();
            state.dead_letters = (!is_placeholder).then(|| Box::new(dead));
        }
        if input.remaining() > 0 {
            let mut lanes = Lanes::decode(&mut input)?;
            if input.remaining() > 0 {
                lanes.leases = Leases::decode(&mut input)?;
            }
            if input.remaining() > 0 {
                lanes.backlogs = Backlogs::decode(&mut input)?;
            }
            let can_be_held = |seq: &u64| state.pending.contains_key(seq) && !state.is_dead(*seq);
            if !lanes.holds().keys().all(can_be_held) {
                return Err(input.damaged("hold"));
            }
            state.lanes = Some(Box::new(lanes));
        }
        input.finish("consumer state")?;
        state.repeated = super::count_repeated(&state.pending);
        Ok(state)
    }
}

fn decode_detached(input: &mut Reader) -> Result<Option<Box<Detached>>, Damaged> {
    let mut rest = input.clone();
    if rest.u64("sequence")? != DETACHED_MARK {
        return Ok(None);
    }
    *input = rest;
    Ok(Some(Box::new(Detached::decode(input)?)))
}

fn decode_pair(input: &mut Reader) -> Result<SequencePair, Damaged> {
    Ok(SequencePair {
        consumer_seq: sequence(input)?,
        stream_seq: sequence(input)?,
    })
}

pub(crate) fn encode_pending(out: &mut Writer, all: &BTreeMap<u64, Pending>) {
    out.u64(all.len() as u64);
    for (&stream_seq, pending) in all {
        out.u64(stream_seq);
        out.u64(pending.consumer_seq);
        out.u64(u64::from(pending.deliveries));
        out.i64(pending.time_ns);
    }
}

pub(crate) fn decode_pending(input: &mut Reader) -> Result<BTreeMap<u64, Pending>, Damaged> {
    let mut all = BTreeMap::new();
    for _ in 0..input.count(UNLIMITED, "pending count")? {
        let stream_seq = sequence(input)?;
        let pending = Pending {
            consumer_seq: sequence(input)?,
            deliveries: deliveries(input)?,
            time_ns: input.i64("ack wait start")?,
        };
        if stream_seq == 0 || all.insert(stream_seq, pending).is_some() {
            return Err(input.damaged("pending message"));
        }
    }
    Ok(all)
}
