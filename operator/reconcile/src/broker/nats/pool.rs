//! A connection pool with one connection for each caller. Idle connections are closed.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::broker::RequestError;

/// Beyond this many connections to one cluster, the least recently used one is closed. Each account needs one.
const MAX_CONNECTIONS: usize = 512;
/// Longer than the interval at which an account is reconciled.
const IDLE_AFTER: Duration = Duration::from_secs(300);
/// For this long after a failed connection attempt, callers get its error without a new attempt.
const FAILURE_BACKOFF: Duration = Duration::from_secs(2);

/// Why a connection was not established.
#[derive(Clone)]
pub(super) struct Failure {
    pub(super) error: RequestError,
    /// The servers did not respond, which would cost every other caller the same wait.
    pub(super) is_timeout: bool,
}

/// Connections by the ID of their caller.
pub(super) struct Pool<Client> {
    slots: Mutex<HashMap<String, Slot<Client>>>,
    /// The last timeout, and its time.
    timeout: Mutex<Option<(RequestError, Instant)>>,
    /// While the servers are unresponsive, only the holder of this lock tries to connect.
    probe: tokio::sync::Mutex<()>,
}

struct Slot<Client> {
    /// Held while connecting, so that other requests of the caller wait for the outcome.
    state: Arc<tokio::sync::Mutex<State<Client>>>,
    used: Instant,
}

enum State<Client> {
    Empty,
    Connected(Client),
    Failed { error: RequestError, at: Instant },
}

impl<Client> Default for Pool<Client> {
    fn default() -> Pool<Client> {
        Pool {
            slots: Mutex::default(),
            timeout: Mutex::default(),
            probe: tokio::sync::Mutex::default(),
        }
    }
}

impl<Client: Clone> Pool<Client> {
    /// The caller's connection. One that is missing or no longer `is_open` is replaced.
    pub(super) async fn get(
        &self,
        id: &str,
        is_open: impl Fn(&Client) -> bool,
        connect: impl Future<Output = Result<Client, Failure>>,
    ) -> Result<Client, RequestError> {
        let state = self.state(id);
        let mut state = state.lock().await;
        match &*state {
            State::Connected(client) if is_open(client) => return Ok(client.clone()),
            State::Failed { error, at } if at.elapsed() < FAILURE_BACKOFF => {
                return Err(error.clone());
            }
            _ => *state = State::Empty,
        }
        let timeout = self.timeout.lock().clone();
        let _probe = match timeout {
            Some((error, at)) if at.elapsed() < FAILURE_BACKOFF => return Err(error),
            Some((error, _)) => Some(self.probe.try_lock().map_err(|_| error)?),
            None => None,
        };
        let outcome = connect.await;
        let timeout = outcome.as_ref().err().filter(|failure| failure.is_timeout);
        *self.timeout.lock() = timeout.map(|failure| (failure.error.clone(), Instant::now()));
        let outcome = outcome.map_err(|failure| failure.error);
        *state = match &outcome {
            Ok(client) => State::Connected(client.clone()),
            Err(error) => State::Failed {
                error: error.clone(),
                at: Instant::now(),
            },
        };
        outcome
    }

    /// Whether the last attempt to connect timed out.
    pub(super) fn is_silent(&self) -> bool {
        self.timeout.lock().is_some()
    }

    pub(super) fn remove(&self, id: &str) {
        self.slots.lock().remove(id);
    }

    fn state(&self, id: &str) -> Arc<tokio::sync::Mutex<State<Client>>> {
        let now = Instant::now();
        let mut slots = self.slots.lock();
        slots.retain(|_, slot| now.duration_since(slot.used) < IDLE_AFTER);
        if slots.len() >= MAX_CONNECTIONS && !slots.contains_key(id) {
            let oldest = slots.iter().min_by_key(|(_, slot)| slot.used);
            let oldest = oldest.map(|(id, _)| id.clone());
            oldest.and_then(|oldest| slots.remove(&oldest));
        }
        let slot = slots.entry(id.to_owned()).or_insert_with(|| Slot {
            state: Arc::new(tokio::sync::Mutex::new(State::Empty)),
            used: now,
        });
        slot.used = now;
        Arc::clone(&slot.state)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    fn failure(is_timeout: bool) -> Failure {
        Failure {
            error: RequestError::NotReachable(String::new()),
            is_timeout,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn silent_servers_cost_one_caller_its_timeout_and_a_refusal_concerns_only_its_caller() {
        let pool: Pool<()> = Pool::default();
        let attempts = AtomicUsize::new(0);
        let get = async |id: usize, outcome: Result<(), Failure>| {
            let connect = async {
                attempts.fetch_add(1, Ordering::Relaxed);
                tokio::time::sleep(Duration::from_secs(5)).await;
                outcome
            };
            pool.get(&id.to_string(), |_| true, connect).await.is_ok()
        };
        assert!(!get(0, Err(failure(false))).await && get(1, Ok(())).await);
        assert!(!get(2, Err(failure(true))).await && !get(3, Ok(())).await && pool.is_silent());
        assert!(get(1, Ok(())).await, "an open connection stays in use");
        tokio::time::advance(FAILURE_BACKOFF).await;
        futures::future::join_all((4..100).map(|id| get(id, Err(failure(true))))).await;
        assert_eq!(attempts.load(Ordering::Relaxed), 4);
        tokio::time::advance(FAILURE_BACKOFF).await;
        assert!(get(3, Ok(())).await && !pool.is_silent());
    }

    #[tokio::test(start_paused = true)]
    async fn connections_are_shared_bounded_and_closed_when_unused() {
        let pool: Pool<Arc<()>> = Pool::default();
        let made = AtomicUsize::new(0);
        let get = async |id: String| {
            let connect = async {
                made.fetch_add(1, Ordering::Relaxed);
                Ok(Arc::new(()))
            };
            pool.get(&id, |_| true, connect).await.expect("it connects")
        };
        let first = get("a".to_owned()).await;
        get("a".to_owned()).await;
        assert_eq!(made.load(Ordering::Relaxed), 1);
        for number in 0..MAX_CONNECTIONS {
            tokio::time::advance(Duration::from_millis(1)).await;
            get(number.to_string()).await;
        }
        assert_eq!(Arc::strong_count(&first), 1, "the oldest is closed");
        assert_eq!(pool.slots.lock().len(), MAX_CONNECTIONS);
        tokio::time::advance(IDLE_AFTER).await;
        get("b".to_owned()).await;
        assert_eq!(pool.slots.lock().len(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_recent_failure_is_returned_without_a_new_attempt() {
        let pool: Pool<()> = Pool::default();
        let made = AtomicUsize::new(0);
        let get = async || {
            let connect = async {
                made.fetch_add(1, Ordering::Relaxed);
                Err(failure(false))
            };
            pool.get("a", |_| true, connect)
                .await
                .expect_err("it fails")
        };
        get().await;
        get().await;
        assert_eq!(made.load(Ordering::Relaxed), 1);
        tokio::time::advance(FAILURE_BACKOFF).await;
        get().await;
        assert_eq!(made.load(Ordering::Relaxed), 2);
    }
}
