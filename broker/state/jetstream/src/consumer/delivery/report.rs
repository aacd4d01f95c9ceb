//! The scheduling details that consumer info and the metrics report.

use messages::MessageStore;

use crate::consumer::info::{BlockedKey, PriorityInfo, SchedulingInfo};
use crate::consumer::progress::Hold;
use crate::consumer::scheduler::LaneScheduler;
use crate::consumer::scheduling::OrderBy;
use crate::timestamp::Timestamp;

use super::{Delivery, MAX_BLOCKED_KEYS};

/// How many blocked keys are listed.
const LISTED_KEYS: usize = 10;

impl Delivery {
    /// `None` for an ordinary consumer. Only the index of `store` is read.
    pub fn scheduling_info(&self, now_ns: i64, store: &dyn MessageStore) -> Option<SchedulingInfo> {
        let scheduler = self.scheduler.lanes()?;
        let (settings, state) = (scheduler.settings(), &self.state);
        let is_ordered = settings.order_by.is_some();
        let has_priorities = !settings.priorities.is_empty();
        let blocked_keys = state.hold_count(Hold::Blocked);
        let on_max_deliver = if settings.blocks { "block" } else { "continue" };
        let priority_mode = match settings.is_strict {
            true => "strict",
            false => "weighted",
        };
        Some(SchedulingInfo {
            order_by: settings.order_by.as_ref().map(order_by_text),
            on_max_deliver: is_ordered.then(|| on_max_deliver.to_owned()),
            fair_by: settings.fair_by.map(|index| index as u64 + 1),
            max_in_flight_per_tenant: settings.max_in_flight_per_tenant,
            max_delayed: settings.max_delayed,
            priority_mode: has_priorities.then(|| priority_mode.to_owned()),
            priorities: match has_priorities {
                true => priorities(scheduler, now_ns),
                false => Vec::new(),
            },
            active_keys: u64::from(is_ordered)
                * (state.pending().len() - blocked_keys + state.lease_count()) as u64,
            blocked_keys: blocked_keys as u64,
            lanes: state.lanes().map_or(0, |lanes| lanes.len()) as u64,
            delayed: state.hold_count(Hold::Delayed) as u64,
            oldest_blocked: self.oldest_blocked(scheduler, now_ns, store),
            error: self.obstacle(scheduler),
        })
    }

    fn oldest_blocked(
        &self,
        scheduler: &LaneScheduler,
        now_ns: i64,
        store: &dyn MessageStore,
    ) -> Vec<BlockedKey> {
        let blocked = self.blocked().filter_map(|seq| {
            let pending = self.state.pending().get(&seq)?;
            Some((pending.time_ns, seq, pending.deliveries))
        });
        let mut blocked = Vec::from_iter(blocked);
        if blocked.len() > LISTED_KEYS {
            blocked.select_nth_unstable(LISTED_KEYS);
            blocked.truncate(LISTED_KEYS);
        }
        blocked.sort_unstable();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let keys = blocked.into_iter().map(|(since_ns, seq, deliveries)| {
            let subject = store.subject_of(seq).unwrap_or_default();
            BlockedKey {
                key: text(&scheduler.settings().lane_of(subject)),
                subject: text(subject),
                stream_seq: seq,
                deliveries: u64::from(deliveries),
                since: Timestamp(self.wall_ns(since_ns)),
                age_ns: now_ns.saturating_sub(since_ns).max(0),
            }
        });
        keys.collect()
    }

    /// The limit that holds new messages back, if any does.
    fn obstacle(&self, scheduler: &LaneScheduler) -> Option<String> {
        let text = if scheduler.is_incomplete() {
            "a corrupt message has no known key; restore it from a replica or delete it"
        } else if self.state.hold_count(Hold::Blocked) >= MAX_BLOCKED_KEYS {
            "too many keys are blocked; release some"
        } else if self.has_too_many_retries() && self.scheduler.num_pending() > 0 {
            "too many messages wait for a retry; new messages wait"
        } else if self.state.leases().is_some_and(|leases| leases.is_full()) {
            "too many removed messages await an answer of their worker; new messages wait"
        } else if scheduler.queues().tenants_held_by_retries() > 0 {
            "too many messages of a tenant or priority wait for a retry; its new messages wait"
        } else if self.is_held_by_memory() {
            "the account's memory budget is mostly used; later messages wait"
        } else if scheduler.shortage().is_some() {
            "too many keys or tenants have a backlog; later messages wait"
        } else {
            return None;
        };
        Some(text.to_owned())
    }
}

fn order_by_text(order_by: &OrderBy) -> String {
    match order_by {
        OrderBy::Subject => "subject".to_owned(),
        OrderBy::Tokens(indexes) => {
            let positions = indexes.iter().map(|index| (index + 1).to_string());
            Vec::from_iter(positions).join(",")
        }
    }
}

fn priorities(scheduler: &LaneScheduler, now_ns: i64) -> Vec<PriorityInfo> {
    let settings = scheduler.settings();
    let classes = (settings.priorities.iter()).map(|it| (it.filter.as_str(), it.weight));
    let classes = classes
        .chain([("", 1)])
        .zip(scheduler.queues().passed_over_ns());
    let infos = classes.map(|((filter, weight), since_ns)| PriorityInfo {
        filter: filter.to_owned(),
        weight: (!settings.is_strict).then_some(weight),
        passed_over_ns: since_ns.map_or(0, |since_ns| now_ns.saturating_sub(since_ns).max(0)),
    });
    infos.collect()
}
