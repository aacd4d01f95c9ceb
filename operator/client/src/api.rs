//! The conventions of the JetStream API: subjects, requests, responses, retries and paged listings.

use std::time::Duration;

use async_nats::{Client, Request, RequestErrorKind};
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::RequestError;

/// Attempts at a request while there is no connection or no leader.
const ATTEMPTS_MAX: u32 = 5;
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// Servers without a leader refuse requests at once, and an election of nats-server takes up to 9 s.
const ELECTION_MAX: Duration = Duration::from_secs(15);

pub fn api_prefix(domain: Option<&str>) -> String {
    match domain {
        Some(domain) => format!("$JS.{domain}.API"),
        None => "$JS.API".to_owned(),
    }
}

/// A body of `null` is sent as an empty payload.
pub fn encode(body: &Value) -> Vec<u8> {
    match body {
        Value::Null => Vec::new(),
        body => body.to_string().into_bytes(),
    }
}

/// Sends one request, and returns the payload of the response.
pub async fn request(
    client: &Client,
    subject: &str,
    request: Request,
) -> Result<Bytes, RequestError> {
    match client.send_request(subject.to_owned(), request).await {
        Ok(response) => Ok(response.payload),
        Err(error) => Err(match error.kind() {
            RequestErrorKind::NoResponders | RequestErrorKind::TimedOut => RequestError::NoAnswer {
                subject: subject.to_owned(),
            },
            _ => RequestError::NotReachable(error.to_string()),
        }),
    }
}

/// Decodes the response to a request on `subject`, or the error in it.
pub fn parse<T: DeserializeOwned>(subject: &str, payload: &[u8]) -> Result<T, RequestError> {
    let response = serde_json::from_slice(payload).map_err(|error| invalid(subject, error))?;
    decode(subject, check(response)?)
}

/// Decodes a successful response to a request on `subject`, or an item of it.
pub fn decode<T: DeserializeOwned>(subject: &str, response: Value) -> Result<T, RequestError> {
    serde_json::from_value(response).map_err(|error| invalid(subject, error))
}

/// Like [`decode`], for a response whose `counts` must not default to 0, because that could permit a deletion.
pub fn decode_with_counts<T: DeserializeOwned>(
    subject: &str,
    response: Value,
    counts: &[&'static str],
) -> Result<T, RequestError> {
    crate::document::with_counts(response, counts).map_err(|error| invalid(subject, error))
}

fn invalid(subject: &str, error: serde_json::Error) -> RequestError {
    RequestError::NotUnderstood {
        subject: subject.to_owned(),
        reason: error.to_string(),
    }
}

/// Returns the response, or the error in it.
pub fn check(response: Value) -> Result<Value, RequestError> {
    match &response["error"] {
        Value::Null => Ok(response),
        error => Err(RequestError::Refused {
            code: error["code"].as_u64().unwrap_or_default(),
            error_code: error["err_code"].as_u64().unwrap_or_default(),
            description: error["description"]
                .as_str()
                .unwrap_or("unknown error")
                .to_owned(),
        }),
    }
}

/// Repeats an idempotent request during a reconnect or a leader election.
pub async fn retry<T, F: Future<Output = anyhow::Result<T>>>(
    attempt: impl Fn() -> F,
) -> anyhow::Result<T> {
    let (started, mut attempts) = (tokio::time::Instant::now(), 0);
    loop {
        let result = attempt().await;
        attempts += 1;
        let error = result
            .as_ref()
            .err()
            .and_then(anyhow::Error::downcast_ref::<RequestError>);
        let is_electing = error.and_then(RequestError::code)
            == Some(crate::codes::TEMPORARILY_UNAVAILABLE)
            && started.elapsed() < ELECTION_MAX;
        if !error.is_some_and(RequestError::is_outage) || attempts >= ATTEMPTS_MAX && !is_electing {
            return result;
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// The position in a paged listing.
#[derive(Default)]
pub struct Pager {
    offset: usize,
    pages_left: usize,
    /// The last page has been read.
    pub is_complete: bool,
    /// Names of the streams or consumers that no server reported on.
    pub missing: Vec<String>,
}

impl Pager {
    pub fn new(pages_max: usize) -> Pager {
        Pager {
            pages_left: pages_max,
            ..Pager::default()
        }
    }

    /// The `offset` of the next request, if there is one.
    pub fn offset(&self) -> Option<usize> {
        (!self.is_complete && self.pages_left > 0).then_some(self.offset)
    }

    /// Returns the items in `field` of a page, and moves past it.
    pub fn read(&mut self, mut page: Value, field: &str) -> Vec<Value> {
        let mut take = |field: &str| match page.get_mut(field).map(Value::take) {
            Some(Value::Array(items)) => items,
            _ => Vec::new(),
        };
        let (items, missing) = (take(field), take("missing"));
        let number = |field: &str| page[field].as_u64().map(|number| number as usize);
        let limit = number("limit").unwrap_or(usize::MAX);
        let count = limit.min(items.len() + missing.len());
        self.missing
            .extend(missing.iter().filter_map(Value::as_str).map(str::to_owned));
        self.offset += count;
        self.pages_left = self.pages_left.saturating_sub(1);
        // The `total` of a clustered nats-server is that of the page when some of it is missing.
        self.is_complete = count == 0 || count < limit && number("total") <= Some(self.offset);
        items
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn errors_are_classified() {
        let read = |answer: &str| parse::<Value>("a", answer.as_bytes());
        assert!(read(r#"{"config":{}}"#).is_ok());
        let missing = r#"{"error":{"code":404,"err_code":10059,"description":"stream not found"}}"#;
        let missing = read(missing).expect_err("an error");
        assert!(missing.is_not_found() && !missing.is_transient());
        assert_eq!(missing.to_string(), "stream not found (10059)");
        let busy = r#"{"error":{"code":503,"err_code":10008,"description":"unavailable"}}"#;
        assert!(read(busy).expect_err("an error").is_transient());
        assert!(!read("[").expect_err("an error").is_transient());
    }

    #[test]
    fn a_full_page_is_never_the_last() {
        let mut pager = Pager::new(2);
        let page = json!({"total": 2, "limit": 2, "streams": [1], "missing": ["B"]});
        assert_eq!(pager.read(page, "streams"), [1]);
        assert_eq!(pager.offset(), Some(2));
        pager.read(json!({"total": 3, "limit": 2, "streams": [3]}), "streams");
        assert!(pager.is_complete && pager.offset().is_none());
        assert_eq!(pager.missing, ["B"]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_outlasts_an_election_but_not_a_lost_quorum() {
        for (election_s, succeeds) in [(9, true), (60, false)] {
            let elected = tokio::time::Instant::now() + Duration::from_secs(election_s);
            let attempt = async || {
                let response = match tokio::time::Instant::now() < elected {
                    true => r#"{"error":{"code":503,"err_code":10008}}"#,
                    false => "{}",
                };
                Ok(parse::<Value>("subject", response.as_bytes())?)
            };
            assert_eq!(retry(attempt).await.is_ok(), succeeds);
        }
    }
}
