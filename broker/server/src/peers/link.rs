//! One connection to a peer.
//!
//! Small frames leave together in one write, so that the heartbeats of many groups cost one system call. Large ones are
//! queued by flow and sent round-robin, so that one group's backlog does not hold up the others.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::io;
use std::sync::Arc;

use bytes::{Buf as _, Bytes, BytesMut};
use engine::peer::frame::{self, Kind};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{Notify, oneshot};

/// Space reserved for one read, and the least that is read into, in bytes.
const READ_BYTES: usize = 64 * 1024;
const READ_ROOM_BYTES_MIN: usize = 16 * 1024;
/// A longer body is not copied into the shared buffer.
const SMALL_BYTES_MAX: usize = 32 * 1024;

pub(super) struct Link {
    outbox: Mutex<Outbox>,
    bytes_max: usize,
    wake: Notify,
    closed: Notify,
    waiting: Mutex<HashMap<u64, oneshot::Sender<Result<Bytes, Failure>>>>,
}

/// Why a request has no answer.
pub(super) enum Failure {
    Closed(String),
    Rejected(String),
}

#[derive(Default)]
struct Outbox {
    small: BytesMut,
    flows: BTreeMap<u64, VecDeque<Frame>>,
    flow_bytes: usize,
    next_flow: u64,
    is_closed: bool,
}

struct Frame {
    kind: Kind,
    id: u64,
    channel: Option<u8>,
    body: Bytes,
}

impl Frame {
    fn put_head(&self, out: &mut BytesMut) {
        frame::put_head(
            out,
            self.kind,
            self.id,
            self.channel.as_slice(),
            self.body.len(),
        );
    }
}

impl Outbox {
    fn next_large(&mut self) -> Option<Frame> {
        let flow = *self
            .flows
            .range(self.next_flow..)
            .chain(&self.flows)
            .next()?
            .0;
        let frames = self.flows.get_mut(&flow)?;
        let frame = frames.pop_front()?;
        if frames.is_empty() {
            self.flows.remove(&flow);
        }
        self.next_flow = flow.wrapping_add(1);
        self.flow_bytes -= frame.body.len();
        Some(frame)
    }
}

/// Cancels a request when dropped.
struct Awaited(Arc<Link>, u64);

impl Drop for Awaited {
    fn drop(&mut self) {
        self.0.waiting.lock().remove(&self.1);
    }
}

impl Link {
    pub(super) fn new(bytes_max: usize) -> Self {
        Link {
            outbox: Mutex::default(),
            bytes_max,
            wake: Notify::new(),
            closed: Notify::new(),
            waiting: Mutex::default(),
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.outbox.lock().is_closed
    }

    /// Queues a request at once. Those of one flow keep their order.
    pub(super) fn request(
        self: Arc<Self>,
        flow: u64,
        id: u64,
        channel: u8,
        body: Bytes,
    ) -> impl Future<Output = Result<Bytes, Failure>> {
        let (sender, answer) = oneshot::channel();
        self.waiting.lock().insert(id, sender);
        let queued = self.push(
            flow,
            Frame {
                kind: Kind::Request,
                id,
                channel: Some(channel),
                body,
            },
        );
        let awaited = Awaited(self, id);
        async move {
            let _awaited = awaited;
            queued?;
            answer
                .await
                .map_err(|_| Failure::Closed("connection closed".into()))?
        }
    }

    /// An answer that cannot be queued is missed by the peer's timeout.
    pub(super) fn answer(&self, kind: Kind, id: u64, body: Bytes) {
        self.push(
            id,
            Frame {
                kind,
                id,
                channel: None,
                body,
            },
        )
        .ok();
    }

    fn push(&self, flow: u64, frame: Frame) -> Result<(), Failure> {
        let mut outbox = self.outbox.lock();
        let queued = outbox.small.len() + outbox.flow_bytes;
        if outbox.is_closed {
            return Err(Failure::Closed("connection is closed".into()));
        }
        let is_small = frame.body.len() <= SMALL_BYTES_MAX && !outbox.flows.contains_key(&flow);
        if self.bytes_max < if is_small { outbox.small.len() } else { queued } {
            return Err(Failure::Closed("peer send queue is full".into()));
        }
        if is_small {
            frame.put_head(&mut outbox.small);
            outbox.small.extend_from_slice(&frame.body);
        } else {
            outbox.flow_bytes += frame.body.len();
            outbox.flows.entry(flow).or_default().push_back(frame);
        }
        drop(outbox);
        if queued == 0 {
            self.wake.notify_one();
        }
        Ok(())
    }

    pub(super) fn close(&self, reason: &str) {
        *self.outbox.lock() = Outbox {
            is_closed: true,
            ..Outbox::default()
        };
        self.closed.notify_one();
        for (_, waiting) in self.waiting.lock().drain() {
            waiting.send(Err(Failure::Closed(reason.to_owned()))).ok();
        }
    }

    /// Drives the calling side until the connection ends or the link is closed.
    pub(super) async fn run<S: AsyncRead + AsyncWrite>(
        self: Arc<Self>,
        dial: impl Future<Output = io::Result<S>>,
    ) {
        let exchange = async {
            let (reader, writer) = tokio::io::split(dial.await?);
            tokio::select! {
                ended = read_answers(reader, &self) => ended,
                ended = self.clone().write_frames(writer) => ended,
            }
        };
        let ended = tokio::select! {
            ended = exchange => ended,
            () = self.closed.notified() => return,
        };
        self.close(
            &ended
                .err()
                .map_or_else(|| "connection closed".to_owned(), |error| error.to_string()),
        );
    }

    pub(super) async fn write_frames<W: AsyncWrite + Unpin>(
        self: Arc<Self>,
        mut writer: W,
    ) -> io::Result<()> {
        loop {
            let (small, large) = {
                let mut outbox = self.outbox.lock();
                (outbox.small.split(), outbox.next_large())
            };
            if small.is_empty() && large.is_none() {
                self.wake.notified().await;
                continue;
            }
            writer.write_all(&small).await?;
            if let Some(frame) = large.filter(|frame| {
                frame.kind != Kind::Request || self.waiting.lock().contains_key(&frame.id)
            }) {
                let mut head = BytesMut::new();
                frame.put_head(&mut head);
                writer.write_all_buf(&mut head.chain(frame.body)).await?;
            }
            writer.flush().await?;
        }
    }
}

/// The next frame of a connection, or nothing if it has ended.
pub(super) async fn read_frame<R: AsyncRead + Unpin>(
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
