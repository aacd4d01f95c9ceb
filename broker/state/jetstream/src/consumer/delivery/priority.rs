//! The priority policies, which choose among the pull requests of a priority group.
//!
//! With `overflow`, a request is served only when enough messages are undelivered or unacknowledged. With
//! `pinned_client`, only one client is served, until it times out or an administrator unpins it. With `prioritized`,
//! the queue of requests is sorted by priority.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::config::source::short_hash;
use crate::consumer::action::{Action, Advisory};
use crate::consumer::config::{ConsumerConfig, PriorityPolicy};
use crate::consumer::request::PullRequest;

/// The priority that is served last.
const MAX_PRIORITY: i64 = 9;
/// The number of characters in a pin ID.
const PIN_ID_LENGTH: usize = 22;

/// A pull request's options for its priority group.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Terms {
    min_pending: u64,
    min_ack_pending: u64,
    /// The pin ID that the client was given; empty if it has none.
    pub(super) pin_id: String,
    /// A request without a group is served while no client is pinned, and pins none.
    pub(super) has_group: bool,
    /// 0 is served first.
    pub(super) priority: i64,
}

impl Terms {
    pub(super) fn of(request: &PullRequest, config: &ConsumerConfig) -> Terms {
        Terms {
            min_pending: request.min_pending,
            min_ack_pending: request.min_ack_pending,
            // Truncate to bound memory. The extra character keeps an overlong ID from matching a pin.
            pin_id: request.id.chars().take(PIN_ID_LENGTH + 1).collect(),
            has_group: request.group.is_some(),
            priority: match config.priority_policy {
                PriorityPolicy::Prioritized => request.priority,
                _ => 0,
            },
        }
    }

    /// Whether the load reaches this overflow request's `min_pending` or `min_ack_pending`.
    pub(super) fn are_met(&self, load: Load) -> bool {
        let (pending, ack_pending) = (self.min_pending, self.min_ack_pending);
        (pending == 0 && ack_pending == 0)
            || (pending > 0 && load.num_pending >= pending)
            || (ack_pending > 0 && load.num_ack_pending >= ack_pending)
    }
}

/// The consumer's numbers of undelivered and unacknowledged messages.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Load {
    pub(super) num_pending: u64,
    pub(super) num_ack_pending: u64,
}

/// The error status for a request whose priority options are invalid for this consumer; `None` if they are valid.
pub(super) fn refusal(request: &PullRequest, config: &ConsumerConfig) -> Option<&'static str> {
    let policy = config.priority_policy;
    let overflows = request.min_pending != 0 || request.min_ack_pending != 0;
    if overflows && policy != PriorityPolicy::Overflow {
        return Some("400 Bad Request - Not a Overflow Priority consumer");
    }
    if !request.id.is_empty() && policy != PriorityPolicy::PinnedClient {
        return Some("400 Bad Request - Not a Pinned Client Priority consumer");
    }
    if !(0..=MAX_PRIORITY).contains(&request.priority) {
        return Some("400 Bad Request - Priority must be between 0 and 9");
    }
    if policy == PriorityPolicy::None {
        return None;
    }
    let group = request.group.as_ref()?;
    if group.is_empty() {
        return Some("400 Bad Request - Priority Group missing");
    }
    if !config.priority_groups.contains(group) {
        return Some("400 Bad Request - Invalid Priority Group");
    }
    None
}

/// The pinned client, which is the only one that receives messages.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Pin {
    #[serde(with = "super::text")]
    pub(super) id: Bytes,
    pub(super) since_ns: i64,
    until_ns: i64,
}

/// The pin of a consumer's group.
#[derive(Debug, Default)]
pub(super) struct Pinning {
    pin: Option<Pin>,
    /// The number of pins under this leader. It makes each pin ID unique.
    count: u64,
}

impl Pinning {
    pub(super) fn pin(&self) -> Option<&Pin> {
        self.pin.as_ref()
    }

    /// Keeps the pin of an earlier leader.
    pub(super) fn restore(&mut self, pin: Option<Pin>) {
        self.pin = pin;
    }

    pub(super) fn is(&self, id: &str) -> bool {
        self.pin.as_ref().is_some_and(|pin| pin.id == id)
    }

    pub(super) fn next_deadline(&self) -> Option<i64> {
        self.pin.as_ref().map(|pin| pin.until_ns)
    }

    /// Restarts the pin's timeout, because the pinned client is active.
    pub(super) fn refresh(&mut self, now_ns: i64, config: &ConsumerConfig) {
        if let Some(pin) = &mut self.pin {
            pin.until_ns = now_ns.saturating_add(config.priority_timeout_ns);
        }
    }

    /// Pins the client that is served next, and returns its pin id.
    pub(super) fn begin(
        &mut self,
        now_ns: i64,
        seed: &[u8],
        config: &ConsumerConfig,
        out: &mut Vec<Action>,
    ) -> String {
        self.count += 1;
        let hash = |part: usize| {
            let unique = [seed, format!(" {now_ns} {} {part}", self.count).as_bytes()].concat();
            short_hash(&unique)
        };
        let mut id: String = (0..PIN_ID_LENGTH.div_ceil(8)).map(hash).collect();
        id.truncate(PIN_ID_LENGTH);
        out.push(Action::Advisory(Advisory::Pinned {
            group: group(config),
            id: id.clone(),
        }));
        self.pin = Some(Pin {
            id: Bytes::from(id.clone()),
            since_ns: now_ns,
            until_ns: now_ns.saturating_add(config.priority_timeout_ns),
        });
        id
    }

    /// Unpins a client that has been silent for too long.
    pub(super) fn expire(&mut self, now_ns: i64, config: &ConsumerConfig, out: &mut Vec<Action>) {
        if self.pin.as_ref().is_some_and(|pin| pin.until_ns <= now_ns) {
            self.end("timeout", config, out);
        }
    }

    /// Unpins the client, if there is one.
    pub(super) fn end(
        &mut self,
        reason: &'static str,
        config: &ConsumerConfig,
        out: &mut Vec<Action>,
    ) {
        if self.pin.take().is_some() {
            let group = group(config);
            out.push(Action::Advisory(Advisory::Unpinned { group, reason }));
        }
    }
}

fn group(config: &ConsumerConfig) -> String {
    config.priority_groups.first().cloned().unwrap_or_default()
}
