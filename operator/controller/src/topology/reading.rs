//! Waits until everything that is watched was read once.

use std::hash::Hash;

use futures::FutureExt;
use futures::future::{BoxFuture, join};
use kube::runtime::reflector::{Lookup, Store};
use tokio::sync::watch;

/// How many stores have not seen all objects yet.
#[derive(Clone, Default)]
pub struct Unread(watch::Sender<usize>);

impl Unread {
    /// Counts a store until it has seen all objects. To be run in place of what fills it.
    ///
    /// A store wakes only the last of those that wait for it, and its controller is one of them. So nobody else may wait
    /// for it but this, which is polled together with the controller: whoever is woken, both go on.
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
            // A store without its writer belongs to a program that ends.
            store.wait_until_ready().await.ok();
            unread.send_modify(|stores| *stores -= 1);
        };
        join(filling, reading).map(|_| ()).boxed()
    }

    /// Waits until there are none.
    pub async fn none(&self) {
        let mut unread = self.0.subscribe();
        // It can not fail: what it hears from is here.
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
