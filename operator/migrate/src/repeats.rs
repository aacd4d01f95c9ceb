//! Stops a cut-over that would repeat finished work, or drop waiting dead letters or messages that reached `max_deliver`.
//!
//! A consumer that moves live starts again at its oldest unacknowledged message. A backup keeps its exact state.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use client::ConsumerInfo;

use crate::plan::{describe_exhausted, describe_repeats, describe_waiting_letters};
use crate::survey::may_have_exhausted;
use crate::{Migration, consumers};

/// How long a cut-over waits for workers to finish what they have. Publishes continue meanwhile.
const SETTLING_MAX: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(50);

/// Waits for the workers of a stream whose consumers are paused, and fails if one would repeat work without consent.
pub async fn check(migration: &Migration, stream: &str) -> Result<()> {
    let began = Instant::now();
    loop {
        let mut consumers = consumers::moving(&migration.source, stream).await?;
        let info = migration.source.stream(stream).await?;
        let mut loss = consumers.iter().find_map(describe_waiting_letters);
        for consumer in &consumers {
            if may_have_exhausted(&migration.source, &info, consumer).await? {
                loss = Some(describe_exhausted(consumer));
                break;
            }
        }
        consumers.retain(|consumer| !migration.choices.accepts_repeats_of(consumer));
        // A single unacknowledged message cannot be overtaken by another.
        let is_settled =
            |it: &ConsumerInfo| it.num_ack_pending <= 1 && it.finished_after_resume_seq() == 0;
        if loss.is_none() && consumers.iter().all(is_settled) || began.elapsed() >= SETTLING_MAX {
            if let Some(loss) = loss {
                bail!("{loss}; pass --backup {stream}");
            }
            let Some(consumer) = consumers
                .iter()
                .find(|it| it.finished_after_resume_seq() > 0)
            else {
                return Ok(());
            };
            bail!(
                "{}; pass --backup {stream} or --accept-repeats",
                describe_repeats(consumer)
            );
        }
        tokio::time::sleep(POLL).await;
    }
}
