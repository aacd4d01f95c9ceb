//! The part of `jsz` about one account, its streams and their consumers.

use engine::{Engine, LocalStream};
use jetstream::StreamConfig;
use jetstream::api::ClusterInfo;
use jetstream::api::source::SourceInfo;
use jetstream::api::stream::StreamState;
use jetstream::consumer::ConsumerInfo;
use jetstream::level::forget_server;
use jetstream::timestamp::Timestamp;
use serde::Serialize;

use super::{ApiStats, JetStreamStats};
use crate::Sources;
use crate::options::JszOptions;

#[derive(Debug, Serialize)]
pub struct AccountDetail {
    /// The account's display name.
    pub name: String,
    pub id: String,
    #[serde(flatten)]
    pub stats: JetStreamStats,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub stream_detail: Vec<StreamDetail>,
}

#[serde_with::apply(Vec => #[serde(skip_serializing_if = "Vec::is_empty")])]
#[derive(Debug, Serialize)]
pub struct StreamDetail {
    pub name: String,
    pub created: Timestamp,
    pub cluster: ClusterInfo,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub config: Option<StreamConfig>,
    pub state: StreamState,
    pub consumer_detail: Vec<ConsumerInfo<ClusterInfo>>,
    /// The consumers through which other streams copy this one.
    pub direct_consumer_detail: Vec<ConsumerInfo<ClusterInfo>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mirror: Option<SourceInfo>,
    pub sources: Vec<SourceInfo>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub stream_raft_group: String,
    pub consumer_raft_groups: Vec<RaftGroupDetail>,
}

/// A consumer is replicated in its stream's group. Its name here is its own, because tools use that as a key.
#[derive(Debug, Serialize)]
pub struct RaftGroupDetail {
    pub name: String,
    pub raft_group: String,
}

pub(super) fn detail(
    sources: &Sources,
    engine: &Engine,
    name: &str,
    options: &JszOptions,
) -> AccountDetail {
    let own = engine.account_replicas(name);
    let (memory, storage) = engine.account_bytes(name);
    let limits = engine.accounts().account_limits(name).unwrap_or_default();
    let stream_detail = match options.streams || options.consumer {
        true => {
            let shown = own
                .iter()
                .filter(|asset| asset.replica.is_leader() || !options.stream_leader_only);
            shown.map(|asset| stream(engine, asset, options)).collect()
        }
        false => Vec::new(),
    };
    let known = sources.hub.router.existing_account(name);
    let tag = known.map_or(String::new(), |account| account.tag());
    let (total, errors) = engine.accounts().account_api_counts(name);
    AccountDetail {
        name: if tag.is_empty() { name.to_owned() } else { tag },
        id: name.to_owned(),
        stats: JetStreamStats {
            memory,
            storage,
            // "No limit" is -1, which nats-server shows without its sign.
            reserved_memory: limits.max_memory as u64,
            reserved_storage: limits.max_storage as u64,
            accounts: 0,
            ha_assets: 0,
            api: ApiStats {
                level: 0,
                total,
                errors,
            },
        },
        stream_detail,
    }
}

fn stream(engine: &Engine, asset: &LocalStream, options: &JszOptions) -> StreamDetail {
    let mut info = engine.stream_info(asset);
    // This page shows the stored metadata, without the keys that the server adds to API responses.
    forget_server(&mut info.config.metadata);
    let alone = || ClusterInfo {
        leader: engine.env().options.server_name.clone(),
        ..ClusterInfo::default()
    };
    let cluster = info.cluster.unwrap_or_else(alone);
    let (consumer_detail, direct_consumer_detail) = match options.consumer {
        true => consumers(engine, asset, options),
        false => Default::default(),
    };
    let group = match options.raft {
        true => cluster.raft_group.clone(),
        false => String::new(),
    };
    // Consumers live in the group of their stream.
    let in_group = consumer_detail.iter().filter(|_| !group.is_empty());
    let consumer_raft_groups = in_group.map(|consumer| RaftGroupDetail {
        name: consumer.name.clone(),
        raft_group: format!("{group}.{}", consumer.name),
    });
    let consumer_raft_groups = consumer_raft_groups.collect();
    StreamDetail {
        name: info.config.name.clone(),
        created: info.created,
        cluster,
        config: Some(info.config).filter(|_| options.config),
        state: info.state,
        consumer_detail,
        direct_consumer_detail,
        mirror: info.mirror,
        sources: info.sources,
        stream_raft_group: group,
        consumer_raft_groups,
    }
}

type Consumers = Vec<ConsumerInfo<ClusterInfo>>;

/// The consumers that users created, and, if requested, the direct consumers of other streams.
fn consumers(engine: &Engine, asset: &LocalStream, options: &JszOptions) -> (Consumers, Consumers) {
    let names: Vec<String> = asset
        .replica
        .read(|machine| machine.consumers().keys().cloned().collect());
    let infos = names
        .iter()
        .filter_map(|name| engine.consumer_info(asset, name));
    let is_direct =
        |info: &ConsumerInfo<ClusterInfo>| info.config.as_ref().is_some_and(|config| config.direct);
    let (mut direct, mut own): (Consumers, Consumers) = infos.partition(is_direct);
    if !options.direct_consumer {
        direct.clear();
    }
    for info in own.iter_mut().chain(&mut direct) {
        match &mut info.config {
            Some(config) if options.config => forget_server(&mut config.metadata),
            config => *config = None,
        }
    }
    (own, direct)
}
