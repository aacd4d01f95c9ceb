//! Snapshots for replicas that need entries which nobody has any more.

use std::time::Duration;

use consensus::{Start, Timing};
use tokio::time::Instant;

use crate::harness::{Cluster, GROUP, node, nodes, until};

/// A cluster, its leader, and a replica that is down while the others drop what it would need.
async fn with_a_replica_far_behind(seed: u64) -> (Cluster, u64, u64) {
    let mut cluster = Cluster::start(3, seed).await;
    let leader = cluster.leader().await;
    cluster.commit(leader, 10).await;
    let behind = (1..=3).find(|id| *id != leader).expect("a follower");
    cluster.crash(behind).await;
    cluster.commit(leader, 200).await;
    purge_without(&cluster, leader, behind).await;
    (cluster, leader, behind)
}

/// Waits until the leader has given `behind` up, then purges the logs of the others.
async fn purge_without(cluster: &Cluster, leader: u64, behind: u64) {
    let out_of_touch = Duration::from_secs(2).as_nanos() as u64;
    let group = cluster.server(leader).group().clone();
    let lost = || {
        let replicas = group.replicas();
        let status = replicas.iter().find(|replica| replica.node == node(behind));
        status.is_some_and(|status| status.last_seen_ns.is_some_and(|seen| seen > out_of_touch))
    };
    until("the leader lost touch", lost).await;
    for id in (1..=3).filter(|id| *id != behind) {
        let group = cluster.server(id).group().clone();
        until("a checkpoint covers all", || group.commit_lag() == 0).await;
        group.checkpoint().await.expect("a checkpoint");
        let log = cluster.server(id).wal().log(GROUP);
        until("the log was purged", || log.first_index() > 100).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_is_not_installed_over_a_log_that_has_its_entries() {
    let mut cluster = Cluster::start(3, 11).await;
    let leader = cluster.leader().await;
    cluster.commit(leader, 10).await;
    cluster.agree().await;
    let behind = (1..=3).find(|id| *id != leader).expect("a follower");
    // Both followers store the entries, but the leader hears of neither, so none is committed.
    for id in (1..=3).filter(|id| *id != leader) {
        cluster.network.cut_way(node(id), node(leader));
    }
    let log = cluster.server(behind).wal().log(GROUP);
    let end = log.next_index() + 200;
    for _ in 0..200 {
        let command = cluster.fresh_command();
        cluster.server(leader).group().propose(command).unwrap();
    }
    until("the follower has the entries", || log.next_index() == end).await;
    cluster.network.heal();
    cluster.network.isolate(node(behind));
    purge_without(&cluster, leader, behind).await;
    assert_eq!(cluster.server(behind).ledger().commands().len(), 10);
    cluster.network.lose_entries(true);
    cluster.network.heal();
    let ledger = cluster.server(behind).ledger();
    until("a snapshot arrives", || ledger.state().received == 1).await;
    cluster.agree().await;
    assert_eq!(ledger.commands().len(), 210);
    let state = ledger.state();
    assert_eq!((state.received, state.installed), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_fell_far_behind_gets_a_snapshot() {
    let (mut cluster, leader, behind) = with_a_replica_far_behind(7).await;
    cluster.boot(behind).await;
    cluster.commit(leader, 10).await;
    cluster.agree().await;
    assert_eq!(cluster.server(behind).ledger().state().installed, 1);
    // The snapshot is durable: after a restart it is not needed again.
    cluster.crash(behind).await;
    cluster.boot(behind).await;
    cluster.commit(leader, 10).await;
    cluster.agree().await;
    assert_eq!(cluster.server(behind).ledger().state().installed, 0);
}

/// Nobody waits out the whole time that an installation may take, and the snapshot is not sent again.
#[tokio::test(start_paused = true)]
async fn an_answer_about_an_installed_snapshot_that_gets_lost_is_asked_for_again() {
    let (mut cluster, leader, behind) = with_a_replica_far_behind(8).await;
    cluster.network.lose_answers_to_last_parts(2);
    cluster.boot(behind).await;
    let installed = || cluster.server(behind).ledger().state().installed == 1;
    until("the snapshot is installed", installed).await;
    let before = Instant::now();
    cluster.commit(leader, 10).await;
    cluster.agree().await;
    let chunk_timeout = Duration::from_millis(Timing::default().snapshot_chunk_timeout_ms);
    let (elapsed, tries) = (before.elapsed(), 2);
    let expected = tries * chunk_timeout..(tries + 1) * chunk_timeout;
    assert!(expected.contains(&elapsed), "{elapsed:?}");
    assert_eq!(cluster.server(behind).ledger().state().installed, 1);
}

/// The sender gives up in the end. What it sends then must not get in the way of what is being installed.
#[tokio::test(start_paused = true)]
async fn a_snapshot_that_installs_slowly_is_not_begun_again() {
    let (mut cluster, leader, behind) = with_a_replica_far_behind(9).await;
    let server = cluster.server_mut(behind);
    server.boot();
    server.ledger().state().is_full = true;
    server.open(Start::Founding(nodes(&[1, 2, 3]))).await;
    let ledger = cluster.server(behind).ledger();
    until("a snapshot arrives", || ledger.state().received == 1).await;
    let install_timeout = Duration::from_millis(Timing::default().snapshot_install_timeout_ms);
    tokio::time::sleep(install_timeout * 2).await;
    assert_eq!(ledger.state().received, 1);
    ledger.state().is_full = false;
    cluster.commit(leader, 10).await;
    cluster.agree().await;
}
