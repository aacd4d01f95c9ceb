//! A follower's machine decides about the entries that were committed without it.

use std::sync::Arc;

use consensus::Deferral;

use crate::harness::{Cluster, GROUP, node, until};

/// A cluster, its leader, and a follower that responds so to the 200 entries that it has missed.
async fn with_missed_entries(deferral: Deferral) -> (Cluster, u64, u64) {
    let mut cluster = Cluster::start(3, 5).await;
    let leader = cluster.leader().await;
    cluster.commit(leader, 10).await;
    cluster.agree().await;
    let behind = (1..=3).find(|id| *id != leader).expect("a follower");
    cluster.network.isolate(node(behind));
    cluster.commit(leader, 200).await;
    let ledger = cluster.server(behind).ledger();
    ledger.state().deferral = Some(deferral);
    ledger.state().catch_ups = 0;
    cluster.network.heal();
    until("the machine is asked", || ledger.state().catch_ups > 0).await;
    (cluster, leader, behind)
}

#[tokio::test(start_paused = true)]
async fn missed_entries_are_stored_only_once_they_are_admitted() {
    let (mut cluster, leader, behind) = with_missed_entries(Deferral::Busy).await;
    let ledger = cluster.server(behind).ledger();
    cluster.sends(100).await;
    assert!(cluster.server(behind).wal().log(GROUP).next_index() < 100);
    let requests = cluster.server(leader).consensus().take_snapshot_requests();
    assert!(requests.is_empty());

    ledger.state().deferral = None;
    cluster.agree().await;
    let is_released = || Arc::strong_count(&ledger.state().reservations) == 1;
    until("the reservations are released", is_released).await;
    assert_eq!(ledger.state().catch_ups, 1);
    assert_eq!(ledger.state().installed, 0);
}

#[tokio::test(start_paused = true)]
async fn a_follower_gets_a_snapshot_on_request_and_pins_no_log_while_it_refuses_that() {
    let (mut cluster, leader, behind) = with_missed_entries(Deferral::NeedsSnapshot).await;
    let ledger = cluster.server(behind).ledger();
    ledger.state().refuses_snapshots = true;
    let consensus = cluster.server(leader).consensus().clone();
    let is_requested = || consensus.take_snapshot_requests().contains(&GROUP);
    until("a snapshot is requested", is_requested).await;

    let group = cluster.server(leader).group().clone();
    let log = cluster.server(leader).wal().log(GROUP);
    for first_index in [200, 400] {
        group.checkpoint().await.expect("a checkpoint");
        until("the log is purged", || log.first_index() > first_index).await;
        cluster.commit(leader, 200).await;
        let received = ledger.state().received;
        until("a snapshot is refused", || {
            ledger.state().received > received
        })
        .await;
    }
    let began = tokio::time::Instant::now();
    let attempts = ledger.state().received + 8;
    until("it has refused more", || {
        ledger.state().received >= attempts
    })
    .await;
    // The clock is simulated. Without the receiver's pauses, an attempt follows within 400 ms.
    assert!(began.elapsed().as_secs() >= 6);
    assert_eq!(ledger.len(), 10);

    ledger.state().refuses_snapshots = false;
    cluster.agree().await;
    assert_eq!(ledger.state().installed, 1);
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_that_needs_the_follower_does_not_bypass_its_machine() {
    let (mut cluster, leader, behind) = with_missed_entries(Deferral::NeedsSnapshot).await;
    let other = (1..=3).find(|id| ![leader, behind].contains(id));
    let other = other.expect("a follower");
    let has_applied = || cluster.server(other).ledger().len() == 210;
    until("the other follower has applied all", has_applied).await;
    cluster.crash(leader).await;
    let consensus = cluster.server(other).consensus().clone();
    let is_requested = || consensus.take_snapshot_requests().contains(&GROUP);
    until("the new leader is asked for a snapshot", is_requested).await;
    assert!(cluster.server(behind).wal().log(GROUP).next_index() < 100);

    let group = cluster.server(other).group().clone();
    group.checkpoint().await.expect("a checkpoint");
    assert_eq!(cluster.leader().await, other);
    cluster.commit(other, 1).await;
    cluster.agree().await;
    assert_eq!(cluster.server(behind).ledger().state().installed, 1);
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_only_successor_lacks_entries_leads_again() {
    let (mut cluster, leader, behind) = with_missed_entries(Deferral::Busy).await;
    let other = (1..=3).find(|id| ![leader, behind].contains(id));
    cluster.crash(other.expect("a follower")).await;
    let group = cluster.server(leader).group().clone();
    let term = group.term();
    group.transfer_leader(Some(node(behind))).await.unwrap_err();
    until("it has campaigned", || group.term() > term).await;
    cluster.server(behind).ledger().state().deferral = None;
    assert_eq!(cluster.leader().await, leader);
    cluster.commit(leader, 1).await;
    cluster.agree().await;
}
