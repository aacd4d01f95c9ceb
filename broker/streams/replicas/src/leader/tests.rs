//! Reads on real threads, with a disk that blocks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicUsize;

use consensus::Machine;
use jetstream::consumer::{AckPolicy, ConsumerConfig};
use jetstream::{Publish, StreamConfig};
use parking_lot::Condvar;
use storage::fs::SimFs;
use tokio::sync::mpsc;

use super::*;
use crate::bus::{Bus, Handler, Incoming, SubscriptionId};
use crate::testing;

const PATIENCE: Duration = Duration::from_secs(60);

/// Blocks threads until it is opened.
#[derive(Default)]
struct Gate {
    arrivals: watch::Sender<usize>,
    is_open: Mutex<bool>,
    opened: Condvar,
}

impl Gate {
    fn pass(&self) {
        self.arrivals.send_modify(|count| *count += 1);
        let mut is_open = self.is_open.lock();
        self.opened
            .wait_while_for(&mut is_open, |is_open| !*is_open, PATIENCE);
        assert!(*is_open, "the gate stayed closed");
    }

    async fn until_blocked(&self, threads: usize) {
        let mut arrivals = self.arrivals.subscribe();
        let arrived = arrivals.wait_for(|count| *count >= threads);
        assert!(tokio::time::timeout(PATIENCE, arrived).await.is_ok());
    }

    fn open(&self) {
        *self.is_open.lock() = true;
        self.opened.notify_all();
    }
}

/// Clients that listen to everything.
struct Clients {
    sent: mpsc::UnboundedSender<Outgoing>,
    /// Sends wait at the gate after this many messages.
    room: AtomicUsize,
    gate: Gate,
}

impl Bus for Clients {
    fn subscribe(&self, _: &str, _: &str, _: Arc<dyn Handler>) -> SubscriptionId {
        SubscriptionId(0)
    }

    fn unsubscribe(&self, _: SubscriptionId) {}

    fn publish(&self, _: &str, messages: &[Outgoing]) {
        for message in messages.iter().filter(|it| !it.subject.starts_with(b"$")) {
            self.sent.send(message.clone()).ok();
        }
        let take = |room: usize| room.checked_sub(messages.len());
        if self
            .room
            .try_update(Ordering::AcqRel, Ordering::Acquire, take)
            .is_err()
        {
            self.gate.pass();
        }
    }

    fn has_interest(&self, _: &str, _: &str) -> bool {
        true
    }
}

struct Stream {
    local: Arc<LocalStream>,
    disk: SimFs,
    clients: Arc<Clients>,
    received: mpsc::UnboundedReceiver<Outgoing>,
}

impl Stream {
    /// Has messages in a segment file, each with its sequence as the payload, and push consumers.
    fn new(messages: usize, payload_bytes: usize, consumers: usize) -> Stream {
        let ((sent, received), disk) = (mpsc::unbounded_channel(), SimFs::new(1));
        let clients = Arc::new(Clients {
            sent,
            room: usize::MAX.into(),
            gate: Gate::default(),
        });
        let env = Arc::new(testing::custom_env(clients.clone(), disk.clone(), None));
        let assignment = testing::assignment(StreamConfig {
            name: "S".into(),
            ..StreamConfig::default()
        });
        let replica = Replica::open(env.clone(), assignment).unwrap();
        replica.attach_volatile();
        let publishes = (1..=messages).map(|seq| Publish {
            subject: "a".into(),
            payload: format!("{seq}{}", " ".repeat(payload_bytes - 1)).into(),
            ..Publish::default()
        });
        replica
            .propose(Action::PublishBatch(publishes.collect()), None)
            .unwrap();
        Machine::checkpoint(&*replica, Bytes::new()).unwrap();
        for name in (0..consumers).map(|number| format!("C{number}")) {
            let config = Box::new(ConsumerConfig {
                durable_name: name.clone(),
                deliver_subject: name.clone(),
                ack_policy: AckPolicy::None,
                ..ConsumerConfig::default()
            });
            replica
                .propose(Action::CreateConsumer { name, config }, None)
                .unwrap();
        }
        Stream {
            local: LocalStream::new(replica),
            disk,
            clients,
            received,
        }
    }

    fn lead(&self) {
        let mut leader = Leader::start(&self.local, self.local.replica.role_count());
        tokio::spawn(async move { leader.run().await });
    }

    fn block_disk(&self) -> Arc<Gate> {
        let gate = Arc::new(Gate::default());
        let hook = gate.clone();
        self.disk.disable_page_cache();
        self.disk.before_read(move || hook.pass());
        gate
    }

    fn get(&self, connection: u64, seq: usize) {
        let body = format!(r#"{{"seq":{seq}}}"#);
        GetHandler::new(&self.local).deliver(&incoming(connection, "$JS.API.DIRECT.GET.S", &body));
    }

    async fn publish(&mut self, seq: usize) {
        let leadership = self.local.leadership().unwrap();
        leadership
            .inbox
            .publish(&incoming(1, "a", &seq.to_string()))
            .unwrap();
        let (_, ack) = self.next().await;
        assert!(ack.contains(&format!(r#""seq":{seq}"#)), "{ack}");
    }

    /// The subject and payload of the next message to a client.
    async fn next(&mut self) -> (Bytes, String) {
        let message = tokio::time::timeout(PATIENCE, self.received.recv()).await;
        let message = message.unwrap().unwrap();
        (
            message.subject,
            String::from_utf8_lossy(&message.payload).trim().to_owned(),
        )
    }

    async fn expect_in_order(&mut self, messages: usize, consumers: usize) {
        let mut counts = BTreeMap::<Bytes, usize>::new();
        for _ in 0..messages * consumers {
            let (consumer, payload) = self.next().await;
            let count = counts.entry(consumer).or_default();
            *count += 1;
            assert_eq!(payload, count.to_string());
        }
        assert_eq!(BTreeSet::from_iter(counts.into_values()), [messages].into());
    }
}

fn incoming<'a>(connection: u64, subject: &'a str, payload: &'a str) -> Incoming<'a> {
    Incoming {
        account: testing::ACCOUNT,
        subject: subject.as_bytes(),
        reply: Some(b"inbox"),
        headers: b"",
        payload: payload.as_bytes(),
        connection,
        trace: None,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn cold_gets_wait_together_and_hold_up_only_their_connection() {
    let mut stream = Stream::new(200, 10_000, 0);
    let disk = stream.block_disk();
    stream.lead();
    let seqs = || (1..=16).rev().map(|number| number * 10);
    seqs().for_each(|seq| stream.get(1, seq));
    disk.until_blocked(16).await;

    stream.publish(201).await;
    stream.get(1, 201);
    stream.get(2, 201);
    assert_eq!(stream.next().await.1, "201");
    disk.open();
    for seq in seqs().chain([201]) {
        assert_eq!(stream.next().await.1, seq.to_string());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn cold_consumers_do_not_hold_up_publishes() {
    // More than may wait for the disk at once.
    let mut stream = Stream::new(100, 6000, 150);
    let disk = stream.block_disk();
    stream.lead();
    disk.until_blocked(1).await;
    stream.publish(101).await;
    disk.open();
    stream.expect_in_order(101, 150).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_pull_is_reported_when_it_waits_for_messages_but_not_for_the_disk() {
    let mut stream = Stream::new(1, 6000, 0);
    let (local, name) = (stream.local.clone(), "C".to_owned());
    let config = Box::new(ConsumerConfig {
        durable_name: name.clone(),
        ack_policy: AckPolicy::None,
        max_waiting: 1,
        ..ConsumerConfig::default()
    });
    let create = Action::CreateConsumer { name, config };
    local.replica.propose(create, None).unwrap();
    let disk = stream.block_disk();
    stream.lead();
    let leadership = local.leadership().unwrap();
    let pull = incoming(1, "$JS.API.CONSUMER.MSG.NEXT.S.C", "2");
    leadership
        .inbox
        .request(inbox::RequestKind::Pull, &pull)
        .unwrap();
    disk.until_blocked(1).await;
    assert_eq!(leadership.waiting_pulls(&local), []);
    disk.open();
    assert_eq!(stream.next().await.1, "1");
    assert_eq!(leadership.waiting_pulls(&local).len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn busy_consumers_send_in_parallel_and_in_order() {
    let mut stream = Stream::new(1000, 1, 8);
    stream.local.replica.message(1).await.unwrap();
    // The first round measures their cost.
    let first_round = 8 * jetstream::consumer::delivery::MAX_RUN_MESSAGES;
    stream.clients.room.store(first_round, Ordering::Release);
    stream.lead();
    stream.clients.gate.until_blocked(3).await;
    stream.clients.gate.open();
    stream.expect_in_order(1000, 8).await;
}

#[tokio::test]
async fn only_small_messages_are_read_on_the_task_of_the_connection() {
    for (payload_bytes, is_immediate) in [(100, true), (65_535, false)] {
        let mut stream = Stream::new(2, payload_bytes, 0);
        stream.local.replica.message(1).await.unwrap();
        stream.lead();
        stream.get(1, 1);
        assert_eq!(!stream.received.is_empty(), is_immediate);
        assert_eq!(stream.next().await.1, "1");
    }
}

#[tokio::test]
async fn consumers_that_a_round_has_no_room_for_keep_their_turn() {
    let mut stream = Stream::new(1, 300_000, 6);
    stream.local.replica.message(1).await.unwrap();
    stream.lead();
    for number in 0..6 {
        assert_eq!(stream.next().await.0, format!("C{number}"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn large_replies_do_not_pile_up_behind_a_cold_get() {
    let mut stream = Stream::new(3, 1_500_000, 0);
    stream.local.replica.message(3).await.unwrap();
    let disk = stream.block_disk();
    stream.lead();
    stream.get(1, 1);
    (0..50).for_each(|_| stream.get(1, 3));
    disk.until_blocked(1).await;
    // Those replies would fill the queue.
    for _ in 0..2 {
        stream.get(2, 3);
        assert_eq!(stream.next().await.1, "3");
    }
    disk.open();
    for seq in ["1"].into_iter().chain(["3"; 50]) {
        assert_eq!(stream.next().await.1, seq);
    }
}
