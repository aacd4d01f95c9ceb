//! The trace report: the JSON of nats-server's `MsgTraceEvent`, without the reporting server.

use std::{collections::BTreeMap, time::SystemTime};

use primitives::json::is_empty;
use serde::Serialize;

use super::Missed;
use crate::{
    client_info::rfc3339,
    model::{account::Account, connection::Connection, delivery::OriginKind, subscription::Sub},
};

/// The events of a message on one server.
#[derive(Debug, Default, Serialize)]
pub struct Report {
    request: Traced,
    /// How many servers it was sent on to.
    #[serde(skip_serializing_if = "is_empty")]
    pub(super) hops: u32,
    pub(super) events: Vec<Event>,
}

#[derive(Debug, Default, Serialize)]
struct Traced {
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    header: BTreeMap<String, Vec<String>>,
    /// Bytes of headers and payload.
    #[serde(rename = "msgsize")]
    size: usize,
}

/// One event of a trace. Empty optional fields are left out.
#[derive(Debug, Serialize)]
pub(super) struct Event {
    r#type: &'static str,
    ts: String,
    #[serde(flatten)]
    details: Details,
}

#[derive(Debug, Serialize)]
#[serde(untagged)]
enum Details {
    Ingress {
        /// nats-server's number for the kind of connection.
        kind: u8,
        cid: u64,
        #[serde(skip_serializing_if = "str::is_empty")]
        name: Box<str>,
        acc: String,
        subj: String,
        #[serde(skip_serializing_if = "String::is_empty")]
        error: String,
    },
    SubjectMapping {
        to: String,
    },
    StreamExport {
        acc: String,
        to: String,
    },
    ServiceImport {
        acc: String,
        from: String,
        to: String,
    },
    JetStream {
        stream: String,
        #[serde(skip_serializing_if = "String::is_empty")]
        subject: String,
        #[serde(rename = "nointerest", skip_serializing_if = "is_empty")]
        no_interest: bool,
        #[serde(skip_serializing_if = "String::is_empty")]
        error: String,
    },
    Egress {
        kind: u8,
        cid: u64,
        #[serde(skip_serializing_if = "str::is_empty")]
        name: Box<str>,
        #[serde(skip_serializing_if = "String::is_empty")]
        hop: String,
        #[serde(skip_serializing_if = "String::is_empty")]
        acc: String,
        #[serde(skip_serializing_if = "String::is_empty")]
        sub: String,
        #[serde(skip_serializing_if = "String::is_empty")]
        queue: String,
        #[serde(skip_serializing_if = "str::is_empty")]
        error: &'static str,
    },
}

impl Report {
    pub(super) fn new(
        header: BTreeMap<String, Vec<String>>,
        size: usize,
        ingress: Event,
    ) -> Report {
        Report {
            request: Traced { header, size },
            hops: 0,
            events: vec![ingress],
        }
    }

    /// A header of the message, by its exact name.
    pub fn header(&self, name: &str) -> Option<&str> {
        let values = self.request.header.get(name)?;
        values.first().map(String::as_str)
    }

    /// Records that the sender may not publish the message.
    pub(super) fn refuse(&mut self, reason: String) {
        if let Some(Details::Ingress { error, .. }) =
            self.events.first_mut().map(|event| &mut event.details)
        {
            *error = reason;
        }
    }
}

impl Event {
    fn new(details: Details) -> Event {
        Event {
            r#type: match details {
                Details::Ingress { .. } => "in",
                Details::SubjectMapping { .. } => "sm",
                Details::StreamExport { .. } => "se",
                Details::ServiceImport { .. } => "si",
                Details::JetStream { .. } => "js",
                Details::Egress { .. } => "eg",
            },
            ts: now(),
            details,
        }
    }

    pub fn ingress(from: &Connection, account: &Account, subject: &[u8]) -> Event {
        Event::new(Details::Ingress {
            kind: number(from.kind),
            cid: from.id,
            name: from.facts.lock().name.clone(),
            acc: account.name().to_owned(),
            subj: text(subject),
            error: String::new(),
        })
    }

    pub fn mapping(to: &[u8]) -> Event {
        Event::new(Details::SubjectMapping { to: text(to) })
    }

    pub fn stream_export(importer: &Account, to: &[u8]) -> Event {
        let (acc, to) = (importer.name().to_owned(), text(to));
        Event::new(Details::StreamExport { acc, to })
    }

    pub fn service_import(by: &Account, from: &[u8], to: &[u8]) -> Event {
        let (acc, from, to) = (by.name().to_owned(), text(from), text(to));
        Event::new(Details::ServiceImport { acc, from, to })
    }

    pub fn stream(name: &str) -> Event {
        Event::new(Details::JetStream {
            stream: name.to_owned(),
            subject: String::new(),
            no_interest: false,
            error: String::new(),
        })
    }

    /// Records a stream's outcome; see [`super::StreamEntry::decide`].
    pub fn decide(&mut self, outcome: Result<(&[u8], bool), String>) {
        if let Details::JetStream {
            subject,
            no_interest,
            error,
            ..
        } = &mut self.details
        {
            self.ts = now();
            match outcome {
                Ok((kept, is_wanted)) => (*subject, *no_interest) = (text(kept), !is_wanted),
                Err(reason) => *error = reason,
            }
        }
    }

    /// `publisher` is the account the message came from.
    pub fn client(
        to: &Connection,
        sub: &Sub,
        publisher: &Account,
        missed: Option<Missed>,
    ) -> Event {
        let facts = to.facts.lock();
        let account = facts.account.as_ref().map(|account| account.name());
        Event::new(Details::Egress {
            kind: number(to.kind),
            cid: to.id,
            name: facts.name.clone(),
            hop: String::new(),
            acc: account
                .filter(|name| *name != publisher.name())
                .unwrap_or_default()
                .to_owned(),
            sub: text(sub.subject()),
            queue: text(sub.queue().unwrap_or_default()),
            error: missed.map_or("", Missed::text),
        })
    }

    /// See [`super::Trace::set_exported_subject`].
    pub fn set_exported_subject(&mut self, exported: &[u8]) {
        if let Details::Egress { sub, .. } = &mut self.details {
            *sub = text(exported);
        }
    }

    pub fn server(route: &Connection, hop: String) -> Event {
        Event::new(Details::Egress {
            kind: number(route.kind),
            cid: route.id,
            name: route.facts.lock().name.clone(),
            hop,
            acc: String::new(),
            sub: String::new(),
            queue: String::new(),
            error: "",
        })
    }
}

impl Missed {
    /// nats-server's error texts, which tools show.
    fn text(self) -> &'static str {
        match self {
            Missed::NoEcho => "Not delivered because of no echo",
            Missed::Denied => "Not delivered because subscription denies this subject",
            Missed::SubscriptionClosed => "Not delivered because subscription is closed",
            Missed::ClientClosed => "Not delivered because client is closed",
            Missed::Behind => {
                "Not delivered because fast producer not stalled and consumer is slow"
            }
            Missed::LimitReached => "Not delivered because auto-unsubscribe exceeded",
        }
    }
}

fn number(kind: OriginKind) -> u8 {
    match kind {
        OriginKind::Client => 0,
        OriginKind::Route => 1,
        OriginKind::Gateway => 2,
        OriginKind::System => 3,
        OriginKind::Leaf => 4,
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn now() -> String {
    rfc3339(SystemTime::now())
}
