//! Keeps a cache current with the full resolvers, which may be nats-servers. Those take no part in the sync between
//! Weir servers, but send all their JWTs to a requester whose hash differs.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use sockets::{Delivery, InterestWatcher};
use tokio::sync::{Notify, mpsc};

use super::{ClaimsService, PACK_SUBJECT};
use crate::version::hash_of;

/// Capacity of the queue of one response's messages, each with one JWT. The next request recovers any further ones.
const MAX_QUEUED_JWTS: usize = 65_536;
/// How long to wait for the next message of a response, and then until the request is repeated.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

impl ClaimsService {
    /// Requests the JWTs of a full resolver periodically, and whenever one subscribes.
    pub(super) async fn refresh(self: Arc<Self>) {
        let interest_changed = Arc::new(Notify::new());
        let watcher = interest_changed.clone();
        let watcher: InterestWatcher = Arc::new(move || watcher.notify_one());
        let Some(router) = self.hub.upgrade().map(|hub| hub.router.clone()) else {
            return;
        };
        let watch = router.watch_interest(&self.system_account, PACK_SUBJECT, watcher);
        while self.hub.strong_count() > 0 && self.is_current() {
            // A late response to an earlier request must not pass for a current one.
            let inbox = format!("$SYS._INBOX.PACK.{:032x}", rand::random::<u128>());
            let (sender, messages) = mpsc::channel(MAX_QUEUED_JWTS);
            let handler = move |message: &Delivery<'_>| {
                let text = String::from_utf8_lossy(message.payload());
                sender.try_send(text.into_owned()).ok();
            };
            let subscription =
                router.subscribe(&self.system_account, &inbox, None, Arc::new(handler));
            let is_complete = self.request_pack(&inbox, messages).await;
            router.unsubscribe(subscription);
            let pause = match is_complete {
                true => self.resolver.backend().sync_interval,
                false => RESPONSE_TIMEOUT,
            };
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                () = interest_changed.notified() => {}
            }
        }
        router.unwatch_interest(watch);
    }

    /// Merges one response. Returns whether the empty message at its end arrived.
    async fn request_pack(&self, inbox: &str, mut messages: mpsc::Receiver<String>) -> bool {
        let requested_at = SystemTime::now();
        let hash = hash_of(
            self.resolver
                .select(|version| !version.is_deletion())
                .iter(),
        );
        self.publish(PACK_SUBJECT.as_bytes(), inbox.as_bytes(), &hash);
        loop {
            let mut lines = Vec::new();
            let receiving = messages.recv_many(&mut lines, MAX_QUEUED_JWTS);
            let count = tokio::time::timeout(RESPONSE_TIMEOUT, receiving).await;
            if count.unwrap_or(0) == 0 {
                return false;
            }
            let is_complete = lines.iter().any(String::is_empty);
            let resolver = self.resolver.clone();
            let merge = move || resolver.merge_from_full(&lines.join("\n"), requested_at);
            // A panic is logged, and the next request tries again.
            tokio::task::spawn_blocking(merge).await.ok();
            if is_complete {
                return true;
            }
        }
    }
}
