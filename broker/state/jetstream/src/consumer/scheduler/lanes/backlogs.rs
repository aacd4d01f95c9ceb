//! Bounds the lanes of one *group*, which is a tenant and a priority class, for a consumer with per-key order.
//!
//! Once a group has its share of lanes, its later messages wait in its *backlog*, which is a single position. Whenever
//! the group has no lane queued, that position advances and moves the next messages into their lanes. The order of
//! deliveries is therefore the same as with a lane for every key.
//!
//! A key can have messages in several groups. Two rules keep its order: a lane starts at its key's first undelivered
//! message, even if that is in a backlog, and a lane is not queued while its head is in a backlog.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use messages::Filters;

use super::limits::{Need, Shortage};
use super::{LaneScheduler, search};
use crate::consumer::progress::{Fact, LaneKey};
use crate::consumer::scheduler::Context;
use crate::consumer::scheduling::{self, LaneSearch, Scheduling};
use crate::consumer::state::Backlogs;

/// The number of queued lanes at which a group starts a backlog.
const MAX_QUEUED_LANES_PER_GROUP: u32 = 10_000;
/// The number of stalled backlogs that one turn tries again.
const RETRIES_PER_TURN: usize = 16;

/// The leader's state of the backlogs.
#[derive(Default)]
pub(super) struct Groups {
    /// The consumer's settings without `order_by`, under which each group is one lane.
    settings: Scheduling,
    backlogs: BTreeMap<LaneKey, Backlog>,
    /// Groups that may have no lane queued.
    due: VecDeque<LaneKey>,
    /// Groups whose next message found no space for its lane.
    stalled: VecDeque<(LaneKey, Shortage)>,
}

struct Backlog {
    position: u64,
    /// The group is in `due` or `stalled`.
    is_listed: bool,
    /// The cached search and its size in bytes.
    search: Option<Box<(LaneSearch, u64)>>,
}

impl Groups {
    pub(super) fn new(settings: &Scheduling) -> Groups {
        Groups {
            settings: Scheduling {
                order_by: None,
                ..settings.clone()
            },
            ..Groups::default()
        }
    }

    /// Adds the backlogs of the state, and returns how many messages they have before `end`.
    pub(super) fn load(&mut self, end: u64, cx: &Context<'_>) -> u64 {
        let mut count = 0;
        for (position, group) in cx.state.backlogs().into_iter().flat_map(Backlogs::iter) {
            count += search::count(&self.settings, group, position..end, cx);
            self.add(group, position);
        }
        count
    }

    fn add(&mut self, group: &LaneKey, position: u64) {
        let backlog = Backlog {
            position,
            is_listed: true,
            search: None,
        };
        self.backlogs.insert(group.clone(), backlog);
        self.due.push_back(group.clone());
    }

    pub(super) fn backlog_count(&self) -> usize {
        self.backlogs.len()
    }

    fn position(&self, subject: &[u8]) -> Option<u64> {
        if self.backlogs.is_empty() {
            return None;
        }
        Some(
            self.backlogs
                .get(&*self.settings.group_of(subject))?
                .position,
        )
    }

    pub(super) fn is_in_backlog(&self, stream_seq: u64, subject: &[u8]) -> bool {
        self.position(subject)
            .is_some_and(|position| position <= stream_seq)
    }

    /// Notes that a lane has left the queue of the subject's group.
    pub(super) fn head_left(&mut self, subject: &[u8]) {
        if self.backlogs.is_empty() {
            return;
        }
        let group = self.settings.group_of(subject);
        if let Some(backlog) = self.backlogs.get_mut(&*group)
            && !std::mem::replace(&mut backlog.is_listed, true)
        {
            self.due.push_back(LaneKey::from(&*group));
        }
    }

    pub(super) fn has_due(&self) -> bool {
        !self.due.is_empty()
    }

    pub(super) fn retry_stalled(&mut self) {
        // Waiting for the earlier retries ensures that a turn has budget left for deliveries.
        if self.due.is_empty() {
            let count = self.stalled.len().min(RETRIES_PER_TURN);
            self.due
                .extend(self.stalled.drain(..count).map(|(group, _)| group));
        }
    }

    pub(super) fn shortage(&self) -> Option<Shortage> {
        self.stalled.back().map(|(_, shortage)| *shortage)
    }

    fn move_backlog(&mut self, group: &LaneKey, position: Option<u64>, cx: &mut Context<'_>) {
        match (self.backlogs.get_mut(group), position) {
            (Some(backlog), Some(position)) if backlog.position == position => return,
            (Some(backlog), Some(position)) => backlog.position = position,
            (None, Some(position)) => self.add(group, position),
            (_, None) => drop(self.backlogs.remove(group)),
        }
        let group = group.clone();
        cx.record(Fact::Backlog { group, position });
    }
}

impl LaneScheduler {
    /// Makes the message at the cursor wait, in a new lane or else in a new backlog.
    pub(super) fn defer(
        &mut self,
        key: &[u8],
        stream_seq: u64,
        subject: &[u8],
        cx: &mut Context<'_>,
    ) -> Result<(), Shortage> {
        let may_start_backlog = self.settings.order_by.is_some() && self.settings.looks_ahead();
        let fits = match self.queued_heads(subject) {
            0 => self.check_fits(self.first_need(), key, cx),
            _ if !may_start_backlog => self.check_fits(Need::LookAhead, key, cx),
            MAX_QUEUED_LANES_PER_GROUP.. => Err(Shortage::Lanes),
            _ => self.check_fits(Need::Spare, key, cx),
        };
        let opened = fits.and_then(|()| self.open_in_order(key, stream_seq, cx));
        if opened.is_ok() || !may_start_backlog {
            return opened;
        }
        let group = LaneKey::from(&*self.settings.group_of(subject));
        self.check_fits(self.first_need(), &group, cx)?;
        self.groups.move_backlog(&group, Some(stream_seq), cx);
        Ok(())
    }

    /// The number of lanes that are queued for the group of a subject.
    fn queued_heads(&self, subject: &[u8]) -> u32 {
        self.queues.heads(
            self.settings.tenant_of(subject),
            self.settings.class_of(subject),
        )
    }

    /// Opens the lane of a message, starting with the earlier messages of its key that are in other groups' backlogs.
    fn open_in_order(
        &mut self,
        key: &[u8],
        stream_seq: u64,
        cx: &mut Context<'_>,
    ) -> Result<(), Shortage> {
        let mut head = stream_seq;
        if !self.groups.backlogs.is_empty() && self.settings.has_keys_across_groups() {
            let lane = scheduling::search(&self.settings, cx.config, key);
            // The key has no lane, so a message outside a backlog is delivered, and so are all before it.
            while let Some((seq, subject)) =
                search::previous(&self.settings, key, &lane, head, cx.source)
                && self.groups.is_in_backlog(seq, subject)
            {
                self.check_fits(Need::BehindBacklog, key, cx)?;
                cx.budget.spend(1);
                head = seq;
            }
        }
        self.open(key, head, stream_seq, cx);
        Ok(())
    }

    /// Queues a lane for each group that has a backlog and none queued. `end` is the cursor's position. Returns false
    /// if the turn's budget was not enough.
    pub(super) fn refill(&mut self, end: u64, cx: &mut Context<'_>) -> bool {
        while let Some(group) = self.groups.due.pop_front() {
            let Some(backlog) = self.groups.backlogs.get_mut(&group) else {
                continue;
            };
            let new = || {
                Box::new((
                    scheduling::search(&self.groups.settings, cx.config, &group),
                    0,
                ))
            };
            let (position, mut kept) =
                (backlog.position, backlog.search.take().unwrap_or_else(new));
            self.search_bytes -= kept.1;
            let outcome = self.advance_backlog(&group, &kept.0, position..end, cx);
            let keeps_search = self.can_afford_a_search(cx);
            if let Some(backlog) = self.groups.backlogs.get_mut(&group) {
                if keeps_search {
                    kept.1 = kept.0.filters.as_ref().map_or(0, Filters::memory_bytes);
                    self.search_bytes += kept.1;
                    backlog.search = Some(kept);
                }
                match outcome {
                    Ok(true) => backlog.is_listed = false,
                    Ok(false) => self.groups.due.push_back(group),
                    Err(shortage) => self.groups.stalled.push_back((group, shortage)),
                }
            }
            if !cx.budget.spend_on_fact() {
                break;
            }
        }
        !self.groups.has_due()
    }

    /// Moves a backlog's messages into their lanes until one is queued. Returns false if the turn's budget ends first.
    fn advance_backlog(
        &mut self,
        group: &LaneKey,
        messages: &LaneSearch,
        seqs: Range<u64>,
        cx: &mut Context<'_>,
    ) -> Result<bool, Shortage> {
        let source = cx.source;
        let find = |groups: &Groups, from_seq: u64| {
            search::matches(
                &groups.settings,
                group,
                messages,
                from_seq..seqs.end,
                source,
            )
            .next()
        };
        let (mut next_seq, mut has_budget) = (find(&self.groups, seqs.start), true);
        self.groups.move_backlog(group, next_seq, cx);
        while let Some(stream_seq) = next_seq {
            let subject = source.subject_of(stream_seq).unwrap_or_default();
            if self.queued_heads(subject) > 0 {
                break;
            }
            if !has_budget {
                return Ok(false);
            }
            let key = self.settings.lane_of(subject);
            self.take_from_backlog(&key, stream_seq, cx)?;
            // The lane is recorded first, so that every prefix of the log accounts for the message.
            next_seq = find(&self.groups, stream_seq + 1);
            self.groups.move_backlog(group, next_seq, cx);
            let (key, _) = self.lane(&key);
            self.queue_head(&key, source);
            has_budget = cx.budget.spend_on_fact();
        }
        Ok(true)
    }

    fn take_from_backlog(
        &mut self,
        key: &[u8],
        stream_seq: u64,
        cx: &mut Context<'_>,
    ) -> Result<(), Shortage> {
        match self.lanes.get_mut(key).map(|lane| &mut lane.waiting) {
            Some(Some(waiting)) => {
                waiting.last = waiting.last.max(stream_seq);
                return Ok(());
            }
            // If backlogs have taken all the space, only a delivery can free some.
            None if !self.queues.has_heads() => {}
            _ => self.check_fits(Need::Delivery, key, cx)?,
        }
        self.open_in_order(key, stream_seq, cx)
    }

    /// Counts a lane's messages among `seqs`, except those that a backlog counts.
    pub(super) fn count_lane(&self, key: &[u8], seqs: Range<u64>, cx: &Context<'_>) -> u64 {
        let count_before =
            |end: u64| search::count(&self.settings, key, seqs.start..end.min(seqs.end), cx);
        let Some(oldest) = cx.state.backlogs().and_then(Backlogs::oldest_position) else {
            return count_before(seqs.end);
        };
        let (lane, rest) = (
            scheduling::search(&self.settings, cx.config, key),
            oldest.max(seqs.start)..seqs.end,
        );
        let mut rest = search::matches(&self.settings, key, &lane, rest, cx.source)
            .map(|seq| (seq, cx.source.subject_of(seq).unwrap_or_default()));
        if self.settings.has_keys_across_groups() {
            let own = rest.filter(|(seq, subject)| !self.groups.is_in_backlog(*seq, subject));
            return count_before(oldest) + own.count() as u64;
        }
        let position = rest
            .next()
            .and_then(|(_, subject)| self.groups.position(subject));
        count_before(position.unwrap_or(seqs.end))
    }
}
