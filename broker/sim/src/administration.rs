//! Administration under faults: streams are updated, scaled, moved and restored, and brokers are replaced, evacuated and removed.
//!
//! An [`Administrator`] sends the requests and records in a ledger which were acknowledged. Once the faults have ended, every
//! stream must serve again, all brokers must converge on the acknowledged state, and the health reports must tell whether they have.

mod convergence;
mod health;
mod ledger;
mod monitor;
mod operations;
mod ordering;
mod recovery;
mod schedule;
pub mod steps;
mod stores;
mod traffic;

use tokio::task::JoinSet;

use self::ledger::Ledger;
pub use self::operations::{Change, Operation};
use crate::backup::Backup;
use crate::broker::World;
use crate::client::Client;
use crate::cluster::Cluster;
use crate::plan::Plan;
use crate::report::Report;
use crate::scenario;
use crate::workload::ordering::Ordering;

pub struct Administrator {
    world: World,
    seed: u64,
    max_ha_assets: usize,
    is_super_cluster: bool,
    ledger: Ledger,
    backup: Option<Backup>,
    orderings: Vec<Ordering>,
    /// Clients created so far; each request has its own.
    clients: u64,
    monitor: JoinSet<()>,
}

impl Administrator {
    /// Starts the brokers and waits until they are ready.
    pub async fn start(cluster: &mut Cluster, plan: &Plan) -> Self {
        for node in cluster.nodes() {
            cluster.start(node);
        }
        scenario::until_ready(cluster).await;
        let mut administrator = Administrator {
            world: cluster.world.clone(),
            seed: plan.seed,
            max_ha_assets: plan.max_ha_assets,
            is_super_cluster: plan.clusters > 1,
            ledger: Ledger::default(),
            backup: None,
            orderings: Vec::new(),
            clients: 0,
            monitor: JoinSet::new(),
        };
        let (ledger, world) = (administrator.ledger.clone(), cluster.world.clone());
        (administrator.monitor).spawn(monitor::run(cluster.engines(), ledger, world));
        administrator
    }

    fn client(&mut self) -> Client {
        self.clients += 1;
        let name = format!("admin-{}", self.clients);
        Client::new(self.world.bus.clone(), &name, self.seed)
    }
}

pub(crate) async fn play(plan: &Plan) -> Report {
    let mut cluster = Cluster::new(plan);
    let mut administrator = Administrator::start(&mut cluster, plan).await;
    schedule::run(&mut administrator, &mut cluster, plan).await;
    let mut violations = administrator.heal_and_check(&mut cluster).await;
    let has_converged = violations.is_empty();
    violations.extend(
        administrator
            .check_orderings(&mut cluster, has_converged)
            .await,
    );
    violations.extend(crate::invariants::false_alarms(plan, &cluster));
    let trace = &cluster.world.trace;
    Report {
        seed: plan.seed,
        trace_hash: trace.hash(),
        events: trace.events(),
        acked: administrator.ledger.lock().acknowledged_messages(),
        counts: trace.counts(),
        violations,
        lines: trace.lines(),
        ..Report::default()
    }
}
