//! Every request that the console can send. None changes anything, creates a consumer or removes a message from a work queue.

use serde_json::{Value, json};

use crate::failure::Failure;

const NAME_BYTES_MAX: usize = 255;
const FILTER_BYTES_MAX: usize = 4096;

/// A stream name that is exactly one literal token of a subject.
#[derive(Clone, Debug)]
pub struct Name(String);

impl Name {
    pub fn new(text: &str) -> Result<Name, Failure> {
        let is_special = |c: char| c.is_ascii_whitespace() || matches!(c, '.' | '*' | '>' | '\0');
        if text.is_empty() || text.len() > NAME_BYTES_MAX || text.contains(is_special) {
            return Err(Failure::Invalid(format!("invalid stream name {text:?}")));
        }
        Ok(Name(text.to_owned()))
    }
}

/// A subject, possibly with wildcards. It travels in JSON bodies only.
#[derive(Clone, Debug)]
pub struct Filter(String);

impl Filter {
    pub fn new(text: &str) -> Result<Filter, Failure> {
        if text.len() > FILTER_BYTES_MAX || !subject::is_valid_subscribe(text.as_bytes()) {
            return Err(Failure::Invalid(
                "invalid filter: use tokens separated by dots, * for one token and > for the rest"
                    .to_owned(),
            ));
        }
        Ok(Filter(text.to_owned()))
    }
}

#[derive(Clone, Copy, Debug)]
pub enum Query<'a> {
    Servers,
    Routes,
    Leafnodes,
    Gateways,
    /// From an offset.
    Streams(usize),
    Stream(&'a Name),
    /// From an offset.
    Subjects(&'a Name, &'a Filter, usize),
    /// From an offset.
    Consumers(&'a Name, usize),
    /// The first message at or after a sequence.
    NextMessage(&'a Name, &'a Filter, u64),
    LastMessage(&'a Name, &'a str),
}

impl Query<'_> {
    /// `api` is the prefix of the JetStream API.
    pub fn subject(self, api: &str) -> String {
        match self {
            Query::Servers => "$SYS.REQ.SERVER.PING.STATSZ".to_owned(),
            Query::Routes => "$SYS.REQ.SERVER.PING.ROUTEZ".to_owned(),
            Query::Leafnodes => "$SYS.REQ.SERVER.PING.LEAFZ".to_owned(),
            Query::Gateways => "$SYS.REQ.SERVER.PING.GATEWAYZ".to_owned(),
            Query::Streams(_) => format!("{api}.STREAM.LIST"),
            Query::Stream(Name(name)) | Query::Subjects(Name(name), ..) => {
                format!("{api}.STREAM.INFO.{name}")
            }
            Query::Consumers(Name(name), _) => format!("{api}.CONSUMER.LIST.{name}"),
            Query::NextMessage(Name(name), ..) | Query::LastMessage(Name(name), _) => {
                format!("{api}.STREAM.MSG.GET.{name}")
            }
        }
    }

    pub fn body(self) -> Value {
        match self {
            Query::Servers
            | Query::Routes
            | Query::Leafnodes
            | Query::Gateways
            | Query::Stream(_) => json!({}),
            Query::Streams(offset) | Query::Consumers(_, offset) => json!({"offset": offset}),
            Query::Subjects(_, Filter(filter), offset) => {
                json!({"subjects_filter": filter, "offset": offset})
            }
            Query::NextMessage(_, Filter(filter), seq) => {
                json!({"seq": seq, "next_by_subj": filter})
            }
            Query::LastMessage(_, subject) => json!({"last_by_subj": subject}),
        }
    }
}
