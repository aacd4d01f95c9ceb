//! Groups that only coalesced heartbeats have kept alive.

use std::sync::Arc;
use std::time::Duration;

use consensus::{Blocking, GroupId, Lease, Role, Start};
use tokio::time::{Instant, sleep};

use crate::harness::{Cluster, node, nodes, timing, until};
use crate::ledger::Ledger;

/// Far longer than every lease and election timeout.
const REST: Duration = Duration::from_secs(10);

/// Returns the cluster and its leader.
async fn at_rest(seed: u64) -> (Cluster, u64) {
    let mut cluster = Cluster::start(3, seed).await;
    let leader = cluster.leader().await;
    cluster.commit(leader, 3).await;
    sleep(REST).await;
    (cluster, leader)
}

#[tokio::test(start_paused = true)]
async fn requests_do_not_grow_with_idle_groups() {
    let (cluster, _) = at_rest(1).await;
    let mut groups = Vec::new();
    for group in 100..300 {
        for server in cluster.running() {
            let (start, ledger) = (
                Start::Founding(nodes(&[1, 2, 3])),
                Ledger::open(Arc::default()),
            );
            groups.push(
                server
                    .consensus()
                    .replicated(GroupId(group), start, ledger)
                    .await
                    .unwrap(),
            );
        }
    }
    let leaders = || {
        groups
            .iter()
            .filter(|it| matches!(it.role(), Role::Leader { .. }))
            .count()
    };
    until("all are led", || leaders() == 200).await;
    sleep(REST).await;
    let before = cluster.network.requests();
    sleep(10 * Duration::from_millis(timing(Blocking::Inline).heartbeat_ms)).await;
    // Eight phases in each of six directions.
    assert!((cluster.network.requests() - before) / 10 <= 48);
    assert_eq!(leaders(), 200);
}

#[tokio::test(start_paused = true)]
async fn the_first_writes_are_all_applied_in_order() {
    let (mut cluster, leader) = at_rest(2).await;
    let (group, ledger) = (
        cluster.server(leader).group().clone(),
        cluster.server(leader).ledger(),
    );
    let term = group.term();
    for rest in 0..40 {
        sleep(Duration::from_millis(100 * rest)).await;
        let before = ledger.len();
        let commands: Vec<_> = (0..5).map(|_| cluster.fresh_command()).collect();
        for command in &commands {
            group.propose(command.clone()).unwrap();
            sleep(Duration::from_millis(1)).await;
        }
        until("applied", || ledger.len() == before + commands.len()).await;
        assert!(
            ledger.commands()[before..]
                .iter()
                .map(|it| &it.1)
                .eq(&commands)
        );
    }
    assert_eq!(group.term(), term);
}

#[tokio::test(start_paused = true)]
async fn followers_are_current_but_grant_no_lease() {
    let (cluster, leader) = at_rest(3).await;
    let group = cluster.server(leader).group();
    cluster.acquire_lease(leader).await;
    sleep(REST).await;
    assert!(group.replicas().iter().all(|it| it.current));
    assert_eq!(group.hears_majority(), Some(true));
    assert!(matches!(group.lease(), Lease::Until(end) if end < Instant::now()));
    assert!(group.confirm_leader().await);
    sleep(REST).await;
    cluster.network.isolate(node(leader));
    assert!(!group.confirm_leader().await);
}

#[tokio::test(start_paused = true)]
async fn members_and_leaders_change() {
    let (mut cluster, leader) = at_rest(4).await;
    let (group, next) = (cluster.server(leader).group().clone(), leader % 3 + 1);
    group.change_members(nodes(&[leader, next])).await.unwrap();
    sleep(REST).await;
    assert_eq!(group.transfer_leader(None).await.unwrap(), node(next));
    cluster.leader_among(&[next]).await;
    cluster.commit(next, 3).await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_misses_the_heartbeats_does_not_depose_the_leader() {
    let (mut cluster, leader) = at_rest(5).await;
    let (term, other) = (cluster.server(leader).group().term(), leader % 3 + 1);
    cluster.network.cut_way(node(leader), node(other));
    cluster.network.cut_way(node(other), node(leader));
    sleep(REST).await;
    assert!(cluster.running().all(|it| it.group().term() == term));
    cluster.commit(leader, 3).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_hears_nobody_is_replaced_and_learns_of_it() {
    let (mut cluster, old) = at_rest(6).await;
    let others: Vec<u64> = (1..=3).filter(|id| *id != old).collect();
    for other in &others {
        cluster.network.cut_way(node(*other), node(old));
    }
    let new = cluster.leader_among(&others).await;
    cluster.commit(new, 3).await;
    cluster.network.heal();
    until("it steps down", || !cluster.server(old).leads()).await;
    cluster.agree().await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_stops_on_a_running_server_is_replaced() {
    let (cluster, old) = at_rest(7).await;
    cluster.server(old).group().halt().await;
    let others: Vec<u64> = (1..=3).filter(|id| *id != old).collect();
    let new = cluster.leader_among(&others).await;
    sleep(REST).await;
    for replica in cluster.server(new).group().replicas() {
        assert_eq!(replica.is_responsive, replica.node != node(old));
    }
}

#[tokio::test(start_paused = true)]
async fn a_former_member_that_is_silent_does_not_become_a_voter() {
    let (mut cluster, leader) = at_rest(8).await;
    let (group, former) = (cluster.server(leader).group().clone(), leader % 3 + 1);
    group.change_members(nodes(&[leader])).await.unwrap();
    cluster.crash(former).await;
    let added = group.change_members(nodes(&[leader, former])).await;
    assert!(added.is_err());
    cluster.commit(leader, 3).await;
}

#[tokio::test(start_paused = true)]
async fn a_transfer_reaches_its_target_whichever_follower_learns_of_it_first() {
    for (seed, members) in [(9, 3), (10, 5)] {
        let cluster = Cluster::start(members, seed).await;
        let mut leader = cluster.leader().await;
        cluster.network.worsen(0, 20);
        for round in 0..40 {
            sleep(REST).await;
            let (group, next) = (cluster.server(leader).group(), leader % members + 1);
            let term = group.term();
            let elected = group.transfer_leader(Some(node(next))).await.unwrap();
            assert_eq!(
                (elected, group.term()),
                (node(next), term + 1),
                "round {round}"
            );
            leader = next;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_transfer_that_never_reaches_its_target_ends_in_an_election() {
    let (mut cluster, old) = at_rest(11).await;
    let (group, target) = (cluster.server(old).group().clone(), old % 3 + 1);
    let term = group.term();
    cluster.network.isolate(node(target));
    group.transfer_leader(Some(node(target))).await.ok();
    until("a new term begins", || group.term() > term).await;
    let new = cluster.leader_among(&[old, target % 3 + 1]).await;
    cluster.commit(new, 3).await;
}

/// A restarted follower that misses no entry gets only coalesced heartbeats.
#[tokio::test(start_paused = true)]
async fn a_transfer_reaches_a_follower_that_has_restarted() {
    let pauses = [Duration::ZERO, Duration::from_millis(300), REST];
    for (seed, members) in [(12, 3), (13, 5)] {
        let mut cluster = Cluster::start(members, seed).await;
        let mut leader = cluster.leader().await;
        for round in 0..18 {
            let (crashes, downtime, uptime) =
                (round >= 9, pauses[round / 3 % 3], pauses[round % 3]);
            let next = leader % members + 1;
            cluster.commit(leader, 3).await;
            sleep(REST).await;
            match crashes {
                true => cluster.crash(next).await,
                false => cluster.server_mut(next).stop().await,
            }
            sleep(downtime).await;
            cluster.boot(next).await;
            sleep(uptime).await;
            let group = cluster.server(leader).group();
            let term = group.term();
            let elected = group.transfer_leader(Some(node(next))).await;
            assert_eq!(
                (elected.ok(), group.term()),
                (Some(node(next)), term + 1),
                "{members} members, crash: {crashes}, down for {downtime:?}, up for {uptime:?}"
            );
            leader = cluster.leader_among(&[next]).await;
        }
    }
}

/// A server is reachable before it has opened all its replicas. If that takes too long, the third voter leads instead.
#[tokio::test(start_paused = true)]
async fn a_transfer_waits_for_its_target_to_open_the_replica() {
    let (mut cluster, mut leader) = at_rest(14).await;
    for missed in [0, 50] {
        for delay in [1, 30, 300, 600].map(Duration::from_millis) {
            let next = leader % 3 + 1;
            cluster.server_mut(next).stop().await;
            cluster.commit(leader, missed).await;
            cluster.server_mut(next).boot();
            let group = cluster.server(leader).group().clone();
            let (term, begun) = (group.term(), Instant::now());
            let (elected, ()) = tokio::join!(group.transfer_leader(Some(node(next))), async {
                sleep(delay).await;
                cluster.found(next).await;
            });
            let timeout = Duration::from_millis(timing(Blocking::Inline).election_min_ms);
            let third = next % 3 + 1;
            // The target has half the timeout to open the replica and to catch up.
            let expected = match delay {
                _ if delay < timeout / 4 => vec![next],
                _ if delay < timeout / 2 => vec![next, third],
                _ => vec![third],
            };
            let elected = elected.expect("a leader is elected").0;
            assert!(
                expected.contains(&elected) && group.term() == term + 1,
                "missed {missed} entries, opened after {delay:?}: {elected} leads"
            );
            // Without the transfer, the target may win too, but only after an election timeout.
            assert!(begun.elapsed() < delay + timeout, "{missed}, {delay:?}");
            leader = cluster.leader_among(&[elected]).await;
            cluster.commit(leader, 3).await;
            sleep(REST).await;
        }
    }
}
