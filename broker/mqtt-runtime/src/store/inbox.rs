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

/// Beyond this, frames are dropped, and their edges send them again.
const MAX_BYTES: usize = 64 << 20;
/// Beyond this, messages from NATS are refused. The rest is left to the edges.
const MAX_BYTES_FOR_MESSAGES: usize = MAX_BYTES / 2;
/// Beyond this, their publishers wait.
const WINDOW_BYTES: u64 = MAX_BYTES_FOR_MESSAGES as u64 / 4;
/// Edges whose frames are partly here. With more, or with more bytes of them than the above, all those frames are dropped.
const MAX_INCOMPLETE_FRAMES: usize = 256;

pub(super) struct Inbox {
    waiting: Mutex<Waiting>,
    /// For the inputs that wait, and those that were taken last.
    queue: Arc<Queue>,
    /// For incomplete frames.
    pieces: Holding,
    filled: Notify,
}

#[derive(Default)]
struct Waiting {
    inputs: VecDeque<Input>,
    bytes: usize,
    refused: u64,
    /// By reply subject and links, so that a peer cannot add to a frame that has more permissions.
    incomplete: BTreeMap<(Vec<u8>, Access), Assembler>,
}

impl Inbox {
    pub fn new(share: &Arc<Share>) -> Inbox {
        Inbox {
            waiting: Mutex::default(),
            pieces: share.holding(Purpose::Queues),
            queue: Queue::new(share, WINDOW_BYTES),
            filled: Notify::new(),
        }
    }

    /// Moves everything into an empty queue. Returns how many messages were refused since the last call.
    pub fn take(&self, inputs: &mut VecDeque<Input>) -> u64 {
        let mut waiting = self.waiting.lock();
        *inputs = std::mem::take(&mut waiting.inputs);
        self.queue.set(std::mem::take(&mut waiting.bytes) as u64);
        std::mem::take(&mut waiting.refused)
    }

    /// Waits for an input. Those that were taken last no longer count, so that their publishers resume.
    pub async fn filled(&self) {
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
        // One input always fits, so that the store works while publishes hold all of the memory.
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
        // No client can name such a reply subject, or have the server name it.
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
        // No client can name such a reply subject, or have the server name it.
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

/// Takes the stored messages that do not come from the store's own devices.
pub(super) struct Messages {
    pub inbox: Arc<Inbox>,
    pub queue: StoreQueue,
}

impl Handler for Messages {
    fn backpressure(&self) -> Option<Ticket> {
        self.inbox.queue.ticket()
    }

    fn deliver(&self, incoming: &Incoming<'_>) {
        // nats-server and older releases pass on whatever matches.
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
