//! Drives a delivery as the engine does.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use messages::{MemoryStore, ReadLimits};

use crate::command::{Action as Change, Command, ConsumerProgress, Publish};
use crate::config::{Retention, Storage, StreamConfig};
use crate::consumer::feed::{Feed, Subscription};
use crate::consumer::source::{Gaps, Reach, StoreSource};
use crate::consumer::{
    AckPolicy, AckToken, Action, ConsumerConfig, CreateLimits, Delivery, End, Issuer, LaneMemory,
    Progress, SchedulingInfo, Setup, Step,
};
use crate::snapshot::{Restoring, message_entry};
use crate::stream::Consumer;
use crate::{Effect, StreamMachine};

pub(super) const SECOND: i64 = 1_000_000_000;
pub(super) const ACK_WAIT: i64 = 30 * SECOND;
const NAME: &str = "C";

/// From settings such as `order-by=2; fair-by=1`.
pub(super) fn config(settings: &str) -> ConsumerConfig {
    let pairs = settings.split("; ").filter_map(|pair| pair.split_once('='));
    let pairs = pairs.map(|(key, value)| (format!("weir.dev/{key}"), value.to_owned()));
    ConsumerConfig {
        durable_name: NAME.to_owned(),
        ack_policy: AckPolicy::Explicit,
        ack_wait_ns: ACK_WAIT,
        max_deliver: -1,
        max_waiting: 4,
        max_ack_pending: 1000,
        metadata: pairs.collect(),
        ..ConsumerConfig::default()
    }
}

#[derive(Clone, Debug)]
pub(super) struct Received {
    pub(super) seq: u64,
    pub(super) subject: String,
    pub(super) token: AckToken,
}

pub(super) fn seqs(received: &[Received]) -> Vec<u64> {
    received.iter().map(|it| it.seq).collect()
}

struct Leader {
    delivery: Delivery,
    feed: Feed,
    subscription: Subscription,
    proposed: VecDeque<Progress>,
}

pub(super) struct Rig {
    pub(super) machine: StreamMachine,
    pub(super) now_ns: i64,
    pub(super) lane_memory: LaneMemory,
    leader: Option<Leader>,
}

fn empty_stream(retention: Retention) -> StreamMachine {
    let config = StreamConfig {
        name: "S".to_owned(),
        subjects: vec![">".to_owned()],
        storage: Storage::Memory,
        num_replicas: 1,
        retention,
        ..StreamConfig::default()
    };
    StreamMachine::new(config, SECOND, Box::new(MemoryStore::new()))
}

fn source(machine: &StreamMachine) -> StoreSource<'_> {
    StoreSource {
        store: machine.store(),
        timeline: machine.timeline(),
        deadlines: None,
        held: machine.held(),
        filters: &machine.consumers().get(NAME).unwrap().filters,
        gaps: Gaps::UNKNOWN,
        reach: &|_| Reach::Ready,
    }
}

impl Rig {
    pub(super) fn new(config: ConsumerConfig) -> Rig {
        Rig::with_retention(config, Retention::Limits)
    }

    pub(super) fn with_retention(config: ConsumerConfig, retention: Retention) -> Rig {
        assert!(
            config.scheduling().is_some() || config.delivery_rates().is_some(),
            "{config:?}"
        );
        let mut rig = Rig {
            machine: empty_stream(retention),
            now_ns: SECOND,
            lane_memory: LaneMemory::UNLIMITED,
            leader: None,
        };
        let (name, config) = (NAME.to_owned(), Box::new(config));
        rig.apply(Change::CreateConsumer { name, config });
        rig.fail_over();
        rig.commit();
        rig
    }

    pub(super) fn replicated(&self) -> &Consumer {
        self.machine.consumers().get(NAME).unwrap()
    }

    pub(super) fn delivery(&self) -> &Delivery {
        &self.leader.as_ref().unwrap().delivery
    }

    pub(super) fn info(&self) -> SchedulingInfo {
        let info = self
            .delivery()
            .scheduling_info(self.now_ns, self.machine.store());
        info.unwrap()
    }

    /// Works with the delivery, and proposes its progress.
    pub(super) fn with<T>(&mut self, work: impl FnOnce(&mut Delivery, &StoreSource<'_>) -> T) -> T {
        let leader = self.leader.as_mut().unwrap();
        leader.delivery.set_lane_memory(self.lane_memory);
        let moment = crate::deadlines::Moment::at(self.now_ns);
        let source = StoreSource {
            deadlines: self.machine.deadlines(|| moment),
            ..source(&self.machine)
        };
        let result = work(&mut leader.delivery, &source);
        let progress = std::iter::from_fn(|| leader.delivery.take_progress());
        let progress = progress.map(|it| Progress::decode(it.encode()).unwrap());
        leader.proposed.extend(progress);
        result
    }

    fn elect(&mut self) {
        self.now_ns += 1_000_000;
        let store = self.machine.store();
        store.set_journaling(true);
        let consumer = self.replicated();
        let setup = Setup {
            stream: "S",
            consumer: NAME,
            issuer: Issuer::new("", 0, 0, &consumer.state),
            config: Arc::new(consumer.config.clone()),
            state: consumer.state.clone(),
            max_message_bytes: 1024,
        };
        let mut feed = Feed::default();
        self.leader = Some(Leader {
            delivery: Delivery::new(setup, &source(&self.machine), self.now_ns),
            subscription: feed.subscribe(0, &consumer.filters, true, store.last_seq()),
            feed,
            proposed: VecDeque::new(),
        });
    }

    /// A new leader starts from the stored state. Progress that was not committed is lost.
    pub(super) fn fail_over(&mut self) {
        let mut store: Box<dyn messages::MessageStore> = Box::new(MemoryStore::new());
        let (encoded, before) = (self.machine.encode_state(), self.replicated().clone());
        self.machine.swap_store(&mut store);
        self.machine = StreamMachine::decode_state(encoded, store).unwrap();
        assert_eq!(self.replicated(), &before);
        self.elect();
        let now_ns = self.now_ns;
        self.with(|delivery, _| delivery.take_over(now_ns));
    }

    /// A planned leader change.
    pub(super) fn hand_over(&mut self) {
        self.commit();
        let sent = serde_json::to_vec(&self.delivery().snapshot_rates()).unwrap();
        self.fail_over();
        if let Some(rates) = serde_json::from_slice(&sent).unwrap() {
            let now_ns = self.now_ns;
            self.with(|delivery, _| delivery.resume_rates(now_ns, rates));
        }
    }

    fn replace_stream(&mut self, changes: Vec<Change>) {
        self.leader = None;
        self.machine = empty_stream(self.machine.config().retention).awaiting_restore();
        changes.into_iter().for_each(|change| self.apply(change));
        assert!(self.machine.is_complete());
        self.fail_over();
    }

    pub(super) fn backup(&self) -> Vec<stream_snapshot::Entry> {
        let mut entries = crate::snapshot::tests::files(&self.machine, self.now_ns);
        let limits = ReadLimits {
            messages_max: 1 << 20,
            bytes_max: 1 << 30,
        };
        let messages = self.machine.store().read_batch(0, limits).unwrap();
        entries.extend(messages.into_iter().map(message_entry));
        entries
    }

    pub(super) fn restore(&mut self, backup: Vec<stream_snapshot::Entry>) {
        let mut restoring = Restoring::new(self.machine.config().clone(), CreateLimits::default());
        let items = backup.into_iter().map(stream_snapshot::Item::Entry);
        let mut parts = Vec::new();
        for mut part in items.filter_map(|item| restoring.item(item).unwrap()) {
            let rest = part.split_off_state();
            parts.extend(std::iter::once(part).chain(rest));
        }
        parts.push(restoring.end().unwrap());
        self.replace_stream(parts.into_iter().map(Change::Restore).collect());
    }

    /// Copies the stream as a move to another cluster does.
    pub(super) fn relocate(&mut self) {
        use crate::command::Restore;
        let first_seq = self.machine.store().state().first_seq;
        let messages = self.machine.messages_after(0, 1 << 30).unwrap();
        let parts = [Restore::Begin { first_seq }, Restore::Messages(messages)];
        let parts = parts.map(Change::Restore).into_iter();
        self.replace_stream(parts.chain(self.machine.closing_actions()).collect());
    }

    pub(super) fn apply(&mut self, action: Change) {
        let command = Command {
            time_ns: self.now_ns,
            proposal: None,
            action,
        };
        let (index, mut effects) = (self.machine.applied_index() + 1, Vec::new());
        self.machine.apply(index, &command, &mut effects).unwrap();
        let Some(leader) = &mut self.leader else {
            return;
        };
        for effect in effects {
            match effect {
                Effect::BarrierCommitted { number, .. } => {
                    leader.delivery.barrier_committed(number)
                }
                Effect::ConsumersPurged(purges) => leader.delivery.purged(purges[0].1),
                _ => {}
            }
        }
        let (store, source) = (self.machine.store(), source(&self.machine));
        let journal = store.take_journal();
        let Some(changes) = journal.changes() else {
            leader.feed.skip(&mut leader.subscription, store.last_seq());
            return leader.delivery.resync(&source, &mut Vec::new());
        };
        let wakeups = leader.feed.record(changes);
        if let (Some(news), _) = leader.feed.read(&mut leader.subscription) {
            leader.delivery.catch_up(&news, &source, &mut Vec::new());
        }
        leader.feed.trim(wakeups);
    }

    pub(super) fn update(&mut self, config: ConsumerConfig) {
        let (name, shared) = (NAME.to_owned(), Arc::new(config.clone()));
        let config = Box::new(config);
        self.apply(Change::UpdateConsumer { name, config });
        let (now_ns, filters) = (self.now_ns, self.replicated().filters.clone());
        let (leader, last_seq) = (
            self.leader.as_mut().unwrap(),
            self.machine.store().last_seq(),
        );
        leader.feed = Feed::default();
        leader.subscription = leader.feed.subscribe(0, &filters, true, last_seq);
        self.with(|delivery, source| delivery.update_config(now_ns, shared, 1024, source));
    }

    pub(super) fn publish(&mut self, subjects: impl IntoIterator<Item = impl Into<String>>) {
        let messages = subjects.into_iter().map(|subject| Publish {
            subject: subject.into().into(),
            headers: Bytes::new(),
            payload: Bytes::new(),
        });
        self.apply(Change::PublishBatch(messages.collect()));
    }

    /// Commits the oldest proposal. False if there is none.
    pub(super) fn commit_one(&mut self) -> bool {
        self.with(|_, _| ());
        let Some(progress) = self.leader.as_mut().unwrap().proposed.pop_front() else {
            return false;
        };
        let consumer = NAME.to_owned();
        self.apply(Change::ConsumerProgress(vec![ConsumerProgress {
            consumer,
            progress,
        }]));
        true
    }

    /// Commits only the first facts of the oldest proposal, as if it had been split there.
    pub(super) fn commit_facts(&mut self, count: usize) {
        let proposed = &mut self.leader.as_mut().unwrap().proposed;
        if let Some(first) = proposed.front_mut().map(|it| it.take(count)) {
            proposed.push_front(first);
            self.commit_one();
        }
    }

    pub(super) fn commit(&mut self) {
        while self.commit_one() {}
    }

    pub(super) fn run(&mut self) -> Vec<Action> {
        let (now_ns, mut out) = (self.now_ns, Vec::new());
        self.with(
            |delivery, source| {
                while delivery.run(now_ns, source, &mut out).unwrap() == Step::More {}
            },
        );
        out
    }

    /// Sends a pull request, which may keep waiting.
    pub(super) fn pull(&mut self, request: &str) -> Vec<Action> {
        let (now_ns, mut out) = (self.now_ns, Vec::new());
        let reply = Bytes::from_static(b"inbox");
        self.with(|it, source| it.pull(now_ns, request.as_bytes(), reply, source, &mut out));
        out.extend(self.run());
        out
    }

    /// Takes what can be sent now.
    pub(super) fn fetch(&mut self, batch: usize) -> Vec<Received> {
        let actions = self.pull(&format!(r#"{{"batch":{batch}}}"#));
        self.with(|delivery, _| delivery.end(End::Interrupted, &mut Vec::new()));
        let received = actions.into_iter().filter_map(|action| match action {
            Action::Deliver { message, ack, .. } => Some(Received {
                seq: message.seq,
                subject: String::from_utf8_lossy(&message.subject).into_owned(),
                token: ack,
            }),
            _ => None,
        });
        received.collect()
    }

    /// Sends an ack of any kind. True if the leader will confirm it.
    pub(super) fn answer(&mut self, message: &Received, verb: &str) -> bool {
        let (now_ns, mut out) = (self.now_ns, Vec::new());
        let reply = Bytes::from_static(b"confirm");
        self.with(|it, source| {
            it.ack(
                now_ns,
                &message.token,
                verb.as_bytes(),
                reply,
                source,
                &mut out,
            );
        });
        (out.iter()).any(|action| matches!(action, Action::ConfirmAck { .. }))
    }

    /// Acknowledges and commits.
    pub(super) fn finish(&mut self, messages: &[Received]) {
        for message in messages {
            assert!(self.answer(message, "+ACK"));
        }
        self.commit();
    }

    pub(super) fn release(&mut self, key: Option<&str>, retry: bool) -> Option<u64> {
        let now_ns = self.now_ns;
        let released = self.with(|it, source| it.release(now_ns, key, retry, source));
        self.commit();
        released.ok()
    }
}
