//! Tracks the objects that are missing or corrupt, until they are back or an administrator gives their messages up.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use jetstream::archive::{ObjectTable, Step, count_messages};
use messages::{MessageStore, Place};
use tokio::time::Instant;

use super::{Pass, SEGMENTS_PER_STAGE};
use crate::archive::{ArchiveError, record};
use crate::replica::{Replica, repair};

/// The pause after a check that failed, so that checks do not crowd out the downloads for readers.
const CHECK_DELAY: Duration = Duration::from_secs(10);

/// The last sequence of each lost object, by its first.
pub(super) type Ranges = BTreeMap<u64, u64>;

/// What a replica has found to be lost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Loss {
    pub objects: u64,
    /// From the first lost message to the last.
    pub seqs: RangeInclusive<u64>,
    /// The value that gives the messages up.
    pub approval: String,
}

pub fn report(replica: &Replica) -> Option<Loss> {
    describe(replica, &ranges(replica))
}

fn ranges(replica: &Replica) -> Ranges {
    replica.archiving.lost.lock().clone()
}

fn describe(replica: &Replica, lost: &Ranges) -> Option<Loss> {
    let seqs = *lost.keys().next()?..=*lost.values().max()?;
    let assignment = replica.assignment.read();
    Some(Loss {
        objects: lost.len() as u64,
        seqs,
        approval: record::approval("loss", &(assignment.group, assignment.created_ns, lost)),
    })
}

/// Records that the object with these sequences is lost.
pub(super) fn note(replica: &Replica, seqs: RangeInclusive<u64>) {
    let (first, last) = seqs.into_inner();
    replica.archiving.lost.lock().insert(first, last);
}

/// Records that the object of an archived message is lost.
pub(super) fn note_message(replica: &Replica, seq: u64) {
    if let Some(seqs) = object_of(replica, seq) {
        note(replica, seqs);
    }
}

/// The sequences of the object from which this replica reads a message.
fn object_of(replica: &Replica, seq: u64) -> Option<RangeInclusive<u64>> {
    replica.read(|machine| {
        let download = machine.store().download(seq)?;
        match download.is_shared() {
            true => machine.archive().holding(seq).next().map(|it| it.seqs()),
            false => first_archived(machine.store(), download.base_seq()..=u64::MAX),
        }
    })
}

/// The last message that is unreadable together with `seq`, whose object is lost, and the number of messages up to it.
pub fn extent(replica: &Replica, seq: u64) -> (u64, u64) {
    let end = object_of(replica, seq).map_or(seq, |it| *it.end());
    replica.read(|machine| {
        let last = first_archived(machine.store(), seq..=end).map_or(seq, |it| *it.end());
        (last, count_messages(machine.store(), seq..=last))
    })
}

/// The messages among `seqs` of the first archived segment that has any.
fn first_archived(
    store: &dyn MessageStore,
    seqs: RangeInclusive<u64>,
) -> Option<RangeInclusive<u64>> {
    [Place::SharedObjects, Place::OwnObject]
        .into_iter()
        .filter_map(|place| store.next_segment(seqs.clone(), place))
        .min_by_key(|it| *it.start())
}

impl Pass<'_> {
    pub(super) async fn resolve_losses(&mut self) -> Result<(), ArchiveError> {
        let (replica, lost) = (self.replica, ranges(self.replica));
        let Some(loss) = describe(replica, &lost).filter(|_| !replica.has_ended()) else {
            return Ok(());
        };
        let may_abandon = self.archive.ownership.is_approved(&loss.approval) && replica.is_leader();
        if may_abandon {
            for (&first, &last) in &lost {
                match self.abandon(first..=last).await {
                    // A failed pass would delay the stream's uploads.
                    Err(error @ ArchiveError::UnconfirmedLoss) => {
                        let (account, stream) = replica.key();
                        tracing::warn!(account, stream, %error, "cannot give up lost messages yet");
                        break;
                    }
                    outcome => outcome?,
                }
            }
        }
        for (first, last) in lost {
            if self.first_archived(first..=last).is_none() {
                replica.archiving.lost.lock().remove(&first);
            }
        }
        match self.memory.still_lost_at {
            Some(at) if at.elapsed() < CHECK_DELAY => Ok(()),
            _ => self.check_losses().await,
        }
    }

    fn first_archived(&self, seqs: RangeInclusive<u64>) -> Option<RangeInclusive<u64>> {
        self.replica.read(|it| first_archived(it.store(), seqs))
    }

    /// Checks the lost objects in turn, up to the first one that is still lost.
    async fn check_losses(&mut self) -> Result<(), ArchiveError> {
        let (replica, lost) = (self.replica, ranges(self.replica));
        let checked = self.memory.checked_loss;
        let in_turn = lost.range(checked + 1..).chain(lost.range(..=checked));
        for (&first, &last) in in_turn.take(SEGMENTS_PER_STAGE) {
            self.memory.checked_loss = first;
            let recovered = self.recover(first..=last).await;
            if self.unless_unreadable(recovered)? != Some(true) {
                self.memory.still_lost_at = Some(Instant::now());
                break;
            }
            replica.archiving.lost.lock().remove(&first);
            // Repaired messages stay in memory until a checkpoint.
            if !replica.checkpoint().await {
                break;
            }
        }
        Ok(())
    }

    /// Whether an object is back. It is uploaded again if any replica still has its messages.
    async fn recover(&mut self, seqs: RangeInclusive<u64>) -> Result<bool, ArchiveError> {
        let replica = self.replica;
        if !repair::known(replica).is_empty() {
            return Ok(false);
        }
        match replica.read(|it| it.store().next_segment(seqs.clone(), Place::OwnObject)) {
            Some(own) => replica.bring_back(*own.start()).await.map(|()| true),
            None => self.verify(seqs).await,
        }
    }

    /// Removes those messages of a lost object that no replica can read even now.
    async fn abandon(&mut self, seqs: RangeInclusive<u64>) -> Result<(), ArchiveError> {
        let (replica, mut from) = (self.replica, *seqs.start());
        while let Some(part) = self.first_archived(from..=*seqs.end()) {
            let (first, last) = (*part.start(), *part.end());
            from = last + 1;
            let version = self.table(ObjectTable::version);
            let is_lost = async {
                match replica.bring_back(first).await {
                    Err(error) if error.is_loss() => Ok(true),
                    read => read.map(|()| false),
                }
            };
            // Other objects may have replaced the one that was lost.
            let is_one_object = object_of(replica, first).is_some_and(|it| it.contains(&last));
            if is_one_object && self.archive.as_owner(is_lost).await? {
                if !repair::is_lost_elsewhere(replica, first).await {
                    return Err(ArchiveError::UnconfirmedLoss);
                }
                self.commit(version, Step::Abandon(part)).await?;
                let (account, stream) = replica.key();
                tracing::warn!(
                    account,
                    stream,
                    first,
                    last,
                    "removed the messages of a lost object, as approved"
                );
            }
        }
        Ok(())
    }
}
