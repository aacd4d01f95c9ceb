//! The receiving side of a snapshot transfer.

use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::Shared;
use openraft::raft::AppendEntriesRequest;
use openraft::storage::Snapshot;
use openraft::vote::RaftVote;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use super::frame::{
    Refused, SnapshotPart, SnapshotProgress, refuse, resume_answer, snapshot_answer,
};
use super::record::Seal;
use super::replica::Replica;
use super::state::SnapshotData;
use super::types::{SnapshotMeta, Vote};
use crate::{BoxFuture, SnapshotWriter, blocking};

/// How long a part waits for those before it.
const REORDER_MAX: Duration = Duration::from_secs(30);
/// The pause after a failure grows by the first of these each time that its cause is repeated.
const PAUSE_STEP: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// The transfer under way, at most one: a new one takes the place of an old one.
#[derive(Default)]
pub(crate) struct Receiver {
    current: Mutex<Option<Transfer>>,
    /// The leader, the transfer and the part that is being stored or comes next.
    expected: watch::Sender<Option<(Vote, u64, u64)>>,
    latest_install: Mutex<Option<Install>>,
    failure: Mutex<Option<Failure>>,
}

/// Why the latest transfers have failed. The sender tries several times a second, and reads a chunk each time.
struct Failure {
    cause: String,
    repetitions: u32,
    at: Instant,
}

impl Receiver {
    /// Returns how often this cause has been repeated.
    fn note_failure(&self, cause: String) -> u32 {
        let mut failure = self.failure.lock();
        let same = failure.take().filter(|it| it.cause == cause);
        let repetitions = same.map_or(0, |it| it.repetitions.saturating_add(1));
        *failure = Some(Failure {
            cause,
            repetitions,
            at: Instant::now(),
        });
        repetitions
    }

    fn is_paused(&self) -> bool {
        let pause = |failure: &Failure| (PAUSE_STEP * failure.repetitions).min(PAUSE_MAX);
        let failure = self.failure.lock();
        (failure.as_ref()).is_some_and(|it| it.at.elapsed() < pause(it))
    }

    /// Drops the partial transfer, and with it the reference to the machine.
    pub(super) fn forget(&self) {
        self.expected.send_replace(None);
        *self.current.lock() = None;
        *self.latest_install.lock() = None;
    }
}

struct Transfer {
    vote: Vote,
    id: u64,
    next: u64,
    writer: Box<dyn SnapshotWriter>,
}

/// A complete transfer and the answer to its last part. The sender asks again when that answer got
/// lost, or takes long.
struct Install {
    vote: Vote,
    id: u64,
    answer: Shared<BoxFuture<'static, Bytes>>,
}

impl Replica {
    pub(super) async fn resume_point(&self) -> Bytes {
        let Some(machine) = self.machine() else {
            return refuse(Refused::Stopped);
        };
        if self.is_installing() || self.receiver.is_paused() {
            return refuse(Refused::Busy);
        }
        match blocking::run_guarded(self.blocking(), self.stop(), move || {
            Ok(machine.resume_point())
        })
        .await
        {
            Ok(point) => resume_answer(&point),
            Err(_) => refuse(Refused::Failed),
        }
    }

    /// Stores one part; with the last one the snapshot takes the place of the machine's state.
    pub(super) async fn receive(&self, part: SnapshotPart) -> Bytes {
        let vote = self.vote();
        if RaftVote::partial_cmp(&part.vote, &vote).is_none_or(|order| order.is_lt()) {
            return snapshot_answer(&SnapshotProgress::Done(vote));
        }
        if part.seal.is_some()
            && let Some(answer) = self.answer_of_install(&part)
        {
            return answer.await;
        }
        let mut transfer = match self.expected_transfer(&part).await {
            Ok(transfer) => transfer,
            Err(refused) => return refuse(refused),
        };
        if !part.chunk.is_empty() {
            let (mut writer, chunk) = (transfer.writer, part.chunk);
            let stored = blocking::run_guarded(self.blocking(), self.stop(), move || {
                writer.chunk(chunk)?;
                Ok(writer)
            });
            transfer.writer = match stored.await {
                Ok(writer) => writer,
                Err(error) if error.is_diverged() => {
                    self.refuse_leader(&part.vote);
                    self.receiver.expected.send_replace(None);
                    return refuse(Refused::Busy);
                }
                Err(error) => {
                    if self.receiver.note_failure(error.to_string()) == 0 {
                        tracing::warn!(group = %self.group(), %error, "cannot store received snapshot chunk");
                    }
                    self.receiver.expected.send_replace(None);
                    return refuse(Refused::Failed);
                }
            };
        }
        match part.seal {
            None => {
                transfer.next += 1;
                let expected = (transfer.vote, transfer.id, transfer.next);
                *self.receiver.current.lock() = Some(transfer);
                self.receiver.expected.send_replace(Some(expected));
                snapshot_answer(&SnapshotProgress::Next)
            }
            Some(seal) => self.finish(transfer, seal).await,
        }
    }

    /// The transfer that this part continues or begins. It is taken out of the receiver while its chunk is stored, so a
    /// duplicate part finds no transfer and the sender restarts.
    async fn expected_transfer(&self, part: &SnapshotPart) -> Result<Transfer, Refused> {
        if part.part == 0 {
            // A running install cannot be cancelled, and a second snapshot would need as much space again.
            if self.is_installing() {
                return Err(Refused::Busy);
            }
            *self.receiver.current.lock() = None;
            let machine = self.machine().ok_or(Refused::Stopped)?;
            let writer =
                blocking::run_guarded(self.blocking(), self.stop(), move || machine.receive());
            let writer = writer.await.map_err(|error| {
                // The sender repeats its attempt several times a second, and the cause of a pause has been logged.
                if error.may_pass() {
                    tracing::debug!(group = %self.group(), %error, "not receiving a snapshot yet");
                } else {
                    tracing::warn!(group = %self.group(), %error, "cannot start receiving snapshot");
                }
                Refused::Failed
            })?;
            return Ok(Transfer {
                vote: part.vote,
                id: part.transfer,
                next: 0,
                writer,
            });
        }
        let is_early =
            |(vote, id, next)| (vote, id) == (part.vote, part.transfer) && next < part.part;
        let mut expected = self.receiver.expected.subscribe();
        drop(
            tokio::time::timeout(
                REORDER_MAX,
                expected.wait_for(|expected| !expected.is_some_and(is_early)),
            )
            .await,
        );
        let mut current = self.receiver.current.lock();
        let fits =
            |it: &mut Transfer| (it.vote, it.id, it.next) == (part.vote, part.transfer, part.part);
        current.take_if(fits).ok_or(Refused::Restart)
    }

    /// Whether a complete transfer is still being installed. This also polls the install, because its original waiter
    /// may have given up.
    fn is_installing(&self) -> bool {
        let latest = self.receiver.latest_install.lock();
        let answer = latest.as_ref().map(|install| install.answer.clone());
        drop(latest);
        answer.is_some_and(|answer| answer.now_or_never().is_none())
    }

    fn answer_of_install(&self, part: &SnapshotPart) -> Option<Shared<BoxFuture<'static, Bytes>>> {
        let install = self.receiver.latest_install.lock();
        let install = install.as_ref()?;
        ((install.vote, install.id) == (part.vote, part.transfer)).then(|| install.answer.clone())
    }

    async fn finish(&self, transfer: Transfer, seal: Bytes) -> Bytes {
        *self.receiver.failure.lock() = None;
        let Ok(seal) = Seal::decode(seal) else {
            return refuse(Refused::Malformed);
        };
        let meta = SnapshotMeta {
            last_log_id: seal.applied,
            last_membership: seal.membership,
        };
        // The entries can arrive while their acknowledgements are lost. Declaring them committed makes openraft skip
        // the snapshot; installing it would move the submitted log position backwards.
        let is_in_log = seal.applied.is_some_and(|it| it.index < self.next_index());
        let commit = is_in_log.then_some(AppendEntriesRequest {
            vote: transfer.vote,
            prev_log_id: seal.applied,
            entries: Vec::new(),
            leader_commit: seal.applied,
        });
        let snapshot = Snapshot {
            meta,
            snapshot: SnapshotData::In(transfer.writer, seal.checksum),
        };
        let (raft, vote, id) = (self.raft().clone(), transfer.vote, transfer.id);
        let install = async move {
            if let Some(commit) = commit
                && raft.append_entries(commit).await.is_err()
            {
                return refuse(Refused::Stopped);
            }
            match raft.install_full_snapshot(vote, snapshot).await {
                Ok(response) => snapshot_answer(&SnapshotProgress::Done(response.vote)),
                Err(_) => refuse(Refused::Stopped),
            }
        };
        let answer = install.boxed().shared();
        *self.receiver.latest_install.lock() = Some(Install {
            vote,
            id,
            answer: answer.clone(),
        });
        answer.await
    }
}
