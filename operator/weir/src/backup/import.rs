//! `weir import`: the stores of a stopped nats-server become a backup.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use backups::{Import, ImportFailure};
use clap::Args;
use client::progress::Progress;
use nats_store::{Fingerprints, Inventory, Keys, Note, Plan, Store, fingerprints};
use serde_json::json;

use super::places::{DEFAULT_ACCOUNT, Location, read};
use super::{DEFAULT_SERIES, summary};
use crate::output::{print, record};
use crate::table::table;

/// The account of a nats-server that has none configured.
const GLOBAL_ACCOUNT: &str = "$G";

#[derive(Args, Clone, Debug)]
#[command(mut_arg("repository", |repository| repository.long("to").index(None).required(true)))]
pub struct Options {
    /// The `store_dir` of each server. For a server of the cluster that is lost, name an empty directory.
    #[arg(value_name = "DIR", required = true)]
    directories: Vec<PathBuf>,
    #[command(flatten)]
    location: Location,
    /// Read and verify everything, show what would be imported, and write nothing.
    #[arg(long)]
    dry_run: bool,
    /// File with the `key` of an encrypted store. Repeat it for a `prev_key`, or for servers with different keys.
    #[arg(long, value_name = "FILE")]
    key_file: Vec<PathBuf>,
    /// Leave out an ACCOUNT, an ACCOUNT/STREAM or an ACCOUNT/STREAM/CONSUMER.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    skip: Vec<String>,
    /// Give an account another name in the backup. `$G` is `default` unless it is named here.
    #[arg(long, value_name = "OLD=NEW", value_parser = renaming)]
    account: Vec<(String, String)>,
    /// Ignore the Raft logs, for a server that has left its cluster and last ran alone.
    #[arg(long)]
    standalone: bool,
    /// The series that the backup belongs to.
    #[arg(long, value_name = "NAME", default_value = DEFAULT_SERIES)]
    series: String,
}

fn renaming(text: &str) -> Result<(String, String), &'static str> {
    let names = text
        .split_once('=')
        .filter(|(old, new)| !old.is_empty() && !new.is_empty());
    names
        .map(|(old, new)| (old.to_owned(), new.to_owned()))
        .ok_or("expected OLD=NEW")
}

/// The stores of all servers.
struct Source {
    directories: Vec<(PathBuf, Fingerprints)>,
    stores: Vec<Store>,
    inventories: Vec<Inventory>,
    skipped: Vec<String>,
}

impl Source {
    fn open(options: &Options) -> Result<Source> {
        let keys = options.key_file.iter().map(|file| {
            anyhow::Ok(
                read(file)?
                    .trim_start_matches('\u{feff}')
                    .trim_end_matches(['\r', '\n'])
                    .to_owned(),
            )
        });
        let keys = Keys(keys.collect::<Result<_>>()?);
        let (mut directories, mut stores) = (Vec::<(PathBuf, _)>::new(), Vec::new());
        for given in &options.directories {
            let nested = given.join("jetstream");
            let dir = if nested.is_dir() { &nested } else { given };
            ensure!(dir.is_dir(), "there is no directory {}", dir.display());
            let dir = dir.canonicalize()?;
            ensure!(
                directories.iter().all(|(other, _)| *other != dir),
                "{} is given twice",
                given.display()
            );
            let streams = fingerprints(&dir)?;
            let name = given.display().to_string();
            let (mut progress, mut done) = (
                Progress::new(&name, "reading", streams.len() as u64, "streams"),
                0,
            );
            let mut store = Store::open(&dir, &keys, !options.standalone, |_| {
                progress.set(done);
                done += 1;
            })?;
            if store.inventory.is_empty() {
                eprintln!("weir: warning: {name} has no data of nats-server");
            }
            store.inventory.name = name;
            directories.push((dir, streams));
            stores.push(store);
        }
        Ok(Source {
            directories,
            inventories: stores
                .iter_mut()
                .map(|it| std::mem::take(&mut it.inventory))
                .collect(),
            stores,
            skipped: options.skip.clone(),
        })
    }

    fn plan(&self) -> Plan {
        Plan::new(&self.inventories, &self.skipped)
    }

    /// Reads the chosen replicas, and chooses others in place of those that are corrupt.
    fn verified_plan(&mut self) -> Plan {
        let mut verified = BTreeSet::new();
        loop {
            let (plan, mut is_intact) = (self.plan(), true);
            let total = plan.streams.iter().map(|it| it.state.messages).sum();
            let (mut progress, mut done) =
                (Progress::new("dry run", "verifying", total, "messages"), 0);
            for stream in plan
                .streams
                .iter()
                .filter(|it| verified.insert((it.store, it.label())))
            {
                let Some(messages) =
                    self.stores[stream.store].messages(&stream.account, &stream.name)
                else {
                    continue;
                };
                let read = (0..messages.batch_count()).try_for_each(|batch| {
                    progress.set(done);
                    messages.read(batch, |_| done += 1)
                });
                if let Err(error) = read {
                    self.inventories[stream.store].reject(&stream.account, &stream.name, error);
                    is_intact = false;
                }
            }
            if is_intact {
                return plan;
            }
        }
    }

    fn ensure_unchanged(&self) -> Result<()> {
        for (dir, streams) in &self.directories {
            ensure!(
                fingerprints(dir)? == *streams,
                "{} is changing; stop nats-server first",
                dir.display()
            );
        }
        Ok(())
    }
}

pub async fn run(options: Options) -> Result<()> {
    let mut source = Source::open(&options)?;
    let mut plan = match options.dry_run {
        true => source.verified_plan(),
        false => source.plan(),
    };
    source.ensure_unchanged()?;
    let names = account_names(&plan, &options.account)?;
    show(&plan, &names)?;
    ensure_importable(&plan)?;
    if let Some(directory) = options.location.directory() {
        check_destination(directory, &source, &plan)?;
    }
    if options.dry_run {
        return print("Dry run: every message was verified, and nothing was written.\n");
    }
    let repository = options.location.open_or_create()?;
    let work = async {
        let mut import = Import::begin(&repository, &options.series).await?;
        let mut next = 0;
        while let Some(stream) = plan.streams.get(next) {
            let messages = source.stores[stream.store].messages(&stream.account, &stream.name);
            let messages = messages.filter(|_| stream.state.messages > 0);
            match import.add(&names[&stream.account], stream, messages).await {
                Ok(()) => next += 1,
                Err(ImportFailure::Repository(error)) => return Err(error),
                Err(ImportFailure::Store(error)) => {
                    source.inventories[stream.store].reject(&stream.account, &stream.name, error);
                    let earlier = std::mem::replace(&mut plan, source.plan());
                    show_notes(&plan, &earlier)?;
                    ensure_importable(&plan)?;
                }
            }
        }
        source.ensure_unchanged()?;
        let manifest = import.commit().await?;
        record(json!({"backup": summary(&manifest)}));
        print(format!(
            "Backup {} is complete: {} streams, {} messages, {} bytes written.\n",
            manifest.id,
            manifest.streams.len(),
            manifest.messages(),
            manifest.written_bytes
        ))
    };
    repository.session(work).await
}

/// The name in the backup of each account.
fn account_names(plan: &Plan, renamings: &[(String, String)]) -> Result<BTreeMap<String, String>> {
    let mut names = BTreeMap::from_iter(
        plan.streams
            .iter()
            .map(|it| (it.account.clone(), it.account.clone())),
    );
    if let Some(name) = names.get_mut(GLOBAL_ACCOUNT) {
        DEFAULT_ACCOUNT.clone_into(name);
    }
    for (old, new) in renamings {
        let name = names.get_mut(old);
        name.with_context(|| format!("--account: no stream belongs to {old}"))?
            .clone_from(new);
    }
    let mut taken = BTreeSet::new();
    for name in names.values() {
        ensure!(
            taken.insert(name),
            "two accounts would be named {name}; rename one with --account OLD=NEW"
        );
    }
    Ok(names)
}

fn show(plan: &Plan, names: &BTreeMap<String, String>) -> Result<()> {
    let rows = plan.streams.iter().map(|it| {
        let state = &it.state;
        let numbers = [
            state.messages,
            state.bytes,
            state.first_seq,
            state.last_seq,
            it.consumers.len() as u64,
        ];
        let [messages, bytes, first, last, consumers] = numbers.map(|number| number.to_string());
        [
            names[&it.account].clone(),
            it.name.clone(),
            messages,
            bytes,
            first,
            last,
            consumers,
        ]
    });
    let head = [
        "ACCOUNT",
        "STREAM",
        "MESSAGES",
        "BYTES",
        "FIRST",
        "LAST",
        "CONSUMERS",
    ];
    print(table("", head, &Vec::from_iter(rows)))?;
    let streams = plan.streams.iter().map(|it| {
        json!({
            "account": names[&it.account], "name": it.name, "messages": it.state.messages, "bytes": it.state.bytes,
            "first_seq": it.state.first_seq, "last_seq": it.state.last_seq, "consumers": it.consumers.len(),
        })
    });
    record(json!({"streams": Vec::from_iter(streams)}));
    show_notes(plan, &Plan::default())
}

/// Prints the notes that the `earlier` plan did not have.
fn show_notes(plan: &Plan, earlier: &Plan) -> Result<()> {
    let texts = |notes: &[Note]| Vec::from_iter(notes.iter().map(Note::to_string));
    record(
        json!({"left_out": texts(&plan.left_out), "warnings": texts(&plan.warnings), "blockers": texts(&plan.blockers)}),
    );
    for (heading, notes, known) in [
        ("Left out", &plan.left_out, &earlier.left_out),
        ("Warning", &plan.warnings, &earlier.warnings),
        ("Cannot import", &plan.blockers, &earlier.blockers),
    ] {
        for note in notes.iter().filter(|note| !known.contains(note)) {
            print(format!("{heading}: {note}\n"))?;
        }
    }
    Ok(())
}

fn ensure_importable(plan: &Plan) -> Result<()> {
    if let Some(first) = plan.blockers.first() {
        let count = plan.blockers.len();
        anyhow::bail!(
            "nothing was imported: {count} streams or consumers must be corrected, or left out with --skip; {first}"
        );
    }
    ensure!(
        !plan.streams.is_empty(),
        "nothing was imported: the directories have no streams of nats-server to import"
    );
    Ok(())
}

fn check_destination(directory: &Path, source: &Source, plan: &Plan) -> Result<()> {
    let directory = std::path::absolute(directory)?;
    let existing = directory
        .ancestors()
        .find_map(|it| it.canonicalize().ok())
        .unwrap_or_default();
    ensure!(
        source
            .directories
            .iter()
            .all(|(store, _)| !existing.starts_with(store)),
        "the repository must not be inside a store, which is never written to"
    );
    let needed: u64 = plan
        .streams
        .iter()
        .map(|it| it.state.bytes.min(it.state.file_bytes))
        .sum();
    let space = rustix::fs::statvfs(&existing)?;
    let free = space.f_bavail.saturating_mul(space.f_frsize);
    ensure!(
        space.f_blocks == 0 || needed <= free,
        "the backup needs about {needed} bytes, but {} has {free} free",
        existing.display()
    );
    Ok(())
}
