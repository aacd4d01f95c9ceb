//! How a leader reads the origin of a mirror or source.
//!
//! A [`Copier`] asks the origin for a push consumer that starts after what has been copied, or has a
//! durable one that a person made for it start there, follows its messages, and hands out stretches of
//! them for the stream's log. A message that is missing, an origin that falls silent or refuses, or a
//! stretch that the stream could not take makes it ask anew. What was copied is decided by the log
//! alone.
//!
//! An origin that removes what was read keeps the consumer, and the messages until it hears that they
//! are stored here: see [`ConsumerConfig::adapt_to_origin`](crate::consumer::ConsumerConfig::adapt_to_origin).

#[cfg(test)]
mod external_tests;
#[cfg(test)]
mod gap_tests;
mod gaps;
mod handshake;
mod history;
#[cfg(test)]
mod history_tests;
mod lineage;
mod message;
mod origin;
mod oversized;
mod patience;
mod predecessor;
mod request;
#[cfg(test)]
mod restore_tests;
mod setup;
mod silence;
mod stall;
#[cfg(test)]
mod tests;

use bytes::Bytes;

use crate::api::source::SourceInfo;
use crate::command::{
    Copied, CopiedMessage, MAX_BATCH_BYTES, MAX_BATCH_MESSAGES, Mark, OriginNote,
};
use crate::consumer::status;
use crate::error::ApiError;
use crate::stream::Position;
use subject::Transform;

use gaps::{Span, Watch};
use history::{Doubt, Trace};
use lineage::Tracking;
use message::Kind;
use origin::Knowledge;
use patience::Patience;
use predecessor::{Earlier, Owed};
pub use setup::Setup;
use stall::Stall;

/// The header of a request for a consumer that stays within one account of one JetStream system.
pub const LOCAL_HEADER: &str = "Weir-Local-Reader";
/// The origin sends a heartbeat this often, nanoseconds.
const HEARTBEAT_NS: i64 = 1_000_000_000;
/// Whoever lacks fewer messages counts as having caught up.
const CAUGHT_UP_LAG: u64 = 10;
/// Shortest and longest pause before the origin is asked again, nanoseconds.
const RETRY_NS: (i64, i64) = (250_000_000, 10_000_000_000);
/// The origin drops a consumer nobody listens to after this time, nanoseconds.
const INACTIVE_NS: i64 = 10_000_000_000;
/// Most bytes that wait to be handed out. Beyond it the origin is not told to go on.
const MAX_WAITING_BYTES: usize = 64 * 1024 * 1024;

/// Something to send.
#[derive(Clone, Debug, PartialEq)]
pub enum Send {
    /// A request. Its answer is for [`Copier::answer`], and the messages that come to `deliver`
    /// are for [`Copier::message`] from then on.
    Request {
        subject: String,
        reply: String,
        headers: Bytes,
        payload: Bytes,
    },
    /// An empty request that leaves the subscriptions as they are. Its answer is for [`Copier::probed`].
    Probe { subject: String, reply: String },
    /// Like a probe, but any answer is for [`Copier::ping_returned`].
    Ping {
        subject: String,
        reply: String,
        payload: &'static str,
    },
    /// An empty message that tells the origin to go on, and where it needs to know what is stored.
    FlowControl { subject: Bytes, headers: Bytes },
}

/// A message that arrived at the deliver subject.
#[derive(Clone, Debug, Default)]
pub struct Delivered {
    pub subject: Bytes,
    pub reply: Bytes,
    pub headers: Bytes,
    pub payload: Bytes,
}

#[derive(Debug)]
enum Phase {
    /// The origin is asked at this time.
    Waiting { until_ns: i64 },
    /// The origin was asked to deliver there or, without a subject, for its stream info.
    Asking {
        deliver: Option<String>,
        since_ns: i64,
        until_ns: i64,
    },
    Following {
        deliver: String,
        /// Consumer sequence of the last message that came.
        consumer_seq: u64,
        silent_at_ns: i64,
    },
}

/// A request of the origin to be told that all before it has come.
#[derive(Debug)]
struct FlowControl {
    subject: Bytes,
    /// The last message before it.
    consumer_seq: u64,
    stream_seq: u64,
}

/// Reads one origin.
pub struct Copier {
    setup: Setup,
    key: String,
    transforms: Vec<Transform>,
    phase: Phase,
    /// The origin removes what it is told is stored.
    is_acknowledging: bool,
    /// How far the stretches handed out go.
    handed: Position,
    /// How far the messages that came go.
    seen_seq: u64,
    waiting: Vec<CopiedMessage>,
    waiting_bytes: usize,
    /// The origin waits for an answer here.
    flow_control: Option<FlowControl>,
    stall: Stall,
    blocked: Option<oversized::Blocked>,
    ping: Option<silence::Ping>,
    retry_ns: i64,
    /// Where the stream last refused a message, and the pause after that.
    refused: Option<(u64, i64)>,
    patience: Patience,
    origin: Knowledge,
    tracking: Tracking,
    /// When the origin stored the last message that came; 0 before the first.
    seen_time_ns: i64,
    /// A source began again because its origin was recreated or went back, and nobody has been told.
    has_restarted: bool,
    /// What a source had copied before it began again.
    earlier: Option<Earlier>,
    owed: Option<Owed>,
    /// A loss that the log has not been told.
    lost: Option<OriginNote>,
    /// A mirror does not know yet whether its origin has the same history.
    doubt: Option<Doubt>,
    /// What a mirror had when it last asked the origin.
    trace: Trace,
    mark: Option<Mark>,
    /// The log has not been told the mark.
    is_mark_due: bool,
    watch: Watch,
    /// The log has been told that gaps are watched for.
    is_watching: bool,
    /// How far a source had copied the origin's predecessor, until it is further with the new origin.
    replaced_seq: u64,
    lag: u64,
    last_heard_ns: Option<i64>,
    error: Option<ApiError>,
}

impl Copier {
    /// A copier that goes on at `position`. A source whose transforms are impossible copies
    /// nothing; validation refuses those.
    pub fn new(setup: Setup, position: Position) -> Copier {
        Copier {
            key: setup.source.key(),
            transforms: setup.source.transforms().unwrap_or_default(),
            patience: Patience::new(setup.is_external()),
            // A restored mirror does not know which stream it copied.
            doubt: (setup.is_mirror && position.seq > 0 && position.identity.is_empty()).then_some(
                Doubt {
                    is_credible: true,
                    ..Doubt::default()
                },
            ),
            trace: Trace {
                position: position.seq,
                ..Trace::default()
            },
            owed: None,
            lost: None,
            mark: None,
            is_mark_due: false,
            setup,
            phase: Phase::Waiting { until_ns: 0 },
            is_acknowledging: false,
            seen_seq: position.seq,
            handed: position,
            waiting: Vec::new(),
            waiting_bytes: 0,
            flow_control: None,
            stall: Stall::default(),
            blocked: None,
            ping: None,
            retry_ns: RETRY_NS.0,
            refused: None,
            origin: Knowledge::default(),
            tracking: Tracking::default(),
            seen_time_ns: 0,
            has_restarted: false,
            earlier: None,
            watch: Watch::default(),
            is_watching: false,
            replaced_seq: 0,
            lag: 0,
            last_heard_ns: None,
            error: None,
        }
    }

    /// Takes over [`StreamMachine::is_watching`](crate::stream::StreamMachine::is_watching).
    #[must_use]
    pub fn watching(self, is_watching: bool) -> Copier {
        Copier {
            is_watching,
            ..self
        }
    }

    /// Takes over [`StreamMachine::origin_mark`](crate::stream::StreamMachine::origin_mark).
    #[must_use]
    pub fn marked(mut self, mark: Option<Mark>) -> Copier {
        self.mark = mark;
        if let Some(mark) = mark.filter(|_| self.setup.is_mirror) {
            self.fork(mark.time_ns);
            self.error = Some(self.diverged());
        }
        self
    }

    pub fn key(&self) -> &str {
        &self.key
    }

    pub fn setup(&self) -> &Setup {
        &self.setup
    }

    /// The subject on which messages are expected, once the origin has agreed.
    pub fn deliver_subject(&self) -> Option<&str> {
        match &self.phase {
            Phase::Following { deliver, .. } => Some(deliver),
            _ => None,
        }
    }

    /// Why nothing is copied at the moment.
    pub fn error(&self) -> Option<&ApiError> {
        self.error
            .as_ref()
            .or(self.blocked.as_ref().map(|it| &it.error))
    }

    /// Whether the source began again with a recreated origin since this was last asked.
    pub fn take_restarted(&mut self) -> bool {
        std::mem::take(&mut self.has_restarted)
    }

    /// Tells a mirror, if it needs them, the sequence of the last message that it holds and the time of the last one that it
    /// stored. Neither takes a read, which could fail. Call it before [`Copier::run`].
    pub fn note_last_message(&mut self, last: impl FnOnce() -> (Option<u64>, i64)) {
        if self.setup.is_mirror && matches!(self.phase, Phase::Waiting { .. }) {
            let (position, (held, stored_ns)) = (self.handed.seq, last());
            self.trace = Trace {
                position,
                held,
                stored_ns,
            };
            // There is nothing to compare.
            self.doubt.take_if(|doubt| {
                held.is_none() && doubt.is_credible && doubt.replaced_ns.is_none()
            });
        }
    }

    /// How much of the stream that is read now the log has, if its position is `logged`.
    pub fn copied_seq(&self, logged: &Position) -> u64 {
        let is_same = logged.identity.is_empty() || logged.identity == self.handed.identity;
        match is_same || self.setup.is_mirror {
            true => logged.seq,
            false => 0,
        }
    }

    /// Does what is due. `token` gives a fresh subject token, `copied_seq` is how far the log says the
    /// origin has been copied.
    pub fn run(
        &mut self,
        now_ns: i64,
        copied_seq: u64,
        mut token: impl FnMut() -> String,
        out: &mut Vec<Send>,
    ) {
        match &self.phase {
            Phase::Waiting { until_ns } if *until_ns <= now_ns => self.ask(now_ns, &mut token, out),
            Phase::Asking { until_ns, .. } if *until_ns <= now_ns => {
                self.patience.answer_expired();
                self.lose(now_ns, "the origin's JetStream API does not answer");
            }
            Phase::Following { silent_at_ns, .. } if *silent_at_ns <= now_ns => {
                if self.is_pausing() {
                    self.retry_ns = RETRY_NS.0;
                    self.retry(now_ns);
                } else if self.setup.is_external() {
                    self.handle_silence(now_ns, &mut token, out);
                } else {
                    self.retry(now_ns);
                }
            }
            _ => {}
        }
        let due = self.watch.due_probe(now_ns, self.patience.answer_ns, token);
        out.extend(due.map(|token| request::probe(&self.setup, &token)));
        let is_acknowledging = self.is_acknowledging;
        // On a slow link, more messages would delay the probe's answer.
        let has_room = self.waiting_bytes < MAX_WAITING_BYTES && !self.watch.is_probing();
        let stored_seq = match self.is_skipping() {
            true => self.seen_seq,
            false => copied_seq,
        };
        let answered = self
            .flow_control
            .take_if(|asked| has_room && (!is_acknowledging || asked.stream_seq <= stored_seq));
        if let Some(asked) = answered {
            let headers = match is_acknowledging {
                true => status::stored_through(asked.consumer_seq, asked.stream_seq),
                false => Bytes::new(),
            };
            let subject = asked.subject;
            self.stall.answered(&subject);
            out.push(Send::FlowControl { subject, headers });
        }
    }

    /// When [`run`](Copier::run) has something to do, nanoseconds since 1970.
    pub fn next_deadline(&self) -> i64 {
        match self.phase {
            Phase::Waiting { until_ns } | Phase::Asking { until_ns, .. } => until_ns,
            Phase::Following { silent_at_ns, .. } => silent_at_ns.min(self.watch.next_deadline()),
        }
    }

    /// A message that came to the deliver subject.
    pub fn message(&mut self, now_ns: i64, delivered: Delivered) {
        if self.is_pausing() {
            return self.discard(now_ns, &delivered);
        }
        self.end_silence();
        let Phase::Following {
            consumer_seq,
            silent_at_ns,
            ..
        } = &mut self.phase
        else {
            return;
        };
        let gap_ns = now_ns - self.last_heard_ns.replace(now_ns).unwrap_or(now_ns);
        self.patience.heard(gap_ns);
        *silent_at_ns = now_ns.saturating_add(self.patience.silence_ns);
        // The origin has sent all that it has up to this sequence.
        let mut reached = 0;
        let (is_next, copy) = match message::kind(&delivered) {
            Kind::FlowControl => {
                self.flow_control = Some(FlowControl {
                    subject: delivered.reply,
                    consumer_seq: *consumer_seq,
                    stream_seq: self.seen_seq,
                });
                return;
            }
            Kind::Heartbeat {
                last_consumer_seq,
                last_stream_seq,
                stalled_on,
            } => {
                let is_complete = last_consumer_seq == *consumer_seq;
                if is_complete {
                    let (after, up_to) = (self.seen_seq, last_stream_seq);
                    self.watch.passed(Span { after, up_to }, self.lag > 0);
                    if up_to > after && stalled_on.is_none() {
                        self.lag = 0;
                    }
                    self.seen_seq = after.max(up_to);
                    if up_to > after || self.lag == 0 {
                        reached = up_to;
                    }
                }
                if let Some(subject) = stalled_on {
                    // Heartbeats that queued on a slow link arrive together, and are older than any reply.
                    let is_stale = self.setup.is_external() && gap_ns < HEARTBEAT_NS / 2;
                    if !is_stale && self.stall.complained(&subject) {
                        self.error = Some(ApiError::SOURCE_CONSUMER_FLOW_CONTROL_STALLED);
                    }
                    self.flow_control = Some(FlowControl {
                        subject,
                        consumer_seq: *consumer_seq,
                        stream_seq: self.seen_seq,
                    });
                } else {
                    self.unstall();
                }
                (is_complete, None)
            }
            Kind::Message(token) => {
                let is_next = token.consumer_seq == *consumer_seq + 1;
                *consumer_seq = token.consumer_seq;
                let (after, up_to) = (self.seen_seq, token.stream_seq.saturating_sub(1));
                let has_lost_pending = token.num_pending < self.lag.saturating_sub(1);
                self.watch.passed(Span { after, up_to }, has_lost_pending);
                (self.lag, reached) = (token.num_pending, token.stream_seq);
                self.tracking.known_seq = reached.saturating_add(self.lag);
                self.unstall();
                (is_next, Some((token, delivered)))
            }
            Kind::NewLeader => return self.ask_new_leader(now_ns),
            Kind::Oversized(notice) => return self.block(now_ns, notice),
            Kind::Other => return,
        };
        if !is_next {
            return self.retry(now_ns);
        }
        if self.blocked.is_some() && (reached > self.handed.seq || self.lag == 0) {
            self.blocked = None;
        }
        if let Some(doubt) = self.doubt {
            let message = copy.map(|(token, _)| (token.stream_seq, token.time_ns));
            return self.compare(now_ns, doubt, message, reached);
        }
        self.retry_ns = RETRY_NS.0;
        if let Some((token, delivered)) = copy
            && token.stream_seq > self.seen_seq
        {
            self.take(token.stream_seq, token.time_ns, delivered);
        }
        if self.lag == 0 {
            self.settle_owed();
        }
    }

    fn unstall(&mut self) {
        self.stall.over();
        self.error
            .take_if(|error| *error == ApiError::SOURCE_CONSUMER_FLOW_CONTROL_STALLED);
    }

    /// The bytes of the messages that have arrived and have not been handed out.
    pub fn waiting_bytes(&self) -> usize {
        self.waiting_bytes
    }

    /// Whether there is something to hand out.
    pub fn has_stretch(&self) -> bool {
        !self.is_skipping() && (self.ready_seq() > self.handed.seq || self.next_gap().is_some())
    }

    /// How far messages can be handed out.
    fn ready_seq(&self) -> u64 {
        self.seen_seq.min(self.watch.limit())
    }

    /// The gap at the position, or the empty one with which the watch begins.
    fn next_gap(&self) -> Option<Span> {
        let seq = self.handed.seq;
        let begins = !self.is_watching && self.doubt.is_none() && self.watch.expects_all_after(seq);
        let empty = Span {
            after: seq,
            up_to: seq,
        };
        self.watch.gap_at(seq).or(begins.then_some(empty))
    }

    /// Whether a restored origin is still sending messages that were copied before the restore. The log keeps the
    /// old position meanwhile, because a new leader needs it to skip them too.
    fn is_skipping(&self) -> bool {
        let was_copied = |earlier: Earlier| earlier.has(self.seen_seq, self.seen_time_ns);
        self.lag > 0 && self.waiting.is_empty() && self.earlier.is_some_and(was_copied)
    }

    /// The next stretch for the stream's log, of at most `max_bytes` unless one message alone has more.
    pub fn take_stretch(&mut self, max_bytes: usize) -> Option<Copied> {
        let has_stretch = self.has_stretch();
        if let Some(note) = self.tracking.take_note(has_stretch) {
            return Some(self.noted(note));
        }
        if !has_stretch {
            return None;
        }
        let (after, ready_seq) = (self.handed.seq, self.ready_seq());
        let is_gap = ready_seq <= after;
        let mut messages = Vec::new();
        if is_gap {
            self.handed.seq = self.next_gap()?.up_to;
            if self.handed.seq > after {
                self.watch.forget_gap();
            }
            self.is_watching = true;
        } else {
            messages = self.take_messages(ready_seq, max_bytes);
            let has_more = self.waiting.first().is_some_and(|it| it.seq <= ready_seq);
            self.handed.seq = match messages.last() {
                Some(last) if has_more => last.seq,
                _ => ready_seq,
            };
        }
        if self.handed.seq >= self.replaced_seq {
            self.replaced_seq = 0;
        }
        Some(Copied {
            remembers_ids: false,
            is_gap,
            note: None,
            source: self.key.clone(),
            identity: self.handed.identity.clone(),
            after,
            up_to: self.handed.seq,
            messages,
        })
    }

    /// An empty stretch with what the log should know about the origin.
    pub fn take_noted(&mut self) -> Option<Copied> {
        self.take_note().map(|note| self.noted(note))
    }

    fn noted(&self, note: OriginNote) -> Copied {
        let is_confirmed = self.setup.is_mirror && self.doubt.is_none();
        Copied {
            source: self.key.clone(),
            identity: match is_confirmed {
                true => self.handed.identity.clone(),
                false => String::new(),
            },
            note: Some(note),
            ..Copied::default()
        }
    }

    fn take_messages(&mut self, up_to: u64, max_bytes: usize) -> Vec<CopiedMessage> {
        let (mut count, mut bytes) = (0, 0);
        let ready = self.waiting.iter().take_while(|copy| copy.seq <= up_to);
        for copy in ready.take(MAX_BATCH_MESSAGES) {
            bytes += copy.message.size();
            if count > 0 && bytes > max_bytes.min(MAX_BATCH_BYTES) {
                break;
            }
            count += 1;
        }
        let rest = self.waiting.split_off(count);
        let messages = std::mem::replace(&mut self.waiting, rest);
        let taken: usize = messages.iter().map(|copy| copy.message.size()).sum();
        self.waiting_bytes -= taken;
        messages
    }

    /// Begins anew at `position`: the stream could not take a stretch, because of `error`.
    pub fn begin_anew(&mut self, now_ns: i64, position: Position, error: Option<ApiError>) {
        self.lag += self.handed.seq.saturating_sub(position.seq);
        if self.setup.is_external() {
            // Each attempt sends a whole window over the link again.
            let again = self.refused.filter(|(seq, _)| *seq == position.seq);
            self.retry_ns = again.map_or(RETRY_NS.0, |(_, ns)| (2 * ns).min(RETRY_NS.1));
            self.refused = Some((position.seq, self.retry_ns));
        }
        self.seen_seq = position.seq;
        self.handed = position;
        self.tracking.revert();
        self.error = error.or_else(|| self.error.take());
        self.retry(now_ns);
    }

    /// Whether nearly all that the origin has is here.
    pub fn has_caught_up(&self) -> bool {
        let lag = self.lag + self.waiting.len() as u64;
        matches!(self.phase, Phase::Following { .. }) && lag < CAUGHT_UP_LAG && !self.has_forked()
    }

    /// What the API tells of the origin.
    pub fn info(&self, now_ns: i64, copied_seq: u64) -> SourceInfo {
        let source = &self.setup.source;
        let heard = self.last_heard_ns.map(|heard_ns| now_ns - heard_ns);
        SourceInfo {
            name: source.name.clone(),
            external: source.external.clone(),
            lag: self.lag + self.waiting.len() as u64,
            seq: if self.setup.is_mirror { 0 } else { copied_seq },
            active_ns: heard.map_or(-1, |ago_ns| ago_ns.max(0)),
            error: self.error().cloned(),
            filter_subject: source.filter_subject.clone(),
            subject_transforms: source.subject_transforms.clone(),
            gap: None,
        }
    }

    /// Asks the origin again after a pause that grows while it fails.
    fn retry(&mut self, now_ns: i64) {
        self.lag += self.waiting.len() as u64;
        self.waiting.clear();
        self.waiting_bytes = 0;
        self.flow_control = None;
        self.ping = None;
        if let Some(blocked) = &mut self.blocked {
            blocked.is_pausing = false;
        }
        self.watch = Watch::default();
        self.origin.has_info = false;
        self.seen_seq = self.handed.seq;
        self.phase = Phase::Waiting {
            until_ns: now_ns.saturating_add(self.retry_ns),
        };
        self.retry_ns = (self.retry_ns * 2).min(RETRY_NS.1);
    }

    fn take(&mut self, seq: u64, time_ns: i64, delivered: Delivered) {
        (self.seen_seq, self.seen_time_ns) = (seq, time_ns);
        match self.earlier {
            Some(earlier) if earlier.has(seq, time_ns) => return,
            Some(earlier) if earlier.is_restored(seq, time_ns) => {
                if let Some(owed) = &mut self.owed {
                    owed.span.after = owed.span.after.max(seq);
                }
            }
            _ => self.settle_owed(),
        }
        if !self.setup.is_mirror && self.mark.is_none() {
            (self.mark, self.is_mark_due) = (Some(Mark { seq, time_ns }), true);
        }
        let subject = &delivered.subject;
        let rewritten = self
            .transforms
            .iter()
            .find_map(|transform| transform.apply(subject, seq));
        let headers = match self.setup.is_mirror {
            true => message::mirrored_headers(&delivered.headers),
            false => message::sourced_headers(
                &delivered.headers,
                &self
                    .setup
                    .source
                    .header(seq, subject, &self.handed.identity),
            ),
        };
        let message = crate::Publish {
            subject: rewritten.map_or_else(|| subject.clone(), Bytes::from),
            headers,
            payload: delivered.payload,
        };
        self.waiting_bytes += message.size();
        self.waiting.push(CopiedMessage {
            seq,
            time_ns,
            message,
        });
    }
}
