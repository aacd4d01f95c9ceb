//! `weir migrate`: the command line of the `migrate` crate.

use anyhow::bail;
use clap::Args;
use client::{Endpoint, Flags, Side};
use migrate::{Choices, Migration, MissingMappings};
use serde_json::json;

use crate::output::{print, record, report};

const SOURCE_STILL_READABLE: &str = "The target has taken over, but the migration is not finished: the source still serves outdated reads.
Add the mappings, and run again with --finish to verify them.\n";
const CLOSED: &str = "Migration finished: the source's server applies the mappings, and serves no more reads. Move the clients to the target.\n";
const CLOSED_WITHOUT_LINK: &str = "The source's server applies the mappings, and serves no new reads. Without a link its running watchers cannot be ended,
and they get no updates: move their clients to the target first.\n";

#[derive(Args, Clone, Debug)]
pub struct Options {
    /// Print the plan and change nothing.
    #[arg(long, group = "mode")]
    plan: bool,
    /// After copying and verifying, move the subjects and consumers to the target. The source serves outdated reads until it has the printed mappings.
    #[arg(long, group = "mode")]
    cut_over: bool,
    /// After the cut-over, verify that the source serves no more reads, and end its watchers. Moves no stream. Exits with 1 if a stream is not cut over or lacks its mappings.
    #[arg(long, group = "mode")]
    finish: bool,
    /// Delete unfinished copies on the target, and restart the source after an interrupted cut-over.
    #[arg(long, group = "mode")]
    undo: bool,
    /// Only these streams; buckets are KV_name, object stores OBJ_name. Default: all of the account.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    stream: Vec<String>,
    /// Leave these streams out.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    skip: Vec<String>,
    /// Move these streams by backup, even if they could move live.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    backup: Vec<String>,
    /// Move all streams by backup, which needs no leafnode link.
    #[arg(long)]
    offline: bool,
    /// Change deliver policies new, last and last_per_subject to by_start_sequence, and give consumers with per-key order, fairness or priorities a single position, so that their streams can move live.
    #[arg(long)]
    rewrite_consumers: bool,
    /// Move a stream live although its consumers then repeat the finished messages after their oldest unacknowledged one.
    #[arg(long)]
    accept_repeats: bool,
    /// Replicas of each stream on the target. Default: as on the source.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=5))]
    replicas: Option<u32>,
    /// JetStream domain under which the target reaches the source. Default: the source's own, or "old".
    #[arg(long, value_name = "DOMAIN")]
    from_domain: Option<String>,
    #[command(flatten)]
    from: Flags<Source>,
    #[command(flatten)]
    to: Flags<Target>,
}

#[derive(Clone)]
struct Source;

impl Side for Source {
    const NAME: &'static str = "from";
    const HEADING: &'static str = "Connection to the source";
}

#[derive(Clone)]
struct Target;

impl Side for Target {
    const NAME: &'static str = "to";
    const HEADING: &'static str = "Connection to the target";
}

pub async fn run(options: Options) -> anyhow::Result<()> {
    let (source, target) = (options.from.resolve()?, options.to.resolve()?);
    let named = || async_nats::ConnectOptions::new().name("weir migrate");
    let migration = Migration {
        source: Endpoint::connect("source", &source, named()).await?,
        target: Endpoint::connect("target", &target, named()).await?,
        choices: Choices {
            streams: options.stream,
            skipped: options.skip,
            by_backup: options.backup,
            offline: options.offline,
            rewrite_consumers: options.rewrite_consumers,
            accept_repeats: options.accept_repeats,
            replicas: options.replicas,
            source_domain: options.from_domain,
        },
    };
    let plan = migration.plan().await?;
    record(json!({"streams": plan.summary(), "stage": "planned"}));
    if options.undo {
        migration.undo(&plan).await?;
        return report(
            "Nothing of an unfinished migration is left.\n",
            json!({"stage": "undone"}),
        );
    }
    print(format!("{plan}\n"))?;
    if !options.cut_over {
        print_mappings(&plan.missing_mappings())?;
    }
    if options.plan {
        return plan.check_unblocked();
    }
    if options.finish {
        plan.check_source_closed()?;
    } else if !options.cut_over {
        migration.copy(&plan).await?;
        return report(
            "The source is still in use, and live copies keep following it. Run again with --cut-over to switch.\n",
            json!({"stage": "copied"}),
        );
    }
    tokio::select! {
        result = migration.cut_over(&plan) => result?,
        _ = tokio::signal::ctrl_c() => {
            bail!("interrupted; a stream may take no publishes until you run again with --cut-over or --undo");
        }
    }
    let missing = plan.missing_mappings_after_cut_over();
    print_mappings(&missing)?;
    let text = match (missing.is_empty(), plan.is_linked()) {
        (false, _) => SOURCE_STILL_READABLE,
        (true, false) => CLOSED_WITHOUT_LINK,
        (true, true) => CLOSED,
    };
    report(
        text,
        json!({"stage": "cut_over", "source_serves_reads": !missing.is_empty()}),
    )
}

fn print_mappings(missing: &MissingMappings) -> anyhow::Result<()> {
    record(json!({"missing_mappings": missing.summary()}));
    print(missing.to_string())
}
