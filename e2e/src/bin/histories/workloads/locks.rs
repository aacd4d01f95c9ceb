//! A lock that is a key with a TTL. Nobody may take it again before the TTL has passed.

use std::time::{Duration, Instant};

use super::Driver;
use crate::catalog::{LOCKS, subject};

const TTL: Duration = Duration::from_secs(1);
/// What the brokers' clocks and this one may disagree by.
const TOLERANCE: Duration = Duration::from_millis(20);
const PAUSE: Duration = Duration::from_millis(200);
/// The errors for a key that exists.
const HELD: [u64; 2] = [10071, 10164];

pub async fn produce(driver: &Driver<'_>) {
    let key = subject(LOCKS, "key");
    let headers = [
        ("Nats-Expected-Last-Subject-Sequence", "0".to_owned()),
        ("Nats-TTL", format!("{}s", TTL.as_secs())),
    ];
    let mut last_asked: Option<Instant> = None;
    while driver.is_writing() {
        let taken = driver.retry(LOCKS, async |connection| {
            let asked = Instant::now();
            match connection.publish(&key, &headers, "".into()).await {
                Ok(_) => Ok(Some(asked)),
                Err(failure) if failure.code.is_some_and(|code| HELD.contains(&code)) => Ok(None),
                Err(failure) => Err(failure),
            }
        });
        if let Some(asked) = taken.await
            && let Some(held) = last_asked.replace(asked).map(|former| former.elapsed())
            && held + TOLERANCE < TTL
        {
            let violation = format!("a lock was taken again {held:?} after it was asked for");
            driver.journal.violation(violation);
        }
        tokio::time::sleep(PAUSE).await;
    }
}
