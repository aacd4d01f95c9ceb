//! Restores MQTT's state although devices have reconnected, which creates its stream anew. The server merges the live stream
//! into the staged backup, so neither loses a session or a message.

use anyhow::{Context as _, Result};
use client::progress::say;
use client::{freeze, snapshot};
use jetstream_api::keys::RESTORED_FROM;
use jetstream_api::timestamp::Timestamp;
use serde_json::Value;

use super::Restore;
use super::live::is_used;
use super::plan::Step;
use super::swap::UNCHANGED;
use crate::Account;
use crate::account::StreamInfo;
use crate::format::Index;
use crate::order::MQTT_JOURNAL;

/// The subject of the records that brokers write below feature level 6, which cannot be merged.
const LEGACY_RECORDS: &str = "$MQTT.state";

/// Whether devices have created this stream since the backup began at `started_ns`. Then the two have no message in common.
pub(super) async fn is_mergeable(
    account: &Account,
    live: &StreamInfo,
    started_ns: i64,
) -> Result<bool> {
    let is_new = live.name() == MQTT_JOURNAL
        && is_used(live)
        && live.subjects().any(|it| it == LEGACY_RECORDS)
        && !live.config.metadata.contains_key(RESTORED_FROM)
        && Timestamp::parse(&live.created).is_some_and(|it| it.0 > started_ns);
    if !is_new {
        return Ok(false);
    }
    let legacy = account.api.first_matching(MQTT_JOURNAL, LEGACY_RECORDS, 1);
    Ok(legacy.await?.is_none())
}

/// Marks MQTT's stream as restored, so that a later restore does not merge the same messages into it again.
pub(super) fn mark(step: &Step<'_>, config: &mut Value) {
    if step.stream.name == MQTT_JOURNAL {
        config["metadata"][RESTORED_FROM] = step.backup_id.as_str().into();
    }
}

impl Restore<'_> {
    /// Merges the backup with the live stream. `None` if there is none that [can be merged](is_mergeable).
    pub(super) async fn merge_mqtt(
        &self,
        step: &Step<'_>,
        index: &mut Index,
    ) -> Result<Option<StreamInfo>> {
        if step.stream.name != MQTT_JOURNAL {
            return Ok(None);
        }
        let Some(live) = step.account.stream(MQTT_JOURNAL).await? else {
            return Ok(None);
        };
        if !is_mergeable(step.account, &live, step.started_ns).await? {
            return Ok(None);
        }
        // The backup is then staged on the live stream's servers, where its leader can read that.
        index.config.edit(|config| {
            config["num_replicas"] = live.config.json()["num_replicas"].clone();
            config["placement"] = live.config.json()["placement"].clone();
        });
        let api = &step.account.api;
        let interruption = &self.repository.interruption;
        let staging = async {
            let upload = self.upload_beside(step, index, &live).await?;
            let upload = upload.context("the server cannot receive a backup beside it")?;
            let merge = upload.merge();
            Ok((upload.finish().await?, merge))
        };
        let (staged, merge) = interruption.cancels(staging).await.context(UNCHANGED)?;
        let merging = async {
            merge.prepare().await?;
            say(
                &step.label(),
                "adding the sessions and messages of the live stream; devices will have to reconnect",
            );
            merge.complete(freeze::begin(api, &staged).await?).await
        };
        let mut outcome = interruption.cancels(merging).await.context(UNCHANGED);
        if outcome.is_ok() {
            outcome = snapshot::replace(api, &staged).await;
        }
        if outcome.is_err() {
            // If this fails too, the server ends the freeze by itself.
            freeze::cancel(api, &staged).await.ok();
        }
        outcome.map(|()| Some(staged))
    }
}
