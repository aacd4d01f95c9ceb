//! What must hold once the faults have ended: streams serve, brokers converge, and health reports tell the truth.

use std::collections::BTreeSet;
use std::time::Duration;

use consensus::NodeId;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::convergence::{self, Streams};
use super::ledger::Ledger;
use super::{Administrator, Change, Operation, health, traffic};
use crate::broker::ACCOUNT;
use crate::client::Client;
use crate::cluster::Cluster;
use crate::topology;

/// How soon after the last fault every stream serves.
const SERVING_MAX: Duration = Duration::from_secs(15);
/// How soon after it every operation is complete.
const CONVERGING_MAX: Duration = Duration::from_secs(45);
/// How long the health reports may stay good while the brokers have not converged.
const HEALTH_LAG_MAX: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(250);

impl Administrator {
    /// Ends all faults and waits for the cluster to recover. Returns the violations of the whole run.
    pub async fn heal_and_check(&mut self, cluster: &mut Cluster) -> Vec<String> {
        cluster.heal().await;
        let deadline = Instant::now() + SERVING_MAX;
        let mut probes = JoinSet::new();
        let names: Vec<String> = {
            let records = self.ledger.lock();
            // The others wait for the administrator's fence, and are probed at the end.
            let expected = records.present().filter(|(_, stream)| !stream.lost_quorum);
            expected.map(|(name, _)| name.clone()).collect()
        };
        for name in names {
            probes.spawn(serves_by(
                deadline,
                self.client(),
                self.ledger.clone(),
                name,
            ));
        }
        let mut violations = Vec::new();
        match self.converge(cluster, &mut probes, &mut violations).await {
            Ok(streams) => {
                for name in streams.keys() {
                    let probe = traffic::probe(&mut self.client(), &self.ledger, name).await;
                    let failure = probe.err();
                    violations.extend(
                        failure.map(|it| format!("first request: {name} is healthy, but {it}")),
                    );
                }
            }
            Err(difference) => {
                for line in convergence::describe(cluster) {
                    cluster.world.trace.say(line);
                }
                violations.push(difference);
            }
        }
        violations.splice(0..0, self.ledger.lock().violations.drain(..));
        violations
    }

    async fn converge(
        &mut self,
        cluster: &Cluster,
        probes: &mut JoinSet<Option<String>>,
        violations: &mut Vec<String>,
    ) -> Result<Streams, String> {
        let deadline = Instant::now() + CONVERGING_MAX;
        let (mut truthful_at, mut has_lied) = (Instant::now(), false);
        loop {
            tokio::time::sleep(POLL).await;
            while let Some(probe) = probes.try_join_next() {
                violations.extend(probe.ok().flatten());
            }
            let is_idle = self.ledger.lock().requests_in_flight == 0;
            if is_idle {
                self.unblock(cluster);
            }
            let complaint = health::complaint(cluster).await;
            let structure = convergence::structure(cluster);
            match &structure {
                Err(difference) if complaint.is_none() => {
                    if truthful_at.elapsed() > HEALTH_LAG_MAX
                        && !std::mem::replace(&mut has_lied, true)
                    {
                        violations.push(format!("health: all reports are good, but {difference}"));
                    }
                }
                _ => truthful_at = Instant::now(),
            }
            let converged = structure.and_then(|streams| {
                convergence::contents(cluster, &streams, &self.ledger.lock(), self.max_ha_assets)?;
                Ok(streams)
            });
            let outcome = match (converged, complaint) {
                (Err(difference), _) => Err(format!("convergence: {difference}")),
                (Ok(_), Some(complaint)) => {
                    Err(format!("health: all has converged, but {complaint}"))
                }
                (Ok(streams), None) => Ok(streams),
            };
            if outcome.is_ok() && is_idle && probes.is_empty() || Instant::now() >= deadline {
                return outcome;
            }
        }
    }

    /// Does what only an administrator can: approves a fence, cancels an evacuation that leaves a stream too few brokers, and
    /// scales down a stream whose lost replicas `max_ha_assets` leaves no room for.
    fn unblock(&mut self, cluster: &Cluster) {
        for site in cluster.sites() {
            let fence = self.offered_fence(cluster, site);
            for operation in fence
                .into_iter()
                .chain(impossible_evacuation(cluster, site))
                .chain(impossible_replacement(cluster, site))
            {
                self.submit(operation);
            }
        }
    }
}

fn impossible_evacuation(cluster: &Cluster, site: u64) -> Option<Operation> {
    let leader = cluster.brokers[&cluster.meta_leader(site)?].engine()?;
    leader.meta().read(|meta| {
        let node = *meta.evacuating().first()?;
        let is_stuck = meta.streams().of(ACCOUNT).any(|stream| {
            let tags = stream.config.placement.iter().flat_map(|it| &it.tags);
            let mut eligible = cluster.nodes_at(site);
            eligible.retain(|node| !meta.is_evacuating(*node));
            eligible.retain(|node| tags.clone().all(|tag| topology::tags(*node).contains(tag)));
            (eligible.len() as i64) < stream.config.num_replicas
        });
        // Any of the others may have reached `max_ha_assets`.
        let is_limited = leader.env().offer().ceilings.max_replicated_streams > 0;
        (is_stuck || is_limited).then_some(Operation::Evacuate { node, cancel: true })
    })
}

fn impossible_replacement(cluster: &Cluster, site: u64) -> Option<Operation> {
    let leader = cluster.brokers[&cluster.meta_leader(site)?].engine()?;
    let most = leader.env().offer().ceilings.max_replicated_streams;
    let nodes = cluster.nodes_at(site);
    leader.meta().read(|meta| {
        if most == 0
            || !meta
                .servers()
                .keys()
                .eq(nodes.iter().collect::<BTreeSet<_>>())
        {
            return None;
        }
        meta.streams().of(ACCOUNT).find_map(|stream| {
            let tags = stream.config.placement.iter().flat_map(|it| &it.tags);
            let can_hold = |node: &&NodeId| {
                tags.clone().all(|tag| topology::tags(**node).contains(tag))
                    && (stream.replicas.contains(node)
                        || meta.streams().load(**node).replicated < most)
            };
            let possible = nodes.iter().filter(can_hold).count() as i64;
            (1..stream.config.num_replicas)
                .contains(&possible)
                .then(|| Operation::Update {
                    stream: stream.config.name.clone(),
                    change: Change::Scale(possible as u64),
                })
        })
    })
}

/// The violation, if the stream does not serve in time.
async fn serves_by(
    deadline: Instant,
    mut client: Client,
    ledger: Ledger,
    stream: String,
) -> Option<String> {
    let mut failure = String::new();
    let serves = async {
        while let Err(error) = traffic::probe(&mut client, &ledger, &stream).await {
            failure = error;
            tokio::time::sleep(POLL).await;
        }
    };
    tokio::time::timeout_at(deadline, serves).await.err()?;
    Some(format!(
        "liveness: {stream} does not serve {SERVING_MAX:?} after the last fault: {failure}"
    ))
}
