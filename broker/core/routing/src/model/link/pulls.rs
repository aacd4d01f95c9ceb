//! The pull requests that were last forwarded on a route. [`crate::link::pulls`] reports them if the route fails.

use std::{collections::VecDeque, sync::Arc};

use parking_lot::Mutex;

use super::{Dialect, Link};
use crate::model::{account::Account, message::Message, subscription::Target};

const SUBJECT_PREFIX: &[u8] = b"$JS.API.CONSUMER.MSG.NEXT.";
/// Memory for the pulls of one route, about 5,000. Older ones have been served or reported.
const BYTES_MAX: usize = 1 << 20;
/// No client sends a longer request.
const PAYLOAD_BYTES_MAX: usize = 1024;

#[derive(Default)]
pub struct ForwardedPulls(Mutex<Recent>);

#[derive(Default)]
struct Recent {
    pulls: VecDeque<Forwarded>,
    bytes: usize,
}

pub(crate) struct Forwarded {
    pub(crate) account: Arc<Account>,
    /// Subject, reply subject and payload, in one allocation.
    text: Box<[u8]>,
    subject_len: usize,
    reply_len: usize,
    /// When the pull was sent, in milliseconds since the route's connection started.
    pub(crate) sent_ms: u64,
    /// See [`received`].
    pub(crate) received_before: Option<u64>,
}

impl ForwardedPulls {
    /// Removes all pulls and returns them, oldest first.
    pub(crate) fn take(&self) -> VecDeque<Forwarded> {
        std::mem::take(&mut *self.0.lock()).pulls
    }
}

impl Link {
    /// Remembers a message for these queue groups if it is a pull request on a route.
    #[inline]
    pub(crate) fn note_pull(&self, message: &Message<'_>, queues: &[&[u8]]) {
        if !queues.is_empty()
            && message.subject.starts_with(SUBJECT_PREFIX)
            && let Dialect::Route { pulls, .. } = &self.dialect
            && let Some(pull) = Forwarded::new(message, self.connection.age_ms())
        {
            pulls.0.lock().push(pull);
        }
    }
}

impl Recent {
    fn push(&mut self, pull: Forwarded) {
        self.bytes += pull.size();
        self.pulls.push_back(pull);
        while self.bytes > BYTES_MAX
            && let Some(oldest) = self.pulls.pop_front()
        {
            self.bytes -= oldest.size();
        }
    }
}

impl Forwarded {
    fn new(message: &Message<'_>, sent_ms: u64) -> Option<Forwarded> {
        let (reply, payload) = (message.reply?, &message.body[message.header_len..]);
        (payload.len() <= PAYLOAD_BYTES_MAX).then(|| Forwarded {
            account: message.account.clone(),
            text: [&*message.subject, &*reply, payload].concat().into(),
            subject_len: message.subject.len(),
            reply_len: reply.len(),
            sent_ms,
            received_before: received(message.account, &reply),
        })
    }

    pub(crate) fn parts(&self) -> (&[u8], &[u8], &[u8]) {
        let (subject, rest) = self.text.split_at(self.subject_len);
        let (reply, payload) = rest.split_at(self.reply_len);
        (subject, reply, payload)
    }

    fn size(&self) -> usize {
        size_of::<Forwarded>() + self.text.len()
    }
}

/// The number of messages delivered to the reader's subscription. `None` if the reader is behind a link or an import.
pub(crate) fn received(account: &Account, reply: &[u8]) -> Option<u64> {
    let matches = account.matches(reply);
    let of_clients = matches
        .plain()
        .filter(|sub| matches!(sub.target, Target::Client(_)));
    // The longest subject is the reader's. Shorter ones are wildcard subscriptions of other clients.
    let reader = of_clients.max_by_key(|sub| sub.subject().len())?;
    Some(reader.delivered())
}
