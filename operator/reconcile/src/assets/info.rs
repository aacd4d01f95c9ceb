//! An asset as a server describes it, and the status that follows from that. Pure.

use api::consumer::DeadLetterStatus;
use api::status::{Moving, ReplicaStatus};
use api::stream::{SourceGap, SourceStatus};
use api::{ConsumerStatus, KVBucketStatus, Kind, ObjectStoreStatus, StreamStatus};
use client::{ConsumerInfo, SourceInfo, StreamInfo};
use jetstream_api::cluster::{ClusterInfo, DesiredCluster, PeerInfo};
use jetstream_api::keys::DEAD_LETTER_STREAM;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::Map;

use crate::config::Config;
use crate::observe::Info;
use crate::plan::{Contents, Observed};
use crate::report::Status;
use crate::status::scheduling;

/// Extracts the fields that planning needs.
pub(crate) fn observed(info: &Info) -> Observed {
    let (config, contents) = match info {
        Info::Stream(info) => (info.config.json(), Contents::of_stream(&info.state)),
        Info::Consumer(info) => (info.config.json(), Contents::of_consumer(info)),
    };
    let config = Config::from_map(config.as_object().unwrap_or(&Map::new()));
    Observed { config, contents }
}

pub(crate) fn status(kind: Kind, info: Option<&Info>) -> Status {
    match info {
        None => Status::empty(kind),
        Some(Info::Stream(info)) => stream_status(kind, info),
        Some(Info::Consumer(info)) => Status::Consumer(ConsumerStatus {
            stream: Some(info.stream_name.clone()).filter(|name| !name.is_empty()),
            pending: Some(info.num_pending),
            ack_pending: Some(info.num_ack_pending),
            redelivered: Some(info.num_redelivered),
            waiting: Some(info.num_waiting),
            ack_floor: Some(info.ack_floor.stream_seq),
            paused: Some(info.paused),
            dead_letter: dead_letter(info),
            scheduling: scheduling::status(info),
            leader: info.cluster.as_ref().and_then(leader),
            ..ConsumerStatus::default()
        }),
    }
}

fn stream_status(kind: Kind, info: &StreamInfo) -> Status {
    let (messages, bytes) = (Some(info.state.messages), Some(info.state.bytes));
    let leader = leader(&info.cluster);
    let replica_count = client::limit(info.config.num_replicas);
    let moving = info.cluster.desired.as_ref().map(moving);
    let mirror = info.mirror.as_ref().map(copied);
    let sources = info.sources.iter().map(copied).collect();
    match kind {
        Kind::KVBucket => Status::KVBucket(KVBucketStatus {
            values: messages,
            bytes,
            replica_count,
            leader,
            moving,
            mirror,
            sources,
            ..KVBucketStatus::default()
        }),
        Kind::ObjectStore => Status::ObjectStore(ObjectStoreStatus {
            bytes,
            replica_count,
            leader,
            moving,
            ..ObjectStoreStatus::default()
        }),
        _ => Status::Stream(StreamStatus {
            messages,
            bytes,
            first_sequence: Some(info.state.first_seq),
            last_sequence: Some(info.state.last_seq),
            consumers: Some(info.state.consumer_count as u64),
            replica_count,
            leader,
            replicas: info.cluster.replicas.iter().map(replica).collect(),
            moving,
            mirror,
            sources,
            created: info.created.parse().ok().map(Time),
            ..StreamStatus::default()
        }),
    }
}

fn dead_letter(info: &ConsumerInfo) -> Option<DeadLetterStatus> {
    let stream = info.config.metadata.get(DEAD_LETTER_STREAM)?;
    let error = match &info.dead_letter {
        Some(found) => found.error.as_deref(),
        None => Some("the server does not support dead letters and ignores the setting"),
    };
    let found = info.dead_letter.clone().unwrap_or_default();
    Some(DeadLetterStatus {
        pending: found.pending,
        copied: found.copied,
        dropped: found.dropped,
        error: error.map(|error| format!("cannot copy dead letters to {stream}: {error}")),
    })
}

/// The leader's name, or `None` on a standalone server, which names itself as leader in some responses but not in others.
fn leader(cluster: &ClusterInfo) -> Option<String> {
    (!cluster.name.is_empty() && !cluster.leader.is_empty()).then(|| cluster.leader.clone())
}

fn replica(peer: &PeerInfo) -> ReplicaStatus {
    ReplicaStatus {
        name: peer.name.clone(),
        current: peer.current,
        lag: peer.lag,
    }
}

/// The target servers of a move in progress, and the reason why it has not finished.
fn moving(desired: &DesiredCluster) -> Moving {
    let status = desired.status.iter();
    let reasons = status.flat_map(|it| [&*it.description, &*it.err]);
    Moving {
        servers: desired.replicas.iter().map(|it| it.name.clone()).collect(),
        reason: Vec::from_iter(reasons.filter(|text| !text.is_empty())).join(": "),
    }
}

fn copied(origin: &SourceInfo) -> SourceStatus {
    SourceStatus {
        name: origin.name.clone(),
        lag: origin.lag,
        error: origin.error.as_ref().map(|it| it.description.to_string()),
        gap: origin.gap.map(|gap| SourceGap {
            first_sequence: gap.first_seq,
            last_sequence: gap.last_seq,
            missing: gap.missing,
        }),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn status_of(kind: Kind, fields: &Value) -> Status {
        let mut info = fields.clone();
        (info["config"], info["state"]) = (json!({}), json!({"messages": 1, "bytes": 9}));
        stream_status(kind, &serde_json::from_value(info).unwrap())
    }

    #[test]
    fn all_responses_of_a_standalone_server_give_the_same_status() {
        let listed = json!({});
        let mut requested = listed.clone();
        requested["cluster"] = json!({"leader": "NALONE"});
        assert_eq!(
            status_of(Kind::Stream, &listed),
            status_of(Kind::Stream, &requested)
        );
        requested["cluster"]["name"] = "shop".into();
        let Status::Stream(status) = status_of(Kind::Stream, &requested) else {
            panic!("another status");
        };
        assert_eq!(status.leader.as_deref(), Some("NALONE"));
    }

    #[test]
    fn a_consumer_without_its_counts_is_not_taken_for_idle() {
        let (stream, name) = ("S".to_owned(), "c".to_owned());
        let address = crate::validate::Address::Consumer { stream, name };
        let is_read = |info| Info::decode(&address, info).is_ok();
        assert!(is_read(json!({"num_pending": 0, "num_ack_pending": 0})));
        assert!(!is_read(json!({"num_pending": 0})));
        assert!(!is_read(json!({"num_pending": null, "num_ack_pending": 0})));
    }

    #[test]
    fn a_moving_stream_reports_its_target_and_reason() {
        let moving = |desired: Value| {
            let info = json!({"cluster": {"name": "shop", "desired": desired}});
            match status_of(Kind::Stream, &info) {
                Status::Stream(status) => status.moving,
                other => panic!("{other:?}"),
            }
        };
        assert_eq!(moving(Value::Null), None);
        let under_way = moving(json!({
            "replicas": [{"name": "a-0", "peer": "1"}, {"name": "a-3", "peer": "4"}],
            "status": {"type": "membership", "description": "adding peer a-3"},
        }));
        let under_way = under_way.expect("it moves");
        assert_eq!(under_way.servers, ["a-0", "a-3"]);
        assert_eq!(under_way.reason, "adding peer a-3");
        let status =
            json!({"type": "blocked", "description": "waiting", "err": "no server has the tag"});
        let blocked = moving(json!({ "status": status })).expect("it should move");
        assert!(blocked.servers.is_empty());
        assert_eq!(blocked.reason, "waiting: no server has the tag");
    }

    #[test]
    fn mirrors_and_sources_report_their_lag() {
        let gap = json!({"first_seq": 2, "last_seq": 9, "missing": 5});
        let info = json!({
            "sources": [{"name": "A", "lag": 7, "gap": gap}, {"name": "B", "error": {"code": 500, "description": "away"}}],
        });
        let gap = json!({"firstSequence": 2, "lastSequence": 9, "missing": 5});
        for kind in [Kind::Stream, Kind::KVBucket] {
            assert_eq!(
                json!(Vec::from_iter(status_of(kind, &info).origins())),
                json!([{"name": "A", "lag": 7, "gap": gap}, {"name": "B", "lag": 0, "error": "away"}])
            );
        }
    }
}
