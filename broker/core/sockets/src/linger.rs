//! Lingering close of a connection whose peer is still there.
//!
//! Closing a socket with unread input resets the connection, and the last output may be lost, such as the error for a
//! rejected client. So the write side is shut down first, and further input is discarded until the peer closes too.

use std::time::Duration;

use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    sync::{Semaphore, watch},
    time::timeout,
};

/// Time for the peer to read the final output and close its side.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of bytes of input that are discarded meanwhile.
const DISCARD_MAX_BYTES: u64 = 16 * 1024 * 1024;
/// Maximum number of connections of this process that linger at the same time. Any more are closed at once.
const LINGERING_MAX: usize = 1024;

/// Tracks the connections that may still have output to write, for shutdown.
#[derive(Default)]
pub(crate) struct OpenConnections(watch::Sender<()>);

/// Held by each connection until its final output is written.
pub(crate) struct OpenConnection(
    #[expect(dead_code, reason = "held only to be dropped")] watch::Receiver<()>,
);

impl OpenConnections {
    pub fn register(&self) -> OpenConnection {
        OpenConnection(self.0.subscribe())
    }

    /// Resolves when no connection has output left to write.
    pub async fn all_closed(&self) {
        self.0.closed().await;
    }
}

static PERMITS: Semaphore = Semaphore::const_new(LINGERING_MAX);

/// Shuts down the write side, and waits briefly for the peer to read everything and close.
pub(crate) async fn close_gracefully(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) {
    let Ok(_permit) = PERMITS.try_acquire() else {
        return;
    };
    let drain = async {
        stream.shutdown().await?;
        tokio::io::copy(&mut stream.take(DISCARD_MAX_BYTES), &mut tokio::io::sink()).await
    };
    // Errors are ignored, and a peer that keeps sending is not waited for.
    let _ = timeout(TIMEOUT, drain).await;
}
