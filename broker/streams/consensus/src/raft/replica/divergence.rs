//! Stops a replica that has applied something else than a majority of its group.
//!
//! That happens if a majority has lost what it acknowledged, in a power cut with a sync interval or when volumes are restored, or
//! if the same commands had different results. There are two kinds of evidence:
//!
//! - The [checksums](crate::checksum) differ at the same index.
//! - A leader's log contradicts the applied position, its snapshot the stored state, or its term had another leader here. Such a
//!   replica cannot reach a common index. It refuses that leader, because openraft takes committed entries to match. Either
//!   of them may be in the minority, so it stops only once a majority follows that leader.

use std::cmp::Ordering as Order;

use super::super::log_store::key;
use super::super::record::decode_vote;
use super::*;
use crate::Checksums;
use crate::checksum::{Comparison, compare};

/// Why a diverged replica is offline.
pub const DIVERGED: &str = "this replica differs from a majority of its group";

/// What a server knows of its replicas' differences, also once they are closed.
#[derive(Default)]
pub(crate) struct Divergences {
    /// The groups whose replicas differ from a majority. They stay closed until they rejoin, or their logs are deleted.
    groups: parking_lot::Mutex<BTreeSet<GroupId>>,
    /// How often a replica was found to differ from another.
    count: AtomicU64,
}

impl Divergences {
    pub(crate) fn contains(&self, group: GroupId) -> bool {
        self.groups.lock().contains(&group)
    }

    pub(crate) fn groups(&self) -> BTreeSet<GroupId> {
        self.groups.lock().clone()
    }

    pub(crate) fn forget(&self, group: GroupId) {
        self.groups.lock().remove(&group);
    }

    pub(crate) fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }
}

/// What one replica knows.
#[derive(Default)]
pub(super) struct Divergence {
    of_server: Arc<Divergences>,
    /// The index after the last one at which a majority has confirmed its checksum.
    confirmed_next: AtomicU64,
    /// Whether it differs from a peer, and no majority has confirmed it since.
    differs: AtomicBool,
    /// The latest term and leader that it contradicts.
    refused: parking_lot::Mutex<Option<(u64, NodeId)>>,
}

impl Divergence {
    pub(super) fn new(of_server: &Arc<Divergences>) -> Self {
        Divergence {
            of_server: of_server.clone(),
            ..Divergence::default()
        }
    }
}

impl Replica {
    /// Whether the request comes from a leader that lacks what this replica has applied.
    pub(super) fn is_contradicted_by(&self, rpc: &AppendEntriesRequest<Types>) -> bool {
        if self.follows_rival(&rpc.vote) || self.lacks_applied(rpc) {
            self.refuse_leader(&rpc.vote);
        }
        self.refuses_leader(&rpc.vote)
    }

    /// Whether it has followed another leader in the same term. Their entries would be taken for each other.
    fn follows_rival(&self, leader: &Vote) -> bool {
        let own = self.vote();
        own.committed
            && own.leader_id.term == leader.leader_id.term
            && own.leader_id.voted_for != leader.leader_id.voted_for
    }

    fn lacks_applied(&self, rpc: &AppendEntriesRequest<Types>) -> bool {
        let term = rpc.vote.leader_id.term;
        let applied = self.applied.position();
        let Some(applied) = applied.filter(|it| it.leader_id.term <= term) else {
            return false;
        };
        let entries = rpc.entries.iter().map(|entry| entry.log_id);
        let known = rpc.prev_log_id.into_iter().chain(rpc.leader_commit);
        if !known.chain(entries).any(|it| contradict(it, applied)) {
            return false;
        }
        // A deposed leader may have entries that were never committed.
        let vote = self.log.state(key::VOTE).map(decode_vote);
        !vote.is_some_and(|vote| vote.is_ok_and(|vote| vote.leader_id.term > term))
    }

    /// Takes nothing more from this leader in this term.
    pub(in crate::raft) fn refuse_leader(&self, vote: &Vote) {
        let leader = Some(leader_of(vote));
        let mut refused = self.divergence.refused.lock();
        if *refused < leader {
            *refused = leader;
            drop(refused);
            self.mark_differing();
        }
    }

    pub(super) fn refuses_leader(&self, vote: &Vote) -> bool {
        *self.divergence.refused.lock() == Some(leader_of(vote))
    }

    /// On the leader: proposes the entry that begins the checksum, unless the group has one or no other voter.
    pub(crate) async fn begin_checksum(&self, seed: u64) {
        let latest = self.applied.checksums.lock().latest();
        // The confirmation also ends the quiescence, in which openraft takes no writes.
        if latest.is_some_and(|it| it.log.is_none())
            && matches!(self.role(), Role::Leader { .. })
            && !self.is_quorum(|_| false)
            && !self.options.wal.is_full()
            && self.confirm_leader().await
        {
            let command = Command::beginning_checksum(seed.to_le_bytes().to_vec().into());
            // The group stays unconfirmed until this has succeeded, so it is tried again.
            self.raft.client_write_ff(command, None).await.ok();
        }
    }

    /// Whether it has applied anything that no majority has confirmed.
    pub(crate) fn is_unconfirmed(&self) -> bool {
        let latest = self.applied.checksums.lock().latest();
        let confirmed_next = self.divergence.confirmed_next.load(Ordering::Relaxed);
        let is_new = latest.is_some_and(|it| it.index >= confirmed_next);
        (is_new || self.differs()) && self.takes_part()
    }

    /// A muted replica may belong to another history, which is for its store's verdict to find.
    fn takes_part(&self) -> bool {
        !self.is_muted() && !self.stop.is_raised()
    }

    pub(crate) fn checksums(&self) -> Option<Checksums> {
        self.takes_part().then(|| self.own_checksums())
    }

    fn own_checksums(&self) -> Checksums {
        // In this order: a leader's log only grows, and no applied entry has a later term than the vote.
        let recent = self.applied.checksums.lock().clone();
        let vote = self.vote();
        let applied = self.applied.position();
        let next_index = self.next_index().max(applied.map_or(0, |it| it.index + 1));
        let applied_term = applied.map_or(0, |it| it.leader_id.term);
        let term = applied_term.max(vote.leader_id.term);
        // After a restart a former leader still has its vote, but perhaps not all of its log.
        let is_led = vote.leader_id.voted_for != self.options.node
            || matches!(self.role(), Role::Leader { .. });
        let is_following = vote.committed
            && is_led
            && applied_term == vote.leader_id.term
            && !self.refuses_leader(&vote)
            && self.vote() == vote;
        let refused = *self.divergence.refused.lock();
        Checksums {
            recent,
            next_index,
            term,
            follows: is_following.then(|| leader_of(&vote)),
            refuses: refused.filter(|(refused_term, _)| *refused_term >= term),
        }
    }

    pub(crate) fn compare(self: &Arc<Self>, own: &Checksums, peers: &[(NodeId, Checksums)]) {
        let divergence = &self.divergence;
        match compare((self.options.node, own), peers, &self.voter_sets()) {
            Comparison::Unknown => {}
            Comparison::Agrees(checksum) => {
                // It may have refused a leader since `own` was taken.
                let differs = self.own_checksums().refuses != own.refuses;
                divergence.differs.fetch_and(differs, Ordering::Relaxed);
                if checksum.log.is_some() || self.is_quorum(|_| false) {
                    let next = checksum.index + 1;
                    divergence.confirmed_next.store(next, Ordering::Relaxed);
                }
            }
            Comparison::Differs => self.mark_differing(),
            Comparison::Outvoted if self.stop.is_raised() => {}
            Comparison::Outvoted => {
                self.mark_diverged();
                let this = self.clone();
                self.stop.spawn(async move {
                    // This spares the others their election timeout. It fails at once on a follower.
                    this.transfer_leader(None).await.ok();
                    this.stop.fail(DIVERGED);
                });
            }
        }
    }

    /// Whether it differs from a peer, and is not known to belong to a majority.
    pub(crate) fn differs(&self) -> bool {
        self.divergence.differs.load(Ordering::Relaxed)
    }

    pub(crate) fn has_diverged(&self) -> bool {
        self.stop.is_raised() && self.divergence.of_server.contains(self.group)
    }

    fn mark_differing(&self) {
        if !self.divergence.differs.swap(true, Ordering::Relaxed) {
            let count = &self.divergence.of_server.count;
            count.fetch_add(1, Ordering::Relaxed);
            let applied = self.applied_index();
            tracing::error!(group = %self.group, applied, "this replica differs from another one of its group");
        }
    }

    fn mark_diverged(&self) {
        self.mark_differing();
        let is_new = self.divergence.of_server.groups.lock().insert(self.group);
        if is_new && let Some(machine) = self.machine() {
            self.stop.contain(|| machine.diverged()).ok();
        }
    }
}

fn leader_of(vote: &Vote) -> (u64, NodeId) {
    (vote.leader_id.term, vote.leader_id.voted_for)
}

/// Whether no log can hold both positions, since terms never decrease along a log.
fn contradict(one: LogId, other: LogId) -> bool {
    let terms = one.leader_id.term.cmp(&other.leader_id.term);
    terms != Order::Equal && terms != one.index.cmp(&other.index)
}
