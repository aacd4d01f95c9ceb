//! Delays direct gets until this replica has applied every write that was visible on any replica when they arrived.
//!
//! One round at a time obtains a read index and waits until it is applied. A round serves all gets that arrived before
//! it began.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::remote_leader;
use crate::leader::{LocalStream, read_index};
use crate::peer::rpc;

/// A follower that takes longer to apply the read index forwards its gets.
const CATCH_UP_MAX: Duration = Duration::from_millis(10);

#[derive(Default)]
pub(super) struct Barrier {
    rounds: Mutex<Rounds>,
    finished: Notify,
}

/// The latest round number that has reached each stage.
#[derive(Default)]
struct Rounds {
    desired: u64,
    started: u64,
    finished: u64,
    /// The latest round that ended with [`Verdict::Read`].
    passed: u64,
    /// The verdict of the round that finished last.
    verdict: Verdict,
}

/// The first round that can serve a get.
#[derive(Clone, Copy)]
pub(super) struct Ticket(u64);

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Verdict {
    Read,
    Forward,
    #[default]
    NoLeader,
}

impl Barrier {
    pub(super) fn ticket(&self) -> Ticket {
        Ticket(self.rounds.lock().started + 1)
    }
}

/// Whether a get can be served without waiting for a read index.
pub(super) fn is_open(local: &LocalStream, is_leader: bool) -> bool {
    is_leader && read_index::is_reached(local)
        || local.replica.assignment().config.allows_stale_reads()
}

pub(super) async fn wait(local: &Arc<LocalStream>, Ticket(round): Ticket) -> Verdict {
    if is_open(local, local.leadership().is_some()) {
        return Verdict::Read;
    }
    let barrier = &local.gets.barrier;
    loop {
        let finished = barrier.finished.notified();
        {
            let mut rounds = barrier.rounds.lock();
            if rounds.passed >= round {
                return Verdict::Read;
            }
            if rounds.finished >= round {
                return rounds.verdict;
            }
            if rounds.desired == rounds.finished {
                task_cpu::spawn("read_index", run_rounds(local.clone()));
            }
            rounds.desired = rounds.desired.max(round);
        }
        finished.await;
    }
}

async fn run_rounds(local: Arc<LocalStream>) {
    let barrier = &local.gets.barrier;
    loop {
        barrier.rounds.lock().started += 1;
        let mut roles = local.replica.role_changes();
        let verdict = tokio::select! {
            biased;
            verdict = round(&local) => verdict.unwrap_or(Verdict::NoLeader),
            _ = roles.changed() => Verdict::NoLeader,
            () = local.replica.ended() => Verdict::NoLeader,
        };
        let mut rounds = barrier.rounds.lock();
        (rounds.finished, rounds.verdict) = (rounds.started, verdict);
        if verdict == Verdict::Read {
            rounds.passed = rounds.finished;
        }
        barrier.finished.notify_waiters();
        if rounds.desired == rounds.finished {
            return;
        }
    }
}

async fn round(local: &LocalStream) -> Option<Verdict> {
    let (env, group) = (&local.replica.env, local.replica.group()?);
    let time_limit = read_index::time_limit(env);
    if local.leadership().is_some() {
        let is_reached = timeout(time_limit, read_index::reach(local)).await.ok()?;
        return is_reached.then_some(Verdict::Read);
    }
    let leader = remote_leader(&local.replica)?;
    // For a single get right after a write, forwarding is quicker than waiting for the commit notice.
    if local.gets.waiting() == 1 && group.commit_lag() > 0 {
        return Some(Verdict::Forward);
    }
    let request = rpc::StreamReadIndex {
        group: group.id().0,
    };
    let index = rpc::call(&*env.peers, leader, &request, time_limit).await??;
    match timeout(CATCH_UP_MAX, group.until_applied(index)).await {
        Ok(true) => Some(Verdict::Read),
        Ok(false) | Err(_) => Some(Verdict::Forward),
    }
}
