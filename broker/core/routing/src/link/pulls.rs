//! Reports the pull requests that were last forwarded on a route that has failed.
//!
//! When a stream's leader fails, the pulls in flight to it are lost, as are those that it had not yet reported to the
//! other replicas. Only the forwarding server knows them all, so it sends a [`LostPull`] for each to the next leader.

use std::{
    collections::HashSet,
    sync::{Arc, atomic::Ordering},
};

use serde::{Deserialize, Serialize};
use wire::lost_pull::LostPull;

pub use crate::model::link::pulls::ForwardedPulls;
use crate::{
    model::{
        account::Account,
        delivery::Publish,
        link::{
            Dialect, Link,
            pulls::{Forwarded, received},
        },
        subscription::Sub,
    },
    publisher::Publisher,
    reserved::SYSTEM_QUEUE,
};

/// The fields of a pull request that determine when it is finished, or that a server requires.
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
    /// Takes the last pull of each reader.
    pub fn take_pulls(&self) -> Vec<Interrupted> {
        let Dialect::Route { pulls, .. } = &self.dialect else {
            return Vec::new();
        };
        let recent = pulls.take();
        let last_in_ms = self.connection.last_in_ms.load(Ordering::Relaxed);
        let mut readers = HashSet::new();
        let latest = recent.into_iter().rev().filter(|pull| {
            let (subject, reply, _) = pull.parts();
            readers.insert((Arc::as_ptr(&pull.account), subject.to_vec(), reply.to_vec()))
        });
        latest
            .filter_map(|pull| Interrupted::new(pull, last_in_ms))
            .collect()
    }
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

    /// Sends the notice if the reader needs one. Returns false while the stream has neither a leader nor a replica that
    /// is waiting for one.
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

    /// The number of messages that the reader has received since it sent the pull.
    fn received_since(&self) -> Option<u64> {
        let now = received(&self.pull.account, self.pull.parts().1)?;
        Some(now.saturating_sub(self.pull.received_before?))
    }

    /// The count may include messages for an earlier pull. That is harmless: a reader that has received a whole batch
    /// pulls again.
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
