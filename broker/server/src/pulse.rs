//! Finds out that a server is gone although the connections to it stand: its machine lost its power,
//! the network is cut, the process hangs. One question per server and moment tells that for all
//! groups, whose own heartbeats can be rare.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use consensus::{BoxFuture, NodeId};
use parking_lot::Mutex;
use tokio::task::AbortHandle;
use tokio::time::Instant;

/// Time between an answer and the next question.
const EVERY: Duration = Duration::from_millis(300);
/// How long a server has to say nothing to pass for gone.
const SILENCE: Duration = Duration::from_millis(1200);

/// It may also take this many round trips, but never longer than the limit for those that were only measured.
const ROUND_TRIPS: u32 = 3;
const MEASURED_SILENCE_MAX: Duration = Duration::from_secs(5);

/// Asks a server for a sign of life within a time; false if none came.
pub type Ask = Arc<dyn Fn(Duration) -> BoxFuture<'static, bool> + Send + Sync>;
/// Is told when a server falls silent, and when it speaks again.
pub type Tell = Box<dyn Fn(bool) + Send + Sync>;

/// The servers there is a route to, and whether they answer.
#[derive(Default)]
pub struct Pulses {
    by_server: Mutex<BTreeMap<NodeId, Pulse>>,
    max_rtt: Duration,
}

struct Pulse {
    is_silent: Arc<AtomicBool>,
    task: AbortHandle,
}

impl Drop for Pulse {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Pulses {
    /// Servers are given time for round trips of `max_rtt`, or of what is measured if that is more.
    pub fn new(max_rtt: Duration) -> Self {
        Pulses {
            max_rtt,
            ..Pulses::default()
        }
    }

    /// Listens to a server that has just been connected.
    pub fn begin(&self, node: NodeId, ask: Ask, tell: Tell) {
        let is_silent = Arc::new(AtomicBool::new(false));
        let task = tokio::spawn(listen(ask, tell, is_silent.clone(), self.max_rtt)).abort_handle();
        self.by_server
            .lock()
            .insert(node, Pulse { is_silent, task });
    }

    /// The server has no route any more.
    pub fn end(&self, node: NodeId) {
        self.by_server.lock().remove(&node);
    }

    /// Nobody has to be listened to any more.
    pub fn end_all(&self) {
        self.by_server.lock().clear();
    }

    pub fn is_silent(&self, node: NodeId) -> bool {
        let pulses = self.by_server.lock();
        let pulse = pulses.get(&node);
        pulse.is_some_and(|pulse| pulse.is_silent.load(Ordering::Acquire))
    }
}

async fn listen(ask: Ask, tell: Tell, is_silent: Arc<AtomicBool>, max_rtt: Duration) {
    let mut heard = Instant::now();
    let mut rtt = Duration::ZERO;
    loop {
        tokio::time::sleep(EVERY).await;
        let limit = (rtt * ROUND_TRIPS)
            .clamp(SILENCE, MEASURED_SILENCE_MAX)
            .max(max_rtt * ROUND_TRIPS);
        let asked = Instant::now();
        if ask(limit).await {
            heard = Instant::now();
            rtt = (heard - asked).max(rtt / 2);
        }
        let silent = heard.elapsed() >= limit;
        if is_silent.swap(silent, Ordering::AcqRel) != silent {
            tell(!silent);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn silence_and_its_end_are_told_once() {
        let speaks = Arc::new(AtomicBool::new(true));
        let answers = speaks.clone();
        let ask: Ask = Arc::new(move |limit| {
            let speaks = answers.load(Ordering::Relaxed);
            Box::pin(async move {
                if !speaks {
                    tokio::time::sleep(limit).await;
                }
                speaks
            })
        });
        let (told, mut changes) = mpsc::unbounded_channel();
        let pulses = Pulses::default();
        let node = NodeId(2);
        let tell: Tell = Box::new(move |is_up| told.send(is_up).expect("the test listens"));
        pulses.begin(node, ask, tell);

        tokio::time::sleep(10 * SILENCE).await;
        assert!(!pulses.is_silent(node));
        assert!(changes.try_recv().is_err(), "nothing has changed");

        speaks.store(false, Ordering::Relaxed);
        let since = Instant::now();
        assert_eq!(changes.recv().await, Some(false));
        assert!(since.elapsed() <= SILENCE + 2 * EVERY);
        assert!(pulses.is_silent(node));
        tokio::time::sleep(10 * SILENCE).await;
        assert!(changes.try_recv().is_err(), "told once");

        speaks.store(true, Ordering::Relaxed);
        assert_eq!(changes.recv().await, Some(true));
        assert!(!pulses.is_silent(node));

        pulses.end(node);
        assert_eq!(changes.recv().await, None, "nobody listens any more");
    }
}
