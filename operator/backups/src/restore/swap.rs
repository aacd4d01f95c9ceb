//! Replaces a live stream without losing a write: stages the backup beside it, freezes it, saves the rest of it, and swaps.

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use client::progress::say;
use client::snapshot::{self, Upload};
use client::{code, codes, freeze};

use super::Restore;
use super::live::{GOT_MESSAGES, is_used};
use super::plan::Step;
use super::uploads;
use crate::account::StreamInfo;
use crate::format::Index;
use crate::replay;

pub(super) const UNCHANGED: &str = "the live stream is unchanged";
const NO_CAPACITY: &str = "the live stream is unchanged, and the brokers must hold both it and its replacement; add capacity, or delete the stream and restore it then";
const CANNOT_FREEZE: &str = "the server cannot freeze the stream, so messages that arrive after its safety backup would be lost. Upgrade all brokers and let their feature level rise; or stop the stream's publishers, back it up, and use --no-safety-backup or skipSafetyBackup";

impl Restore<'_> {
    /// Fails if a stream needs a safety backup, and its server could not keep that complete.
    pub(super) async fn check_freezing(&self) -> Result<()> {
        for step in &self.steps {
            if self.needs_saving(step)
                && let Some(live) = &step.existing
                && let Some(refusal) = freeze::refusal(&step.account.api, live).await?
            {
                let label = step.label();
                bail!(
                    "{}: stream {label}: {CANNOT_FREEZE} ({refusal:#})",
                    self.unchanged()
                );
            }
        }
        Ok(())
    }

    /// Replaces a stream that was approved for that, or is empty. `None` if the server cannot, and the stream may be
    /// deleted instead, because it is empty or the user has waived its safety backup.
    pub(super) async fn replace(
        &mut self,
        step: &Step<'_>,
        index: &Index,
        live: &StreamInfo,
    ) -> Result<Option<StreamInfo>> {
        let api = &step.account.api;
        let repository = self.repository;
        let interruption = &repository.interruption;
        let is_approved = step.approves(live);
        let is_saved = is_approved && self.needs_saving(step);
        if !is_approved && freeze::refusal(api, live).await?.is_some() {
            return Ok(None);
        }
        let staging = interruption.cancels(self.stage(step, index, live));
        let staged = match staging.await {
            Ok(Some(staged)) => staged,
            Ok(None) if is_saved => return Err(anyhow!(CANNOT_FREEZE).context(UNCHANGED)),
            Ok(None) => return Ok(None),
            Err(error) if !lacks_capacity(&error) => return Err(error.context(UNCHANGED)),
            Err(error) if is_used(live) => return Err(error.context(NO_CAPACITY)),
            Err(_) => return Ok(None),
        };
        let swapped: Result<()> = async {
            if is_saved || !is_approved {
                let frozen = interruption.cancels(self.freeze(step, live, &staged, is_saved));
                frozen.await.context(UNCHANGED)?;
            }
            if let Some(id) = self.safety_backup_of(step) {
                say(
                    &step.label(),
                    format_args!("replacing it; restoring backup {id} undoes that"),
                );
            }
            snapshot::replace(api, &staged).await
        }
        .await;
        if let Err(error) = swapped {
            // If this fails too, the server ends the freeze by itself.
            freeze::cancel(api, &staged).await.ok();
            return Err(error);
        }
        Ok(Some(staged))
    }

    /// Restores the backup beside the live stream. `None` if the server cannot do that.
    async fn stage(
        &self,
        step: &Step<'_>,
        index: &Index,
        live: &StreamInfo,
    ) -> Result<Option<StreamInfo>> {
        match self.upload_beside(step, index, live).await? {
            Some(upload) => upload.finish().await.map(Some),
            None => Ok(None),
        }
    }

    /// Like [`Restore::stage`], but leaves the upload unfinished.
    pub(super) async fn upload_beside(
        &self,
        step: &Step<'_>,
        index: &Index,
        live: &StreamInfo,
    ) -> Result<Option<Upload>> {
        let api = &step.account.api;
        let stream = &step.stream;
        let size = replay::size_of(stream, index, step.last_seq);
        let config = index.config.json();
        let upload = Upload::stage(api, &stream.name, config, &size, &live.created).await?;
        let Some(upload) = upload else {
            return Ok(None);
        };
        let sent = replay::send(
            self.repository,
            upload,
            stream,
            index,
            step.last_seq,
            step.chunk_bytes,
        );
        sent.await.map(Some)
    }

    /// Freezes the live stream, and makes sure that the safety backup has all of it. Unless it `is_saved`, it must be empty.
    async fn freeze(
        &mut self,
        step: &Step<'_>,
        live: &StreamInfo,
        staged: &StreamInfo,
        is_saved: bool,
    ) -> Result<()> {
        let api = &step.account.api;
        if !is_saved {
            ensure!(freeze::begin(api, staged).await? == 0, GOT_MESSAGES);
            return Ok(());
        }
        uploads::check_complete(step, live).await?;
        // Save what arrived during the upload first, so that the freeze is short.
        self.save_live(step).await?;
        say(
            &step.label(),
            "freezing it; if this restore is killed, it accepts writes again within a minute",
        );
        uploads::check_idle(step, live, freeze::begin(api, staged).await?)?;
        // Consumers and the configuration can change without a new message, so this does not depend on one.
        self.save(step).await?;
        // The backup may have been read from a former leader.
        let last_seq = freeze::begin(api, staged).await?;
        ensure!(
            self.saved_seq(step) == Some(last_seq),
            "its safety backup does not end at sequence {last_seq}; run the restore again"
        );
        Ok(())
    }

    /// Updates the safety backup, if the live stream has stored messages since.
    async fn save_live(&mut self, step: &Step<'_>) -> Result<()> {
        let live = step.account.api.stream(&step.stream.name).await?;
        if self.saved_seq(step) == Some(live.state.last_seq) {
            return Ok(());
        }
        self.save(step).await
    }

    async fn save(&mut self, step: &Step<'_>) -> Result<()> {
        let streams = [(step.account, &step.stream)];
        self.safety.save(self.repository, &streams).await
    }

    fn saved_seq(&self, step: &Step<'_>) -> Option<u64> {
        let saved = self.safety.stream(step.account, &step.stream.name)?;
        Some(saved.last_seq)
    }
}

fn lacks_capacity(error: &anyhow::Error) -> bool {
    matches!(
        code(error),
        Some(codes::INSUFFICIENT_MEMORY | codes::INSUFFICIENT_STORAGE | codes::NO_SUITABLE_PEERS)
    )
}
