//! Requests about streams.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use coordination::accounts::Accounts;
use coordination::meta_group::MetaGroup;
use coordination::{Cluster, Registry, Servers};
use federation::rules::checksum;
use federation::{Federation, errors, wire};
use futures::future::join_all;
use jetstream::api::advisory::ActionKind;
use jetstream::api::stream::{
    Alternate, CreateResponse, InfoRequest, InfoResponse, ListRequest, NamesResponse, PurgeRequest,
    PurgeResponse, StreamInfo,
};
use jetstream::api::{ClusterInfo, NAMES_PAGE, Paged, Verb, respond};
use jetstream::command::{Action, Purge};
use jetstream::policy::is_purge_of_one_entry;
use jetstream::read::SubjectScan;
use jetstream::stream::{Answer, config_memory};
use jetstream::timestamp::Timestamp;
use jetstream::{ApiError, StreamConfig, keys, level};
use replicas::env::Env;
use replicas::leader::LocalStream;
use replicas::peer::{EncodedInfo, rpc};
use replicas::replica::{Replica, advisory};
use serde::Serialize;

use super::scratch::Scratch;
use super::{Handled, Job, Outcome, mqtt_sessions, offline, policies};

/// The messages that one command of a long purge removes. The stream takes no writes meanwhile.
const PURGE_STEP_MESSAGES: u64 = 100_000;
/// How long other servers are waited for when a list is put together.
const GATHER_TIMEOUT: Duration = Duration::from_secs(2);

/// A later leader also responds to a stream's creation within this many nanoseconds, in case the first leader did not.
/// The first leader responds however late it is.
const AWAITED_NS: i64 = 10_000_000_000;
/// The names in a page of subjects may take the free memory divided by this, and always the second value.
const FREE_PER_SUBJECTS: u64 = 4;
const SUBJECTS_BYTES_MIN: u64 = 8 << 20;
/// While a list is gathered, an info takes the first value, and a large configuration's memory divided by the second.
const INFO_BYTES: u64 = 8 << 10;
const CONFIG_PER_INFO: u64 = 4;

pub(crate) async fn names(meta: &MetaGroup, federation: &Federation, job: &Job) -> Handled {
    let request: ListRequest = job.read_if_any()?;
    let names = names_matching(meta, federation, &job.account, &request.subject).await;
    let (paged, streams) = Paged::slice(&names, request.offset, NAMES_PAGE);
    let response = NamesResponse {
        paged,
        streams: streams.to_vec(),
    };
    Ok(Outcome::respond(Verb::StreamNames, &response))
}

#[derive(Serialize)]
struct List {
    #[serde(flatten)]
    paged: Paged,
    streams: Vec<EncodedInfo>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    missing: Vec<String>,
    /// The streams that are missing from the list because they need a newer release or are in an unreachable cluster,
    /// each with the reason.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    offline: BTreeMap<String, String>,
}

/// Describes streams and consumers as the API and the monitoring endpoints show them.
pub(crate) struct Infos {
    pub(super) env: Arc<Env>,
    pub(super) meta: Arc<MetaGroup>,
    pub(super) servers: Arc<Servers>,
    registry: Arc<Registry>,
    large_lists: Scratch,
}

impl Infos {
    pub(crate) fn new(cluster: &Cluster) -> Infos {
        Infos {
            env: cluster.env.clone(),
            meta: cluster.meta.clone(),
            servers: cluster.servers.clone(),
            registry: cluster.registry.clone(),
            large_lists: Scratch::default(),
        }
    }

    pub(crate) async fn list(&self, federation: &Federation, job: &Job) -> Handled {
        let request: ListRequest = job.read_if_any()?;
        let names = names_matching(&self.meta, federation, &job.account, &request.subject).await;
        let config_bytes = |name: &String| self.config_bytes(&job.account, name);
        let (paged, page, bytes) = Paged::of_infos(&names, request.offset, config_bytes);
        let needed = page.len() as u64 * INFO_BYTES + bytes / CONFIG_PER_INFO;
        let pool = &self.env.memory.pool;
        let _memory = self
            .large_lists
            .reserve(pool, &job.account, 0, needed)
            .await;
        let mut streams = self.gather_everywhere(federation, &job.account, page).await;
        let found: BTreeSet<&str> = streams.iter().map(EncodedInfo::name).collect();
        let missing = page.iter().filter(|name| !found.contains(&name.as_str()));
        let missing: Vec<String> = missing.cloned().collect();
        streams.extend(missing.iter().filter_map(|name| {
            let info =
                offline::absent_info(&self.env, &self.meta, &self.servers, &job.account, name);
            EncodedInfo::new(info?)
        }));
        streams.sort_by(|a, b| a.name().cmp(b.name()));
        let offline = missing.iter().filter_map(|name| {
            let key = (job.account.clone(), name.clone());
            let unreachable = || {
                let owner = federation.owner(&key.0, name)?;
                Some(errors::unreachable(&owner))
            };
            let unsupported = self.registry.offline.unsupported(&self.meta, &key);
            let reason = unsupported.or_else(unreachable)?;
            Some((key.1, reason))
        });
        let offline = offline.collect();
        let response = List {
            paged,
            streams,
            missing,
            offline,
        };
        Ok(Outcome::respond(Verb::StreamList, &response))
    }

    /// The memory of a large configuration, in this cluster or another.
    fn config_bytes(&self, account: &str, name: &str) -> u64 {
        self.meta.read(|meta| {
            if let Some(stream) = meta.stream(account, name) {
                return config_memory::of_stream(&stream.config);
            }
            let remote = meta.directory().holders(account, name).next();
            remote.map_or(0, |(_, it)| {
                config_memory::of_lists(it.subjects.iter(), it.origins.len())
            })
        })
    }

    pub(crate) fn info(&self, local: &Arc<LocalStream>, job: &Job) -> Handled {
        let request: InfoRequest = job.read_if_any()?;
        let bytes_max = SUBJECTS_BYTES_MIN.max(self.env.memory.pool.free() / FREE_PER_SUBJECTS);
        let replica = &local.replica;
        let role_count = replica.role_count();
        let scan = SubjectScan::new(&request, bytes_max);
        let page = scan.map(|scan| scan.run(|step| replica.read(|it| step(it.store()))));
        if page.is_some() && replica.role_count() != role_count {
            // A snapshot may have replaced the store between two steps.
            return Err(Outcome::Leaderless);
        }
        let (paged, subjects) = page.unwrap_or_default();
        let mut state = replica.query(|it| it.info_without_subjects(&request));
        state.subjects = subjects;
        if (1..jetstream::api::SUBJECTS_PAGE).contains(&paged.limit) {
            let (account, stream) = local.replica.key();
            tracing::info!(account, stream, "page of subjects shortened to fit memory");
        }
        let mut info = self.stream_info(local);
        info.state = state;
        if let Some(group) = &info.cluster {
            info.alternates = self.alternates(&local.replica, &group.name);
            if let Some(origin) = job.routing.origin {
                // Put the client's own cluster first, because clients read from the first alternate.
                info.alternates
                    .sort_by_key(|it| checksum(it.cluster.as_bytes()) != origin);
            }
        }
        // A standalone server also reports its name in this field.
        info.cluster.get_or_insert_with(|| ClusterInfo {
            leader: self.env.options.server_name.clone(),
            ..ClusterInfo::default()
        });
        let response = InfoResponse { paged, info };
        Ok(Outcome::respond(Verb::StreamInfo, &response))
    }

    /// A stream and its mirrors, those in its own cluster first. Empty if the stream has no mirrors.
    fn alternates(&self, replica: &Replica, cluster_name: &str) -> Vec<Alternate> {
        let (account, name) = replica.key();
        let alternate = |name: &String, cluster: &str| Alternate {
            name: name.clone(),
            domain: self.env.options.domain.clone(),
            cluster: cluster.to_owned(),
        };
        let found: Vec<Alternate> = self.meta.read(|meta| {
            let mut same: BTreeSet<_> = meta.streams().mirrors(&account, &name).collect();
            same.insert(&name);
            let entries = meta.directory().of(&account);
            let mirrors = entries.filter(|(_, _, entry)| {
                entry.is_mirror && entry.origins.iter().any(|origin| origin.name == name)
            });
            let remote = mirrors.map(|(owner, mirror, _)| alternate(mirror, owner));
            let here = same.into_iter().map(|name| alternate(name, cluster_name));
            here.chain(remote).collect()
        });
        if found.len() > 1 { found } else { Vec::new() }
    }

    /// The full stream info of a stream that this server leads.
    pub(crate) fn stream_info(&self, local: &LocalStream) -> StreamInfo {
        self.stream_info_with(local, |config| {
            let mut config = config.clone();
            level::add_server(&mut config.metadata);
            config
        })
    }

    /// A stream's info, with the configuration that `show` makes of the stored one.
    pub(crate) fn stream_info_with(
        &self,
        local: &LocalStream,
        show: impl Fn(&StreamConfig) -> StreamConfig,
    ) -> StreamInfo {
        let group = coordination::info::cluster_info(&self.servers, local);
        let group = group.or_else(|| {
            // A standalone server that shares its namespace reports the stream's location.
            let is_federated = self
                .meta
                .read(|meta| !meta.directory().members().is_empty());
            is_federated.then(|| ClusterInfo {
                name: self.servers.standalone_name(),
                leader: self.env.options.server_name.clone(),
                ..ClusterInfo::default()
            })
        });
        let origins = local
            .leadership()
            .map(|leadership| leadership.copying.lock().infos(&local.replica))
            .unwrap_or_default();
        local.replica.query(|machine| {
            let (mirror, sources) = match machine.config().mirror {
                Some(_) => (origins.first().cloned(), Vec::new()),
                None => (None, origins.clone()),
            };
            StreamInfo {
                config: show(machine.config()),
                created: Timestamp(machine.created_ns()),
                state: machine.info_state(&InfoRequest::default()).1,
                domain: self.env.options.domain.clone(),
                cluster: group.clone(),
                mirror,
                sources,
                alternates: Vec::new(),
                ts: Timestamp(self.env.now_ns()),
            }
        })
    }

    /// Answers the requests that created the stream, now that it has a leader.
    pub(crate) fn announce(&self, accounts: &Accounts, local: &Arc<LocalStream>) {
        let replies = local.replica.take_creations();
        let (account, stream) = local.replica.key();
        coordination::advisory::leader_elected(&self.servers, local);
        // If anything has been applied, an earlier leader has already responded, because that is a leader's first action.
        let is_first = local.replica.read(|machine| machine.applied_index() == 0);
        let age_ns = self.env.now_ns() - local.replica.read(|machine| machine.created_ns());
        if replies.is_empty() || !is_first || age_ns > AWAITED_NS && local.replica.has_followed() {
            return;
        }
        let response = CreateResponse {
            info: self.stream_info(local),
            did_create: true,
        };
        let response = respond(Verb::StreamCreate.response_name(), &response);
        for reply in replies {
            accounts.count_request(&account, false);
            super::answer(&self.env, Some(reply), response.clone());
        }
        advisory::stream_action(&self.env, &account, &stream, ActionKind::Create);
    }

    /// The infos of those of an account's streams that this server leads; all of them if `names` is
    /// empty.
    pub(crate) fn local_stream_infos(&self, account: &str, names: &[String]) -> Vec<EncodedInfo> {
        let named = names
            .iter()
            .filter_map(|name| self.registry.get(account, name));
        let desired = match names {
            [] => self.registry.of_account(account),
            _ => named.collect(),
        };
        desired
            .into_iter()
            .filter(|local| local.replica.is_leader() && !local.replica.is_staged())
            .filter_map(|local| EncodedInfo::new(self.stream_info(&local)))
            .collect()
    }

    /// The infos of streams in all clusters that respond.
    async fn gather_everywhere(
        &self,
        federation: &Federation,
        account: &str,
        names: &[String],
    ) -> Vec<EncodedInfo> {
        let (mut local, mut remote) = (Vec::new(), BTreeMap::<String, Vec<String>>::new());
        for name in names {
            let is_here = self.meta.read(|meta| {
                meta.stream(account, name)
                    .is_some_and(|it| !it.is_arriving())
            });
            match federation.owner(account, name).filter(|_| !is_here) {
                Some(owner) => remote.entry(owner).or_default().push(name.clone()),
                None => local.push(name.clone()),
            }
        }
        remote.retain(|owner, _| federation.is_reachable(owner));
        let ask = async |(owner, names): (String, Vec<String>)| {
            let account = account.to_owned();
            federation
                .call(&owner, wire::Infos { account, names })
                .await
        };
        let here = async {
            match local.is_empty() {
                true => Vec::new(),
                false => self.gather_infos(account, &local).await,
            }
        };
        let elsewhere = join_all(remote.into_iter().map(ask));
        let (mut infos, theirs) = futures::future::join(here, elsewhere).await;
        infos.extend(theirs.into_iter().flatten().flatten());
        infos
    }

    /// The infos of streams led anywhere in the cluster, in the order of their names.
    pub(crate) async fn gather_infos(&self, account: &str, names: &[String]) -> Vec<EncodedInfo> {
        let mut infos = self.local_stream_infos(account, names);
        let query = rpc::StreamInfos {
            account: account.to_owned(),
            names: names.to_vec(),
        };
        let others = self.servers.online_members().into_iter();
        let calls = others.map(|node| rpc::call(&*self.env.peers, node, &query, GATHER_TIMEOUT));
        infos.extend(join_all(calls).await.into_iter().flatten().flatten());
        infos.sort_by(|a, b| a.name().cmp(b.name()));
        infos.dedup_by(|a, b| a.name() == b.name());
        infos
    }

    /// The info of a stream, on whichever server it is led.
    pub(crate) async fn gathered_info(&self, account: &str, name: &str, verb: Verb) -> Outcome {
        let infos = self.gather_infos(account, &[name.to_owned()]).await;
        match infos.first() {
            Some(info) => Outcome::respond(verb, &info.to_value()),
            None => ApiError::CLUSTER_NOT_AVAIL.into(),
        }
    }
}

pub(crate) async fn purge(meta: &MetaGroup, replica: &Replica, job: &Job) -> Handled {
    let mut purge = job.read_if_any::<PurgeRequest>()?.command()?;
    mqtt_sessions::check_removal(replica, &purge.filter)?;
    let (account, stream) = replica.key();
    if !is_purge_of_one_entry(&stream, &purge) {
        policies::check_allowed(meta, &account, &stream, None, keys::DENY_PURGE)?;
    }
    let end_seq = replica.read(|machine| machine.store().last_seq()) + 1;
    let mut total = 0;
    while let Some(step) = next_step(replica, &purge) {
        // Only the last command counts as the request's execution, so that the next leader may finish the purge.
        let decision = match replica.submit(None, Action::Purge(step)).await {
            Ok(outcome) => outcome.await,
            Err(decision) => decision,
        };
        if let Answer::Purged { purged } = decision?? {
            total += purged;
        }
        if purge.upto_seq == 0 && purge.keep == 0 {
            // What is published meanwhile stays.
            purge.upto_seq = end_seq;
        }
    }
    let Answer::Purged { purged } = replica.execute(job.id(), Action::Purge(purge)).await?? else {
        return Ok(Outcome::Silent);
    };
    let response = PurgeResponse {
        success: true,
        purged: total + purged,
    };
    Ok(Outcome::respond(Verb::StreamPurge, &response))
}

fn next_step(replica: &Replica, purge: &Purge) -> Option<Purge> {
    let is_long = replica.read(|machine| {
        let store = machine.store();
        let is_one_subject = !purge.filter.is_empty() && subject::is_literal(&purge.filter);
        let messages = match is_one_subject {
            true => store.subject_count(&purge.filter),
            false => store.state().messages,
        };
        messages > PURGE_STEP_MESSAGES
    });
    let find = || replica.query(|machine| machine.purge_step(purge, PURGE_STEP_MESSAGES));
    is_long.then(|| replicas::blocking::run(true, find))?
}

/// The sorted names of the matching streams in all clusters. For an unreachable cluster, the last known names are used.
async fn names_matching(
    meta: &MetaGroup,
    federation: &Federation,
    account: &str,
    filter: &str,
) -> Vec<String> {
    federation.sync_all().await;
    let matches = |subjects: &[String]| {
        let overlaps = |s: &String| subject::overlaps(s.as_bytes(), filter.as_bytes());
        filter.is_empty() || subjects.iter().any(overlaps)
    };
    meta.read(|meta| {
        let streams = meta.streams();
        let local = match filter {
            "" => streams
                .of(account)
                .filter(|it| !it.is_staged())
                .map(|it| &it.config.name)
                .collect(),
            _ => streams.overlapping(account, filter),
        };
        let remote = meta.directory().of(account);
        let remote = remote.filter(|(_, _, entry)| entry.exists() && matches(&entry.subjects));
        let names = local.into_iter().chain(remote.map(|(_, name, _)| name));
        BTreeSet::from_iter(names).into_iter().cloned().collect()
    })
}

#[cfg(test)]
mod tests {
    use consensus::{Machine, Role};
    use serde_json::Value;

    use super::*;
    use crate::testing;

    #[tokio::test]
    async fn a_stream_of_a_newer_server_is_listed_as_offline_with_the_reason() {
        let (engine, _start) = testing::lone_server();
        engine.meta().apply(1, testing::add_newer_stream("S"));
        engine.meta().role(Role::Leader { term: 1 });
        let job = testing::job("STREAM.LIST");
        let Ok(Outcome::Response(response)) =
            engine.api.infos.list(&engine.api.federation, &job).await
        else {
            panic!("no response");
        };
        let response: Value = serde_json::from_slice(&response).expect("it is JSON");
        assert_eq!(response["missing"][0], "S");
        let reason = response["offline"]["S"].as_str();
        assert!(reason.is_some_and(|reason| reason.starts_with("unsupported - ")));
    }
}
