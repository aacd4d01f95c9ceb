//! The protocol trace log of servers started with `-V`. The log level is checked once per read and write, never per
//! message.

use std::{
    borrow::Cow,
    fmt::Write as _,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
};

use identity::{
    authenticator::callout::{self, REDACTED},
    token::is_jwt,
};

use crate::model::{
    connection::{Connection, traits},
    delivery::OriginKind,
};

// The log is global to the process, and so are its settings.
static PAYLOAD_BYTES: AtomicUsize = AtomicUsize::new(0);
static HEADERS_ONLY: AtomicBool = AtomicBool::new(false);

/// Sets how much of each message is logged: at most `payload_bytes` (0 = all of it), or only its headers.
pub fn set_protocol_log(payload_bytes: usize, headers_only: bool) {
    PAYLOAD_BYTES.store(payload_bytes, Ordering::Relaxed);
    HEADERS_ONLY.store(headers_only, Ordering::Relaxed);
}

#[inline]
pub fn is_enabled() -> bool {
    tracing::enabled!(tracing::Level::TRACE)
}

/// Logs complete operations received from a connection.
#[inline]
pub fn received(connection: &Connection, operations: &[u8]) {
    if is_enabled() {
        log(connection, "<<-", operations);
    }
}

/// Logs operations that are about to be written to a connection.
#[inline]
pub fn sent(connection: &Connection, operations: &[u8]) {
    if is_enabled() {
        log(connection, "->>", operations);
    }
}

#[cold]
fn log(connection: &Connection, direction: &str, operations: &[u8]) {
    let who = name(connection);
    if connection.is_mqtt() {
        // Binary, and a CONNECT holds credentials.
        tracing::trace!("{who} - {direction} [{} bytes of MQTT]", operations.len());
        return;
    }
    let mut rest = operations;
    while let Some((operation, after)) = Operation::first(rest) {
        rest = after;
        // INFO adds nothing that is not already in the log.
        if operation.line.starts_with("INFO") {
            continue;
        }
        let line = operation.line.trim_end().trim_start_matches('+');
        tracing::trace!("{who} - {direction} [{}]", without_secrets(line));
        if let Some(payload) = operation.shown() {
            tracing::trace!("{who} - {direction} MSG_PAYLOAD: [{payload}]");
        }
    }
}

/// A connection's name in the log, with as much of its identity as is known.
pub fn name(connection: &Connection) -> String {
    let id = match connection.kind {
        OriginKind::Route => "rid",
        OriginKind::Gateway => "gid",
        OriginKind::Leaf if connection.has_trait(traits::WEBSOCKET) => "lid_ws",
        OriginKind::Leaf => "lid",
        _ if connection.is_mqtt() && connection.has_trait(traits::WEBSOCKET) => "mid_ws",
        _ if connection.is_mqtt() => "mid",
        _ if connection.has_trait(traits::WEBSOCKET) => "wid",
        _ => "cid",
    };
    let mut name = format!("{} - {id}:{}", connection.peer, connection.id);
    if connection.kind != OriginKind::Client {
        return name;
    }
    let facts = connection.facts.lock();
    let version = match &*facts.version {
        "" => String::new(),
        version => format!("v{version}"),
    };
    let program: Vec<&str> = [
        version.as_str(),
        &facts.lang,
        &facts.name,
        &facts.mqtt_client,
    ]
    .into_iter()
    .filter(|part| !part.is_empty())
    .collect();
    // Writing to a string cannot fail.
    if !program.is_empty() {
        let _ = write!(name, " - {:?}", program.join(":"));
    }
    if let (Some(account), Some(login)) = (&facts.account, &facts.login) {
        let (tag, label) = (account.tag(), facts.claimed.label(login));
        let account = match account.name() {
            name if name == tag => tag,
            name => format!("{name}/{tag}"),
        };
        if !label.is_empty() {
            let _ = write!(name, " - {:?}", format!("{account}/{label}"));
        }
    }
    name
}

/// One operation of any of the protocols.
#[derive(Debug, PartialEq)]
struct Operation<'a> {
    line: Cow<'a, str>,
    header_len: usize,
    /// Headers and payload.
    message: &'a [u8],
}

impl<'a> Operation<'a> {
    /// Splits off the first operation.
    fn first(buf: &'a [u8]) -> Option<(Operation<'a>, &'a [u8])> {
        let end = memchr::memchr(b'\n', buf)?;
        let (line, rest) = buf.split_at(end + 1);
        let line = String::from_utf8_lossy(line.trim_ascii_end());
        let verb = line.split_ascii_whitespace().next().unwrap_or_default();
        let mut sizes = line
            .rsplit(|letter: char| letter.is_ascii_whitespace())
            .map(|word| word.parse().unwrap_or(0));
        let (size, header_len) = match verb.to_ascii_uppercase().as_str() {
            "PUB" | "MSG" | "RMSG" | "LMSG" => (sizes.next()?, 0),
            "HPUB" | "HMSG" => (sizes.next()?, sizes.next()?),
            _ => (0, 0),
        };
        let message = rest.get(..size)?;
        // The line break behind a message.
        let after = match rest.get(size..)? {
            after if size == 0 && !has_message(verb) => after,
            after => after.get(2..)?,
        };
        Some((
            Operation {
                line,
                header_len: header_len.min(size),
                message,
            },
            after,
        ))
    }

    /// The part of the message that is logged, if any.
    fn shown(&self) -> Option<String> {
        let message = match HEADERS_ONLY.load(Ordering::Relaxed) {
            true => self.message.get(..self.header_len)?.trim_ascii_end(),
            false => self.message,
        };
        let max = match PAYLOAD_BYTES.load(Ordering::Relaxed) {
            0 => usize::MAX,
            max => max,
        };
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let has_credentials = [callout::SUBJECT, callout::INBOX_PREFIX]
            .iter()
            .any(|subject| self.line.contains(subject));
        match message.get(..max) {
            _ if message.is_empty() => None,
            _ if has_credentials => Some(REDACTED.to_owned()),
            Some(part) if part.len() < message.len() => Some(format!("{:?}", text(part) + "...")),
            _ => Some(format!("{:?}", text(message))),
        }
    }
}

fn has_message(verb: &str) -> bool {
    let verb = verb.to_ascii_uppercase();
    verb.ends_with("PUB") || verb.ends_with("MSG")
}

/// A protocol line with its credentials redacted.
fn without_secrets(line: &str) -> Cow<'_, str> {
    // A bearer JWT is a credential too.
    const SECRETS: [&str; 6] = ["pass", "auth_token", "sig", "proxy_sig", "nkey", "jwt"];
    if !line
        .get(..7)
        .is_some_and(|verb| verb.eq_ignore_ascii_case("CONNECT"))
    {
        return Cow::Borrowed(line);
    }
    // Keys are matched as the parser matches them: unescaped and in any case.
    let is_secret = |key: &str| {
        let key: String = serde_json::from_str(&format!("\"{key}\"")).unwrap_or_default();
        SECRETS.iter().any(|name| name.eq_ignore_ascii_case(&key))
    };
    let mut shown = String::new();
    let (mut previous, mut rest) = ("", line);
    while let Some((between, after)) = rest.split_once('"') {
        let (text, after) = after.split_at(text_len(after));
        let (quote, after) = after.split_at(after.len().min(1));
        let is_hidden = between.trim() == ":" && (is_secret(previous) || is_jwt(text));
        shown.extend([
            between,
            "\"",
            if is_hidden { REDACTED } else { text },
            quote,
        ]);
        (previous, rest) = (text, after);
    }
    shown.push_str(rest);
    Cow::Owned(shown)
}

/// The length of a JSON string up to its closing quote.
fn text_len(text: &str) -> usize {
    let mut is_escaped = false;
    let end = text.bytes().position(|byte| {
        let ends = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        ends
    });
    end.unwrap_or(text.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operations_are_told_apart() {
        let bytes = b"PING\r\nPUB a 3\r\nx\r\n\r\nPUB b 0\r\n\r\nHMSG c 1 12 14\r\nNATS/1.0\r\n\r\nhi\r\n+OK\r\nPUB d";
        let mut rest = &bytes[..];
        let mut seen = Vec::new();
        while let Some((operation, after)) = Operation::first(rest) {
            rest = after;
            seen.push((
                operation.line.into_owned(),
                operation.header_len,
                operation.message,
            ));
        }
        let expected: [(&str, usize, &[u8]); 5] = [
            ("PING", 0, b""),
            ("PUB a 3", 0, b"x\r\n"),
            ("PUB b 0", 0, b""),
            ("HMSG c 1 12 14", 12, b"NATS/1.0\r\n\r\nhi"),
            ("+OK", 0, b""),
        ];
        assert_eq!(
            seen,
            expected.map(|(line, header_len, message)| (line.to_owned(), header_len, message))
        );
        assert_eq!(rest, b"PUB d");
    }

    #[test]
    fn passwords_are_not_logged() {
        for (line, expected) in [
            ("PUB \"pass\":\"x\" 1", "PUB \"pass\":\"x\" 1"),
            (
                r#"CONNECT {"user":"a","pass": "s\"e\\","sig":"x","jwt":"y","verbose":false}"#,
                r#"CONNECT {"user":"a","pass": "[REDACTED]","sig":"[REDACTED]","jwt":"[REDACTED]","verbose":false}"#,
            ),
            (
                r#"CONNECT {"name":"pass","PASS":"x","\u006awt" : "y"}"#,
                r#"CONNECT {"name":"pass","PASS":"[REDACTED]","\u006awt" : "[REDACTED]"}"#,
            ),
            (
                r#"connect {"pass":7,"pass":"x"#,
                r#"connect {"pass":7,"pass":"[REDACTED]"#,
            ),
        ] {
            assert_eq!(without_secrets(line), expected);
        }
    }

    #[test]
    fn callout_payloads_are_not_logged() {
        for start in [
            "MSG $SYS.REQ.USER.AUTH 1",
            "RMSG A $SYS.REQ.USER.AUTH",
            "PUB",
        ] {
            let bytes = format!("{start} {}1.2 3\r\neyJ\r\n", callout::INBOX_PREFIX);
            let (operation, _) = Operation::first(bytes.as_bytes()).unwrap();
            assert_eq!(operation.shown().as_deref(), Some(REDACTED));
        }
    }
}
