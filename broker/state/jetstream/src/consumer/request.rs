//! Pull requests, as clients send them.

use serde::Deserialize;

use crate::json;

/// The parameters of a pull request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PullRequest {
    /// The number of messages requested, at least 1.
    pub batch: u64,
    /// The most bytes to deliver; 0 for no limit.
    pub max_bytes: u64,
    /// Answer at once, even if there is nothing to deliver.
    pub no_wait: bool,
    /// How long to wait for messages, in nanoseconds. With 0 the request never expires, and a negative value expires it
    /// at once.
    pub expires_ns: i64,
    /// Time without a message after which a heartbeat is sent, nanoseconds; 0 for none.
    pub idle_heartbeat_ns: i64,
    /// The request's priority group. `None` if the payload is not JSON, and so cannot name a group.
    pub group: Option<String>,
    /// Serve the request only if at least this many messages wait; 0 for any number.
    pub min_pending: u64,
    /// Serve the request only if at least this many messages are unacknowledged; 0 for any number.
    pub min_ack_pending: u64,
    /// The pin ID that the client was given.
    pub id: String,
    /// 0 is served first, 9 last; others are refused.
    pub priority: i64,
}

/// Why a request is refused: the text after `400 Bad Request - `.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct BadRequest(pub String);

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Body {
    batch: Option<i64>,
    max_bytes: Option<i64>,
    no_wait: Option<bool>,
    expires: Option<i64>,
    idle_heartbeat: Option<i64>,
    group: Option<String>,
    min_pending: Option<i64>,
    min_ack_pending: Option<i64>,
    id: Option<String>,
    priority: Option<i64>,
}

impl PullRequest {
    /// A request for `batch` messages that never expires.
    pub fn of(batch: u64) -> PullRequest {
        PullRequest {
            batch,
            ..PullRequest::default()
        }
    }

    /// Parses an empty payload, a number, or JSON. Any other text requests one message.
    pub fn parse(payload: &[u8]) -> Result<PullRequest, BadRequest> {
        let text = payload.trim_ascii();
        if !text.starts_with(b"{") {
            let number = std::str::from_utf8(text)
                .ok()
                .and_then(|text| text.parse::<i64>().ok());
            return Ok(PullRequest::of(positive(number).max(1)));
        }
        // Most clients use the exact field names. Any other request is parsed a second time.
        let body: Body = serde_json::from_slice(text)
            .or_else(|_| json::pass_over(text))
            .map_err(|error| BadRequest(json::words(&error)))?;
        let expires_ns = body.expires.unwrap_or(0);
        let idle_heartbeat_ns = body.idle_heartbeat.unwrap_or(0).max(0);
        if idle_heartbeat_ns > 0 && idle_heartbeat_ns.saturating_mul(2) > expires_ns {
            return Err(BadRequest("heartbeat value too large".to_owned()));
        }
        Ok(PullRequest {
            batch: positive(body.batch).max(1),
            max_bytes: positive(body.max_bytes),
            no_wait: body.no_wait.unwrap_or(false),
            expires_ns,
            idle_heartbeat_ns,
            group: Some(body.group.unwrap_or_default()),
            min_pending: positive(body.min_pending),
            min_ack_pending: positive(body.min_ack_pending),
            id: body.id.unwrap_or_default(),
            priority: body.priority.unwrap_or(0),
        })
    }
}

fn positive(number: Option<i64>) -> u64 {
    number
        .and_then(|number| u64::try_from(number).ok())
        .unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_come_as_nothing_a_number_or_json() {
        let json = br#" {"batch":5,"max_bytes":100,"no_wait":true,"expires":4,"idle_heartbeat":2,
            "group":"A","min_pending":3,"min_ack_pending":4,"id":"pin","priority":9} "#;
        let full = PullRequest {
            batch: 5,
            max_bytes: 100,
            no_wait: true,
            expires_ns: 4,
            idle_heartbeat_ns: 2,
            group: Some("A".to_owned()),
            min_pending: 3,
            min_ack_pending: 4,
            id: "pin".to_owned(),
            priority: 9,
        };
        let in_json = |batch| PullRequest {
            group: Some(String::new()),
            ..PullRequest::of(batch)
        };
        let cases: [(&[u8], PullRequest); 7] = [
            (b"", PullRequest::of(1)),
            (b" 17 ", PullRequest::of(17)),
            (b"-3", PullRequest::of(1)),
            (b"many", PullRequest::of(1)),
            (b"{}", in_json(1)),
            (json, full),
            (br#"{"Batch":3,"MAX":1}"#, in_json(3)),
        ];
        for (payload, expected) in cases {
            assert_eq!(PullRequest::parse(payload), Ok(expected));
        }
    }

    #[test]
    fn a_request_that_cannot_be_served_is_refused() {
        let cases: [(&[u8], &str); 2] = [
            (b"{", "unexpected end of JSON input"),
            (
                br#"{"expires":3,"idle_heartbeat":2}"#,
                "heartbeat value too large",
            ),
        ];
        for (payload, expected) in cases {
            assert_eq!(
                PullRequest::parse(payload),
                Err(BadRequest(expected.to_owned()))
            );
        }
    }
}
