//! The record of a traced message on this server. [`crate::trace`] starts it.
//!
//! - `trace` (here): one traced message and its events.
//! - [`request`]: the headers and settings that request a trace.
//! - [`report`]: the format of the report.

pub mod report;
pub mod request;

use std::{fmt, sync::Arc};

use parking_lot::Mutex;
use subject::is_valid_publish;
use wire::headers;

use self::{
    report::{Event, Report},
    request::{DESTINATION, HOP, Request},
};
use super::{
    account::Account, connection::Connection, delivery::OriginKind, message::Message,
    subscription::Sub,
};

/// The value of [`DESTINATION`] that disables tracing on every server. No subject has a space.
pub(crate) const DISABLED: &str = "trace disabled";

/// The report of a finished trace, and its destination.
pub struct FinishedTrace {
    pub account: Arc<Account>,
    pub subject: Vec<u8>,
    pub report: Report,
}

/// Called for every traced message once this server has finished with it. Must be quick, and must not wait for the
/// router.
pub type TraceWatcher = Arc<dyn Fn(FinishedTrace) + Send + Sync>;

/// A traced message. Dropping the last reference sends the report.
pub struct Trace {
    watcher: Option<Arc<TraceWatcher>>,
    account: Arc<Account>,
    /// The subject for the report.
    destination: Vec<u8>,
    is_dry_run: bool,
    /// This server's position on the message's path, such as `1.2`; empty where it was published.
    hop: String,
    report: Mutex<Report>,
}

/// The bytes to forward for a message that names a trace destination but is not traced here; `None` if it names none.
/// The next server relies on this one to have checked the destination, and there was no check if the header comes from
/// a stream or from another account.
#[inline]
pub fn untraced_hop(message: &Message<'_>) -> Option<(usize, Vec<u8>)> {
    let (block, payload) = message.body.split_at(message.header_len);
    if block.is_empty() || !request::is_possible(block, message.account) {
        return None;
    }
    let destination = headers::get(block, DESTINATION)?.trim_ascii();
    is_valid_publish(destination).then(|| with_block(disabled(block), payload))
}

/// A copy of a header block with tracing disabled.
pub fn disabled(block: &[u8]) -> Vec<u8> {
    headers::with(block, DESTINATION, DISABLED)
}

/// A copy of a header block with another trace destination.
pub fn redirected(block: &[u8], subject: &[u8]) -> Vec<u8> {
    headers::with(block, DESTINATION, subject)
}

/// Joins a header block and a payload, and returns the block's length with them.
pub fn with_block(mut block: Vec<u8>, payload: &[u8]) -> (usize, Vec<u8>) {
    let header_len = block.len();
    block.extend_from_slice(payload);
    (header_len, block)
}

/// The reason why a subscriber does not receive a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Missed {
    NoEcho,
    Denied,
    SubscriptionClosed,
    ClientClosed,
    Behind,
    LimitReached,
}

impl Trace {
    /// Starts the trace of a message that arrived on `connection` with `size` bytes of headers and payload.
    pub(crate) fn new(
        connection: &Connection,
        message: &Message<'_>,
        size: usize,
        request: Request<'_>,
        destination: Vec<u8>,
        watcher: Option<Arc<TraceWatcher>>,
    ) -> Trace {
        Trace {
            watcher,
            account: Arc::clone(message.account),
            destination,
            is_dry_run: request.is_dry_run,
            hop: match connection.kind {
                OriginKind::Client => String::new(),
                _ => request.hop.to_owned(),
            },
            report: Mutex::new(Report::new(
                request.headers,
                size,
                Event::ingress(connection, message.account, &message.subject),
            )),
        }
    }

    /// Whether this is a dry run: the message is neither delivered nor stored.
    pub fn is_dry_run(&self) -> bool {
        self.is_dry_run
    }

    /// The header block to store with the message, so that it is not traced again on delivery.
    pub fn kept_headers(&self, block: &[u8]) -> Vec<u8> {
        disabled(block)
    }

    /// Records that the message has reached a stream, which adds its outcome later.
    pub fn enter_stream(self: &Arc<Self>, stream: &str) -> StreamEntry {
        let mut report = self.report.lock();
        report.events.push(Event::stream(stream));
        StreamEntry {
            trace: self.clone(),
            index: report.events.len() - 1,
        }
    }

    /// The trace destination in this header block, or else the original one.
    pub fn destination<'a>(&'a self, block: &'a [u8]) -> &'a [u8] {
        headers::get(block, DESTINATION).unwrap_or(&self.destination)
    }

    /// How many servers it was sent to.
    pub fn hops(&self) -> u32 {
        self.report.lock().hops
    }

    /// Records that the sender may not publish the message.
    pub fn refused(&self, reason: String) {
        self.report.lock().refuse(reason);
    }

    pub fn mapped(&self, to: &[u8]) {
        self.note(Event::mapping(to));
    }

    /// Records that another account imports the message under this subject.
    pub fn exported(&self, importer: &Account, to: &[u8]) {
        self.note(Event::stream_export(importer, to));
    }

    /// Rewrites the subscription of the last egress event to its subject in the exporting account.
    pub fn set_exported_subject(&self, exported: &[u8]) {
        if let Some(event) = self.report.lock().events.last_mut() {
            event.set_exported_subject(exported);
        }
    }

    /// Records that the message crossed a service import, as a request or a response.
    pub fn served(&self, by: &Account, from: &[u8], to: &[u8]) {
        self.note(Event::service_import(by, from, to));
    }

    pub fn reached(&self, client: &Connection, sub: &Sub) {
        self.note(Event::client(client, sub, &self.account, None));
    }

    pub fn missed(&self, client: &Connection, sub: &Sub, why: Missed) {
        self.note(Event::client(client, sub, &self.account, Some(why)));
    }

    /// The message for the next server: the length of its header block, and its headers and payload.
    pub fn next_hop(&self, message: &Message<'_>) -> (usize, Vec<u8>) {
        let (block, payload) = message.body.split_at(message.header_len);
        let hops = {
            let mut report = self.report.lock();
            report.hops += 1;
            report.hops
        };
        with_block(headers::with(block, HOP, self.name_hop(hops)), payload)
    }

    /// Records that the message was sent to the server of the last [`Trace::next_hop`].
    pub fn forwarded(&self, route: &Connection) {
        let hop = self.name_hop(self.hops());
        self.note(Event::server(route, hop));
    }

    fn name_hop(&self, number: u32) -> String {
        match self.hop.as_str() {
            "" => number.to_string(),
            before => format!("{before}.{number}"),
        }
    }

    fn note(&self, event: Event) {
        self.report.lock().events.push(event);
    }
}

/// A traced message that a stream is processing. The report is not sent before this is dropped.
#[derive(Debug)]
pub struct StreamEntry {
    trace: Arc<Trace>,
    index: usize,
}

impl StreamEntry {
    /// Records the stream's outcome: the stored subject and whether the retention policy keeps the message, or the
    /// error.
    pub fn decide(&self, outcome: Result<(&[u8], bool), String>) {
        let mut report = self.trace.report.lock();
        if let Some(event) = report.events.get_mut(self.index) {
            event.decide(outcome);
        }
    }
}

impl Drop for Trace {
    fn drop(&mut self) {
        let Some(watcher) = &self.watcher else { return };
        watcher(FinishedTrace {
            account: self.account.clone(),
            subject: std::mem::take(&mut self.destination),
            report: std::mem::take(self.report.get_mut()),
        });
    }
}

impl fmt::Debug for Trace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Trace")
            .field("account", &self.account.name())
            .field("destination", &String::from_utf8_lossy(&self.destination))
            .finish_non_exhaustive()
    }
}
