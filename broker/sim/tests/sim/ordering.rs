//! Per-key order holds through what happens to a stream and its brokers. The model checks every scenario too.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use consensus::NodeId;
use engine::Replica;
use engine::bus::Outgoing;
use jetstream::consumer::ack::AckSubject;
use serde_json::{Value, json};
use sim::backup::Backup;
use sim::broker::ACCOUNT;
use sim::client::{Client, Inbox};
use sim::cluster::Cluster;
use sim::key_order::{Key, KeyOrder};
use sim::names::CONSUMER;
use sim::plan::Plan;
use sim::scenario::{
    PATIENCE, ask, client, perform, play, play_plan, store, until, until_ready, until_serving,
};
use sim::{network, topology};
use tokio::time::{Instant, sleep};

const STREAM: &str = "S";
const SECOND_NS: u64 = 1_000_000_000;
const PULL_EXPIRES: Duration = Duration::from_millis(300);
const NOTHING: [u64; 0] = [];

/// A client of the stream, whose subjects are `s.TENANT.KEY.STEP`, and of its consumer.
struct Worker {
    client: Client,
    model: KeyOrder,
    /// The ack subject of each message's last delivery.
    replies: BTreeMap<u64, Bytes>,
}

fn stream_config(retention: &str) -> Value {
    json!({ "name": STREAM, "subjects": ["s.>"], "num_replicas": 3, "retention": retention })
}

/// A request for a consumer that orders by the third token, and redelivers nothing by itself. `changes` replace its settings.
fn consumer_request(changes: Value) -> Value {
    let mut config =
        json!({ "durable_name": CONSUMER, "ack_policy": "explicit", "ack_wait": 3600 * SECOND_NS });
    for (name, value) in changes.as_object().expect("an object") {
        config[name] = value.clone();
    }
    config["metadata"]["weir.dev/order-by"] = json!("3");
    json!({ "stream_name": STREAM, "config": config })
}

fn consumer_call(verb: &str) -> String {
    format!("CONSUMER.{verb}.{STREAM}.{CONSUMER}")
}

fn replica(cluster: &Cluster, node: NodeId, stream: &str) -> Option<std::sync::Arc<Replica>> {
    let local = cluster.brokers[&node].engine()?.replica(ACCOUNT, stream)?;
    Some(local.replica.clone())
}

fn leader(cluster: &Cluster) -> NodeId {
    cluster.leader_of(STREAM).expect("it has a leader")
}

async fn checkpoint(cluster: &Cluster) {
    for node in cluster.running() {
        let replica = replica(cluster, node, STREAM).expect("it has a replica");
        assert!(replica.checkpoint().await);
    }
}

async fn until_recovered(cluster: &Cluster) {
    until_ready(cluster).await;
    until_serving(cluster, STREAM).await;
}

async fn crash_leader(cluster: &mut Cluster) {
    cluster.crash(leader(cluster)).await;
    until_recovered(cluster).await;
}

impl Worker {
    async fn create(cluster: &Cluster, retention: &str, changes: Value) -> Worker {
        let mut client = client(cluster, "worker").at_site(0);
        perform(&mut client, "STREAM.CREATE.S", &stream_config(retention)).await;
        sleep(network::PROPAGATION).await;
        perform(
            &mut client,
            &consumer_call("CREATE"),
            &consumer_request(changes),
        )
        .await;
        let model = cluster.world.bus.key_order().clone();
        model.watch(STREAM, Key::Tokens(&[3]), None);
        let replies = BTreeMap::new();
        Worker {
            client,
            model,
            replies,
        }
    }

    /// Publishes a message for each letter, which is its key. The tenant depends on the step.
    async fn publish(&mut self, keys: &str) {
        for (step, key) in keys.chars().enumerate() {
            let subject = format!("s.t{}.{key}.{step}", step % 2);
            let seq = store(&mut self.client, Outgoing::new(subject.clone(), "x")).await;
            self.model.stored(STREAM, seq, &subject);
        }
    }

    fn pull(&mut self, broker: NodeId, expires: Duration) -> Inbox {
        let inbox = self.client.inbox(broker);
        let body = json!({ "batch": 1000, "expires": expires.as_nanos() as u64 });
        let subject = format!("$JS.API.{}", consumer_call("MSG.NEXT"));
        let pull = Outgoing {
            reply: Some(Bytes::from(inbox.subject.clone())),
            ..Outgoing::new(subject, body.to_string())
        };
        self.client.publish(broker, &pull);
        inbox
    }

    /// The next message of a pull, or `None` if a status ends it.
    async fn receive(&mut self, inbox: &mut Inbox) -> Option<u64> {
        let message = inbox.next(Instant::now() + PATIENCE).await;
        let reply = message.expect("a pull is answered").reply?;
        let seq = AckSubject::parse(&reply)?.token.stream_seq;
        self.replies.insert(seq, reply);
        Some(seq)
    }

    /// All messages that can be delivered now, sorted.
    async fn fetch(&mut self) -> Vec<u64> {
        let broker = self.client.broker().expect("a broker runs");
        let (mut inbox, mut found) = (self.pull(broker, PULL_EXPIRES), Vec::new());
        while found.len() < 1000
            && let Some(seq) = self.receive(&mut inbox).await
        {
            found.push(seq);
        }
        found.sort_unstable();
        found
    }

    fn reply(&self, seq: u64, verb: &'static str) -> Outgoing {
        Outgoing::new(self.replies[&seq].clone(), verb)
    }

    /// Answers a delivery, and waits for the confirmation.
    async fn answer(&mut self, seq: u64, verb: &'static str) {
        let reply = self.reply(seq, verb);
        let answer = self.client.request(reply, PATIENCE).await;
        assert!(
            answer.is_some_and(|it| it.headers.is_empty()),
            "{verb} of {seq} is not confirmed"
        );
    }

    async fn ack(&mut self, seqs: &[u64]) {
        for seq in seqs {
            self.answer(*seq, "+ACK").await;
        }
    }

    async fn info(&mut self) -> Value {
        perform(&mut self.client, &consumer_call("INFO"), &json!({})).await
    }

    /// The undelivered messages, the unacknowledged ones, and the ack floor.
    async fn counts(&mut self) -> Value {
        let info = self.info().await;
        json!([
            info["num_pending"],
            info["num_ack_pending"],
            info["ack_floor"]["stream_seq"]
        ])
    }

    async fn stored(&mut self) -> Value {
        let info = perform(&mut self.client, "STREAM.INFO.S", &json!({})).await;
        info["state"]["messages"].clone()
    }

    async fn release(&mut self, request: Value) -> Value {
        ask(&mut self.client, &consumer_call("RELEASE"), &request).await
    }

    async fn expect_complete(&mut self, last_seq: u64) {
        assert_eq!(self.fetch().await, NOTHING);
        assert_eq!(self.counts().await, json!([0, 0, last_seq]));
        assert_eq!(self.model.violations(STREAM), [""; 0]);
        assert_eq!(self.model.unsettled(STREAM), NOTHING);
    }
}

/// Interrupts the work where one key waits for its first message's ack, one has run ahead, and the next message of the third
/// is undelivered below the highest delivered sequence. `before` runs ahead of the first delivery.
fn interrupt(
    plan: &Plan,
    before: impl AsyncFn(&mut Cluster),
    event: impl AsyncFn(&mut Cluster, &mut Client),
) {
    let fair = json!({ "weir.dev/fair-by": "2" });
    let prioritised = json!({ "weir.dev/fair-by": "2", "weir.dev/priorities": "s.t1.>=4" });
    for (retention, metadata) in [
        ("limits", fair),
        ("interest", prioritised),
        ("workqueue", json!({})),
    ] {
        eprintln!("{retention} retention, {metadata}");
        play_plan(plan, async |cluster| {
            cluster.heal().await;
            until_ready(cluster).await;
            let mut worker =
                Worker::create(cluster, retention, json!({ "metadata": metadata })).await;
            before(cluster).await;
            worker.publish("abcabcabc").await;
            assert_eq!(worker.fetch().await, [1, 2, 3]);
            worker.ack(&[2]).await;
            assert_eq!(worker.fetch().await, [5]);
            worker.ack(&[5]).await;
            assert_eq!(worker.fetch().await, [8]);
            worker.ack(&[3]).await;
            assert_eq!(worker.counts().await, json!([4, 2, 0]));

            event(cluster, &mut worker.client).await;

            let kept = |done: u64| if retention == "limits" { 9 } else { 9 - done };
            assert_eq!(worker.stored().await, kept(3));
            assert_eq!(worker.counts().await, json!([4, 2, 0]));
            assert_eq!(worker.fetch().await, [6]);
            worker.ack(&[1]).await;
            assert_eq!(worker.fetch().await, [4]);
            worker.ack(&[4, 6, 8]).await;
            assert_eq!(worker.fetch().await, [7, 9]);
            worker.ack(&[9, 7]).await;
            worker.expect_complete(9).await;
            assert_eq!(worker.stored().await, kept(9));
        });
    }
}

fn interrupt_by(event: impl AsyncFn(&mut Cluster, &mut Client)) {
    interrupt(&Plan::new(1), async |_| {}, event);
}

#[test]
fn keys_resume_after_a_failover() {
    interrupt_by(async |cluster, _| crash_leader(cluster).await);
}

#[test]
fn keys_resume_after_a_restart_from_the_log_and_from_a_checkpoint() {
    interrupt_by(async |cluster, _| {
        for has_checkpoint in [false, true] {
            if has_checkpoint {
                checkpoint(cluster).await;
            }
            cluster.power_failure().await;
            cluster.heal().await;
            until_recovered(cluster).await;
        }
    });
}

#[test]
fn keys_resume_on_a_replica_that_caught_up_by_snapshot() {
    let crash_follower = async |cluster: &mut Cluster| {
        let follower = cluster
            .nodes()
            .into_iter()
            .find(|it| *it != leader(cluster));
        cluster.crash(follower.expect("there are three")).await;
        until_recovered(cluster).await;
    };
    interrupt(&Plan::new(1), crash_follower, async |cluster, client| {
        let absent = cluster
            .nodes()
            .into_iter()
            .find(|it| !cluster.brokers[it].is_up());
        let absent = absent.expect("one is down");
        checkpoint(cluster).await;
        let progress =
            |cluster: &Cluster, node| Some(replica(cluster, node, STREAM)?.group()?.progress());
        let end = progress(cluster, leader(cluster))
            .expect("it leads")
            .applied;
        until("the log is truncated", || {
            progress(cluster, leader(cluster)).filter(|it| it.first_index >= end)
        })
        .await;
        cluster.start(absent);
        until("it has caught up", || {
            progress(cluster, absent).filter(|it| it.applied >= end)
        })
        .await;
        assert!(cluster.world.network.take_snapshot_arrival(absent));
        until("all replicas are current", || {
            cluster.is_whole().then_some(())
        })
        .await;
        until_recovered(cluster).await;
        let placement = json!({ "placement": { "preferred": topology::name(absent) } });
        perform(client, "STREAM.LEADER.STEPDOWN.S", &placement).await;
        until_serving(cluster, STREAM).await;
        assert_eq!(leader(cluster), absent);
    });
}

#[test]
fn keys_resume_after_backup_and_restore() {
    interrupt_by(async |cluster, client| {
        let backup = Backup::take(client, STREAM).await.expect("a backup");
        perform(client, "STREAM.DELETE.S", &json!({})).await;
        let restored = backup.restore(client).await.expect("an answer");
        assert!(restored.get("error").is_none(), "{restored}");
        until_serving(cluster, STREAM).await;
    });
}

#[test]
fn keys_resume_in_another_cluster() {
    let plan = Plan {
        clusters: 2,
        ..Plan::administration_of(1, 3)
    };
    interrupt(
        &plan,
        async |_| {},
        async |cluster, client| {
            let mut config = perform(client, "STREAM.INFO.S", &json!({})).await["config"].take();
            config["placement"] = json!({ "cluster": topology::cluster_name(1) });
            perform(client, "STREAM.UPDATE.S", &config).await;
            let is_in_place = |node: NodeId| {
                let engine = cluster.brokers[&node].engine().expect("it runs");
                let is_settled = engine
                    .meta()
                    .read(|meta| Some(meta.stream(ACCOUNT, STREAM)?.ownership.is_none()));
                is_settled == (topology::site(node) == 1).then_some(true)
            };
            until("the move is complete", || {
                cluster.nodes().into_iter().all(is_in_place).then_some(())
            })
            .await;
            until_serving(cluster, STREAM).await;
            *client = sim::scenario::client(cluster, "moved").at_site(1);
        },
    );
}

/// The leader still has its lease when it gets the ack. Had it sent the successor, the next leader would go back.
#[test]
fn an_ack_that_is_never_committed_releases_nothing() {
    play(async |cluster| {
        let mut worker =
            Worker::create(cluster, "workqueue", json!({ "ack_wait": 3 * SECOND_NS })).await;
        worker.publish("aa").await;
        let old = leader(cluster);
        let mut inbox = worker.pull(old, 4 * PATIENCE);
        assert_eq!(worker.receive(&mut inbox).await, Some(1));
        worker.answer(1, "+WPI").await;
        cluster.world.network.isolate(old, &cluster.nodes());
        worker.client.publish(old, &worker.reply(1, "+ACK"));
        until("another broker leads", || {
            cluster.leader_of(STREAM).filter(|it| *it != old)
        })
        .await;
        cluster.crash(old).await;
        until_recovered(cluster).await;

        let mut inbox = worker.pull(leader(cluster), PATIENCE);
        assert_eq!(worker.receive(&mut inbox).await, Some(1));
        worker.ack(&[1]).await;
        assert_eq!(worker.receive(&mut inbox).await, Some(2));
        worker.ack(&[2]).await;
        worker.expect_complete(2).await;
    });
}

#[test]
fn a_key_continues_once_its_dead_letter_is_committed() {
    play(async |cluster| {
        let changes =
            json!({ "max_deliver": 1, "metadata": { "weir.dev/dead-letter-stream": "DEAD" } });
        let mut worker = Worker::create(cluster, "workqueue", changes).await;
        worker.publish("abcabc").await;
        assert_eq!(worker.fetch().await, [1, 2, 3]);
        worker.answer(1, "-NAK").await;
        worker.answer(2, "+TERM").await;
        worker.ack(&[3]).await;
        // The dead-letter stream does not exist yet.
        assert_eq!(worker.fetch().await, [6]);
        worker.ack(&[6]).await;
        crash_leader(cluster).await;
        assert_eq!(worker.fetch().await, NOTHING);
        cluster.heal().await;
        until_recovered(cluster).await;

        let mut inbox = worker.pull(leader(cluster), 4 * PATIENCE);
        worker.model.settled(STREAM, 1);
        let dead = json!({ "name": "DEAD", "num_replicas": 3, "metadata": { "weir.dev/dead-letters-from": STREAM } });
        perform(&mut worker.client, "STREAM.CREATE.DEAD", &dead).await;
        let copies = || {
            let replicas = cluster
                .nodes()
                .into_iter()
                .filter_map(|node| replica(cluster, node, "DEAD"));
            replicas
                .map(|it| it.read(|machine| machine.store().last_seq()))
                .max()
        };
        until("the first copy is stored", || {
            copies().filter(|count| *count > 0)
        })
        .await;
        let mut next = [
            worker.receive(&mut inbox).await,
            worker.receive(&mut inbox).await,
        ];
        next.sort_unstable();
        assert_eq!((next, copies()), ([Some(4), Some(5)], Some(2)));
        worker.ack(&[4, 5]).await;
        worker.expect_complete(6).await;
    });
}

#[test]
fn a_blocked_key_waits_for_its_release() {
    play(async |cluster| {
        let mut worker = Worker::create(
            cluster,
            "workqueue",
            json!({ "max_deliver": 2, "max_ack_pending": 1 }),
        )
        .await;
        worker.publish("aab").await;
        for _ in 0..2 {
            assert_eq!(worker.fetch().await, [1]);
            worker.answer(1, "-NAK").await;
        }
        // The blocked message takes no slot.
        assert_eq!(worker.fetch().await, [3]);
        worker.ack(&[3]).await;
        crash_leader(cluster).await;
        assert_eq!(worker.fetch().await, NOTHING);
        assert_eq!(worker.counts().await, json!([1, 1, 0]));
        let scheduling = worker.info().await["scheduling"].take();
        let oldest = &scheduling["oldest_blocked"][0];
        assert_eq!(
            json!([
                scheduling["blocked_keys"],
                oldest["key"],
                oldest["stream_seq"],
                oldest["deliveries"]
            ]),
            json!([1, "a", 1, 2])
        );
        assert!(worker.release(json!({ "key": "b" })).await["error"].is_object());

        assert_eq!(
            worker.release(json!({ "key": "a", "retry": true })).await["released"],
            1
        );
        assert_eq!(worker.fetch().await, [1]);
        worker.answer(1, "-NAK").await;
        assert_eq!(worker.fetch().await, NOTHING);

        worker.model.settled(STREAM, 1);
        assert_eq!(worker.release(json!({ "key": "a" })).await["released"], 1);
        cluster.power_failure().await;
        cluster.heal().await;
        until_recovered(cluster).await;
        assert_eq!(worker.fetch().await, [2]);
        worker.ack(&[2]).await;
        worker.expect_complete(3).await;
        assert_eq!(worker.stored().await, 1, "the skipped message stays");
    });
}

#[test]
fn an_account_at_its_memory_limit_gets_every_key_at_once() {
    const KEYS: u64 = 1200;
    play(async |cluster| {
        let mut worker = Worker::create(
            cluster,
            "limits",
            json!({ "max_ack_pending": 5000, "metadata": { "weir.dev/fair-by": "2" } }),
        )
        .await;
        let hogs = cluster.engines_at(0).map(|engine| {
            engine
                .env()
                .memory
                .pool
                .share(ACCOUNT)
                .holding(budget::Purpose::State)
        });
        let hogs: Vec<_> = hogs.collect();
        for seq in 1..=2 * KEYS {
            let subject = format!("s.t.{}.x", (seq - 1) / 2);
            worker.model.stored(STREAM, seq, &subject);
            worker
                .client
                .publish(leader(cluster), &Outgoing::new(subject, "x"));
            if seq.is_multiple_of(200) {
                let stream = replica(cluster, leader(cluster), STREAM).expect("it leads");
                until("they are stored", || {
                    (stream.read(|it| it.store().last_seq()) == seq).then_some(())
                })
                .await;
            }
        }
        for hog in &hogs {
            hog.share().set_state_quota(Some(8 << 30));
            hog.add(8 << 30);
            assert_eq!(hog.share().pressure(), budget::Pressure::Exhausted);
        }
        let mut fetched = [worker.fetch().await, worker.fetch().await].concat();
        assert_eq!(fetched.len(), KEYS as usize);

        while let Some(last) = fetched.pop() {
            for seq in fetched {
                worker
                    .client
                    .publish(leader(cluster), &worker.reply(seq, "+ACK"));
            }
            worker.ack(&[last]).await;
            fetched = worker.fetch().await;
        }
        worker.expect_complete(2 * KEYS).await;
        assert!(worker.info().await["scheduling"]["error"].is_null());
    });
}

#[test]
fn a_delivery_rate_holds_across_failovers_and_restarts() {
    // The period is 20 s, and the network delays deliveries unevenly.
    const SHORTEST_GAP: Duration = Duration::from_millis(19_900);
    play(async |cluster| {
        sim::scenario::until_newest_level(cluster).await;
        let rate = json!({ "metadata": { "weir.dev/max-deliveries": "1/20s" } });
        let mut worker = Worker::create(cluster, "limits", rate).await;
        worker.publish("abcdefgh").await;
        let mut previous: Option<Instant> = None;
        for round in 0..6 {
            let deadline = Instant::now() + 3 * SHORTEST_GAP;
            loop {
                assert!(Instant::now() < deadline, "round {round} has no delivery");
                let mut inbox = worker.pull(leader(cluster), PULL_EXPIRES);
                if worker.receive(&mut inbox).await.is_some() {
                    break;
                }
            }
            let gap = previous.replace(Instant::now()).map(|it| it.elapsed());
            assert!(
                gap.is_none_or(|gap| gap >= SHORTEST_GAP),
                "round {round}: {gap:?}"
            );
            match round % 3 {
                0 => continue,
                1 => crash_leader(cluster).await,
                _ => cluster.power_failure().await,
            }
            cluster.heal().await;
            until_recovered(cluster).await;
        }
    });
}

#[test]
fn step_downs_neither_take_nor_renew_quotas() {
    play(async |cluster| {
        sim::scenario::until_newest_level(cluster).await;
        let quota = json!({ "metadata": {
            "weir.dev/fair-by": "2",
            "weir.dev/max-deliveries-per-tenant": "4/24h",
            "weir.dev/max-deliveries-per-tenant-burst": "4",
        } });
        let mut worker = Worker::create(cluster, "limits", quota).await;
        let calls = [
            "STREAM.LEADER.STEPDOWN.S".to_owned(),
            consumer_call("LEADER.STEPDOWN"),
        ];
        for (expected, call) in [2, 2, 2, 2, 0].into_iter().zip(calls.iter().cycle()) {
            perform(&mut worker.client, call, &json!({})).await;
            until_recovered(cluster).await;
            worker.publish("ab").await;
            let fetched = worker.fetch().await;
            assert_eq!(fetched.len(), expected);
            worker.ack(&fetched).await;
        }
    });
}
