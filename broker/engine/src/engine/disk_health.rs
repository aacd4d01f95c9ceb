//! Checks this server's disk, tells the peers of a fault, and replaces the leaders whose disks have one.
//!
//! The peers do the replacing, as for a dead server, because a hung one cannot be relied on to hand anything over.

use std::sync::Arc;
use std::time::Duration;

use storage::fs::OpenMode;
use tokio::time::{Instant, sleep};

use crate::blocking;
use crate::disk::{Diagnosis, DiskFault, DiskProblem, PROBE_INTERVAL, is_working};
use crate::env::Env;
use crate::peer::rpc;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);
/// In the store's directory. Its content means nothing.
const PROBE_FILE: &str = "disk-probe";

pub(super) async fn run(env: Arc<Env>) {
    futures::join!(check(&env), probe(&env));
}

async fn check(env: &Env) {
    let mut diagnosis = Diagnosis::default();
    loop {
        let symptoms = env.disk.watch.symptoms();
        let problem = diagnosis.update(Instant::now(), &symptoms, env.wal.is_full());
        let fault = problem.as_ref().map(|it| it.fault);
        announce(env, problem);
        let (faulty, expired) = env.disk.faulty_peers();
        for peer in expired {
            env.consensus.set_disk_fault(peer, None);
        }
        // A full disk is still better than a hung one.
        if fault.is_none_or(|it| it == DiskFault::Full) && is_working(&symptoms) {
            for peer in faulty {
                env.consensus.replace_faulty_leader(peer);
            }
        }
        sleep(CHECK_INTERVAL).await;
    }
}

fn announce(env: &Env, problem: Option<DiskProblem>) {
    let fault = problem.as_ref().map(|it| it.fault);
    let former = env.disk.set_problem(problem.clone()).map(|it| it.fault);
    if fault != former {
        env.consensus.set_disk_fault(env.node(), fault);
        match problem {
            Some(problem) => {
                tracing::error!(%problem, "disk fault; this server leads only what no other can")
            }
            None => tracing::info!("the disk works again"),
        }
    }
    if fault.or(former).is_some() {
        // A server of an earlier release refuses the report.
        let report = rpc::ReportDisk { fault };
        for peer in env.peers.online() {
            tokio::spawn(rpc::call(&*env.peers, peer, &report, REPORT_TIMEOUT));
        }
    }
}

/// Gives an idle disk something to do. A standalone server has no leadership to lose, so it only probes for a recovery.
async fn probe(env: &Env) {
    loop {
        let synced = env.disk.watch.symptoms().synced;
        let left = synced.and_then(|(age, _)| PROBE_INTERVAL.checked_sub(age));
        let left = left.filter(|left| !left.is_zero());
        if left.is_none() && (env.is_clustered() || env.disk.problem().is_some()) {
            let (fs, path) = (env.fs.clone(), env.options.store_dir.join(PROBE_FILE));
            let write = move || {
                let file = fs.open(&path, OpenMode::Write)?;
                file.write_all_at(&[0], 0)?;
                file.sync_data()
            };
            // The watch records the outcome.
            blocking::spawn(write).await.ok();
        }
        sleep(left.unwrap_or(PROBE_INTERVAL)).await;
    }
}
