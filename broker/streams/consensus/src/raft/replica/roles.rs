//! Elections that do not wait for the timeout, and the reporting of role changes to the machine.

use openraft::raft::{VoteRequest, VoteResponse};
use task_cpu::when_woken;

use super::super::frame::read_vote_answer;
use super::*;
use crate::Lane;

/// The delay between the founders' turns to start a new group's first election.
const FOUNDING_TURN: Duration = Duration::from_millis(2400);
/// The interval and the maximum number of a founder's repeated elections while the others open their replicas.
const FOUNDING_ELECTION: Duration = Duration::from_millis(100);
const FOUNDING_ELECTIONS: usize = 20;
/// The delay between the members' turns to campaign after the leader was lost.
const TAKE_OVER_TURN: Duration = Duration::from_millis(200);
/// The most campaigns after a start, and their longest time, before the election timeout takes over.
const WAKE_ATTEMPTS: usize = 3;
const WAKE_MAX: Duration = Duration::from_secs(15);
/// How long an early candidate waits for responses to its probe, and then for an existing leader to announce itself.
const ANSWER_MAX: Duration = Duration::from_millis(100);
/// The polling interval while waiting for all proposals to be resolved.
const SETTLED_POLL: Duration = Duration::from_millis(20);

impl Replica {
    /// Starts a new group's first election, unless there has been one. The founders take turns, so that they do not
    /// split the vote. The order depends on the group, which spreads leaders over the servers. A founder that is known
    /// to be offline is skipped.
    pub(super) async fn campaign_as_founder(self: Arc<Self>, members: BTreeSet<NodeId>) {
        tokio::select! {
            biased;
            () = self.stop.stopped() => return,
            () = self.founding_turn(&members) => {}
        }
        if !self.is_eligible() {
            return;
        }
        // Once openraft answers, it has published its vote.
        if self.raft.is_initialized().await.is_err() || self.term() > 0 {
            return;
        }
        self.note_campaign("the group is new");
        self.raft.trigger().elect(false).await.ok();
        // A member that had not opened its replica yet missed the first election.
        for _ in 0..FOUNDING_ELECTIONS {
            tokio::select! {
                biased;
                () = self.stop.stopped() => return,
                () = tokio::time::sleep(FOUNDING_ELECTION) => {}
            }
            if self.leader().is_some() {
                return;
            }
            self.campaign_after_start(true).await;
        }
    }

    /// A replica that is handing over knows no leader either, but must not run against its successor.
    async fn campaign_after_start(&self, with_pre_vote: bool) {
        if self.handed_over.load(std::sync::atomic::Ordering::Acquire) == 0 && self.is_eligible() {
            self.note_campaign("no leader was found after the start");
            // An error means that the group stops, which is noticed elsewhere.
            self.raft.trigger().elect(with_pre_vote).await.ok();
        }
    }

    /// Whether this replica led in its current term. It needs no pre-vote then: any other leader has a later term, which
    /// one election cannot exceed.
    fn led_last(&self) -> bool {
        let leader = self.vote().leader_id;
        let last = self.raft.data_metrics().borrow_watched().last_log;
        leader.voted_for == self.options.node
            && last.is_some_and(|it| it.leader_id.term == leader.term)
            && leader.term > 0
    }

    /// Waits for this member's turn to start the first election, which follows those of the reachable members before
    /// it.
    async fn founding_turn(&self, members: &BTreeSet<NodeId>) {
        let own = turn(self.group, self.options.node, members);
        let before: Vec<NodeId> = members
            .iter()
            .copied()
            .filter(|member| turn(self.group, *member, members) < own)
            .collect();
        let waited_for = || {
            before
                .iter()
                .filter(|node| self.reachable.is(**node) && self.may_lead(**node))
                .count()
        };
        let begun = Instant::now();
        loop {
            let count = waited_for();
            tokio::select! {
                biased;
                () = tokio::time::sleep_until(begun + FOUNDING_TURN * count as u32) => return,
                () = self.reachable.until(|| waited_for() != count) => {}
            }
        }
    }

    /// Campaigns soon after a start if no leader makes contact, because all servers may have been down. The last leader
    /// campaigns first, because the others withhold their votes from other candidates until its lease has ended.
    pub(super) async fn wake(self: Arc<Self>) {
        self.is_waking.store(true, Ordering::Relaxed);
        self.set_election_timer(false);
        let attempts = async {
            if self.vote().committed && !self.led_last() {
                // openraft renewed the last leader's lease at startup. The delay of the first turn covers the rest of
                // it.
                let timing = &self.options.timing;
                tokio::time::sleep(
                    timing
                        .election_max()
                        .saturating_sub(timing.heartbeat() * 3 / 4),
                )
                .await;
            }
            for _ in 0..WAKE_ATTEMPTS {
                self.campaign_in_turn().await;
            }
        };
        let mut metrics = self.raft.server_metrics();
        tokio::select! {
            biased;
            () = self.stop.stopped() => {}
            () = self.heard.notified() => {}
            _ = metrics.wait_until(|it| it.state == ServerState::Leader) => {}
            _ = timeout(WAKE_MAX, attempts) => {}
        }
        self.is_waking.store(false, Ordering::Relaxed);
    }

    async fn campaign_in_turn(&self) {
        let voters = self.members().voters;
        let Some(turn) = turn(self.group, self.options.node, &voters) else {
            return;
        };
        let (term, timing) = (self.term(), &self.options.timing);
        let led_last = self.led_last();
        let turn = if led_last { 0 } else { turn };
        tokio::time::sleep(timing.heartbeat() * 3 / 4 + TAKE_OVER_TURN * turn as u32).await;
        // Probe the voters first, which also makes an existing leader announce itself. Voters that just started would
        // vote for this replica, unless it is behind. Then it cannot win, and would only occupy an election slot.
        if self.is_behind(&voters).await {
            return;
        }
        tokio::time::sleep_until(self.votes_from.max(Instant::now() + ANSWER_MAX)).await;
        let campaign = async {
            // Another member may have begun an election meanwhile.
            let is_needed = self.term() == term;
            if is_needed {
                self.campaign_after_start(!led_last).await;
            }
            is_needed
        };
        self.in_election_slot(campaign).await;
    }

    pub(super) fn note_campaign(&self, reason: &'static str) {
        *self.campaign.lock() = Some((self.term(), reason));
    }

    /// Why the election of the current term took place, if this replica won it.
    pub(crate) fn election_reason(&self) -> &'static str {
        let campaign = *self.campaign.lock();
        let early = campaign.filter(|(term, _)| term + 1 == self.term());
        early.map_or(
            "no leader was heard within the election timeout",
            |(_, reason)| reason,
        )
    }

    pub(super) fn is_eligible(&self) -> bool {
        self.may_campaign() && self.may_lead(self.options.node)
    }

    /// Campaigns again soon after a split vote, which would otherwise last for a whole election timeout.
    pub(super) async fn resolve_split_votes(self: Arc<Self>) {
        loop {
            let split = async {
                self.split_vote.detected().await;
                tokio::time::sleep(TAKE_OVER_TURN + self.options.timing.slow_link_delay()).await;
            };
            tokio::select! {
                biased;
                () = self.stop.stopped() => return,
                () = split => {}
            }
            let state = self.raft.server_metrics().borrow_watched().state;
            if state == ServerState::Candidate {
                // With a pre-vote, which does not disturb a winner that has not been heard yet.
                self.raft.trigger().elect(true).await.ok();
            }
        }
    }

    /// Announces this leader, in response to a candidate that has not heard from it.
    pub(super) fn show_leadership(&self) {
        if matches!(self.role(), Role::Leader { .. }) {
            self.send_heartbeats();
        }
    }

    /// Campaigns in this replica's turn, if it still follows `lost` or has voted for it. The campaign is marked as a
    /// leadership transfer from `lost`, so that the other members do not reject it as disruptive.
    pub(crate) async fn take_over_from(self: Arc<Self>, lost: NodeId) {
        let mut voters = self.members().voters;
        voters.retain(|voter| *voter != lost && self.may_lead(*voter));
        let Some(turn) = turn(self.group, self.options.node, &voters) else {
            return;
        };
        let followed = self.followed();
        let awaited = followed.leader.or_else(|| self.leader_or_candidate());
        if awaited != Some(lost) || !self.is_eligible() {
            return;
        }
        let ready = async {
            // Every follower expires its lease now, so that it can vote for the first candidate.
            self.expire_lease(followed).await;
            // A follower that is behind goes last. It cannot win, and would use up a term and a vote that another needs.
            let turn = match self.is_behind(&voters).await {
                true => voters.len() as u32,
                false => turn as u32,
            };
            tokio::time::sleep((TAKE_OVER_TURN + self.options.timing.slow_link_delay()) * turn)
                .await;
        };
        tokio::select! {
            biased;
            () = self.stop.stopped() => {}
            () = ready => self.in_election_slot(self.campaign_against(followed)).await,
        }
    }

    /// False if another member has begun an election already.
    async fn campaign_against(&self, lost: lease::Followed) -> bool {
        let _turn = self.electing.lock().await;
        if self.followed() == lost {
            // During a long wait, this replica may have renewed the leader's lease.
            self.expire_lease(lost).await;
        }
        // Once openraft responds, it has published this replica's vote.
        self.raft.is_initialized().await.ok();
        // In a later term, even the same leader has a new lease.
        if self.followed() != lost {
            return false;
        }
        let has_fault = lost
            .leader
            .and_then(|it| self.reachable.fault(it))
            .is_some();
        self.note_campaign(match has_fault {
            true => "the former leader's disk does not work",
            false => "the former leader is unreachable",
        });
        let request = TransferLeaderRequest::new(self.vote(), self.options.node, None);
        if let Ok(Err(error)) = self.raft.handle_transfer_leader(request).await {
            tracing::debug!(group = %self.group, %error, "cannot start failover election");
        }
        true
    }

    /// Whether one of these voters has entries that this replica misses, and so does not vote for it.
    async fn is_behind(&self, voters: &BTreeSet<NodeId>) -> bool {
        let last = self.raft.data_metrics().borrow_watched().last_log;
        let answers = self.ask(voters).await;
        answers.iter().any(|answer| answer.last_log_id > last)
    }

    /// Sends these voters a pre-vote request. It changes no state, and each response reports the voter's last log
    /// position.
    async fn ask(&self, voters: &BTreeSet<NodeId>) -> Vec<VoteResponse<Types>> {
        let last = self.raft.data_metrics().borrow_watched().last_log;
        let request = Request::PreVote(VoteRequest::new(self.vote(), last)).encode(self.group);
        let others = voters.iter().filter(|voter| **voter != self.options.node);
        let calls = others.map(|voter| {
            let transport = &self.options.transport;
            transport.call(
                *voter,
                Lane::Vote,
                request.clone(),
                ANSWER_MAX + self.options.timing.slow_link_delay(),
            )
        });
        let answers = futures::future::join_all(calls).await.into_iter().flatten();
        answers
            .filter_map(|answer| read_vote_answer(answer).ok()?.ok())
            .collect()
    }

    /// Runs until the replica stops for any reason, then shuts openraft down.
    pub(super) async fn watch_roles(self: Arc<Self>) {
        self.stop.contain_task(self.report_roles()).await.ok();
        if !self.stop.is_raised() {
            let state = self.raft.metrics().borrow_watched().running_state.clone();
            self.stop.fail(&match state {
                Err(fatal) => format!("Raft log failed: {fatal}"),
                Ok(()) => "Raft task ended unexpectedly".to_owned(),
            });
        }
        let _ = self.raft.shutdown().await;
        if let Some(machine) = self.machine() {
            let role = Role::Follower { leader: None };
            self.stop
                .contain(|| self.applied.report(&*machine, role))
                .ok();
        }
    }

    /// Wakes at each change of the vote, the leader or the members, until the replica or openraft stops.
    pub(crate) async fn watch(&self) {
        tokio::select! {
            biased;
            () = self.stop.stopped() => {}
            () = async { loop { self.changed.notified().await } } => {}
        }
    }

    /// Passes each change of role to the machine's task.
    async fn report_roles(&self) {
        let mut metrics = self.raft.server_metrics();
        let (mut last, mut last_view) = (None, None);
        // Leaves out the time of the last contact with the leader, which changes with every append.
        let view_of = |it: &RaftServerMetrics<Types>| {
            let members = [&it.membership_config, &it.committed_membership_config];
            (
                it.vote,
                it.state,
                it.current_leader,
                members.map(|it| *it.log_id()),
            )
        };
        loop {
            let (role, view) = {
                let metrics = metrics.borrow_and_update();
                (role_of(&metrics), view_of(&metrics))
            };
            if last_view.replace(view) != Some(view) {
                self.changed.notify_waiters();
            }
            if last.replace(role) != Some(role) {
                if matches!(role, Role::Leader { .. }) {
                    self.set_election_timer(false);
                }
                let told = self.raft.external_state_machine_request(move |state| {
                    async move { state.want_role(role) }.boxed()
                });
                if told.await.is_err() {
                    break;
                }
            }
            tokio::select! {
                biased;
                () = when_woken(self.stop.stopped()) => break,
                () = when_woken(self.continuity.interrupted.notified()) => {
                    self.pause().await;
                    last = None;
                }
                changed = metrics.wait_until(|it| view_of(it) != view) => if changed.is_err() { break },
            }
        }
    }

    /// Suspends the leadership after a command was refused, until all proposals are resolved.
    async fn pause(&self) {
        tracing::debug!(group = %self.group, "leadership suspended until pending proposals are resolved");
        let told = self
            .raft
            .external_state_machine_request(|state| async move { state.report_role() }.boxed());
        // An error means that the group stops, which is noticed elsewhere.
        told.await.ok();
        while self.in_flight.count() > 0 || self.leads_without_commands() {
            tokio::select! {
                biased;
                () = self.stop.stopped() => return,
                () = tokio::time::sleep(SETTLED_POLL) => {}
            }
        }
        self.continuity.resume();
    }

    /// Whether openraft considers this replica the leader, but would reject commands.
    fn leads_without_commands(&self) -> bool {
        let state = self.raft.server_metrics().borrow_watched().state;
        let has_handed_over = self.handed_over.load(Ordering::Acquire) >= self.term();
        state == ServerState::Leader && (has_handed_over || !self.is_carried())
    }
}

/// How many members have their turn before this one.
fn turn(group: GroupId, node: NodeId, members: &BTreeSet<NodeId>) -> Option<u64> {
    let count = members.len() as u64;
    let place = members.iter().position(|member| *member == node)? as u64;
    let first = config::mix(group.0) % count;
    Some((place + count - first) % count)
}

fn role_of(metrics: &RaftServerMetrics<Types>) -> Role {
    if metrics.state == ServerState::Leader {
        return Role::Leader {
            term: metrics.vote.leader_id.term,
        };
    }
    let leader = metrics
        .current_leader
        .filter(|leader| *leader != metrics.id);
    Role::Follower { leader }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_member_has_a_turn_of_its_own_and_the_first_differs_by_group() {
        let members: BTreeSet<NodeId> = [3, 5, 8].map(NodeId).into();
        let mut first = BTreeSet::new();
        for group in 0..32 {
            let turn = |node| turn(GroupId(group), NodeId(node), &members).expect("a member");
            let mut turns = [turn(3), turn(5), turn(8)];
            first.extend([3, 5, 8].into_iter().filter(|node| turn(*node) == 0));
            turns.sort_unstable();
            assert_eq!(turns, [0, 1, 2]);
        }
        assert_eq!(first.len(), 3);
        assert_eq!(turn(GroupId(1), NodeId(4), &members), None);
    }
}
