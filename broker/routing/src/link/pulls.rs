//! The pull requests that were last forwarded on a route.
//!
//! A stream's leader that fails cannot answer those that were on their way to it, nor those that it had not reported to the
//! other replicas yet. Only the forwarding server knows them all, so it sends a [`LostPull`] for each to the next leader.

use std::{
    collections::{HashSet, VecDeque},
    sync::{Arc, atomic::Ordering},
};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use wire::lost_pull::LostPull;

use crate::{
    deliver::Message,
    model::{
        account::Account,
        delivery::Publish,
        link::{Dialect, Link},
        subscription::{Sub, Target},
    },
    publisher::Publisher,
    reserved::SYSTEM_QUEUE,
};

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

struct Forwarded {
    account: Arc<Account>,
    /// Subject, reply subject and payload, in one allocation.
    text: Box<[u8]>,
    subject_len: usize,
    reply_len: usize,
    /// The age of the route's connection.
    sent_ms: u64,
    /// See [`received`].
    received_before: Option<u64>,
}

/// The fields of a pull request that tell when it is finished, or that a server requires.
#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
struct Request {
    batch: u64,
    max_bytes: u64,
    expires: u64,
    #[serde(skip_serializing)]
    no_wait: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    group: Option<String>,
}

/// A pull whose route has failed.
pub struct Interrupted {
    pull: Forwarded,
    request: Request,
    /// The last contact with the other server was after the pull's expiry.
    had_expired: bool,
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

    /// Takes the last pull of each reader.
    pub fn take_pulls(&self) -> Vec<Interrupted> {
        let Dialect::Route { pulls, .. } = &self.dialect else {
            return Vec::new();
        };
        let recent = std::mem::take(&mut *pulls.0.lock());
        let last_in_ms = self.connection.last_in_ms.load(Ordering::Relaxed);
        let mut readers = HashSet::new();
        let latest = recent.pulls.into_iter().rev().filter(|pull| {
            let (subject, reply, _) = pull.parts();
            readers.insert((Arc::as_ptr(&pull.account), subject.to_vec(), reply.to_vec()))
        });
        latest
            .filter_map(|pull| Interrupted::new(pull, last_in_ms))
            .collect()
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

    fn parts(&self) -> (&[u8], &[u8], &[u8]) {
        let (subject, rest) = self.text.split_at(self.subject_len);
        let (reply, payload) = rest.split_at(self.reply_len);
        (subject, reply, payload)
    }

    fn size(&self) -> usize {
        size_of::<Forwarded>() + self.text.len()
    }
}

/// How many messages the reader's subscription has had. `None` if the reader is behind a link or an import.
fn received(account: &Account, reply: &[u8]) -> Option<u64> {
    let matches = account.matches(reply);
    let of_clients = matches
        .plain()
        .filter(|sub| matches!(sub.target, Target::Client(_)));
    // Shorter subjects are wildcards of observers.
    let reader = of_clients.max_by_key(|sub| sub.subject().len())?;
    Some(reader.delivered())
}

impl Request {
    /// `None` for a request that is refused at once.
    fn parse(payload: &[u8]) -> Option<Request> {
        let text = payload.trim_ascii();
        let mut request = match text.starts_with(b"{") {
            true => serde_json::from_slice(text).ok()?,
            false => Request {
                batch: serde_json::from_slice(text).unwrap_or(1),
                ..Request::default()
            },
        };
        request.batch = request.batch.max(1);
        Some(request)
    }
}

impl Interrupted {
    fn new(pull: Forwarded, last_in_ms: u64) -> Option<Interrupted> {
        let request = Request::parse(pull.parts().2)?;
        let expiry_ms = pull.sent_ms + request.expires / 1_000_000;
        Some(Interrupted {
            had_expired: request.expires > 0 && expiry_ms <= last_in_ms,
            pull,
            request,
        })
    }

    /// Sends the notice, unless the reader needs none. False while the stream has no leader, and no replica that waits for one.
    pub fn try_report(&self) -> bool {
        let (account, (subject, reply, _)) = (&self.pull.account, self.pull.parts());
        if !account.has_interest(reply) || self.is_finished() {
            return true;
        }
        if !is_served(account, subject) {
            return false;
        }
        let notice = LostPull {
            shares_reply: self.pull.received_before != Some(0),
            received: self.received_since().unwrap_or(0),
        };
        let expired = Request {
            expires: 1,
            group: self.request.group.clone(),
            ..self.request
        };
        let headers = notice.to_headers();
        let payload = serde_json::to_vec(&expired).unwrap_or_default();
        Publisher::new(account).publish(&Publish {
            subject,
            shown: &[],
            reply,
            headers: &headers,
            payload: &payload,
        })
    }

    /// How many messages the reader has had since it sent the pull.
    fn received_since(&self) -> Option<u64> {
        let now = received(&self.pull.account, self.pull.parts().1)?;
        Some(now.saturating_sub(self.pull.received_before?))
    }

    /// The count may include messages for an earlier pull. Even then, a reader that has had a whole batch is back where it pulls.
    fn is_finished(&self) -> bool {
        let Some(count) = self.received_since() else {
            return self.had_expired;
        };
        let ends_at_once = self.request.no_wait && self.request.expires == 0;
        count >= self.request.batch || count > 0 && (self.had_expired || ends_at_once)
    }
}

/// Whether a responsive server takes pulls on this subject.
fn is_served(account: &Account, subject: &[u8]) -> bool {
    let is_responsive = |sub: &Sub| {
        sub.remote().is_none_or(|(remote, _)| {
            let connection = &remote.link.connection;
            !connection.is_closed() && !connection.is_unresponsive.load(Ordering::Relaxed)
        })
    };
    let matches = account.matches(subject);
    let mut queues = matches.queues();
    queues.any(|queue| queue.name() == SYSTEM_QUEUE && queue.all().any(is_responsive))
}
