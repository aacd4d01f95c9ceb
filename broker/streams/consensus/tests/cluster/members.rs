//! Members that come and go while a group works.

use consensus::{ChangeError, Role, Start};

use crate::harness::{Cluster, Server, node, nodes, until};

#[tokio::test(start_paused = true)]
async fn members_come_and_go() {
    let mut cluster = Cluster::start(3, 10).await;
    let leader = cluster.leader().await;
    cluster.commit(leader, 50).await;
    let mut fourth = Server::new(4, &cluster.network, 10);
    fourth.boot();
    fourth.open(Start::Join).await;
    cluster.servers.insert(4, fourth);

    let gone = (1..=3).find(|id| *id != leader).expect("a follower");
    let stays: Vec<u64> = (1..=4).filter(|id| *id != gone).collect();
    let group = cluster.server(leader).group().clone();
    group.change_members(nodes(&stays)).await.expect("changed");
    assert_eq!(group.members().voters, nodes(&stays));
    assert!(group.members().learners.is_empty());
    cluster.commit(leader, 50).await;
    cluster.crash(gone).await;
    cluster.servers.remove(&gone);
    cluster.agree().await;

    // The leader itself goes, too.
    let rest: Vec<u64> = stays.iter().copied().filter(|id| *id != leader).collect();
    group.change_members(nodes(&rest)).await.expect("changed");
    let next = cluster.leader_among(&rest).await;
    let old = cluster.server(leader).group().clone();
    until("the old leader stands back", || {
        !matches!(old.role(), Role::Leader { .. })
    })
    .await;
    cluster.crash(leader).await;
    cluster.servers.remove(&leader);
    cluster.commit(next, 10).await;
    cluster.agree().await;
}

#[tokio::test(start_paused = true)]
async fn one_of_two_voters_continues_alone_and_the_other_cannot_take_over_if_it_returns() {
    for (seed, loses_leader) in (20..26).zip([true, false].into_iter().cycle()) {
        let mut cluster = Cluster::start(2, seed).await;
        let leader = cluster.leader().await;
        cluster.commit(leader, 50).await;
        let lost = if loses_leader { leader } else { 3 - leader };
        let survivor = 3 - lost;
        let voter_sets = cluster.server(survivor).group().voter_sets();
        cluster.crash(lost).await;
        cluster.crash(survivor).await;
        cluster.server_mut(survivor).boot();
        let start = Start::Alone(voter_sets);
        cluster.server_mut(survivor).open(start).await;
        cluster.leader_among(&[survivor]).await;
        cluster.commit(survivor, 10).await;
        cluster.agree().await;

        cluster.crash(survivor).await;
        cluster.boot(lost).await;
        cluster.boot(survivor).await;
        cluster.leader_among(&[survivor]).await;
        let group = cluster.server(survivor).group().clone();
        group.change_members(nodes(&[1, 2])).await.expect("changed");
        cluster.commit(survivor, 10).await;
        cluster.agree().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_whose_voters_have_changed_does_not_continue_alone() {
    let mut cluster = Cluster::start(3, 26).await;
    let leader = cluster.leader().await;
    cluster.commit(leader, 5).await;
    cluster.crash(leader).await;
    cluster.server_mut(leader).boot();
    let start = Start::Alone(vec![nodes(&[leader, leader % 3 + 1])]);
    cluster.server_mut(leader).open(start).await;
    let voters = cluster.server(leader).group().members().voters;
    assert_eq!(voters, nodes(&[1, 2, 3]));
}

#[tokio::test(start_paused = true)]
async fn a_group_grows_without_a_new_member_that_is_away_if_it_can() {
    let mut cluster = Cluster::start(1, 12).await;
    assert_eq!(cluster.leader().await, 1);
    cluster.commit(1, 50).await;
    for id in 2..=5 {
        let mut server = Server::new(id, &cluster.network, 12);
        server.boot();
        cluster.servers.insert(id, server);
    }
    let group = cluster.server(1).group().clone();
    // Two of two would have to acknowledge everything, and one is away.
    let refused = group
        .change_members_without(nodes(&[1, 2]), &nodes(&[2]))
        .await;
    assert!(matches!(refused, Err(ChangeError::Away(_))), "{refused:?}");
    assert_eq!(group.members().voters, nodes(&[1]));

    cluster.server_mut(2).open(Start::Join).await;
    group
        .change_members_without(nodes(&[1, 2, 3]), &nodes(&[3]))
        .await
        .expect("two of three are there");
    assert_eq!(group.members().voters, nodes(&[1, 2, 3]));
    assert!(cluster.server(2).ledger().len() >= 50, "it has caught up");
    cluster.commit(1, 50).await;
    cluster.server_mut(3).open(Start::Join).await;
    until("the third catches up", || {
        group.replicas().iter().all(|replica| replica.current)
    })
    .await;

    // One of three may fail, and none of five would with two away.
    let (five, away) = (nodes(&[1, 2, 3, 4, 5]), nodes(&[4, 5]));
    let refused = group.change_members_without(five, &away).await;
    assert!(matches!(refused, Err(ChangeError::Away(_))), "{refused:?}");
    // Who takes the place of another is waited for.
    let refused = group
        .change_members_without(nodes(&[1, 2, 4]), &nodes(&[4]))
        .await;
    assert!(matches!(refused, Err(ChangeError::Away(_))), "{refused:?}");
    assert_eq!(group.members().voters, nodes(&[1, 2, 3]));

    // What is there must be worth something.
    cluster.crash(1).await;
    let next = cluster.leader_among(&[2, 3]).await;
    cluster.commit(next, 10).await;
}

/// Has the leader add a fourth server, which has not opened its replica yet. Returns the leader and
/// the change that waits.
async fn wait_for_a_fourth(
    cluster: &mut Cluster,
) -> (u64, tokio::task::JoinHandle<Result<(), ChangeError>>) {
    let leader = cluster.leader().await;
    cluster.commit(leader, 50).await;
    let mut fourth = Server::new(4, &cluster.network, 27);
    fourth.boot();
    cluster.servers.insert(4, fourth);
    let group = cluster.server(leader).group().clone();
    let changing = group.clone();
    let waits = tokio::spawn(async move { changing.change_members(nodes(&[1, 2, 3, 4])).await });
    until("the fourth is waited for", || {
        group.members().learners == nodes(&[4])
    })
    .await;
    (leader, waits)
}

/// Each says who the members are in the end, so the later one would take the other's member away.
#[tokio::test(start_paused = true)]
async fn changes_during_another_one_are_refused() {
    let mut cluster = Cluster::start(3, 27).await;
    let (leader, waits) = wait_for_a_fourth(&mut cluster).await;
    let mut fifth = Server::new(5, &cluster.network, 27);
    fifth.boot();
    fifth.open(Start::Join).await;
    cluster.servers.insert(5, fifth);
    let group = cluster.server(leader).group().clone();
    let second = group.change_members(nodes(&[1, 2, 3, 5])).await;
    assert!(matches!(second, Err(ChangeError::InProgress)), "{second:?}");
    cluster.server_mut(4).open(Start::Join).await;
    waits.await.expect("it ends").expect("changed");
    group
        .change_members(nodes(&[1, 2, 3, 4, 5]))
        .await
        .expect("changed");
    assert_eq!(group.members().voters, nodes(&[1, 2, 3, 4, 5]));
    cluster.agree().await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_released_during_a_change_is_not_brought_back_by_it() {
    let mut cluster = Cluster::start(3, 28).await;
    let (leader, waits) = wait_for_a_fourth(&mut cluster).await;
    let group = cluster.server(leader).group().clone();
    let damaged = (1..=3).find(|id| *id != leader).expect("a follower");
    group.release(node(damaged)).await.expect("a majority");
    cluster.server_mut(4).open(Start::Join).await;
    let outcome = waits.await.expect("it ends");
    assert!(
        matches!(outcome, Err(ChangeError::InProgress)),
        "{outcome:?}"
    );
    assert!(!group.members().voters.contains(&node(damaged)));
}

#[tokio::test(start_paused = true)]
async fn impossible_changes_are_refused() {
    let mut cluster = Cluster::start(3, 11).await;
    let leader = cluster.leader().await;
    cluster.commit(leader, 1).await;
    let follower = (1..=3).find(|id| *id != leader).expect("a follower");
    let group = cluster.server(leader).group();
    assert!(matches!(
        group.change_members(nodes(&[])).await,
        Err(ChangeError::Members(_))
    ));
    let elsewhere = cluster
        .server(follower)
        .group()
        .change_members(nodes(&[1]))
        .await;
    assert!(matches!(
        elsewhere,
        Err(ChangeError::NotLeader { leader: Some(_) })
    ));
    let stranger = group.transfer_leader(Some(node(9))).await;
    assert!(matches!(stranger, Err(ChangeError::NoTarget)));
    cluster.commit(leader, 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_group_does_not_shrink_onto_a_leader_whose_disk_hangs() {
    for (before, after) in [(3, 1), (3, 2), (5, 1), (5, 2), (5, 3)] {
        let mut cluster = Cluster::start(before, 29).await;
        let leader = cluster.leader().await;
        cluster.commit(leader, 3).await;
        cluster.agree().await;
        cluster.server(leader).hang_disk();
        let ids = Vec::from_iter((0..before).map(|step| (leader - 1 + step) % before + 1));
        let group = cluster.server(leader).group().clone();
        let outcome = group.change_members(nodes(&ids[..after])).await;
        assert!(outcome.is_err(), "from {before} to {after}");
        cluster.crash(leader).await;
        let next = cluster.leader_among(&ids[1..]).await;
        cluster.commit(next, 3).await;
    }
}
