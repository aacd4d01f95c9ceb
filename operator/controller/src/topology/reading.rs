//! Waits until every watch has completed its initial list.

use std::hash::Hash;

use futures::FutureExt;
use futures::future::{BoxFuture, join};
use kube::runtime::reflector::{Lookup, Store};
use tokio::sync::watch;

/// The number of stores that have not completed their initial list.
#[derive(Clone, Default)]
pub struct Unread(watch::Sender<usize>);

impl Unread {
    /// Counts a store until its initial list is complete. Run the returned future instead of `filling`, which fills the store.
    ///
    /// A store wakes only its most recent waiter, and its controller is one of the waiters.
    /// So only this future may also wait for it: it is polled together with the controller, and both proceed whichever is woken.
    pub fn count<K>(
        &self,
        store: Store<K>,
        filling: BoxFuture<'static, ()>,
    ) -> BoxFuture<'static, ()>
    where
        K: Lookup + Clone + Send + Sync + 'static,
        K::DynamicType: Eq + Hash + Clone + Send + Sync,
    {
        self.0.send_modify(|stores| *stores += 1);
        let unread = self.0.clone();
        let reading = async move {
            // This fails only if the store's writer was dropped, which happens at shutdown.
            store.wait_until_ready().await.ok();
            unread.send_modify(|stores| *stores -= 1);
        };
        join(filling, reading).map(|_| ()).boxed()
    }

    /// Waits until every store has completed its initial list.
    pub async fn none(&self) {
        let mut unread = self.0.subscribe();
        // This cannot fail, because `self` holds the sender.
        unread.wait_for(|stores| *stores == 0).await.ok();
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use api::Account;
    use kube::runtime::reflector::store::Writer;
    use kube::runtime::watcher::Event;
    use tokio::task::yield_now;
    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn all_waiters_are_woken() {
        let mut writer: Writer<Account> = Writer::default();
        let store = writer.as_reader();
        let controller = {
            let store = store.clone();
            async move {
                let fill = async {
                    yield_now().await;
                    writer.apply_watcher_event(&Event::Init);
                    writer.apply_watcher_event(&Event::InitDone);
                };
                let (ready, ()) = join(store.wait_until_ready(), fill).await;
                ready.expect("it is filled");
            }
        };
        let unread = Unread::default();
        let controller = unread.count(store, controller.boxed());
        let reconciliation = || {
            let unread = unread.clone();
            tokio::spawn(async move { unread.none().await })
        };
        let reconciliations = [reconciliation(), reconciliation()];
        let all = async {
            controller.await;
            for reconciliation in reconciliations {
                reconciliation.await.expect("no panic");
            }
        };
        let outcome = timeout(Duration::from_secs(10), all).await;
        outcome.expect("nobody waits for ever");
    }
}
