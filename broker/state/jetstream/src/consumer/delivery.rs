//! The leader-only half of a consumer, which decides what to send, to which receiver, and when.
//!
//! A [`Delivery`] owns a working copy of the replicated [`State`]. Its inputs are pull requests, acks, interest, new
//! messages and time. Its outputs are [`Action`]s, which are carried out at once, and [`Progress`], which the engine
//! proposes to the stream's log. If that progress is not committed, the next leader delivers the messages again.
//!
//! Call [`Delivery::run`] after inputs and whenever [`Delivery::next_deadline`] has passed.

mod acks;
mod choice;
mod dead_letters;
mod deferral;
mod exhaustion;
mod inactivity;
mod isolation;
mod issuer;
mod leases;
mod liveness;
mod memory;
mod pace;
mod priority;
mod pulls;
mod push;
mod redrive;
mod refusals;
mod report;
mod retries;
mod text;
mod throttling;
mod upkeep;

use std::sync::Arc;

use bytes::Bytes;
use jetstream_api::consumer::retry::RetryDelays;
use messages::{Error, StoredMessage};

use super::ack::{AckPrefix, AckToken};
use super::action::Action;
use super::config::{AckPolicy, ConsumerConfig};
use super::info::LiveInfo;
use super::progress::{Fact, MAX_FACTS, Progress};
use super::redelivery::Redelivery;
use super::scheduler::{Budget, LaneMemory, Pick, Scheduler, Sent, Wait};
use super::source::MessageSource;
use super::state::State;
use super::status;
use super::throttle::Throttle;

use choice::Candidate;
pub use dead_letters::MAX_DEAD_LETTERS_WAITING;
pub use exhaustion::MAX_BLOCKED_KEYS;
use isolation::Isolation;
pub use issuer::{AckOrigin, Issuer};
pub use liveness::{Liveness, Unfinished};
use pace::Pace;
use priority::Load;
pub use pulls::PullSnapshot;
use pulls::{Offer, Pulls, Receiver};
use push::Push;

/// Most messages sent by one call of [`Delivery::run`].
pub const MAX_RUN_MESSAGES: usize = 256;
/// Bytes after which one call stops sending.
pub const MAX_RUN_BYTES: u64 = 256 * 1024;

/// The arguments of [`Delivery::new`].
pub struct Setup<'a> {
    /// The stream's name in ack and flow control subjects, after the domain and account hash if they are included.
    pub stream: &'a str,
    pub consumer: &'a str,
    pub issuer: Issuer,
    pub config: Arc<ConsumerConfig>,
    /// The replicated state, with everything committed applied.
    pub state: State,
    /// The stream's maximum message size. The burst of a rate limit must be at least this large.
    pub max_message_bytes: u64,
}

/// Whether [`Delivery::run`] has more to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The call used up its work budget. Call it again soon.
    More,
    /// Nothing to do before the next input or deadline.
    Idle,
}

/// Why a delivery ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    ConsumerDeleted,
    LeadershipChange,
    /// A leader change that the client does not expect. Its pulls expire early, so that it pulls again without an error.
    Interrupted,
    ServerShutdown,
}

/// The consumer's receivers: its waiting pull requests, or its push subscription.
enum Mode {
    Pull(Pulls),
    Push(Push),
}

/// The live delivery of one consumer, on the leader of its stream.
pub struct Delivery {
    config: Arc<ConsumerConfig>,
    ack_prefix: AckPrefix,
    issuer: Issuer,
    state: State,
    progress: Progress,
    recorded: deferral::Recorded,
    scheduler: Scheduler,
    budget: Budget,
    freeze: Option<memory::Freeze>,
    is_memory_exhausted: bool,
    lane_memory: LaneMemory,
    redelivery: Redelivery,
    isolation: Option<Box<Isolation>>,
    dead_letters: dead_letters::Copying,
    mode: Mode,
    series: Option<refusals::Series>,
    refused_run: Option<refusals::RefusedRun>,
    pace: Pace,
    /// `None` unless the consumer has a delivery rate.
    throttle: Option<Box<Throttle>>,
    /// `None` if a plain NAK redelivers at once.
    retry_delays: Option<RetryDelays>,
    /// Grows by the sampling percentage with each ack. An ack is sampled when the credit reaches 100.
    sample_credit: u32,
    last_delivered_ns: Option<i64>,
    last_acked_ns: Option<i64>,
    liveness: Liveness,
    opened_ns: i64,
    /// When a client last used the consumer.
    last_used_ns: i64,
    /// Wall-clock time minus stream time. All other times in this struct are stream times.
    clock_offset_ns: i64,
    /// A scratch buffer for `record`.
    done: Vec<u64>,
}

impl Delivery {
    pub fn new(setup: Setup<'_>, source: &dyn MessageSource, now_ns: i64) -> Delivery {
        let Setup {
            stream,
            consumer,
            issuer,
            config,
            state,
            max_message_bytes,
        } = setup;
        let mode = if config.is_push() {
            Mode::Push(Push::new(stream, consumer, &config, now_ns))
        } else {
            Mode::Pull(Pulls::default())
        };
        let mut delivery = Delivery {
            ack_prefix: AckPrefix::new(stream, consumer),
            issuer,
            progress: Progress::default(),
            recorded: deferral::Recorded::default(),
            scheduler: Scheduler::new(&state),
            budget: Budget::new(),
            freeze: None,
            is_memory_exhausted: false,
            lane_memory: LaneMemory::UNLIMITED,
            redelivery: Redelivery::new(&config, &state),
            isolation: None,
            dead_letters: dead_letters::Copying::default(),
            mode,
            series: None,
            refused_run: None,
            pace: Pace::new(&config, max_message_bytes, source.last_seq()),
            throttle: None,
            retry_delays: None,
            sample_credit: 0,
            last_delivered_ns: None,
            last_acked_ns: None,
            liveness: Liveness {
                last_ack_ns: now_ns,
                ..Liveness::default()
            },
            opened_ns: now_ns,
            last_used_ns: now_ns,
            clock_offset_ns: 0,
            done: Vec::new(),
            config,
            state,
        };
        delivery.follow_config(now_ns, source);
        delivery
    }

    pub fn config(&self) -> &Arc<ConsumerConfig> {
        &self.config
    }

    /// The working copy: the replicated state plus the progress not committed yet.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// The constant part of the ack subjects of [`Action::Deliver`].
    pub fn ack_prefix(&self) -> &AckPrefix {
        &self.ack_prefix
    }

    /// The progress since the last call. The engine must append it to the stream's log, in the order of the calls, or
    /// drop this delivery. Call until it returns `None`.
    pub fn take_progress(&mut self) -> Option<Progress> {
        if let Some(barrier) = (self.scheduler.lanes_mut()).and_then(|lanes| lanes.next_barrier()) {
            self.record(barrier);
        }
        self.recorded = deferral::Recorded::default();
        self.has_progress().then(|| self.progress.take(MAX_FACTS))
    }

    /// Whether the delivery should run even if no receiver is waiting.
    pub fn has_work(&self) -> bool {
        self.has_progress() || (self.scheduler.lanes()).is_some_and(|it| it.has_upkeep())
    }

    /// Records that a [`Fact::Barrier`] of this delivery's progress has been applied. Run the delivery afterwards.
    pub fn barrier_committed(&mut self, number: u64) {
        if let Some(lanes) = self.scheduler.lanes_mut() {
            lanes.barrier_committed(number);
        }
    }

    /// The last sequence that the consumer's filters have skipped. The log records only long skips.
    pub fn skipped_seq(&self) -> u64 {
        self.scheduler.skipped_seq()
    }

    /// Sets the stream's [clock offset](crate::stream::Timeline::offset_ns), for pauses and reported times.
    pub fn set_clock_offset(&mut self, offset_ns: i64) {
        self.clock_offset_ns = offset_ns;
    }

    /// Converts a stream time to wall-clock time, in nanoseconds since 1970.
    pub fn wall_ns(&self, time_ns: i64) -> i64 {
        time_ns.saturating_add(self.clock_offset_ns)
    }

    /// Sets whether a push consumer's deliver subject has a subscriber.
    pub fn set_push_interest(&mut self, now_ns: i64, interest: bool) {
        if let Mode::Push(push) = &mut self.mode
            && push.set_active(now_ns, interest)
        {
            self.last_used_ns = now_ns;
        }
    }

    /// Drops the pull requests with this reply subject, which no longer has a subscriber.
    pub fn interest_lost(&mut self, reply: &[u8]) {
        if let Mode::Pull(pulls) = &mut self.mode {
            pulls.remove(reply);
        }
    }

    /// Records that the message of an [`Action::Deliver`] reached no subscriber, and queues it for redelivery.
    pub fn undelivered(&mut self, now_ns: i64, to: &[u8], stream_seq: u64) {
        self.set_push_interest(now_ns, false);
        self.interest_lost(to);
        self.redriven_undelivered(now_ns, stream_seq);
        if self.state.pending().contains_key(&stream_seq) && !self.state.is_parked(stream_seq) {
            self.end_delivery(stream_seq);
            self.record(Fact::Undelivered { stream_seq });
            self.redelivery.queue(stream_seq);
        }
    }

    /// Handles a client's reply to a flow control request, identified by its subject. If such replies act as acks, the
    /// headers give the last acknowledged message.
    pub fn flow_control_reply(&mut self, now_ns: i64, subject: &[u8], headers: &[u8]) {
        let Mode::Push(push) = &mut self.mode else {
            return;
        };
        let is_expected = push.flow_control_reply(subject);
        if !is_expected || self.config.ack_policy != AckPolicy::FlowControl {
            return;
        }
        let stream_seq = status::last_stream_seq(headers).min(self.scheduler.next_seq() - 1);
        if stream_seq > self.state.ack_floor().stream_seq {
            self.note_ack(now_ns);
            self.record(Fact::AckedThrough {
                stream_seq,
                consumer_seq: 0,
            });
        }
    }

    /// Handles a pull request. `payload` is the request as the client sent it.
    pub fn pull(
        &mut self,
        now_ns: i64,
        payload: &[u8],
        reply: Bytes,
        source: &dyn MessageSource,
        out: &mut Vec<Action>,
    ) {
        let available = self.num_pending() + self.redelivery.queued() as u64;
        match &mut self.mode {
            Mode::Push(_) => {
                let headers = status::line(status::PUSH_BASED);
                out.push(Action::Status {
                    to: reply,
                    reply: Bytes::new(),
                    headers,
                });
            }
            Mode::Pull(pulls) => {
                self.last_used_ns = now_ns;
                let arrival = pulls::Arrival {
                    payload,
                    reply,
                    available,
                    is_short_of_memory: self.freeze.is_some(),
                };
                pulls.arrive(now_ns, arrival, &self.config, source, out);
            }
        }
    }

    /// Sends up to [`MAX_RUN_MESSAGES`] messages, and handles the timers that are due.
    ///
    /// An error loses no message. Call it again once the store can be read.
    pub fn run(
        &mut self,
        now_ns: i64,
        source: &dyn MessageSource,
        out: &mut Vec<Action>,
    ) -> Result<Step, Error> {
        let step = self.take_turn(now_ns, source, out);
        self.count_throttled_time(now_ns);
        step
    }

    fn take_turn(
        &mut self,
        now_ns: i64,
        source: &dyn MessageSource,
        out: &mut Vec<Action>,
    ) -> Result<Step, Error> {
        self.follow_first_seq(source);
        self.forget_held(source, out);
        self.refill_tokens(now_ns);
        let rest = self.expire_acks(now_ns, out);
        self.expire_redriven(now_ns, out);
        self.expire_leases(now_ns);
        let (scheduler, mut cx) = self.scheduling(source);
        let is_ready = scheduler.begin_turn(&mut cx);
        self.keep_time(now_ns, source, out);
        if !is_ready? {
            return Ok(Step::More);
        }
        let mut bytes = 0;
        for _ in 0..MAX_RUN_MESSAGES {
            match self.send_one(now_ns, source, out)? {
                Ok(size) if bytes + size >= MAX_RUN_BYTES => break,
                Ok(size) => bytes += size,
                Err(Wait::Turn) => break,
                Err(Wait::Acks | Wait::Time) => return Ok(rest),
                Err(wait @ (Wait::Input | Wait::Memory)) => {
                    if wait == Wait::Memory {
                        self.report_freeze(out);
                        self.pace.back_off(now_ns);
                    }
                    self.end_impatient_pulls(now_ns, out);
                    return Ok(rest);
                }
            }
        }
        Ok(Step::More)
    }

    /// Ends the `no_wait` pulls, because nothing can be sent. A pull that has received no message keeps waiting if a
    /// pending commit is about to free a key.
    fn end_impatient_pulls(&mut self, now_ns: i64, out: &mut Vec<Action>) {
        let Mode::Pull(pulls) = &mut self.mode else {
            return;
        };
        let is_more_coming = || (self.scheduler.lanes()).is_some_and(|it| it.awaits_commit());
        if pulls.end_of_stream(is_more_coming, out) {
            self.last_used_ns = now_ns;
        }
    }

    /// When [`run`](Delivery::run) has to be called even without an input, nanoseconds since 1970.
    pub fn next_deadline(&self) -> Option<i64> {
        let receiver = match &self.mode {
            Mode::Pull(pulls) => pulls.next_deadline(),
            Mode::Push(push) => push.next_deadline(),
        };
        let pause = self
            .config
            .pause_until
            .map(|until| until.0.saturating_sub(self.clock_offset_ns))
            .filter(|_| self.is_wanted());
        let pause = pause.filter(|&until_ns| until_ns > self.pace.seen_ns());
        [
            receiver,
            self.redelivery.next_deadline(),
            self.state.leases().and_then(|it| Some(it.next_end()?.0)),
            self.next_redriven_ns(),
            self.pace.next_deadline(),
            self.next_token_ns(),
            self.next_reservation_end_ns(),
            pause,
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Ends the waiting pulls with a status.
    pub fn end(&mut self, end: End, out: &mut Vec<Action>) {
        if let Mode::Pull(pulls) = &mut self.mode {
            pulls.end(end, out);
        }
    }

    /// The fields of `CONSUMER.INFO` that do not come from the replicated state.
    pub fn live_info(&self) -> LiveInfo {
        LiveInfo {
            num_waiting: match &self.mode {
                Mode::Pull(pulls) => pulls.len() as u64,
                Mode::Push(_) => 0,
            },
            num_pending: self.num_pending(),
            push_bound: matches!(&self.mode, Mode::Push(push) if push.is_active()),
            last_delivered_ns: self.last_delivered_ns.map(|ns| self.wall_ns(ns)),
            last_acked_ns: self.last_acked_ns.map(|ns| self.wall_ns(ns)),
            pinned: self.pinned().map(|(id, ns)| (id, self.wall_ns(ns))),
            dead_letter_error: self.dead_letters.error.clone(),
        }
    }

    /// Unpins the group's client, so that another client can be pinned. Returns false if there is no such group.
    pub fn unpin(&mut self, group: &str, out: &mut Vec<Action>) -> bool {
        if !self.config.priority_groups.iter().any(|ours| ours == group) {
            return false;
        }
        if let Mode::Pull(pulls) = &mut self.mode {
            pulls.pinning.end("admin", &self.config, out);
            pulls.has_changed = true;
        }
        true
    }

    fn pinned(&self) -> Option<(String, i64)> {
        let Mode::Pull(pulls) = &self.mode else {
            return None;
        };
        let pin = pulls.pinning.pin()?;
        Some((String::from_utf8_lossy(&pin.id).into_owned(), pin.since_ns))
    }

    /// Whether a receiver waits for messages.
    pub fn is_wanted(&self) -> bool {
        match &self.mode {
            Mode::Pull(pulls) => !pulls.is_empty(),
            Mode::Push(push) => push.is_open(),
        }
    }

    /// Expires pull requests and pins, and sends the heartbeats that are due.
    fn keep_time(&mut self, now_ns: i64, source: &dyn MessageSource, out: &mut Vec<Action>) {
        self.pace.see(now_ns);
        let last = (
            self.state.delivered().consumer_seq,
            self.scheduler.next_seq() - 1,
        );
        let is_stalled = !self.admission().takes_new && self.redelivery.queued() == 0;
        match &mut self.mode {
            Mode::Pull(pulls) => {
                pulls.pinning.expire(now_ns, &self.config, out);
                if let Some(used_ns) = pulls.keep_time(now_ns, last, is_stalled, source, out) {
                    self.last_used_ns = self.last_used_ns.max(used_ns);
                }
            }
            Mode::Push(push) => {
                let is_unacknowledged = !self.state.pending().is_empty();
                push.keep_time(now_ns, last, is_unacknowledged, out);
            }
        }
    }

    /// Sends one message and returns its size, or the reason why none can be sent.
    fn send_one(
        &mut self,
        now_ns: i64,
        source: &dyn MessageSource,
        out: &mut Vec<Action>,
    ) -> Result<Result<u64, Wait>, Error> {
        if !self.is_wanted()
            || self.config.is_paused(self.wall_ns(now_ns))
            || self.is_throttled(now_ns)
        {
            return Ok(Err(Wait::Input));
        }
        if self.has_messages() && self.is_congested(source) {
            self.pace.back_off(now_ns);
            return Ok(Err(Wait::Time));
        }
        let candidate = match self.next_candidate(now_ns, source, out)? {
            Ok(candidate) => candidate,
            Err(wait) => return Ok(Err(wait)),
        };
        let is_new = candidate.deliveries == 1 && candidate.pick.is_some();
        let is_counted = is_new || candidate.pick.is_none();
        let held = self.scheduler.held_after(candidate.pick.as_ref(), source);
        let ack = AckToken {
            deliveries: u64::from(candidate.deliveries),
            stream_seq: candidate.message.seq,
            consumer_seq: self.state.delivered().consumer_seq + 1,
            time_ns: candidate.message.time_ns,
            num_pending: self
                .num_pending()
                .saturating_sub(u64::from(is_counted) + held),
        };
        let size = self.size_of(&candidate.message, &ack);
        if !self.pace.allows(now_ns, &candidate.message, is_new, size) {
            return Ok(Err(Wait::Time));
        }
        let batch_limit = self.batch_limit(ack.stream_seq, candidate.deliveries);
        if batch_limit.is_some() {
            self.reserve_busy(now_ns, candidate.deliveries, source);
        }
        let receiver = match &mut self.mode {
            Mode::Push(push) => Some(Receiver {
                to: push.deliver_subject(),
                pin_id: None,
            }),
            Mode::Pull(pulls) => {
                let offer = Offer {
                    now_ns,
                    size,
                    load: Load {
                        // Includes this message, which may have been delivered before.
                        num_pending: ack.num_pending + 1,
                        num_ack_pending: self.state.pending().len() as u64,
                    },
                    seed: self.ack_prefix.as_bytes(),
                    config: &self.config,
                    batch_limit,
                    isolation: (self.isolation.as_deref()).filter(|it| it.has_reservations(now_ns)),
                };
                pulls.receiver(&offer, source, out)
            }
        };
        let Some(Receiver { to, pin_id }) = receiver else {
            return Ok(Err(Wait::Input));
        };
        self.pace.sent(now_ns, &candidate.message, is_new, size);
        let Candidate {
            pick,
            message,
            deliveries,
        } = candidate;
        match pick {
            Some(pick) => self.record_delivery(now_ns, pick, &message.subject, deliveries),
            None => self.record_redriven(now_ns, &message, deliveries, source),
        }
        self.note_destination(&to, &ack);
        self.note_unfinished(now_ns, &to, &ack);
        self.issuer.note_delivery(&ack);
        out.push(Action::Deliver {
            to,
            message,
            ack,
            headers_only: self.config.headers_only,
            pin_id,
        });
        match &mut self.mode {
            Mode::Pull(_) => {
                self.last_used_ns = now_ns;
                self.count_pulled(now_ns, &ack, batch_limit, source, out);
            }
            Mode::Push(push) => {
                let pending = (self.state.in_flight() + self.state.redriven_in_flight()) as i64;
                let is_last = pending >= self.config.max_ack_pending;
                push.delivered(now_ns, size, is_last, out);
            }
        }
        Ok(Ok(size))
    }

    /// The matching messages that have not been delivered, and the redriven ones that are not in flight.
    fn num_pending(&self) -> u64 {
        self.scheduler.num_pending() + self.state.redriven_waiting() as u64
    }

    /// Whether any message awaits its first delivery, or is due for another.
    fn has_messages(&self) -> bool {
        self.num_pending() > 0 || self.redelivery.queued() > 0
    }

    /// Whether the next receiver has too much unread data. Congested pull requests are moved behind the others first.
    fn is_congested(&mut self, source: &dyn MessageSource) -> bool {
        match &mut self.mode {
            Mode::Push(_) => source.is_congested(self.config.deliver_subject.as_bytes()),
            Mode::Pull(pulls) => !pulls.pass_over_congested(&self.config, source),
        }
    }

    /// The size of a message for the purposes of byte limits and windows.
    fn size_of(&self, message: &StoredMessage, ack: &AckToken) -> u64 {
        let body = if self.config.headers_only {
            status::headers_only_length(&message.headers, message.payload.len())
        } else {
            message.headers.len() + message.payload.len()
        };
        (message.subject.len() + self.ack_prefix.length(ack) + body) as u64
    }

    /// Records a delivery, and starts its ack wait.
    fn record_delivery(&mut self, now_ns: i64, pick: Pick, subject: &[u8], deliveries: u32) {
        let stream_seq = pick.stream_seq();
        if deliveries > 1 {
            self.redelivery.take(stream_seq);
        }
        let sent = Sent {
            subject,
            consumer_seq: self.state.delivered().consumer_seq + 1,
            deliveries,
            time_ns: now_ns,
        };
        let fact = self.scheduler.dispatch(pick, sent);
        self.record(fact);
        self.take_token(now_ns, subject, deliveries > 1);
        self.note_delivery(now_ns);
        // With the flow control ack policy nothing is redelivered. The reader resets the consumer instead.
        let is_repeated = matches!(self.config.ack_policy, AckPolicy::Explicit | AckPolicy::All);
        if is_repeated {
            self.start_ack_wait(now_ns, stream_seq, deliveries);
            // Only a redelivery can leave a stale deadline behind.
            if deliveries > 1 {
                self.redelivery.tidy(&self.config, &self.state);
            }
        }
    }

    /// Applies a fact to the working copy and keeps it for the log.
    fn record(&mut self, fact: Fact) {
        if let Some(lanes) = self.scheduler.lanes() {
            for lease in lanes.leases_before(&fact, &self.config, &self.state) {
                self.record(lease);
            }
        }
        self.state
            .apply_fact(&fact, self.config.ack_policy, &mut self.done);
        self.recorded.add(&fact, !self.done.is_empty());
        self.done.clear();
        if let Some(lanes) = self.scheduler.lanes_mut() {
            lanes.observe(&fact, &self.state);
        }
        self.progress.push(fact);
    }
}

#[cfg(test)]
mod tests;
