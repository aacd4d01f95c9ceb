//! The receiver of a push consumer: interest, heartbeats, flow control.

use bytes::Bytes;
use wire::headers::Builder;

use super::{Delivery, Mode};
use crate::consumer::action::Action;
use crate::consumer::config::{AckPolicy, ConsumerConfig};
use crate::consumer::status;

/// The largest flow control window: 32 MiB.
const MAX_WINDOW_BYTES: u64 = 32 * 1024 * 1024;
/// The window a client starts with.
const FIRST_WINDOW_BYTES: u64 = MAX_WINDOW_BYTES / 16;

#[derive(Debug)]
pub(super) struct Push {
    deliver_subject: Bytes,
    active: bool,
    /// The heartbeat interval; 0 for no heartbeats.
    idle_heartbeat_ns: i64,
    heartbeat_due_ns: i64,
    window: Option<Window>,
    /// Flow control replies serve as acks, so every message is eventually followed by a flow control request.
    acknowledges: bool,
    /// Nothing is delivered before a flow control reply or a restart.
    is_fenced: bool,
}

/// The flow control window: the unconfirmed bytes that were sent to the client, and their limit.
#[derive(Debug)]
struct Window {
    /// `$JS.FC.<stream>.<consumer>.`
    prefix: Box<str>,
    /// Makes each request's subject different from all others.
    nonce: u64,
    limit_bytes: u64,
    sent_bytes: u64,
    request: Option<Request>,
}

/// A flow control request that the client has not replied to.
#[derive(Debug)]
struct Request {
    subject: Bytes,
    /// The number of sent bytes that the reply to this request confirms.
    bytes: u64,
}

impl Delivery {
    /// Takes over a push consumer from an earlier leader. A mirror or source must learn the new [epoch](crate::lineage)
    /// before it gets more messages, so delivery stalls on a flow control request. A Weir reader then requests its
    /// consumer again. Other servers just reply to the flow control request.
    pub(super) fn take_over_push(&mut self, now_ns: i64) {
        let Mode::Push(push) = &mut self.mode else {
            return;
        };
        // Send a heartbeat soon. The client may have waited a whole interval already, and gives up after two.
        push.heartbeat_due_ns = now_ns.saturating_add(push.idle_heartbeat_ns / 10);
        if self.config.sourcing || push.acknowledges {
            push.fence(now_ns);
        }
    }
}

impl Push {
    pub(super) fn new(stream: &str, consumer: &str, config: &ConsumerConfig, now_ns: i64) -> Push {
        let window = config.flow_control.then(|| Window {
            prefix: format!("$JS.FC.{stream}.{consumer}.").into(),
            nonce: now_ns.unsigned_abs(),
            limit_bytes: FIRST_WINDOW_BYTES,
            sent_bytes: 0,
            request: None,
        });
        Push {
            deliver_subject: Bytes::from(config.deliver_subject.clone()),
            active: false,
            idle_heartbeat_ns: config.idle_heartbeat_ns,
            heartbeat_due_ns: now_ns.saturating_add(config.idle_heartbeat_ns),
            window,
            acknowledges: config.ack_policy == AckPolicy::FlowControl,
            is_fenced: false,
        }
    }

    pub(super) fn deliver_subject(&self) -> Bytes {
        self.deliver_subject.clone()
    }

    /// Adopts the configuration's deliver subject. Returns true if it changed.
    pub(super) fn set_deliver_subject(&mut self, config: &ConsumerConfig) -> bool {
        let is_new = self.deliver_subject != config.deliver_subject.as_bytes();
        if is_new {
            self.deliver_subject = Bytes::from(config.deliver_subject.clone());
        }
        is_new
    }

    pub(super) fn is_active(&self) -> bool {
        self.active
    }

    /// Whether messages may be sent.
    pub(super) fn is_open(&self) -> bool {
        let has_room = |window: &Window| window.sent_bytes <= window.limit_bytes;
        self.active && !self.is_fenced && self.window.as_ref().is_none_or(has_room)
    }

    /// Records whether the deliver subject has a subscriber. Returns true if that changed.
    pub(super) fn set_active(&mut self, now_ns: i64, active: bool) -> bool {
        if self.active == active {
            return false;
        }
        self.active = active;
        self.heartbeat_due_ns = now_ns.saturating_add(self.idle_heartbeat_ns);
        if self.is_fenced {
            self.heartbeat_due_ns = now_ns;
        } else if active {
            self.restart();
        }
        true
    }

    /// Stops deliveries until the client replies to a flow control request, and makes a heartbeat due at once to notify
    /// it.
    pub(super) fn fence(&mut self, now_ns: i64) {
        if let Some(window) = &mut self.window {
            window.request();
            (self.is_fenced, self.heartbeat_due_ns) = (true, now_ns);
        }
    }

    /// Resets flow control, because the current subscriber owes no replies.
    pub(super) fn restart(&mut self) {
        self.is_fenced = false;
        if let Some(window) = &mut self.window {
            window.sent_bytes = 0;
            window.request = None;
        }
    }

    pub(super) fn next_deadline(&self) -> Option<i64> {
        (self.active && self.idle_heartbeat_ns > 0).then_some(self.heartbeat_due_ns)
    }

    /// Sends a heartbeat if one is due, and requests acks if any message is unacknowledged. `last` is the last consumer and
    /// stream sequence.
    pub(super) fn keep_time(
        &mut self,
        now_ns: i64,
        last: (u64, u64),
        is_unacknowledged: bool,
        out: &mut Vec<Action>,
    ) {
        if self.next_deadline().is_none_or(|due_ns| now_ns < due_ns) {
            return;
        }
        let stalled_on = self
            .window
            .as_ref()
            .and_then(|window| window.request.as_ref());
        let mut headers = status::idle_heartbeat(last.0, last.1, stalled_on.map(|r| &r.subject));
        if self.is_fenced {
            let marked = Builder::extending(&headers).add(status::NEW_LEADER_HEADER, "1");
            headers = marked.build().into();
        }
        out.push(Action::Status {
            to: self.deliver_subject(),
            reply: Bytes::new(),
            headers,
        });
        self.heartbeat_due_ns = now_ns.saturating_add(self.idle_heartbeat_ns);
        if self.acknowledges && is_unacknowledged {
            let request = self.window.as_mut().and_then(Window::request);
            self.ask(request, out);
        }
    }

    /// Records that a message of `size` bytes was sent. `is_last` is true if that message reached `max_ack_pending`.
    pub(super) fn delivered(
        &mut self,
        now_ns: i64,
        size: u64,
        is_last: bool,
        out: &mut Vec<Action>,
    ) {
        self.heartbeat_due_ns = now_ns.saturating_add(self.idle_heartbeat_ns);
        let must_ask = self.acknowledges && is_last;
        let request = self.window.as_mut().and_then(|window| {
            let due = window.sent(size);
            due.or_else(|| must_ask.then(|| window.request()).flatten())
        });
        self.ask(request, out);
    }

    fn ask(&self, request: Option<Bytes>, out: &mut Vec<Action>) {
        if let Some(subject) = request {
            let headers = status::line(status::FLOW_CONTROL_REQUEST);
            out.push(Action::Status {
                to: self.deliver_subject(),
                reply: subject,
                headers,
            });
        }
    }

    /// Handles a flow control reply. Returns true if it matches the outstanding request.
    pub(super) fn flow_control_reply(&mut self, subject: &[u8]) -> bool {
        let window = self.window.as_mut();
        let is_expected = window.is_some_and(|window| window.replied(subject));
        self.is_fenced &= !is_expected;
        is_expected
    }
}

impl Window {
    /// Counts a message. Returns the reply subject of the request that has to follow it, if any.
    fn sent(&mut self, size: u64) -> Option<Bytes> {
        self.sent_bytes += size;
        match &mut self.request {
            Some(request) => {
                if self.sent_bytes.saturating_sub(request.bytes) >= self.limit_bytes {
                    request.bytes += size;
                }
                None
            }
            None if self.sent_bytes > self.limit_bytes / 2 => self.request(),
            None => None,
        }
    }

    /// Starts a flow control request and returns its reply subject; `None` if a request is already outstanding.
    fn request(&mut self) -> Option<Bytes> {
        if self.request.is_some() {
            return None;
        }
        self.nonce += 1;
        let subject = Bytes::from(format!("{}{}", self.prefix, token(self.nonce)));
        self.request = Some(Request {
            subject: subject.clone(),
            bytes: self.sent_bytes,
        });
        Some(subject)
    }

    fn replied(&mut self, subject: &[u8]) -> bool {
        let Some(request) = self.request.take_if(|request| request.subject == subject) else {
            return false;
        };
        self.limit_bytes = (self.limit_bytes * 2).min(MAX_WINDOW_BYTES);
        self.sent_bytes = self.sent_bytes.saturating_sub(request.bytes);
        true
    }
}

/// A short subject token that differs for neighbouring numbers.
fn token(mut number: u64) -> String {
    const DIGITS: &[u8; 62] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    let mut text = String::with_capacity(6);
    for _ in 0..6 {
        text.push(char::from(DIGITS[(number % 62) as usize]));
        number /= 62;
    }
    text
}
