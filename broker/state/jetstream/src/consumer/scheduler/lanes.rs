//! The policy for consumers with [`Scheduling`] settings.
//!
//! A message that the cursor passes without sending it waits in its lane. The head of a lane is queued once its key is
//! free. A key becomes free when its previous message is settled (such as by an ack) and that settlement is committed.
//! A new leader can therefore never repeat a message after its successor. All state in this module can be rebuilt from
//! the replicated state and the subject index.

mod backlogs;
mod limits;
mod picking;
mod search;
mod workers;

use std::collections::{BTreeMap, VecDeque};
use std::hash::Hash;

use ahash::RandomState;
use hashbrown::HashMap;
use messages::{Error, Filters};

use self::backlogs::Groups;
use self::workers::may_have_worker;
use super::cursor::Cursor;
use super::queues::{Entry, Kind, Place, Queues, TenantName};
use super::{Context, Wait};
use crate::consumer::feed::News;
use crate::consumer::progress::{Fact, Hold, LaneKey};
use crate::consumer::scheduling::{self, LaneSearch, Scheduling};
use crate::consumer::source::MessageSource;
use crate::consumer::state::{Lanes, Leases, State};

pub use limits::LaneMemory;
pub(in crate::consumer) use limits::Shortage;

/// The number of lanes whose messages a rebuild counts immediately. The remaining lanes are counted in later turns.
const LANES_COUNTED_AT_ONCE: usize = 1024;

/// Estimated memory of a lane with its place in a queue, and of a tracked message.
const LANE_BYTES: u64 = 224;
const TRACKED_BYTES: u64 = 192;

/// The leader's state of one lane. A lane exists only while it has waiting or unsettled messages.
#[derive(Default)]
struct Lane {
    waiting: Option<Waiting>,
    /// With `order_by`: the number of the lane's messages that are pending or leased, or whose settlement is not
    /// committed.
    unsettled: u32,
}

struct Waiting {
    head: u64,
    /// An upper bound on the sequences of the lane's waiting messages, except those in backlogs.
    last: u64,
    status: Status,
    /// The lane's cached search and its size in bytes, reused between deliveries.
    search: Option<Box<(LaneSearch, u64)>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Status {
    /// The lane's messages are not yet included in `LaneScheduler::waiting`, and its head may have been removed.
    Uncounted,
    /// The lane's head may have been removed from the stream.
    Unverified,
    Idle,
    Queued,
}

/// A pending message.
struct Tracked {
    /// With `order_by`: the key that this message keeps busy.
    lane: Option<LaneKey>,
    class: u8,
    tenant: TenantName,
    is_in_flight: bool,
    /// The message waits for a retry without a slot.
    is_delayed: bool,
    /// The message's last delivery has neither timed out nor received a response.
    has_worker: bool,
    /// The message's position in the redelivery queue.
    place: Option<Place>,
}

#[derive(Default)]
pub(in crate::consumer) struct LaneScheduler {
    settings: Scheduling,
    /// The consumer's filter subjects, which the searches include.
    filters: Vec<String>,
    lanes: HashMap<LaneKey, Lane, RandomState>,
    key_bytes: u64,
    search_bytes: u64,
    groups: Groups,
    /// Messages that wait in lanes or backlogs.
    waiting: u64,
    /// Lanes to verify and queue at the start of the next turn.
    changed: VecDeque<LaneKey>,
    tracked: BTreeMap<u64, Tracked>,
    /// The key of each lease in the state, by stream sequence.
    leased: BTreeMap<u64, LaneKey>,
    queues: Queues,
    /// Counts the messages that became due for redelivery.
    due_count: u64,
    /// The number of the last [`Fact::Barrier`].
    barrier: u64,
    /// Keys whose message is settled but not yet committed, each with the barrier whose commit frees the key.
    settling: VecDeque<(u64, LaneKey)>,
    /// The barrier that the last rebuild recorded. A rebuild clears `settling`, so first deliveries wait until this
    /// barrier is committed.
    rebuilt_at: Option<u64>,
    /// The end of the stream when the current look-ahead began.
    horizon: Option<u64>,
    /// Why this turn's look-ahead stopped.
    looked_ahead: Option<Wait>,
    shortage: Option<Shortage>,
    /// A subject was unknown because of corruption.
    is_incomplete: bool,
}

/// Shrinks a large map that is mostly empty.
pub(super) fn shrink<K: Eq + Hash, V>(map: &mut HashMap<K, V, RandomState>) {
    const CAPACITY_KEPT: usize = 4096;
    if map.capacity() > CAPACITY_KEPT && map.len() < map.capacity() / 8 {
        map.shrink_to(2 * map.len());
    }
}

impl LaneScheduler {
    /// Barrier numbers start at the current time, so that a barrier of an earlier leader or consumer frees no key.
    pub(super) fn new(
        settings: Scheduling,
        cursor: &Cursor,
        cx: &mut Context<'_>,
        now_ns: i64,
    ) -> LaneScheduler {
        Self::build(settings, now_ns.max(0).unsigned_abs(), cursor, cx)
    }

    pub(super) fn rebuild(&mut self, settings: Scheduling, cursor: &Cursor, cx: &mut Context<'_>) {
        let former = std::mem::replace(self, Self::build(settings, self.barrier, cursor, cx));
        for tenant in former.queues.throttled_tenants() {
            self.set_throttled(tenant, true);
        }
        for (stream_seq, tracked) in &mut self.tracked {
            if let Some(former) = former.tracked.get(stream_seq) {
                tracked.has_worker = former.has_worker;
            }
        }
    }

    fn build(
        settings: Scheduling,
        last_barrier: u64,
        cursor: &Cursor,
        cx: &mut Context<'_>,
    ) -> LaneScheduler {
        let barrier = last_barrier + 1;
        let mut this = LaneScheduler {
            filters: cx.config.filters().map(str::to_owned).collect(),
            groups: Groups::new(&settings),
            queues: Queues::new(&settings),
            barrier,
            rebuilt_at: settings.order_by.is_some().then_some(barrier),
            is_incomplete: first_without_subject(cx).is_some(),
            settings,
            ..LaneScheduler::default()
        };
        let end = cursor.next_seq();
        this.waiting = this.groups.load(end, cx);
        for (head, key) in cx.state.lanes().into_iter().flat_map(Lanes::iter) {
            let status = if this.changed.len() < LANES_COUNTED_AT_ONCE {
                this.waiting += this.count_lane(key, head..end, cx);
                Status::Unverified
            } else {
                Status::Uncounted
            };
            this.lane(key).1.waiting = Some(Waiting {
                head,
                last: end - 1,
                status,
                search: None,
            });
            this.changed.push_back(key.clone());
        }
        for stream_seq in Vec::from_iter(cx.state.pending().keys().copied()) {
            if cx.source.contains(stream_seq) {
                let subject = cx.source.subject_of(stream_seq).unwrap_or_default();
                let tenant = this.queues.add_in_flight(this.settings.tenant_of(subject));
                this.track(stream_seq, subject, tenant);
                this.follow(stream_seq, cx.state);
                if !may_have_worker(stream_seq, cx) {
                    this.end_delivery(stream_seq);
                }
            } else {
                cx.redelivery.take(stream_seq);
                let count = 1;
                cx.record(Fact::Acked { stream_seq, count });
            }
        }
        for (&stream_seq, lease) in cx.state.leases().into_iter().flat_map(Leases::all) {
            this.follow_lease(stream_seq, Some(lease));
        }
        cx.redelivery.announce_all();
        // Record the cursor's position. Otherwise, after a filter change, the next leader could deliver a skipped
        // message after its successors.
        if end > cx.state.next_seq() {
            cx.record(Fact::Skipped {
                stream_seq: end - 1,
            });
        }
        cx.record(Fact::Barrier { number: barrier });
        this
    }

    /// Whether the lanes fit this configuration without a rebuild.
    pub(super) fn is_for(&self, settings: &Scheduling, cx: &Context<'_>) -> bool {
        self.settings == *settings && cx.config.filters().eq(&self.filters)
    }

    pub(in crate::consumer) fn settings(&self) -> &Scheduling {
        &self.settings
    }

    pub(super) fn waiting(&self) -> u64 {
        self.waiting
    }

    /// Whether nothing is sent because a message's subject is unknown.
    pub(in crate::consumer) fn is_incomplete(&self) -> bool {
        self.is_incomplete
    }

    /// The limit that keeps later messages from getting a lane, if any does.
    pub(in crate::consumer) fn shortage(&self) -> Option<Shortage> {
        self.shortage.or(self.groups.shortage())
    }

    pub(in crate::consumer) fn queues(&self) -> &Queues {
        &self.queues
    }

    /// Sets whether a tenant has used up its delivery rate. A throttled tenant gets no deliveries.
    pub(in crate::consumer) fn set_throttled(&mut self, tenant: &[u8], is_throttled: bool) {
        self.queues.set_throttled(tenant, is_throttled);
    }

    /// Whether any lanes must be verified and queued at the start of the next turn.
    pub(in crate::consumer) fn has_upkeep(&self) -> bool {
        !self.changed.is_empty() || self.groups.has_due()
    }

    /// Whether a commit that is under way will make a message available.
    pub(in crate::consumer) fn awaits_commit(&self) -> bool {
        let has_successor = |key| self.lanes.get(key).is_some_and(|it| it.waiting.is_some());
        self.rebuilt_at.is_some() || self.settling.iter().any(|(_, key)| has_successor(key))
    }

    pub(super) fn is_waiting(&self, stream_seq: u64, source: &dyn MessageSource) -> bool {
        let waits = |subject: &[u8]| {
            let lane = self.lanes.get(&*self.settings.lane_of(subject));
            lane.and_then(|it| it.waiting.as_ref())
                .is_some_and(|it| it.head <= stream_seq)
                || self.groups.is_in_backlog(stream_seq, subject)
        };
        (self.waiting > 0 || self.has_upkeep())
            && !self.tracked.contains_key(&stream_seq)
            && source.subject_of(stream_seq).is_some_and(waits)
    }

    pub(super) fn takeover_bytes(state: &State) -> u64 {
        let lanes = state.lanes().map_or(0, Lanes::len);
        lanes as u64 * LANE_BYTES + state.pending().len() as u64 * TRACKED_BYTES
    }

    pub(super) fn memory_bytes(&self) -> u64 {
        (self.lanes.len() + self.groups.backlog_count()) as u64 * LANE_BYTES
            + self.key_bytes
            + self.search_bytes
            + self.tracked.len() as u64 * TRACKED_BYTES
            + self.queues.memory_bytes()
    }

    /// The barrier to record after the settlements so far, if one is needed.
    pub(in crate::consumer) fn next_barrier(&mut self) -> Option<Fact> {
        let (number, _) = self.settling.back().filter(|(at, _)| *at > self.barrier)?;
        self.barrier = *number;
        Some(Fact::Barrier { number: *number })
    }

    /// Handles the commit of a barrier: frees the keys that were settled before it.
    pub(in crate::consumer) fn barrier_committed(&mut self, number: u64) {
        self.rebuilt_at = self.rebuilt_at.filter(|at| *at > number);
        while let Some((_, key)) = self.settling.pop_front_if(|(at, _)| *at <= number) {
            let Some(lane) = self.lanes.get_mut(&key) else {
                continue;
            };
            lane.unsettled -= 1;
            match lane.waiting {
                Some(_) => self.changed.push_back(key),
                None => self.drop_if_unused(&key),
            }
        }
    }

    /// Updates the scheduler for a fact that the delivery has just applied to `state`.
    pub(in crate::consumer) fn observe(&mut self, fact: &Fact, state: &State) {
        match *fact {
            Fact::Acked { stream_seq, count } => {
                (stream_seq..stream_seq + count).for_each(|seq| self.follow(seq, state));
            }
            Fact::Exhausted { stream_seq }
            | Fact::Died { stream_seq, .. }
            | Fact::DeadLetterStored { stream_seq }
            | Fact::Redelivered { stream_seq, .. }
            | Fact::Held { stream_seq, .. } => self.follow(stream_seq, state),
            Fact::Leased {
                stream_seq,
                ref lease,
            } => self.follow_lease(stream_seq, lease.as_ref()),
            Fact::Purged { first_seq } => {
                let purged = self.tracked.range(..first_seq).map(|(seq, _)| *seq);
                for stream_seq in Vec::from_iter(purged) {
                    self.follow(stream_seq, state);
                }
            }
            _ => {}
        }
    }

    /// Updates a tracked message from the state, and removes it from its tenant's queue.
    fn follow(&mut self, stream_seq: u64, state: &State) {
        self.unqueue(stream_seq);
        let Some(tracked) = self.tracked.get_mut(&stream_seq) else {
            return;
        };
        // Count the retry before freeing the slot. Otherwise a tenant with only this message would be dropped and lose
        // its turn.
        let is_delayed = state.hold(stream_seq) == Some(Hold::Delayed);
        if std::mem::replace(&mut tracked.is_delayed, is_delayed) != is_delayed {
            self.queues
                .count_retry(&tracked.tenant, tracked.class, is_delayed);
        }
        let is_pending = state.pending().contains_key(&stream_seq);
        let is_in_flight =
            is_pending && !state.is_dead(stream_seq) && state.hold(stream_seq).is_none();
        match std::mem::replace(&mut tracked.is_in_flight, is_in_flight) {
            true if !is_in_flight => self.queues.remove_in_flight(&tracked.tenant),
            false if is_in_flight => drop(self.queues.add_in_flight(&tracked.tenant)),
            _ => {}
        }
        if !is_pending && let Some(key) = self.tracked.remove(&stream_seq).and_then(|it| it.lane) {
            self.settling.push_back((self.barrier + 1, key));
        }
    }

    fn unqueue(&mut self, stream_seq: u64) {
        if let Some(tracked) = self.tracked.get_mut(&stream_seq)
            && let Some(place) = tracked.place.take()
        {
            self.queues.remove(&tracked.tenant, place);
        }
    }

    /// Updates the lanes for waiting messages that were removed from the stream. `end` is the cursor's position.
    pub(super) fn count_removals(&mut self, news: &News<'_>, end: u64) {
        if self.waiting == 0 {
            return;
        }
        for (seq, subject) in news.removals().filter(|(seq, _)| *seq < end) {
            let is_in_backlog = self.groups.is_in_backlog(seq, subject);
            self.waiting = self.waiting.saturating_sub(u64::from(is_in_backlog));
            let key = self.settings.lane_of(subject);
            let Some((key, lane)) = self.lanes.get_key_value_mut(&*key) else {
                continue;
            };
            let is_counted = |it: &&mut Waiting| it.head <= seq && it.status != Status::Uncounted;
            let Some(waiting) = lane.waiting.as_mut().filter(is_counted) else {
                continue;
            };
            self.waiting = self.waiting.saturating_sub(u64::from(!is_in_backlog));
            if waiting.head == seq {
                if std::mem::replace(&mut waiting.status, Status::Unverified) == Status::Queued {
                    let place = first_place(&self.settings, seq, subject);
                    self.queues.remove(self.settings.tenant_of(subject), place);
                    self.groups.head_left(subject);
                }
                self.changed.push_back(key.clone());
            }
        }
    }

    /// See [`Scheduler::begin_turn`](super::Scheduler::begin_turn).
    pub(super) fn begin_turn(
        &mut self,
        cursor: &Cursor,
        cx: &mut Context<'_>,
    ) -> Result<bool, Error> {
        // A message without a subject could belong to any key.
        if let Some(seq) = first_without_subject(cx) {
            self.is_incomplete = true;
            return Err(Error::Damaged { seq });
        }
        if self.is_incomplete {
            self.rebuild(self.settings.clone(), cursor, cx);
        }
        self.looked_ahead = None;
        while let Some(key) = self.changed.pop_front() {
            self.verify(&key, cx);
            self.queue_head(&key, cx.source);
            if !cx.budget.spend_on_fact() {
                return Ok(false);
            }
        }
        self.changed.shrink_to(LANES_COUNTED_AT_ONCE);
        self.groups.retry_stalled();
        Ok(self.refill(cursor.next_seq(), cx))
    }

    /// Counts a lane's messages after a rebuild, and searches for its head again if the head may have been removed.
    fn verify(&mut self, key: &LaneKey, cx: &mut Context<'_>) {
        let Some(waiting) = self.lanes.get(key).and_then(|lane| lane.waiting.as_ref()) else {
            return;
        };
        let stream_seq = waiting.head;
        match waiting.status {
            Status::Idle | Status::Queued => return,
            Status::Unverified => {}
            Status::Uncounted => {
                self.waiting += self.count_lane(key, stream_seq..waiting.last + 1, cx);
            }
        }
        let next_seq = self.find(key, stream_seq, false, cx);
        self.advance(key, next_seq);
        if next_seq != Some(stream_seq) {
            cx.record(Fact::HeadSkipped {
                stream_seq,
                next_seq,
            });
        }
    }

    /// Finds a lane's first waiting message at or after `from_seq`. With `keeps_search`, the search is cached, so that
    /// the next call can reuse the matches that it has found.
    fn find(
        &mut self,
        key: &[u8],
        from_seq: u64,
        keeps_search: bool,
        cx: &Context<'_>,
    ) -> Option<u64> {
        let keeps_search = keeps_search && self.can_afford_a_search(cx);
        let waiting = self.lanes.get_mut(key)?.waiting.as_mut();
        let waiting = waiting.filter(|waiting| from_seq <= waiting.last)?;
        let new = || Box::new((scheduling::search(&self.settings, cx.config, key), 0));
        let mut kept = waiting.search.take().unwrap_or_else(new);
        let (search, bytes) = &mut *kept;
        let seqs = from_seq..waiting.last + 1;
        let found = search::matches(&self.settings, key, search, seqs, cx.source).next();
        self.search_bytes -= *bytes;
        if keeps_search {
            *bytes = search.filters.as_ref().map_or(0, Filters::memory_bytes);
            self.search_bytes += *bytes;
            waiting.search = Some(kept);
        }
        found
    }

    /// Sets a lane's new head without queuing it. If `next_seq` is `None`, the lane has no waiting message left.
    fn advance(&mut self, key: &[u8], next_seq: Option<u64>) {
        let Some(lane) = self.lanes.get_mut(key) else {
            return;
        };
        if let (Some(waiting), Some(head)) = (&mut lane.waiting, next_seq) {
            (waiting.head, waiting.status) = (head, Status::Idle);
        } else {
            let search = lane.waiting.take().and_then(|waiting| waiting.search);
            self.search_bytes -= search.map_or(0, |search| search.1);
            self.drop_if_unused(key);
        }
    }

    /// Queues a lane's head if its key is free, and the head is not in a backlog.
    fn queue_head(&mut self, key: &LaneKey, source: &dyn MessageSource) {
        if let Some(lane) = self.lanes.get_mut(key).filter(|lane| lane.unsettled == 0)
            && let Some(waiting) = lane.waiting.as_mut().filter(|it| it.status == Status::Idle)
        {
            let subject = source.subject_of(waiting.head).unwrap_or_default();
            if self.groups.is_in_backlog(waiting.head, subject) {
                return;
            }
            waiting.status = Status::Queued;
            let place = first_place(&self.settings, waiting.head, subject);
            let tenant = self.settings.tenant_of(subject);
            self.queues.push(tenant, place, Entry::Head(key.clone()));
        }
    }

    fn open(&mut self, key: &[u8], head: u64, last: u64, cx: &mut Context<'_>) {
        let (key, lane) = self.lane(key);
        lane.waiting = Some(Waiting {
            head,
            last,
            status: Status::Idle,
            search: None,
        });
        self.queue_head(&key, cx.source);
        cx.record(Fact::Deferred {
            stream_seq: head,
            lane: key,
        });
    }

    /// Starts to track a message that its tenant already counts as in flight.
    fn track(&mut self, stream_seq: u64, subject: &[u8], tenant: TenantName) {
        let lane = self.settings.order_by.is_some().then(|| {
            let (key, lane) = self.lane(&self.settings.lane_of(subject));
            lane.unsettled += 1;
            key
        });
        let tracked = Tracked {
            lane,
            class: self.settings.class_of(subject),
            tenant,
            is_in_flight: true,
            is_delayed: false,
            has_worker: true,
            place: None,
        };
        self.tracked.insert(stream_seq, tracked);
    }

    /// Returns a lane and its shared key, and creates the lane if necessary.
    fn lane(&mut self, key: &[u8]) -> (LaneKey, &mut Lane) {
        let entry = self.lanes.raw_entry_mut().from_key(key);
        let (key, lane) = entry.or_insert_with(|| {
            self.key_bytes += key.len() as u64;
            (key.into(), Lane::default())
        });
        (key.clone(), lane)
    }

    fn drop_if_unused(&mut self, key: &[u8]) {
        let is_unused = |lane: &Lane| lane.waiting.is_none() && lane.unsettled == 0;
        if self.lanes.get(key).is_some_and(is_unused) {
            self.lanes.remove(key);
            self.key_bytes -= key.len() as u64;
            shrink(&mut self.lanes);
        }
    }
}

fn first_place(settings: &Scheduling, stream_seq: u64, subject: &[u8]) -> Place {
    Place {
        class: settings.class_of(subject),
        kind: Kind::First,
        order: stream_seq,
    }
}

/// The first message, among those that the consumer has not finished, whose subject was lost to corruption.
fn first_without_subject(cx: &Context<'_>) -> Option<u64> {
    let first_undelivered = cx.state.first_undelivered();
    let mut all = cx.source.without_subject().into_iter();
    all.find(|seq| *seq >= first_undelivered || cx.state.pending().contains_key(seq))
}
