//! Prefetches the messages that a command depends on, because applying a command cannot yield for disk reads.
//!
//! This is only an optimization. The apply reads any message that was not prefetched itself.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use messages::{Error, StoredMessage};

use super::StreamMachine;
use super::headers::PublishHeaders;
use crate::command::{Action, Command, Publish};
use crate::config::Storage;

/// Limits of the messages that are read ahead of one command.
pub(super) const MESSAGES_MAX: usize = 16_384;
const BYTES_MAX: u64 = 8 << 20;
/// One prefetch call returns after this many messages that are not in the cache.
const MISSES_MAX: usize = 32;

/// The messages that were prefetched for the next command.
#[derive(Default)]
pub(super) struct Prefetched {
    is_planned: bool,
    /// The planned reads by sequence. A value is `None` until its message has been read.
    messages: BTreeMap<u64, Option<StoredMessage>>,
    unread: VecDeque<u64>,
    bytes: u64,
}

impl Prefetched {
    pub(super) fn get(&self, seq: u64) -> Option<&StoredMessage> {
        self.messages.get(&seq)?.as_ref()
    }
}

impl StreamMachine {
    /// Prefetches for the command that is applied next. Repeat the call within [`messages::collect_cold`] until it
    /// reports no cache miss.
    pub fn prefetch(&mut self, command: &Command) {
        if self.config.storage == Storage::Memory {
            return;
        }
        // Repeat the searches by time on every call, so that the data that the apply needs is the most recently read.
        let now_ns = self.now_ns().max(command.time_ns);
        let mut expiring = self.expiry_reads(&self.config, now_ns);
        match &command.action {
            Action::UpdateConfig(config) => {
                expiring = expiring
                    .and_then(|seqs| Ok([seqs, self.expiry_reads(config, now_ns)?].concat()));
            }
            Action::CreateConsumer { config, .. } => {
                if let Some(time) = config.opt_start_time {
                    self.timeline.seq_at_time(&*self.store, time.0).ok();
                }
            }
            _ => {}
        }
        let Ok(expiring) = expiring else { return };
        if !std::mem::replace(&mut self.prefetched.is_planned, true) {
            let replaced = self.replaced_reads(&command.action);
            let schedules = self.schedule_reads(&command.action, now_ns);
            for seq in replaced.into_iter().chain(schedules).chain(expiring) {
                self.plan_read(seq);
            }
        }
        self.read_planned();
    }

    /// The last messages of the subjects that are written. Counters and leases depend on them.
    fn replaced_reads(&self, action: &Action) -> Vec<u64> {
        let last = |message: &Publish| self.last_live(&self.stored_subject(&message.subject));
        match action {
            Action::Copy(_) if !self.config.allow_msg_counter => Vec::new(),
            _ if !self.config.allow_msg_counter && !self.has_leases() => Vec::new(),
            Action::PublishBatch(messages)
            | Action::ObjectBatch(messages)
            | Action::FastBatch { messages, .. }
            | Action::AtomicBatch { messages, .. } => messages.iter().filter_map(last).collect(),
            Action::Copy(copied) => copied
                .messages
                .iter()
                .filter_map(|it| last(&it.message))
                .collect(),
            _ => Vec::new(),
        }
    }

    fn plan_read(&mut self, seq: u64) {
        let plan = &mut self.prefetched;
        if plan.messages.len() < MESSAGES_MAX
            && !plan.messages.contains_key(&seq)
            && let Ok(Some(bytes)) = self.store.size_of(seq)
            && plan.bytes < BYTES_MAX
        {
            plan.bytes += bytes;
            plan.messages.insert(seq, None);
            plan.unread.push_back(seq);
        }
    }

    fn read_planned(&mut self) {
        let mut cold = Vec::new();
        while cold.len() < MISSES_MAX
            && let Some(seq) = self.prefetched.unread.pop_front()
        {
            match self.store.get(seq) {
                Ok(Some(message)) => {
                    if self.config.allow_msg_schedules
                        && let Some(source) =
                            PublishHeaders::parse(&message.headers).schedule_source
                        && let Some(source_seq) = self.last_live(source)
                    {
                        self.plan_read(source_seq);
                    }
                    self.prefetched
                        .messages
                        .insert(seq, Some(detached(&message)));
                }
                Err(Error::Cold(_)) => cold.push(seq),
                Ok(None) | Err(_) => {}
            }
        }
        for seq in cold.into_iter().rev() {
            self.prefetched.unread.push_front(seq);
        }
    }
}

/// A copy that does not keep a whole read buffer alive.
fn detached(message: &StoredMessage) -> StoredMessage {
    let mut bytes =
        Bytes::from([&message.subject[..], &message.headers, &message.payload].concat());
    StoredMessage {
        seq: message.seq,
        time_ns: message.time_ns,
        subject: bytes.split_to(message.subject.len()),
        headers: bytes.split_to(message.headers.len()),
        payload: bytes,
    }
}
