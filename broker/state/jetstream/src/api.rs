//! The JetStream API: subjects, requests, responses, advisories.
//!
//! This module only parses and serializes. [`ApiRequest`] is a parsed request subject, the submodules hold the request
//! and response bodies, and [`respond`] and [`refuse`] write replies.

pub mod advisory;
pub mod consumer;
pub mod lists;
pub mod publish;
pub mod stream;
mod subject;
pub mod unacked;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::error::ApiError;
use crate::json::is_default;
use crate::level::API_LEVEL;
use crate::timestamp::Timestamp;

pub use jetstream_api::{account, cluster::*, source};
pub use subject::{ApiRequest, Verb};

/// Most names in one page of a names response.
pub const NAMES_PAGE: usize = 1024;
/// Most entries in one page of a list response.
pub const LIST_PAGE: usize = 256;
/// The estimated memory of the configurations in such a page. Their text takes at most an eighth of it.
pub const LIST_CONFIG_BYTES: u64 = 32 << 20;
/// Most subjects in one page of a stream info response.
pub const SUBJECTS_PAGE: usize = 100_000;

/// A page's offset and limit, and the total number of items.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Paged {
    pub total: usize,
    pub offset: usize,
    pub limit: usize,
}

impl Paged {
    /// A page of a list of streams or consumers. It ends early with the one at which the memory of their configurations
    /// exceeds [`LIST_CONFIG_BYTES`]. Also returns that memory.
    pub fn of_infos<T>(
        items: &[T],
        offset: usize,
        config_bytes: impl Fn(&T) -> u64,
    ) -> (Paged, &[T], u64) {
        let mut bytes = 0;
        let last = items.iter().skip(offset).take(LIST_PAGE).position(|item| {
            bytes += config_bytes(item);
            bytes > LIST_CONFIG_BYTES
        });
        let (paged, page) = Paged::slice(items, offset, last.map_or(LIST_PAGE, |last| last + 1));
        (paged, page, bytes)
    }

    /// The page of `items` that starts at `offset`, and its description.
    pub fn slice<T>(items: &[T], offset: usize, limit: usize) -> (Paged, &[T]) {
        let offset = offset.min(items.len());
        let end = items.len().min(offset + limit);
        (
            Paged {
                total: items.len(),
                offset,
                limit,
            },
            &items[offset..end],
        )
    }
}

/// A request to move leadership; the body may be empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct StepDownRequest {
    pub placement: Option<crate::config::Placement>,
}

/// A request that names a server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct PeerRequest {
    pub peer: String,
    pub peer_id: String,
}

/// A request to move all replicas and leaderships off a server, or to cancel that evacuation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct EvacuateRequest {
    pub peer: String,
    pub peer_id: String,
    /// Lets the server have replicas and leaderships again.
    pub cancel: bool,
}

/// A request to give up lost stores, so that the streams that depend on them continue.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct FenceRequest {
    pub peer_ids: Vec<String>,
}

/// A request to lower the quorum to `quorum_needed` servers, because the other servers are lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RescueRequest {
    pub quorum_needed: i64,
}

/// One server's response to a [`RescueRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RescueResponse {
    pub error: ApiError,
    pub server: String,
    pub server_id: String,
}

/// A request to move a stream's replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct StreamMoveRequest {
    /// The server that a replica leaves.
    pub server: String,
    /// That server's cluster, if its name alone is ambiguous.
    pub cluster: String,
    pub domain: String,
    /// Further tags that the servers must carry.
    pub tags: Vec<String>,
}

/// The body of a response to a request that is carried out later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Initiated {
    pub initiated: bool,
}

/// The body of a response that only reports success.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Success {
    pub success: bool,
}

/// The body for [`respond`] when there is nothing to report but success.
pub const SUCCESS: Success = Success { success: true };

/// Builds a response's full `type` from its last part, such as `stream_info_response`.
pub fn response_type(name: &str) -> String {
    format!("io.nats.jetstream.api.v1.{name}")
}

#[derive(Serialize)]
struct Response<'a, T> {
    #[serde(rename = "type")]
    kind: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<&'a ApiError>,
    #[serde(flatten)]
    body: T,
}

/// A successful response; `name` is the last part of its type, as [`Verb::response_name`] gives it.
pub fn respond<T: Serialize>(name: &str, body: &T) -> Vec<u8> {
    crate::json::to_vec(&Response {
        kind: response_type(name),
        error: None,
        body,
    })
}

/// A response that carries an error.
pub fn refuse(name: &str, error: &ApiError) -> Vec<u8> {
    let kind = response_type(name);
    crate::json::to_vec(&Response {
        kind,
        error: Some(error),
        body: Nothing::of(name),
    })
}

/// The empty fields that accompany an error in a response.
#[serde_with::apply(Option => #[serde(skip_serializing_if = "Option::is_none")])]
#[derive(Default, Serialize)]
struct Nothing {
    #[serde(flatten)]
    #[serde_with(skip_apply)]
    paged: Option<Paged>,
    /// Serialized as `[]` in a list response and as `null` in a names response.
    streams: Option<Option<[(); 0]>>,
    consumers: Option<[(); 0]>,
    purged: Option<u64>,
    reset_seq: Option<u64>,
    paused: Option<bool>,
    pause_until: Option<Timestamp>,
    deliver_subject: Option<&'static str>,
}

impl Nothing {
    fn of(name: &str) -> Nothing {
        let mut nothing = Nothing::default();
        let paged = Some(Paged::default());
        match name {
            "stream_info_response" => nothing.paged = paged,
            "stream_list_response" => (nothing.paged, nothing.streams) = (paged, Some(Some([]))),
            "stream_names_response" => (nothing.paged, nothing.streams) = (paged, Some(None)),
            "consumer_list_response" | "consumer_names_response" => {
                (nothing.paged, nothing.consumers) = (paged, Some([]));
            }
            "stream_purge_response" => nothing.purged = Some(0),
            "consumer_reset_response" => nothing.reset_seq = Some(0),
            "stream_restore_response" => nothing.deliver_subject = Some(""),
            "consumer_pause_response" => {
                nothing.paused = Some(false);
                nothing.pause_until = Some(Timestamp::UNSET);
            }
            _ => {}
        }
        nothing
    }
}

const REQUIRED_LEVEL: &str = "Nats-Required-Api-Level";

/// Whether a request's headers require a higher API level than this server supports. Such a request is refused with
/// [`ApiError::REQUIRED_API_LEVEL`], or with the status `412 Required Api Level` if its replies are not JSON.
pub fn demands_higher_level(headers: &[u8]) -> bool {
    let Some(level) = wire::headers::get(headers, REQUIRED_LEVEL) else {
        return false;
    };
    let level = std::str::from_utf8(level).unwrap_or("?");
    let is_known = |level: i64| level <= i64::from(API_LEVEL);
    !level.is_empty() && !level.parse().is_ok_and(is_known)
}

/// Returns the headers without `Nats-Required-Api-Level`, or `None` if that header is absent.
pub(crate) fn without_demand(headers: &Bytes) -> Option<Bytes> {
    wire::headers::get(headers, REQUIRED_LEVEL)?;
    let kept = wire::headers::without(headers, |name| name == REQUIRED_LEVEL.as_bytes());
    Some(kept.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::parse;

    #[test]
    fn a_response_begins_with_its_type() {
        let text = String::from_utf8(respond("stream_delete_response", &SUCCESS)).unwrap();
        let expected =
            r#"{"type":"io.nats.jetstream.api.v1.stream_delete_response","success":true}"#;
        assert_eq!(text, expected);
        let text = String::from_utf8(refuse("stream_names_response", &ApiError::STREAM_NOT_FOUND))
            .unwrap();
        let expected = concat!(
            r#"{"type":"io.nats.jetstream.api.v1.stream_names_response","#,
            r#""error":{"code":404,"err_code":10059,"description":"stream not found"},"#,
            r#""total":0,"offset":0,"limit":0,"streams":null}"#
        );
        assert_eq!(text, expected);
    }

    #[test]
    fn a_request_can_demand_an_api_level() {
        let block = |level: &str| format!("NATS/1.0\r\nNats-Required-Api-Level: {level}\r\n\r\n");
        let demands = |level: &str| demands_higher_level(block(level).as_bytes());
        assert_eq!(
            ["", "-1", "0", "5", "6", "x"].map(demands),
            [false, false, false, false, true, true]
        );
        assert!(!demands_higher_level(b""));
    }

    #[test]
    fn a_page_beyond_the_end_is_empty() {
        let items = [1, 2, 3];
        assert_eq!(Paged::slice(&items, 1, 1).1, [2]);
        assert_eq!(Paged::slice(&items, 2, 10).1, [3]);
        let (paged, page) = Paged::slice(&items, 9, 10);
        assert_eq!((paged.total, paged.offset, page.len()), (3, 3, 0));
    }

    #[test]
    fn a_negative_page_offset_is_the_first_page() {
        let text = br#"{"offset":-1}"#;
        assert_eq!(parse(text), Ok(stream::ListRequest::default()));
        assert_eq!(parse(text), Ok(stream::InfoRequest::default()));
        assert_eq!(parse(text), Ok(consumer::ListRequest::default()));
    }

    #[test]
    fn an_unknown_value_is_named_as_nats_server_names_it() {
        use crate::api::consumer::CreateRequest;
        use crate::config::StreamConfig;
        use crate::consumer::ConsumerConfig;
        let said = |error: ApiError| error.description.to_string();
        let storage = parse::<StreamConfig>(br#"{"storage":"tape"}"#).unwrap_err();
        let expected = "invalid JSON: can not unmarshal \"\\\"tape\\\"\"";
        assert_eq!(said(storage), expected);
        let compression = parse::<StreamConfig>(br#"{"compression":"zip"}"#).unwrap_err();
        let expected = "invalid JSON: unknown compression algorithm";
        assert_eq!(said(compression), expected);
        let policy = parse::<ConsumerConfig>(br#"{"priority_policy":"x"}"#).unwrap_err();
        let expected = "invalid JSON: unknown priority policy: \"x\"";
        assert_eq!(said(policy), expected);
        let action = parse::<CreateRequest>(br#"{"action":"x"}"#).unwrap_err();
        let expected = "invalid JSON: unknown consumer action: \"x\"";
        assert_eq!(said(action), expected);
    }
}
