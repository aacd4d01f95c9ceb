//! Committed commands become state, and their effects reach whoever waits.

use std::iter::Peekable;
use std::sync::Arc;

use bytes::Bytes;
use consensus::{Machine, MachineError, Role, SnapshotReader, SnapshotWriter, WriteCheckpoint};
use jetstream::api::publish::PubAckWriter;
use jetstream::codec::Damaged;
use jetstream::command::Action;
use jetstream::config::{Compression, Retention};
use jetstream::consumer::config::DeliverPolicy;
use jetstream::stream::{Answer, ApplyError, BatchReply};
use jetstream::{ApiError, Command, Effect, StreamMachine};
use messages::{Backlog, ColdRead};
use tokio::sync::oneshot;

use super::acks::{PUBLISH_ACK_BYTES, publish_reply};
use super::batch::{PublishBatch, Unanswered};
use super::events::ChangeEvent;
use super::log_gate::LogGate;
use super::reads::Preload;
use super::writes::is_long_backlog;
use super::{Replica, State, is_large, snapshot};
use crate::bus::Outgoing;
use crate::executions::RequestId;
use crate::level::Level;
use crate::replica::proposals::{Decision, Undecided, Waiter};

impl Machine for Replica {
    fn apply(&self, index: u64, command: Bytes) {
        self.apply_batch(&mut vec![(index, command)]);
    }

    fn apply_batch(&self, commands: &mut Vec<(u64, Bytes)>) {
        self.apply_commands(commands.drain(..).map(|(index, bytes)| {
            // The level decides only how this replica stores a message.
            let may_borrow = bytes.len() >= self.env.options.files.borrow_bytes_min
                && self.env.level.get() >= Level::V3;
            let logged = may_borrow.then(|| bytes.clone());
            (index, Command::decode(bytes), logged)
        }));
    }

    fn role(&self, role: Role) {
        self.role.set(role, || {
            // Every earlier proposal of this server that reached the log has been applied.
            self.log.proposals.lock().forget_all();
            self.read(|machine| {
                let mut clock = self.role.clock.lock();
                clock.take_over(machine.timeline(), self.env.clock.read());
            });
        });
    }

    fn refused(&self, command: Bytes) {
        if let Ok(command) = Command::decode(command) {
            let waiter = command
                .proposal
                .and_then(|id| self.log.proposals.lock().take(id));
            match (command.action, waiter) {
                (
                    Action::PublishBatch(publishes)
                    | Action::FastBatch {
                        messages: publishes,
                        ..
                    },
                    Some(Waiter::Publishers(replies, unanswered, traces)),
                ) => {
                    self.defer(PublishBatch {
                        publishes,
                        replies,
                        unanswered,
                        traces,
                    });
                }
                (_, Some(Waiter::Request(_, requester))) => {
                    requester.send(Err(Undecided::Refused)).ok();
                }
                (Action::Copy(copied), _) => {
                    if let Some(mailbox) = self.role.mailbox() {
                        let (source, stalled) = (copied.source, Some(ApiError::CLUSTER_NOT_AVAIL));
                        mailbox.post(ChangeEvent::Copied { source, stalled });
                    }
                }
                _ => {}
            }
        }
        self.log.applied.notify_waiters();
    }

    fn takes_space(&self, command: &Bytes) -> bool {
        Command::decode(command.clone()).is_ok_and(|it| LogGate::applies_to(&it.action))
    }

    /// Clients are served by the leader.
    fn may_lag_on_followers(&self) -> bool {
        true
    }

    fn checkpoint(&self, seal: Bytes) -> Result<(), MachineError> {
        self.compact();
        self.write_checkpoint(self.capture(seal)?)
    }

    fn prepare_checkpoint(&self) {
        self.compact();
    }

    fn capture_checkpoint(self: Arc<Self>, seal: Bytes) -> Result<WriteCheckpoint, MachineError> {
        let captured = self.capture(seal)?;
        Ok(Box::new(move || self.write_checkpoint(captured)))
    }

    fn seal(&self) -> Option<Bytes> {
        self.files.directory.seal_at_open()
    }

    fn snapshot(&self) -> Result<Box<dyn SnapshotReader>, MachineError> {
        let replica = self
            .this
            .upgrade()
            .ok_or_else(|| MachineError::new("replica is closing"))?;
        if let Some(reason) = self.failure() {
            return Err(MachineError::new(reason));
        }
        Ok(Box::new(snapshot::Reader::new(replica)))
    }

    fn receive(&self) -> Result<Box<dyn SnapshotWriter>, MachineError> {
        let replica = self
            .this
            .upgrade()
            .ok_or_else(|| MachineError::new("replica is closing"))?;
        Ok(Box::new(snapshot::Writer::new(replica)))
    }

    fn resume_point(&self) -> Bytes {
        snapshot::resume_point(self)
    }
}

/// Whether applying an action may take long.
fn may_visit_many(action: &Action, machine: &StreamMachine) -> bool {
    let may = match action {
        Action::Purge(purge) => {
            purge.filter.is_empty()
                || !subject::is_literal(&purge.filter)
                || machine.store().subject_count(&purge.filter) >= super::LARGE_MESSAGES
        }
        Action::UpdateConfig(_) | Action::RememberIds(_) => true,
        Action::CreateConsumer { config, .. } => {
            config.deliver_policy == DeliverPolicy::LastPerSubject && config.has_wildcards()
        }
        Action::UpdateConsumer { .. } | Action::DeleteConsumer { .. } => {
            machine.config().retention != Retention::Limits
        }
        _ => false,
    };
    may && is_large(machine)
}

/// Growth after which a stream reports its memory without waiting to be asked.
const MEMORY_REPORT_MESSAGES: u64 = 4096;
const MEMORY_REPORT_BYTES: u64 = 1 << 20;

/// What decides whether a stream reports its memory and its storage.
#[derive(Clone, Copy)]
struct Sizes {
    bytes: u64,
    /// Any change of these is worth a report.
    steps: [u64; 4],
}

impl Sizes {
    fn of(machine: &StreamMachine) -> Sizes {
        let (store, consumers) = (machine.store(), machine.consumers());
        Sizes {
            bytes: store.bytes(),
            steps: [
                store.last_seq() / MEMORY_REPORT_MESSAGES,
                machine.assignment_version(),
                consumers.config_bytes(),
                consumers.state_bytes() / MEMORY_REPORT_BYTES,
            ],
        }
    }
}

/// Who waits for the outcome of a request.
type Requester = oneshot::Sender<Decision>;

/// What applying a run of commands leaves to do once the state is unlocked.
#[derive(Default)]
struct Outcome {
    is_leader: bool,
    /// Of the command that is being applied.
    effects: Vec<Effect>,
    messages: Vec<Outgoing>,
    republished: Vec<Outgoing>,
    unanswered: Vec<Unanswered>,
    events: Vec<ChangeEvent>,
    purges: Vec<(String, u64)>,
    /// Fast batches that were refused because too many are open.
    refused_batches: usize,
    answers: Vec<(Requester, Result<Answer, ApiError>)>,
}

/// A command with its index, and with its bytes in the log if the store may borrow from them.
type Committed = (u64, Result<Command, Damaged>, Option<Bytes>);

impl State {
    /// Why the machine has stopped. A query that could not read the store's index stops it as a command would.
    pub(super) fn failure(&self) -> Option<String> {
        let of_index = || Some(self.machine.store().check_index().err()?.to_string());
        self.failed.clone().or_else(of_index)
    }

    /// A snapshot may have brought the machine beyond the position of the log.
    fn skips(&self, index: u64) -> bool {
        index <= self.machine.applied_index() || self.failed.is_some()
    }

    /// The disk reads that a command would wait for.
    fn cold_reads(&mut self, (index, command, _): &Committed) -> Option<Vec<ColdRead>> {
        let command = command.as_ref().ok().filter(|_| !self.skips(*index))?;
        messages::collect_cold(|| self.machine.prefetch(command)).err()
    }
}

impl Replica {
    pub(super) fn apply_commands(&self, commands: impl Iterator<Item = Committed>) {
        let (mut commands, mut preload) = (commands.peekable(), Preload::default());
        while commands.peek().is_some() {
            let (reads, backlog) = self.apply_in_memory(&mut commands, &mut preload);
            if let Some(backlog) = backlog {
                self.write_backlog(&backlog);
            }
            if let Some(reads) = reads {
                preload.load(&self.env.memory, reads);
            }
        }
    }

    /// Stops when there is work for the disk, and returns that: the reads of the next command, and the queued writes.
    fn apply_in_memory(
        &self,
        commands: &mut Peekable<impl Iterator<Item = Committed>>,
        preload: &mut Preload,
    ) -> (Option<Vec<ColdRead>>, Option<Arc<Backlog>>) {
        let mut cold = None;
        let mut outcome = Outcome {
            is_leader: self.is_leader(),
            ..Outcome::default()
        };
        let mut state = crate::blocking::write(&self.state);
        let before = Sizes::of(&state.machine);
        state.machine.store_mut().defer_writes(true);
        while let Some(committed) = commands.next_if(|next| {
            cold = state.cold_reads(next).filter(|_| preload.may_continue());
            cold.is_none()
        }) {
            let _preloaded = std::mem::take(preload);
            if let Err(reason) = self.apply_one(&mut state, committed, &mut outcome) {
                self.fail(&mut state, reason);
                break;
            }
            let backlog = state.machine.store().backlog();
            if backlog.is_some_and(|it| is_long_backlog(it)) {
                break;
            }
        }
        state.machine.store_mut().defer_writes(false);
        let backlog = state.machine.store().backlog().cloned();
        self.account_for(&state.machine, before, &mut outcome);
        drop(state);
        self.deliver(outcome);
        (cold, backlog)
    }

    /// An error is the reason to stop the replica.
    fn apply_one(
        &self,
        state: &mut State,
        (index, command, logged): Committed,
        outcome: &mut Outcome,
    ) -> Result<(), String> {
        if state.skips(index) {
            return Ok(());
        }
        // Every replica reads the same bytes. To go on would make them differ from what a newer version would have done.
        let command =
            command.map_err(|error| format!("cannot decode command at index {index}: {error}"))?;
        if let Action::DeleteMsg {
            no_erase: false, ..
        } = command.action
        {
            state.erased_until = index;
        }
        let machine = &mut state.machine;
        let applied = crate::blocking::run(may_visit_many(&command.action, machine), || {
            // Only finished segments are compressed, and one that borrows can stay open for three times as long.
            let logged = logged.filter(|_| machine.config().compression == Compression::None);
            machine
                .store_mut()
                .set_command(logged.map(|bytes| (index, bytes)));
            let applied = machine.apply(index, &command, &mut outcome.effects);
            machine.store_mut().set_command(None);
            applied
        });
        applied.map_err(|error| self.note_failure(index, &error))?;
        if let Some(id) = command.proposal
            && let Some(request) = RequestId::from_proposal_number(id.number)
            && let Some(recorder) = self.log.recorder.get()
        {
            recorder.applied(index, request);
        }
        let mut waiter = command
            .proposal
            .and_then(|id| self.log.proposals.lock().take(id));
        if let Some(Waiter::Publishers(replies, _, traces)) = &mut waiter {
            if machine.config().no_ack {
                // Publishers to such a stream may have used a reply subject of their own.
                replies.fill(None);
            }
            if !traces.is_empty() {
                traces.tell(machine, &command.action, &outcome.effects);
            }
        }
        outcome.take(&self.acks, waiter);
        Ok(())
    }

    /// Records what the next opening has to repair, and returns the reason for stopping.
    fn note_failure(&self, index: u64, error: &ApplyError) -> String {
        match (error, &self.env.archive) {
            // It is opened again with all its messages here.
            (ApplyError::Store(messages::Error::Archived { .. }), Some(archive)) => {
                archive.keep_home(self.assignment.read().group);
            }
            (ApplyError::Store(messages::Error::Damaged { seq }), _) => {
                self.reopening.lock().missing_seq = Some(*seq);
            }
            _ => {}
        }
        match error {
            ApplyError::Store(_) => error.to_string(),
            ApplyError::Invariant(_) => format!("command at index {index}: {error}"),
        }
    }

    /// Updates what has to change together with the state.
    fn account_for(&self, machine: &StreamMachine, before: Sizes, outcome: &mut Outcome) {
        let now = self.env.clock.read();
        self.role.clock.lock().applied(machine.timeline(), now);
        if !outcome.purges.is_empty()
            && let Some(mailbox) = self.role.mailbox()
        {
            mailbox.purges.lock().append(&mut outcome.purges);
        }
        let after = Sizes::of(machine);
        if after.steps != before.steps
            || after.bytes / MEMORY_REPORT_BYTES > before.bytes / MEMORY_REPORT_BYTES
        {
            self.charge_memory(machine);
        }
        self.admission.batches.set(machine.open_batch_count());
        if after.bytes != before.bytes {
            self.admission
                .count_stored(before.bytes, after.bytes, outcome.is_leader);
        }
    }

    fn deliver(&self, mut outcome: Outcome) {
        // First: a client that gets its response may look at the consumers at once.
        let mailbox = self.role.mailbox().filter(|_| !outcome.events.is_empty());
        if let Some(mailbox) = &mailbox {
            mailbox.events.lock().append(&mut outcome.events);
        }
        // Likewise, it may look for the republished copy.
        outcome.republished.append(&mut outcome.messages);
        if !outcome.republished.is_empty() {
            self.env.bus.publish(&self.account(), &outcome.republished);
        }
        drop(outcome.unanswered);
        if outcome.refused_batches > 0 {
            self.memory_share()
                .refuse(budget::Reason::OpenBatches, outcome.refused_batches);
        }
        if let Some(mailbox) = mailbox {
            mailbox.wake.notify_one();
        }
        for (requester, answer) in outcome.answers {
            requester.send(Ok(answer)).ok();
        }
        self.log.applied.notify_waiters();
    }

    pub fn take_out_of_service(&self, reason: String) {
        self.fail(&mut crate::blocking::write(&self.state), reason);
    }

    pub(super) fn fail(&self, state: &mut State, reason: String) {
        let (account, stream) = self.key();
        tracing::error!(account, stream, reason, "stream replica stopped");
        state.failed = Some(reason);
    }
}

impl Outcome {
    fn take(&mut self, acks: &PubAckWriter, waiter: Option<Waiter>) {
        let mut publishers = Vec::new();
        let mut request = None;
        match waiter {
            Some(Waiter::Publishers(replies, unanswered, _)) => {
                publishers = replies;
                self.unanswered.push(unanswered);
            }
            Some(Waiter::Confirmations(replies)) => self.messages.extend(replies),
            Some(Waiter::Request(_, sender)) => request = Some(sender),
            None => {}
        }
        // Scheduled and copied messages have no waiter.
        let republishes = self.is_leader || !publishers.is_empty() || request.is_some();
        for effect in self.effects.drain(..) {
            match effect {
                Effect::Published { position, outcome } => {
                    if let Some(requester) = request.take() {
                        let answer = outcome.map(|ack| Answer::Published { seq: ack.seq });
                        self.answers.push((requester, answer));
                        continue;
                    }
                    // An atomic batch has one publisher, whichever message decided.
                    let reply = match &publishers[..] {
                        [only] => Some(only),
                        each => each.get(position),
                    };
                    if let Some(Some(reply)) = reply {
                        self.messages
                            .push(publish_reply(acks, reply.clone(), &outcome));
                    }
                }
                Effect::BatchTold { position, reply } => {
                    if let Some(Some(to)) = publishers.get(position) {
                        let too_many =
                            BatchReply::End(Err(ApiError::BATCH_PUBLISH_TOO_MANY_INFLIGHT));
                        self.refused_batches += usize::from(reply == too_many);
                        let mut text = Vec::with_capacity(PUBLISH_ACK_BYTES);
                        acks.write_batch_reply(&reply, &mut text);
                        self.messages.push(Outgoing::new(to.clone(), text));
                    }
                }
                Effect::Answered(answer) => {
                    if let Some(requester) = request.take() {
                        self.answers.push((requester, answer));
                    }
                }
                Effect::Republish {
                    subject,
                    headers,
                    payload,
                } if republishes && !wire::reserved::is_destination(&subject) => {
                    self.republished.push(Outgoing {
                        subject,
                        shown: None,
                        reply: None,
                        headers,
                        payload,
                    });
                }
                Effect::Republish { .. } => {}
                Effect::ConsumersPurged(purges) => {
                    self.purges.extend(purges);
                    self.events.push(ChangeEvent::MessagesChanged);
                }
                other => self.events.extend(ChangeEvent::from_effect(other)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, OnceLock, Weak};

    use jetstream::consumer::ConsumerConfig;
    use jetstream::{Publish, StreamConfig};
    use parking_lot::Mutex;
    use storage::fs::SimFs;

    use super::*;
    use crate::bus::{Bus, Handler, SubscriptionId};
    use crate::leader::{Leader, LocalStream};
    use crate::replica::traces::Traces;
    use crate::testing;

    const CONSUMER: &str = "C";

    /// A publisher that asks what the consumer has to do as soon as it hears anything.
    #[derive(Default)]
    struct Curious {
        replica: OnceLock<Weak<LocalStream>>,
        pending: Mutex<Vec<u64>>,
    }

    impl Bus for Curious {
        fn subscribe(&self, _: &str, _: &str, _: Arc<dyn Handler>) -> SubscriptionId {
            SubscriptionId(0)
        }

        fn unsubscribe(&self, _: SubscriptionId) {}

        fn publish(&self, _: &str, _: &[Outgoing]) {
            let local = self.replica.get().and_then(Weak::upgrade);
            let local = local.expect("the stream is there");
            let leadership = local.leadership().expect("it is led here");
            let pending = leadership.with_consumers(&local.replica, |consumers| {
                let delivery = consumers
                    .inspect(&local.replica, CONSUMER)
                    .expect("it is there");
                delivery.live_info().num_pending
            });
            self.pending.lock().push(pending);
        }

        fn has_interest(&self, _: &str, _: &str) -> bool {
            false
        }
    }

    #[tokio::test]
    async fn who_is_told_that_a_message_is_stored_finds_it_with_consumers() {
        let curious = Arc::new(Curious::default());
        let env = testing::env_with_bus(curious.clone());
        let assignment = testing::assignment(StreamConfig {
            subjects: vec!["a".into()],
            ..StreamConfig::default()
        });
        let replica = Replica::open(env.clone(), assignment).expect("it opens");
        let local = LocalStream::new(replica);
        assert!(curious.replica.set(Arc::downgrade(&local)).is_ok());
        local.replica.role(Role::Leader { term: 1 });
        let _leader = Leader::start(&local, 1);
        let apply = |index, proposal, action| {
            let command = Command {
                time_ns: env.now_ns(),
                proposal,
                action,
            };
            local.replica.apply(index, command.encode());
        };
        let config = ConsumerConfig {
            durable_name: CONSUMER.into(),
            ..ConsumerConfig::default()
        };
        let create = Action::CreateConsumer {
            name: CONSUMER.into(),
            config: Box::new(config),
        };
        apply(1, None, create);
        let reply = Some(Bytes::from_static(b"_INBOX.1"));
        let publisher = Waiter::Publishers(vec![reply], Unanswered::default(), Traces::default());
        let proposal = local.replica.log.proposals.lock().register(publisher);
        let message = Publish {
            subject: Bytes::from_static(b"a"),
            ..Publish::default()
        };
        apply(2, Some(proposal), Action::PublishBatch(vec![message]));
        assert_eq!(*curious.pending.lock(), [1]);
    }

    #[tokio::test]
    async fn increments_that_were_stored_are_so_again_when_their_counter_was_damaged_since() {
        let env = testing::env();
        let open = || {
            let assignment = testing::assignment(StreamConfig {
                allow_msg_counter: true,
                ..StreamConfig::default()
            });
            Replica::open(env.clone(), assignment).expect("it opens")
        };
        let increment = Command {
            time_ns: env.now_ns(),
            proposal: None,
            action: Action::PublishBatch(vec![Publish {
                subject: "a".into(),
                headers: "NATS/1.0\r\nNats-Incr: 5\r\n\r\n".into(),
                payload: Bytes::new(),
            }]),
        };
        let last_seq = |replica: &Replica| replica.read(|machine| machine.store().last_seq());
        let replica = open();
        replica.apply(1, increment.encode());
        Machine::checkpoint(&*replica, Bytes::new()).expect("durable");
        replica.apply(2, increment.encode());
        assert_eq!(last_seq(&replica), 2);
        drop(replica);

        let streams = env.options.store_dir.join("streams");
        assert!(testing::corrupt(&*env.fs, &streams, br#"{"val":"5"}"#));
        let replica = open();
        assert_eq!(last_seq(&replica), 1);
        for index in 2..=3 {
            replica.apply(index, increment.encode());
            assert_eq!(last_seq(&replica), index);
        }
        let stored = replica.read(|machine| machine.store().get(3));
        let stored = stored.expect("readable").expect("there");
        assert_eq!(
            wire::headers::get(&stored.headers, "Weir-Counter-Lost"),
            Some(&b"1"[..])
        );
    }

    /// Until the first checkpoint the log has everything, and who creates a stream waits for the log alone.
    #[tokio::test]
    async fn the_directories_of_a_new_stream_become_durable_with_its_first_checkpoint() {
        for seed in 0..20 {
            let disk = SimFs::new(seed);
            let env = testing::env_with_disk(&disk);
            let open = || {
                let assignment = testing::assignment(StreamConfig::default());
                Replica::open(env.clone(), assignment).expect("it opens")
            };
            let publish = Command {
                time_ns: env.now_ns(),
                proposal: None,
                action: Action::PublishBatch(vec![Publish {
                    subject: Bytes::from_static(b"a"),
                    ..Publish::default()
                }]),
            };
            let synced = disk.counters().dir_syncs;
            let replica = open();
            assert_eq!(disk.counters().dir_syncs, synced);
            replica.apply(1, publish.encode());
            Machine::checkpoint(&*replica, Bytes::new()).expect("durable");
            drop(replica);
            disk.crash();
            assert_eq!(open().read(|machine| machine.store().last_seq()), 1);
        }
    }

    /// The clock of the server that led before was a day ahead.
    #[tokio::test]
    async fn a_leader_goes_on_with_the_time_of_the_stream() {
        let env = testing::env();
        let assignment = testing::assignment(StreamConfig::default());
        let replica = Replica::open(env.clone(), assignment).expect("it opens");
        let tick = Command {
            time_ns: env.now_ns() + 86_400_000_000_000,
            proposal: None,
            action: Action::Tick,
        };
        replica.apply(1, tick.encode());
        replica.role(Role::Leader { term: 1 });
        assert!(replica.now_ns() >= tick.time_ns);
    }

    #[tokio::test]
    async fn a_broken_invariant_stops_the_replica_before_anything_is_acknowledged() {
        let env = testing::env();
        let open = || {
            let assignment = testing::assignment(StreamConfig::default());
            Replica::open(env.clone(), assignment).expect("it opens")
        };
        let publish = Command {
            time_ns: env.now_ns(),
            proposal: None,
            action: Action::PublishBatch(vec![Publish {
                subject: Bytes::from_static(b"a"),
                ..Publish::default()
            }]),
        };
        let last_seq = |replica: &Replica| replica.read(|machine| machine.store().last_seq());
        let replica = open();
        replica.apply(1, publish.encode());
        Machine::checkpoint(&*replica, Bytes::new()).expect("durable");
        replica.state.write().machine.store_mut().reset();
        replica.apply(2, publish.encode());
        let reason = replica.failure().expect("it has stopped");
        assert!(
            reason.contains("index 2: invariant violated: the last sequence"),
            "{reason}"
        );
        assert_eq!(last_seq(&replica), 0, "sequence 1 is not used again");
        assert!(Machine::checkpoint(&*replica, Bytes::new()).is_err());
        drop(replica);

        let replica = open();
        replica.apply(2, publish.encode());
        assert_eq!((replica.failure(), last_seq(&replica)), (None, 2));
    }

    #[tokio::test]
    async fn an_unreadable_index_stops_the_replica_until_it_is_reopened() {
        let env = testing::env();
        let open = || {
            Replica::open(env.clone(), testing::assignment(StreamConfig::default()))
                .expect("it opens")
        };
        let messages = (0..250_000).map(|number: usize| Publish {
            subject: format!("a.{}", number * number % 97).into(),
            payload: vec![0; number % 7 + 20].into(),
            ..Publish::default()
        });
        let (time_ns, action) = (env.now_ns(), Action::PublishBatch(messages.collect()));
        let replica = open();
        replica.apply_commands(
            [(
                1,
                Ok(Command {
                    time_ns,
                    proposal: None,
                    action,
                }),
                None,
            )]
            .into_iter(),
        );
        (0..2).for_each(|_| Machine::checkpoint(&*replica, Bytes::new()).expect("durable"));
        drop(replica);

        let mut dirs = vec![env.options.store_dir.join("streams")];
        while let Some(dir) = dirs.pop() {
            for entry in env.fs.read_dir(&dir).expect("listed") {
                match dir.join(&entry.name) {
                    path if entry.is_dir => dirs.push(path),
                    path if entry.name.ends_with(".idx") => {
                        env.fs.remove_file(&path).expect("removed")
                    }
                    _ => {}
                }
            }
        }
        let has_subject =
            |replica: &Replica| replica.read(|machine| machine.store().subject_of(1).is_some());
        let replica = open();
        assert_eq!(replica.failure(), None);
        assert!(!has_subject(&replica));
        assert!(
            replica
                .stop_reason()
                .is_some_and(|reason| reason.contains("index"))
        );
        assert!(Machine::checkpoint(&*replica, Bytes::new()).is_err());
        drop(replica);
        let replica = open();
        assert!(has_subject(&replica) && replica.failure().is_none());
    }

    #[tokio::test]
    async fn a_command_of_another_version_stops_the_replica_and_nothing_else() {
        let env = testing::env();
        let assignment = testing::assignment(StreamConfig::default());
        let replica = Replica::open(env.clone(), assignment).expect("it opens");
        replica.apply(1, Bytes::from_static(b"\xff"));
        assert!(replica.failure().is_some());
        assert!(Machine::checkpoint(&*replica, Bytes::new()).is_err());
    }
}
