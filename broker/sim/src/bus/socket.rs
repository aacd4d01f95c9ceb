//! The bus as one life of one broker sees it; afterwards it does nothing.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use consensus::NodeId;
use engine::bus::{Backlog, Bus, Handler, InterestWatcher, Outgoing, SubscriptionId, WatchId};
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::{Subscription, Switch, Watch};
use crate::network::{Kind, Way};

/// A link that needs longer than this for what it was given is congested.
const CONGESTED: Duration = Duration::from_millis(100);
/// What fits into a command of the small logs here.
const MAX_PAYLOAD_BYTES: u64 = 48 << 10;

pub struct Socket {
    pub(super) switch: Switch,
    pub(super) node: NodeId,
    pub(super) life: u64,
    /// `None` once it has stopped listening.
    pub(super) listening: Mutex<Option<BTreeSet<SubscriptionId>>>,
}

impl Socket {
    fn is_alive(&self) -> bool {
        self.switch.0.state.lock().lives.get(&self.node) == Some(&self.life)
    }

    fn listen(
        &self,
        account: &str,
        subject: &str,
        group: Option<&str>,
        handler: Arc<dyn Handler>,
    ) -> SubscriptionId {
        let mut listening = self.listening.lock();
        let Some(ids) = listening.as_mut().filter(|_| self.is_alive()) else {
            return SubscriptionId(0);
        };
        let id = self.switch.subscribe_as(
            self.node,
            account,
            subject,
            group.map(str::to_owned),
            handler,
        );
        ids.insert(id);
        id
    }

    fn any(
        &self,
        account: &str,
        subject: &str,
        fits: impl FnMut(NodeId, &Subscription) -> bool,
    ) -> bool {
        self.is_alive()
            && self
                .switch
                .any(self.node, account, subject.as_bytes(), fits)
    }
}

impl Bus for Socket {
    fn subscribe(&self, account: &str, subject: &str, handler: Arc<dyn Handler>) -> SubscriptionId {
        self.listen(account, subject, None, handler)
    }

    fn subscribe_in_group(
        &self,
        account: &str,
        subject: &str,
        group: &str,
        handler: Arc<dyn Handler>,
    ) -> SubscriptionId {
        self.listen(account, subject, Some(group), handler)
    }

    fn unsubscribe(&self, id: SubscriptionId) {
        if let Some(ids) = &mut *self.listening.lock() {
            ids.remove(&id);
        }
        self.switch.unsubscribe(id);
    }

    fn publish(&self, account: &str, messages: &[Outgoing]) {
        self.deliver(account, messages);
    }

    fn deliver(&self, account: &str, messages: &[Outgoing]) -> Vec<usize> {
        let is_alive = self.is_alive();
        let send = |message: &Outgoing| {
            self.switch.note_delivery(message);
            self.switch.publish(self.node, account, message)
        };
        (0..messages.len())
            .filter(|at| !is_alive || !send(&messages[*at]))
            .collect()
    }

    fn has_interest(&self, account: &str, subject: &str) -> bool {
        self.any(account, subject, |_, _| true)
    }

    fn has_literal_interest(&self, account: &str, subject: &str) -> bool {
        self.any(account, subject, |_, one| one.subject == subject)
    }

    fn has_subscriber(&self, account: &str, subject: &str, queue: Option<&str>) -> bool {
        self.any(account, subject, |_, one| {
            one.subject == subject && one.group.as_deref() == queue
        })
    }

    fn backlog(&self, account: &str, subject: &str) -> Backlog {
        let (from, mut is_remote) = (self.node, false);
        let is_congested = self.any(account, subject, |to, _| {
            is_remote |= to != from;
            self.switch.0.network.transmit(
                Way {
                    from,
                    to,
                    kind: Kind::Bus,
                },
                0,
            ) > CONGESTED
        });
        Backlog {
            is_congested,
            is_remote,
        }
    }

    fn max_payload(&self, _: &str) -> u64 {
        MAX_PAYLOAD_BYTES
    }

    fn client(&self, connection: u64) -> Value {
        match connection {
            0 => Value::Null,
            id => json!({"id": id, "server": self.node.to_string()}),
        }
    }

    fn watch_interest(
        &self,
        account: &str,
        subject: &str,
        watcher: InterestWatcher,
    ) -> Option<WatchId> {
        if !self.is_alive() || self.listening.lock().is_none() {
            return None;
        }
        let state = &mut *self.switch.0.state.lock();
        state.next_id += 1;
        state.watches.insert(
            state.next_id,
            Watch {
                node: self.node,
                account: account.to_owned(),
                subject: subject.to_owned(),
                watcher,
                seen: None,
            },
        );
        Some(WatchId(state.next_id))
    }

    fn unwatch_interest(&self, id: WatchId) {
        self.switch.0.state.lock().watches.remove(&id.0);
    }

    fn stop_listening(&self) {
        let ids = self.listening.lock().take();
        ids.into_iter()
            .flatten()
            .for_each(|id| self.switch.unsubscribe(id));
        if self.is_alive() {
            self.switch
                .0
                .state
                .lock()
                .watches
                .retain(|_, watch| watch.node != self.node);
        }
    }
}
