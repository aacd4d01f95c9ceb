//! Sends a stream's backup to a client, paced by the client's confirmations.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use jetstream::api::stream::SnapshotRequest;
use jetstream::snapshot::Contents;
use replicas::archive::ArchiveError;
use replicas::bus::{Handler, Incoming, Outgoing};
use replicas::env::Env;
use replicas::listening::Listening;
use replicas::replica::Replica;
use replicas::replica::advisory::{self, Transfer};
use stream_snapshot::BackupWriter;
use tokio::sync::Semaphore;
use wire::headers::Builder;

use super::interest::Interest;
use super::pages::Pages;

/// How long a client may take to confirm a chunk.
const ACK_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a client may take to subscribe to the deliver subject.
const INTEREST_TIMEOUT: Duration = Duration::from_secs(2);
const CHUNK_BYTES_DEFAULT: i64 = 128 * 1024;
const CHUNK_BYTES_MAX: i64 = 1024 * 1024;
const WINDOW_BYTES_DEFAULT: i64 = 8 * 1024 * 1024;
const WINDOW_BYTES_MAX: i64 = 32 * 1024 * 1024;
/// The window is at most the free memory divided by this, because unconfirmed chunks may still be queued here.
const FREE_PER_WINDOW: u64 = 16;
const BYTES_MIN: i64 = 1024;

/// The size of a chunk, and the number of chunks that may be unconfirmed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Sizes {
    chunk_bytes: usize,
    window_chunks: usize,
}

impl Sizes {
    fn of(request: &SnapshotRequest, free_bytes: u64) -> Sizes {
        let within = |desired: i64, default: i64, max: i64| match desired {
            0 => default,
            desired => desired.clamp(BYTES_MIN, max),
        };
        let chunk = within(request.chunk_size, CHUNK_BYTES_DEFAULT, CHUNK_BYTES_MAX);
        let window = within(request.window_size, WINDOW_BYTES_DEFAULT, WINDOW_BYTES_MAX);
        let window = window.min((free_bytes / FREE_PER_WINDOW) as i64);
        // Both values are positive and fit in a `usize`.
        Sizes {
            chunk_bytes: chunk as usize,
            window_chunks: (window.max(chunk) / chunk) as usize,
        }
    }
}

/// Why a backup ended early.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error("no interest")]
    NoInterest,
    #[error("no flow response")]
    NoFlow,
    #[error(transparent)]
    Store(#[from] messages::Error),
    #[error(transparent)]
    Archive(#[from] ArchiveError),
}

impl Failure {
    fn status(&self) -> (u16, String) {
        match self {
            Failure::NoInterest => (408, "No Interest".to_owned()),
            Failure::NoFlow => (408, "No Flow Response".to_owned()),
            Failure::Store(_) | Failure::Archive(_) => (500, self.to_string()),
        }
    }
}

/// Sends a whole backup, and publishes the advisories for its start and end.
pub(crate) async fn send(
    env: Arc<Env>,
    replica: Arc<Replica>,
    request: SnapshotRequest,
    contents: Contents,
    writer: BackupWriter,
    transfer: Transfer,
) {
    advisory::snapshot_begun(&replica, &contents.state, &transfer);
    let deliver = Bytes::from(request.deliver_subject.clone());
    let mut pages = Pages::new(replica.clone(), contents, writer);
    let outcome = stream_out(&env, &replica, &request, &mut pages).await;
    let headers = match &outcome {
        Ok(()) if pages.lost > 0 => {
            Builder::with_status(204, "").add_number("Weir-Lost-Messages", pages.lost)
        }
        Ok(()) => Builder::with_status(204, ""),
        Err(failure) => {
            let (code, description) = failure.status();
            let (account, stream) = replica.key();
            tracing::warn!(account, stream, %failure, "stream backup aborted");
            Builder::with_status(code, &description)
        }
    };
    let end = Outgoing {
        headers: headers.build().into(),
        ..Outgoing::new(deliver, Bytes::new())
    };
    replica.send(&[end]);
    let error = outcome.err().map(|failure| failure.to_string());
    advisory::snapshot_complete(&replica, &transfer, error.unwrap_or_default());
}

async fn stream_out(
    env: &Env,
    replica: &Replica,
    request: &SnapshotRequest,
    pages: &mut Pages,
) -> Result<(), Failure> {
    let sizes = Sizes::of(request, replica.memory_share().pool().free());
    let bus = &env.bus;
    let (account, stream) = replica.key();
    let acks = format!("$JS.SNAPSHOT.ACK.{stream}.{:016x}", env.random.draw());
    let window = Arc::new(Window::new(sizes.window_chunks));
    let _listening = Listening::open(bus, &account, &format!("{acks}.>"), window.clone());
    let interest = Interest::watch(bus, &account, &request.deliver_subject);
    // The timeout can be ignored here, because the loop below detects a missing subscriber.
    tokio::time::timeout(INTEREST_TIMEOUT, interest.begins())
        .await
        .ok();
    for number in 1u64.. {
        tokio::select! {
            biased;
            () = interest.ends() => return Err(Failure::NoInterest),
            room = tokio::time::timeout(ACK_TIMEOUT, window.take()) => {
                room.map_err(|_| Failure::NoFlow)?;
            }
        }
        let chunk = next_chunk(replica, pages, sizes.chunk_bytes, request.weir_skip_lost).await?;
        let length = chunk.len();
        let is_last = length < sizes.chunk_bytes;
        let message = Outgoing {
            reply: (!is_last).then(|| Bytes::from(format!("{acks}.{length}.{number}"))),
            ..Outgoing::new(request.deliver_subject.clone(), chunk)
        };
        if length > 0 {
            bus.publish(&account, &[message]);
        }
        if is_last {
            break;
        }
        task_cpu::yield_now().await;
    }
    Ok(())
}

/// The next part of a backup, for which messages may have to come from the archive.
async fn next_chunk(
    replica: &Replica,
    pages: &mut Pages,
    bytes: usize,
    skips_lost: bool,
) -> Result<Bytes, Failure> {
    loop {
        match pages.next(bytes).await {
            Err(messages::Error::Archived { seq }) => {
                match replica.bring_back_for_scan(seq).await {
                    Err(error) if skips_lost && error.is_loss() => pages.skip_lost(seq),
                    fetched => fetched?,
                }
            }
            chunk => return Ok(chunk?),
        }
    }
}

/// How many chunks may be sent before the next confirmation.
struct Window {
    chunks: usize,
    room: Semaphore,
}

impl Window {
    fn new(chunks: usize) -> Self {
        Window {
            chunks,
            room: Semaphore::new(chunks),
        }
    }

    async fn take(&self) {
        // The semaphore is never closed.
        if let Ok(room) = self.room.acquire().await {
            room.forget();
        }
    }
}

impl Handler for Window {
    fn deliver(&self, _: &Incoming<'_>) {
        // Surplus confirmations do not enlarge the window.
        if self.room.available_permits() < self.chunks {
            self.room.add_permits(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sizes(chunk_size: i64, window_size: i64) -> (usize, usize) {
        let request = SnapshotRequest {
            chunk_size,
            window_size,
            ..SnapshotRequest::default()
        };
        let sizes = Sizes::of(&request, u64::MAX);
        (sizes.chunk_bytes, sizes.window_chunks)
    }

    #[test]
    fn sizes_have_defaults_and_limits() {
        assert_eq!(sizes(0, 0), (128 * 1024, 64));
        assert_eq!(sizes(1, 1), (1024, 1));
        assert_eq!(sizes(-5, i64::MAX), (1024, 32 * 1024));
        assert_eq!(sizes(i64::MAX, 2048), (1024 * 1024, 1));
        let window = |mib: u64| Sizes::of(&SnapshotRequest::default(), mib << 20).window_chunks;
        assert_eq!([0, 32, 128].map(window), [1, 16, 64]);
    }

    #[tokio::test]
    async fn confirmations_beyond_the_window_do_not_count() {
        let window = Window::new(2);
        let ack = Incoming {
            account: "A",
            subject: b"ack",
            reply: None,
            headers: b"",
            payload: b"",
            connection: 0,
            trace: None,
        };
        for _ in 0..5 {
            window.deliver(&ack);
        }
        window.take().await;
        window.take().await;
        assert_eq!(window.room.available_permits(), 0);
        window.deliver(&ack);
        assert_eq!(window.room.available_permits(), 1);
    }
}
