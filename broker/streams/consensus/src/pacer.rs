//! The one timer of a server's Raft groups, which also coalesces the heartbeats of idle ones.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use crate::raft::{IDLE_GROUPS_MAX, IdleGroup, Replica, Request, idle_answer, read_idle_answer};
use crate::registry::Shared;
use crate::{GroupId, Lane, NodeId};

/// The groups are spread over this many phases of the heartbeat interval, which keeps each burst short.
const PHASES: u32 = 8;
/// Up to this many groups all use a single phase.
const SINGLE_PHASE_GROUPS_MAX: usize = 128;

/// Runs until the server's [`crate::Consensus`] is dropped.
pub(crate) async fn run(shared: Weak<Shared>, heartbeat: Duration) {
    let (mut due, mut phases) = (Instant::now(), 1);
    loop {
        let round = 0..phases;
        for phase in round {
            // A busy server makes up for late phases, but not for whole intervals.
            due += heartbeat / phases + due.elapsed().saturating_sub(heartbeat);
            tokio::time::sleep_until(due).await;
            let Some(shared) = shared.upgrade() else {
                return;
            };
            let replicas = shared.replicas(|group| group.0 as u32 % phases == phase);
            // Never switch back to a single phase, because that would delay some heartbeats.
            if replicas.len() > SINGLE_PHASE_GROUPS_MAX {
                phases = PHASES;
            }
            beat(&shared, replicas);
        }
    }
}

fn beat(shared: &Shared, replicas: Vec<Arc<Replica>>) {
    let mut batches = BTreeMap::<NodeId, Vec<_>>::new();
    for replica in replicas {
        if let Ok(Some((idle, followers))) = replica.stop().contain(|| replica.beat()) {
            for follower in followers {
                batches
                    .entry(follower)
                    .or_default()
                    .push((Arc::downgrade(&replica), idle));
            }
        }
    }
    for (to, batch) in batches {
        for part in batch.chunks(IDLE_GROUPS_MAX) {
            send(shared, to, part.to_vec());
        }
    }
}

fn send(shared: &Shared, to: NodeId, batch: Vec<(Weak<Replica>, IdleGroup)>) {
    let options = &shared.options;
    let request = Request::Idle(batch.iter().map(|(_, idle)| *idle).collect()).encode(GroupId(0));
    let sent_at = Instant::now();
    let answer = options
        .transport
        .call(to, Lane::Heartbeat, request, options.timing.heartbeat());
    task_cpu::spawn("raft", async move {
        let Ok(answer) = answer.await else { return };
        let confirmed = read_idle_answer(answer)
            .ok()
            .and_then(Result::ok)
            .unwrap_or_default();
        for (place, (replica, idle)) in batch.into_iter().enumerate() {
            match (replica.upgrade(), confirmed.get(place)) {
                (Some(replica), Some(true)) => replica.confirmed_by(to, &idle, sent_at),
                // Fall back to ordinary heartbeats, so that openraft finds the follower's missing entries or later
                // term.
                (Some(replica), _) => replica.send_heartbeats(),
                (None, _) => {}
            }
        }
    });
}

/// Answers another server's coalesced heartbeats.
pub(crate) fn answer(shared: &Shared, groups: &[IdleGroup]) -> Bytes {
    let confirm = |idle: &IdleGroup| {
        shared
            .replica(idle.group)
            .is_some_and(|it| it.confirm(idle))
    };
    idle_answer(&groups.iter().map(confirm).collect::<Vec<_>>())
}
