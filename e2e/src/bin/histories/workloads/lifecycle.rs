//! A stream and a consumer that are created, used and deleted under the same names. Nothing of them may come back.

use std::time::{Duration, Instant};

use serde_json::json;

use super::Driver;
use crate::api::Failure;
use crate::catalog::REPLICAS;

const CREATION: &str = "stream creation";
const DELETION: &str = "stream deletion";
const PAUSE: Duration = Duration::from_millis(500);
const NOT_FOUND: u64 = 10059;

pub async fn produce(driver: &Driver<'_>) {
    driver.journal.expect(CREATION);
    let mut generation = 0;
    while driver.is_writing() {
        tokio::time::sleep(PAUSE).await;
        if driver.is_creation_paused.get() {
            continue;
        }
        let name = format!("TEMPORARY{generation}");
        let used = create_and_use(driver, &name).await;
        let used = used.inspect_err(|failure| driver.journal.failed(CREATION, failure));
        let deletions = delete(driver, &name).await;
        // A request without an answer may still take effect, so its name is not used again.
        if used.is_err() || deletions > 1 {
            generation += 1;
        }
    }
}

async fn create_and_use(driver: &Driver<'_>, name: &str) -> Result<(), Failure> {
    let (api, began) = (driver.api, Instant::now());
    let stream = json!({"name": name, "num_replicas": REPLICAS});
    let consumer =
        json!({"stream_name": name, "config": {"durable_name": "c", "ack_policy": "explicit"}});
    api.any()
        .call(&format!("STREAM.CREATE.{name}"), &stream)
        .await?;
    for expected in 1..=2 {
        let sequence = api.any().publish(name, &[], "".into()).await?;
        let created = api
            .any()
            .call(&format!("CONSUMER.CREATE.{name}.c"), &consumer)
            .await?;
        if sequence != expected || created["delivered"]["consumer_seq"] != 0 {
            driver.journal.violation(format!(
                "message {expected} of the new stream {name} has sequence {sequence}; its new consumer is {created}"
            ));
        }
        driver.journal.served(CREATION, began);
        api.any()
            .pull(name, "c", &json!({"batch": 1, "no_wait": true}))
            .await;
        api.any().get(&format!("CONSUMER.DELETE.{name}.c")).await?;
    }
    Ok(())
}

/// Returns how many requests it took.
async fn delete(driver: &Driver<'_>, name: &str) -> usize {
    let (call, mut requests) = (format!("STREAM.DELETE.{name}"), 0);
    let deleted = driver.retry(DELETION, async |connection| {
        requests += 1;
        match connection.get(&call).await {
            Err(failure) if failure.code != Some(NOT_FOUND) => Err(failure),
            _ => Ok(()),
        }
    });
    deleted.await;
    requests
}
