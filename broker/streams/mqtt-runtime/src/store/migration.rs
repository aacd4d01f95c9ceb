//! Converts a journal into records.
//!
//! The journal stays whole until the import is complete, so any leader can start over after an interruption.

use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use mqtt::legacy::{Export, State};
use mqtt::store::log::INTEREST;
use mqtt::store::{Change, Commit, Importer, Log};
use replicas::blocking;
use replicas::replica::Replica;
use wire::mqtt::STATE;

use super::failure::Failure;
use super::journal::Pass;
use super::log::StreamLog;
use super::resources::now_ms;
use super::writer::Writer;

/// The subjects of the journal and of all records.
const ALL_SUBJECTS: &str = "$MQTT.>";
/// The most records that one command removes.
const REMOVALS_PER_COMMIT: usize = 4096;
/// The most sessions that are converted before other tasks run.
const SESSIONS_PER_STEP: usize = 1024;

#[derive(Clone, Copy, PartialEq)]
enum Part {
    Journal,
    Records,
}

impl Part {
    fn of(subject: &[u8]) -> Part {
        match subject == STATE.as_bytes() {
            true => Part::Journal,
            false => Part::Records,
        }
    }
}

/// What a stream holds.
struct Contents {
    /// The first and last sequences of the journal.
    journal: Option<RangeInclusive<u64>>,
    /// The sequence of the record that marks an import as complete.
    mark_seq: Option<u64>,
}

impl Contents {
    fn of(log: &StreamLog) -> Result<Contents, Failure> {
        let contents = log.query(|store| {
            let first_seq = store.first_for(STATE.as_bytes());
            let last_seq = store.last_for(STATE.as_bytes());
            Contents {
                journal: first_seq.zip(last_seq).map(|(first, last)| first..=last),
                mark_seq: store.last_for(INTEREST.as_bytes()),
            }
        });
        log.check()?;
        Ok(contents)
    }
}

/// Whether the legacy store may run, because the stream has no state that is missing from its journal.
pub(super) fn allows_journal(replica: &Arc<Replica>) -> Result<bool, Failure> {
    let log = StreamLog::new(replica);
    let is_empty = log.count(&[ALL_SUBJECTS.into()], 0) == 0;
    let contents = Contents::of(&log)?;
    Ok(is_empty || (contents.journal.is_some() && contents.mark_seq.is_none()))
}

pub(super) fn has_journal(replica: &Arc<Replica>) -> Result<bool, Failure> {
    Ok(Contents::of(&StreamLog::new(replica))?.journal.is_some())
}

/// Returns once the stream has no journal. No store may run on it meanwhile.
pub(crate) async fn run(writer: Writer<'_>) -> Result<(), Failure> {
    let log = StreamLog::new(writer.replica);
    let Contents { journal, mark_seq } = Contents::of(&log)?;
    let Some(journal) = journal else {
        return Ok(());
    };
    // A journal after the mark was written by an older release, on a restored stream. It is merged into the records.
    if mark_seq.is_none_or(|seq| seq < *journal.end()) {
        let account = writer.replica.account();
        tracing::info!(account, "migrating the MQTT sessions");
        let export = replay(writer.replica, *journal.end()).await?;
        if mark_seq.is_none() {
            // These are left from an import that was interrupted.
            let seqs = *journal.start()..u64::MAX;
            remove(writer, &log, seqs, Part::Records).await?;
        }
        import(writer, &log, export, *journal.end()).await?;
        tracing::info!(account, "MQTT sessions migrated");
    }
    remove(writer, &log, 0..journal.end() + 1, Part::Journal).await
}

async fn replay(replica: &Arc<Replica>, last_seq: u64) -> Result<Export, Failure> {
    let mut state = State::default();
    let pass = Pass::new(replica, last_seq);
    pass.run(|record| state.replay(record)).await?;
    let mut export = blocking::run(true, || Export::new(state, now_ms(replica)));
    let pass = Pass::new(replica, last_seq);
    pass.run(|record| export.count_messages(record)).await?;
    Ok(export)
}

async fn import(
    writer: Writer<'_>,
    log: &StreamLog,
    mut export: Export,
    last_seq: u64,
) -> Result<(), Failure> {
    let importer = blocking::run(true, || Importer::new(log, now_ms(writer.replica)));
    log.check()?;
    let mut importer = importer.map_err(Failure::Open)?;

    let mut pass = Pass::new(writer.replica, last_seq);
    while (pass.step(|record| export.import_messages(record, &mut importer))).await? {
        if importer.is_full() {
            apply(writer, log, importer.take()).await?;
        }
    }
    let mut count: usize = 0;
    while export.import_next(log, &mut importer) {
        if importer.is_full() {
            apply(writer, log, importer.take()).await?;
        }
        count += 1;
        if count.is_multiple_of(SESSIONS_PER_STEP) {
            task_cpu::yield_now().await;
        }
    }
    for commit in blocking::run(true, || importer.finish()) {
        apply(writer, log, commit).await?;
    }
    Ok(())
}

/// Removes one part of the stream, as far as it is within `seqs`.
async fn remove(
    writer: Writer<'_>,
    log: &StreamLog,
    mut seqs: Range<u64>,
    part: Part,
) -> Result<(), Failure> {
    let filters = [Vec::from(ALL_SUBJECTS)];
    loop {
        let records = log.subjects(&filters, seqs.clone(), REMOVALS_PER_COMMIT);
        let Some((last_seq, _)) = records.last() else {
            return log.check();
        };
        seqs.start = last_seq + 1;
        let changes = records
            .into_iter()
            .filter(|(_, subject)| Part::of(subject) == part)
            .map(|(seq, _)| Change::Remove(seq..seq + 1))
            .collect();
        let commit = Commit {
            after_seq: log.last_seq(),
            changes,
        };
        apply(writer, log, commit).await?;
        task_cpu::yield_now().await;
    }
}

async fn apply(writer: Writer<'_>, log: &StreamLog, commit: Commit) -> Result<(), Failure> {
    log.check()?;
    writer.commit(commit, 0).await
}
