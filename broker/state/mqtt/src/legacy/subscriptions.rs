//! Which sessions subscribe to a subject.

use std::collections::BTreeMap;
use std::sync::Arc;

use ahash::AHashMap;
use subject::Sublist;

use super::state::{Alteration, SessionKey};
use super::{SUBSCRIPTION_BYTES, Store};
use crate::session::{Filter, Outcome, QoS, RetainHandling, SubscriptionOptions};

/// Of a filter's subject and share name together.
const MAX_FILTER_BYTES: usize = 4096;
/// Of all filters of a session, so that it fits one record.
const MAX_SESSION_FILTER_BYTES: usize = 8 << 20;

pub(super) fn subscription_bytes(filter: &Filter) -> usize {
    SUBSCRIPTION_BYTES + 4 * filter.size()
}

pub(super) type Members = BTreeMap<SessionKey, SubscriptionOptions>;

/// The subscribers of one filter.
pub(super) struct Group {
    pub filter: Arc<Filter>,
    pub connected: Members,
    /// Disconnected members that a message of QoS 1 or 2 concerns.
    pub offline: Members,
    /// The other disconnected members.
    dormant: Members,
    /// The member that a shared subscription chose last.
    pub last_chosen: SessionKey,
}

impl Group {
    fn insert(&mut self, key: SessionKey, options: SubscriptionOptions, is_connected: bool) {
        self.remove(key);
        // These options also apply to a message that an overlapping subscription of the session queues.
        let adds_options = self.filter.share.is_empty()
            && (options.identifier != 0 || options.retain_as_published);
        let members = match is_connected {
            true => &mut self.connected,
            false if options.qos > QoS::AtMostOnce || adds_options => &mut self.offline,
            false => &mut self.dormant,
        };
        members.insert(key, options);
    }

    fn remove(&mut self, key: SessionKey) {
        for members in [&mut self.connected, &mut self.offline, &mut self.dormant] {
            if members.remove(&key).is_some() && members.is_empty() {
                // Frees its last node.
                members.clear();
            }
        }
    }

    fn is_empty(&self) -> bool {
        self.connected.is_empty() && self.offline.is_empty() && self.dormant.is_empty()
    }
}

#[derive(Default)]
pub(super) struct Subscriptions {
    ids: AHashMap<Arc<Filter>, u64>,
    groups: AHashMap<u64, Group>,
    last_id: u64,
    index: Sublist<u64>,
    interest: Vec<(Arc<Filter>, bool)>,
}

impl Subscriptions {
    /// Adds a member, or updates it.
    pub fn insert(
        &mut self,
        filter: &Arc<Filter>,
        key: SessionKey,
        options: SubscriptionOptions,
        is_connected: bool,
    ) {
        let id = *self.ids.entry(filter.clone()).or_insert_with(|| {
            self.last_id += 1;
            for subject in filter.subjects() {
                self.index.insert(subject, None, self.last_id);
            }
            self.interest.push((filter.clone(), true));
            self.last_id
        });
        let group = self.groups.entry(id).or_insert_with(|| Group {
            filter: filter.clone(),
            connected: Members::new(),
            offline: Members::new(),
            dormant: Members::new(),
            last_chosen: 0,
        });
        group.insert(key, options, is_connected);
    }

    fn remove(&mut self, filter: &Arc<Filter>, key: SessionKey) {
        let Some(group) = self.group_mut(filter) else {
            return;
        };
        group.remove(key);
        if group.is_empty()
            && let Some(id) = self.ids.remove(filter)
        {
            self.groups.remove(&id);
            for subject in filter.subjects() {
                self.index.remove(subject, None, &id);
            }
            self.interest.push((filter.clone(), false));
        }
    }

    pub fn group_mut(&mut self, filter: &Filter) -> Option<&mut Group> {
        self.groups.get_mut(self.ids.get(filter)?)
    }

    pub fn for_each_match(&mut self, subject: &[u8], mut visit: impl FnMut(&mut Group)) {
        for id in self.index.matches(subject).plain() {
            if let Some(group) = self.groups.get_mut(id)
                && !group.filter.hides(subject)
            {
                visit(group);
            }
        }
    }

    pub fn take_interest(&mut self) -> Vec<(Arc<Filter>, bool)> {
        std::mem::take(&mut self.interest)
    }
}

impl Store {
    pub(super) fn subscribe(
        &mut self,
        key: SessionKey,
        filter: Filter,
        options: SubscriptionOptions,
        retained: RetainHandling,
    ) -> Outcome {
        let Some(session) = self.state.sessions.get(&key) else {
            return Outcome::Detached;
        };
        let is_new = session.find(&filter).is_err();
        // Decided once, so that a new subscription is either refused or sent all of its retained messages.
        let has_space = !self.is_overdrawn();
        let is_allowed = has_space
            && session.subscriptions.len() < self.limits.max_session_subscriptions
            && filter.size() <= MAX_FILTER_BYTES
            && session.filter_bytes + filter.size() <= MAX_SESSION_FILTER_BYTES
            && subject::is_valid_subscribe(&filter.subject);
        if is_new && !is_allowed {
            self.stats.refused_subscriptions += 1;
            return Outcome::QuotaExceeded;
        }
        if is_new {
            self.stats.subscriptions += 1;
            self.charge(subscription_bytes(&filter));
        }
        let known = self.subscriptions.group_mut(&filter);
        let filter = known.map_or_else(|| Arc::new(filter), |group| group.filter.clone());
        self.subscriptions
            .insert(&filter, key, options, self.owner(key).is_some());
        self.alter(key, Alteration::Subscribe(filter.clone(), options));
        let wants_retained = match retained {
            RetainHandling::Always => true,
            RetainHandling::IfNew => is_new,
            RetainHandling::Never => false,
        };
        if wants_retained && filter.share.is_empty() {
            self.send_retained(key, &filter, options, has_space);
        }
        Outcome::Done
    }

    /// What is queued for the subscription is still delivered.
    pub(super) fn unsubscribe(&mut self, key: SessionKey, filter: Filter) -> Outcome {
        let session = self.state.sessions.get(&key);
        if session.is_none_or(|it| it.find(&filter).is_err()) {
            return Outcome::NotFound;
        }
        let filter = Arc::new(filter);
        self.unindex_subscription(key, &filter);
        self.alter(key, Alteration::Unsubscribe(filter));
        Outcome::Done
    }

    pub(super) fn unindex_subscription(&mut self, key: SessionKey, filter: &Arc<Filter>) {
        self.subscriptions.remove(filter, key);
        self.stats.subscriptions -= 1;
        self.refund(subscription_bytes(filter));
    }
}
