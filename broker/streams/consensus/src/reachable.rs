//! Which servers a leadership may be handed to.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::NodeId;

/// Why a server that is running cannot store entries, or not in time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DiskFault {
    /// An operation does not return.
    Hung,
    /// Only the reserve for votes and deletions is left.
    Full,
    /// Writes, or many reads, return errors.
    Failing,
    /// It works, but far more slowly than most others.
    Slow,
}

impl DiskFault {
    /// Whether the server cannot even store votes and deletions.
    pub fn is_stuck(self) -> bool {
        matches!(self, DiskFault::Hung | DiskFault::Failing)
    }

    pub fn prevents_storing(self) -> bool {
        self != DiskFault::Slow
    }
}

/// Servers that are gone or about to stop, or whose disks do not work; shared by all groups of this server.
#[derive(Clone, Default)]
pub(crate) struct Reachable(Arc<Inner>);

#[derive(Default)]
struct Inner {
    /// The unreachable servers, each with whether its process has exited.
    out_of_reach: Mutex<BTreeMap<NodeId, bool>>,
    changed: Notify,
    faults: Mutex<BTreeMap<NodeId, DiskFault>>,
    /// Lets proposals check for faults without taking the lock.
    has_faults: AtomicBool,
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

    /// Records that a server's process has exited. If the server becomes reachable again, it is a new process.
    pub(crate) fn end(&self, node: NodeId) {
        self.0.out_of_reach.lock().insert(node, true);
        self.0.changed.notify_waiters();
    }

    pub(crate) fn is(&self, node: NodeId) -> bool {
        !self.0.out_of_reach.lock().contains_key(&node)
    }

    pub(crate) fn set_fault(&self, node: NodeId, fault: Option<DiskFault>) {
        let mut faults = self.0.faults.lock();
        faults.remove(&node);
        faults.extend(fault.map(|fault| (node, fault)));
        self.0
            .has_faults
            .store(!faults.is_empty(), Ordering::Relaxed);
    }

    pub(crate) fn has_faults(&self) -> bool {
        self.0.has_faults.load(Ordering::Relaxed)
    }

    pub(crate) fn fault(&self, node: NodeId) -> Option<DiskFault> {
        self.has_faults()
            .then(|| self.0.faults.lock().get(&node).copied())?
    }

    /// Returns once a server is out of reach.
    pub(crate) async fn lost(&self, node: NodeId) {
        self.until(|| !self.is(node)).await;
    }

    pub(crate) fn has_ended(&self, node: NodeId) -> bool {
        self.0.out_of_reach.lock().get(&node) == Some(&true)
    }

    /// Waits until a condition holds, checking it whenever reachability changes.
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
