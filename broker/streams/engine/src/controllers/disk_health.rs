//! Checks this server's disk, tells the peers of a fault, and replaces the leaders whose disks have one.
//!
//! The peers start the elections, as they do for a dead server, because a server with a hung disk may be unable to
//! transfer its leaderships.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use replicas::blocking;
use replicas::disk::{
    Delays, Diagnosis, DiskFault, DiskProblem, HUNG_AFTER, PROBE_INTERVAL, is_working,
};
use replicas::env::{Env, StorageEnv};
use replicas::peer::rpc;
use storage::fs::{OpenMode, Space};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);
const COMPARE_INTERVAL: Duration = Duration::from_secs(1);
/// A disk counts as slow for this long after it was last found to be, because it has less to do once it leads nothing.
const SLOW_HOLD: Duration = Duration::from_secs(60);
/// The file in the store directory that the probe writes. Its content is irrelevant.
const PROBE_FILE: &str = "disk-probe";

pub(crate) async fn run(env: Arc<StorageEnv>) {
    let is_slow = AtomicBool::new(false);
    futures::join!(
        check(&env, &is_slow),
        compare(&env, &is_slow),
        probe(&env),
        measure_space(&env)
    );
}

/// Compares this disk with those of the peers, while it is mostly waited for.
async fn compare(env: &Env, is_slow: &AtomicBool) {
    let mut slow_until = Instant::now();
    loop {
        sleep(COMPARE_INTERVAL).await;
        let delays = env.disk.delays.lock().clone();
        if delays.is_mostly_waiting() {
            let request = |peer| rpc::call(&*env.peers, peer, &rpc::DiskDelay {}, REPORT_TIMEOUT);
            let calls = Vec::from_iter(env.peers.online().into_iter().map(request));
            let replies = futures::future::join_all(calls).await;
            if delays.is_slower_than(&Vec::from_iter(replies.into_iter().map(Option::flatten))) {
                slow_until = Instant::now() + SLOW_HOLD;
            }
        }
        if env.disk.problem().map(|it| it.fault) == Some(DiskFault::Hung) {
            // A hang is a fault of its own, which must not outlast the disk's recovery.
            slow_until = Instant::now();
        }
        is_slow.store(Instant::now() < slow_until, Ordering::Relaxed);
    }
}

async fn measure_space(env: &StorageEnv) {
    loop {
        let (fs, dir) = (env.fs.clone(), env.options.store_dir.clone());
        let space = blocking::spawn(move || Space::of(&*fs, &dir)).await;
        *env.disk.space.lock() = space;
        sleep(PROBE_INTERVAL).await;
    }
}

async fn check(env: &Env, is_slow: &AtomicBool) {
    let (mut diagnosis, mut reports) = (Diagnosis::default(), JoinSet::new());
    let mut stuck_at = None;
    loop {
        let (now, symptoms) = (Instant::now(), env.disk.watch.symptoms());
        let problem = diagnosis.update(now, &symptoms, env.disk.is_wal_full());
        let problem = problem.or(is_slow.load(Ordering::Relaxed).then_some(DiskProblem::SLOW));
        let fault = problem.as_ref().map(|it| it.fault);
        match fault {
            Some(DiskFault::Hung) => *env.disk.delays.lock() = Delays::default(),
            _ => env.disk.delays.lock().record(&symptoms),
        }
        if record(env, problem) || fault.is_some() {
            while reports.try_join_next().is_some() {}
            let report = rpc::ReportDisk { fault };
            for peer in env.peers.online() {
                reports.spawn(rpc::call(&*env.peers, peer, &report, REPORT_TIMEOUT));
            }
        }
        let (faulty, expired) = env.disk.faulty_peers();
        for peer in expired {
            env.consensus.set_disk_fault(peer, None);
        }
        if may_take_over(&mut stuck_at, fault, now) && is_working(&symptoms) {
            for peer in faulty {
                env.consensus.replace_faulty_leader(peer);
            }
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// Whether this server may replace other leaders. `stuck_at` is when its own disk was last stuck.
fn may_take_over(stuck_at: &mut Option<Instant>, fault: Option<DiskFault>, now: Instant) -> bool {
    // A full disk does not count as stuck, so this server may still take over from a peer with a hung disk.
    if fault.is_some_and(DiskFault::is_stuck) {
        *stuck_at = Some(now);
    }
    // Wait after this disk recovers before replacing other leaders, because disks that stalled together recover a
    // moment apart.
    stuck_at.is_none_or(|at| now - at >= HUNG_AFTER)
}

/// Returns whether the fault has changed.
fn record(env: &Env, problem: Option<DiskProblem>) -> bool {
    let fault = problem.as_ref().map(|it| it.fault);
    let has_changed = env.disk.set_problem(problem.clone()).map(|it| it.fault) != fault;
    if has_changed {
        env.consensus.set_disk_fault(env.node(), fault);
        match problem {
            Some(problem) => {
                tracing::error!(%problem, "disk fault; this server leads only what no other can")
            }
            None => tracing::info!("the disk works again"),
        }
    }
    has_changed
}

/// Writes to an idle disk to test it. A standalone server has no leadership to lose, so it probes only to detect a recovery.
async fn probe(env: &StorageEnv) {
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
            // The disk watch records the outcome.
            blocking::spawn(write).await.ok();
        }
        sleep(left.unwrap_or(PROBE_INTERVAL)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_takes_over_only_some_time_after_its_own_disk_has_recovered() {
        let (mut stuck_at, now) = (None, Instant::now());
        assert!(may_take_over(&mut stuck_at, None, now));
        assert!(!may_take_over(&mut stuck_at, Some(DiskFault::Hung), now));
        assert!(!may_take_over(&mut stuck_at, None, now + HUNG_AFTER / 2));
        assert!(may_take_over(&mut stuck_at, None, now + HUNG_AFTER));
    }
}
