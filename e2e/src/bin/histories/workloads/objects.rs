//! Objects that are replaced as clients of an object store do it: chunks, a rollup, and a purge of the former chunks.

use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use serde_json::json;

use super::{Driver, difference};
use crate::api::Stored;
use crate::catalog::{OBJECTS, subject};

/// Objects that exist at the same time.
const NAMES: u64 = 4;
const CHUNKS: u64 = 3;
/// Large enough to stay in the files of the WAL.
const CHUNK_BYTES: usize = 33_000;
const PAUSE: Duration = Duration::from_millis(500);

#[derive(Default)]
pub struct Objects {
    /// How many were put.
    count: Cell<u64>,
}

impl Objects {
    pub async fn produce(&self, driver: &Driver<'_>) {
        while driver.is_writing() {
            let number = self.count.get();
            for (part, (subject, payload)) in (0..).zip(messages(number)) {
                let mut headers = vec![("Nats-Msg-Id", format!("{number}.{part}"))];
                if part == CHUNKS {
                    headers.push(("Nats-Rollup", "sub".to_owned()));
                }
                driver
                    .retry(OBJECTS, async |it| {
                        it.publish(&subject, &headers, payload.clone()).await
                    })
                    .await;
            }
            if let Some(former) = number.checked_sub(NAMES) {
                let (call, body) = (
                    format!("STREAM.PURGE.{OBJECTS}"),
                    json!({"filter": chunk_subject(former)}),
                );
                driver
                    .retry(OBJECTS, async |it| it.call(&call, &body).await)
                    .await;
            }
            self.count.set(number + 1);
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Exactly the latest objects are stored.
    pub fn check(&self, stored: &[Stored]) -> Option<String> {
        let digest = |(subject, payload): (String, Bytes)| (subject, crc32fast::hash(&payload));
        let count = self.count.get();
        let expected = (count.saturating_sub(NAMES)..count).flat_map(messages);
        let found = stored
            .iter()
            .map(|it| (it.subject.clone(), it.payload.clone()));
        difference(expected.map(digest).collect(), found.map(digest).collect())
    }
}

fn chunk_subject(number: u64) -> String {
    subject(OBJECTS, format_args!("chunks.{number}"))
}

/// The subjects and payloads of an object's chunks, and then of its description.
fn messages(number: u64) -> Vec<(String, Bytes)> {
    let mut rng = StdRng::seed_from_u64(number);
    let chunks = (0..CHUNKS).map(|_| {
        let mut chunk = vec![0; CHUNK_BYTES];
        rng.fill_bytes(&mut chunk);
        (chunk_subject(number), chunk.into())
    });
    let name = subject(OBJECTS, format_args!("names.{}", number % NAMES));
    chunks.chain([(name, number.to_string().into())]).collect()
}
