//! Who leads a group on three servers, who knows it, and how others take over.

use std::time::Duration;

use consensus::{Lease, ProposeError, Role};
use tokio::time::Instant;

use crate::harness::{Cluster, command, node, timing, until};

#[tokio::test(start_paused = true)]
async fn a_leader_knows_whether_the_group_goes_on_without_a_replica() {
    let mut cluster = Cluster::start(3, 3).await;
    let leader = cluster.leader().await;
    cluster.commit(leader, 10).await;
    let others: Vec<u64> = (1..=3).filter(|id| *id != leader).collect();
    let holds = |cluster: &Cluster, id: u64| {
        let group = cluster.server(leader).group();
        group.support_without(node(id)).map(|s| s.holds())
    };
    until("all are heard of", || holds(&cluster, leader) == Some(true)).await;
    for id in 1..=3 {
        assert_eq!(holds(&cluster, id), Some(true), "without {id}");
    }
    let follower = cluster.server(others[0]).group();
    assert_eq!(follower.support_without(node(leader)), None);

    cluster.crash(others[0]).await;
    until("one is missed", || {
        holds(&cluster, others[1]) == Some(false)
    })
    .await;
    assert_eq!(holds(&cluster, leader), Some(false));
    assert_eq!(holds(&cluster, others[0]), Some(true), "it is gone already");

    cluster.boot(others[0]).await;
    until("it is back", || holds(&cluster, others[1]) == Some(true)).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_cut_off_knows_that_it_hears_no_majority() {
    let cluster = Cluster::start(3, 4).await;
    let leader = cluster.leader().await;
    let follower = if leader == 1 { 2 } else { 1 };
    let hears = |id: u64| cluster.server(id).group().hears_majority();
    until("it hears the others", || hears(leader) == Some(true)).await;
    assert_eq!(hears(follower), None);
    cluster.network.isolate(node(leader));
    until("it hears nobody", || hears(leader) == Some(false)).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_was_replaced_unknowingly_does_not_confirm_that_it_leads() {
    let mut cluster = Cluster::start(3, 6).await;
    let old = cluster.leader().await;
    cluster.commit(old, 5).await;
    let confirms = async |cluster: &Cluster, id| cluster.server(id).group().confirm_leader().await;
    let others: Vec<u64> = (1..=3).filter(|id| *id != old).collect();
    assert!(confirms(&cluster, old).await);
    assert!(!confirms(&cluster, others[0]).await, "it follows");
    cluster.network.isolate(node(old));
    // They do not wait for the end of the lease.
    for id in &others {
        cluster.server(*id).consensus().take_over_from(node(old));
    }
    let new = cluster.leader_among(&others).await;
    assert!(cluster.server(old).leads(), "it has not heard of that");
    assert!(!confirms(&cluster, old).await);
    assert!(confirms(&cluster, new).await);
}

#[tokio::test(start_paused = true)]
async fn nobody_leads_before_the_lease_of_the_last_leader_has_ended() {
    for seed in 0..10 {
        let mut cluster = Cluster::start(3, seed).await;
        let old = cluster.leader().await;
        cluster.commit(old, 5).await;
        let others: Vec<u64> = (1..=3).filter(|id| *id != old).collect();
        let group = |cluster: &Cluster, id: u64| cluster.server(id).group().clone();
        cluster.acquire_lease(old).await;
        assert_eq!(
            group(&cluster, others[0]).lease(),
            Lease::Over,
            "it follows"
        );
        // Half of the time they can still hear it, and take it for dead.
        if seed % 2 == 0 {
            cluster.network.isolate(node(old));
        }
        for id in &others {
            cluster.server(*id).consensus().take_over_from(node(old));
        }
        until("another one leads", || {
            let leads = |id: &u64| cluster.server(*id).leads();
            let is_replaced = others.iter().any(leads);
            assert!(
                !is_replaced || !group(&cluster, old).lease().holds(),
                "seed {seed}"
            );
            is_replaced
        })
        .await;
        let new = cluster.leader_among(&others).await;
        cluster.acquire_lease(new).await;
        cluster.end().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_stays_when_all_others_are_started_again() {
    let mut cluster = Cluster::start(3, 8).await;
    for leader in 1..=3 {
        let former = cluster.leader().await;
        if former != leader {
            let group = cluster.server(former).group();
            let moved = group.transfer_leader(Some(node(leader))).await;
            moved.expect("leadership moves");
        }
        assert_eq!(cluster.leader().await, leader);
        let term = cluster.server(leader).group().term();
        let others: Vec<u64> = (1..=3).filter(|id| *id != leader).collect();
        for round in 0..10 {
            for id in &others {
                cluster.crash(*id).await;
            }
            // They come back at any moment between two heartbeats, and would soon stand for election.
            tokio::time::sleep(Duration::from_millis(37 * round)).await;
            for id in &others {
                cluster.boot(*id).await;
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
            assert_eq!(cluster.leader().await, leader, "round {round}");
            assert_eq!(cluster.server(leader).group().term(), term);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_restarted_follower_keeps_respecting_its_leaders_lease() {
    let mut cluster = Cluster::start(3, 3).await;
    let leader = cluster.leader().await;
    cluster.commit(leader, 10).await;
    let others: Vec<u64> = (1..=3).filter(|id| *id != leader).collect();
    cluster.crash(others[0]).await;
    cluster.boot(others[0]).await;
    cluster.agree().await;
    let term = cluster.server(leader).group().term();

    cluster.network.cut_way(node(leader), node(others[1]));
    cluster.network.cut_way(node(others[1]), node(leader));
    for _ in 0..300 {
        cluster.commit(leader, 1).await;
        tokio::time::sleep(Duration::from_millis(100)).await;
        assert_eq!(cluster.server(others[1]).group().term(), term);
    }
}

#[tokio::test(start_paused = true)]
async fn after_a_restart_of_all_the_last_leader_leads_again_or_else_another() {
    let mut cluster = Cluster::start(3, 3).await;
    let leader = cluster.leader().await;
    cluster.commit(leader, 10).await;
    let others: Vec<u64> = (1..=3).filter(|id| *id != leader).collect();
    let lease = Duration::from_millis(timing(consensus::Blocking::Inline).election_max_ms);
    for (booted, limit) in [(vec![1, 2, 3], lease), (others, lease * 3 / 2)] {
        for id in 1..=3 {
            cluster.crash(id).await;
        }
        let start = Instant::now();
        for id in &booted {
            cluster.boot(*id).await;
        }
        let next = cluster.leader_among(&booted).await;
        assert_eq!(next == leader, booted.contains(&leader));
        assert!(start.elapsed() < limit, "{:?}", start.elapsed());
        cluster.commit(next, 1).await;
    }
}

#[tokio::test(start_paused = true)]
async fn another_leader_takes_over_within_three_seconds() {
    for seed in 0..10 {
        let mut cluster = Cluster::start(3, seed).await;
        let leader = cluster.leader().await;
        cluster.commit(leader, 10).await;
        let died = Instant::now();
        cluster.crash(leader).await;
        let next = cluster.leader().await;
        cluster.commit(next, 1).await;
        let outage = died.elapsed();
        assert!(outage < Duration::from_secs(3), "seed {seed}: {outage:?}");
        let next_roles = cluster.server(next).ledger().state().roles.clone();
        let (role, applied) = *next_roles.last().expect("a role");
        assert!(matches!(role, Role::Leader { .. }));
        assert!(
            applied >= 10,
            "leader before it applied what was applied before"
        );
        cluster.boot(leader).await;
        cluster.agree().await;
        cluster.end().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_known_to_be_dead_is_replaced_at_once() {
    for seed in 0..10 {
        let mut cluster = Cluster::start(3, seed).await;
        let leader = cluster.leader().await;
        cluster.commit(leader, 10).await;
        let died = Instant::now();
        cluster.crash(leader).await;
        for server in cluster.running() {
            server.consensus().take_over_from(node(leader));
        }
        let next = cluster.leader().await;
        cluster.commit(next, 1).await;
        let outage = died.elapsed();
        let limit = Duration::from_millis(500);
        assert!(outage < limit, "seed {seed}: {outage:?}");
        cluster.boot(leader).await;
        cluster.agree().await;
        cluster.end().await;
    }
}

/// Whoever is first in turn: with fewer entries it would not be elected, and keep the other from it.
#[tokio::test(start_paused = true)]
async fn a_dead_leader_is_replaced_at_once_by_the_one_that_has_its_last_entries() {
    for seed in 0..10 {
        for behind in 0..2 {
            let mut cluster = Cluster::start(3, seed).await;
            let leader = cluster.leader().await;
            cluster.commit(leader, 10).await;
            cluster.agree().await;
            let others: Vec<u64> = (1..=3).filter(|id| *id != leader).collect();
            cluster.network.cut_way(node(leader), node(others[behind]));
            cluster.commit(leader, 3).await;
            let died = Instant::now();
            cluster.crash(leader).await;
            for server in cluster.running() {
                server.consensus().take_over_from(node(leader));
            }
            let next = cluster.leader().await;
            assert_eq!(next, others[1 - behind]);
            let outage = died.elapsed();
            let limit = Duration::from_millis(500);
            assert!(outage < limit, "seed {seed}, {behind}: {outage:?}");
            cluster.agree().await;
            cluster.end().await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_not_dead_loses_nothing_when_it_is_taken_for_dead() {
    let mut cluster = Cluster::start(3, 8).await;
    let leader = cluster.leader().await;
    cluster.commit(leader, 10).await;
    for server in cluster.running().filter(|server| server.id != node(leader)) {
        server.consensus().take_over_from(node(leader));
    }
    let other = |cluster: &Cluster| cluster.running().any(|s| s.leads() && s.id != node(leader));
    until("another leads", || other(&cluster)).await;
    let next = cluster.leader().await;
    cluster.commit(next, 10).await;
    cluster.agree().await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_majority_commits_nothing() {
    let mut cluster = Cluster::start(3, 5).await;
    let old = cluster.leader().await;
    cluster.commit(old, 5).await;
    cluster.network.isolate(node(old));
    let lost = command(999);
    cluster
        .server(old)
        .group()
        .propose(lost.clone())
        .expect("it does not know yet");
    let others: Vec<u64> = (1..=3).filter(|id| *id != old).collect();
    let new = cluster.leader_among(&others).await;
    cluster.commit(new, 5).await;
    assert!(!cluster.server(old).ledger().has(&lost));
    cluster.network.heal();
    cluster.agree().await;
    assert!(
        !cluster.server(old).ledger().has(&lost),
        "overwritten by the new leader"
    );
    assert!(!cluster.server(old).leads());
}

/// A leader that hears nobody has commands refused, and may be heard again by the same followers.
#[tokio::test(start_paused = true)]
async fn what_follows_a_refused_command_is_refused_or_of_another_leadership() {
    let mut kept = 0;
    for seed in 20..40 {
        let mut cluster = Cluster::start(3, seed).await;
        let leader = cluster.leader().await;
        cluster.commit(leader, 5).await;
        let ledger = cluster.server(leader).ledger();
        for id in 1..=3 {
            cluster.network.isolate(node(id));
        }
        let hears = || cluster.server(leader).group().hears_majority();
        until("the leader hears nobody", || hears() == Some(false)).await;
        // From time to time it asks whether it is heard again; others may be elected before.
        tokio::time::sleep(Duration::from_millis(100 * seed)).await;
        // Each command with the number of roles the machine had been told before.
        let mut proposed = Vec::new();
        let mut number = 1000;
        let mut propose = || {
            number += 1;
            let roles = ledger.state().roles.len();
            let group = cluster.server(leader).group();
            if group.propose(command(number)).is_ok() {
                proposed.push((command(number), roles));
            }
            ledger.has(&command(number.saturating_sub(50)))
        };
        for _ in 0..3 {
            propose();
        }
        cluster.network.heal();
        until("commands are taken again", || {
            propose() || !cluster.server(leader).leads() && cluster.running().any(|it| it.leads())
        })
        .await;
        cluster.agree().await;
        let refused = ledger.state().refused.clone();
        assert!(!refused.is_empty(), "seed {seed}: nothing was refused");
        let mut last_refused = None;
        for (command, roles) in proposed {
            if refused.contains(&command) {
                last_refused = Some(roles);
            } else if ledger.has(&command) {
                assert!(
                    last_refused.is_none_or(|before| before < roles),
                    "seed {seed}: a command took effect after one that did not"
                );
            }
        }
        kept += usize::from(cluster.server(leader).leads());
        cluster.end().await;
    }
    assert!(kept > 5, "others were elected in all but {kept} runs");
}

#[tokio::test(start_paused = true)]
async fn leadership_moves_on_request_without_an_outage() {
    let mut cluster = Cluster::start(3, 12).await;
    let leader = cluster.leader().await;
    cluster.commit(leader, 10).await;
    let target = (1..=3).find(|id| *id != leader).expect("a follower");
    let begun = Instant::now();
    let new = cluster
        .server(leader)
        .group()
        .transfer_leader(Some(node(target)))
        .await;
    assert_eq!(new.expect("moved"), node(target));
    let server = cluster.server(target);
    until("the new leader is ready", || server.leads()).await;
    assert!(
        begun.elapsed() < Duration::from_millis(200),
        "{:?}",
        begun.elapsed()
    );
    cluster.commit(target, 10).await;
    cluster.agree().await;
}

#[tokio::test(start_paused = true)]
async fn a_server_that_stops_hands_over_first() {
    let mut cluster = Cluster::start(3, 13).await;
    let leader = cluster.leader().await;
    cluster.commit(leader, 10).await;
    cluster.note_leaders();
    cluster.server_mut(leader).stop().await;
    let stopped = Instant::now();
    let next = cluster.leader().await;
    cluster.commit(next, 1).await;
    assert!(
        stopped.elapsed() < Duration::from_millis(200),
        "{:?}",
        stopped.elapsed()
    );
    cluster.boot(leader).await;
    cluster.agree().await;
}

#[tokio::test(start_paused = true)]
async fn commands_refused_during_a_transfer_are_handed_back() {
    let mut cluster = Cluster::start(3, 14).await;
    let leader = cluster.leader().await;
    cluster.commit(leader, 1).await;
    let server = cluster.server(leader);
    let group = server.group().clone();
    let moving = tokio::spawn(async move { group.transfer_leader(None).await });
    let mut taken = Vec::new();
    let mut number = 100;
    until("the role changed", || {
        number += 1;
        match server.group().propose(command(number)) {
            Ok(()) => {
                taken.push(command(number));
                false
            }
            Err(ProposeError::NotLeader { .. }) => true,
            Err(error) => panic!("{error}"),
        }
    })
    .await;
    moving.await.expect("joined").expect("moved");
    let ledger = server.ledger();
    let settled = || {
        let refused = ledger.state().refused.clone();
        taken
            .iter()
            .all(|command| refused.contains(command) != ledger.has(command))
    };
    until("each command was either applied or handed back", settled).await;
    assert!(
        !ledger.state().refused.is_empty(),
        "the test saw no refusal"
    );
    cluster.agree().await;
}

#[tokio::test(start_paused = true)]
async fn terms_never_go_back() {
    let mut cluster = Cluster::start(3, 15).await;
    let mut term = 0;
    for _ in 0..5 {
        let leader = cluster.leader().await;
        let now = cluster.server(leader).group().term();
        assert!(now > term, "term {now} after {term}");
        term = now;
        // Votes are on disk before they are given, so a crash right after does not undo them.
        for id in 1..=3 {
            cluster.crash(id).await;
        }
        for id in 1..=3 {
            cluster.boot(id).await;
            assert!(cluster.server(id).group().term() >= term);
        }
    }
    cluster.agree().await;
}

#[tokio::test(start_paused = true)]
async fn the_only_member_leads_again_at_once() {
    let mut cluster = Cluster::start(1, 19).await;
    let leader = cluster.leader().await;
    cluster.commit(leader, 5).await;
    cluster.crash(1).await;
    let begun = Instant::now();
    cluster.boot(1).await;
    cluster.leader().await;
    assert!(
        begun.elapsed() < Duration::from_millis(100),
        "{:?}",
        begun.elapsed()
    );
    cluster.commit(1, 5).await;
    cluster.agree().await;
}

#[tokio::test(start_paused = true)]
async fn an_idle_group_wakes_its_servers_only_for_heartbeats() {
    const HEARTBEATS: u64 = 20;
    let cluster = Cluster::start(3, 5).await;
    let leader = cluster.leader().await;
    let wakeups = || {
        tokio::runtime::Handle::current()
            .metrics()
            .worker_park_count(0)
    };
    let interval = Duration::from_millis(timing(consensus::Blocking::Inline).heartbeat_ms);
    tokio::time::sleep(3 * interval).await;
    let before = wakeups();
    tokio::time::sleep(HEARTBEATS as u32 * interval).await;
    // The ticks of three replicas alone would be 15.
    let each = (wakeups() - before) / HEARTBEATS;
    assert!(each < 15, "{each} wakeups for each heartbeat");
    assert!(cluster.server(leader).leads());
}

#[tokio::test(start_paused = true)]
async fn founders_that_open_a_moment_apart_need_one_election() {
    for order in [[1, 2, 3], [2, 3, 1], [3, 1, 2]] {
        let mut cluster = Cluster::off(3, 6);
        for id in order {
            cluster.boot(id).await;
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let leader = cluster.leader().await;
        assert_eq!(cluster.server(leader).group().term(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_dead_follower_is_left_alone_until_it_returns() {
    const HEARTBEATS: u64 = 40;
    let mut cluster = Cluster::start(3, 7).await;
    let leader = cluster.leader().await;
    let (dead, consensus) = (leader % 3 + 1, cluster.server(leader).consensus().clone());
    let interval = Duration::from_millis(consensus.timing().heartbeat_ms);
    cluster.crash(dead).await;
    consensus.set_ended(node(dead));
    cluster.commit(leader, 3).await;
    tokio::time::sleep(2 * interval).await;
    let before = cluster.network.requests();
    tokio::time::sleep(HEARTBEATS as u32 * interval).await;
    assert!(cluster.network.requests() - before <= 2 * (HEARTBEATS + 1));

    cluster.boot(dead).await;
    consensus.set_reachable(node(dead), true);
    tokio::time::sleep(2 * interval).await;
    assert_eq!(cluster.server(dead).ledger().len(), 3);
}

/// The second follower takes one more entry, and may refuse the first one's candidacy before it campaigns itself.
#[tokio::test(start_paused = true)]
async fn followers_that_abandon_a_leader_at_different_times_elect_one_without_the_timeout() {
    for seed in 0..24 {
        let mut cluster = Cluster::start(3, seed).await;
        let old = cluster.leader().await;
        cluster.commit(old, 3).await;
        cluster.agree().await;
        let mut others = [old % 3 + 1, (old + 1) % 3 + 1];
        others.rotate_left(seed as usize % 2);
        let step = Duration::from_millis(20);
        cluster
            .server(others[0])
            .consensus()
            .take_over_from(node(old));
        tokio::time::sleep(step * 8).await;
        let last = cluster.fresh_command();
        cluster.server(old).group().propose(last).ok();
        tokio::time::sleep(step).await;
        cluster.crash(old).await;
        tokio::time::sleep(step * seed as u32 / 2).await;
        cluster
            .server(others[1])
            .consensus()
            .take_over_from(node(old));
        let begun = Instant::now();
        cluster.leader_among(&others).await;
        let timeout = timing(consensus::Blocking::Inline).election_min_ms;
        assert!(
            begun.elapsed() < Duration::from_millis(timeout),
            "seed {seed}"
        );
        cluster.end().await;
    }
}
