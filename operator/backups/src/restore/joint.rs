//! Restores streams as one step, without losing a write: stages them all, freezes the live ones, saves the rest of those, and
//! commits.
//!
//! A commit covers one account in one cluster. All live streams are frozen before the first, so no restored stream can hand
//! a message to one that is yet to be replaced.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use client::joint;
use client::progress::say;
use client::snapshot::{self, Merge, Upload};
use futures::future::{join_all, try_join_all};
use serde_json::Value;

use super::live::{GOT_MESSAGES, is_used};
use super::plan::Step;
use super::{Restore, mqtt, uploads};
use crate::account::StreamInfo;
use crate::batches::BatchLimits;
use crate::replay;
use crate::safety::Live;

const UNCHANGED: &str = "the live streams are unchanged";
/// The live streams may be frozen for this long, plus [`FROZEN_PER_STREAM`] for each stream of the restore.
const FROZEN_MAX: Duration = Duration::from_secs(60);
const FROZEN_PER_STREAM: Duration = Duration::from_secs(1);
/// The streams that are frozen, or whose freeze is confirmed, at a time.
const CONCURRENT_FREEZES: usize = 32;

/// A stream that its server has received, and that serves nothing yet.
struct Staged<'s, 'a> {
    step: &'s Step<'a>,
    info: StreamInfo,
    /// Set if the live stream is to be merged into it.
    merge: Option<Merge>,
    /// The live stream before its freeze, if it needs a safety backup.
    saved: Option<StreamInfo>,
}

impl<'a> Restore<'a> {
    pub(super) async fn restore_jointly(
        &mut self,
        steps: &[&Step<'a>],
        adapt: &impl Fn(&mut Value),
    ) -> Result<()> {
        let id: u32 = rand::random();
        let outcome = tokio::select! {
            outcome = self.stage_and_commit(id, steps, adapt) => outcome,
            never = keep_renewing(steps) => never,
        };
        if outcome.is_err() {
            for group in commits(steps.iter().copied(), |step| step.commit_key()) {
                // If this fails too, the server discards them by itself.
                let discarding = joint::discard(&group[0].account.api, id, &group[0].stream.name);
                discarding.await.ok();
            }
        }
        outcome
    }

    async fn stage_and_commit(
        &mut self,
        id: u32,
        steps: &[&Step<'a>],
        adapt: &impl Fn(&mut Value),
    ) -> Result<()> {
        let repository = self.repository;
        let preparation = repository
            .interruption
            .cancels(self.stage_and_freeze(id, steps, adapt));
        let all = preparation.await.context(UNCHANGED)?;
        for staged in &all {
            if let Some(backup_id) = self.safety_backup_of(staged.step) {
                let text = format!("replacing it; restoring backup {backup_id} undoes that");
                say(&staged.step.label(), text);
            }
        }
        // A signal cancels no commit, because its outcome would be unknown.
        for group in commits(all.iter(), |staged| staged.step.commit_key()) {
            commit(id, group[0], group.len()).await?;
            for staged in group {
                snapshot::until_served(&staged.step.account.api, &staged.info).await;
                self.finish(staged.step, &staged.info).await;
            }
        }
        Ok(())
    }

    async fn stage_and_freeze<'s>(
        &mut self,
        id: u32,
        steps: &[&'s Step<'a>],
        adapt: &impl Fn(&mut Value),
    ) -> Result<Vec<Staged<'s, 'a>>> {
        let mut all = self.stage_all(id, steps, adapt).await?;
        self.save_arrivals(&mut all).await?;
        let limit = FROZEN_MAX + FROZEN_PER_STREAM * all.len() as u32;
        let frozen = tokio::time::timeout(limit, self.freeze_all(id, &mut all, adapt)).await;
        frozen
            .with_context(|| format!("the live streams would be frozen for over {limit:?}"))??;
        Ok(all)
    }

    /// Stages small streams concurrently. The result is in the order of `steps`.
    async fn stage_all<'s>(
        &self,
        id: u32,
        steps: &[&'s Step<'a>],
        adapt: &impl Fn(&mut Value),
    ) -> Result<Vec<Staged<'s, 'a>>> {
        let sizes = Vec::from_iter(steps.iter().map(|step| step.stream.stored_bytes()));
        let mut limits = BatchLimits::default();
        let mut all = Vec::new();
        while all.len() < steps.len() {
            let first = all.len();
            let end = first + limits.count(&sizes[first..]);
            let began = Instant::now();
            let mut stagings = Vec::new();
            for &step in &steps[first..end] {
                stagings.push(self.stage(id, step, adapt));
            }
            // A failure cancels no other staging, or that one could appear after the restore's streams are discarded.
            let outcomes = join_all(stagings).await;
            limits = BatchLimits::after(&sizes[first..end], began.elapsed());
            for (step, staged) in steps[first..end].iter().zip(outcomes) {
                all.push(staged.with_context(|| step.context())?);
            }
        }
        Ok(all)
    }

    async fn stage<'s>(
        &self,
        id: u32,
        step: &'s Step<'a>,
        adapt: &impl Fn(&mut Value),
    ) -> Result<Staged<'s, 'a>> {
        let name = &step.stream.name;
        let mut index = self.adapted_index(step, adapt).await?;
        let live = step.account.stream(name).await?;
        let mut merges = false;
        if let Some(live) = live.as_ref().filter(|it| is_used(it) && !step.approves(it)) {
            merges = mqtt::is_mergeable(step.account, live, step.started_ns).await?;
            ensure!(merges, GOT_MESSAGES);
            index.config.edit(|config| mqtt::place_beside(live, config));
        }
        let state = replay::state_of(&step.stream, &index, step.last_seq);
        let request = joint::request(id, index.config.json(), &state, live.as_ref());
        let upload = Upload::stage_jointly(&step.account.api, name, request).await?;
        let upload = step.send(self.repository, upload, &index).await?;
        let merge = merges.then(|| upload.merge());
        let info = upload.finish().await?;
        if let Some(merge) = &merge {
            merge.prepare().await?;
        }
        Ok(Staged {
            step,
            info,
            merge,
            saved: None,
        })
    }

    /// Saves what the live streams have received since the safety backup began, so that their freeze is short.
    async fn save_arrivals(&mut self, all: &mut [Staged<'_, 'a>]) -> Result<()> {
        let mut grown = Vec::new();
        for staged in all {
            let step = staged.step;
            if !self.needs_saving(step) {
                continue;
            }
            let live = step.account.api.stream(&step.stream.name).await?;
            let complete = uploads::check_complete(step, &live).await;
            complete.with_context(|| step.context())?;
            if self.saved_seq(step) != Some(live.state.last_seq) {
                grown.push(Live {
                    bytes: live.state.bytes,
                    ..step.as_live()
                });
            }
            staged.saved = Some(live);
        }
        self.safety.save(self.repository, &grown).await
    }

    /// Freezes the live streams, and makes sure that the safety backup has all of them.
    async fn freeze_all(
        &mut self,
        id: u32,
        all: &mut [Staged<'_, 'a>],
        adapt: &impl Fn(&mut Value),
    ) -> Result<()> {
        for staged in all.iter_mut() {
            let step = staged.step;
            // Devices can create MQTT's stream at any moment up to here. The backup is then staged again, for a merge.
            if mqtt::is_unapproved(step) && staged.merge.is_none() && freeze(staged).await.is_err()
            {
                let again = self.stage(id, step, adapt).await;
                *staged = again.with_context(|| step.context())?;
            }
        }
        for batch in all.chunks(CONCURRENT_FREEZES) {
            try_join_all(batch.iter().map(freeze)).await?;
        }
        // Consumers and the configuration can change without a new message, so this does not depend on one.
        let saved = Vec::from_iter(all.iter().filter(|it| it.saved.is_some()));
        let streams = Vec::from_iter(saved.iter().map(|it| it.step.as_live()));
        self.safety.save(self.repository, &streams).await?;
        for batch in saved.chunks(CONCURRENT_FREEZES) {
            let mut checks = Vec::new();
            for &staged in batch {
                checks.push(self.check_saved(staged));
            }
            try_join_all(checks).await?;
        }
        Ok(())
    }

    /// Fails unless the safety backup ends where the frozen stream does. It may have been read from a former leader.
    async fn check_saved(&self, staged: &Staged<'_, '_>) -> Result<()> {
        let last_seq = joint::freeze(&staged.step.account.api, &staged.info).await?;
        ensure!(
            self.saved_seq(staged.step) == Some(last_seq),
            "the safety backup of {} does not end at sequence {last_seq}; run the restore again",
            staged.step.label()
        );
        Ok(())
    }

    fn saved_seq(&self, step: &Step<'_>) -> Option<u64> {
        let saved = self.safety.stream(step.account, &step.stream.name)?;
        Some(saved.last_seq)
    }
}

/// Freezes the live stream, if there is one. Unless it was approved for replacement or is merged, it must be empty.
async fn freeze(staged: &Staged<'_, '_>) -> Result<()> {
    let step = staged.step;
    let api = &step.account.api;
    let freezing = async {
        let Some(live) = api.find_stream(&step.stream.name).await? else {
            return Ok(());
        };
        let is_approved = step.approves(&live);
        ensure!(
            is_approved || staged.merge.is_some() || !is_used(&live),
            GOT_MESSAGES
        );
        joint::approve(api, &staged.info, &live).await?;
        if is_used(&live) {
            let text =
                "freezing it; if this restore is killed, it accepts writes again within a minute";
            say(&step.label(), text);
        }
        let last_seq = joint::freeze(api, &staged.info).await?;
        if let Some(merge) = &staged.merge {
            let text = "adding the sessions and messages of the live stream; devices will have to reconnect";
            say(&step.label(), text);
            return merge.complete(last_seq).await;
        }
        ensure!(is_approved || last_seq == 0, GOT_MESSAGES);
        match &staged.saved {
            Some(before) => uploads::check_idle(step, before, last_seq),
            None => Ok(()),
        }
    };
    let outcome: Result<()> = freezing.await;
    outcome.with_context(|| step.context())
}

/// Commits the `count` streams that are staged together with `first`.
async fn commit(id: u32, first: &Staged<'_, '_>, count: usize) -> Result<()> {
    let api = &first.step.account.api;
    let name = first.info.name();
    let Err(error) = joint::commit(api, id, &first.info, count).await else {
        return Ok(());
    };
    // Its response may have been lost. After a discard, it cannot take effect any more.
    let settled = match joint::discard(api, id, name).await {
        Ok(()) => api.find_stream(name).await,
        Err(cause) => Err(cause),
    };
    let account = &first.step.account.name;
    match settled {
        Ok(Some(found)) if found.created == first.info.created => Ok(()),
        Ok(_) => Err(error.context(format!("account {account} is unchanged"))),
        Err(_) => Err(error.context(format!(
            "the server has not confirmed the restore of account {account}, whose streams may all be restored nevertheless"
        ))),
    }
}

/// Groups the items by the commit that covers them.
fn commits<T, K: Ord>(items: impl Iterator<Item = T>, key: impl Fn(&T) -> K) -> Vec<Vec<T>> {
    let mut groups = BTreeMap::<K, Vec<T>>::new();
    for item in items {
        groups.entry(key(&item)).or_default().push(item);
    }
    groups.into_values().collect()
}

async fn keep_renewing(steps: &[&Step<'_>]) -> ! {
    loop {
        tokio::time::sleep(joint::RENEWAL_INTERVAL).await;
        for step in steps {
            // A lost connection fails the restore's next request.
            joint::renew(&step.account.api, &step.stream.name)
                .await
                .ok();
        }
    }
}
