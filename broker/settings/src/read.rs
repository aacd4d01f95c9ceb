//! Reads single values, and the blocks that have a reader of their own, such as accounts and TLS.
//!
//! [`crate::table`] leads from keys to these readers. A key that no block has is an error, unless it
//! was used as a variable. A wrong value is reported and its field left as it was, so that one look
//! shows all that is wrong.

mod accounts;
mod archive;
mod authorization;
mod cluster;
mod duration;
mod exports;
mod gateway;
mod jetstream;
mod leaf_remotes;
mod leafnodes;
mod limits;
mod logins;
mod mappings;
mod mqtt;
mod ocsp;
mod recovery;
pub(crate) mod resolver;
mod scalars;
mod sharing;
mod subject;
mod tls;
mod token_issuers;
mod top;
mod unserved;
mod url;
pub(crate) mod users;

use std::collections::BTreeSet;
use std::path::Path;

use crate::options::Options;
use crate::value::{Entry, Map, Node, Value};
use crate::{Position, Problem, Problems, Source};

pub(crate) use cluster::Linked;
pub(crate) use scalars::parse_port;
pub(crate) use unserved::read_tpm;
pub(crate) use url::{cluster_url, is_url};

/// Collects what is wrong while the blocks are read.
pub(crate) struct Reader<'a> {
    source: &'a Source<'a>,
    problems: Vec<Problem>,
    warnings: Vec<Problem>,
    /// Names and keys of users so far: no two accounts may have the same.
    users_seen: BTreeSet<String>,
    /// What accounts share, with the place it was written.
    shared: Vec<sharing::Shared>,
}

impl<'a> Reader<'a> {
    pub fn new(source: &'a Source<'a>) -> Self {
        Self {
            source,
            problems: Vec::new(),
            warnings: Vec::new(),
            users_seen: BTreeSet::new(),
            shared: Vec::new(),
        }
    }

    /// Checks what spans several blocks of `map`, and returns the options unless anything was wrong.
    pub fn finish(mut self, map: &Map, mut options: Options) -> Result<Options, Problems> {
        users::check(&mut self, map, &options);
        if self.problems.is_empty() {
            sharing::check(&mut self, &options);
        }
        options.warnings.extend(self.warnings);
        if self.problems.is_empty() {
            Ok(options)
        } else {
            Err(Problems(self.problems))
        }
    }

    pub fn problem(&mut self, position: &Position, reason: impl Into<String>) {
        self.problems.push(Problem::at(position, reason));
    }

    pub fn warning(&mut self, position: &Position, reason: impl Into<String>) {
        self.warnings.push(Problem::at(position, reason));
    }

    /// Reports a key that no table has, unless some `$key` needed it.
    pub fn unknown(&mut self, entry: &Entry) {
        if !entry.used_as_variable {
            self.problem(&entry.position, format!("unknown field {:?}", entry.key));
        }
    }

    fn wrong_kind(&mut self, what: &str, node: &Node, expected: &str) {
        let hint = match (&node.value, expected) {
            (Value::Integer(_) | Value::Float(_) | Value::Bool(_) | Value::Datetime(_), text)
                if text.starts_with("a string") =>
            {
                "; put it in quotes"
            }
            _ => "",
        };
        let kind = node.value.kind();
        self.problem(
            &node.position,
            format!("{what:?} must be {expected}, got {kind}{hint}"),
        );
    }

    /// Reports a value that cannot be used. Returns `None`.
    fn invalid<T>(&mut self, entry: &Entry, reason: impl Into<String>) -> Option<T> {
        self.problem(&entry.value.position, reason);
        None
    }

    /// Reports a value of another kind than expected. Returns `None`.
    fn expected<T>(&mut self, entry: &Entry, expected: &str) -> Option<T> {
        self.wrong_kind(&entry.key, &entry.value, expected);
        None
    }

    pub fn map<'n>(&mut self, entry: &'n Entry) -> Option<&'n Map> {
        self.map_node(&entry.key, &entry.value)
    }

    fn map_node<'n>(&mut self, what: &str, node: &'n Node) -> Option<&'n Map> {
        match &node.value {
            Value::Map(map) => Some(map),
            _ => {
                self.wrong_kind(what, node, "a block");
                None
            }
        }
    }

    fn array<'n>(&mut self, entry: &'n Entry) -> Option<&'n [Node]> {
        match &entry.value.value {
            Value::Array(nodes) => Some(nodes),
            _ => self.expected(entry, "an array"),
        }
    }

    /// Checks that a file can be read, so that a wrong name is found before a listener needs it.
    fn require_file(&mut self, position: &Position, file: &Path) {
        if let Err(error) = (self.source.read_file)(file) {
            self.problem(
                position,
                format!("can not read {}: {error}", file.display()),
            );
        }
    }
}

/// Fills a field if its value could be read.
pub(crate) fn set<T, U: Into<T>>(field: &mut T, value: Option<U>) {
    if let Some(value) = value {
        *field = value.into();
    }
}

#[cfg(test)]
mod tests;
