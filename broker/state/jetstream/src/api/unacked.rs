//! Weir's addition to `CONSUMER.INFO`: the messages that a consumer has delivered and that have no ack.

use serde::{Deserialize, Serialize};

use crate::consumer::State;

/// Messages in one response.
const PAGE: usize = 256;

/// The only body that an info request may have.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct InfoRequest {
    pub unacked: UnackedRequest,
}

#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct UnackedRequest {
    /// The first stream sequence to list.
    pub seq: u64,
    /// List only the messages that were redelivered or have reached `max_deliver`.
    pub redelivered: bool,
}

#[derive(Debug, Serialize)]
pub struct InfoResponse<Info> {
    #[serde(flatten)]
    pub info: Info,
    /// In stream order.
    pub unacked: Vec<Unacked>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Unacked {
    pub seq: u64,
    pub deliveries: u32,
    pub state: UnackedState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum UnackedState {
    /// Waits for an ack or a redelivery.
    Pending,
    /// Waits to be copied to the dead-letter stream.
    DeadLetter,
    /// Has reached `max_deliver`.
    Exhausted,
}

impl UnackedRequest {
    pub fn list(self, consumer: &State) -> Vec<Unacked> {
        let pending = consumer.pending().range(self.seq..);
        let pending = pending
            .filter(|(_, pending)| !self.redelivered || pending.deliveries > 1)
            .map(|(&seq, pending)| Unacked {
                seq,
                deliveries: pending.deliveries,
                state: match consumer.is_dead(seq) {
                    true => UnackedState::DeadLetter,
                    false => UnackedState::Pending,
                },
            });
        let exhausted = consumer.exhausted().range(self.seq..);
        let exhausted = exhausted.map(|(&seq, &deliveries)| Unacked {
            seq,
            deliveries,
            state: UnackedState::Exhausted,
        });
        let mut all: Vec<Unacked> = pending.take(PAGE).chain(exhausted.take(PAGE)).collect();
        all.sort_unstable_by_key(|message| message.seq);
        all.truncate(PAGE);
        all
    }
}
