//! Turns the scheduler's pick into a message, and applies the limits on unacknowledged messages.

use messages::{Error, StoredMessage};

use crate::consumer::action::Action;
use crate::consumer::progress::Hold;
use crate::consumer::scheduler::{Admission, Context, LaneMemory, Pick, Scheduler, Wait};
use crate::consumer::source::MessageSource;

use super::{Delivery, MAX_BLOCKED_KEYS, MAX_DEAD_LETTERS_WAITING};

/// A pending message that has expired is checked again after this time, in case its deadline has moved meanwhile.
const EXPIRED_RECHECK_NS: i64 = 1_000_000_000;

/// A message to send.
pub(super) struct Candidate {
    /// `None` for a redriven message, of which the scheduler knows nothing.
    pub(super) pick: Option<Pick>,
    pub(super) message: StoredMessage,
    /// The message's delivery count, including this delivery.
    pub(super) deliveries: u32,
}

impl Delivery {
    /// The scheduler, and the parts of the delivery that it works on.
    pub(super) fn scheduling<'a>(
        &'a mut self,
        source: &'a dyn MessageSource,
    ) -> (&'a mut Scheduler, Context<'a>) {
        let context = Context {
            config: &self.config,
            state: &mut self.state,
            progress: &mut self.progress,
            redelivery: &mut self.redelivery,
            source,
            budget: &mut self.budget,
            memory: match self.freeze {
                Some(_) => LaneMemory::NONE,
                None => self.lane_memory,
            },
            search_error: None,
        };
        (&mut self.scheduler, context)
    }

    /// The message to send next. Skips picked messages that were removed, have expired or have reached `max_deliver`.
    pub(super) fn next_candidate(
        &mut self,
        now_ns: i64,
        source: &dyn MessageSource,
        out: &mut Vec<Action>,
    ) -> Result<Result<Candidate, Wait>, Error> {
        if let Some(candidate) = self.next_redriven(now_ns) {
            return Ok(Ok(candidate));
        }
        loop {
            let admission = self.admission();
            let lacks_memory = admission.has_slot && self.lacks_memory_for_pending();
            let (scheduler, mut cx) = self.scheduling(source);
            let pick = match scheduler.pick(admission, &mut cx) {
                Ok(pick) => pick,
                Err(Wait::Acks) if lacks_memory => return Ok(Err(Wait::Memory)),
                Err(wait) => return cx.search_error.map_or(Ok(Err(wait)), Err),
            };
            let stream_seq = pick.stream_seq();
            // This spares reading the message, which may be in the archive.
            if source.held().is_some_and(|it| it.seqs.contains(stream_seq)) {
                self.skip_expired(now_ns, pick, source);
                match self.budget.spend_on_fact() {
                    true => continue,
                    false => return Ok(Err(Wait::Turn)),
                }
            }
            let is_redelivery = matches!(pick, Pick::Redelivery(_));
            let delivered = match is_redelivery {
                true => self
                    .state
                    .pending()
                    .get(&stream_seq)
                    .map(|it| it.deliveries),
                false => Some(0),
            };
            if is_redelivery && self.is_exhausted(stream_seq) {
                self.give_up(now_ns, stream_seq, out);
            } else if let Some(delivered) = delivered
                && let Some(message) = source.get(stream_seq)?
            {
                if source.is_expired(&message)? {
                    self.skip_expired(now_ns, pick, source);
                    match self.budget.spend_on_fact() {
                        true => continue,
                        false => return Ok(Err(Wait::Turn)),
                    }
                }
                return Ok(Ok(Candidate {
                    pick: Some(pick),
                    message,
                    deliveries: delivered + 1,
                }));
            } else if is_redelivery {
                self.forget(stream_seq, out);
            }
            let (scheduler, mut cx) = self.scheduling(source);
            scheduler.skip(pick, &mut cx);
            if !self.budget.spend_on_fact() {
                return Ok(Err(Wait::Turn));
            }
        }
    }

    /// Skips a message that has expired but is still stored. The command that carries the progress removes or holds it
    /// first. A pending message stays pending until then, so that it ends like any other that the stream removes.
    fn skip_expired(&mut self, now_ns: i64, pick: Pick, source: &dyn MessageSource) {
        let pending_seq = matches!(pick, Pick::Redelivery(_)).then_some(pick.stream_seq());
        let (scheduler, mut cx) = self.scheduling(source);
        scheduler.skip_stored(pick, &mut cx);
        if let Some(stream_seq) = pending_seq {
            self.set_due(stream_seq, now_ns.saturating_add(EXPIRED_RECHECK_NS));
        }
    }

    pub(super) fn has_slot(&self) -> bool {
        let limit = self.config.max_ack_pending;
        let in_flight = self.state.in_flight() + self.state.redriven_in_flight();
        limit <= 0 || (in_flight as u64) < limit.unsigned_abs()
    }

    /// Applies the limits on unacknowledged messages. Dead letters, retries, leases and blocked keys do not count
    /// towards `max_ack_pending`, and have separate limits.
    pub(super) fn admission(&self) -> Admission {
        let (has_slot, state) = (self.has_slot(), &self.state);
        let is_full = state.dead_letters_waiting() >= MAX_DEAD_LETTERS_WAITING
            || state.hold_count(Hold::Blocked) >= MAX_BLOCKED_KEYS
            || self.has_too_many_retries()
            || state.leases().is_some_and(|leases| leases.is_full())
            || self.lacks_memory_for_pending();
        Admission {
            has_slot,
            takes_new: has_slot && !is_full,
            prefers_new: self.throttle.as_ref().is_some_and(|it| it.was_redelivery)
                || self.isolation.as_ref().is_some_and(|it| it.prefers_new()),
        }
    }
}
