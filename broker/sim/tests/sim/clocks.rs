//! Streams under wrong and stepping clocks. A clock's offset of 0 is the correct time.

use std::time::Duration;

use consensus::NodeId;
use engine::bus::Outgoing;
use engine::clock::Clock;
use jetstream::StreamMachine;
use jetstream::read::{self, ReadError};
use jetstream::timestamp::Timestamp;
use serde_json::{Value, json};
use sim::broker::ACCOUNT;
use sim::client::Client;
use sim::clock::SimClock;
use sim::cluster::Cluster;
use sim::plan::Plan;
use sim::scenario::{PATIENCE, client, play_plan, until};
use tokio::time::{Instant, sleep, sleep_until};

const STREAM: &str = "S";
const SECOND: i64 = 1_000_000_000;
const HOUR: i64 = 3600 * SECOND;
const DAY: i64 = 24 * HOUR;
const YEAR: i64 = 365 * DAY;
const MAX_AGE: Duration = Duration::from_secs(60);
/// Enough for an election.
const SETTLE: Duration = Duration::from_secs(8);
const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// One or three brokers with one stream.
struct Site<'a> {
    cluster: &'a mut Cluster,
    client: Client,
    nodes: &'static [NodeId],
    correct: SimClock,
}

/// A message and when it was published.
#[derive(Clone, Copy)]
struct Sent {
    seq: u64,
    at: Instant,
}

/// Plays a scenario whose brokers start with their clocks at `offset_ns`.
fn play(brokers: usize, offset_ns: i64, scenario: impl AsyncFnOnce(&mut Site<'_>)) {
    let plan = Plan {
        is_founded: brokers > 1,
        ..Plan::new(1)
    };
    play_plan(&plan, async |cluster| {
        let mut site = Site {
            client: client(cluster, "one"),
            cluster,
            nodes: &NODES[..brokers],
            correct: SimClock::new(0),
        };
        site.set_clocks(offset_ns);
        site.start().await;
        let config = json!({
            "name": STREAM, "subjects": ["s.>"], "num_replicas": brokers, "max_age": MAX_AGE.as_nanos() as u64,
            "allow_msg_ttl": true, "allow_msg_schedules": true,
        });
        site.api("STREAM.CREATE.S", config).await;
        scenario(&mut site).await;
    });
}

impl Site<'_> {
    fn set_clock(&self, node: NodeId, offset_ns: i64) {
        self.cluster.brokers[&node].clock.set_offset_ns(offset_ns);
    }

    fn set_clocks(&self, offset_ns: i64) {
        self.nodes
            .iter()
            .for_each(|node| self.set_clock(*node, offset_ns));
    }

    async fn start(&mut self) {
        let [node] = self.nodes else {
            self.nodes.iter().for_each(|node| self.cluster.start(*node));
            return sleep(SETTLE).await;
        };
        let broker = self.cluster.broker(*node).expect("it exists");
        broker.start_alone().await.expect("it starts");
        sleep(Duration::from_millis(500)).await;
    }

    async fn restart_at(&mut self, offset_ns: i64) {
        for node in self.nodes {
            self.cluster.crash(*node).await;
        }
        self.set_clocks(offset_ns);
        self.start().await;
    }

    /// Scales the stream down to one replica, and returns its broker.
    async fn keep_one_replica(&mut self) -> NodeId {
        let mut config = self.api("STREAM.INFO.S", Value::Null).await["config"].take();
        config["num_replicas"] = json!(1);
        self.api("STREAM.UPDATE.S", config).await;
        let holds = |node: &&NodeId| self.engine(**node).replica(ACCOUNT, STREAM).is_some();
        let is_alone = || (NODES.iter().filter(holds).count() == 1).then_some(());
        until("the other replicas are gone", is_alone).await;
        self.leader()
    }

    async fn until_led(&self) {
        until("the stream has a leader", || self.cluster.leader_of(STREAM)).await;
    }

    async fn restart_one(&mut self, node: NodeId, offset_ns: i64) {
        self.cluster.crash(node).await;
        self.set_clock(node, offset_ns);
        self.cluster.start(node);
        let engine = self.cluster.brokers[&node].engine().expect("it runs");
        let opened = tokio::time::timeout(PATIENCE, engine.ready()).await;
        assert!(opened.is_ok(), "its replicas are not open");
    }

    async fn api(&mut self, subject: &str, body: Value) -> Value {
        let answer = self.client.api(subject, &body, PATIENCE).await;
        let answer = answer.expect("an answer");
        assert!(answer.get("error").is_none(), "{subject}: {answer}");
        answer
    }

    async fn publish_with(&mut self, subject: &str, headers: &str) -> Sent {
        let mut message = Outgoing::new(format!("s.{subject}"), "x");
        message.headers = format!("NATS/1.0\r\n{headers}\r\n").into();
        let at = Instant::now();
        let ack = self.client.request(message, PATIENCE).await;
        let ack: Value = serde_json::from_slice(&ack.expect("an ack").payload).expect("JSON");
        let seq = ack["seq"].as_u64().filter(|seq| *seq > 0);
        let seq = seq.unwrap_or_else(|| panic!("{ack}"));
        Sent { seq, at }
    }

    async fn publish(&mut self) -> Sent {
        self.publish_with("a", "").await
    }

    /// Publishes, and checks that the timestamp is the correct time.
    async fn publish_on_time(&mut self) -> Sent {
        let sent = self.publish().await;
        let timestamp_ns = self.read(|machine| machine.store().time_of(sent.seq));
        let error_ns = timestamp_ns.expect("readable").expect("stored") - self.correct.wall_ns();
        assert!(
            error_ns.abs() < SECOND,
            "the timestamp is off by {error_ns} ns"
        );
        sent
    }

    /// Schedules a message for `s.<name>`, by the correct time.
    async fn schedule(&mut self, name: &str, delay: Duration) -> Instant {
        let due = Instant::now() + delay;
        let time = Timestamp(self.correct.wall_ns() + delay.as_nanos() as i64);
        let headers = format!("Nats-Schedule: @at {time}\r\nNats-Schedule-Target: s.{name}\r\n");
        self.publish_with(&format!("plan.{name}"), &headers).await;
        due
    }

    fn leader(&self) -> NodeId {
        match self.nodes {
            [node] => *node,
            _ => self.cluster.leader_of(STREAM).expect("a leader"),
        }
    }

    fn engine(&self, node: NodeId) -> &engine::Engine {
        self.cluster.brokers[&node].engine().expect("it runs")
    }

    fn read<T>(&self, read: impl FnOnce(&StreamMachine) -> T) -> T {
        let replica = self.engine(self.leader()).replica(ACCOUNT, STREAM);
        replica.expect("a replica").replica.read(read)
    }

    async fn move_leader(&self, to: NodeId) {
        if self.leader() != to {
            let replica = self.engine(self.leader()).replica(ACCOUNT, STREAM);
            let group = replica.and_then(|replica| replica.replica.group().cloned());
            group
                .expect("a group")
                .transfer_leader(Some(to))
                .await
                .expect("a transfer");
            sleep(seconds(1)).await;
        }
        assert_eq!(self.leader(), to);
    }

    fn is_doubted(&self, node: NodeId) -> bool {
        self.engine(node).env().clock.is_doubted()
    }

    /// Checks that `has_happened` turns true at `due`: not earlier, and at most `slack` later.
    async fn expect(
        &self,
        due: Instant,
        slack: Duration,
        has_happened: impl Fn(&StreamMachine) -> bool,
    ) {
        let just_before = due - Duration::from_millis(200);
        if Instant::now() <= just_before {
            sleep_until(just_before).await;
            assert!(!self.read(&has_happened), "it happened early");
        }
        sleep_until(due + slack + seconds(1)).await;
        assert!(self.read(&has_happened), "it is overdue");
    }

    async fn expect_expiry(&self, sent: Sent, life: Duration, slack: Duration) {
        assert!(
            Instant::now() < sent.at + life - seconds(1),
            "too late to tell"
        );
        let is_gone = |machine: &StreamMachine| !machine.store().contains(sent.seq);
        self.expect(sent.at + life, slack, is_gone).await;
    }

    async fn expect_firing(&self, name: &str, due: Instant, slack: Duration) {
        assert!(Instant::now() < due - seconds(1), "too late to tell");
        let subject = format!("s.{name}");
        let has_fired =
            |machine: &StreamMachine| machine.store().subject_count(subject.as_bytes()) > 0;
        self.expect(due, slack, has_fired).await;
    }
}

#[test]
fn after_forty_days_off_new_messages_have_the_correct_time() {
    for brokers in [1, 3] {
        play(brokers, -40 * DAY, async |site| {
            site.publish().await;
            site.restart_at(0).await;
            assert!(site.is_doubted(site.leader()));
            let since = Timestamp(site.correct.wall_ns() - 60 * SECOND).to_string();
            let sent = site.publish_on_time().await;
            let found = site
                .api("STREAM.MSG.GET.S", json!({ "start_time": since }))
                .await;
            assert_eq!(found["message"]["seq"], sent.seq);
            let due = site.schedule("soon", seconds(3)).await;
            site.expect_firing("soon", due, Duration::ZERO).await;
            site.expect_expiry(sent, MAX_AGE, Duration::ZERO).await;
            assert!(!site.read(|machine| machine.store().contains(1)));
        });
    }
}

#[test]
fn ordinary_downtime_counts_toward_the_age() {
    play(1, -DAY, async |site| {
        site.publish().await;
        site.restart_at(0).await;
        assert_eq!(site.read(|machine| machine.store().state().messages), 0);
        assert!(!site.is_doubted(site.leader()));
    });
}

/// No battery, the last saved time, a virtual machine that was paused, or a clock that ran ahead.
#[test]
fn messages_live_for_max_age_when_a_running_clock_is_corrected() {
    for (brokers, offset_ns) in [
        (1, -57 * YEAR),
        (1, -14 * HOUR),
        (1, -30 * SECOND),
        (1, YEAR),
        (3, -14 * HOUR),
        (3, HOUR),
    ] {
        play(brokers, offset_ns, async |site| {
            let before = site.publish().await;
            site.set_clocks(0);
            sleep(seconds(5)).await;
            let after = site.publish_on_time().await;
            site.expect_expiry(before, MAX_AGE, Duration::ZERO).await;
            site.expect_expiry(after, MAX_AGE, Duration::ZERO).await;
        });
    }
}

#[test]
fn messages_live_for_max_age_when_a_stopped_broker_s_clock_is_corrected() {
    for offset_ns in [-57 * YEAR, -14 * HOUR] {
        play(1, 0, async |site| {
            let first = site.publish().await;
            site.restart_at(offset_ns).await;
            sleep(seconds(10)).await;
            let second = site.publish().await;
            site.restart_at(0).await;
            site.publish_on_time().await;
            site.expect_expiry(first, MAX_AGE, seconds(2)).await;
            site.expect_expiry(second, MAX_AGE, seconds(2)).await;
        });
    }
}

/// A stream knows only its last step, and none from before its creation.
#[test]
fn a_setback_is_remembered_across_restarts() {
    for (brokers, is_recreated) in [(1, true), (1, false), (3, true)] {
        play(brokers, 0, async |site| {
            site.restart_at(-14 * HOUR).await;
            if is_recreated {
                let config = site.api("STREAM.INFO.S", Value::Null).await["config"].take();
                site.api("STREAM.DELETE.S", Value::Null).await;
                site.api("STREAM.CREATE.S", config).await;
            } else {
                site.publish().await;
                site.restart_at(-15 * HOUR).await;
            }
            let sent = site.publish().await;
            site.restart_at(0).await;
            site.expect_expiry(sent, MAX_AGE, 2 * SETTLE).await;
        });
    }
}

#[test]
fn a_clock_that_is_ahead_for_a_while_removes_and_fires_nothing() {
    for (brokers, offset_ns) in [(1, YEAR), (1, 45 * SECOND), (3, YEAR)] {
        play(brokers, 0, async |site| {
            let config = json!({ "name": "C", "inactive_threshold": 50 * SECOND });
            site.api(
                "CONSUMER.CREATE.S.C",
                json!({ "stream_name": STREAM, "config": config }),
            )
            .await;
            let sent = site.publish().await;
            let before = site.schedule("before", seconds(40)).await;
            site.set_clocks(offset_ns);
            sleep(seconds(5)).await;
            let during = site.schedule("during", seconds(3)).await;
            site.expect_firing("during", during, Duration::ZERO).await;
            sleep(seconds(10)).await;
            site.set_clocks(0);
            site.expect_firing("before", before, Duration::ZERO).await;
            site.api("CONSUMER.INFO.S.C", Value::Null).await;
            site.publish_on_time().await;
            site.expect_expiry(sent, MAX_AGE, Duration::ZERO).await;
        });
    }
}

#[test]
fn a_clock_that_is_behind_for_a_moment_fires_no_cron_schedule() {
    play(1, 0, async |site| {
        let headers = "Nats-Schedule: @monthly\r\nNats-Schedule-Target: s.fired\r\n";
        let mut config = site.api("STREAM.INFO.S", Value::Null).await["config"].take();
        config["max_age"] = json!(0);
        site.api("STREAM.UPDATE.S", config).await;
        site.publish_with("plan", headers).await;
        site.set_clocks(-40 * DAY);
        site.publish().await;
        site.set_clocks(0);
        site.publish().await;
        // Past the end of the probation.
        sleep(seconds(620)).await;
        assert_eq!(site.read(|it| it.store().subject_count(b"s.fired")), 0);
    });
}

#[test]
fn doubt_survives_restarts() {
    for (steps_while_running, offset_ns) in [(true, DAY), (false, YEAR)] {
        play(1, 0, async |site| {
            let sent = site.publish().await;
            let due = site.schedule("later", seconds(40)).await;
            if steps_while_running {
                site.set_clocks(offset_ns);
                sleep(seconds(2)).await;
            }
            for _ in 0..2 {
                site.restart_at(offset_ns).await;
                sleep(seconds(3)).await;
            }
            site.restart_at(0).await;
            // The time between the last command and this start cannot be verified.
            site.expect_firing("later", due, seconds(10)).await;
            site.expect_expiry(sent, MAX_AGE, seconds(10)).await;
        });
    }
}

#[test]
fn a_stream_that_is_created_during_doubt_fires_nothing_early() {
    play(1, 0, async |site| {
        site.api("STREAM.DELETE.S", Value::Null).await;
        site.set_clocks(DAY);
        let config = json!({ "name": STREAM, "subjects": ["s.>"], "allow_msg_schedules": true });
        site.api("STREAM.CREATE.S", config).await;
        let due = site.schedule("later", seconds(20)).await;
        site.expect_firing("later", due, Duration::ZERO).await;
    });
}

#[test]
fn a_new_leader_does_not_take_a_step_for_idle_time() {
    play(3, -14 * HOUR, async |site| {
        let sent = site.publish().await;
        let leader = site.leader();
        site.cluster.crash(leader).await;
        site.set_clocks(0);
        sleep(2 * SETTLE).await;
        site.publish_on_time().await;
        site.expect_expiry(sent, MAX_AGE, 2 * SETTLE).await;
    });
}

#[test]
fn one_wrong_clock_of_three_is_outvoted() {
    for (is_restarted, offset_ns) in [
        (true, 10 * DAY),
        (true, -57 * YEAR),
        (false, 10 * DAY),
        (false, -DAY),
    ] {
        play(3, 0, async |site| {
            let first = site.publish().await;
            let due = site.schedule("later", seconds(40)).await;
            let [wrong, right, _] = NODES;
            if is_restarted {
                site.cluster.crash(wrong).await;
            }
            site.set_clock(wrong, offset_ns);
            if is_restarted {
                site.cluster.start(wrong);
            }
            sleep(SETTLE).await;
            site.move_leader(wrong).await;
            assert_eq!(
                [wrong, right].map(|node| site.is_doubted(node)),
                [true, false]
            );
            let second = site.publish_on_time().await;
            site.move_leader(right).await;
            site.expect_firing("later", due, Duration::ZERO).await;
            site.expect_expiry(first, MAX_AGE, Duration::ZERO).await;
            site.expect_expiry(second, MAX_AGE, Duration::ZERO).await;
        });
    }
}

#[test]
fn correcting_slow_clocks_by_a_rolling_restart_removes_nothing() {
    play(3, -14 * HOUR, async |site| {
        let holder = site.keep_one_replica().await;
        let sent = site.publish().await;
        let first = NODES.into_iter().find(|node| *node != holder);
        for node in [first.expect("another"), holder] {
            site.restart_one(node, 0).await;
        }
        site.until_led().await;
        site.expect_expiry(sent, MAX_AGE, SETTLE).await;
    });
}

#[test]
fn a_broker_that_starts_with_its_clock_ahead_removes_nothing() {
    for (is_first, offset_ns) in [(true, DAY), (false, 400 * SECOND)] {
        play(3, 0, async |site| {
            let holder = site.keep_one_replica().await;
            let sent = site.publish().await;
            let others = || NODES.into_iter().filter(|node| is_first && *node != holder);
            for node in others() {
                site.cluster.crash(node).await;
            }
            site.restart_one(holder, offset_ns).await;
            others().for_each(|node| site.cluster.start(node));
            site.until_led().await;
            site.expect_expiry(sent, MAX_AGE, SETTLE).await;
        });
    }
}

#[test]
fn the_first_broker_up_withholds_what_may_have_expired_until_peers_confirm_its_clock() {
    for is_clock_right in [true, false] {
        play(3, -DAY, async |site| {
            let holder = site.keep_one_replica().await;
            let sent = site.publish().await;
            let others = || NODES.into_iter().filter(|node| *node != holder);
            for node in others() {
                site.cluster.crash(node).await;
                site.set_clock(node, if is_clock_right { 0 } else { -DAY });
            }
            site.restart_one(holder, 0).await;
            let local = site.engine(holder).replica(ACCOUNT, STREAM);
            let local = local.expect("a replica");
            let body = json!({ "seq": sent.seq }).to_string();
            let request = read::parse_request(body.as_bytes(), "").expect("a request");
            let get = || {
                local.replica.read(|machine| {
                    let stored = machine.unexpired(|| local.replica.moment(machine));
                    read::msg_get(&stored, &request)
                })
            };
            sleep(SETTLE).await;
            assert!(matches!(get(), Err(ReadError::Store(_))));
            others().for_each(|node| site.cluster.start(node));
            sleep(SETTLE).await;
            assert_eq!(get().is_ok(), !is_clock_right);
            let is_stored = local.replica.read(|it| it.store().contains(sent.seq));
            assert_eq!(is_stored, !is_clock_right);
        });
    }
}

#[test]
fn a_lease_from_before_a_start_is_touched_only_once_peers_confirm_the_clock() {
    play(3, -DAY, async |site| {
        let holder = site.keep_one_replica().await;
        let mut config = site.api("STREAM.INFO.S", Value::Null).await["config"].take();
        config["max_age"] = json!(0);
        config["max_msgs_per_subject"] = json!(1);
        config["deny_delete"] = json!(true);
        config["metadata"]["weir.dev/leases"] = json!("true");
        site.api("STREAM.UPDATE.S", config).await;
        let seq = site.publish_with("a", "Nats-TTL: 2h\r\n").await.seq;
        let others = || NODES.into_iter().filter(|node| *node != holder);
        for node in others() {
            site.cluster.crash(node).await;
            site.set_clock(node, HOUR - DAY);
        }
        site.restart_one(holder, HOUR - DAY).await;
        sleep(SETTLE).await;

        let headers = format!("Nats-TTL: touch\r\nNats-Expected-Last-Subject-Sequence: {seq}\r\n");
        let mut touch = Outgoing::new("s.a", "");
        touch.headers = format!("NATS/1.0\r\n{headers}\r\n").into();
        // A broker that starts alone leads no stream until a peer has vouched for its store.
        assert!(site.client.request(touch, SETTLE).await.is_none());

        others().for_each(|node| site.cluster.start(node));
        site.until_led().await;
        sleep(SETTLE).await;
        let mut touch = Outgoing::new("s.a", "");
        touch.headers = format!("NATS/1.0\r\n{headers}\r\n").into();
        assert_eq!(sim::scenario::store(&mut site.client, touch).await, seq);
    });
}

#[test]
fn ordinary_downtime_of_a_cluster_counts_toward_the_age() {
    play(3, -DAY, async |site| {
        site.publish().await;
        site.restart_at(0).await;
        assert_eq!(site.read(|machine| machine.store().state().messages), 0);
    });
}

#[test]
fn a_stream_that_is_a_year_ahead_returns_to_the_correct_time() {
    play(1, YEAR, async |site| {
        let old = site.publish().await;
        site.restart_at(0).await;
        let since = Timestamp(site.correct.wall_ns()).to_string();
        site.publish_on_time().await;
        let config =
            json!({ "name": "C", "deliver_policy": "by_start_time", "opt_start_time": since });
        let info = site
            .api(
                "CONSUMER.CREATE.S.C",
                json!({ "stream_name": STREAM, "config": config }),
            )
            .await;
        assert_eq!(info["num_pending"], 1);
        let brief = site.publish_with("b", "Nats-TTL: 5s\r\n").await;
        let due = site.schedule("later", seconds(20)).await;
        site.expect_expiry(brief, seconds(5), Duration::ZERO).await;
        site.expect_firing("later", due, Duration::ZERO).await;
        let new = site.publish().await;
        // The stream has no record of the time around the restart.
        site.expect_expiry(old, MAX_AGE, seconds(2)).await;
        site.expect_expiry(new, MAX_AGE, Duration::ZERO).await;
        assert!(!site.is_doubted(site.leader()));
    });
}

#[test]
fn a_schedule_fires_into_a_full_target() {
    play(3, 0, async |site| {
        let mut config = site.api("STREAM.INFO.S", Value::Null).await["config"].take();
        config["max_msgs_per_subject"] = json!(1);
        site.api("STREAM.UPDATE.S", config).await;
        site.publish().await;
        let due = site.schedule("a", seconds(3)).await;
        sleep_until(due + seconds(3)).await;
        assert_eq!(site.read(|it| it.store().last_for(b"s.a")), Some(3));
    });
}

#[test]
fn a_pause_ends_by_the_clock() {
    play(1, YEAR, async |site| {
        site.publish().await;
        site.set_clocks(0);
        let until = Timestamp(site.correct.wall_ns() + 10 * SECOND).to_string();
        let due = Instant::now() + seconds(10);
        let _inbox = site.client.listen(site.leader(), "pushed".to_owned());
        let config =
            json!({ "durable_name": "C", "deliver_subject": "pushed", "pause_until": until });
        site.api(
            "CONSUMER.CREATE.S.C",
            json!({ "stream_name": STREAM, "config": config }),
        )
        .await;
        let has_delivered = |machine: &StreamMachine| {
            let consumer = machine.consumers().get("C").expect("it exists");
            consumer.state.delivered().stream_seq == 1
        };
        site.expect(due, Duration::ZERO, has_delivered).await;
    });
}
