//! What accounts export and import.

use ::subject::{Renaming, Transform};

use super::sharing::{Item, Shared};
use super::{Reader, set, subject};
use crate::options::{Account, Export, Import, Latency, ResponseKind, Sampling, ShareKind};
use crate::placeholders::Scope;
use crate::value::{Entry, Map, Node, Value};

impl Reader<'_> {
    pub fn exports(&mut self, entry: &Entry, account: &mut Account) {
        for node in self.array(entry).unwrap_or_default() {
            let Some(export) = self.export(node, &account.name) else {
                continue;
            };
            self.shared.push(Shared {
                account: account.name.clone(),
                position: node.position.clone(),
                item: Item::Export(export.clone()),
            });
            account.exports.push(export);
        }
    }

    pub fn imports(&mut self, entry: &Entry, account: &mut Account) {
        for node in self.array(entry).unwrap_or_default() {
            let Some(import) = self.import(node, &account.name) else {
                continue;
            };
            if let Some(reason) = duplicate(&import, &account.imports) {
                self.problem(&node.position, reason);
            }
            self.shared.push(Shared {
                account: account.name.clone(),
                position: node.position.clone(),
                item: Item::Import(import.clone()),
            });
            account.imports.push(import);
        }
    }

    fn export(&mut self, node: &Node, account: &str) -> Option<Export> {
        let map = self.map_node("exports", node)?;
        let mut found = self.stream_or_service(map, node)?;
        let subject = self.string(found.entry)?;
        let subject = self.expanded(subject, Scope::Account(account), &node.position);
        self.check_subject(&subject, found.entry);
        let mut export = Export {
            kind: found.kind,
            subject,
            accounts: None,
            response_type: ResponseKind::Singleton,
            response_threshold: None,
            latency: None,
            account_token_position: None,
            allow_trace: false,
        };
        for entry in map.entries.iter().filter(|entry| !is_kind(entry)) {
            match entry.key.to_ascii_lowercase().as_str() {
                "accounts" => set(&mut export.accounts, self.string_array(entry)),
                "response" | "response_type" => {
                    found.service_only(self, entry);
                    set(&mut export.response_type, self.response_type(entry));
                }
                "threshold" | "response_threshold" | "response_max_time" | "response_time" => {
                    found.service_only(self, entry);
                    set(&mut export.response_threshold, self.duration_string(entry));
                }
                "latency" => {
                    found.service_only(self, entry);
                    set(&mut export.latency, self.latency(entry));
                }
                "account_token_position" => set(
                    &mut export.account_token_position,
                    self.token_position(&export.subject, entry),
                ),
                "allow_trace" => {
                    found.service_only(self, entry);
                    set(&mut export.allow_trace, self.boolean(entry));
                }
                _ => self.unknown(entry),
            }
        }
        Some(export)
    }

    fn import(&mut self, node: &Node, importer: &str) -> Option<Import> {
        let map = self.map_node("imports", node)?;
        let found = self.stream_or_service(map, node)?;
        let (account, subject) = self.import_source(found.entry)?;
        let scope = Scope::Import {
            account: importer,
            from: &account,
        };
        let subject = self.expanded(subject, scope, &node.position);
        self.check_subject(&subject, found.entry);
        let mut import = Import {
            kind: found.kind,
            account: account.clone(),
            subject,
            prefix: None,
            to: None,
            share: false,
            allow_trace: false,
        };
        for entry in map.entries.iter().filter(|entry| !is_kind(entry)) {
            match entry.key.to_ascii_lowercase().as_str() {
                "prefix" => set(&mut import.prefix, self.text(entry)),
                "to" => set(&mut import.to, self.text(entry)),
                "share" => set(&mut import.share, self.boolean(entry)),
                "allow_trace" => {
                    if import.kind == ShareKind::Service {
                        let reason = "Detected allow_trace directive on a non-stream";
                        self.problem(&entry.position, reason);
                    }
                    set(&mut import.allow_trace, self.boolean(entry));
                }
                _ => self.unknown(entry),
            }
        }
        for name in [&mut import.prefix, &mut import.to] {
            *name = name
                .take()
                .map(|name| self.expanded(name, scope, &node.position));
        }
        if import
            .prefix
            .as_ref()
            .is_some_and(|prefix| !subject::is_literal(prefix))
        {
            let reason =
                "stream import prefix can not contain wildcard tokens, empty tokens or whitespace";
            self.problem(&node.position, reason);
        }
        if import.kind == ShareKind::Stream && import.prefix.is_some() && import.to.is_some() {
            let reason = "Stream import can not have a 'prefix' and a 'to' property";
            self.problem(&node.position, reason);
        }
        if let Some(to) = &import.to
            && let Err(reason) = check_name(&import.subject, to)
        {
            let reason = format!("import of {:?} to {to:?}: {reason}", import.subject);
            self.problem(&node.position, reason);
        }
        Some(import)
    }

    /// The key that says what is shared: one of them, and only one.
    fn stream_or_service<'n>(&mut self, map: &'n Map, node: &Node) -> Option<Found<'n>> {
        let mut kinds = map.entries.iter().filter(|entry| is_kind(entry));
        let Some(entry) = kinds.next() else {
            self.problem(&node.position, "expected a stream or a service");
            return None;
        };
        if let Some(second) = kinds.next() {
            let reason = format!("detected {} but already saw a {}", second.key, entry.key);
            self.problem(&second.position, reason);
        }
        let kind = if entry.key.eq_ignore_ascii_case("stream") {
            ShareKind::Stream
        } else {
            ShareKind::Service
        };
        Some(Found { kind, entry })
    }

    fn import_source(&mut self, entry: &Entry) -> Option<(String, String)> {
        let mut account: Option<String> = None;
        let mut subject: Option<String> = None;
        let problem_count = self.problems.len();
        for entry in &self.map(entry)?.entries {
            match entry.key.to_ascii_lowercase().as_str() {
                "account" => set(&mut account, self.text(entry)),
                "subject" => set(&mut subject, self.text(entry)),
                _ => self.unknown(entry),
            }
        }
        if self.problems.len() == problem_count && (account.is_none() || subject.is_none()) {
            self.problem(&entry.position, "Expect an account name and a subject");
        }
        account.zip(subject)
    }

    fn check_subject(&mut self, subject: &str, entry: &Entry) {
        if !subject::is_valid(subject) {
            let reason = format!("subject {subject:?} is not a valid subject");
            self.problem(&entry.value.position, reason);
        }
    }

    fn response_type(&mut self, entry: &Entry) -> Option<ResponseKind> {
        let name = self.string(entry)?;
        match name.to_ascii_lowercase().as_str() {
            "single" | "singleton" => Some(ResponseKind::Singleton),
            "stream" => Some(ResponseKind::Stream),
            "chunk" | "chunked" => Some(ResponseKind::Chunked),
            _ => self.invalid(entry, format!("Unknown response type: {name:?}")),
        }
    }

    fn token_position(&mut self, subject: &str, entry: &Entry) -> Option<Option<u32>> {
        let position: u32 = self.number(entry)?;
        if position == 0 {
            return Some(None);
        }
        let index = usize::try_from(position).ok()?;
        if subject.split('.').nth(index - 1) != Some("*") {
            let reason =
                format!("account_token_position {position} of {subject:?} is not a '*' wildcard");
            self.problem(&entry.value.position, reason);
        }
        Some(Some(position))
    }

    /// A subject, or a block with a subject and a sampling.
    fn latency(&mut self, entry: &Entry) -> Option<Latency> {
        let mut sampling = Sampling::Percent(100);
        let mut subject: Option<String> = None;
        match &entry.value.value {
            Value::Map(map) => {
                for entry in &map.entries {
                    match entry.key.to_ascii_lowercase().as_str() {
                        "sampling" => set(&mut sampling, self.sampling(entry)),
                        "subject" => set(&mut subject, self.text(entry)),
                        _ => self.unknown(entry),
                    }
                }
            }
            _ => set(&mut subject, self.text(entry)),
        }
        match &subject {
            None => self.problem(&entry.position, "Latency subject required, but missing"),
            Some(subject) if !subject::is_literal(subject) => {
                let reason = format!("latency subject {subject:?} is not a valid publish subject");
                self.problem(&entry.position, reason);
            }
            Some(_) => {}
        }
        Some(Latency {
            sampling,
            subject: subject?,
        })
    }

    fn sampling(&mut self, entry: &Entry) -> Option<Sampling> {
        match &entry.value.value {
            Value::String(text) if text.trim().eq_ignore_ascii_case("headers") => {
                Some(Sampling::Headers)
            }
            _ => self.percent(entry, 1).map(Sampling::Percent),
        }
    }
}

/// Why an account cannot import this after what it imports already. A service is known by its name here, a stream by that
/// of the other account.
fn duplicate(import: &Import, earlier: &[Import]) -> Option<String> {
    let name = |import: &Import| match (import.kind, &import.to) {
        (ShareKind::Service, Some(to)) => to.clone(),
        _ => import.subject.clone(),
    };
    let is_same = |earlier: &Import| {
        earlier.kind == import.kind
            && earlier.account == import.account
            && name(earlier) == name(import)
    };
    earlier.iter().any(is_same).then(|| match import.kind {
        ShareKind::Service => format!("Duplicate service import subject {:?}", name(import)),
        ShareKind::Stream => format!("stream import of {:?} already exists", import.subject),
    })
}

/// Whether what wildcards of an imported subject match has a place in the name it gets.
fn check_name(subject: &str, to: &str) -> Result<(), String> {
    let wildcards = subject.split('.').filter(|token| *token == "*").count();
    if wildcards == 0 && !subject.ends_with('>') {
        return match to.bytes().any(|byte| byte.is_ascii_whitespace()) {
            true => Err("a subject cannot contain whitespace".to_owned()),
            false => Ok(()),
        };
    }
    let Err(error) = Renaming::new(subject, to) else {
        return Ok(());
    };
    // That one has two places and another one none is accepted.
    let is_place = |token: &&str| *token == "*" || token.starts_with(['$', '{']);
    match Transform::new(subject, to) {
        Ok(_) if to.split('.').filter(is_place).count() == wildcards => Ok(()),
        _ => Err(error.to_string()),
    }
}

struct Found<'n> {
    kind: ShareKind,
    entry: &'n Entry,
}

impl Found<'_> {
    fn service_only(&mut self, reader: &mut Reader<'_>, entry: &Entry) {
        if self.kind == ShareKind::Stream {
            let reason = format!("Detected {} directive on non-service", entry.key);
            reader.problem(&entry.position, reason);
        }
    }
}

fn is_kind(entry: &Entry) -> bool {
    entry.key.eq_ignore_ascii_case("stream") || entry.key.eq_ignore_ascii_case("service")
}
