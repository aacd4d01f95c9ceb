//! Requests about consumers; the stream's leader answers all of them.

use std::sync::Arc;

use coordination::accounts::Accounts;
use coordination::meta_group::MetaGroup;
use coordination::{Cluster, Servers};
use jetstream::api::consumer::{
    CreateAction, CreateRequest, ListRequest, ListResponse, NamesResponse, PauseRequest,
    PauseResponse, ReleaseRequest, ReleaseResponse, ResetRequest, ResetResponse, UnpinRequest,
};
use jetstream::api::unacked::{InfoRequest, InfoResponse};
use jetstream::api::{ApiRequest, NAMES_PAGE, Paged, SUCCESS, Verb, lists, respond};
use jetstream::command::Action;
use jetstream::consumer::{ConsumerConfig, CreateLimits, StreamFacts, config as rules};
use jetstream::dead_letter::refusal;
use jetstream::policy::is_eligible;
use jetstream::stream::config_memory;
use jetstream::{ApiError, keys, level};
use replicas::bus::Outgoing;
use replicas::env::Env;
use replicas::leader::{ConsumerLock, LocalStream};
use replicas::random::Random;
use replicas::replica::{Replica, advisory};

use super::consumer_info::describe;
use super::{
    Handled, Infos, Job, Outcome, account, dead_letters, effective, offline, owners, policies,
    readers,
};

/// Letters of a name that the server chooses.
const NAME_ALPHABET: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
const NAME_LENGTH: usize = 8;

/// Handles the consumer requests that need more than the stream.
pub(super) struct ConsumerRequests {
    env: Arc<Env>,
    meta: Arc<MetaGroup>,
    servers: Arc<Servers>,
    accounts: Arc<Accounts>,
    infos: Arc<Infos>,
}

impl ConsumerRequests {
    pub(super) fn new(cluster: &Cluster, accounts: Arc<Accounts>, infos: Arc<Infos>) -> Self {
        ConsumerRequests {
            env: cluster.env.clone(),
            meta: cluster.meta.clone(),
            servers: cluster.servers.clone(),
            accounts,
            infos,
        }
    }

    pub(crate) async fn create(
        &self,
        local: &Arc<LocalStream>,
        job: &Job,
        request: &ApiRequest<'_>,
    ) -> Handled {
        let mut body = parse_create(&self.env, &local.replica, job, request)?;
        let headers = match readers::check_history(&local.replica, job).await {
            Ok(headers) => headers,
            Err(Outcome::RefusedWith(_, headers)) if !body.config.is_copying() => headers,
            Err(refusal) => return Err(refusal),
        };
        if readers::is_local(&self.env, &self.meta, &local.replica, job, &body.config) {
            body.config.set_local_reader();
        }
        dead_letters::check_level(&self.env, &body.config)?;
        let lock = ConsumerLock::acquire(local, &body.config.name)
            .await
            .ok_or(Outcome::Leaderless)?;
        owners::claim(&local.replica, job, &mut body.config)?;
        effective::complete_request(&self.meta, &local.replica, &mut body.config)?;
        dead_letters::check_config(local, &body.config).await?;
        let (replica, name) = (&local.replica, body.config.name.clone());
        match prepare(&self.env, &self.accounts, replica, body, &lock)? {
            Prepared::Unchanged => advisory::consumer_still_paused(replica, &name),
            Prepared::Create(config) => {
                lock.begin_change();
                let action = Action::CreateConsumer {
                    name: name.clone(),
                    config,
                };
                replica.execute(job.id(), action).await??;
                advisory::consumer_created(replica, &name);
                coordination::advisory::consumer_led(&self.servers, local, &name);
            }
            Prepared::Update(config) => {
                lock.begin_change();
                lock.check_update(&config)?;
                replica.execute(job.id(), update(&name, config)).await??;
                advisory::consumer_still_paused(replica, &name);
            }
            Prepared::Resume { asked, config } => {
                lock.begin_change();
                replica.execute(job.id(), update(&name, config)).await??;
                let leadership = local.leadership().ok_or(Outcome::Leaderless)?;
                leadership.with_settled_consumers(replica, |it| it.resume(replica, &name, &asked));
            }
        }
        // The policy may have changed meanwhile, or may suit the consumer only now.
        if effective::of_consumer(&self.meta, replica, &name).is_some() {
            replica.request_convergence();
        }
        let info = self.infos.consumer_info(local, &name);
        let info = info.ok_or(ApiError::CONSUMER_NOT_FOUND)?;
        Ok(Outcome::Consumer {
            headers,
            response: respond(request.verb.response_name(), &info),
            lock,
        })
    }

    pub(crate) fn list(&self, local: &Arc<LocalStream>, job: &Job) -> Handled {
        let request: ListRequest = job.read_if_any()?;
        let (paged, page) = local.replica.read(|machine| {
            let all = Vec::from_iter(machine.public_consumers());
            let (paged, page, _) = Paged::of_infos(&all, request.offset, |(_, consumer)| {
                config_memory::of_consumer(&consumer.config)
            });
            (
                paged,
                Vec::from_iter(page.iter().map(|(name, _)| String::clone(name))),
            )
        });
        let consumers = page
            .iter()
            .filter_map(|name| self.infos.consumer_info(local, name))
            .collect();
        let response = ListResponse {
            paged,
            consumers,
            missing: Vec::new(),
        };
        Ok(Outcome::respond(Verb::ConsumerList, &response))
    }

    pub(crate) fn info(&self, local: &LocalStream, job: &Job, request: &ApiRequest<'_>) -> Handled {
        owners::check(&local.replica, job, request.consumer)?;
        if !jetstream::json::is_blank(&job.payload) {
            return self.info_with_unacked(local, job, request.consumer);
        }
        let info = self.infos.consumer_info(local, request.consumer);
        let info = info.ok_or(ApiError::CONSUMER_NOT_FOUND)?;
        Ok(Outcome::respond(request.verb, &info))
    }

    /// Consumer info with the list of unacknowledged messages.
    fn info_with_unacked(&self, local: &LocalStream, job: &Job, name: &str) -> Handled {
        let request = serde_json::from_slice::<InfoRequest>(&job.payload);
        let query = request.map_err(|_| ApiError::NOT_EMPTY_REQUEST)?.unacked;
        let leadership = local.leadership().ok_or(Outcome::Leaderless)?;
        let replica = &local.replica;
        let found = leadership.with_settled_consumers(replica, |consumers| {
            let delivery = consumers.inspect(replica, name);
            let unacked = match delivery {
                Some(delivery) => query.list(delivery.state()),
                None => replica.read(|it| Some(query.list(&it.consumers().get(name)?.state)))?,
            };
            Some((describe(&self.env, replica, name, delivery)?, unacked))
        });
        let (info, unacked) = found.ok_or(ApiError::CONSUMER_NOT_FOUND)?;
        let info = self.infos.complete(local, info);
        let response = InfoResponse { info, unacked };
        Ok(Outcome::respond(Verb::ConsumerInfo, &response))
    }

    /// Resets a consumer to another start sequence. The response is sent once the reset is committed, so that no new
    /// leader can undo it.
    pub(crate) async fn reset(
        &self,
        local: &LocalStream,
        job: &Job,
        request: &ApiRequest<'_>,
    ) -> Handled {
        let body = match jetstream::json::is_blank(&job.payload) {
            true => ResetRequest::default(),
            false => job.read(jetstream::json::parse_document)?,
        };
        let headers = readers::check_history(&local.replica, job).await?;
        let leadership = local.leadership().ok_or(Outcome::Silent)?;
        let name = request.consumer;
        // The reset is validated against the consumer's start time, so load that position from disk first.
        let _preloaded = local.replica.preload(|machine| {
            let time = machine.consumers().get(name)?.config.opt_start_time?;
            machine.timeline().seq_at_time(machine.store(), time.0).ok()
        });
        let started = leadership.with_settled_consumers(&local.replica, |consumers| {
            let started = consumers.reset(&local.replica, name, body.seq)?;
            // Describe the consumer under the same lock, so that the response shows no delivery after the reset.
            let delivery = consumers.inspect(&local.replica, name);
            let info = describe(&self.env, &local.replica, name, delivery)?;
            Some(started.map(|reset_seq| (reset_seq, info)))
        });
        let (reset_seq, info) = started.ok_or(ApiError::CONSUMER_NOT_FOUND)??;
        let info = self.infos.complete(local, info);
        let response = ResetResponse { info, reset_seq };
        let response = respond(request.verb.response_name(), &response);
        let message = Outgoing {
            headers: headers.into(),
            ..Outgoing::new(job.reply.clone(), response)
        };
        leadership.with_consumers(&local.replica, |consumers| consumers.confirm(message));
        leadership.inbox.wake.notify_one();
        Ok(Outcome::Silent)
    }
}

/// The result of preparing a create request.
enum Prepared {
    Unchanged,
    Create(Box<ConsumerConfig>),
    Update(Box<ConsumerConfig>),
    /// A mirror or source asks again for the consumer that was kept for it.
    Resume {
        asked: Box<ConsumerConfig>,
        config: Box<ConsumerConfig>,
    },
}

fn update(name: &str, config: Box<ConsumerConfig>) -> Action {
    let name = name.to_owned();
    Action::UpdateConsumer { name, config }
}

/// Reads a create request, with the checks that need no stream.
pub(super) fn read_create(job: &Job, request: &ApiRequest<'_>) -> Result<CreateRequest, ApiError> {
    let body: CreateRequest = job.read(jetstream::json::parse)?;
    if body.stream_name != request.stream {
        return Err(ApiError::STREAM_MISMATCH);
    }
    check_names(&body.config, request)?;
    Ok(body)
}

/// Reads a create request and determines the consumer's name.
fn parse_create(
    env: &Env,
    replica: &Replica,
    job: &Job,
    request: &ApiRequest<'_>,
) -> Result<CreateRequest, ApiError> {
    let body = read_create(job, request)?;
    let mut config = body.config;
    level::forget_all(&mut config.metadata);
    config.name = match (request.consumer, config.consumer_name()) {
        ("", "") => chosen_name(&env.random),
        // If the subject names the consumer, clients may leave the name out of the body.
        ("", name) | (name, _) => name.to_owned(),
    };
    let stored = || replica.read(|it| Some(it.consumers().get(&config.name)?.config.clone()));
    lists::check_consumer(&config, stored)?;
    config.adapt_to_origin(replica.config().retention, &chosen_name(&env.random));
    Ok(CreateRequest { config, ..body })
}

fn prepare(
    env: &Env,
    accounts: &Accounts,
    replica: &Replica,
    body: CreateRequest,
    lock: &ConsumerLock,
) -> Result<Prepared, ApiError> {
    let mut config = body.config;
    let mut in_flight = lock.changes_in_flight();
    let replicas = replica.read(|machine| config.replicas(machine.config()));
    let mut limits = limits(env, accounts, &replica.account(), replicas, body.pedantic);
    let tier = account::allowance_of(accounts, &replica.account()).tier(replicas);
    replica.read(|machine| {
        if let Some(tier) = tier {
            let outside = machine
                .consumers()
                .own_len_outside_tier(machine.config(), tier);
            limits.consumers_in_other_tiers = outside as u64;
        }
        let name = config.name.clone();
        let existing = machine.consumers().get(&name);
        let others = machine.competing_consumers(&name, &config);
        // Consumers that are proposed but not applied count towards the limits too.
        in_flight.retain(|other| !machine.consumers().contains_key(other));
        let facts = StreamFacts {
            config: machine.config(),
            consumer_count: (machine.consumers().own_len() + in_flight.len()) as u64,
            others: &others,
        };
        let Some(existing) = existing else {
            if body.action == CreateAction::Update {
                return Err(ApiError::CONSUMER_DOES_NOT_EXIST);
            }
            // Validation builds an index of the filters, so their memory is checked first.
            if !config_fits(replica.memory_share(), &config, None) {
                return Err(replica.refusal(replica.memory_share().consumer_limit(), 1));
            }
            let resumes_watcher =
                config.mem_storage && config.flow_control && config.opt_start_seq > 0;
            let config = match rules::validate_create(config, &facts, &limits) {
                // After an outage, the watchers' former consumers count towards the limit until they expire.
                Err(error) if resumes_watcher && error == ApiError::MAXIMUM_CONSUMERS_LIMIT => {
                    replica
                        .memory_share()
                        .refuse(budget::Reason::MaxConsumers, 1);
                    return Err(offline::temporary(&error));
                }
                validated => validated?,
            };
            let admitted = replica.admit_consumer(facts.consumer_count as usize);
            admitted.map_err(|limit| replica.refusal(limit, 1))?;
            return Ok(Prepared::Create(Box::new(config)));
        };
        let (share, old) = (replica.memory_share(), &existing.config);
        let grows = || config_memory::of_consumer(&config) > config_memory::of_consumer(old);
        if !config_fits(share, &config, Some(old)) || (share.has_overrun_pool() && grows()) {
            return Err(replica.refusal(share.consumer_limit(), 1));
        }
        // Only a pause request changes a pause.
        config.pause_until = existing.config.pause_until;
        if existing.config.is_kept_for_copying() && config.is_kept_for_copying() {
            let asked = Box::new(config.clone());
            config.start_like(&existing.config);
            // Keep the flag that the mirror or source is local. One that was just deleted may still send this request.
            if existing.config.has_local_reader() {
                config.set_local_reader();
            }
            let updated = rules::validate_update(&existing.config, config, &facts, &limits, false)?;
            let config = Box::new(updated);
            return Ok(Prepared::Resume { asked, config });
        }
        // A standalone nats-server compares the request with the default inactivity threshold that it filled in. So a
        // repeated create request without a threshold counts as a different configuration.
        let is_taken_for_another = !env.is_clustered()
            && !existing.config.is_durable()
            && config.inactive_threshold_ns == 0
            && machine.config().consumer_limits.inactive_threshold_ns == 0;
        // A wildcard subscriber counts here too, although it does not bind the consumer for deliveries.
        let (account, deliver_subject) = (replica.account(), &existing.config.deliver_subject);
        let bound = existing.config.is_push() && env.bus.has_interest(&account, deliver_subject);
        let updated =
            rules::validate_update(&existing.config, config.clone(), &facts, &limits, bound);
        let shown = existing.config.clone().with_replicas_of(machine.config());
        let is_unchanged = updated.as_ref() == Ok(&shown);
        if is_unchanged && !(body.action == CreateAction::Create && is_taken_for_another) {
            return Ok(Prepared::Unchanged);
        }
        if body.action == CreateAction::Create {
            // An invalid configuration is reported before a conflict with an existing consumer of
            // this name.
            rules::checked(config, &facts, &limits)?;
            return Err(ApiError::CONSUMER_ALREADY_EXISTS);
        }
        Ok(Prepared::Update(Box::new(updated?)))
    })
}

/// Whether the account has the memory for a configuration, new or in place of `old`.
fn config_fits(share: &budget::Share, new: &ConsumerConfig, old: Option<&ConsumerConfig>) -> bool {
    let before = old.map_or(0, config_memory::of_large_consumer);
    config_memory::of_large_consumer(new).saturating_sub(before) <= share.consumer_headroom()
}

/// The durable names in the subject and in the body must match.
fn check_names(config: &ConsumerConfig, request: &ApiRequest<'_>) -> Result<(), ApiError> {
    let name = match request.consumer {
        "" => &config.name,
        name => name,
    };
    if name.contains(['/', '\\']) {
        return Err(ApiError::CONSUMER_NAME_CONTAINS_PATH_SEPARATORS);
    }
    if request.verb == Verb::ConsumerDurableCreate {
        if config.durable_name.is_empty() {
            return Err(ApiError::CONSUMER_DURABLE_NAME_NOT_SET);
        }
        return match config.durable_name == request.consumer {
            true => Ok(()),
            false => Err(ApiError::CONSUMER_DURABLE_NAME_NOT_MATCH_SUBJECT),
        };
    }
    if request.consumer.is_empty() {
        return match config.durable_name.is_empty() {
            true => Ok(()),
            false => Err(ApiError::CONSUMER_EPHEMERAL_WITH_DURABLE_NAME),
        };
    }
    if !config.durable_name.is_empty() && config.durable_name != request.consumer {
        return Err(ApiError::CONSUMER_DURABLE_NAME_NOT_MATCH_SUBJECT);
    }
    if !request.rest.is_empty() {
        if !config.filter_subjects.is_empty() {
            return Err(ApiError::CONSUMER_MULTIPLE_FILTERS_NOT_ALLOWED);
        }
        if config.filter_subject != request.rest {
            return Err(ApiError::CONSUMER_CREATE_FILTER_SUBJECT_MISMATCH);
        }
    }
    Ok(())
}

fn chosen_name(random: &Random) -> String {
    let letters = (0..NAME_LENGTH).map(|_| {
        let index = random.draw() % NAME_ALPHABET.len() as u64;
        char::from(NAME_ALPHABET[index as usize])
    });
    letters.collect()
}

/// The limits that apply to a consumer with this number of replicas.
pub(crate) fn limits(
    env: &Env,
    accounts: &Accounts,
    account: &str,
    replicas: u64,
    pedantic: bool,
) -> CreateLimits {
    let of_account = account::limits_of(accounts, account, replicas);
    let of_server = env.offer().ceilings;
    CreateLimits {
        server_max_ack_pending: of_server.max_ack_pending,
        account_max_ack_pending: of_account.max_ack_pending.max(0),
        max_request_batch: of_server.max_request_batch,
        account_max_consumers: of_account.max_consumers.max(0),
        consumers_in_other_tiers: 0,
        default_max_consumers: of_server.max_consumers,
        clustered: env.is_clustered(),
        pedantic,
        restored_bytes_max: Some(env.memory.pool.share(account).headroom()),
    }
}

pub(crate) fn names(replica: &Replica, job: &Job) -> Handled {
    let request: ListRequest = job.read_if_any()?;
    let (paged, consumers) = replica.read(|machine| {
        let names: Vec<&String> = machine.public_consumers().map(|(name, _)| name).collect();
        let (paged, page) = Paged::slice(&names, request.offset, NAMES_PAGE);
        (paged, page.iter().copied().cloned().collect())
    });
    let response = NamesResponse { paged, consumers };
    Ok(Outcome::respond(Verb::ConsumerNames, &response))
}

pub(crate) async fn delete(
    meta: &MetaGroup,
    local: &Arc<LocalStream>,
    job: &Job,
    request: &ApiRequest<'_>,
) -> Handled {
    if !jetstream::json::is_blank(&job.payload) {
        return Err(ApiError::NOT_EMPTY_REQUEST.into());
    }
    let name = request.consumer.to_owned();
    owners::check(&local.replica, job, &name)?;
    let is_matched = local.replica.read(|machine| {
        let consumer = machine.consumers().get(&name);
        consumer.is_some_and(|it| is_eligible(&it.config))
    });
    if is_matched {
        let consumer = Some(request.consumer);
        policies::check_allowed(
            meta,
            &job.account,
            request.stream,
            consumer,
            keys::DENY_DELETE,
        )?;
    }
    dead_letters::check_deletion(local, &name).await?;
    let action = Action::DeleteConsumer { name };
    local.replica.execute(job.id(), action).await??;
    publish_events(local);
    Ok(Outcome::respond(request.verb, &SUCCESS))
}

pub(crate) async fn pause(
    env: &Env,
    local: &Arc<LocalStream>,
    job: &Job,
    request: &ApiRequest<'_>,
) -> Handled {
    let body: PauseRequest = job.read_if_any()?;
    let name = request.consumer.to_owned();
    let _lock = ConsumerLock::acquire(local, &name)
        .await
        .ok_or(Outcome::Leaderless)?;
    let config = local
        .replica
        .read(|machine| Some(machine.consumers().get(&name)?.config.clone()));
    let mut config = config.ok_or(ApiError::CONSUMER_NOT_FOUND)?;
    let now_ns = env.now_ns();
    config.set_pause(body.pause_until);
    let until = body.pause_until.unwrap_or_default();
    let action = update(&name, Box::new(config));
    local.replica.execute(job.id(), action).await??;
    let response = PauseResponse {
        paused: until.0 > now_ns,
        pause_until: until,
        pause_remaining_ns: until.0.saturating_sub(now_ns).max(0),
    };
    publish_events(local);
    Ok(Outcome::respond(request.verb, &response))
}

/// Publishes the events that a change causes, so that they precede its response.
fn publish_events(local: &LocalStream) {
    if let Some(leadership) = local.leadership() {
        leadership.with_consumers(&local.replica, |_| ());
    }
}

pub(super) fn read_unpin(job: &Job) -> Result<UnpinRequest, ApiError> {
    let body: UnpinRequest = job.read(jetstream::json::parse_document)?;
    if body.group.is_empty() {
        return Err(ApiError::invalid_json("consumer group not specified"));
    }
    rules::check_group(&body.group)?;
    Ok(body)
}

/// Unpins the client of a priority group, so that another can be served.
pub(crate) fn unpin(local: &Arc<LocalStream>, job: &Job, request: &ApiRequest<'_>) -> Handled {
    let body = read_unpin(job)?;
    let leadership = local.leadership().ok_or(Outcome::Silent)?;
    let mut out = Vec::new();
    let known = leadership.with_settled_consumers(&local.replica, |consumers| {
        consumers.unpin(&local.replica, request.consumer, &body.group, &mut out)
    });
    local.replica.send(&out);
    Ok(match known {
        Some(true) => Outcome::respond(request.verb, &serde_json::Map::new()),
        Some(false) => ApiError::CONSUMER_INVALID_PRIORITY_GROUP.into(),
        None => ApiError::CONSUMER_NOT_FOUND.into(),
    })
}

/// Releases a consumer's blocked keys. The response is sent once that is committed.
pub(super) fn release(local: &LocalStream, job: &Job, request: &ApiRequest<'_>) -> Handled {
    let body: ReleaseRequest = job.read_if_any()?;
    if body.key.is_some() == body.all {
        return Err(refusal("a release needs either key or all").into());
    }
    let leadership = local.leadership().ok_or(Outcome::Leaderless)?;
    let replica = &local.replica;
    leadership.with_settled_consumers(replica, |consumers| {
        let released = consumers.release_keys(replica, request.consumer, &body)?;
        let response = respond(request.verb.response_name(), &ReleaseResponse { released });
        consumers.confirm(Outgoing::new(job.reply.clone(), response));
        Ok(Outcome::Silent)
    })
}
