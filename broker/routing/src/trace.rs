//! Following a message: who publishes with the header `Nats-Trace-Dest`, or in an account that follows what is traced
//! elsewhere (`traceparent`), is told what becomes of the message on every server it reaches (ADR-41).
//!
//! - `trace` (here): one message that is followed, and what is noted on its way.
//! - [`request`]: whether a message is followed.
//! - [`report`]: the form in which it is told.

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
use crate::{
    account::Account, connection::Connection, deliver::Message, delivery::OriginKind,
    router::Router, subscription::Sub,
};

/// The value of [`DESTINATION`] of a message that no server may follow. No subject has a space.
const DISABLED: &str = "trace disabled";

/// What is noted of a message, and for whom.
pub struct Told {
    pub account: Arc<Account>,
    pub subject: Vec<u8>,
    pub report: Report,
}

/// Told about every message that was followed, when nothing more can happen to it on this server. Must be quick, and
/// must not wait for the router.
pub type TraceWatcher = Arc<dyn Fn(Told) + Send + Sync>;

/// A message that is followed. The last part of the server that lets go of it has what was noted told.
pub struct Trace {
    watcher: Option<Arc<TraceWatcher>>,
    account: Arc<Account>,
    /// Where the report goes.
    destination: Vec<u8>,
    is_rehearsal: bool,
    /// Where this server is on the message's way, such as `1.2`; empty where it was published.
    hop: String,
    report: Mutex<Report>,
}

/// A message that has arrived, and may ask to be followed.
pub struct Arrival<'a> {
    pub router: &'a Router,
    pub connection: &'a Connection,
    pub message: &'a Message<'a>,
    /// Bytes of its headers and payload.
    pub size: usize,
}

/// How a message that may ask to be followed goes on.
pub enum Wish {
    /// Like any other.
    Unseen,
    Followed(Arc<Trace>),
    /// With this header block, which keeps other servers from following it.
    Untraced(Vec<u8>),
    /// Not at all: it was only to be followed, which cannot be.
    Dropped,
    /// Not at all: it may not be told where it asked.
    Denied(Vec<u8>),
}

impl Router {
    /// Has `watcher` told of messages that were followed. There is one; a second call replaces the first.
    pub fn on_trace(&self, watcher: TraceWatcher) {
        self.trace_watcher.store(Some(Arc::new(watcher)));
    }
}

impl Arrival<'_> {
    /// Decides whether the message is followed. `may_publish` knows what its sender may publish.
    pub fn wish(&self, may_publish: impl Fn(&[u8]) -> bool) -> Wish {
        let Message {
            account,
            header_len,
            ..
        } = self.message;
        let block = &self.message.body[..*header_len];
        let Some(request) = Request::parse(block) else {
            return Wish::Unseen;
        };
        let unless_rehearsal = |wish| match request.is_rehearsal {
            true => Wish::Dropped,
            false => wish,
        };
        if request.names_an_account {
            tracing::debug!(
                cid = self.connection.id,
                "message not traced: legacy trace origin account header is not supported"
            );
            return unless_rehearsal(Wish::Untraced(disabled(block)));
        }
        let destination = match request.destination {
            Some(subject) => subject.to_vec(),
            None => {
                let Some(setting) = account.message_trace.load_full() else {
                    return Wish::Unseen;
                };
                if self.connection.kind == OriginKind::Client && !setting.samples() {
                    return Wish::Untraced(disabled(block));
                }
                setting.destination.clone().into_bytes()
            }
        };
        if !is_valid_publish(&destination) {
            let destination = String::from_utf8_lossy(&destination);
            tracing::debug!(%destination, "message not traced: trace destination is not a valid publish subject");
            return unless_rehearsal(Wish::Unseen);
        }
        if !may_publish(&destination) {
            return Wish::Denied(destination);
        }
        Wish::Followed(Arc::new(Trace {
            watcher: self.router.trace_watcher.load_full(),
            account: Arc::clone(account),
            destination,
            is_rehearsal: request.is_rehearsal,
            hop: match self.connection.kind {
                OriginKind::Client => String::new(),
                _ => request.hop.to_owned(),
            },
            report: Mutex::new(Report::new(
                request.headers,
                self.size,
                Event::ingress(self.connection, account, &self.message.subject),
            )),
        }))
    }
}

/// What another server is sent in place of a message that names a trace destination but is not traced here; `None` if it
/// names none. That server relies on this one to have checked the destination, and nobody has if the header comes from a
/// stream or from another account.
#[inline]
pub fn untraced_hop(message: &Message<'_>) -> Option<(usize, Vec<u8>)> {
    let (block, payload) = message.body.split_at(message.header_len);
    if block.is_empty() || !request::is_possible(block, message.account) {
        return None;
    }
    let destination = headers::get(block, DESTINATION)?.trim_ascii();
    is_valid_publish(destination).then(|| with_block(disabled(block), payload))
}

/// A header block like this one that keeps servers from following its message.
pub fn disabled(block: &[u8]) -> Vec<u8> {
    headers::with(block, DESTINATION, DISABLED)
}

/// A header block like this one with another subject for reports.
pub fn redirected(block: &[u8], subject: &[u8]) -> Vec<u8> {
    headers::with(block, DESTINATION, subject)
}

/// A header block and a payload in one piece, and the former's length.
pub fn with_block(mut block: Vec<u8>, payload: &[u8]) -> (usize, Vec<u8>) {
    let header_len = block.len();
    block.extend_from_slice(payload);
    (header_len, block)
}

/// Why somebody who subscribes to it does not get a message.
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
    /// Whether it is only asked what would become of the message: nobody gets it, nothing is stored.
    pub fn is_rehearsal(&self) -> bool {
        self.is_rehearsal
    }

    /// A header block for whoever keeps the message: it must not be followed again when it is sent on.
    pub fn kept_headers(&self, block: &[u8]) -> Vec<u8> {
        disabled(block)
    }

    /// A stream has the message before it, and decides later.
    pub fn enter_stream(self: &Arc<Self>, stream: &str) -> StreamEntry {
        let mut report = self.report.lock();
        report.events.push(Event::stream(stream));
        StreamEntry {
            trace: self.clone(),
            index: report.events.len() - 1,
        }
    }

    /// Where the report goes, as who follows this message now names it.
    pub fn destination<'a>(&'a self, block: &'a [u8]) -> &'a [u8] {
        headers::get(block, DESTINATION).unwrap_or(&self.destination)
    }

    /// How many servers it was sent to.
    pub fn hops(&self) -> u32 {
        self.report.lock().hops
    }

    /// The sender may not send it.
    pub fn refused(&self, reason: String) {
        self.report.lock().refuse(reason);
    }

    pub fn mapped(&self, to: &[u8]) {
        self.note(Event::mapping(to));
    }

    /// Another account imports the message under this subject.
    pub fn exported(&self, importer: &Account, to: &[u8]) {
        self.note(Event::stream_export(importer, to));
    }

    /// The last one who got or missed it subscribes to this subject of the account that exports it.
    pub fn heard_as(&self, exported: &[u8]) {
        if let Some(event) = self.report.lock().events.last_mut() {
            event.heard_as(exported);
        }
    }

    /// It is a request that another account serves, or the answer to one.
    pub fn served(&self, by: &Account, from: &[u8], to: &[u8]) {
        self.note(Event::service_import(by, from, to));
    }

    pub fn reached(&self, client: &Connection, sub: &Sub) {
        self.note(Event::client(client, sub, &self.account, None));
    }

    pub fn missed(&self, client: &Connection, sub: &Sub, why: Missed) {
        self.note(Event::client(client, sub, &self.account, Some(why)));
    }

    /// The message for the next server: header block and payload, and how long the former is.
    pub fn next_hop(&self, message: &Message<'_>) -> (usize, Vec<u8>) {
        let (block, payload) = message.body.split_at(message.header_len);
        let hops = {
            let mut report = self.report.lock();
            report.hops += 1;
            report.hops
        };
        with_block(headers::with(block, HOP, self.name_hop(hops)), payload)
    }

    /// It was sent to another server, the last one that [`Trace::next_hop`] was asked for.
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

/// A message that is followed, in the hands of a stream. It is told about when this is dropped.
#[derive(Debug)]
pub struct StreamEntry {
    trace: Arc<Trace>,
    index: usize,
}

impl StreamEntry {
    /// The stream has decided: the subject it keeps the message under and whether its retention wants it, or why it does
    /// not take it.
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
        watcher(Told {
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
