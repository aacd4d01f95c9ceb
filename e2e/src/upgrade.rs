//! What the `upgrade-e2e` program and the `compatibility` tests share. `e2e/compatibility/upgrade/README.md` describes both.

pub mod archive_claim;
pub mod backlogs;
pub mod bridges;
pub mod complete_objects;
pub mod content;
pub mod dead_letters;
pub mod epochs;
pub mod fixture;
pub mod inventory;
pub mod lanes;
pub mod ledger;
pub mod lost_object;
pub mod message_ids;
pub mod mqtt;
pub mod mqtt_capture;
pub mod mqtt_pieces;
pub mod paged;
pub mod pending_parts;
pub mod rates;
mod release;
pub mod shared_archive;
pub mod stream_backup;
pub mod super_cluster;
pub mod surface;

use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use async_nats::Client;
use serde_json::{Value, json};

use crate::{Cluster, until};
pub use release::Release;

/// Covers what fixtures have in their files, but not all the zeros of a log segment.
const COMPARED_BYTES_MAX: u64 = 10 << 20;

/// Calls the JetStream API once; an error response is an `Err`.
pub async fn try_api(client: &Client, call: &str, body: &Value) -> Result<Value, String> {
    let body = if body.is_null() {
        String::new()
    } else {
        body.to_string()
    };
    let response = client.request(format!("$JS.API.{call}"), body.into()).await;
    let response = response.map_err(|error| error.to_string())?;
    let response: Value =
        serde_json::from_slice(&response.payload).map_err(|error| error.to_string())?;
    match response.get("error") {
        Some(error) => Err(error.to_string()),
        None => Ok(response),
    }
}

/// Calls the JetStream API until it succeeds.
pub async fn api(client: &Client, call: &str, body: Value) -> Value {
    until(call, async || try_api(client, call, &body).await).await
}

/// Makes `server` the leader of a stream.
pub async fn move_leader(client: &Client, stream: &str, server: &str) {
    until(&format!("{server} leads {stream}"), async || {
        let info = try_api(client, &format!("STREAM.INFO.{stream}"), &Value::Null).await?;
        if info["cluster"]["leader"] == server {
            return Ok(());
        }
        let placement = json!({"placement": {"preferred": server}});
        try_api(
            client,
            &format!("STREAM.LEADER.STEPDOWN.{stream}"),
            &placement,
        )
        .await?;
        Err(info["cluster"].to_string())
    })
    .await;
}

/// Waits until every running broker uses the highest feature level that it supports.
pub async fn level_is_raised(cluster: &Cluster) {
    for broker in cluster.brokers.iter().flatten() {
        until("the feature level is raised", async || {
            let supported = broker.metric("weir_feature_level_supported").await;
            let level = broker.metric("weir_feature_level").await;
            level
                .filter(|_| level == supported)
                .ok_or((level, supported))
        })
        .await;
    }
}

/// The length and checksum of each file below `dir`.
pub fn checksums(dir: &Path) -> BTreeMap<PathBuf, (u64, u32)> {
    let checksum = |path: PathBuf| {
        let file = std::fs::File::open(&path).expect("the file can be read");
        let mut content = Vec::new();
        let length = file.metadata().expect("the file can be read").len();
        file.take(COMPARED_BYTES_MAX)
            .read_to_end(&mut content)
            .expect("the file can be read");
        (path, (length, crc32fast::hash(&content)))
    };
    files(dir, "").into_iter().map(checksum).collect()
}

/// The files below `dir` whose paths end with `suffix`, sorted.
pub fn files(dir: &Path, suffix: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.is_dir() {
            found.extend(files(&path, suffix));
        } else if path.to_string_lossy().ends_with(suffix) {
            found.push(path);
        }
    }
    found.sort();
    found
}
