//! Brings a store that was rolled back up to date, in place.
//!
//! Its replicas stay muted until each has a [`Floor`]: from the logs of all other holders, or from a leader that has
//! committed without it. It then follows like any replica that lags, but helps to elect no log that is older than the
//! floor. So each group continues from its newest log, however many of its stores were rolled back. The meta group
//! comes first, because only a current meta state shows what the store holds.

pub(crate) mod last_copy;
pub(crate) mod repair;
mod rules;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use budget::Backoff;
use consensus::{Floor, GroupId, LogReport, NodeId};
use coordination::meta_group::MetaGroup;
use coordination::{Cluster, Registry, Servers, read_index};
use futures::future::join_all;
use repair::Repairs;
use replicas::env::Env;
use replicas::meta::{Assignment, META_GROUP, StreamKey};
use replicas::peer::rpc;
use replicas::witness::Stage;
use rules::{Logs, Outlook, Placement, Repair};
use tokio::time::{Instant, sleep};

use super::log_reports;
use super::witness::Witness;

/// The pause between two rounds. It grows while nothing changes.
const ROUND_PAUSE: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(1));
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(3);
/// The number of floors that are requested from leaders at a time.
const CONFIRMATIONS_MAX: usize = 64;
/// How long a group's logs must have stood still before it is repaired. The reports of one round are not simultaneous.
const REPAIR_DELAY: Duration = Duration::from_secs(1);

/// The logs of each server that has answered, by group.
struct Survey(BTreeMap<NodeId, BTreeMap<u64, LogReport>>);

impl Survey {
    fn logs(&self, group: u64) -> Logs {
        let of_server =
            |logs: &BTreeMap<u64, LogReport>| logs.get(&group).cloned().unwrap_or_default();
        Logs(
            self.0
                .iter()
                .map(|(node, logs)| (*node, of_server(logs)))
                .collect(),
        )
    }
}

/// The outcome of a round for one stream.
enum Step {
    Done,
    Wait,
    /// Its floor must come from this leader.
    Confirm(NodeId),
    Repair(Repair),
}

pub(crate) struct Rebuild {
    env: Arc<Env>,
    meta: Arc<MetaGroup>,
    servers: Arc<Servers>,
    registry: Arc<Registry>,
    witness: Arc<Witness>,
    /// The groups of the streams that this store may have known, and that have not been settled.
    pending: BTreeSet<u64>,
    /// The groups that seem to need a repair, with their logs and the time at which those were first seen.
    stalled: BTreeMap<u64, (Logs, Instant)>,
}

impl Rebuild {
    pub(crate) fn new(cluster: &Cluster, witness: Arc<Witness>) -> Rebuild {
        Rebuild {
            env: cluster.env.clone(),
            meta: cluster.meta.clone(),
            servers: cluster.servers.clone(),
            registry: cluster.registry.clone(),
            witness,
            pending: BTreeSet::new(),
            stalled: BTreeMap::new(),
        }
    }

    /// Returns once the store serves, which it may do without a rebuild.
    pub(crate) async fn run(mut self) {
        if !self.catch_up_with_meta_group().await {
            return;
        }
        let known = self.meta.read(|meta| {
            self.pending = meta.streams().iter().map(|it| it.group).collect();
            meta.stream_groups()
        });
        self.env.consensus.gate().release_from(GroupId(known.end));
        self.witness.set_remaining(self.pending.len(), Vec::new());
        self.report_sole_replicas();
        let mut idle_rounds = 0;
        while !self.pending.is_empty() {
            let before = self.pending.len();
            self.round().await;
            idle_rounds = if self.pending.len() < before {
                0
            } else {
                idle_rounds + 1
            };
            if !self.pending.is_empty() {
                sleep(ROUND_PAUSE.delay(idle_rounds)).await;
            }
        }
        while self.has_replica_of_deleted_stream() {
            sleep(ROUND_PAUSE.delay(0)).await;
        }
        self.env.consensus.gate().release_from(GroupId(0));
        self.witness.finish_rebuild();
        tracing::warn!("this store has caught up after its rollback");
    }

    /// Such a replica is only known as a [last copy](last_copy) while it is muted.
    fn has_replica_of_deleted_stream(&self) -> bool {
        let existing = self.meta.streams(|_| true);
        let existing = BTreeSet::from_iter(existing.iter().map(|it| it.group));
        let gate = self.env.consensus.gate();
        let mut open = self.registry.all().into_iter().map(|it| it.replica.id());
        open.any(|group| !existing.contains(&group) && gate.is_muted(GroupId(group)))
    }

    /// False if the store has entered its cluster without a rollback.
    async fn catch_up_with_meta_group(&self) -> bool {
        loop {
            match self.witness.stage() {
                Stage::Serving => return false,
                Stage::Starting => {}
                Stage::RolledBack => {
                    if let Some(floor) = self.meta_floor(true).await
                        && self.witness.begin_rebuild()
                    {
                        self.release(META_GROUP.0, floor);
                    }
                }
                Stage::Rebuilding if read_index::catch_up(&self.servers).await => return true,
                Stage::Rebuilding => {
                    if let Some(floor) = self.meta_floor(false).await {
                        self.release(META_GROUP.0, floor);
                    }
                }
            }
            sleep(ROUND_PAUSE.delay(0)).await;
        }
    }

    async fn meta_floor(&self, is_muted: bool) -> Option<Floor> {
        let logs = self
            .survey(META_GROUP.0..META_GROUP.0 + 1)
            .await
            .logs(META_GROUP.0);
        let floor = self.witness.inspect(|inquiry, assessment| {
            let is_lost =
                |node| inquiry.is_lost(node, &self.servers.server_name(node), &assessment.agreeing);
            let floor = logs.meta_floor(self.env.node(), is_lost);
            floor.filter(|_| !inquiry.awaits_strangers())
        });
        match (floor, logs.leader()) {
            (None, Some(leader)) if is_muted => self.confirm_floor(leader, META_GROUP.0).await,
            _ => floor,
        }
    }

    /// Releases a replica. A floor is only ever lowered: the log that it came from may have been lost since.
    fn release(&self, group: u64, floor: Floor) {
        let gate = self.env.consensus.gate();
        let known = gate.floor(GroupId(group)).unwrap_or(floor);
        let end = known.end.min(floor.end);
        gate.release_with(GroupId(group), Floor { end, ..known });
    }

    async fn confirm_floor(&self, leader: NodeId, group: u64) -> Option<Floor> {
        let request = rpc::ConfirmFloor { group };
        rpc::call(&*self.env.peers, leader, &request, CONFIRM_TIMEOUT).await?
    }

    async fn survey(&self, groups: Range<u64>) -> Survey {
        let mut nodes = self
            .witness
            .inspect(|inquiry, it| &it.agreeing & &inquiry.online);
        nodes.insert(self.env.node());
        let fetch = async |node| {
            let reports = log_reports::fetch(&self.env, node, groups.clone()).await?;
            Some((node, BTreeMap::from_iter(reports)))
        };
        Survey(
            join_all(nodes.into_iter().map(fetch))
                .await
                .into_iter()
                .flatten()
                .collect(),
        )
    }

    /// Logs the streams that no other server can bring up to date.
    fn report_sole_replicas(&self) {
        let here = self.env.node();
        for stream in self
            .meta
            .streams(|it| it.holders().all(|node| node == here))
        {
            tracing::error!(
                account = stream.account,
                stream = stream.config.name,
                "the stream's only replica continues from the state that this store was rolled back to; \
                 any later messages are lost, and their sequences are used again"
            );
        }
    }

    async fn round(&mut self) {
        let (Some(first), Some(last)) = (self.pending.first(), self.pending.last()) else {
            return;
        };
        let groups = *first..*last + 1;
        if !read_index::catch_up(&self.servers).await {
            return;
        }
        let streams = self.meta.streams(|it| self.pending.contains(&it.group));
        let survey = self.survey(groups).await;
        let members = self
            .meta
            .read(|meta| BTreeSet::from_iter(meta.servers().keys().copied()));
        // A member that is online may have the newest log of a stream that has left it.
        let mut silent = members.iter().filter(|node| !survey.0.contains_key(node));
        let is_survey_complete = silent.clone().next().is_none();
        let is_expected = |node: &NodeId| self.witness.inspect(|it, _| it.online.contains(node));
        if silent.any(is_expected) {
            return;
        }
        self.pending.clear();
        let mut awaited = BTreeSet::new();
        let mut unconfirmed = Vec::new();
        for stream in streams {
            let logs = survey.logs(stream.group);
            let placement = Placement {
                holders: stream.holders().filter(|it| members.contains(it)).collect(),
                has_lost_holder: stream.holders().any(|it| !members.contains(&it)),
                is_survey_complete,
            };
            awaited.extend(logs.silent(&placement, self.env.node()));
            match self.step(&stream, &placement, &logs) {
                Step::Done => continue,
                Step::Wait => {}
                Step::Confirm(leader) => unconfirmed.push((leader, stream.group)),
                Step::Repair(repair) => self.repair(stream.key(), stream.group, logs, repair).await,
            }
            self.pending.insert(stream.group);
        }
        self.confirm_floors(&unconfirmed).await;
        awaited.retain(|node| !survey.0.contains_key(node));
        self.witness
            .set_remaining(self.pending.len(), self.servers.names(awaited));
    }

    fn step(&self, stream: &Assignment, placement: &Placement, logs: &Logs) -> Step {
        let here = self.env.node();
        let group = stream.group_id();
        let is_done = if stream.is_held_by(here) && stream.unsupported().is_none() {
            if let Some(floor) = logs.stream_floor(placement, here) {
                self.release(group.0, floor);
            }
            let Some(floor) = self.env.consensus.gate().floor(group) else {
                return logs.leader().map_or(Step::Wait, Step::Confirm);
            };
            logs.end(here) >= floor.end
        } else if logs.is_dispensable(placement, here) {
            self.leave(stream, logs);
            return Step::Done;
        } else {
            false
        };
        match logs.outlook(placement) {
            Outlook::Sound if is_done => Step::Done,
            Outlook::Sound | Outlook::Unknown => Step::Wait,
            Outlook::Needs(repair) => Step::Repair(repair),
        }
    }

    /// Replaces the tombstone that the rollback may have taken. The stream may move back here one day.
    fn leave(&self, stream: &Assignment, logs: &Logs) {
        let here = self.env.node();
        // Founders are listed until the first move has ended.
        let was_never_here = !stream.founders.is_empty() && !stream.founders.contains(&here);
        self.release(stream.group, logs.maximum());
        if was_never_here && logs.end(here).is_none() {
            return;
        }
        // This fails only if the WAL has, and then the server stops.
        self.env
            .consensus
            .keep_floor(stream.group_id(), logs.maximum())
            .ok();
    }

    async fn confirm_floors(&self, groups: &[(NodeId, u64)]) {
        let confirm = async |(leader, group): (NodeId, u64)| {
            if let Some(floor) = self.confirm_floor(leader, group).await {
                self.release(group, floor);
            }
        };
        for groups in groups.chunks(CONFIRMATIONS_MAX) {
            join_all(groups.iter().copied().map(confirm)).await;
        }
    }

    async fn repair(&mut self, key: StreamKey, group: u64, logs: Logs, repair: Repair) {
        let seen = self
            .stalled
            .remove(&group)
            .filter(|(seen, _)| *seen == logs);
        let since = seen.map_or_else(Instant::now, |(_, since)| since);
        if since.elapsed() < REPAIR_DELAY {
            self.stalled.insert(group, (logs, since));
            return;
        }
        let repairs = Repairs {
            env: &self.env,
            meta: &self.meta,
            servers: &self.servers,
            registry: &self.registry,
        };
        repairs.request(key, group, repair).await;
    }
}
