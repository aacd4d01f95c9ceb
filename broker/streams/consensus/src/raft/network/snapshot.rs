//! The sending side of a snapshot transfer.

use std::collections::VecDeque;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use openraft::errors::{NetworkError, RPCError, StreamingError, Unreachable};
use openraft::raft::SnapshotResponse;

use super::Peer;
use super::turns::Turn;
use crate::machine::SNAPSHOT_CHUNK_MAX_BYTES;
use crate::raft::frame::{
    Request, SnapshotPart, SnapshotProgress, read_resume_answer, read_snapshot_answer,
};
use crate::raft::record::Seal;
use crate::raft::state::{SnapshotData, SnapshotOf};
use crate::raft::types::{Types, Vote};
use crate::{Lane, MachineError, SnapshotReader, blocking};

/// The number of attempts, and the pause between them, to read a snapshot chunk that the machine does not have yet.
/// They total half a minute.
const SNAPSHOT_CHUNK_TRIES: u32 = 300;
const SNAPSHOT_CHUNK_PAUSE: Duration = Duration::from_millis(100);

impl Peer {
    pub(super) async fn send_snapshot(
        &self,
        vote: Vote,
        snapshot: SnapshotOf,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let (mut reader, checksum) = match snapshot.snapshot {
            SnapshotData::Out(Ok(reader), checksum) => (reader, checksum),
            SnapshotData::Out(Err(error), _) => return Err(machine_error(&error)),
            SnapshotData::Stored | SnapshotData::In(..) => {
                return Err(NetworkError::from_string("snapshot has no reader").into());
            }
        };
        let mut turn = self.network.snapshot_turns.take(self.to).await;
        let timing = &self.network.timing;
        let point = self
            .call(
                Lane::Heartbeat,
                &Request::ResumePoint,
                Duration::from_millis(timing.heartbeat_ms),
                read_resume_answer,
            )
            .await?;
        let is_pipelined = point.is_some();
        if let Some(point) = point {
            reader.resume(point);
        }
        let transfer = self.network.transfers.fetch_add(1, Ordering::Relaxed);
        let timeout = Duration::from_millis(timing.snapshot_chunk_timeout_ms.max(1));
        let mut next = SnapshotPart {
            vote,
            transfer,
            part: 0,
            chunk: Bytes::new(),
            seal: None,
        };
        let (mut unanswered, mut permits) = (VecDeque::new(), Vec::new());
        loop {
            let (back, chunk) = self
                .next_chunk(reader, &mut turn)
                .await
                .map_err(|error| machine_error(&error))?;
            reader = back;
            let is_over = chunk.is_none();
            // After a chunk of the greatest size, the reader may hold the rest of a record.
            let is_pausing = turn.is_over()
                && (chunk.as_ref()).is_some_and(|it| it.len() < SNAPSHOT_CHUNK_MAX_BYTES);
            if let Some(chunk) = chunk {
                let request = Request::Snapshot(SnapshotPart {
                    chunk,
                    ..next.clone()
                });
                unanswered.push_back(self.call(
                    Lane::Snapshot,
                    &request,
                    timeout,
                    read_snapshot_answer,
                ));
                next.part += 1;
            }
            // The first part opens the transfer, so nothing may overtake it.
            if is_pipelined && next.part > 1 {
                permits.extend(self.network.snapshot_window.try_acquire());
            }
            let window = if is_over || is_pausing {
                0
            } else {
                permits.len()
            };
            while unanswered.len() > window
                && let Some(answer) = unanswered.pop_front()
            {
                if let SnapshotProgress::Done(vote) = answer.await? {
                    return Ok(SnapshotResponse { vote });
                }
            }
            if is_over {
                break;
            }
            if is_pausing {
                permits.clear();
                turn.renew().await;
            }
        }
        drop(permits);
        let seal = Seal {
            applied: snapshot.meta.last_log_id,
            membership: snapshot.meta.last_membership,
            checksum,
        };
        let last = SnapshotPart {
            seal: Some(seal.encode()),
            ..next
        };
        install_response(turn.finish_with(self.send_last_part(last)).await?)
    }

    /// Sends the last part, which gets its response only once the snapshot is installed. It is resent if the install is
    /// slow, or the request or response was lost.
    async fn send_last_part(
        &self,
        part: SnapshotPart,
    ) -> Result<SnapshotProgress, RPCError<Types>> {
        let timing = &self.network.timing;
        let timeout_ms = timing.snapshot_chunk_timeout_ms.max(1);
        let mut tries = timing.snapshot_install_timeout_ms.div_ceil(timeout_ms);
        let (request, timeout) = (Request::Snapshot(part), Duration::from_millis(timeout_ms));
        loop {
            let answer = self.call(Lane::Snapshot, &request, timeout, read_snapshot_answer);
            tries = tries.saturating_sub(1);
            match answer.await {
                Err(RPCError::Timeout(_)) if tries > 0 => {}
                answer => return answer,
            }
        }
    }

    /// Reads the next chunk, retrying while the machine fetches it from elsewhere.
    async fn next_chunk(
        &self,
        mut reader: Box<dyn SnapshotReader>,
        turn: &mut Turn,
    ) -> Result<(Box<dyn SnapshotReader>, Option<Bytes>), MachineError> {
        let mut tries = SNAPSHOT_CHUNK_TRIES;
        loop {
            let (back, chunk) =
                blocking::run_guarded(self.network.blocking, &self.network.stop, move || {
                    let chunk = reader.next_chunk();
                    Ok((reader, chunk))
                })
                .await?;
            reader = back;
            tries -= 1;
            match chunk {
                Err(error) if error.may_pass() && tries > 0 => {
                    turn.end();
                    tokio::time::sleep(SNAPSHOT_CHUNK_PAUSE).await;
                    turn.renew().await;
                }
                Ok(Some(chunk)) if chunk.len() > SNAPSHOT_CHUNK_MAX_BYTES => {
                    return Err(MachineError::new("snapshot chunk is too large"));
                }
                chunk => return Ok((reader, chunk?)),
            }
        }
    }
}

fn install_response(
    progress: SnapshotProgress,
) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
    match progress {
        SnapshotProgress::Done(vote) => Ok(SnapshotResponse { vote }),
        SnapshotProgress::Next => {
            let reason = "peer requested data past the end of the snapshot";
            Err(NetworkError::from_string(reason).into())
        }
    }
}

/// Makes a machine error retryable, so that it does not stop the group.
fn machine_error(error: &MachineError) -> StreamingError<Types> {
    StreamingError::Unreachable(Unreachable::new(error))
}
