//! `weir restore`.

use std::path::PathBuf;

use anyhow::{Context as _, Result, bail};
use backups::{Existing, Restore, RestoreOptions, Until, keys};
use clap::Args;
use k8s_openapi::jiff::Timestamp;

use super::places::{DEFAULT_ACCOUNT, Location, Servers, read};
use super::{Choice, key_files};
use crate::output::print;

const CONFLICTS_SHOWN_MAX: usize = 10;

#[derive(Args, Clone, Debug)]
pub struct Options {
    #[command(flatten)]
    location: Location,
    #[command(flatten)]
    choice: Choice,
    #[command(flatten)]
    servers: Servers,
    /// Restore no streams, but decrypt the keys into the empty directory of --keys with the passphrase in this file.
    #[arg(
        long,
        value_name = "FILE",
        requires = "keys",
        conflicts_with = "server"
    )]
    passphrase_file: Option<PathBuf>,
    /// Only this account of the backup.
    #[arg(long, value_name = "NAME")]
    account: Option<String>,
    /// Only these streams. Default: all.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    stream: Vec<String>,
    /// Leave out messages after this RFC 3339 time. The default backup is then the first one after it.
    #[arg(long, value_name = "TIME", group = "until")]
    until_time: Option<Timestamp>,
    /// Leave out messages after this sequence. Needs a single stream.
    #[arg(long, value_name = "SEQUENCE", group = "until")]
    until_sequence: Option<u64>,
    /// Replicas of each stream. Default: as in the backup.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=5))]
    replicas: Option<u32>,
    /// Delete existing streams, with their messages and consumers, and restore them.
    #[arg(long, group = "existing")]
    replace: bool,
    /// Leave existing streams as they are, and restore the others.
    #[arg(long, group = "existing")]
    skip_existing: bool,
}

pub async fn run(options: Options) -> Result<()> {
    let time_ns = options
        .until_time
        .map(|time| i64::try_from(time.as_nanosecond()));
    let time_ns = time_ns
        .transpose()
        .context("--until-time is out of range")?;
    let repository = options.location.open()?;
    let manifest = repository.select(&options.choice.selector(time_ns)).await?;
    let id = &manifest.id;
    if let (Some(directory), Some(file)) = (&options.servers.keys, &options.passphrase_file) {
        let bundle = keys::open(&repository.keys(&manifest).await?, &read(file)?)?;
        key_files::write(directory, &bundle)?;
        return print(format!(
            "Restored {} key files of backup {id} to {}.\n",
            bundle.len(),
            directory.display()
        ));
    }
    let accounts = options.servers.connect().await?;
    let wanted = RestoreOptions {
        may_rename: options.account.is_some()
            || accounts
                .iter()
                .all(|account| account.name == DEFAULT_ACCOUNT),
        account: options.account,
        streams: options.stream,
        until: time_ns
            .map(Until::TimeNs)
            .or(options.until_sequence.map(Until::Sequence)),
        replicas: options.replicas,
        run_id: None,
    };
    let restore = Restore::prepare(&repository, &manifest, &accounts, &wanted).await?;
    let conflicts = restore.conflicts();
    let existing = match (options.replace, options.skip_existing) {
        (true, _) => Existing::Replace,
        (_, true) => Existing::Skip,
        _ if conflicts.is_empty() => Existing::Refuse,
        _ => {
            let named = conflicts
                .iter()
                .take(CONFLICTS_SHOWN_MAX)
                .map(ToString::to_string);
            let rest = conflicts.len().saturating_sub(CONFLICTS_SHOWN_MAX);
            let named = named.chain((rest > 0).then(|| format!("and {rest} more")));
            bail!(
                "nothing was restored, because these streams exist: {}; use --replace to delete them, or --skip-existing",
                named.collect::<Vec<_>>().join(", ")
            );
        }
    };
    let restored = restore.run(existing, |_| {}).await?;
    print(format!(
        "Restored {} streams with {} messages from backup {id}.\n",
        restored.streams, restored.messages
    ))
}
