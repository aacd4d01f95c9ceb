//! Limits the resources that connections to a monitoring port can hold. Connecting needs no login.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::serve::Listener;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;
use tokio::time::{Instant, Sleep, sleep};

/// One more connection closes the oldest, so that idle ones cannot keep a health probe out.
const CONNECTIONS_MAX: usize = 256;
const HEAD_TIMEOUT: Duration = Duration::from_secs(5);
const HEAD_BYTES_MAX: usize = 64 * 1024;
/// The time allowed for a response, which may be a CPU profile, and between requests.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);

/// Monitoring takes at most a quarter of the file descriptors that clients leave free.
fn connections_max() -> usize {
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    let share = budget::reserved_descriptors(limit.unwrap_or(u64::MAX)) / 4;
    share.min(CONNECTIONS_MAX as u64) as usize
}

pub(crate) struct LimitedListener<L> {
    inner: L,
    /// Oldest first. Dropping one closes its connection.
    open: VecDeque<oneshot::Sender<()>>,
}

impl<L> LimitedListener<L> {
    pub(crate) fn new(inner: L) -> Self {
        let open = VecDeque::new();
        LimitedListener { inner, open }
    }
}

impl<L: Listener> Listener for LimitedListener<L> {
    type Io = Limited<L::Io>;
    type Addr = L::Addr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        let (io, address) = self.inner.accept().await;
        self.open.retain(|sender| !sender.is_closed());
        if self.open.len() >= connections_max() {
            self.open.pop_front();
        }
        let (sender, evicted) = oneshot::channel();
        self.open.push_back(sender);
        let limited = Limited {
            io,
            evicted: Some(evicted),
            deadline: Box::pin(sleep(HEAD_TIMEOUT)),
            head_bytes: 0,
            line_bytes: 0,
        };
        (limited, address)
    }

    fn local_addr(&self) -> io::Result<Self::Addr> {
        self.inner.local_addr()
    }
}

pub(crate) struct Limited<Io> {
    io: Io,
    /// `None` once the connection has exceeded a limit.
    evicted: Option<oneshot::Receiver<()>>,
    deadline: Pin<Box<Sleep>>,
    /// The size of the request head received so far, and of its last line without line ends.
    head_bytes: usize,
    line_bytes: usize,
}

impl<Io> Limited<Io> {
    fn check(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        let is_evicted = (self.evicted.as_mut()).is_none_or(|it| Pin::new(it).poll(cx).is_ready());
        if is_evicted
            || self.head_bytes > HEAD_BYTES_MAX
            || self.deadline.as_mut().poll(cx).is_ready()
        {
            self.evicted = None;
            return Err(io::ErrorKind::TimedOut.into());
        }
        Ok(())
    }

    fn note(&mut self, received: &[u8]) {
        for byte in received {
            if self.head_bytes == 0 {
                let deadline = self.deadline.deadline().min(Instant::now() + HEAD_TIMEOUT);
                self.deadline.as_mut().reset(deadline);
            }
            self.head_bytes += 1;
            match byte {
                b'\n' if self.line_bytes == 0 && self.head_bytes > 2 => {
                    self.head_bytes = 0;
                    self.deadline.as_mut().reset(Instant::now() + IDLE_TIMEOUT);
                }
                b'\n' => self.line_bytes = 0,
                b'\r' => {}
                _ => self.line_bytes += 1,
            }
        }
    }
}

impl<Io: AsyncRead + Unpin> AsyncRead for Limited<Io> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        room: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check(cx)?;
        let before = room.filled().len();
        ready!(Pin::new(&mut self.io).poll_read(cx, room))?;
        self.note(&room.filled()[before..]);
        Poll::Ready(Ok(()))
    }
}

impl<Io: AsyncWrite + Unpin> AsyncWrite for Limited<Io> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check(cx)?;
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

    use super::*;

    /// Accepts at once, and keeps the other ends.
    #[derive(Default)]
    struct Pipes(Vec<DuplexStream>);

    impl Listener for Pipes {
        type Io = DuplexStream;
        type Addr = ();

        async fn accept(&mut self) -> (DuplexStream, ()) {
            let (near, far) = duplex(2 * HEAD_BYTES_MAX);
            self.0.push(far);
            (near, ())
        }

        fn local_addr(&self) -> io::Result<()> {
            Ok(())
        }
    }

    async fn lifetime(sent: &[u8]) -> Duration {
        let (mut listener, begun) = (LimitedListener::new(Pipes::default()), Instant::now());
        let (mut connection, ()) = listener.accept().await;
        listener.inner.0[0].write_all(sent).await.unwrap();
        connection.read_to_end(&mut Vec::new()).await.unwrap_err();
        begun.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_head_has_little_time_and_space() {
        assert_eq!(lifetime(b"").await, HEAD_TIMEOUT);
        assert_eq!(lifetime(b"GET / HTTP/1.1\r\n").await, HEAD_TIMEOUT);
        assert_eq!(lifetime(b"GET / HTTP/1.1\r\n\r\n").await, IDLE_TIMEOUT);
        assert_eq!(lifetime(b"GET / HTTP/1.1\r\n\r\nGET").await, HEAD_TIMEOUT);
        assert_eq!(lifetime(&[b'x'; HEAD_BYTES_MAX + 1]).await, Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn one_connection_too_many_closes_the_oldest() {
        let (mut listener, begun) = (LimitedListener::new(Pipes::default()), Instant::now());
        let mut open = Vec::new();
        for _ in 0..=connections_max() {
            open.push(listener.accept().await.0);
        }
        open[0].read_u8().await.unwrap_err();
        assert_eq!(begun.elapsed(), Duration::ZERO);
        open[1].read_u8().await.unwrap_err();
        assert_eq!(begun.elapsed(), HEAD_TIMEOUT);
    }
}
