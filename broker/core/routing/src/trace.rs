//! Message tracing (ADR-41). A message is traced if it has the header `Nats-Trace-Dest`, or a `traceparent` in an
//! account that enables it. Every server that the message reaches reports what it did with it.
//!
//! [`Arrival::decide`] starts a [`Trace`], and delivery records its events there.

use std::{fmt, sync::Arc};

use subject::is_valid_publish;

pub use crate::model::trace::{
    FinishedTrace, Missed, StreamEntry, Trace, TraceWatcher, disabled, redirected, report, request,
    untraced_hop, with_block,
};
use crate::{
    model::{
        connection::Connection,
        delivery::OriginKind,
        message::Message,
        trace::request::{MessageTrace, ORIGIN_ACCOUNT, Request, samples},
    },
    protocol_log,
    router::Router,
};

/// An inbound message that may request a trace.
pub struct Arrival<'a> {
    pub router: &'a Router,
    pub connection: &'a Connection,
    pub message: &'a Message<'a>,
    /// Bytes of its headers and payload.
    pub size: usize,
}

/// How to deliver a message that may request a trace.
pub enum TraceDecision {
    /// Deliver it without a trace.
    NotTraced,
    Traced(Arc<Trace>),
    /// Deliver it with this header block, which disables tracing on other servers.
    Disabled(Vec<u8>),
    /// Drop it: it is a dry run that cannot be traced.
    Dropped,
    /// Drop it: its sender may not publish to this trace destination.
    Denied(Vec<u8>),
}

impl Router {
    /// Sets the watcher of finished traces. A second call replaces the first.
    pub fn on_trace(&self, watcher: TraceWatcher) {
        self.trace_watcher.store(Some(Arc::new(watcher)));
    }

    /// Sets whether and how an account traces messages that carry a `traceparent` header.
    pub fn set_message_trace(&self, account: &str, setting: Option<MessageTrace>) {
        let account = self.known_account(account);
        account.message_trace.store(setting.map(Into::into));
    }
}

impl Arrival<'_> {
    /// Logs why the message is not traced.
    pub(crate) fn log_error(&self, reason: fmt::Arguments<'_>) {
        self.router
            .log_error(|| format!("{} - {reason}", protocol_log::name(self.connection)));
    }

    /// Decides whether the message is traced. `may_publish` checks its sender's publish permissions.
    pub fn decide(&self, may_publish: impl Fn(&[u8]) -> bool) -> TraceDecision {
        let Message {
            account,
            header_len,
            ..
        } = self.message;
        let block = &self.message.body[..*header_len];
        let Some(request) = Request::parse(block) else {
            return TraceDecision::NotTraced;
        };
        let unless_dry_run = |decision| match request.is_dry_run {
            true => TraceDecision::Dropped,
            false => decision,
        };
        if request.names_an_account {
            self.log_error(format_args!(
                "Message tracing disabled because of header {ORIGIN_ACCOUNT:?}"
            ));
            return unless_dry_run(TraceDecision::Disabled(disabled(block)));
        }
        let destination = match request.destination {
            Some(subject) => subject.to_vec(),
            None => {
                let Some(setting) = account.message_trace.load_full() else {
                    return TraceDecision::NotTraced;
                };
                if self.connection.kind == OriginKind::Client && !samples(&setting) {
                    return TraceDecision::Disabled(disabled(block));
                }
                setting.destination.clone().into_bytes()
            }
        };
        if !is_valid_publish(&destination) {
            let destination = String::from_utf8_lossy(&destination);
            self.log_error(format_args!(
                "Destination {destination:?} is not valid, won't be able to trace events"
            ));
            return unless_dry_run(TraceDecision::NotTraced);
        }
        if !may_publish(&destination) {
            return TraceDecision::Denied(destination);
        }
        let watcher = self.router.trace_watcher.load_full();
        let trace = Trace::new(
            self.connection,
            self.message,
            self.size,
            request,
            destination,
            watcher,
        );
        TraceDecision::Traced(Arc::new(trace))
    }
}
