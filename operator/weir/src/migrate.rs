//! `weir migrate`: the command line of the `migrate` crate.

use std::path::PathBuf;

use anyhow::bail;
use clap::Args;
use client::{Endpoint, Login};
use migrate::{Choices, Migration};

#[derive(Args, Clone, Debug)]
pub struct Options {
    /// Comma-separated server URLs of the source. The first may contain USER:PASSWORD@ or TOKEN@.
    #[arg(long, value_name = "URL", value_delimiter = ',', required = true)]
    from: Vec<String>,
    /// Comma-separated server URLs of the target, in the same form.
    #[arg(long, value_name = "URL", value_delimiter = ',', required = true)]
    to: Vec<String>,
    /// Print the plan and change nothing.
    #[arg(long, group = "mode")]
    plan: bool,
    /// After copying and verifying, move the subjects and consumers to the target.
    #[arg(long, group = "mode")]
    cut_over: bool,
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
    /// Change deliver policies new, last and last_per_subject to by_start_sequence, so that their streams can move live.
    #[arg(long)]
    rewrite_consumers: bool,
    /// Replicas of each stream on the target. Default: as on the source.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=5))]
    replicas: Option<u32>,
    /// JetStream domain under which the target reaches the source. Default: the source's own, or "old".
    #[arg(long, value_name = "DOMAIN")]
    from_domain: Option<String>,
    /// Credentials file for the source.
    #[arg(long, value_name = "FILE")]
    from_creds: Option<PathBuf>,
    /// CA bundle (PEM) for verifying the source's certificates.
    #[arg(long, value_name = "FILE")]
    from_tlsca: Option<PathBuf>,
    /// Client certificate (PEM) for the source.
    #[arg(long, value_name = "FILE", requires = "from_tlskey")]
    from_tlscert: Option<PathBuf>,
    /// Key (PEM) of the client certificate for the source.
    #[arg(long, value_name = "FILE", requires = "from_tlscert")]
    from_tlskey: Option<PathBuf>,
    /// Credentials file for the target.
    #[arg(long, value_name = "FILE")]
    to_creds: Option<PathBuf>,
    /// CA bundle (PEM) for verifying the target's certificates.
    #[arg(long, value_name = "FILE")]
    to_tlsca: Option<PathBuf>,
    /// Client certificate (PEM) for the target.
    #[arg(long, value_name = "FILE", requires = "to_tlskey")]
    to_tlscert: Option<PathBuf>,
    /// Key (PEM) of the client certificate for the target.
    #[arg(long, value_name = "FILE", requires = "to_tlscert")]
    to_tlskey: Option<PathBuf>,
}

pub async fn run(options: Options) -> anyhow::Result<()> {
    let source = Login {
        urls: options.from,
        creds: options.from_creds,
        ca: options.from_tlsca,
        identity: options.from_tlscert.zip(options.from_tlskey),
        domain: None,
    };
    let target = Login {
        urls: options.to,
        creds: options.to_creds,
        ca: options.to_tlsca,
        identity: options.to_tlscert.zip(options.to_tlskey),
        domain: None,
    };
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
            replicas: options.replicas,
            source_domain: options.from_domain,
        },
    };
    let plan = migration.plan().await?;
    if options.undo {
        migration.undo(&plan).await?;
        return crate::output::print("Nothing of an unfinished migration is left.\n");
    }
    crate::output::print(format!("{plan}\n"))?;
    if options.plan {
        return plan.check_unblocked();
    }
    if !options.cut_over {
        migration.copy(&plan).await?;
        return crate::output::print(
            "The source is still in use, and live copies keep following it. Run again with --cut-over to switch.\n",
        );
    }
    tokio::select! {
        result = migration.cut_over(&plan) => result?,
        _ = tokio::signal::ctrl_c() => {
            bail!("interrupted; a stream may take no publishes until you run again with --cut-over or --undo");
        }
    }
    crate::output::print("Cut-over complete. Connect the clients to the target.\n")
}
