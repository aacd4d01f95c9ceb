//! Bounds the load that open tabs put on the servers.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::failure::Failure;

const LIFETIME_MIN: Duration = Duration::from_secs(1);
const LIFETIME_MAX: Duration = Duration::from_secs(30);
/// A snapshot is kept this many times as long as it took to make.
const REST_FACTOR: u32 = 4;

pub type Snapshot = Result<Arc<Value>, Failure>;

/// The latest snapshot of one listing, and when it expires.
#[derive(Default)]
pub struct Cache(Mutex<Option<(Snapshot, Instant)>>);

impl Cache {
    /// Runs `load` unless the snapshot is fresh, and stamps its object with `at`, in Unix milliseconds.
    pub async fn get(&self, load: impl Future<Output = Result<Value, Failure>>) -> Snapshot {
        let mut kept = self.0.lock().await;
        if let Some((snapshot, expiry)) = &*kept
            && Instant::now() < *expiry
        {
            return snapshot.clone();
        }
        let began = Instant::now();
        let at = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let snapshot = load.await.map(|mut value| {
            value["at"] = json!(at.as_millis());
            Arc::new(value)
        });
        let lifetime = match &snapshot {
            Ok(_) => (began.elapsed() * REST_FACTOR).clamp(LIFETIME_MIN, LIFETIME_MAX),
            // Servers log each permissions violation.
            Err(Failure::Denied(_)) => LIFETIME_MAX,
            Err(_) => LIFETIME_MIN,
        };
        *kept = Some((snapshot.clone(), Instant::now() + lifetime));
        snapshot
    }
}
