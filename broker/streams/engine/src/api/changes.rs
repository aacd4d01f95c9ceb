//! Requests that create, change and delete streams. The meta leader decides them against the applied meta state plus
//! its own pending proposals.

use std::sync::Arc;
use std::time::Duration;

use consensus::{NodeId, ProposeError};
use coordination::accounts::Accounts;
use coordination::candidates::Candidates;
use coordination::meta_group::MetaGroup;
use coordination::meta_group::plan::{Commit, Plan};
use coordination::sizes::Sizes;
use coordination::{Cluster, Registry, Servers, assignment};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use jetstream::api::{ApiRequest, Verb, lists};
use jetstream::command::MAX_CONFIG_BYTES;
use jetstream::config::{
    ConsumerLimits, Context, Limits, is_same_config, validate_create, validate_update,
};
use jetstream::consumer::config::check_consumers;
use jetstream::{ApiError, StreamConfig, level, settings};
use replicas::archive::{check_after, reads_content};
use replicas::env::{Env, StorageEnv};
use replicas::level::Feature;
use replicas::meta::allowance::replicas_of;
use replicas::meta::{Assignment, MetaCommand, Move, Origin};
use replicas::peer::{Rpc, rpc};

use super::unarchive::{self, Preparation};
use super::{Handled, Infos, Job, Outcome, account, admission, effective, offline};

/// Timeout of a peer RPC.
const RPC_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a new stream may take to elect a leader, in nanoseconds.
const BEGINNING_MAX_NS: i64 = 4_000_000_000;
const BEGINNING_POLL: Duration = Duration::from_millis(50);
/// How long a stream's leader may take to report its replicas.
const RANKING_TIMEOUT: Duration = Duration::from_secs(1);
/// Attempts to validate an update, which is repeated if the stream changes during a peer RPC.
const UPDATE_TRIES: usize = 6;
/// How long a creation waits for a restore of the same name, in nanoseconds: longer than a restore's client may be silent.
const RESTORING_MAX_NS: i64 = 4_500_000_000;

/// Handles the requests that create, update and restore streams.
pub(super) struct StreamChanges {
    pub(super) env: Arc<Env>,
    /// Only to check the space for streams that the archive may hold.
    storage: Arc<StorageEnv>,
    pub(super) meta: Arc<MetaGroup>,
    pub(super) servers: Arc<Servers>,
    pub(super) registry: Arc<Registry>,
    pub(super) accounts: Arc<Accounts>,
    infos: Arc<Infos>,
}

impl StreamChanges {
    pub(super) fn new(
        storage: &Arc<StorageEnv>,
        cluster: &Cluster,
        accounts: &Arc<Accounts>,
        infos: &Arc<Infos>,
    ) -> StreamChanges {
        StreamChanges {
            env: cluster.env.clone(),
            storage: storage.clone(),
            meta: cluster.meta.clone(),
            servers: cluster.servers.clone(),
            registry: cluster.registry.clone(),
            accounts: accounts.clone(),
            infos: infos.clone(),
        }
    }

    pub(super) fn has_archive(&self) -> bool {
        self.storage.archive.is_some()
    }

    pub(crate) fn context(
        &self,
        plan: &Plan<'_>,
        account: &str,
        config: &StreamConfig,
        pedantic: bool,
    ) -> Context {
        let limits = account::limits_of(&self.accounts, account, replicas_of(config));
        Context {
            lacks_leases: !self.env.level.has(Feature::Level6Rules),
            has_mqtt_journals: !self.env.level.has(Feature::MqttRecords),
            limits: Limits {
                max_duplicate_window_ns: self.env.offer().ceilings.duplicate_window_ns,
                max_bytes_required: limits.max_bytes_required,
                memory_max_stream_bytes: limits.memory_max_stream_bytes.max(0),
                store_max_stream_bytes: limits.storage_max_stream_bytes.max(0),
            },
            clustered: self.env.is_clustered(),
            pedantic,
            streams: plan.neighbours(account, config),
        }
    }

    pub(crate) async fn create(&self, job: &Job, request: &ApiRequest<'_>) -> Handled {
        let (account, name) = (&job.account, request.stream);
        self.wait_for_backup(account, name).await;
        let created_ns = self.propose_unless_exists(job, request)?;
        Ok(self.info_once_led(account, name, created_ns).await)
    }

    /// Waits until a restore of this stream has completed or been aborted.
    pub(crate) async fn wait_for_backup(&self, account: &str, stream: &str) {
        let until_ns = self.env.clock.monotonic_ns() + RESTORING_MAX_NS;
        while self.awaits_backup(account, stream).await && self.env.clock.monotonic_ns() < until_ns
        {
            tokio::time::sleep(BEGINNING_POLL).await;
        }
    }

    async fn awaits_backup(&self, account: &str, stream: &str) -> bool {
        let planned = self.meta.plan().stream(account, stream);
        let Some(planned) = planned.filter(|planned| planned.is_restored) else {
            return false;
        };
        if let Some(local) = self.registry.get(account, stream) {
            return local.replica.awaits_backup();
        }
        let group = planned.group;
        let query = rpc::AwaitsBackup { group };
        self.first_reply(&planned, &query, |awaits| awaits).await == Some(true)
    }

    /// Queries the stream's online servers one at a time, until `accept` takes a reply.
    async fn first_reply<R: Rpc, T>(
        &self,
        stream: &Assignment,
        query: &R,
        accept: fn(R::Reply) -> Option<T>,
    ) -> Option<T> {
        let peers = &*self.env.peers;
        for node in stream.holders().filter(|node| peers.is_online(*node)) {
            let reply = rpc::call(peers, node, query, RPC_TIMEOUT).await;
            if let Some(accepted) = reply.and_then(accept) {
                return Some(accepted);
            }
        }
        None
    }

    /// Returns the creation time if the stream exists already, or is being created. Otherwise the request ends here.
    fn propose_unless_exists(&self, job: &Job, request: &ApiRequest<'_>) -> Result<i64, Outcome> {
        let requested = Requested::read(&self.meta, job, request)?;
        let pedantic = requested.pedantic;
        admission::check_tier(&self.accounts, &job.account, &requested.config)?;
        let mut plan = self.meta.plan();
        let existing = plan.stream(&job.account, request.stream);
        let mut config = requested.merged_with(existing.as_ref())?;
        let context = self.context(&plan, &job.account, &config, pedantic);
        if existing.is_none() {
            let check = |it: &StreamConfig| validate_create(it, &context).map(drop);
            effective::begin_stream(&self.meta, &job.account, &mut config, check);
        }
        let validated = validate_create(&config, &context);
        // A standalone nats-server reports the account's quota before its limit for one stream.
        if !self.env.is_clustered() && validated == Err(ApiError::STREAM_MAX_STREAM_BYTES_EXCEEDED)
        {
            let old = existing.as_ref().map(|it| &it.config);
            self.admit(&plan, &job.account, &config, old)?;
        }
        let config = validated?;
        if let Some(existing) = existing {
            return match is_same_config(&existing.config, &config) {
                true => Ok(existing.created_ns),
                false => Err(ApiError::STREAM_NAME_EXIST.into()),
            };
        }
        check_after(&config, None)?;
        self.admit(&plan, &job.account, &config, None)?;
        let stream = assignment::assign(&self.servers, &plan, &job.account, config, None)?;
        let command = MetaCommand::AddStream {
            stream: Box::new(stream),
            reply: Some(job.reply_to()),
        };
        Err(propose(&mut plan, &command))
    }

    pub(crate) async fn update(&self, job: &Job, request: &ApiRequest<'_>) -> Handled {
        let mut known = Known::default();
        for _ in 0..UPDATE_TRIES {
            match self.propose_update(job, request, &known)? {
                Update::Proposed(outcome) => return Ok(outcome),
                Update::LimitsConsumers(stream, limits) => {
                    if let Some(refusal) = self.check_consumers_of(&stream, &limits).await {
                        return Err(refusal.into());
                    }
                    known.checked = Some(limits);
                }
                Update::LeavesArchive(work) => {
                    work.run(&self.storage, &self.registry).await?;
                    known.prepared = Some(work);
                }
                Update::Moves(group) => {
                    let sizes = Sizes::measure(&self.servers, &self.registry, &[group]).await;
                    known.sizes = Some(sizes);
                }
                Update::DropsReplicas(it) => known.ranking = Some(self.by_progress(&it).await),
            }
        }
        Err(ApiError::CLUSTER_NOT_AVAIL.into())
    }

    fn propose_update(
        &self,
        job: &Job,
        request: &ApiRequest<'_>,
        known: &Known,
    ) -> Result<Update, ApiError> {
        let requested = Requested::read(&self.meta, job, request)?;
        let pedantic = requested.pedantic;
        let mut plan = self.meta.plan();
        let old = plan.stream(&job.account, request.stream);
        let old = old.ok_or(ApiError::STREAM_NOT_FOUND)?;
        if let Some(reason) = self.registry.offline.unsupported(&self.meta, &old.key()) {
            return Err(ApiError::stream_offline_reason(reason));
        }
        if old.is_changing_cluster() {
            return Err(ApiError::STREAM_MOVE_IN_PROGRESS);
        }
        if offline::is_absent(&self.servers, &old) {
            return Err(ApiError::STREAM_OFFLINE);
        }
        let config = requested.merged_with(Some(&old))?;
        let context = self.context(&plan, &job.account, &config, pedantic);
        let config = validate_update(&old.config, &config, &context)?;
        let before = Some(&old.config);
        self.admit(&plan, &job.account, &config, before)?;
        check_after(&config, before)?;
        let limits = &config.consumer_limits;
        if *limits != old.config.consumer_limits && known.checked.as_ref() != Some(limits) {
            return Ok(Update::LimitsConsumers(Box::new(old), limits.clone()));
        }
        let moves = config.placement != old.config.placement
            || config.num_replicas != old.config.num_replicas;
        if replicas_of(&config) < old.replicas.len() as u64 && known.ranking.is_none() {
            return Ok(Update::DropsReplicas(Box::new(old)));
        }
        let mut keep = old.replicas.clone();
        let ranking = known.ranking.as_deref().unwrap_or_default();
        keep.sort_by_key(|node| ranking.iter().take_while(|ranked| *ranked != node).count());
        // A stream that becomes replicated starts to count towards `max_ha_assets` on its server.
        let most = self.env.offer().ceilings.max_replicated_streams;
        if most > 0 && !old.counts_as_replicated() && replicas_of(&config) > 1 {
            keep.retain(|node| plan.load(*node).replicated < most);
        }
        let place = |it: &mut Candidates| it.place_updated(&old, &config, &keep);
        let replicas = match known.sizes.as_ref().filter(|_| moves) {
            None if moves => return Ok(Update::Moves(old.group)),
            None => old.replicas.clone(),
            Some(sizes) => {
                match assignment::choose(&self.servers, &plan, sizes, &job.account, place) {
                    Err(_) if keep.len() < old.replicas.len() => {
                        return Err(ApiError::INSUFFICIENT_RESOURCES);
                    }
                    placed => placed?,
                }
            }
        };
        assignment::check_growth(&self.servers, &plan, &old, &config, &replicas)?;
        if self.storage.archive.is_some() && unarchive::is_needed(&old.config, &config) {
            let work = Preparation {
                group: old.group,
                nodes: old.holders().chain(replicas.iter().copied()).collect(),
                holders: old.holders().count(),
                needs_recall: reads_content(&config),
            };
            if known.prepared.as_ref() != Some(&work) {
                return Ok(Update::LeavesArchive(work));
            }
        }
        let origin = Origin::of(&old);
        let moving = moves.then(|| Move {
            begun_ns: self.env.now_ns(),
            leaving: Vec::new(),
            origin: Some(origin),
        });
        let stream = Assignment {
            config,
            replicas,
            moving: old.moving.clone().or(moving),
            ..old
        };
        let command = MetaCommand::update(stream, Some(job.reply_to()));
        Ok(Update::Proposed(propose(&mut plan, &command)))
    }

    /// Checks the existing consumers against the stream's new consumer limits. If this server has no replica of the
    /// stream, it asks one that does.
    async fn check_consumers_of(
        &self,
        stream: &Assignment,
        limits: &ConsumerLimits,
    ) -> Option<ApiError> {
        let (account, name) = (&stream.account, &stream.config.name);
        let query = rpc::CheckConsumerLimits {
            account: account.clone(),
            stream: name.clone(),
            limits: limits.clone(),
        };
        match self.registry.get(account, name) {
            Some(_) => check_consumers_here(&self.registry, &query),
            None => self.first_reply(stream, &query, Some).await?,
        }
    }

    /// The response to a repeated create request. If the stream was just created, this waits until it has a leader.
    async fn info_once_led(&self, account: &str, name: &str, created_ns: i64) -> Outcome {
        loop {
            let verb = Verb::StreamCreate;
            let outcome = self.infos.gathered_info(account, name, verb).await;
            let is_young = self.env.now_ns().abs_diff(created_ns) < BEGINNING_MAX_NS.unsigned_abs();
            if !is_young || !matches!(outcome, Outcome::Refused(_)) {
                return outcome;
            }
            tokio::time::sleep(BEGINNING_POLL).await;
        }
    }

    /// A stream's replicas in the order in which to keep them: the leader, then by lag. Unchanged if no leader answers.
    async fn by_progress(&self, stream: &Assignment) -> Vec<NodeId> {
        let (account, name) = stream.key();
        let request = rpc::StreamInfos {
            account,
            names: vec![name],
        };
        let ask = async |node| {
            let mut infos = match node == self.env.node() {
                true => self
                    .infos
                    .local_stream_infos(&request.account, &request.names),
                false => rpc::call(&*self.env.peers, node, &request, RANKING_TIMEOUT).await?,
            };
            Some((node, infos.pop()?.to_value()))
        };
        let mut answers: FuturesUnordered<_> = stream.holders().map(ask).collect();
        let mut replicas = stream.replicas.clone();
        while let Some(answer) = answers.next().await {
            let Some((leader, info)) = answer else {
                continue;
            };
            let followers = info["cluster"]["replicas"].as_array();
            replicas.sort_by_cached_key(|node| {
                let id = node.to_string();
                let status = followers.into_iter().flatten().find(|it| it["peer"] == id);
                let is_current = status.is_some_and(|it| it["current"] == true);
                let lag = status.and_then(|it| it["lag"].as_u64());
                (*node != leader, !is_current, lag)
            });
            break;
        }
        replicas
    }
}

/// What earlier attempts at an update have established.
#[derive(Default)]
struct Known {
    /// Limits that all of the stream's consumers satisfy.
    checked: Option<ConsumerLimits>,
    /// The stream's replicas, best first.
    ranking: Option<Vec<NodeId>>,
    /// What has been done for leaving the archive.
    prepared: Option<Preparation>,
    sizes: Option<Sizes>,
}

/// The outcome of validating an update.
enum Update {
    Proposed(Outcome),
    /// The stream's consumers must first be checked against the new limits.
    LimitsConsumers(Box<Assignment>, ConsumerLimits),
    /// The change drops replicas, so the stream's leader must first report which are current.
    DropsReplicas(Box<Assignment>),
    /// The change may add replicas, so the stream with this group must first be measured.
    Moves(u64),
    /// The change brings the archived messages back, so the replicas must first prepare for that.
    LeavesArchive(Preparation),
}

/// Checks the consumers of the local replica against new limits.
pub(crate) fn check_consumers_here(
    registry: &Registry,
    query: &rpc::CheckConsumerLimits,
) -> Option<ApiError> {
    let local = registry.get(&query.account, &query.stream)?;
    local.replica.read(|machine| {
        let consumers = machine.consumers().iter();
        let configs = consumers.map(|(name, consumer)| (name.as_str(), &consumer.config));
        check_consumers(&query.limits, configs).err()
    })
}

/// Proposes a change. The response is sent when the command is applied.
pub(crate) fn propose(plan: &mut Plan<'_>, command: &MetaCommand) -> Outcome {
    // A replica gets its configuration through the stream's own log.
    if let MetaCommand::AddStream { stream, .. } | MetaCommand::UpdateStream { stream, .. } =
        command
        && jetstream::json::to_vec(&stream.config).len() > MAX_CONFIG_BYTES
    {
        let reason = format!("stream configuration exceeds {MAX_CONFIG_BYTES} bytes");
        return ApiError::stream_invalid_config(reason).into();
    }
    if !command.is_readable() {
        return ApiError::BAD_REQUEST.into();
    }
    match plan.propose(command) {
        Ok(()) => Outcome::Silent,
        Err(ProposeError::Full) => ApiError::STORAGE_RESOURCES_EXCEEDED.into(),
        Err(ProposeError::NotLeader { .. }) => Outcome::Leaderless,
        Err(_) => ApiError::CLUSTER_NOT_AVAIL.into(),
    }
}

/// Waits until a change is applied, for a handler that sends its own response. So success is never reported for a
/// change that a new leader could lose.
pub(crate) async fn committed(commit: Result<Commit, ProposeError>) -> Result<(), ApiError> {
    let commit = commit.map_err(|_| ApiError::CLUSTER_NOT_AVAIL)?;
    let is_applied = commit.applied().await;
    is_applied.then_some(()).ok_or(ApiError::CLUSTER_NOT_AVAIL)
}

/// The body of a create or update request. Other modules get its configuration only together with the stored settings.
pub(super) struct Requested {
    config: StreamConfig,
    pub(super) pedantic: bool,
}

impl Requested {
    pub(super) fn read(
        meta: &MetaGroup,
        job: &Job,
        request: &ApiRequest<'_>,
    ) -> Result<Requested, ApiError> {
        let mut body = job.read_config()?;
        level::forget_all(&mut body.config.metadata);
        if body.config.name != request.stream {
            return Err(ApiError::STREAM_MISMATCH);
        }
        let stored = || Some(meta.stream(&job.account, request.stream)?.config);
        lists::check_stream(&body.config, stored)?;
        Ok(Requested {
            config: body.config,
            pedantic: body.pedantic,
        })
    }

    /// The configuration with the settings of the existing stream that the request omits.
    pub(super) fn merged_with(
        self,
        existing: Option<&Assignment>,
    ) -> Result<StreamConfig, ApiError> {
        let mut config = self.config;
        let stored = existing.map(|it| &it.config.metadata);
        config.metadata = settings::merge(stored, config.metadata)?;
        Ok(config)
    }
}
