//! The end of a connection whose other side is still there.
//!
//! Where a socket is closed with input that nobody has read, the system tells the other side that the connection broke, and
//! what was written last may be lost: why a client is refused, for example. So writing ends first, and what still
//! comes is read and dropped until the other side has heard enough.

use std::time::Duration;

use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    sync::{Semaphore, watch},
    time::timeout,
};

/// Time for the other side to read the last words, and to end the connection, too.
pub(crate) const PATIENCE: Duration = Duration::from_secs(1);
/// Bytes that it may still send.
const REST_MAX_BYTES: u64 = 16 * 1024 * 1024;
/// Connections of this process that wait for it at the same time. Any more are closed at once.
const PLACES_MAX: usize = 1024;

/// Knows when nothing is left to be written to the connections of a server that ends.
#[derive(Default)]
pub(crate) struct OpenConnections(watch::Sender<()>);

/// Held by each connection until its last words are written.
pub(crate) struct OpenConnection(
    #[expect(dead_code, reason = "what counts is that it exists")] watch::Receiver<()>,
);

impl OpenConnections {
    pub fn register(&self) -> OpenConnection {
        OpenConnection(self.0.subscribe())
    }

    /// Resolves when no connection is left that has something to write.
    pub async fn all_closed(&self) {
        self.0.closed().await;
    }
}

static PLACES: Semaphore = Semaphore::const_new(PLACES_MAX);

/// Says that nothing follows, and waits a moment until the other side has read everything.
pub(crate) async fn hang_up(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) {
    let Ok(_place) = PLACES.try_acquire() else {
        return;
    };
    let rest = async {
        stream.shutdown().await?;
        tokio::io::copy(&mut stream.take(REST_MAX_BYTES), &mut tokio::io::sink()).await
    };
    // Who is gone, or does not stop, is not waited for.
    let _ = timeout(PATIENCE, rest).await;
}
