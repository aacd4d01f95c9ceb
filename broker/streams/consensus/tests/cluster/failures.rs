//! A panic or a broken invariant stops one replica, with a reason, and nothing else.

use std::sync::Arc;

use consensus::{Group, GroupId, ProposeError, Role, Start};

use crate::harness::{Cluster, GROUP, Server, command, nodes, until};
use crate::ledger::Ledger;
use crate::network::Network;

/// The WAL key of a replica's vote.
const VOTE_KEY: u8 = 1;

async fn fails_with(group: &Group, reason: &str) {
    until("the replica stops", || group.is_stopped()).await;
    let failure = group.failure().unwrap_or_default();
    assert!(failure.contains(reason), "{failure:?}");
    assert_eq!(group.propose(command(0)), Err(ProposeError::Closed));
    assert!(group.checkpoint().await.is_err());
    until("it does not lead", || {
        matches!(group.role(), Role::Follower { .. })
    })
    .await;
}

async fn the_others_go_on(cluster: &mut Cluster, failed: u64) {
    let others: Vec<u64> = (1..=3).filter(|id| *id != failed).collect();
    let next = cluster.leader_among(&others).await;
    cluster.commit(next, 5).await;
}

async fn another_group_works(server: &Server) {
    let ledger = Ledger::open(Arc::default());
    let group = server.consensus().local(GroupId(78), ledger.clone()).await;
    group.expect("it opens").propose(command(1)).expect("taken");
    until("the other group applies", || ledger.has(&command(1))).await;
}

#[tokio::test(start_paused = true)]
async fn a_panic_in_apply_stops_only_that_replica_also_when_it_is_reopened() {
    let mut cluster = Cluster::start(3, 20).await;
    let leader = cluster.leader().await;
    cluster.commit(leader, 5).await;
    let server = cluster.server(leader);
    server.ledger().state().panics = true;
    server.group().propose(command(0)).expect("taken");
    fails_with(server.group(), "panic: as asked").await;

    server.group().halt().await;
    let start = Start::Founding(nodes(&[1, 2, 3]));
    let reopened = server.consensus().replicated(GROUP, start, server.ledger());
    let error = reopened.await.err().expect("the replay panics");
    assert!(error.to_string().contains("panic: as asked"), "{error}");
    another_group_works(server).await;
    the_others_go_on(&mut cluster, leader).await;
}

#[tokio::test(start_paused = true)]
async fn a_panic_in_a_local_group_stops_only_that_group_also_when_it_is_reopened() {
    let mut server = Server::new(1, &Network::new(1), 1);
    server.boot();
    server.open_local().await;
    server.ledger().state().panics = true;
    server.group().propose(command(0)).expect("taken");
    fails_with(server.group(), "panic: as asked").await;
    let role = server.ledger().state().roles.last().map(|(role, _)| *role);
    assert_eq!(role, Some(Role::Follower { leader: None }));

    server.group().halt().await;
    let reopened = server.consensus().local(GROUP, server.ledger()).await;
    let error = reopened.err().expect("the replay panics");
    assert!(error.to_string().contains("panic: as asked"), "{error}");
    another_group_works(&server).await;
}

#[tokio::test(start_paused = true)]
async fn a_panic_in_a_checkpoint_or_a_supervised_task_stops_the_replica() {
    for is_checkpoint in [true, false] {
        let mut cluster = Cluster::start(3, 21).await;
        let leader = cluster.leader().await;
        cluster.commit(leader, 5).await;
        let group = cluster.server(leader).group().clone();
        if is_checkpoint {
            cluster.server(leader).ledger().state().panics = true;
            assert!(group.checkpoint().await.is_err());
        } else {
            group.supervise(async { panic!("as asked") }).await;
        }
        fails_with(&group, "panic: as asked").await;
        the_others_go_on(&mut cluster, leader).await;
        cluster.end().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_whose_term_would_go_back_stops() {
    let ahead = Cluster::start(3, 22).await;
    for _ in 0..5 {
        let leader = ahead.server(ahead.leader().await);
        leader.group().transfer_leader(None).await.expect("moved");
    }
    let later_vote = ahead.server(1).wal().log(GROUP).state(VOTE_KEY);

    let mut cluster = Cluster::start(3, 23).await;
    let leader = cluster.leader().await;
    cluster.commit(leader, 5).await;
    let (victim, next) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let log = cluster.server(victim).wal().log(GROUP);
    let stored = log.set_state_lazy(VOTE_KEY, later_vote.expect("a vote"));
    stored.expect("the WAL takes it");
    let group = cluster.server(leader).group();
    let moved = group.transfer_leader(Some(consensus::NodeId(next))).await;
    moved.expect("two of three elect it");
    let reason = "Raft invariant violated: the term must not decrease";
    fails_with(cluster.server(victim).group(), reason).await;
    another_group_works(cluster.server(victim)).await;
    the_others_go_on(&mut cluster, victim).await;
}

#[tokio::test(start_paused = true)]
async fn an_orderly_stop_is_no_failure() {
    let cluster = Cluster::start(3, 24).await;
    let group = cluster.server(cluster.leader().await).group();
    group.shutdown().await;
    cluster.sends(20).await;
    assert!(group.is_stopped());
    assert_eq!(group.failure(), None);
}
