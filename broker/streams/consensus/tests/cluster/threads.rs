//! The same on real threads with a real clock, as in production.

use std::sync::mpsc;

use consensus::{Blocking, Machine};
use tokio::sync::oneshot;

use crate::harness::{Cluster, Server, command, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_keep_their_order_on_many_threads() {
    let mut cluster = Cluster::start_with(3, 1, Blocking::Threads).await;
    let leader = cluster.leader().await;
    for _ in 0..5 {
        cluster.commit(leader, 300).await;
    }
    cluster
        .server(leader)
        .group()
        .checkpoint()
        .await
        .expect("a checkpoint");
    cluster.agree().await;
    let commands = cluster.server(leader).ledger().commands();
    let applied: Vec<_> = commands.into_iter().map(|(_, command)| command).collect();
    assert_eq!(applied, cluster.applied);
    cluster.server_mut(leader).stop().await;
    let next = cluster.leader().await;
    cluster.commit(next, 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replicated_group_applies_during_a_checkpoint() {
    let cluster = Cluster::start_with(1, 1, Blocking::Threads).await;
    apply_and_halt_during_a_checkpoint(cluster.server(cluster.leader().await)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_local_group_applies_during_a_checkpoint() {
    let mut cluster = Cluster::off(1, 1);
    let server = cluster.server_mut(1);
    server.blocking = Blocking::Threads;
    server.boot();
    server.open_local().await;
    apply_and_halt_during_a_checkpoint(server).await;
}

async fn apply_and_halt_during_a_checkpoint(server: &Server) {
    let (group, ledger) = (server.group().clone(), server.ledger());
    let commit = async |number| {
        let before = server.group().applied_index();
        server.group().propose(command(number)).expect("taken");
        until("it is applied", || server.group().applied_index() > before).await;
    };
    commit(1).await;
    let ((begin, begun), (end, ended)) = (oneshot::channel(), mpsc::channel::<()>());
    ledger.state().during_checkpoint = Some(Box::new(move || {
        begin.send(()).ok();
        ended.recv().ok();
    }));
    let caller = tokio::spawn(async move { group.checkpoint().await });
    begun.await.expect("the checkpoint is being written");
    commit(2).await;

    // The files may be deleted after a halt, so it waits even for a checkpoint whose caller is gone.
    caller.abort();
    let halt = async {
        server.group().halt().await;
        assert!(ledger.seal().is_some());
    };
    let release = async {
        until("it steps down", || !server.leads()).await;
        drop(end);
    };
    tokio::join!(halt, release);
}
