//! A leader's ordered queue of proposals for the log.

use std::collections::VecDeque;

use budget::Reason;
use bytes::Bytes;
use consensus::{Group, ProposeError};
use jetstream::command::{Action, ConsumerProgress};
use jetstream::staging::is_batched;
use jetstream::stream::objects::metadata_bucket;
use jetstream::{ApiError, Publish};

use super::atomic::AtomicBatches;
use super::consumers::Collected;
use crate::bus::Outgoing;
use crate::replica::acks::publish_reply;
use crate::replica::batch::{PublishBatch, place};
use crate::replica::proposals::Waiter;
use crate::replica::{Draft, Propose, Replica};

/// The maximum number of commands with consumer progress that are buffered while the log is busy.
const MAX_WAITING_PROGRESS: usize = 1024;

/// The minimum time between two ticks.
const TICK_INTERVAL_NS: i64 = 10_000_000;
/// A tick stops waiting for the next write once this many messages have reached `max_age`.
const AGE_BACKLOG_MESSAGES: u64 = 8192;
/// How long the time of that is cached, because finding it reads a message.
const AGE_BACKLOG_CACHE_NS: i64 = 1_000_000_000;
/// The maximum number of progress facts in one command, unless all belong to one consumer. A consumer name counts as
/// [`NAME_FACTS`].
const MAX_COMMAND_FACTS: usize = 16_384;
const NAME_FACTS: usize = 8;

/// The output of a round that the log has not accepted yet.
pub struct Outbox {
    /// The role count that identifies this outbox's leadership.
    role_count: u64,
    publishes: VecDeque<Proposal>,
    /// Atomic batches that are not complete.
    atomic: AtomicBatches,
    /// Whether the last proposal had a single publisher.
    was_single: bool,
    /// No tick is proposed before this time.
    next_tick_ns: i64,
    /// When the next tick is due, as of the last round.
    tick_due_ns: Option<i64>,
    /// The result of [`Outbox::age_backlog_ns`], and the time at which it becomes stale.
    age_backlog: Option<(i64, i64)>,
    pub progress: Collected,
    waiting: VecDeque<(Vec<ConsumerProgress>, Vec<Outgoing>)>,
}

/// Messages for one command.
struct Proposal {
    batch: PublishBatch,
    /// Present if all messages are stored, or none. Otherwise each is validated on its own.
    atomic_id: Option<String>,
}

impl Proposal {
    /// Refuses the messages that exceed a limit of the server or the account. Returns false if none is left.
    /// Fails, and refuses nothing, if the log does not accept the rules that must precede the messages.
    fn admit(&mut self, replica: &Replica, role_count: u64) -> Result<bool, ProposeError> {
        let (free_ids, has_leases, lacks_rules) = replica.read(|machine| {
            (
                machine.free_message_ids(),
                machine.is_configured_for_leases(),
                replica.lacks_level_6_rules(machine),
            )
        });
        if lacks_rules {
            replica.propose_as(role_count, Group::propose, Action::BeginLevel6Rules, None)?;
        }
        if has_leases && !self.admit_to_leases(replica) {
            return Ok(false);
        }
        let is_out_of_ids = free_ids < replica.publishes_in_flight() + self.messages().len();
        if !is_out_of_ids && replica.admits_all(self.messages().iter()) {
            return Ok(true);
        }
        let mut check = replica.message_check();
        Ok(self.retain(replica, |message| {
            let checked = match is_out_of_ids && replica.read(|it| it.has_new_id(&message.headers))
            {
                true => Err(Reason::MessageIds),
                false => check(message),
            };
            checked.map_err(|reason| replica.refusal(reason, 1))
        }))
    }

    /// Refuses the touches that cannot be promised yet. Returns false if no message is left.
    fn admit_to_leases(&mut self, replica: &Replica) -> bool {
        replica
            .touch_check()
            .is_none_or(|check| self.retain(replica, check))
    }

    /// Refuses the messages that fail a check; false if none is left.
    fn retain(
        &mut self,
        replica: &Replica,
        mut check: impl FnMut(&Publish) -> Result<(), ApiError>,
    ) -> bool {
        if self.atomic_id.is_some() {
            let checked = self.messages().iter().try_for_each(check);
            return checked
                .map_err(|error| refuse(replica, self, error))
                .is_ok();
        }
        let (mut refused, sends_acks) = (Vec::new(), !replica.assignment().config.no_ack);
        let mut kept = self.batch.unanswered.new_batch();
        for (message, reply, follower) in std::mem::take(&mut self.batch).into_each() {
            let Err(error) = check(&message) else {
                kept.push(message, reply, follower);
                continue;
            };
            if let Some(follower) = follower {
                follower.decided(Err(error.to_string()));
            }
            let reply = reply.filter(|_| sends_acks);
            refused.extend(reply.map(|reply| refusal(replica, reply, error)));
        }
        self.batch = kept;
        replica.send(&refused);
        !self.messages().is_empty()
    }

    fn messages(&self) -> &[Publish] {
        &self.batch.publishes
    }

    /// [Lends](PublishBatch::lend) the messages to their command.
    fn draft(&mut self, replica: &Replica) -> Draft<'_> {
        let is_fast = self.atomic_id.is_none() && self.batch.has_fast();
        let places = is_fast.then(|| self.batch.places());
        let (messages, encoded) = self.batch.lend();
        let action = match (self.atomic_id.clone(), places) {
            (Some(id), _) => Action::AtomicBatch { id, messages },
            (None, Some(replies)) => Action::FastBatch {
                messages,
                replies,
                bounds: replica.admission.batches.bounds(),
            },
            (None, None) if messages.iter().any(|it| metadata_bucket(it).is_some()) => {
                Action::ObjectBatch(messages)
            }
            (None, None) => Action::PublishBatch(messages),
        };
        Draft { action, encoded }
    }
}

impl Outbox {
    /// Creates the outbox of the leadership with this role count; see [`Replica::propose_as`].
    pub(crate) fn new(replica: &Replica, role_count: u64) -> Self {
        Outbox {
            role_count,
            atomic: AtomicBatches::new(replica),
            publishes: VecDeque::new(),
            was_single: false,
            next_tick_ns: 0,
            tick_due_ns: None,
            age_backlog: None,
            progress: Collected::default(),
            waiting: VecDeque::new(),
        }
    }

    pub(crate) fn is_blocked(&self) -> bool {
        !self.publishes.is_empty() || !self.waiting.is_empty()
    }

    pub(crate) fn has_space(&self) -> bool {
        self.waiting.len() < MAX_WAITING_PROGRESS
    }

    /// The next time at which a batch times out or a tick is due.
    pub(crate) fn next_deadline(&self) -> Option<i64> {
        let batch_ns = self.atomic.next_deadline();
        batch_ns.into_iter().chain(self.tick_due_ns).min()
    }

    /// Triggers expiry if any is due.
    pub(crate) fn tick_if_due(&mut self, replica: &Replica) {
        let (expiry_ns, lacks_rules) = replica.query(|machine| {
            (
                machine.next_expiry_ns(),
                replica.lacks_level_6_rules(machine),
            )
        });
        self.tick_due_ns = expiry_ns.map(|expiry_ns| {
            let now_ns = replica.now_ns();
            let expiry_ns = expiry_ns.min(self.age_backlog_ns(replica, now_ns));
            // Any command can fire a schedule, so missing rules begin at once. Their command also acts as a tick.
            let (expiry_ns, tick) = match lacks_rules {
                true => (now_ns, Action::BeginLevel6Rules),
                false => (expiry_ns, Action::Tick),
            };
            if now_ns >= expiry_ns.max(self.next_tick_ns) {
                self.next_tick_ns = now_ns + TICK_INTERVAL_NS;
                replica.propose(tick, None).ok();
            }
            expiry_ns.max(self.next_tick_ns)
        });
    }

    /// When [`AGE_BACKLOG_MESSAGES`] will have reached `max_age`; `i64::MAX` if the stream has fewer.
    fn age_backlog_ns(&mut self, replica: &Replica, now_ns: i64) -> i64 {
        if let Some((due_ns, stale_ns)) = self.age_backlog
            && now_ns < stale_ns
        {
            return due_ns;
        }
        let due_ns = replica.query(|machine| machine.age_backlog_ns(AGE_BACKLOG_MESSAGES));
        let due_ns = due_ns.unwrap_or(i64::MAX);
        let stale_ns = due_ns.min(now_ns.saturating_add(AGE_BACKLOG_CACHE_NS));
        self.age_backlog = Some((due_ns, stale_ns));
        due_ns
    }

    /// Proposes the queued commands, oldest first, until the log is busy.
    pub(crate) fn flush(&mut self, replica: &Replica) {
        self.flush_progress(replica);
        if self.waiting.is_empty() {
            self.propose(replica);
        }
    }

    /// Proposes the consumers' progress, until the log is busy.
    pub(crate) fn flush_progress(&mut self, replica: &Replica) {
        let collected = std::mem::take(&mut self.progress);
        // Drop the progress if the replica has failed: a consumer that could not read the index may have skipped messages.
        if !collected.is_empty() && replica.failure().is_none() {
            let (mut command, mut facts) = (Vec::new(), 0);
            for one in collected.progress {
                let size = one.progress.weight() + NAME_FACTS;
                if facts > 0 && facts + size > MAX_COMMAND_FACTS {
                    self.waiting
                        .push_back((std::mem::take(&mut command), Vec::new()));
                    facts = 0;
                }
                facts += size;
                command.push(one);
            }
            self.waiting.push_back((command, collected.confirmations));
        }
        while let Some((progress, confirmations)) = self.waiting.pop_front() {
            let waiter =
                (!confirmations.is_empty()).then(|| Waiter::Confirmations(confirmations.clone()));
            let action = Action::ConsumerProgress(progress.clone());
            let proposed = replica.propose_as(self.role_count, Group::propose, action, waiter);
            if let Err(ProposeError::Busy | ProposeError::Full) = proposed {
                self.waiting.push_front((progress, confirmations));
                return;
            }
        }
    }

    /// Queues publishes. They are proposed at once unless the log is busy.
    pub(crate) fn publish(&mut self, replica: &Replica, batch: PublishBatch) {
        if replica.read(|machine| machine.config().allow_atomic) {
            self.stage(replica, batch);
        } else {
            self.atomic.clear();
            self.queue(batch, None);
        }
        self.propose(replica);
    }

    /// Defers the proposals that the log did not accept to the next leader.
    pub(crate) fn leave_over(self, replica: &Replica) {
        for proposal in self.publishes {
            leave(replica, proposal);
        }
    }

    /// Abandons the atomic batches that have timed out.
    pub(crate) fn expire_batches(&mut self, replica: &Replica) {
        self.atomic.expire(replica);
    }

    /// Sets the messages of atomic batches aside until their batch is complete.
    fn stage(&mut self, replica: &Replica, batch: PublishBatch) {
        let unanswered = batch.unanswered.clone();
        let mut each = unanswered.new_batch();
        let mut out = Vec::new();
        for (message, reply, follower) in batch.into_each() {
            if !is_batched(&message) || place(&message, reply.as_ref()).is_some() {
                each.push(message, reply, follower);
                continue;
            }
            let accepted = self
                .atomic
                .accept(replica, message, reply, follower, &mut out);
            if let Some((id, complete)) = accepted {
                self.add_each(std::mem::replace(&mut each, unanswered.new_batch()));
                self.queue(complete, Some(id));
            }
        }
        self.atomic.detach();
        self.add_each(each);
        if !out.is_empty() {
            replica.send(&out);
        }
    }

    fn add_each(&mut self, each: PublishBatch) {
        if !each.publishes.is_empty() {
            self.queue(each, None);
        }
    }

    fn queue(&mut self, batch: PublishBatch, atomic_id: Option<String>) {
        self.publishes.push_back(Proposal { batch, atomic_id });
    }

    fn propose(&mut self, replica: &Replica) {
        while let Some(mut proposal) = self.publishes.pop_front() {
            let proposed = match proposal.admit(replica, self.role_count) {
                Ok(true) => self.submit(replica, &mut proposal),
                Ok(false) => continue,
                Err(error) => Err(error),
            };
            match proposed {
                Err(ProposeError::Busy) => return self.publishes.push_front(proposal),
                Err(ProposeError::Full) => {
                    let error = replica.refusal(Reason::DiskFull, proposal.messages().len());
                    refuse(replica, &proposal, error);
                }
                Err(ProposeError::TooLarge { limit, .. }) => {
                    (replica.memory_share()).refuse(Reason::MessageSize, proposal.messages().len());
                    let detail = format!("message too large: the limit is {limit} bytes");
                    refuse(replica, &proposal, ApiError::stream_store_failed(detail));
                }
                Err(ProposeError::NotLeader { .. }) => leave(replica, proposal),
                Err(ProposeError::Closed) => {
                    refuse(replica, &proposal, ApiError::CLUSTER_NOT_AVAIL)
                }
                Ok(()) => {}
            }
        }
    }

    /// Hands a proposal to the log. After an error, the proposal still has its messages.
    fn submit(&mut self, replica: &Replica, proposal: &mut Proposal) -> Result<(), ProposeError> {
        let (batch, replies) = (&proposal.batch, proposal.batch.replies.clone());
        let propose = self.way_of(&replies);
        let waiter = Waiter::Publishers(replies, batch.unanswered.clone(), batch.traces.clone());
        let draft = proposal.draft(replica);
        let proposed = replica.propose_as(self.role_count, propose, draft, Some(waiter));
        if proposed.is_err() {
            proposal.batch.restore();
        }
        proposed
    }

    /// Chooses how to propose. If publishes arrive one at a time, their publisher waits for each ack, so this task has
    /// nothing else to do and may block on the log write. Otherwise it keeps collecting publishes during the write.
    fn way_of(&mut self, replies: &[Option<Bytes>]) -> Propose {
        let is_single = matches!(replies, [Some(_)]);
        match std::mem::replace(&mut self.was_single, is_single) && is_single {
            true => Group::propose_and_rest,
            false => Group::propose,
        }
    }
}

/// Defers a proposal to the next leader. Atomic batches are refused instead, and their clients send them again.
fn leave(replica: &Replica, proposal: Proposal) {
    match proposal.atomic_id {
        None => replica.defer(proposal.batch),
        Some(_) => refuse(replica, &proposal, ApiError::CLUSTER_NOT_AVAIL),
    }
}

/// Notifies the publishers of why nothing was stored. This changes no state, so the next publish is attempted as usual.
fn refuse(replica: &Replica, proposal: &Proposal, error: ApiError) {
    proposal.batch.traces.refuse(&error.to_string());
    replica.refuse(proposal.batch.replies.iter().flatten().cloned(), error);
}

pub(super) fn refusal(replica: &Replica, reply: Bytes, error: ApiError) -> Outgoing {
    publish_reply(&replica.acks, reply, &Err(error))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use jetstream::StreamConfig;
    use storage::wal::GroupId;

    use super::*;
    use crate::env::StorageEnv;
    use crate::level::Level;
    use crate::testing;

    /// The leader of a stream whose first publish must follow `BeginLevel6Rules`.
    async fn leader(env: &Arc<StorageEnv>) -> Arc<Replica> {
        env.level.set(Level::NEWEST);
        let assignment = testing::assignment(StreamConfig {
            allow_msg_schedules: true,
            ..StreamConfig::default()
        });
        let replica = Replica::open(env.clone(), assignment).unwrap();
        let group = env
            .consensus
            .local(GroupId(replica.id()), replica.clone())
            .await;
        replica.attach(group.unwrap());
        assert!(replica.read(|it| replica.lacks_level_6_rules(it)));
        replica
    }

    fn publish_without_reply(outbox: &mut Outbox, replica: &Replica) {
        let message = Publish {
            subject: "a".into(),
            ..Publish::default()
        };
        let mut batch = PublishBatch::default();
        batch.push(message, None, None);
        outbox.publish(replica, batch);
    }

    #[tokio::test]
    async fn a_publish_waits_while_the_log_is_too_busy_for_its_rules() {
        let env = testing::env();
        let replica = leader(&env).await;
        let refusal = std::iter::repeat_with(|| replica.propose(Action::Tick, None))
            .take(2 * env.consensus.limits().in_flight_count_max)
            .find_map(Result::err);
        assert!(matches!(refusal, Some(ProposeError::Busy)));
        let mut outbox = Outbox::new(&replica, replica.role_count());
        publish_without_reply(&mut outbox, &replica);
        assert!(outbox.is_blocked());

        let stored = async {
            while replica.read(|it| it.store().last_seq()) == 0 {
                env.wal.commit_pending();
                tokio::task::yield_now().await;
                outbox.flush(&replica);
            }
        };
        let stored = tokio::time::timeout(Duration::from_secs(60), stored).await;
        assert!(stored.is_ok());
        assert!(replica.read(|it| it.has_level_6_rules()));
    }

    #[tokio::test]
    async fn a_publish_goes_to_the_next_leader_if_its_rules_cannot_begin_here() {
        let env = testing::env();
        let replica = leader(&env).await;
        let mut outbox = Outbox::new(&replica, replica.role_count().wrapping_sub(1));
        publish_without_reply(&mut outbox, &replica);
        assert!(replica.next_deferred().is_some());
    }
}
