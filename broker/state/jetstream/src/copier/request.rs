//! The request for a consumer at the origin, and its response.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use wire::headers::Builder;

use super::origin::SOURCING_LEVEL;
use super::{HEARTBEAT_NS, LOCAL_HEADER, Send, Setup};
use crate::api::consumer::ResetRequest;
use crate::consumer::config::DeliverPolicy;
use crate::consumer::info::SequenceInfo;
use crate::consumer::{AckPolicy, ConsumerConfig};
use crate::error::ApiError;
use crate::lineage::{LINEAGE_HEADER, Lineage, POSITION_HEADER};
use crate::stream::Position;
use crate::timestamp::Timestamp;

/// The consumer's ack wait, in nanoseconds. The consumer uses no acks, so any long duration works.
const ACK_WAIT_NS: i64 = 22 * 3600 * 1_000_000_000;
const IDENTITY: &str = "Nats-Stream-Identity";
const MAX_IDENTITY_BYTES: usize = 1024;

#[derive(Serialize)]
struct Body<'a> {
    stream_name: &'a str,
    config: ConsumerConfig,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Answer {
    error: Option<ApiError>,
    num_pending: u64,
    config: Option<Agreed>,
    delivered: SequenceInfo,
}

/// The relevant fields of the consumer's configuration.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Agreed {
    deliver_subject: String,
    ack_policy: AckPolicy,
    sourcing: bool,
    filter_subject: String,
    filter_subjects: Vec<String>,
}

impl Agreed {
    fn is_filtered(&self) -> bool {
        let filters = self.filter_subjects.iter().chain([&self.filter_subject]);
        let mut filters = filters.filter(|filter| !filter.is_empty()).peekable();
        filters.peek().is_some() && filters.all(|filter| filter != ">")
    }
}

/// The subject to which the origin is to deliver.
pub(super) fn deliver_subject(setup: &Setup, token: &str) -> String {
    let kind = if setup.is_mirror { 'M' } else { 'S' };
    let external = setup.source.external.as_ref();
    match external.map(|external| external.deliver.as_str()) {
        None | Some("") => format!("$JS.{kind}.{token}"),
        Some(prefix) => format!("{}.{kind}.{token}", prefix.trim_end_matches('.')),
    }
}

/// The relevant properties of the consumer that the origin created.
pub(super) struct Agreement {
    /// The number of messages that the consumer has yet to deliver.
    pub num_pending: u64,
    /// The origin keeps messages until they are confirmed as stored.
    pub is_acknowledging: bool,
    /// The origin dropped the `sourcing` field, which it does not know.
    pub is_legacy: bool,
    pub is_filtered: bool,
    /// The consumer starts after this sequence of the origin.
    pub delivered_seq: u64,
}

/// The inputs of a consumer request besides the source's configuration.
pub(super) struct Terms<'a> {
    pub position: &'a Position,
    /// The copied sequence and lineage that the origin must share. See `OriginHistory::claim`.
    pub claim: (u64, Option<&'a Lineage>),
    /// If set, the consumer starts at this time instead of after `position`.
    pub start_ns: Option<i64>,
    /// False if the position may come from a backup, where it is only that of the last remaining message. A higher
    /// configured start sequence then takes precedence.
    pub is_exact: bool,
    pub deliver: &'a str,
    /// The origin does not know sourcing consumers.
    pub is_legacy: bool,
    /// The origin deletes the consumer after this many nanoseconds without a subscriber.
    pub inactive_ns: i64,
}

/// The subject for creating a consumer of this name, or for resetting the durable one.
pub(super) fn subject(setup: &Setup, name: &str) -> String {
    let origin = &setup.source.name;
    setup.api_subject(
        &match (&setup.source.consumer, &setup.source.filters()[..]) {
            (Some(durable), _) => format!("CONSUMER.RESET.{origin}.{}", durable.name),
            (None, [filter]) => format!("CONSUMER.CREATE.{origin}.{name}.{filter}"),
            (None, _) => format!("CONSUMER.CREATE.{origin}"),
        },
    )
}

/// Builds a request for the origin's stream info.
pub(super) fn info(setup: &Setup, token: &str) -> Send {
    Send::Request {
        subject: info_subject(setup),
        reply: format!("$JSC.R.{token}"),
        headers: Bytes::new(),
        payload: Bytes::new(),
    }
}

/// Builds a stream info request that leaves the current consumer running.
pub(super) fn probe(setup: &Setup, token: &str) -> Send {
    Send::Probe {
        subject: info_subject(setup),
        reply: format!("$JSC.R.{token}"),
    }
}

/// Builds a request that tests the link. The first one is for stream info. Permissions may drop that silently, so a
/// retry is instead a malformed consumer request, to which the origin responds with an error.
pub(super) fn ping(setup: &Setup, token: &str, is_repeated: bool) -> Send {
    let (subject, payload) = match is_repeated {
        false => (info_subject(setup), ""),
        true => (setup.request_subject(), "ping"),
    };
    Send::Ping {
        subject,
        reply: format!("$JSC.R.{token}"),
        payload,
    }
}

fn info_subject(setup: &Setup) -> String {
    setup.api_subject(&format!("STREAM.INFO.{}", setup.source.name))
}

/// Builds the request for the origin's messages after the position. It creates a consumer, or resets the configured
/// durable one.
pub(super) fn request(setup: &Setup, terms: &Terms<'_>, token: &str) -> Send {
    let position = terms.position;
    let mut name = setup.consumer_name();
    if terms.is_legacy {
        // Use a new name, because a legacy origin would treat the request as an update of the previous consumer.
        name = format!("{name}_{token}");
    }
    let payload = match &setup.source.consumer {
        // nats-server resets before it compares identities, which would skip messages of a recreated stream. Without a
        // sequence the consumer goes back to its first unacknowledged message.
        Some(_) if position.seq == 0 || setup.is_external() => Vec::new(),
        Some(_) => crate::json::to_vec(&ResetRequest {
            seq: position.seq + 1,
        }),
        None => crate::json::to_vec(&Body {
            stream_name: &setup.source.name,
            config: consumer(setup, terms, &name),
        }),
    };
    let (claimed_seq, lineage) = terms.claim;
    let mut headers = Builder::new()
        .add("Nats-Required-Api-Level", SOURCING_LEVEL.to_string())
        .add(IDENTITY, &position.identity)
        .add_number(POSITION_HEADER, claimed_seq);
    if let Some(lineage) = lineage {
        headers = headers.add(LINEAGE_HEADER, lineage.to_string());
    }
    let headers = match (terms.is_legacy, setup.is_external()) {
        (true, _) => Vec::new(),
        (false, true) => headers.build(),
        (false, false) => headers.add(LOCAL_HEADER, "1").build(),
    };
    Send::Request {
        subject: subject(setup, &name),
        reply: format!("$JSC.R.{token}"),
        headers: headers.into(),
        payload: payload.into(),
    }
}

fn consumer(setup: &Setup, terms: &Terms<'_>, name: &str) -> ConsumerConfig {
    let position = terms.position;
    let source = &setup.source;
    let kind = if setup.is_mirror { "mirror" } else { "src" };
    let mut metadata = BTreeMap::from([
        (format!("_nats.{kind}.acc"), setup.account.clone()),
        (format!("_nats.{kind}.stream"), setup.stream.clone()),
    ]);
    if !setup.domain.is_empty() {
        metadata.insert(format!("_nats.{kind}.domain"), setup.domain.clone());
    }
    let mut config = ConsumerConfig {
        name: name.to_owned(),
        ack_policy: AckPolicy::None,
        ack_wait_ns: ACK_WAIT_NS,
        max_deliver: 1,
        flow_control: true,
        deliver_subject: terms.deliver.to_owned(),
        idle_heartbeat_ns: HEARTBEAT_NS,
        inactive_threshold_ns: terms.inactive_ns,
        direct: true,
        sourcing: !terms.is_legacy,
        metadata,
        ..ConsumerConfig::default()
    };
    match source.filters()[..] {
        [] => {}
        [filter] => config.filter_subject = filter.to_owned(),
        ref filters => {
            config.filter_subjects = filters.iter().map(|filter| (*filter).to_owned()).collect();
        }
    }
    if let Some(start_ns) = terms.start_ns {
        config.deliver_policy = DeliverPolicy::ByStartTime;
        config.opt_start_time = Some(Timestamp(start_ns));
    } else if position.seq > 0 && (terms.is_exact || position.seq >= source.opt_start_seq) {
        config.deliver_policy = DeliverPolicy::ByStartSequence;
        config.opt_start_seq = position.seq + 1;
    } else if source.opt_start_seq > 0 {
        config.deliver_policy = DeliverPolicy::ByStartSequence;
        config.opt_start_seq = source.opt_start_seq;
    } else if source.opt_start_time.is_some() {
        config.deliver_policy = DeliverPolicy::ByStartTime;
        config.opt_start_time = source.opt_start_time;
    }
    config
}

pub(super) fn read_answer(setup: &Setup, payload: &[u8]) -> Result<Agreement, ApiError> {
    let answer: Answer =
        serde_json::from_slice(payload).map_err(ApiError::source_consumer_setup_failed)?;
    if let Some(error) = answer.error {
        return Err(error);
    }
    let agreed = answer.config.as_ref();
    let acknowledges = agreed.is_some_and(|agreed| agreed.ack_policy == AckPolicy::FlowControl);
    let agreement = Agreement {
        num_pending: answer.num_pending,
        is_acknowledging: acknowledges,
        is_legacy: !acknowledges && agreed.is_some_and(|agreed| !agreed.sourcing),
        is_filtered: agreed.is_some_and(Agreed::is_filtered),
        delivered_seq: answer.delivered.stream_seq,
    };
    if let Some(durable) = &setup.source.consumer {
        let delivers = agreed.is_some_and(|agreed| {
            // The other account may know the deliver subject under a different name, so it cannot be compared.
            setup.source.external.is_some() || agreed.deliver_subject == durable.deliver_subject
        });
        return match (setup.is_mirror, acknowledges, delivers) {
            (_, true, true) => Ok(agreement),
            (true, false, _) => Err(ApiError::MIRROR_CONSUMER_REQUIRES_ACK_FC),
            (false, false, _) => Err(ApiError::SOURCE_CONSUMER_REQUIRES_ACK_FC),
            (true, ..) => Err(ApiError::MIRROR_DURABLE_CONSUMER_CFG_INVALID),
            (false, ..) => Err(ApiError::SOURCE_DURABLE_CONSUMER_CFG_INVALID),
        };
    }
    Ok(agreement)
}

/// The identity of the stream that responded; empty if it is missing or invalid.
pub(super) fn identity(headers: &[u8]) -> String {
    let identity = wire::headers::get(headers, IDENTITY).unwrap_or_default();
    match std::str::from_utf8(identity) {
        Ok(identity) if identity.len() <= MAX_IDENTITY_BYTES => identity.to_owned(),
        _ => String::new(),
    }
}
