//! `jsz`: JetStream on this server.

mod account;

use std::sync::Arc;

use engine::{Engine, LocalStream};
use jetstream::api::PeerInfo;
use jetstream::level::API_LEVEL;
use jetstream::timestamp::Timestamp;
use primitives::json::is_empty;
use serde::Serialize;

use crate::options::{JszOptions, window};
use crate::query::BadRequest;
use crate::sources::{JetStreamConfig, JetStreamLimits};
use crate::{Sources, text};

pub use account::{AccountDetail, RaftGroupDetail, StreamDetail};

#[derive(Default, Serialize)]
pub struct JsInfo {
    #[serde(flatten)]
    pub stats: JetStreamStats,
    pub server_id: String,
    pub now: Timestamp,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub disabled: bool,
    pub config: JetStreamConfig,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limits: Option<JetStreamLimits>,
    pub streams: usize,
    #[serde(skip_serializing_if = "is_empty")]
    pub streams_leader: usize,
    pub consumers: usize,
    #[serde(skip_serializing_if = "is_empty")]
    pub consumers_leader: usize,
    pub messages: u64,
    pub bytes: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub meta_cluster: Option<MetaClusterInfo>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub account_details: Vec<AccountDetail>,
    /// Accounts with JetStream.
    pub total: usize,
    /// Whether replicas and leaderships are being moved off this server.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub evacuating: bool,
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct JetStreamStats {
    /// Bytes of messages in memory on this server.
    pub memory: u64,
    /// Bytes of messages in files on this server.
    pub storage: u64,
    pub reserved_memory: u64,
    pub reserved_storage: u64,
    pub accounts: usize,
    /// Groups of more than one replica that this server takes part in.
    pub ha_assets: usize,
    pub api: ApiStats,
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct ApiStats {
    pub level: u32,
    pub total: u64,
    pub errors: u64,
}

/// The meta group.
#[derive(Clone, Debug, Serialize)]
pub struct MetaClusterInfo {
    pub name: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub leader: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub peer: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub replicas: Vec<PeerInfo>,
    pub cluster_size: usize,
    pub quorum_needed: usize,
    pub pending: u64,
    pub pending_requests: usize,
    pub pending_infos: u64,
    /// The servers that are being evacuated.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub evacuating: Vec<String>,
    pub snapshot: MetaSnapshot,
}

/// What the meta group has logged since its last checkpoint.
#[derive(Clone, Debug, Serialize)]
pub struct MetaSnapshot {
    pub pending_entries: u64,
    pub pending_size: u64,
}

/// What `varz` and `statsz` say about JetStream; empty without it.
#[serde_with::apply(_ => #[serde(skip_serializing_if = "is_empty")])]
#[derive(Clone, Debug, Default, Serialize)]
pub struct JetStreamVarz {
    pub config: Option<JetStreamConfig>,
    pub stats: Option<JetStreamStats>,
    pub meta: Option<MetaClusterInfo>,
    pub limits: Option<JetStreamLimits>,
}

/// Whether this server should respond to the request.
pub fn is_asked(sources: &Sources, options: &JszOptions) -> bool {
    let leads = |engine: &Engine| engine.meta().is_leader();
    !options.leader_only || sources.engine().as_ref().is_some_and(leads)
}

pub fn jsz(sources: &Sources, options: &JszOptions) -> Result<JsInfo, BadRequest> {
    if !is_asked(sources, options) {
        return Err(BadRequest::new("filtered response: not leader"));
    }
    let engine = sources.engine();
    let mut info = JsInfo {
        stats: engine.as_ref().map(stats).unwrap_or_default(),
        server_id: sources.hub.shared.options().server.server_id.clone(),
        now: text::now(),
        disabled: engine.is_none(),
        config: config(sources, true),
        limits: limits(sources),
        ..JsInfo::default()
    };
    let Some(engine) = &engine else {
        return Ok(info);
    };
    let assets = engine.replicas();
    count(&mut info, &assets, options);
    info.meta_cluster = meta_cluster(engine);
    info.total = info.stats.accounts;
    info.evacuating = engine.is_evacuating();
    if options.accounts || options.streams || options.consumer || !options.account.is_empty() {
        info.account_details = account_details(sources, engine, options);
    }
    Ok(info)
}

/// Leaderships count where the request asks for groups.
fn count(info: &mut JsInfo, assets: &[Arc<LocalStream>], options: &JszOptions) {
    info.streams = assets.len();
    for asset in assets {
        let (state, consumers) = asset
            .replica
            .read(|machine| (machine.store().state(), machine.consumers().len()));
        info.consumers += consumers;
        info.messages += state.messages;
        info.bytes += state.bytes;
        if options.raft && asset.replica.is_leader() {
            info.streams_leader += 1;
            info.consumers_leader += consumers;
        }
    }
}

fn account_details(sources: &Sources, engine: &Engine, options: &JszOptions) -> Vec<AccountDetail> {
    let mut names = engine.accounts().account_names();
    if !options.account.is_empty() {
        names.retain(|name| *name == options.account);
    }
    let (offset, limit) = window(options.offset, options.limit);
    let page = names.iter().skip(offset).take(limit);
    page.map(|name| account::detail(sources, engine, name, options))
        .collect()
}

/// One account's part of JetStream on this server.
pub fn account_detail(
    sources: &Sources,
    name: &str,
    options: &JszOptions,
) -> Result<AccountDetail, BadRequest> {
    let Some(engine) = sources.engine() else {
        return Err(BadRequest::new("jetstream not enabled"));
    };
    if sources.hub.router.existing_account(name).is_none() {
        return Err(BadRequest::new(format!("account {name:?} not found")));
    }
    if engine.accounts().account_limits(name).is_none() {
        let text = format!("account {name:?} not jetstream enabled");
        return Err(BadRequest::new(text));
    }
    Ok(account::detail(sources, &engine, name, options))
}

/// The JetStream section of other pages. The store directory is included only for requests made directly to this
/// server.
pub(crate) fn jetstream_varz(sources: &Sources, with_directory: bool) -> JetStreamVarz {
    let Some(engine) = sources.engine() else {
        return JetStreamVarz::default();
    };
    JetStreamVarz {
        config: Some(config(sources, with_directory)),
        stats: Some(stats(&engine)),
        meta: meta_cluster(&engine),
        limits: limits(sources),
    }
}

fn config(sources: &Sources, with_directory: bool) -> JetStreamConfig {
    let facts = sources.facts().jetstream.clone();
    let mut config = facts.map(|it| it.config).unwrap_or_default();
    if !with_directory {
        config.store_dir.clear();
    }
    config
}

fn limits(sources: &Sources) -> Option<JetStreamLimits> {
    let facts = sources.facts();
    Some(facts.jetstream.as_ref()?.limits.clone())
}

fn stats(engine: &Engine) -> JetStreamStats {
    let totals = engine.totals();
    let (total, errors) = engine.accounts().api_counts();
    JetStreamStats {
        memory: totals.memory_bytes,
        storage: totals.file_bytes,
        reserved_memory: totals.reserved_memory_bytes,
        reserved_storage: totals.reserved_file_bytes,
        accounts: engine.accounts().account_names().len(),
        ha_assets: totals.replicated + usize::from(engine.env().is_clustered()),
        api: ApiStats {
            level: API_LEVEL,
            total,
            errors,
        },
    }
}

/// The meta group's status. It names no leader while the last one lacks a majority.
pub(crate) fn meta_cluster(engine: &Engine) -> Option<MetaClusterInfo> {
    let mut meta = engine.meta_cluster()?;
    let group = engine.meta().group();
    if group.is_some_and(|group| !engine.has_leader(&group)) {
        meta.leader.clear();
        meta.leader_peer.clear();
    }
    Some(MetaClusterInfo {
        name: meta.name,
        leader: meta.leader,
        peer: meta.leader_peer,
        replicas: meta.replicas,
        cluster_size: meta.size,
        quorum_needed: meta.size / 2 + 1,
        pending: meta.pending,
        pending_requests: meta.pending_requests,
        pending_infos: 0,
        evacuating: meta.evacuating,
        snapshot: MetaSnapshot {
            pending_entries: meta.logged.0,
            pending_size: meta.logged.1,
        },
    })
}
