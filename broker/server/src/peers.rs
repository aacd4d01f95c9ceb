//! Requests between the servers of a cluster, beside the routes: consensus and JetStream's own
//! questions, multiplexed over two connections per pair (urgent and bulk). Frames waiting for one
//! connection leave in one write, so that the heartbeats of many groups cost one system call.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use consensus::{BoxFuture, Lane, NodeId, Transport, TransportError};
use engine::level::Level;
use engine::peer::frame::{self, Kind};
use engine::peer::{Hello, UnsupportedRpc};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{Notify, oneshot};

/// Room made for one read, and the least that is read into, in bytes.
const READ_BYTES: usize = 64 * 1024;
const READ_ROOM_BYTES_MIN: usize = 16 * 1024;
/// Bytes that may wait for one connection; requests beyond fail at once and are tried again later.
const OUTBOX_BYTES_MAX: usize = 256 * 1024 * 1024;
/// Requests of one peer that are handled at the same time.
const HANDLED_AT_ONCE_MAX: usize = 4096;
/// A byte stream to a peer, TLS or not.
pub trait PeerStream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> PeerStream for T {}

/// Opens a connection to a peer.
pub trait Dialer: Send + Sync {
    fn dial(&self, to: NodeId) -> BoxFuture<'static, io::Result<Box<dyn PeerStream>>>;
}

/// The outcome of a peer's request.
pub type Reply = BoxFuture<'static, Result<Bytes, UnsupportedRpc>>;

/// Answers the requests of peers.
pub trait Service: Send + Sync {
    /// Whether the peer may be served. Asked for each request, since the feature level may have been raised.
    fn admits(&self, peer: &Hello) -> bool;

    /// Called in the order in which the requests of a connection came in. Must be quick: what takes long is
    /// left to the future.
    fn handle(&self, from: NodeId, request: Bytes) -> Reply;
}

/// Who asks: the first byte of every request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Channel {
    Consensus = 0,
    JetStream = 1,
    /// Nobody: the answer itself is what counts.
    Pulse = 2,
}

impl Channel {
    pub fn of(byte: u8) -> Option<Self> {
        let all = [Channel::Consensus, Channel::JetStream, Channel::Pulse];
        all.into_iter().find(|channel| *channel as u8 == byte)
    }
}

/// All connections to peers. Cheap to clone.
#[derive(Clone)]
pub struct Peers {
    shared: Arc<Shared>,
}

struct Shared {
    dialer: Arc<dyn Dialer>,
    links: Mutex<HashMap<(NodeId, bool), Arc<Link>>>,
    next_id: AtomicU64,
}

/// The calling side of one connection; dialled when first used and again after it broke.
struct Link {
    outbox: Mutex<Outbox>,
    wake: Notify,
    waiting: Mutex<HashMap<u64, oneshot::Sender<Result<Bytes, Failure>>>>,
}

/// Why a request that was sent has no answer.
enum Failure {
    Closed(String),
    Rejected(String),
}

#[derive(Default)]
struct Outbox {
    buffer: BytesMut,
    closed: bool,
}

impl Peers {
    pub fn new(dialer: Arc<dyn Dialer>) -> Self {
        let links = Mutex::default();
        Peers {
            shared: Arc::new(Shared {
                dialer,
                links,
                next_id: AtomicU64::new(1),
            }),
        }
    }

    /// Sends a request over the urgent or the bulk connection and waits for the answer.
    pub fn call_on(
        &self,
        to: NodeId,
        channel: Channel,
        bulk: bool,
        request: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let link = self.link(to, bulk);
        let id = self.shared.next_id.fetch_add(1, Ordering::Relaxed);
        Box::pin(async move {
            let (sender, answer) = oneshot::channel();
            link.send(id, channel, &request, sender)
                .map_err(|reason| TransportError::Lost { to, reason })?;
            let outcome = tokio::time::timeout(timeout, answer).await;
            match outcome {
                Ok(Ok(Ok(answer))) => Ok(answer),
                Ok(Ok(Err(Failure::Rejected(reason)))) => {
                    tracing::warn!(peer = %to, ?reason, "peer rejected a request");
                    Err(TransportError::Rejected { to, reason })
                }
                Ok(Ok(Err(Failure::Closed(reason)))) => Err(TransportError::Lost { to, reason }),
                Ok(Err(_)) => Err(TransportError::Unreachable { to }),
                Err(_) => {
                    link.waiting.lock().remove(&id);
                    let timeout_ms = timeout.as_millis() as u64;
                    Err(TransportError::Timeout { to, timeout_ms })
                }
            }
        })
    }

    /// Serves the requests that arrive on an accepted connection until it ends.
    pub async fn serve(from: Hello, stream: Box<dyn PeerStream>, service: Arc<dyn Service>) {
        let (mut reader, writer) = tokio::io::split(stream);
        let link = Arc::new(Link::new());
        let sender = tokio::spawn(write_frames(writer, link.clone()));
        let slots = Arc::new(tokio::sync::Semaphore::new(HANDLED_AT_ONCE_MAX));
        let mut input = BytesMut::new();
        while let Ok(Some((kind, id, body))) = read_frame(&mut reader, &mut input).await {
            if kind != Kind::Request || !service.admits(&from) {
                break;
            }
            let Ok(slot) = slots.clone().acquire_owned().await else {
                break;
            };
            // Handed over here, so that requests keep their order; only the answers are waited for elsewhere.
            let answer = service.handle(from.node, body);
            let link = link.clone();
            tokio::spawn(async move {
                let (kind, body) = match answer.await {
                    Ok(answer) => (Kind::Answer, answer),
                    Err(_) if from.levels.max < Level::V2 => (Kind::Answer, Bytes::new()),
                    Err(error) => (Kind::Error, error.to_string().into()),
                };
                link.push(kind, id, &[], &body).ok();
                drop(slot);
            });
        }
        link.close("connection ended");
        sender.abort();
    }

    /// Drops the connections to a peer that left or changed its address.
    pub fn forget(&self, peer: NodeId) {
        let mut links = self.shared.links.lock();
        for bulk in [false, true] {
            if let Some(link) = links.remove(&(peer, bulk)) {
                link.close("peer is gone");
            }
        }
    }

    /// Drops all connections.
    pub fn forget_all(&self) {
        for (_, link) in self.shared.links.lock().drain() {
            link.close("jetstream is off");
        }
    }

    fn link(&self, to: NodeId, bulk: bool) -> Arc<Link> {
        let mut links = self.shared.links.lock();
        if let Some(link) = links.get(&(to, bulk))
            && !link.outbox.lock().closed
        {
            return link.clone();
        }
        let link = Arc::new(Link::new());
        links.insert((to, bulk), link.clone());
        tokio::spawn(run_link(self.shared.dialer.dial(to), link.clone()));
        link
    }
}

impl Transport for Peers {
    fn call(
        &self,
        to: NodeId,
        lane: Lane,
        request: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        self.call_on(
            to,
            Channel::Consensus,
            lane == Lane::Snapshot,
            request,
            timeout,
        )
    }
}

impl Link {
    fn new() -> Self {
        Link {
            outbox: Mutex::default(),
            wake: Notify::new(),
            waiting: Mutex::default(),
        }
    }

    fn send(
        &self,
        id: u64,
        channel: Channel,
        request: &[u8],
        answer: oneshot::Sender<Result<Bytes, Failure>>,
    ) -> Result<(), String> {
        self.waiting.lock().insert(id, answer);
        let pushed = self.push(Kind::Request, id, &[channel as u8], request);
        if pushed.is_err() {
            self.waiting.lock().remove(&id);
        }
        pushed
    }

    fn push(&self, kind: Kind, id: u64, prefix: &[u8], body: &[u8]) -> Result<(), String> {
        let mut outbox = self.outbox.lock();
        if outbox.closed {
            return Err("connection is closed".into());
        }
        if outbox.buffer.len() + body.len() > OUTBOX_BYTES_MAX {
            return Err("too many bytes are waiting".into());
        }
        let first = outbox.buffer.is_empty();
        frame::put(&mut outbox.buffer, kind, id, [prefix, body]);
        drop(outbox);
        if first {
            self.wake.notify_one();
        }
        Ok(())
    }

    fn close(&self, reason: &str) {
        {
            let mut outbox = self.outbox.lock();
            outbox.closed = true;
            outbox.buffer = BytesMut::new();
        }
        self.wake.notify_one();
        for (_, waiting) in self.waiting.lock().drain() {
            waiting.send(Err(Failure::Closed(reason.to_owned()))).ok();
        }
    }
}

async fn run_link(dial: BoxFuture<'static, io::Result<Box<dyn PeerStream>>>, link: Arc<Link>) {
    let reason = match dial.await {
        Ok(stream) => {
            let (reader, writer) = tokio::io::split(stream);
            tokio::select! {
                ended = read_answers(reader, &link) => ended,
                ended = write_frames(writer, link.clone()) => ended,
            }
            .err()
            .map_or_else(|| "connection ended".to_owned(), |error| error.to_string())
        }
        Err(error) => error.to_string(),
    };
    link.close(&reason);
}

/// The next frame of a connection, or nothing if it has ended.
async fn read_frame<R: AsyncRead + Unpin>(
    reader: &mut R,
    input: &mut BytesMut,
) -> io::Result<Option<(Kind, u64, Bytes)>> {
    loop {
        if let Some(frame) = frame::split(input)? {
            return Ok(Some(frame));
        }
        if input.capacity() - input.len() < READ_ROOM_BYTES_MIN {
            input.reserve(READ_BYTES);
        }
        if reader.read_buf(input).await? == 0 {
            return Ok(None);
        }
    }
}

async fn read_answers<R: AsyncRead + Unpin>(mut reader: R, link: &Link) -> io::Result<()> {
    let mut input = BytesMut::new();
    while let Some((kind, id, body)) = read_frame(&mut reader, &mut input).await? {
        let answer = match kind {
            Kind::Answer => Ok(body),
            Kind::Error => Err(Failure::Rejected(String::from_utf8_lossy(&body).into())),
            Kind::Request => {
                return Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    "unexpected request",
                ));
            }
        };
        if let Some(waiting) = link.waiting.lock().remove(&id) {
            waiting.send(answer).ok();
        }
    }
    Ok(())
}

async fn write_frames<W: AsyncWrite + Unpin>(mut writer: W, link: Arc<Link>) -> io::Result<()> {
    loop {
        let frames = {
            let mut outbox = link.outbox.lock();
            if outbox.closed {
                return Ok(());
            }
            outbox.buffer.split()
        };
        if frames.is_empty() {
            link.wake.notified().await;
            continue;
        }
        writer.write_all(&frames).await?;
        writer.flush().await?;
    }
}

#[cfg(test)]
mod tests {
    use bytes::Buf as _;
    use engine::level::LevelRange;
    use engine::peer::Question;
    use futures::FutureExt as _;

    use super::*;

    fn hello(level: Level) -> Hello {
        Hello {
            node: NodeId(1),
            levels: LevelRange {
                min: level,
                max: level,
            },
        }
    }

    struct Echo;
    impl Service for Echo {
        fn admits(&self, peer: &Hello) -> bool {
            peer.levels.min <= Level::NEWEST
        }

        fn handle(&self, from: NodeId, request: Bytes) -> Reply {
            Box::pin(async move {
                if request[1] == b'{' {
                    Question::decode(&request[1..])?;
                }
                Ok(Bytes::from(format!("{} {:?}", from.0, &request[..])))
            })
        }
    }

    /// Dials an in-memory connection to an [`Echo`], as a server of this level.
    struct ToEcho(Level);
    impl Dialer for ToEcho {
        fn dial(&self, to: NodeId) -> BoxFuture<'static, io::Result<Box<dyn PeerStream>>> {
            let caller = hello(self.0);
            Box::pin(async move {
                if to == NodeId(9) {
                    return Err(io::ErrorKind::ConnectionRefused.into());
                }
                let (near, far) = tokio::io::duplex(1000);
                tokio::spawn(Peers::serve(caller, Box::new(far), Arc::new(Echo)));
                Ok(Box::new(near) as Box<dyn PeerStream>)
            })
        }
    }

    fn call(
        peers: &Peers,
        to: u64,
        body: &'static [u8],
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let timeout = Duration::from_secs(5);
        peers.call_on(
            NodeId(to),
            Channel::JetStream,
            false,
            Bytes::from_static(body),
            timeout,
        )
    }

    #[tokio::test]
    async fn answers_find_their_requests() {
        let peers = Peers::new(Arc::new(ToEcho(Level::NEWEST)));
        let (one, two) = tokio::join!(call(&peers, 2, b"\x07"), call(&peers, 2, b"\x08"));
        assert_eq!(one.unwrap(), "1 [1, 7]");
        assert_eq!(two.unwrap(), "1 [1, 8]");
    }

    /// Notes the order in which it is given requests.
    struct Listener(Arc<Mutex<Vec<u16>>>);
    impl Service for Listener {
        fn admits(&self, _: &Hello) -> bool {
            true
        }

        fn handle(&self, _: NodeId, mut request: Bytes) -> Reply {
            request.advance(1);
            self.0.lock().push(request.get_u16());
            Box::pin(std::future::ready(Ok(Bytes::new())))
        }
    }

    struct ToListener(Arc<Listener>);
    impl Dialer for ToListener {
        fn dial(&self, _: NodeId) -> BoxFuture<'static, io::Result<Box<dyn PeerStream>>> {
            let listener = self.0.clone();
            Box::pin(async move {
                let (near, far) = tokio::io::duplex(100_000);
                tokio::spawn(Peers::serve(hello(Level::NEWEST), Box::new(far), listener));
                Ok(Box::new(near) as Box<dyn PeerStream>)
            })
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn requests_are_handled_in_their_order() {
        let heard = Arc::<Mutex<Vec<u16>>>::default();
        let listener = Arc::new(Listener(heard.clone()));
        let peers = Peers::new(Arc::new(ToListener(listener)));
        let timeout = Duration::from_secs(20);
        let numbers: Vec<u16> = (0..2000).collect();
        let mut calls = Vec::new();
        for number in &numbers {
            let request = Bytes::copy_from_slice(&number.to_be_bytes());
            let mut call = peers.call_on(NodeId(2), Channel::Consensus, false, request, timeout);
            // The first poll sends the request; its answer may be there by then.
            match (&mut call).now_or_never() {
                Some(answer) => assert_eq!(answer.unwrap(), ""),
                None => calls.push(call),
            }
        }
        for answer in futures::future::join_all(calls).await {
            answer.unwrap();
        }
        assert_eq!(*heard.lock(), numbers);
    }

    #[tokio::test]
    async fn a_peer_that_cannot_be_reached_fails_the_call_and_is_dialled_again() {
        let peers = Peers::new(Arc::new(ToEcho(Level::NEWEST)));
        for _ in 0..2 {
            let failed = call(&peers, 9, b"x").await;
            assert!(
                matches!(failed, Err(TransportError::Lost { .. })),
                "{failed:?}"
            );
        }
    }

    const UNKNOWN_RPC: &[u8] = br#"{"ask":"teleport"}"#;

    #[tokio::test]
    async fn an_unknown_rpc_gets_an_error_and_spares_other_requests() {
        let peers = Peers::new(Arc::new(ToEcho(Level::NEWEST)));
        let (unknown, known) = tokio::join!(call(&peers, 2, UNKNOWN_RPC), call(&peers, 2, b"x"));
        let Err(TransportError::Rejected { reason, .. }) = unknown else {
            panic!("{unknown:?}")
        };
        assert!(reason.contains("teleport"), "{reason}");
        known.unwrap();
    }

    #[tokio::test]
    async fn a_level_1_peer_gets_no_error_frame() {
        let peers = Peers::new(Arc::new(ToEcho(Level::BASE)));
        assert_eq!(call(&peers, 2, UNKNOWN_RPC).await.unwrap(), "");
    }

    #[tokio::test]
    async fn an_incompatible_peer_is_not_served() {
        let peers = Peers::new(Arc::new(ToEcho(Level(99))));
        let refused = call(&peers, 2, b"x").await;
        assert!(matches!(refused, Err(TransportError::Lost { .. })));
    }
}
