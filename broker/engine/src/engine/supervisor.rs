//! Runs a replica's leader or follower tasks, according to its Raft role.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use consensus::Role;
use futures::FutureExt;
use jetstream::consumer::End;

use super::{convergence, dead_letters, mqtt_store, transfer};
use crate::api::backup::restore;
use crate::api::{self, Api};
use crate::cluster::Cluster;
use crate::leader::Leader;
use crate::leader::LocalStream;
use crate::meta::MetaState;
use crate::router::StreamRoutes;

/// Runs until the replica ends. A panic stops its group, which would otherwise keep a leader that serves nobody.
pub(super) async fn run(api: Arc<Api>, replica: Arc<LocalStream>) {
    let group = replica.group().cloned();
    let task = Box::pin(lead_or_follow(api, replica.clone()));
    match group {
        Some(group) => group.supervise(task).await,
        None => {
            if AssertUnwindSafe(task).catch_unwind().await.is_err() {
                replica.take_out_of_service("panic in the stream's task".to_owned());
            }
        }
    }
}

async fn lead_or_follow(api: Arc<Api>, replica: Arc<LocalStream>) {
    let mut roles = replica.role_changes();
    let mut routes = StreamRoutes::new(api.router.clone(), replica.clone());
    let mut is_cut_over_due = false;
    while !replica.has_ended() {
        let freezes = std::mem::take(&mut is_cut_over_due);
        let role_count = replica.role_count();
        let leads = matches!(*roles.borrow_and_update(), Role::Leader { .. });
        let mut leader = None;
        let work = async {
            if !leads {
                return routes.follow().await;
            }
            transfer::until_servable(&api, &replica, freezes).await;
            // Nothing else can be done with a stream that waits for its backup.
            restore::run(&api, &replica).await;
            let leader = leader.insert(Leader::start(&replica, role_count));
            routes.lead(leader.leadership()).await;
            api::announce(&api, &replica);
            let leadership = leader.leadership().clone();
            tokio::select! {
                biased;
                () = leader.run() => {}
                () = mqtt_store::run(&replica, &leadership, role_count) => {}
                () = dead_letters::run(&api.cluster, &replica, &leadership) => {}
                is_due = transfer::until_suspended(&api, &replica) => is_cut_over_due = is_due,
            }
        };
        tokio::select! {
            biased;
            () = replica.ended() => {}
            // The sender lives as long as the replica.
            _ = roles.changed() => {}
            () = work => {}
            () = Box::pin(convergence::run(&api, &replica)), if leads => {}
        }
        if let Some(leader) = leader {
            routes.step_down(leader, reason(&api.cluster, &replica));
        }
    }
}

/// The status for waiting pulls. Clients retry after a leader change, and stop after a deletion.
fn reason(cluster: &Arc<Cluster>, replica: &LocalStream) -> End {
    let stream = replica.assignment.read().clone();
    let (account, name) = stream.key();
    let exists = |meta: &MetaState| {
        let now = meta.stream(&account, &name);
        now.is_some_and(|now| now.group == stream.group)
    };
    match cluster.meta.read(exists) {
        true => End::LeadershipChange,
        false => End::ConsumerDeleted,
    }
}
