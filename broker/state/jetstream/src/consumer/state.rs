//! The replicated half of a consumer: what was delivered and what is still unacknowledged.

mod backlogs;
mod dead_letters;
mod detached;
mod encoding;
mod invariants;
mod lanes;
mod leases;

use std::collections::BTreeMap;

use super::config::AckPolicy;
use super::detached::Detached;
use super::progress::{Fact, Hold, MAX_SEQ, Progress};
use crate::invariant::Violation;

use invariants::Positions;

pub use backlogs::Backlogs;
pub use dead_letters::{DeadLetter, DeadLetters};
pub(crate) use encoding::{decode_pending, encode_pending};
pub use lanes::Lanes;
pub use leases::Leases;

/// Most exhausted messages a consumer remembers; beyond it the oldest are forgotten.
pub const MAX_EXHAUSTED: usize = 65_536;

/// A consumer sequence paired with a stream sequence. Its fields are part of the backup format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct SequencePair {
    /// Counts deliveries, redeliveries included.
    pub consumer_seq: u64,
    /// The message's sequence in the stream.
    pub stream_seq: u64,
}

/// A delivered message that is not acknowledged yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pending {
    /// Consumer sequence of its first delivery.
    pub consumer_seq: u64,
    /// When its ack wait began, in stream time.
    pub time_ns: i64,
    /// How often it was delivered.
    pub deliveries: u32,
}

/// Everything about a consumer that survives a change of leader.
///
/// Changes only by [`apply`](State::apply), which is deterministic. An idle consumer takes about
/// a hundred bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    delivered: SequencePair,
    ack_floor: SequencePair,
    /// There is nothing to deliver at or below this stream sequence.
    passed: u64,
    /// Up to this stream sequence, only the newest message of each subject is delivered.
    last_per_subject_until: u64,
    pending: BTreeMap<u64, Pending>,
    /// The number of pending messages that were delivered more than once.
    repeated: usize,
    /// Messages that reached `max_deliver` without an ack, with their deliveries.
    exhausted: BTreeMap<u64, u32>,
    dead_letters: Option<Box<DeadLetters>>,
    detached: Option<Box<Detached>>,
    lanes: Option<Box<Lanes>>,
}

/// A consumer's state as a backup records it.
#[derive(Clone, Debug, Default)]
pub struct Restored {
    /// The last delivery. No message at or below its stream sequence awaits a first delivery.
    pub delivered: SequencePair,
    pub ack_floor: SequencePair,
    /// See [`State::last_per_subject_until`].
    pub last_per_subject_until: u64,
    pub pending: BTreeMap<u64, Pending>,
    /// See [`State::exhausted`].
    pub exhausted: BTreeMap<u64, u32>,
    pub lanes: Option<Lanes>,
}

impl State {
    /// Estimated memory of an unacknowledged message. Nodes of a B-tree that grows at its end are half full.
    pub(crate) const PENDING_BYTES: u64 = 64;

    /// The state of a new consumer whose first message is `next_seq` or later.
    pub fn starting_at(next_seq: u64) -> State {
        let mut state = State::default();
        state.restart_after(next_seq.saturating_sub(1));
        state
    }

    /// The state of a new consumer that gets the newest message of each subject up to
    /// `until_seq`, the last sequence of the stream, and then everything.
    pub fn starting_with_last_per_subject(first_seq: u64, until_seq: u64) -> State {
        State {
            last_per_subject_until: until_seq,
            ..State::starting_at(first_seq)
        }
    }

    /// The state that a backup describes; `None` if its sequences are impossible.
    pub fn restored(backup: Restored) -> Option<State> {
        let Restored {
            delivered,
            ack_floor,
            last_per_subject_until,
            mut pending,
            mut exhausted,
            lanes,
        } = backup;
        let highest = [
            delivered.consumer_seq,
            delivered.stream_seq,
            last_per_subject_until,
        ];
        if highest.into_iter().any(|seq| seq > MAX_SEQ) {
            return None;
        }
        // A message that was never delivered cannot be pending; it gets a first delivery instead.
        pending.retain(|seq, _| *seq > 0 && *seq <= delivered.stream_seq);
        exhausted.retain(|seq, _| *seq > 0 && *seq <= delivered.stream_seq);
        while exhausted.len() > MAX_EXHAUSTED {
            exhausted.pop_first();
        }
        for pending in pending.values_mut() {
            pending.consumer_seq = pending.consumer_seq.min(delivered.consumer_seq);
        }
        let is_pending = |seq| pending.contains_key(&seq);
        let lanes = lanes.map(|lanes| Box::new(lanes.restricted(delivered.stream_seq, is_pending)));
        Some(State {
            delivered,
            ack_floor: SequencePair {
                consumer_seq: ack_floor.consumer_seq.min(delivered.consumer_seq),
                stream_seq: ack_floor.stream_seq.min(delivered.stream_seq),
            },
            passed: delivered.stream_seq,
            repeated: count_repeated(&pending),
            last_per_subject_until,
            pending,
            exhausted,
            dead_letters: None,
            detached: None,
            lanes,
        })
    }

    /// A copy without leases, and with all times shifted by `by_ns`. Backups and moves use it to convert between stream
    /// time and wall-clock time.
    #[must_use]
    pub fn shifted(&self, by_ns: i64) -> State {
        let mut state = self.clone();
        if let Some(lanes) = &mut state.lanes {
            lanes.leases = Leases::default();
        }
        for pending in state.pending.values_mut() {
            pending.time_ns = pending.time_ns.saturating_add(by_ns);
        }
        state
    }

    /// The last delivery.
    pub fn delivered(&self) -> SequencePair {
        self.delivered
    }

    /// The position up to which everything is acknowledged. With lanes this scans all pending messages, because
    /// delivery order then differs from stream order.
    pub fn ack_floor(&self) -> SequencePair {
        self.ack_floor_among(self.pending.len())
    }

    /// The ack floor of a consumer without scheduling settings. Its delayed retries give it lanes, but its first pending
    /// message was delivered first, so this needs no scan.
    pub(super) fn ack_floor_in_stream_order(&self) -> SequencePair {
        self.ack_floor_among(1)
    }

    /// The ack floor, given that the earliest delivery is among the first `count` pending messages.
    fn ack_floor_among(&self, count: usize) -> SequencePair {
        if self.lanes.is_none() {
            return self.ack_floor;
        }
        let first_pending = self.pending.values().take(count);
        let first_delivery = first_pending.map(|it| it.consumer_seq).min();
        SequencePair {
            consumer_seq: below(first_delivery, self.delivered.consumer_seq),
            stream_seq: self.ack_floor_seq(),
        }
    }

    /// The stream sequence of the ack floor. Unlike `ack_floor`, it never scans the pending messages.
    pub fn ack_floor_seq(&self) -> u64 {
        let Some(lanes) = &self.lanes else {
            return self.ack_floor.stream_seq;
        };
        let unfinished = self.pending.keys().next().copied().into_iter();
        let first = unfinished.chain(lanes.oldest_head()).min();
        below(first, self.delivered.stream_seq)
    }

    /// The number of finished deliveries: those that were acknowledged or superseded by a redelivery. Only a reset
    /// lowers it.
    pub fn finished(&self) -> u64 {
        let unfinished = self.pending.len() as u64;
        self.delivered.consumer_seq.saturating_sub(unfinished)
    }

    /// A count that grows when a delivery is made and when it finishes. Only a reset lowers it.
    pub fn steps(&self) -> u64 {
        self.delivered.consumer_seq.saturating_add(self.finished())
    }

    /// The sequence at which the search for the next new message starts.
    pub fn next_seq(&self) -> u64 {
        self.delivered.stream_seq.max(self.passed) + 1
    }

    /// The lowest sequence that may still await its first delivery.
    pub fn first_undelivered(&self) -> u64 {
        let head = self.lanes().and_then(Lanes::oldest_head);
        head.unwrap_or(self.next_seq())
    }

    /// `None` for a consumer that delivers in stream order.
    pub fn lanes(&self) -> Option<&Lanes> {
        self.lanes.as_deref()
    }

    /// `None` if there is no lease.
    pub fn leases(&self) -> Option<&Leases> {
        Some(&self.lanes()?.leases).filter(|leases| !leases.all().is_empty())
    }

    /// `None` if there is no backlog.
    pub fn backlogs(&self) -> Option<&Backlogs> {
        Some(&self.lanes()?.backlogs).filter(|backlogs| !backlogs.is_empty())
    }

    pub fn hold(&self, stream_seq: u64) -> Option<Hold> {
        self.lanes()?.holds().get(&stream_seq).copied()
    }

    pub fn hold_count(&self, hold: Hold) -> usize {
        self.lanes().map_or(0, |lanes| lanes.hold_count(hold))
    }

    /// How many pending messages count towards `max_ack_pending`.
    pub fn in_flight(&self) -> usize {
        let held = self.lanes().map_or(0, |lanes| lanes.holds().len());

        self.pending.len() - self.dead_letters_waiting() - held
    }

    /// The number of leases. A lease reserves only a key, and takes no `max_ack_pending` slot.
    pub fn lease_count(&self) -> usize {
        self.leases().map_or(0, |leases| leases.all().len())
    }

    /// Whether a pending message is never due for redelivery: it is a dead letter, or blocks its key.
    pub fn is_parked(&self, stream_seq: u64) -> bool {
        self.is_dead(stream_seq) || self.hold(stream_seq) == Some(Hold::Blocked)
    }

    /// An estimate of the memory that grows with pending messages and lanes.
    pub fn memory_bytes(&self) -> u64 {
        let lanes = self.lanes().map_or(0, Lanes::memory_bytes);
        let detached = self.detached().map_or(0, Detached::memory_bytes);
        self.pending.len() as u64 * State::PENDING_BYTES + lanes + detached
    }

    /// An estimate of the memory of the dead letters that wait to be copied.
    pub(crate) fn dead_letter_bytes(&self) -> u64 {
        self.dead_letters().map_or(0, |dead| dead.memory_bytes())
    }

    /// Removes the holds of the messages that wait for a retry, and returns the facts that restore them, in parts of
    /// `count`. Those messages can then be [split off](State::split_off_pending) too.
    pub(crate) fn split_off_delays(&mut self, count: usize) -> Vec<Progress> {
        let holds = self.lanes().into_iter().flat_map(Lanes::holds);
        let delayed = holds.filter_map(|(seq, hold)| (*hold == Hold::Delayed).then_some(*seq));
        let delayed = Vec::from_iter(delayed);
        let parts = delayed.chunks(count).map(|part| {
            let mut progress = Progress::default();
            for &stream_seq in part {
                self.end_hold(stream_seq);
                let hold = Some(Hold::Delayed);
                progress.push(Fact::Held { stream_seq, hold });
            }
            progress
        });
        parts.collect()
    }

    /// Removes the pending messages beyond the first `count`, and returns them in parts of that many. Dead letters and
    /// held messages stay, because the rest of the state refers to them.
    pub(crate) fn split_off_pending(&mut self, count: usize) -> Vec<BTreeMap<u64, Pending>> {
        let Some(&first) = self.pending.keys().nth(count) else {
            return Vec::new();
        };
        let mut rest = self.pending.split_off(&first);
        let kept = rest.extract_if(.., |seq, _| self.is_dead(*seq) || self.hold(*seq).is_some());
        let kept = Vec::from_iter(kept);
        self.pending.extend(kept);
        self.repeated = count_repeated(&self.pending);
        let mut rest = rest.into_iter();
        let parts = std::iter::repeat_with(|| BTreeMap::from_iter(rest.by_ref().take(count)));
        parts.take_while(|part| !part.is_empty()).collect()
    }

    /// Adds a part from [`split_off_pending`](State::split_off_pending), with its times shifted by `by_ns`.
    pub(crate) fn add_pending(&mut self, part: &BTreeMap<u64, Pending>, by_ns: i64) {
        for (&stream_seq, pending) in part.range(..=self.delivered.stream_seq) {
            let time_ns = pending.time_ns.saturating_add(by_ns);
            let pending = Pending {
                time_ns,
                ..*pending
            };
            let replaced = self.pending.insert(stream_seq, pending);
            self.repeated += usize::from(pending.deliveries > 1);
            self.repeated -= usize::from(replaced.is_some_and(|it| it.deliveries > 1));
        }
    }

    /// Removes the lanes and the detached messages, and returns the facts that restore them. A large state can then be sent in parts.
    pub(crate) fn split_off_lanes(&mut self) -> Progress {
        let mut progress = self.split_off_detached();
        while let Some(lanes) = &mut self.lanes
            && let Some((stream_seq, lane)) = lanes.oldest().map(|(seq, lane)| (seq, lane.clone()))
        {
            lanes.advance(stream_seq, None);
            progress.push(Fact::Deferred { stream_seq, lane });
        }
        if let Some(lanes) = &mut self.lanes {
            for (position, group) in std::mem::take(&mut lanes.backlogs).iter() {
                progress.push(Fact::Backlog {
                    group: group.clone(),
                    position: Some(position),
                });
            }
        }
        progress
    }

    /// Up to this stream sequence, only the newest message of each subject is delivered; 0 if that never applied.
    pub fn last_per_subject_until(&self) -> u64 {
        self.last_per_subject_until
    }

    pub fn pending(&self) -> &BTreeMap<u64, Pending> {
        &self.pending
    }

    /// Messages that reached `max_deliver` without an ack, with their deliveries.
    pub fn exhausted(&self) -> &BTreeMap<u64, u32> {
        &self.exhausted
    }

    /// `None` until the consumer's first dead letter.
    pub fn dead_letters(&self) -> Option<&DeadLetters> {
        self.dead_letters.as_deref()
    }

    /// How many of the pending messages wait to be copied to the dead-letter stream.
    pub fn dead_letters_waiting(&self) -> usize {
        self.dead_letters().map_or(0, |dead| dead.waiting().len())
    }

    /// Whether the message is a dead letter.
    pub fn is_dead(&self, stream_seq: u64) -> bool {
        self.dead_letters()
            .is_some_and(|dead| dead.waiting().contains_key(&stream_seq))
    }

    /// How many messages were delivered more than once and are not acknowledged.
    pub fn redelivered(&self) -> usize {
        self.repeated + self.exhausted.len()
    }

    /// Whether the consumer still needs a message that matches its filters. This ignores messages that wait in a lane,
    /// which [`Consumer::needs`](crate::stream::Consumer::needs) covers.
    pub fn needs(&self, stream_seq: u64) -> bool {
        stream_seq >= self.next_seq()
            || self.pending.contains_key(&stream_seq)
            || self.exhausted.contains_key(&stream_seq)
    }

    /// Applies committed facts. Appends to `done` each message that this consumer is finished
    /// with, so that streams with interest or work queue retention can remove it.
    pub fn apply(
        &mut self,
        progress: &Progress,
        policy: AckPolicy,
        done: &mut Vec<u64>,
    ) -> Result<(), Violation> {
        let (before, mut is_reset) = (Positions::of(self), false);
        for fact in progress.facts() {
            is_reset |= matches!(fact, Fact::Reset { .. });
            self.apply_fact(fact, policy, done);
        }
        before.check(Positions::of(self), is_reset)
    }

    pub(super) fn apply_fact(&mut self, fact: &Fact, policy: AckPolicy, done: &mut Vec<u64>) {
        match *fact {
            Fact::Delivered {
                stream_seq,
                consumer_seq,
                count,
                time_ns,
            } => {
                for offset in 0..count {
                    let at = SequencePair {
                        consumer_seq: consumer_seq + offset,
                        stream_seq: stream_seq + offset,
                    };
                    self.deliver(at, time_ns, policy, done);
                }
            }
            Fact::Redelivered {
                stream_seq,
                consumer_seq,
                deliveries,
                time_ns,
            } => self.redeliver(stream_seq, consumer_seq, deliveries, time_ns),
            Fact::Acked { stream_seq, count } => {
                for seq in stream_seq..stream_seq + count {
                    if let Some(dead) = &mut self.dead_letters {
                        dead.dropped += u64::from(dead.remove(seq));
                    }
                    self.ack(seq, done);
                }
            }
            Fact::AckedThrough {
                stream_seq,
                consumer_seq,
            } => self.ack_through(stream_seq, consumer_seq, done),
            Fact::Rescheduled {
                stream_seq,
                time_ns,
            } => {
                if let Some(pending) = self.pending.get_mut(&stream_seq) {
                    pending.time_ns = time_ns;
                }
            }
            Fact::Undelivered { stream_seq } => {
                if let Some(pending) = self.pending.get_mut(&stream_seq) {
                    self.repeated -= usize::from(pending.deliveries == 2);
                    pending.deliveries = (pending.deliveries - 1).max(1);
                }
            }
            Fact::Exhausted { stream_seq } => self.exhaust(stream_seq),
            Fact::Died {
                stream_seq,
                number,
                ref termination,
            } => {
                if self.pending.contains_key(&stream_seq) {
                    self.end_hold(stream_seq);
                    let dead = self.dead_letters.get_or_insert_default();
                    dead.push(stream_seq, number, termination.clone());
                }
            }
            Fact::DeadLetterStored { stream_seq } => {
                if let Some(dead) = &mut self.dead_letters
                    && dead.remove(stream_seq)
                {
                    dead.copied += 1;
                    self.ack(stream_seq, done);
                }
            }
            Fact::Detached(ref change) => self.change_detached(change),
            Fact::Skipped { stream_seq } => self.passed = self.passed.max(stream_seq),
            Fact::LastPerSubject { stream_seq } => self.last_per_subject_until = stream_seq,
            Fact::Purged { first_seq } => self.purge(first_seq),
            Fact::Reset { stream_seq } => {
                if policy == AckPolicy::FlowControl {
                    // A mirror or source that resets to this sequence has stored all earlier messages, even if it has
                    // not acknowledged them.
                    self.ack_through(stream_seq, 0, done);
                }
                self.restart_after(stream_seq);
            }
            Fact::Deferred { .. }
            | Fact::HeadDelivered { .. }
            | Fact::HeadSkipped { .. }
            | Fact::Held { .. }
            | Fact::Barrier { .. }
            | Fact::Backlog { .. }
            | Fact::Leased { .. } => self.apply_to_lanes(fact),
        }
    }

    fn redeliver(&mut self, stream_seq: u64, consumer_seq: u64, deliveries: u32, time_ns: i64) {
        self.delivered.consumer_seq = self.delivered.consumer_seq.max(consumer_seq);
        if let Some(pending) = self.pending.get_mut(&stream_seq) {
            self.repeated =
                self.repeated + usize::from(deliveries > 1) - usize::from(pending.deliveries > 1);
            pending.deliveries = deliveries;
            pending.time_ns = time_ns;
        }
        self.end_hold(stream_seq);
    }

    fn apply_to_lanes(&mut self, fact: &Fact) {
        match *fact {
            Fact::Deferred {
                stream_seq,
                ref lane,
            } => {
                self.passed = self.passed.max(stream_seq);
                let lanes = self.lanes.get_or_insert_default();
                lanes.open(lane.clone(), stream_seq);
            }
            Fact::HeadDelivered {
                stream_seq,
                consumer_seq,
                time_ns,
                next_seq,
            } => {
                self.delivered.consumer_seq = self.delivered.consumer_seq.max(consumer_seq);
                if self.advance_lane(stream_seq, next_seq) {
                    self.delivered.stream_seq = self.delivered.stream_seq.max(stream_seq);
                    self.pending.entry(stream_seq).or_insert(Pending {
                        consumer_seq,
                        time_ns,
                        deliveries: 1,
                    });
                }
            }
            Fact::HeadSkipped {
                stream_seq,
                next_seq,
            } => {
                self.advance_lane(stream_seq, next_seq);
            }
            Fact::Held { stream_seq, hold } if self.pending.contains_key(&stream_seq) => {
                if let Some(dead) = &mut self.dead_letters {
                    dead.remove(stream_seq);
                }
                let lanes = self.lanes.get_or_insert_default();
                lanes.set_hold(stream_seq, hold);
            }
            Fact::Backlog {
                ref group,
                position,
            } => {
                self.passed = self.passed.max(position.unwrap_or(0));
                self.lanes
                    .get_or_insert_default()
                    .backlogs
                    .set(group, position);
            }
            Fact::Barrier { .. } => {
                self.lanes.get_or_insert_default();
            }
            Fact::Leased {
                stream_seq,
                ref lease,
            } => {
                let lanes = self.lanes.get_or_insert_default();
                lanes.leases.set(stream_seq, lease.clone());
            }
            _ => {}
        }
    }

    /// Moves the lane that starts at `head` to its next message. Returns false if there is no such lane.
    fn advance_lane(&mut self, head: u64, next_seq: Option<u64>) -> bool {
        // The log does not record every step of the cursor, but a lane's head is always a message that the cursor has
        // passed.
        self.passed = self.passed.max(next_seq.unwrap_or(0));
        (self.lanes.as_mut()).is_some_and(|lanes| lanes.advance(head, next_seq))
    }

    fn end_hold(&mut self, stream_seq: u64) {
        if let Some(lanes) = &mut self.lanes {
            lanes.set_hold(stream_seq, None);
        }
    }

    fn deliver(&mut self, at: SequencePair, time_ns: i64, policy: AckPolicy, done: &mut Vec<u64>) {
        self.delivered.consumer_seq = self.delivered.consumer_seq.max(at.consumer_seq);
        if at.stream_seq <= self.delivered.stream_seq {
            return;
        }
        self.delivered.stream_seq = at.stream_seq;
        if policy == AckPolicy::None {
            self.ack_floor = self.delivered;
            done.push(at.stream_seq);
        } else {
            let pending = Pending {
                consumer_seq: at.consumer_seq,
                time_ns,
                deliveries: 1,
            };
            let replaced = self.pending.insert(at.stream_seq, pending);
            self.repeated -= usize::from(replaced.is_some_and(|it| it.deliveries > 1));
        }
    }

    fn ack(&mut self, stream_seq: u64, done: &mut Vec<u64>) {
        if let Some(pending) = self.take_pending(stream_seq) {
            self.raise_floor(pending.consumer_seq);
            done.push(stream_seq);
        } else if self.exhausted.remove(&stream_seq).is_some() {
            done.push(stream_seq);
        }
    }

    fn ack_through(&mut self, stream_seq: u64, consumer_seq: u64, done: &mut Vec<u64>) {
        let stream_seq = stream_seq.min(self.delivered.stream_seq);
        if stream_seq <= self.ack_floor.stream_seq {
            return;
        }
        done.extend(self.take_pending_below(stream_seq + 1).into_keys());
        let above = self.exhausted.split_off(&(stream_seq + 1));
        done.extend(std::mem::replace(&mut self.exhausted, above).into_keys());
        self.ack_floor.stream_seq = stream_seq;
        self.ack_floor.consumer_seq = match consumer_seq {
            0 => self.consumer_floor(),
            seq => seq
                .min(self.delivered.consumer_seq)
                .max(self.ack_floor.consumer_seq),
        };
    }

    fn exhaust(&mut self, stream_seq: u64) {
        let Some(pending) = self.take_pending(stream_seq) else {
            return;
        };
        if let Some(dead) = &mut self.dead_letters {
            dead.remove(stream_seq);
        }
        self.exhausted.insert(stream_seq, pending.deliveries);
        if self.exhausted.len() > MAX_EXHAUSTED {
            self.exhausted.pop_first();
        }
    }

    fn purge(&mut self, first_seq: u64) {
        let gone = first_seq.saturating_sub(1);
        self.passed = self.passed.max(gone);
        let forgotten = self.take_pending_below(first_seq);
        self.exhausted = self.exhausted.split_off(&first_seq);
        match self.pending.first_key_value() {
            None => {
                self.delivered.stream_seq = self.delivered.stream_seq.max(gone);
                self.ack_floor = self.delivered;
            }
            Some((&next_seq, _)) if gone > self.ack_floor.stream_seq => {
                // Removed messages count as acknowledged.
                let stream_seq = match forgotten.is_empty() {
                    true => gone,
                    false => next_seq - 1,
                };
                self.ack_floor = SequencePair {
                    consumer_seq: self.consumer_floor(),
                    stream_seq,
                };
            }
            Some(_) => {}
        }
    }

    fn take_pending(&mut self, stream_seq: u64) -> Option<Pending> {
        let pending = self.pending.remove(&stream_seq)?;
        self.repeated -= usize::from(pending.deliveries > 1);
        self.end_hold(stream_seq);
        Some(pending)
    }

    fn take_pending_below(&mut self, stream_seq: u64) -> BTreeMap<u64, Pending> {
        if let Some(dead) = &mut self.dead_letters {
            dead.drop_below(stream_seq);
        }
        if let Some(lanes) = &mut self.lanes {
            lanes.drop_holds_below(stream_seq);
        }
        let rest = self.pending.split_off(&stream_seq);
        let taken = std::mem::replace(&mut self.pending, rest);
        self.repeated -= count_repeated(&taken);
        taken
    }

    fn restart_after(&mut self, stream_seq: u64) {
        let stream_seq = stream_seq.min(MAX_SEQ);
        let start = SequencePair {
            consumer_seq: 0,
            stream_seq,
        };
        if let Some(dead) = &mut self.dead_letters {
            dead.drop_below(u64::MAX);
        }
        *self = State {
            // Keep the dead letter numbering, because the target stream deduplicates by it.
            dead_letters: self.dead_letters.take(),
            detached: self.detached.take(),
            lanes: self.lanes.as_ref().map(|_| Box::default()),
            delivered: start,
            ack_floor: start,
            passed: stream_seq,
            ..State::default()
        };
    }

    /// Moves the ack floor up after the pending message with `consumer_seq` was removed, if that
    /// message was the one that held the floor down.
    fn raise_floor(&mut self, consumer_seq: u64) {
        match self.pending.first_key_value() {
            None => self.ack_floor = self.delivered,
            Some((&next_seq, next)) if consumer_seq == self.ack_floor.consumer_seq + 1 => {
                let up_to = SequencePair {
                    consumer_seq: next.consumer_seq.saturating_sub(1),
                    stream_seq: next_seq - 1,
                };
                self.ack_floor.consumer_seq = self.ack_floor.consumer_seq.max(up_to.consumer_seq);
                self.ack_floor.stream_seq = self.ack_floor.stream_seq.max(up_to.stream_seq);
            }
            Some(_) => {}
        }
    }

    /// The consumer sequence below the first pending message; never lower than before.
    fn consumer_floor(&self) -> u64 {
        let below = match self.pending.first_key_value() {
            Some((_, next)) => next.consumer_seq.saturating_sub(1),
            None => self.delivered.consumer_seq,
        };
        below.max(self.ack_floor.consumer_seq)
    }
}

/// The sequence before `first`, at most `last`.
fn below(first: Option<u64>, last: u64) -> u64 {
    first.map_or(last, |first| first.saturating_sub(1).min(last))
}

fn count_repeated(pending: &BTreeMap<u64, Pending>) -> usize {
    pending
        .values()
        .filter(|pending| pending.deliveries > 1)
        .count()
}

#[cfg(test)]
mod tests;
