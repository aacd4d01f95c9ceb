//! Which servers a leadership may be handed to.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::NodeId;

/// Servers that are gone or about to stop; shared by all groups of this server.
#[derive(Clone, Default)]
pub(crate) struct Reachable(Arc<Inner>);

#[derive(Default)]
struct Inner {
    /// With whether their processes have ended.
    out_of_reach: Mutex<BTreeMap<NodeId, bool>>,
    changed: Notify,
}

impl Reachable {
    pub(crate) fn set(&self, node: NodeId, is_reachable: bool) {
        let mut out_of_reach = self.0.out_of_reach.lock();
        if is_reachable {
            out_of_reach.remove(&node);
        } else {
            out_of_reach.entry(node).or_insert(false);
        }
        drop(out_of_reach);
        self.0.changed.notify_waiters();
    }

    /// The process of a server has ended. One that is reachable again is another.
    pub(crate) fn end(&self, node: NodeId) {
        self.0.out_of_reach.lock().insert(node, true);
        self.0.changed.notify_waiters();
    }

    pub(crate) fn is(&self, node: NodeId) -> bool {
        !self.0.out_of_reach.lock().contains_key(&node)
    }

    /// Returns once a server is out of reach.
    pub(crate) async fn lost(&self, node: NodeId) {
        self.until(|| !self.is(node)).await;
    }

    pub(crate) fn has_ended(&self, node: NodeId) -> bool {
        self.0.out_of_reach.lock().get(&node) == Some(&true)
    }

    /// Returns once something is so that depends on which servers are within reach.
    pub(crate) async fn until(&self, is_so: impl Fn() -> bool) {
        loop {
            let changed = self.0.changed.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();
            if is_so() {
                return;
            }
            changed.await;
        }
    }
}
