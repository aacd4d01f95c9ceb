//! Responses about streams that are offline.

use std::sync::Arc;
use std::time::Duration;

use coordination::meta_group::MetaGroup;
use coordination::{Cluster, Servers};
use jetstream::api::stream::StreamInfo;
use jetstream::api::{self, ApiRequest, ClusterInfo, PeerInfo, Verb};
use jetstream::timestamp::Timestamp;
use jetstream::{ApiError, level};
use replicas::env::Env;
use replicas::meta::Assignment;

use super::{Job, Outcome, answer};
use crate::api::Api;

/// The maximum number of requests whose refusal is delayed. Further ones are refused at once.
pub(crate) const MAX_WAITING: usize = 1024;
/// Delays the refusal, so that a real response arrives first if only this server has lost contact with the stream.
const REFUSAL_DELAY: Duration = Duration::from_millis(500);

/// Refuses a request about a stream of this server that is out of service.
pub(crate) fn refusal(verb: Verb, reason: &str) -> ApiError {
    match verb {
        Verb::ConsumerInfo => ApiError::consumer_offline_reason(reason),
        _ => ApiError::stream_offline_reason(reason),
    }
}

/// Gives an error the code after which nats.go tries again to create a watcher's consumer. Most codes close the watcher.
pub(super) fn temporary(cause: &ApiError) -> ApiError {
    let mut error = ApiError::INSUFFICIENT_RESOURCES;
    error.description = format!("{}: {}", error.description, cause.description).into();
    error
}

/// Encodes a refusal. As in nats-server, creating a consumer of an offline stream gets a [`temporary`] error.
pub(super) fn encode_refusal(verb: Verb, error: &ApiError) -> Vec<u8> {
    let offline = [
        ApiError::STREAM_OFFLINE,
        ApiError::stream_offline_reason(""),
    ];
    if matches!(verb, Verb::ConsumerCreate | Verb::ConsumerDurableCreate)
        && offline.iter().any(|it| it.err_code == error.err_code)
    {
        return api::refuse(verb.response_name(), &temporary(error));
    }
    api::refuse(verb.response_name(), error)
}

/// Why a stream is offline, if this server is the one to report that. This server reports it if it has the only
/// replica, or the first replica of a stream that a newer release wrote.
pub(crate) fn reason(cluster: &Cluster, job: &Job, stream: &str) -> Option<String> {
    let key = (job.account.clone(), stream.to_owned());
    let assignment = cluster.meta.assignment(&key)?;
    let here = cluster.env.node();
    if !cluster.env.is_clustered() && !assignment.is_held_by(here) {
        return Some(
            "its replicas are on other servers of the cluster that this server left".to_owned(),
        );
    }
    let reason = cluster.registry.offline.reason(&key)?;
    let mut replicas = assignment.replicas.into_iter();
    let first = match reason.is_unsupported {
        true => replicas.find(|node| cluster.servers.is_online(*node)),
        false => replicas.next().filter(|_| replicas.len() == 0),
    };
    (first == Some(here)).then_some(reason.text)
}

/// Whether all servers that hold the stream are offline.
pub(crate) fn is_absent(servers: &Servers, stream: &Assignment) -> bool {
    stream.holders().all(|node| !servers.is_online(node))
}

/// The stream, if all its servers are offline and this server must report that.
fn absent(meta: &MetaGroup, servers: &Servers, account: &str, stream: &str) -> Option<Assignment> {
    let stream = meta.stream(account, stream)?;
    let is_told = meta.is_leader() && is_absent(servers, &stream);
    is_told.then_some(stream)
}

/// Refuses a request about a stream whose servers are all offline.
pub(crate) fn refuse_absent(api: &Arc<Api>, job: &Job, request: &ApiRequest<'_>) -> Outcome {
    let Cluster { meta, servers, .. } = &*api.cluster;
    let Some(stream) = absent(meta, servers, &job.account, request.stream) else {
        return Outcome::Silent;
    };
    let error = match request.verb {
        Verb::ConsumerInfo => ApiError::CONSUMER_OFFLINE,
        _ => ApiError::STREAM_OFFLINE,
    };
    let Ok(waits) = api.refusals.clone().try_acquire_owned() else {
        return error.into();
    };
    let (verb, reply, own) = (request.verb, job.reply_to(), api.clone());
    api.cluster.tasks.spawn(async move {
        let _waits = waits;
        tokio::time::sleep(REFUSAL_DELAY).await;
        let (account, name) = stream.key();
        if absent(&own.cluster.meta, &own.cluster.servers, &account, &name).is_none() {
            return;
        }
        own.accounts.count_request(&account, true);
        let response = encode_refusal(verb, &error);
        answer(&own.cluster.env, Some(reply), response);
    });
    Outcome::Silent
}

/// The list entry of a stream whose servers are all offline.
pub(crate) fn absent_info(
    env: &Env,
    meta: &MetaGroup,
    servers: &Servers,
    account: &str,
    stream: &str,
) -> Option<StreamInfo> {
    let stream = absent(meta, servers, account, stream)?;
    let replicas = stream.holders().map(|node| PeerInfo {
        name: servers.server_name(node),
        offline: true,
        peer: node.to_string(),
        ..PeerInfo::default()
    });
    let info = ClusterInfo {
        name: servers.cluster_name().unwrap_or_default(),
        raft_group: coordination::info::raft_group_name(stream.group),
        replicas: replicas.collect(),
        ..ClusterInfo::default()
    };
    let mut config = stream.config;
    level::add_server(&mut config.metadata);
    Some(StreamInfo {
        config,
        created: Timestamp(stream.created_ns),
        cluster: Some(info),
        ts: Timestamp(env.now_ns()),
        ..StreamInfo::default()
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use consensus::{Machine, NodeId, Role};
    use jetstream::StreamConfig;
    use replicas::bus::{Bus, Handler, Outgoing, SubscriptionId};
    use replicas::meta::MetaCommand;
    use tokio::sync::mpsc;

    use super::*;
    use crate::testing;

    /// Passes on what is published.
    struct Told(mpsc::UnboundedSender<Outgoing>);

    impl Bus for Told {
        fn subscribe(&self, _: &str, _: &str, _: Arc<dyn Handler>) -> SubscriptionId {
            SubscriptionId(0)
        }

        fn unsubscribe(&self, _: SubscriptionId) {}

        fn publish(&self, _: &str, messages: &[Outgoing]) {
            for message in messages {
                self.0.send(message.clone()).ok();
            }
        }

        fn has_interest(&self, _: &str, _: &str) -> bool {
            false
        }
    }

    #[test]
    fn only_a_new_consumer_of_an_offline_stream_is_refused_with_another_code() {
        let moving = ApiError::stream_offline_reason("moving");
        for (verb, error, code) in [
            (Verb::ConsumerCreate, &moving, "10023"),
            (Verb::ConsumerDelete, &moving, "10194"),
            (Verb::ConsumerCreate, &ApiError::STREAM_NOT_FOUND, "10059"),
        ] {
            let response = encode_refusal(verb, error);
            let text = String::from_utf8_lossy(&response);
            assert!(text.contains(code), "{text}");
            assert!(text.contains(&*error.description), "{text}");
        }
    }

    #[tokio::test]
    async fn who_asks_for_a_stream_whose_servers_are_away_is_told() {
        let (sender, mut told) = mpsc::unbounded_channel();
        let (engine, _start) = testing::lone_server_on(Arc::new(Told(sender)));
        let config = StreamConfig {
            name: "S".into(),
            ..StreamConfig::default()
        };
        let stream = Assignment {
            replicas: vec![NodeId(9)],
            ..testing::assignment(config)
        };
        let add = MetaCommand::AddStream {
            stream: Box::new(stream),
            reply: None,
        };
        engine.meta().apply(1, add.encode());
        engine.meta().role(Role::Leader { term: 1 });
        for (call, expected) in [
            ("CONSUMER.NAMES.S", r#""err_code":10118"#),
            ("CONSUMER.INFO.S.C", r#""err_code":10119"#),
            ("CONSUMER.CREATE.S", r#""err_code":10023"#),
            ("CONSUMER.CREATE.S.C.filter", r#""err_code":10023"#),
            ("CONSUMER.DURABLE.CREATE.S.C", r#""err_code":10023"#),
        ] {
            let job = testing::job(call);
            let request = ApiRequest::parse(&job.subject).expect("it is a call");
            assert!(matches!(
                refuse_absent(&engine.api, &job, &request),
                Outcome::Silent
            ));
            let answer = tokio::time::timeout(Duration::from_secs(30), told.recv()).await;
            let answer = answer.expect("an answer comes").expect("the bus is there");
            let text = String::from_utf8_lossy(&answer.payload);
            assert!(text.contains(expected), "{text}");
        }
        let info = absent_info(
            &engine.cluster.env,
            &engine.cluster.meta,
            &engine.cluster.servers,
            testing::ACCOUNT,
            "S",
        )
        .expect("nobody has it");
        assert!(info.cluster.expect("it has servers").replicas[0].offline);
        assert!(
            absent_info(
                &engine.cluster.env,
                &engine.cluster.meta,
                &engine.cluster.servers,
                testing::ACCOUNT,
                "other"
            )
            .is_none()
        );
    }
}
