//! JetStream's view of live connections.

mod cache;

use std::collections::HashSet;
use std::sync::Arc;

use engine::bus::{
    Backlog, Bus, Follower, Handler, Incoming, InterestWatcher, Kept, Outgoing, SubscriptionId,
    Trace, WatchId,
};
use parking_lot::Mutex;
use serde_json::Value;
use sockets::{Account, Delivery, Hub, OriginKind, Publish, Publisher, StreamEntry};

use cache::Cache;

/// The hub as a [`Bus`].
pub struct HubBus {
    hub: Arc<Hub>,
    /// `None` after JetStream has stopped listening.
    registrations: Mutex<Option<Registrations>>,
    /// A cache: publishing is too frequent to look the account up in the hub each time.
    accounts: Cache<Arc<Account>>,
}

/// JetStream's subscriptions and interest watches, so that all are removed however it stops.
#[derive(Default)]
struct Registrations {
    subscriptions: HashSet<sockets::SubscriptionId>,
    watches: HashSet<sockets::WatchId>,
}

impl HubBus {
    pub fn new(hub: Arc<Hub>) -> Self {
        HubBus {
            hub,
            registrations: Mutex::new(Some(Registrations::default())),
            accounts: Cache::new(),
        }
    }

    fn account(&self, name: &str) -> &Arc<Account> {
        self.accounts
            .get_or_insert_with(name, || self.hub.router.account(name))
    }

    fn listen(
        &self,
        account: &str,
        subject: &str,
        group: Option<&str>,
        handler: Arc<dyn Handler>,
    ) -> SubscriptionId {
        let handler = Arc::new(Adapter(handler));
        let id = self.hub.router.subscribe(account, subject, group, handler);
        if !self.track(|registrations| registrations.subscriptions.insert(id)) {
            self.hub.router.unsubscribe(id);
        }
        SubscriptionId(id.0)
    }

    /// Records a change of the registrations. False if JetStream has stopped listening.
    fn track(&self, change: impl FnOnce(&mut Registrations) -> bool) -> bool {
        self.registrations.lock().as_mut().is_some_and(change)
    }
}

impl Bus for HubBus {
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
        let id = sockets::SubscriptionId(id.0);
        self.track(|registrations| registrations.subscriptions.remove(&id));
        self.hub.router.unsubscribe(id);
    }

    fn publish(&self, account: &str, messages: &[Outgoing]) {
        self.deliver(account, messages);
    }

    fn publish_wills(&self, account: &str, wills: &[Outgoing]) {
        let account = self.account(account);
        let mut publisher = Publisher::deferred(account);
        self.hub.router.batch(|| {
            wills
                .iter()
                .for_each(|will| _ = publisher.publish(&publish(will)))
        });
    }

    fn deliver(&self, account: &str, messages: &[Outgoing]) -> Vec<usize> {
        let account = self.account(account);
        Publisher::new(account).publish_all(messages, publish)
    }

    fn has_interest(&self, account: &str, subject: &str) -> bool {
        self.hub.router.has_interest(self.account(account), subject)
    }

    fn has_leafnode_interest(&self, account: &str, subject: &[u8]) -> bool {
        self.account(account).has_leafnode_interest(subject)
    }

    fn is_mapped(&self, account: &str, subject: &[u8]) -> bool {
        self.account(account).mapped(subject).is_some()
    }

    fn is_configured_for_leafnodes(&self) -> bool {
        self.hub.leaves.is_configured()
    }

    fn reply_backlog(&self, account: &str, subject: &str) -> Backlog {
        let backlog = self.account(account).reply_backlog(subject.as_bytes());
        Backlog {
            is_congested: backlog.is_congested,
            is_remote: backlog.is_remote,
        }
    }

    fn backlog(&self, account: &str, subject: &str) -> Backlog {
        let sockets::Backlog {
            is_congested,
            is_remote,
        } = self.account(account).backlog(subject.as_bytes());
        Backlog {
            is_congested,
            is_remote,
        }
    }

    fn has_literal_interest(&self, account: &str, subject: &str) -> bool {
        self.hub
            .router
            .has_literal_interest(self.account(account), subject)
    }

    fn has_subscriber(&self, account: &str, subject: &str, queue: Option<&str>) -> bool {
        self.hub
            .router
            .has_subscriber(self.account(account), subject, queue)
    }

    fn max_payload(&self, account: &str) -> u64 {
        let of_account = u64::try_from(self.account(account).limits().max_payload);
        let of_server = self.hub.shared.limits().max_payload as u64;
        of_account.map_or(of_server, |max| max.min(of_server))
    }

    fn client(&self, connection: u64) -> Value {
        // A client need not wait for the response to its request.
        let closed = || {
            let mut info = self
                .hub
                .router
                .describe(&self.hub.shared.closed_connection(connection)?);
            info.jwt.clear();
            Some(info)
        };
        let info = self.hub.router.client_info(connection).or_else(closed);
        info.and_then(|info| serde_json::to_value(info).ok())
            .unwrap_or_default()
    }

    fn watch_interest(
        &self,
        account: &str,
        subject: &str,
        watcher: InterestWatcher,
    ) -> Option<WatchId> {
        let id = self.hub.router.watch_interest(account, subject, watcher);
        if !self.track(|registrations| registrations.watches.insert(id)) {
            self.hub.router.unwatch_interest(id);
        }
        Some(WatchId(id.0))
    }

    fn unwatch_interest(&self, id: WatchId) {
        let id = sockets::WatchId(id.0);
        self.track(|registrations| registrations.watches.remove(&id));
        self.hub.router.unwatch_interest(id);
    }

    fn stop_listening(&self) {
        let Some(registrations) = self.registrations.lock().take() else {
            return;
        };
        self.hub.router.batch(|| {
            for id in registrations.subscriptions {
                self.hub.router.unsubscribe(id);
            }
        });
        for id in registrations.watches {
            self.hub.router.unwatch_interest(id);
        }
    }
}

fn publish(message: &Outgoing) -> Publish<'_> {
    Publish {
        subject: &message.subject,
        shown: message.shown.as_deref().unwrap_or_default(),
        reply: message.reply.as_deref().unwrap_or_default(),
        headers: &message.headers,
        payload: &message.payload,
    }
}

struct Adapter(Arc<dyn Handler>);

impl sockets::Handler for Adapter {
    fn reads_consumers(&self) -> bool {
        self.0.reads_consumers()
    }

    fn deliver(&self, delivery: &Delivery<'_>) {
        let trace = delivery.trace.map(BusTrace);
        self.0.deliver(&incoming(delivery, trace.as_ref()));
    }

    fn backpressure(&self) -> Option<budget::Ticket> {
        self.0.backpressure()
    }

    fn dry_run(&self, delivery: &Delivery<'_>) {
        let trace = delivery.trace.map(BusTrace);
        self.0.start_dry_run(&incoming(delivery, trace.as_ref()));
    }
}

#[inline]
fn incoming<'a>(delivery: &Delivery<'a>, trace: Option<&'a BusTrace<'a>>) -> Incoming<'a> {
    Incoming {
        account: delivery.account.name(),
        subject: delivery.subject,
        reply: (!delivery.reply.is_empty()).then_some(delivery.reply),
        headers: delivery.headers(),
        payload: delivery.payload(),
        connection: match delivery.origin.kind {
            OriginKind::Client => delivery.origin.connection,
            OriginKind::Route | OriginKind::Leaf | OriginKind::Gateway | OriginKind::System => 0,
        },
        trace: trace.map(|trace| trace as &dyn Trace),
    }
}

/// The trace of a message, adapted for the engine.
#[derive(Debug)]
struct BusTrace<'a>(&'a Arc<sockets::Trace>);

impl Trace for BusTrace<'_> {
    fn enter(&self, stream: &str) -> Arc<dyn Follower> {
        Arc::new(StreamObserver(self.0.enter_stream(stream)))
    }

    fn kept_headers(&self, headers: &[u8]) -> Vec<u8> {
        self.0.kept_headers(headers)
    }
}

#[derive(Debug)]
struct StreamObserver(StreamEntry);

impl Follower for StreamObserver {
    fn decided(&self, outcome: Result<Kept<'_>, String>) {
        self.0
            .decide(outcome.map(|kept| (kept.subject, kept.is_wanted)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sockets::AllowAll;

    #[tokio::test]
    async fn no_subscription_survives_stop_listening() {
        struct Discard;
        impl Handler for Discard {
            fn deliver(&self, _: &Incoming<'_>) {}
        }
        let bus = HubBus::new(Hub::new(sockets::Options::default(), Arc::new(AllowAll)));
        bus.subscribe("A", "before", Arc::new(Discard));
        assert!(bus.has_interest("A", "before"));
        bus.stop_listening();
        bus.subscribe("A", "after", Arc::new(Discard));
        assert!(!bus.has_interest("A", "before") && !bus.has_interest("A", "after"));
    }

    #[tokio::test]
    async fn deliver_returns_the_messages_without_subscribers() {
        let bus = HubBus::new(Hub::new(sockets::Options::default(), Arc::new(AllowAll)));
        let handler = |_: &Delivery<'_>| {};
        bus.hub
            .router
            .subscribe("A", "heard", None, Arc::new(handler));
        let messages = ["heard", "missed", "heard"].map(|subject| Outgoing::new(subject, ""));
        assert_eq!(bus.deliver("A", &messages), [1]);
    }
}
