//! Detects that a server is gone although its connections are still open: it lost power, is cut off, or hangs.
//! One probe per server covers all Raft groups, so their own heartbeats can be rare.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use consensus::{BoxFuture, NodeId};
use parking_lot::Mutex;
use tokio::task::AbortHandle;
use tokio::time::Instant;

/// Time between a response and the next probe.
const PROBE_INTERVAL: Duration = Duration::from_millis(300);
/// A server that answers no probe for this long is suspected.
const TIMEOUT_MIN: Duration = Duration::from_millis(1200);

/// The timeout is at least this many round trips. Measured round trips raise it only up to the limit below.
const ROUND_TRIPS: u32 = 3;
const MEASURED_TIMEOUT_MAX: Duration = Duration::from_secs(5);

/// Probes a server with a timeout. False if it did not answer.
pub type Probe = Arc<dyn Fn(Duration) -> BoxFuture<'static, bool> + Send + Sync>;
/// Called with false when a server becomes suspected, and with true when it answers again.
pub type OnChange = Box<dyn Fn(bool) + Send + Sync>;

/// Probes every server that has a route to this one.
#[derive(Default)]
pub struct FailureDetector {
    by_server: Mutex<BTreeMap<NodeId, Watched>>,
    max_rtt: Duration,
}

struct Watched {
    is_suspected: Arc<AtomicBool>,
    task: AbortHandle,
}

impl Drop for Watched {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl FailureDetector {
    /// Allows for round trips of `max_rtt`, or for the measured ones if they are longer.
    pub fn new(max_rtt: Duration) -> Self {
        FailureDetector {
            max_rtt,
            ..FailureDetector::default()
        }
    }

    /// Starts probing a server that has just connected.
    pub fn watch(&self, node: NodeId, probe: Probe, on_change: OnChange) {
        let is_suspected = Arc::new(AtomicBool::new(false));
        let task = task_cpu::spawn(
            "peer",
            probe_loop(probe, on_change, is_suspected.clone(), self.max_rtt),
        )
        .abort_handle();
        self.by_server
            .lock()
            .insert(node, Watched { is_suspected, task });
    }

    pub fn unwatch(&self, node: NodeId) {
        self.by_server.lock().remove(&node);
    }

    pub fn unwatch_all(&self) {
        self.by_server.lock().clear();
    }

    pub fn is_suspected(&self, node: NodeId) -> bool {
        let by_server = self.by_server.lock();
        let watched = by_server.get(&node);
        watched.is_some_and(|watched| watched.is_suspected.load(Ordering::Acquire))
    }
}

async fn probe_loop(
    probe: Probe,
    on_change: OnChange,
    is_suspected: Arc<AtomicBool>,
    max_rtt: Duration,
) {
    let mut last_response = Instant::now();
    let mut rtt = Duration::ZERO;
    loop {
        tokio::time::sleep(PROBE_INTERVAL).await;
        let limit = (rtt * ROUND_TRIPS)
            .clamp(TIMEOUT_MIN, MEASURED_TIMEOUT_MAX)
            .max(max_rtt * ROUND_TRIPS);
        let sent = Instant::now();
        if probe(limit).await {
            last_response = Instant::now();
            rtt = (last_response - sent).max(rtt / 2);
        }
        let suspected = last_response.elapsed() >= limit;
        if is_suspected.swap(suspected, Ordering::AcqRel) != suspected {
            on_change(!suspected);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn suspicion_and_recovery_are_each_reported_once() {
        let is_responsive = Arc::new(AtomicBool::new(true));
        let probed = is_responsive.clone();
        let probe: Probe = Arc::new(move |limit| {
            let is_responsive = probed.load(Ordering::Relaxed);
            Box::pin(async move {
                if !is_responsive {
                    tokio::time::sleep(limit).await;
                }
                is_responsive
            })
        });
        let (sender, mut changes) = mpsc::unbounded_channel();
        let detector = FailureDetector::default();
        let node = NodeId(2);
        let on_change: OnChange =
            Box::new(move |is_up| sender.send(is_up).expect("the receiver is open"));
        detector.watch(node, probe, on_change);

        tokio::time::sleep(10 * TIMEOUT_MIN).await;
        assert!(!detector.is_suspected(node));
        assert!(changes.try_recv().is_err(), "nothing has changed");

        is_responsive.store(false, Ordering::Relaxed);
        let since = Instant::now();
        assert_eq!(changes.recv().await, Some(false));
        assert!(since.elapsed() <= TIMEOUT_MIN + 2 * PROBE_INTERVAL);
        assert!(detector.is_suspected(node));
        tokio::time::sleep(10 * TIMEOUT_MIN).await;
        assert!(changes.try_recv().is_err(), "reported once");

        is_responsive.store(true, Ordering::Relaxed);
        assert_eq!(changes.recv().await, Some(true));
        assert!(!detector.is_suspected(node));

        detector.unwatch(node);
        assert_eq!(changes.recv().await, None, "the callback is dropped");
    }
}
