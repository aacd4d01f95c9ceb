//! The queued input of a session store.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use budget::{Holding, Purpose, Queue, Share, Ticket};
use bytes::Bytes;
use mqtt::frame::Assembler;
use mqtt::session::{Message, QoS};
use mqtt::store::{Access, Input};
use parking_lot::Mutex;
use replicas::bus::{Handler, Incoming};
use tokio::sync::Notify;
use wire::mqtt::{EDGE, Marks, STORE, StoreQueue, is_for_store, link_rules};

/// Above this many queued bytes, frames are dropped, and their edges send them again.
const MAX_BYTES: usize = 64 << 20;
/// Above this many queued bytes, messages from NATS are refused. The remaining capacity is reserved for the edges' frames.
const MAX_BYTES_FOR_MESSAGES: usize = MAX_BYTES / 2;
/// Above this many queued bytes, NATS publishers must wait.
const WINDOW_BYTES: u64 = MAX_BYTES_FOR_MESSAGES as u64 / 4;
/// The maximum number of edges with a partly received frame. If it is reached, or these frames exceed `MAX_BYTES`, all
/// of them are dropped.
const MAX_INCOMPLETE_FRAMES: usize = 256;

pub(super) struct Inbox {
    waiting: Mutex<Waiting>,
    /// Accounts for the memory of the queued inputs, and of those that were taken last.
    queue: Arc<Queue>,
    /// Accounts for the memory of incomplete frames.
    pieces: Holding,
    filled: Notify,
}

#[derive(Default)]
struct Waiting {
    inputs: VecDeque<Input>,
    bytes: usize,
    refused: u64,
    /// Incomplete frames, by reply subject and access. So a peer cannot append to a frame that has more permissions
    /// than its own.
    incomplete: BTreeMap<(Vec<u8>, Access), Assembler>,
}

impl Inbox {
    pub(crate) fn new(share: &Arc<Share>) -> Inbox {
        Inbox {
            waiting: Mutex::default(),
            pieces: share.holding(Purpose::Queues),
            queue: Queue::new(share, WINDOW_BYTES),
            filled: Notify::new(),
        }
    }

    /// Moves all inputs into `inputs`, which must be empty. Returns how many messages were refused since the last call.
    pub(crate) fn take(&self, inputs: &mut VecDeque<Input>) -> u64 {
        let mut waiting = self.waiting.lock();
        *inputs = std::mem::take(&mut waiting.inputs);
        self.queue.set(std::mem::take(&mut waiting.bytes) as u64);
        std::mem::take(&mut waiting.refused)
    }

    /// Waits for an input. It first releases the memory of the inputs that were taken last, so that their publishers resume.
    pub(crate) async fn filled(&self) {
        {
            let waiting = self.waiting.lock();
            self.queue.set(waiting.bytes as u64);
        }
        while self.waiting.lock().inputs.is_empty() {
            self.filled.notified().await;
        }
    }

    fn add(&self, input: Input, max_bytes: usize) -> bool {
        let mut waiting = self.waiting.lock();
        // An input is always accepted into an empty inbox, so that the store makes progress even while publishes hold
        // all of the memory.
        if waiting.inputs.is_empty() {
            self.queue.push(input.size() as u64);
        } else if waiting.bytes >= max_bytes || !self.queue.try_push(input.size() as u64) {
            return false;
        }
        waiting.bytes += input.size();
        waiting.inputs.push_back(input);
        if waiting.inputs.len() == 1 {
            drop(waiting);
            self.filled.notify_one();
        }
        true
    }
}

pub(super) struct Frames {
    pub inbox: Arc<Inbox>,
    pub is_remote: bool,
}

impl Handler for Frames {
    fn deliver(&self, message: &Incoming<'_>) {
        // The reply subject authenticates the edge: no client can use this prefix, or make the server use it.
        let Some(edge) = message.reply.filter(|it| it.starts_with(EDGE.as_bytes())) else {
            return;
        };
        let access = access(message);
        let frame = if wire::headers::get(message.headers, wire::mqtt::PIECE).is_none() {
            Some(Bytes::copy_from_slice(message.payload))
        } else {
            let incomplete = &mut self.inbox.waiting.lock().incomplete;
            let sender = (edge.to_vec(), access.clone());
            let mut assembler = incomplete.remove(&sender).unwrap_or_default();
            let bytes: usize = incomplete.values().map(Assembler::len).sum();
            let is_over = bytes > MAX_BYTES || bytes as u64 > self.inbox.pieces.ceiling();
            if incomplete.len() >= MAX_INCOMPLETE_FRAMES || is_over {
                incomplete.clear();
            }
            let frame = assembler.add(message.headers, message.payload);
            incomplete.extend((!assembler.is_empty()).then_some((sender, assembler)));
            let bytes: usize = incomplete.values().map(Assembler::len).sum();
            self.inbox.pieces.set(bytes as u64);
            frame
        };
        if let Some(frame) = frame {
            let is_remote = self.is_remote;
            self.inbox.add(
                Input::Frame {
                    frame,
                    is_remote,
                    access,
                },
                MAX_BYTES,
            );
        }
    }
}

fn access(message: &Incoming<'_>) -> Access {
    Access(
        link_rules(message.headers)
            .map(Bytes::copy_from_slice)
            .collect(),
    )
}

/// Takes the retained messages of other domains.
pub(super) struct Retained(pub Arc<Inbox>);

impl Handler for Retained {
    fn deliver(&self, message: &Incoming<'_>) {
        // The reply subject authenticates the store: no client can use this prefix, or make the server use it.
        if !message
            .reply
            .is_some_and(|it| it.starts_with(STORE.as_bytes()))
        {
            return;
        }
        let input = Input::Retained {
            subject: Bytes::copy_from_slice(message.subject),
            payload: Bytes::copy_from_slice(message.payload),
            access: access(message),
        };
        if !self.0.add(input, MAX_BYTES_FOR_MESSAGES) {
            self.0.waiting.lock().refused += 1;
        }
    }
}

/// Receives the messages to store that do not come from the store's own devices.
pub(super) struct Messages {
    pub inbox: Arc<Inbox>,
    pub queue: StoreQueue,
}

impl Handler for Messages {
    fn backpressure(&self) -> Option<Ticket> {
        self.inbox.queue.ticket()
    }

    fn deliver(&self, incoming: &Incoming<'_>) {
        // Filter again here, because nats-server and older releases forward every message that matches the subscription.
        let queue = self.queue.name().as_bytes();
        if !is_for_store(queue, incoming.subject, incoming.headers) {
            return;
        }
        let marks = Marks::read(incoming.headers);
        let reply = incoming.reply.map(Bytes::copy_from_slice);
        let (confirm, reply) = match marks.confirm {
            true => (reply, None),
            false => (None, reply),
        };
        let message = Message {
            subject: Bytes::copy_from_slice(incoming.subject),
            reply: reply.unwrap_or_default(),
            headers: Bytes::copy_from_slice(incoming.headers),
            payload: Bytes::copy_from_slice(incoming.payload),
            qos: QoS::from_level(marks.qos).unwrap_or_default(),
            retain: marks.retain == Some(true),
            expiry_seconds: marks.expiry_seconds,
        };
        let input = Input::Message { message, confirm };
        if !self.inbox.add(input, MAX_BYTES_FOR_MESSAGES) {
            self.inbox.waiting.lock().refused += 1;
        }
    }
}
