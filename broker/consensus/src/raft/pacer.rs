//! The one timer of a server's Raft groups, which also coalesces the heartbeats of idle ones.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, MissedTickBehavior};

use super::Replica;
use super::frame::{IDLE_GROUPS_MAX, IdleGroup, Request, idle_answer, read_idle_answer};
use crate::consensus::Shared;
use crate::{GroupId, Lane, NodeId};

/// The groups are spread over this many moments of the heartbeat interval, which keeps each burst short.
const PHASES: u32 = 8;

/// Runs until the server's [`crate::Consensus`] is dropped.
pub(crate) async fn run(shared: Weak<Shared>, heartbeat: Duration) {
    let mut ticks = tokio::time::interval(heartbeat / PHASES);
    // Phases that were missed are made up for, so that a busy server keeps the interval.
    ticks.set_missed_tick_behavior(MissedTickBehavior::Burst);
    for phase in (0..PHASES).cycle() {
        if ticks.tick().await.elapsed() > heartbeat {
            ticks.reset_at(Instant::now() - heartbeat / 2);
        }
        let Some(shared) = shared.upgrade() else {
            return;
        };
        beat(&shared, phase);
    }
}

fn beat(shared: &Shared, phase: u32) {
    let may_coalesce = shared.coalesces_heartbeats.load(Ordering::Relaxed);
    let mut batches = BTreeMap::<NodeId, Vec<_>>::new();
    for replica in shared.replicas(|group| group.0 as u32 % PHASES == phase) {
        if let Ok(Some((idle, followers))) = replica.stop().contain(|| replica.beat(may_coalesce)) {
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
                // openraft finds out what the follower lacks, or that there is a later term.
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
