//! Chooses the message that a consumer sends next. It does no I/O, and knows nothing of receivers.
//!
//! Every consumer has a [`Cursor`] over its matching messages. An ordinary consumer sends its redeliveries, and then
//! the message at the cursor. A consumer with [`Scheduling`] settings may move the cursor past messages, which then
//! wait in lanes.

mod cursor;
mod lanes;
mod queues;
#[cfg(test)]
mod tests;

use messages::Error;

use super::config::ConsumerConfig;
use super::feed::News;
use super::progress::{Fact, LaneKey, Progress};
use super::redelivery::Redelivery;
use super::scheduling::Scheduling;
use super::source::MessageSource;
use super::state::State;

use cursor::Cursor;
pub use lanes::LaneMemory;
pub(super) use lanes::{LaneScheduler, Shortage};

/// The work budget of one turn, which is one call of `Delivery::run`. Moving the cursor past a message costs 1.
const TURN_BUDGET: usize = 16 * 1024;
/// The budget cost of a step that records a fact or searches the index.
const FACT_COST: usize = 16;

/// The parts of a delivery that a scheduler reads and changes.
pub(super) struct Context<'a> {
    pub config: &'a ConsumerConfig,
    /// The leader's working copy of the consumer's state.
    pub state: &'a mut State,
    pub progress: &'a mut Progress,
    pub redelivery: &'a mut Redelivery,
    pub source: &'a dyn MessageSource,
    pub budget: &'a mut Budget,
    pub memory: LaneMemory,
    /// Why the search for the next message was interrupted, which ends the turn.
    pub search_error: Option<messages::Error>,
}

impl Context<'_> {
    fn record(&mut self, fact: Fact) {
        let policy = self.config.ack_policy;
        self.state.apply_fact(&fact, policy, &mut Vec::new());
        self.progress.push(fact);
    }
}

/// The remaining budget of a turn for work other than sending. It bounds how long the stream stays locked.
pub(super) struct Budget(usize);

impl Budget {
    pub(super) fn new() -> Budget {
        Budget(TURN_BUDGET)
    }

    /// Charges a step that records a fact. Returns false if the budget is used up.
    pub(super) fn spend_on_fact(&mut self) -> bool {
        self.spend(FACT_COST)
    }

    fn spend(&mut self, cost: usize) -> bool {
        self.0 = self.0.saturating_sub(cost);
        self.0 > 0
    }
}

/// The kinds of delivery that the limits on unacknowledged messages currently allow.
#[derive(Clone, Copy)]
pub(super) struct Admission {
    /// One more message may be in flight.
    pub has_slot: bool,
    /// A first delivery is allowed, not only a redelivery.
    pub takes_new: bool,
    /// Send a new message before the next redelivery. Under a delivery rate the two alternate, because otherwise a few
    /// failing messages would take every token.
    pub prefers_new: bool,
}

/// The message to send next.
pub(super) enum Pick {
    Redelivery(u64),
    /// The message at the cursor.
    Next(u64),
    /// The first message of a lane. `next_seq` is the lane's next message, if any.
    Head {
        stream_seq: u64,
        lane: LaneKey,
        next_seq: Option<u64>,
    },
}

impl Pick {
    pub(super) fn stream_seq(&self) -> u64 {
        match *self {
            Pick::Redelivery(seq) | Pick::Next(seq) => seq,
            Pick::Head { stream_seq, .. } => stream_seq,
        }
    }
}

/// Why nothing can be sent now.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Wait {
    /// There is no message to send, or no receiver.
    Input,
    /// Too many messages are unacknowledged.
    Acks,
    /// The next delivery is delayed until a deadline.
    Time,
    /// This turn has used up its work budget.
    Turn,
    /// There is no space for another lane, or no memory for another unacknowledged message.
    Memory,
}

enum Policy {
    StreamOrder,
    Lanes(Box<LaneScheduler>),
}

pub(super) struct Scheduler {
    cursor: Cursor,
    policy: Policy,
}

impl Scheduler {
    /// Call [`Scheduler::configure`] before anything else.
    pub(super) fn new(state: &State) -> Scheduler {
        Scheduler {
            cursor: Cursor::at(state.next_seq()),
            policy: Policy::StreamOrder,
        }
    }

    /// Selects the policy for the current configuration, and counts the undelivered messages.
    pub(super) fn configure(&mut self, cx: &mut Context<'_>, now_ns: i64) {
        self.cursor.list_newest(cx.state, cx.source);
        match cx.config.scheduling() {
            None => {
                if self.lanes().is_some() {
                    cx.redelivery.announce_all();
                }
                self.policy = Policy::StreamOrder;
                self.cursor.skip_held(cx.source);
            }
            Some(settings) if self.lanes().is_some_and(|it| it.is_for(&settings, cx)) => {}
            Some(settings) => self.start_lanes(settings, cx, now_ns),
        }
    }

    fn start_lanes(&mut self, settings: Scheduling, cx: &mut Context<'_>, now_ns: i64) {
        match &mut self.policy {
            Policy::Lanes(lanes) => lanes.rebuild(settings, &self.cursor, cx),
            _ => {
                let lanes = LaneScheduler::new(settings, &self.cursor, cx, now_ns);
                self.policy = Policy::Lanes(Box::new(lanes));
            }
        }
    }

    pub(super) fn lanes(&self) -> Option<&LaneScheduler> {
        match &self.policy {
            Policy::Lanes(lanes) => Some(lanes),
            _ => None,
        }
    }

    pub(super) fn lanes_mut(&mut self) -> Option<&mut LaneScheduler> {
        match &mut self.policy {
            Policy::Lanes(lanes) => Some(lanes),
            _ => None,
        }
    }

    /// The position of the cursor.
    pub(super) fn next_seq(&self) -> u64 {
        self.cursor.next_seq()
    }

    /// The last sequence that the cursor skipped because no message matched the filters.
    pub(super) fn skipped_seq(&self) -> u64 {
        self.cursor.skipped_seq()
    }

    /// Matching messages that have not been delivered.
    pub(super) fn num_pending(&self) -> u64 {
        self.cursor.remaining() + self.lanes().map_or(0, LaneScheduler::waiting)
    }

    /// How many of the pending messages to leave out of the count that goes with this pick. A watcher waits until that
    /// count is 0, so it must be 0 if only held messages follow.
    #[inline]
    pub(super) fn held_after(&self, pick: Option<&Pick>, source: &dyn MessageSource) -> u64 {
        match pick {
            Some(Pick::Next(stream_seq)) => self.cursor.held_rest(*stream_seq, source),
            _ => 0,
        }
    }

    /// Whether a message still awaits its first delivery by this leader.
    pub(super) fn is_undelivered(&self, stream_seq: u64, source: &dyn MessageSource) -> bool {
        stream_seq >= self.next_seq()
            || (self.lanes()).is_some_and(|lanes| lanes.is_waiting(stream_seq, source))
    }

    /// The memory that scheduling settings add to a delivery which starts from this state.
    pub(super) fn takeover_bytes(state: &State) -> u64 {
        LaneScheduler::takeover_bytes(state)
    }

    pub(super) fn memory_bytes(&self) -> u64 {
        self.cursor.memory_bytes() + self.lanes().map_or(0, LaneScheduler::memory_bytes)
    }

    /// Moves the cursor to the state's position after a consumer reset.
    pub(super) fn restart(&mut self, cx: &mut Context<'_>, now_ns: i64) {
        self.cursor = Cursor::at(cx.state.next_seq());
        if let Policy::Lanes(lanes) = &mut self.policy {
            lanes.rebuild(lanes.settings().clone(), &self.cursor, cx);
        }
        self.configure(cx, now_ns);
    }

    /// Recounts the undelivered messages after stream changes that were not reported individually.
    pub(super) fn resync(&mut self, cx: &mut Context<'_>) {
        self.cursor.recount(cx.source);
        if let Policy::Lanes(lanes) = &mut self.policy {
            lanes.rebuild(lanes.settings().clone(), &self.cursor, cx);
        }
    }

    /// Updates the counts with the stream's changes. `has_unfinished` is true if removals behind the cursor can matter.
    pub(super) fn count(&mut self, news: &News<'_>, has_unfinished: bool, cx: &Context<'_>) {
        if let Policy::Lanes(lanes) = &mut self.policy
            && has_unfinished
        {
            lanes.count_removals(news, self.cursor.next_seq());
        }
        self.cursor.count(news, cx.source);
    }

    /// Starts a turn, and does the maintenance that needs no receiver. Returns false if that used up the turn's budget.
    pub(super) fn begin_turn(&mut self, cx: &mut Context<'_>) -> Result<bool, Error> {
        *cx.budget = Budget::new();
        self.cursor.follow(cx.state);
        match &mut self.policy {
            Policy::Lanes(lanes) => lanes.begin_turn(&self.cursor, cx),
            _ => Ok(true),
        }
    }

    /// The message to send next. It stays the choice until it is [dispatched](Scheduler::dispatch) or
    /// [skipped](Scheduler::skip).
    #[inline]
    pub(super) fn pick(
        &mut self,
        admission: Admission,
        cx: &mut Context<'_>,
    ) -> Result<Pick, Wait> {
        match &mut self.policy {
            Policy::StreamOrder => match cx.redelivery.front(admission.has_slot, cx.state) {
                Some(stream_seq) if admission.prefers_new && admission.takes_new => Ok(self
                    .cursor
                    .peek(cx)
                    .map_or(Pick::Redelivery(stream_seq), Pick::Next)),
                Some(stream_seq) => Ok(Pick::Redelivery(stream_seq)),
                None if !admission.takes_new => Err(Wait::Acks),
                None => self.cursor.peek(cx).map(Pick::Next),
            },
            Policy::Lanes(lanes) => lanes.pick(admission, &mut self.cursor, cx),
        }
    }

    /// Skips a picked message that cannot be sent, because it was removed from the stream or has reached `max_deliver`.
    pub(super) fn skip(&mut self, pick: Pick, cx: &mut Context<'_>) {
        match (pick, &mut self.policy) {
            (Pick::Redelivery(stream_seq), _) => cx.redelivery.take(stream_seq),
            (Pick::Next(stream_seq), _) => self.cursor.pass(stream_seq),
            (Pick::Head { .. }, Policy::Lanes(lanes)) => {
                lanes.rebuild(lanes.settings().clone(), &self.cursor, cx);
            }
            (Pick::Head { .. }, _) => {}
        }
    }

    /// Skips a picked message that is still in the stream, and therefore still counted.
    pub(super) fn skip_stored(&mut self, pick: Pick, cx: &mut Context<'_>) {
        match pick {
            Pick::Redelivery(stream_seq) => cx.redelivery.take(stream_seq),
            Pick::Next(stream_seq) => self.cursor.take(stream_seq),
            Pick::Head {
                stream_seq,
                lane,
                next_seq,
            } => {
                if let Policy::Lanes(lanes) = &mut self.policy {
                    lanes.skip_head(&lane, stream_seq, next_seq, cx);
                }
            }
        }
    }

    /// Notes that the picked message is being sent. Returns the fact that the caller must record.
    #[inline]
    pub(super) fn dispatch(&mut self, pick: Pick, sent: Sent<'_>) -> Fact {
        if let Policy::Lanes(lanes) = &mut self.policy {
            lanes.dispatch(&pick, &sent);
        }
        let (consumer_seq, time_ns) = (sent.consumer_seq, sent.time_ns);
        match pick {
            Pick::Redelivery(stream_seq) => Fact::Redelivered {
                stream_seq,
                consumer_seq,
                deliveries: sent.deliveries,
                time_ns,
            },
            Pick::Next(stream_seq) => {
                self.cursor.take(stream_seq);
                Fact::Delivered {
                    stream_seq,
                    consumer_seq,
                    count: 1,
                    time_ns,
                }
            }
            Pick::Head {
                stream_seq,
                next_seq,
                ..
            } => Fact::HeadDelivered {
                stream_seq,
                consumer_seq,
                time_ns,
                next_seq,
            },
        }
    }
}

/// The details of a message that is being delivered.
pub(super) struct Sent<'a> {
    pub subject: &'a [u8],
    pub consumer_seq: u64,
    pub deliveries: u32,
    pub time_ns: i64,
}
