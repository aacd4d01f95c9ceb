//! Decides from its headers and its account whether a message is traced.

use std::collections::BTreeMap;

pub use settings::options::MessageTrace;
use wire::headers;

use super::DISABLED;
use crate::model::account::Account;

/// Names the subject that reports go to.
pub(crate) const DESTINATION: &str = "Nats-Trace-Dest";
/// Requests a dry run: the message is traced but not delivered.
const ONLY: &str = "Nats-Trace-Only";
/// The receiving server's position on the message's path.
pub(super) const HOP: &str = "Nats-Trace-Hop";
/// A legacy header between servers that names the account for reports. Only a client sends it now, to redirect reports
/// into another account.
pub(crate) const ORIGIN_ACCOUNT: &str = "Nats-Trace-Origin-Account";
/// The W3C Trace Context header, matched case-insensitively.
const TRACEPARENT: &str = "traceparent";

pub(crate) fn samples(setting: &MessageTrace) -> bool {
    match setting.sampling_percent {
        percent @ 1..100 => rand::random_range(0..100) < percent,
        _ => true,
    }
}

/// A fast check whether this header block may request a trace. Runs for every message with headers.
#[inline]
pub fn is_possible(block: &[u8], account: &Account) -> bool {
    let mut rest = block;
    while let Some(end) = memchr::memchr(b'\n', rest) {
        rest = &rest[end + 1..];
        let asks = match rest.first() {
            Some(b'N') => rest.starts_with(b"Nats-Trace-Dest:"),
            Some(b't' | b'T') => is_traceparent(rest) && account.message_trace.load().is_some(),
            _ => false,
        };
        if asks {
            return true;
        }
    }
    false
}

fn is_traceparent(line: &[u8]) -> bool {
    line.get(..TRACEPARENT.len())
        .is_some_and(|name| name.eq_ignore_ascii_case(TRACEPARENT.as_bytes()))
}

/// The trace request in a message's headers.
#[derive(Debug, PartialEq)]
pub(crate) struct Request<'a> {
    /// All headers of the message that have a value.
    pub headers: BTreeMap<String, Vec<String>>,
    /// The subject for reports; `None` = the account's setting.
    pub destination: Option<&'a [u8]>,
    pub is_dry_run: bool,
    pub hop: &'a str,
    pub names_an_account: bool,
}

impl<'a> Request<'a> {
    /// `None` if the headers request no trace.
    pub fn parse(block: &'a [u8]) -> Option<Request<'a>> {
        let given = |name: &str| {
            headers::get(block, name)
                .map(<[u8]>::trim_ascii)
                .filter(|value| !value.is_empty())
        };
        let destination = given(DESTINATION);
        if destination == Some(DISABLED.as_bytes()) {
            return None;
        }
        if destination.is_none() && !has_sampled_traceparent(block) {
            return None;
        }
        let is_dry_run = destination.is_some()
            && given(ONLY).is_some_and(|value| {
                [&b"1"[..], b"true", b"on"]
                    .iter()
                    .any(|yes| value.eq_ignore_ascii_case(yes))
            });
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let mut all: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (name, value) in headers::iter(block) {
            let value = value.trim_ascii();
            if !name.is_empty() && !value.is_empty() {
                all.entry(text(name)).or_default().push(text(value));
            }
        }
        Some(Request {
            headers: all,
            destination,
            is_dry_run,
            hop: given(HOP)
                .and_then(|hop| std::str::from_utf8(hop).ok())
                .unwrap_or_default(),
            names_an_account: given(ORIGIN_ACCOUNT).is_some(),
        })
    }
}

/// Whether a `traceparent` has its sampled flag set: the last of its four parts is odd.
fn has_sampled_traceparent(block: &[u8]) -> bool {
    headers::iter(block).any(|(name, value)| {
        if !name.eq_ignore_ascii_case(TRACEPARENT.as_bytes()) {
            return false;
        }
        let parts: Vec<&[u8]> = value.trim_ascii().split(|byte| *byte == b'-').collect();
        let [_, _, _, flags @ [_, _]] = parts[..] else {
            return false;
        };
        let flags = std::str::from_utf8(flags).unwrap_or_default();
        i8::from_str_radix(flags, 16).is_ok_and(|flags| flags & 1 == 1)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(lines: &str) -> Option<(Option<String>, bool, usize)> {
        let block = format!("NATS/1.0\r\n{lines}\r\n");
        let request = Request::parse(block.as_bytes())?;
        let destination = request.destination;
        Some((
            destination.map(|subject| String::from_utf8(subject.to_vec()).unwrap()),
            request.is_dry_run,
            request.headers.len(),
        ))
    }

    #[test]
    fn headers_request_a_trace() {
        let to = |subject: &str| Some(subject.to_owned());
        for (lines, expected) in [
            ("", None),
            ("A: b\r\n", None),
            ("nats-trace-dest: t\r\n", None),
            (
                "Nats-Trace-Dest: trace disabled\r\nTraceparent: 0-1-2-01\r\n",
                None,
            ),
            ("Nats-Trace-Dest: t\r\nA: \r\n", Some((to("t"), false, 1))),
            (
                "Nats-Trace-Dest:t \r\nNats-Trace-Only: ON\r\n",
                Some((to("t"), true, 2)),
            ),
            (
                "Nats-Trace-Dest: t\r\nNats-Trace-Only: 0\r\n",
                Some((to("t"), false, 2)),
            ),
            ("Nats-Trace-Only: 1\r\n", None),
            (
                "TraceParent: 00-a-b-01\r\nNats-Trace-Only: 1\r\n",
                Some((None, false, 2)),
            ),
            ("traceparent: 00-a-b-00\r\n", None),
            ("traceparent: 00-a-b-ff\r\n", None),
            ("traceparent: 00-a-b-1\r\n", None),
            ("traceparent: 00-a-01\r\n", None),
        ] {
            assert_eq!(parse(lines), expected, "{lines:?}");
        }
    }

    #[test]
    fn only_lines_of_that_name_are_looked_at() {
        let account = Account::new(
            "A",
            std::sync::Arc::default(),
            &Default::default(),
            &Default::default(),
        );
        let is_possible = |lines: &str| {
            let block = format!("NATS/1.0\r\n{lines}\r\n");
            super::is_possible(block.as_bytes(), &account)
        };
        assert!(is_possible("A: b\r\nNats-Trace-Dest: t\r\n"));
        for lines in [
            "",
            "A: Nats-Trace-Dest: t\r\n",
            "Nats-Trace-Only: 1\r\n",
            "traceparent: 00-a-b-01\r\n",
        ] {
            assert!(!is_possible(lines), "{lines:?}");
        }
        let setting = MessageTrace {
            destination: "t".to_owned(),
            sampling_percent: 100,
        };
        account.message_trace.store(Some(setting.into()));
        assert!(is_possible("TRACEPARENT: 00-a-b-01\r\n"));
    }
}
