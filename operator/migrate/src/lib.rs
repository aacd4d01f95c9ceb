//! Moves one account's JetStream data from a running NATS system to another: the work of `weir migrate`.
//!
//! `plan` decides how each stream moves, and `config` what its configuration is at each step; neither does I/O. `live` and
//! `backup` copy a stream, `verify` compares the copy, and `cutover` switches over or undoes that. `derived` has
//! the additional steps for streams that mirror or source others. `placeholder` keeps clients from reopening the source,
//! and `redirect` leads them to the target.
//!
//! All state is in the metadata of the streams (see `config`), so any run can continue where another stopped. No request to
//! the source deletes a message, or one of the user's streams or durable consumers. Start at [`Migration`].

mod backup;
mod config;
mod consumers;
mod cutover;
mod derived;
mod duplicates;
mod live;
mod outcome;
mod payload;
mod placeholder;
mod plan;
mod reader;
mod redirect;
pub mod redrive;
mod repeats;
mod survey;
mod verify;

use anyhow::{Context as _, Result, ensure};
use client::Endpoint;
use client::progress::say;

pub use plan::{Choices, MissingMappings, Plan};

use plan::{Method, Step};
use survey::{Link, Survey};

/// The domain under which the target reaches a source that has none of its own, through a subject mapping.
const MAPPED_DOMAIN: &str = "old";

pub struct Migration {
    pub source: Endpoint,
    pub target: Endpoint,
    pub choices: Choices,
}

impl Migration {
    /// Looks at both systems and changes neither.
    pub async fn plan(&self) -> Result<Plan> {
        plan::plan(&Survey::take(self).await?, &self.choices)
    }

    /// Mirrors the streams that move live, and verifies them. They keep following the source afterwards.
    pub async fn copy(&self, plan: &Plan) -> Result<()> {
        plan.check_unblocked()?;
        payload::check(self, plan).await?;
        let live = || plan.steps.iter().filter(|step| step.method == Method::Live);
        for step in live() {
            let started = live::start(self, &step.name, &plan.link).await;
            started.with_context(|| format!("cannot mirror {}", step.name))?;
        }
        for step in live() {
            let copied = live::copy(self, &step.name).await;
            copied.with_context(|| format!("cannot copy {}", step.name))?;
        }
        Ok(())
    }

    /// Copies and verifies each stream, and moves its subjects and consumers to the target. Stops at the first failure.
    pub async fn cut_over(&self, plan: &Plan) -> Result<()> {
        plan.check_unblocked()?;
        let chunk_bytes = payload::check(self, plan).await?;
        for step in plan.steps.iter().filter(|step| step.method == Method::Live) {
            let started = live::start(self, &step.name, &plan.link).await;
            started.with_context(|| format!("cannot mirror {}", step.name))?;
        }
        let policies = self.source.stored_policies().await?;
        self.target.prepare_policies(&policies).await;
        let mut gaps = Vec::new();
        let failed = |step: &Step| format!("cut-over of {} failed", step.name);
        let mut unfinished = Vec::new();
        for (index, step) in plan.steps.iter().enumerate() {
            let moved = cutover::run(self, step, chunk_bytes).await;
            for gap in moved.with_context(|| failed(step))? {
                say(&step.name, format_args!("warning: {gap}"));
                gaps.push(gap);
            }
            if step.method != Method::Done {
                unfinished.push(step);
            }
            let later = &plan.steps[index + 1..];
            let is_ready = |step: &mut &Step| !later.iter().any(|it| step.awaits(it));
            for step in Vec::from_iter(unfinished.extract_if(.., is_ready)) {
                let finished = cutover::finish(self, &step.name).await;
                finished.with_context(|| failed(step))?;
            }
        }
        for step in &plan.steps {
            if step.is_redirected()
                && let Link::Up { api } = &plan.link
            {
                // The mappings do not cover this prefix, so it still reaches the source.
                let source = self.source.with_api(api);
                let ended = consumers::end_watchers(&source, &step.name).await;
                ended.with_context(|| failed(step))?;
            }
            let forgotten = consumers::forget_pauses(&self.target, &step.name).await;
            forgotten.with_context(|| failed(step))?;
            let reverted = derived::revert_config(self, &step.name).await;
            for origin in reverted.with_context(|| failed(step))? {
                say(
                    &step.name,
                    format_args!(
                        "warning: it does not follow {origin}, so that source keeps an opt_start_seq and applications that \
                         declare the stream get an error; run again with --cut-over once it does"
                    ),
                );
            }
        }
        let added = self.target.add_policies(&policies).await;
        gaps.extend(added.context("all streams are cut over, but the account's policies are not")?);
        ensure!(
            gaps.is_empty(),
            "all streams are cut over, but {}",
            gaps.join("; ")
        );
        Ok(())
    }

    /// Returns the streams that are not cut over to the source, and deletes their copies.
    pub async fn undo(&self, plan: &Plan) -> Result<()> {
        let mut kept = Vec::new();
        for step in &plan.steps {
            let undone = cutover::undo(self, &step.name).await;
            if !undone.with_context(|| format!("cannot undo {}", step.name))? {
                kept.push(step.name.as_str());
            }
        }
        ensure!(
            kept.is_empty(),
            "already cut over, so the target may hold newer messages: {}",
            kept.join(", ")
        );
        Ok(())
    }
}
