//! Each error at each kind of file operation of one broker, while streams are created, changed and deleted.
//!
//! No acknowledged message becomes unreadable, the healthy quorum keeps serving, and a stream that stalls is reported.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use consensus::NodeId;
use engine::Engine;
use engine::bus::Outgoing;
use serde_json::{Value, json};
use sim::broker::ACCOUNT;
use sim::client::Client;
use sim::cluster::Cluster;
use sim::file_faults::{Failure, Injection, Operation};
use sim::plan::Plan;
use sim::scenario::{client, play_plan, until_ready};
use storage::failure::Cause;
use storage::fs::FileSystem;
use tokio::time::{Instant, sleep};

const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(250);
/// How long a stream with a healthy quorum may refuse a request.
const FAILOVER_MAX: Duration = Duration::from_secs(25);
/// How long a stall may go unreported.
const REPORT_MAX: Duration = Duration::from_secs(7);
/// Longer than the longest pause before a replica is reopened.
const RECOVERY_MAX: Duration = Duration::from_secs(90);
/// The whole store, and the parts whose errors a failed WAL would hide.
const PATHS: [&str; 3] = ["/store", "/streams", "/meta"];
const STREAM_NOT_FOUND: u64 = 10059;
const NO_STORAGE: u64 = 10047;

struct Run<'a> {
    cluster: &'a mut Cluster,
    client: Client,
    sick: NodeId,
    /// `None` for a volume that is really full.
    injection: Option<Injection>,
    /// The acknowledged messages of each stream that must exist.
    acked: BTreeMap<String, BTreeMap<u64, Bytes>>,
    serial: usize,
}

impl Run<'_> {
    fn sick_engine(&self) -> Option<&Engine> {
        let broker = &self.cluster.brokers[&self.sick];
        broker.engine().filter(|_| !broker.is_broken())
    }

    /// Waits before the next attempt, and restarts a broker that has exited.
    async fn pause(&mut self, deadline: Instant, problem: String) {
        assert!(Instant::now() < deadline, "{problem}");
        let may_exit = self.injection.is_some_and(|it| {
            let opens =
                [Operation::Open, Operation::List, Operation::SyncDir].contains(&it.operation);
            it.path == PATHS[0] && !(opens && it.failure == Failure::NoDescriptors)
        });
        assert!(
            may_exit || self.sick_engine().is_some(),
            "the broker has exited"
        );
        self.cluster.restart_broken().await;
        sleep(PAUSE).await;
    }

    async fn perform(&mut self, call: &str, body: Value) {
        let deadline = Instant::now() + FAILOVER_MAX;
        loop {
            match self.client.api(call, &body, ATTEMPT_TIMEOUT).await {
                Some(it) if it["error"].is_null() => return,
                Some(it)
                    if call.contains("DELETE") && it["error"]["err_code"] == STREAM_NOT_FOUND =>
                {
                    return;
                }
                other => self.pause(deadline, format!("{call}: {other:?}")).await,
            }
        }
    }

    async fn create(&mut self, name: &str, replicas: u64) {
        let config = json!({ "name": name, "num_replicas": replicas });
        self.perform(&format!("STREAM.CREATE.{name}"), config).await;
        self.acked.insert(name.to_owned(), BTreeMap::new());
    }

    /// Creates a stream with one replica, on the sick broker or on another.
    async fn create_single(&mut self, is_on_sick: bool) -> String {
        loop {
            let name = format!("SINGLE{}", self.acked.len());
            self.create(&name, 1).await;
            if (self.cluster.leader_of(&name) == Some(self.sick)) == is_on_sick {
                self.publish(&name, 8).await;
                return name;
            }
        }
    }

    async fn try_publish(&mut self, stream: &str) -> Result<(), Value> {
        self.serial += 1;
        // The larger payloads stay in the WAL's file.
        let repeats = [90, 90, 900][self.serial % 3];
        let payload = Bytes::from(format!("{:010}", self.serial).repeat(repeats));
        let message = Outgoing::new(stream.to_owned(), payload.clone());
        let ack = self.client.request(message, ATTEMPT_TIMEOUT).await;
        let ack: Value = ack
            .and_then(|it| serde_json::from_slice(&it.payload).ok())
            .unwrap_or_default();
        let lacks_space = self
            .injection
            .is_none_or(|it| it.failure == Failure::NoSpace);
        assert!(
            lacks_space || ack["error"]["err_code"] != NO_STORAGE,
            "the disk is not full: {ack}"
        );
        let seq = ack["seq"].as_u64().filter(|seq| *seq > 0).ok_or(ack)?;
        let former = self.acked.get_mut(stream).unwrap().insert(seq, payload);
        assert!(former.is_none(), "{stream} has lost message {seq}");
        Ok(())
    }

    async fn publish(&mut self, stream: &str, count: usize) {
        for _ in 0..count {
            let deadline = Instant::now() + FAILOVER_MAX;
            while let Err(response) = self.try_publish(stream).await {
                self.pause(deadline, format!("a publish to {stream} gets {response}"))
                    .await;
            }
        }
    }

    /// A stream on the sick broker alone either stores a message, or the broker reports a problem.
    async fn publish_or_find_report(&mut self, stream: &str) {
        let deadline = Instant::now() + REPORT_MAX;
        while let Err(response) = self.try_publish(stream).await
            && let Some(engine) = self.sick_engine().filter(|it| it.is_ready())
            && engine.env().disk.problem().is_none()
            && engine.replica_problem(ACCOUNT, stream).is_none()
        {
            self.pause(deadline, format!("{stream} stalls unreported: {response}"))
                .await;
        }
    }

    /// A new consumer delivers every acknowledged message.
    async fn consume(&mut self, stream: &str) {
        self.serial += 1;
        let (name, mut missing) = (format!("C{}", self.serial), self.acked[stream].clone());
        let config = json!({ "durable_name": name, "ack_policy": "explicit", "ack_wait": 5_000_000_000_u64 });
        let body = json!({ "stream_name": stream, "config": config });
        self.perform(&format!("CONSUMER.CREATE.{stream}.{name}"), body)
            .await;
        let deadline = Instant::now() + FAILOVER_MAX;
        while let Some(seq) = missing.keys().next() {
            self.pause(
                deadline,
                format!("a consumer of {stream} stops at message {seq}"),
            )
            .await;
            let broker = self.client.broker().unwrap();
            let mut inbox = self.client.inbox(broker);
            let subject = format!("$JS.API.CONSUMER.MSG.NEXT.{stream}.{name}");
            let mut pull = Outgoing::new(subject, r#"{"batch":500,"expires":900000000}"#);
            pull.reply = Some(inbox.subject.clone().into());
            self.client.publish(broker, &pull);
            let end = Instant::now() + Duration::from_secs(1);
            while !missing.is_empty()
                && let Some(message) = inbox.next(end).await
            {
                missing.retain(|_, payload| *payload != message.payload);
            }
        }
    }

    async fn checkpoint(&self) {
        let Some(engine) = self.sick_engine() else {
            return;
        };
        let all = async {
            for local in engine.replicas() {
                local.replica.checkpoint().await;
            }
            engine.meta().group()?.checkpoint().await.ok()
        };
        tokio::time::timeout(ATTEMPT_TIMEOUT, all).await.ok();
    }

    /// Creates, changes and deletes streams that have a replica on every broker.
    async fn administer(&mut self, round: u64) {
        let name = format!("NEW{round}");
        self.create(&name, 3).await;
        self.publish(&name, 6).await;
        let config = json!({ "name": name, "num_replicas": 3, "compression": "s2" });
        self.perform(&format!("STREAM.UPDATE.{name}"), config).await;
        self.perform(&format!("STREAM.PURGE.{name}"), json!({ "seq": 3 }))
            .await;
        self.acked
            .get_mut(&name)
            .unwrap()
            .retain(|seq, _| *seq >= 3);
        let former = format!("NEW{}", round - 1);
        if self.acked.remove(&former).is_some() {
            self.perform(&format!("STREAM.DELETE.{former}"), Value::Null)
                .await;
        }
    }

    /// A stream on the sick broker alone has stopped if its deletion succeeds. On a full volume it must succeed.
    async fn delete_single(&mut self, stream: &str) {
        self.acked.remove(stream);
        let call = format!("STREAM.DELETE.{stream}");
        let response = self.client.api(&call, &Value::Null, ATTEMPT_TIMEOUT).await;
        let response = response.unwrap_or_default();
        if response["success"] == true {
            let replica = self
                .sick_engine()
                .and_then(|it| it.replica(ACCOUNT, stream));
            assert!(replica.is_none(), "the deleted stream still serves");
        } else {
            assert!(
                self.injection.is_some(),
                "a full broker misses a deletion: {response}"
            );
        }
    }

    /// Every replica has every acknowledged message, and no files remain of deleted streams.
    fn check_replicas(&self) -> Result<(), String> {
        for (node, broker) in &self.cluster.brokers {
            let engine = broker.engine().ok_or("a broker is down")?;
            if let Some(problem) = engine.env().disk.problem() {
                return Err(problem.to_string());
            }
            for (stream, acked) in &self.acked {
                let assignment = engine
                    .meta()
                    .assignment(&(ACCOUNT.to_owned(), stream.clone()));
                if !assignment
                    .ok_or(format!("{stream} is unknown"))?
                    .is_held_by(*node)
                {
                    continue;
                }
                let local = engine
                    .replica(ACCOUNT, stream)
                    .ok_or(format!("{stream} is offline"))?;
                for (seq, payload) in acked {
                    let found = local.replica.read(|it| it.store().get(*seq));
                    let is_intact = found.map(|it| it.is_some_and(|it| it.payload == *payload));
                    if !matches!(is_intact, Ok(true)) {
                        return Err(format!(
                            "message {seq} of {stream} on {node}: {is_intact:?}"
                        ));
                    }
                }
            }
            let directories = broker.fs.read_dir(Path::new("/store/streams")).unwrap();
            if directories.len() > engine.replicas().len() {
                return Err(format!("{node} keeps the files of a deleted stream"));
            }
        }
        Ok(())
    }

    async fn until_recovered(&mut self) {
        self.cluster.heal().await;
        let deadline = Instant::now() + RECOVERY_MAX;
        while let Err(problem) = self.check_replicas() {
            self.pause(deadline, problem).await;
        }
    }

    /// Returns how many operations have failed.
    async fn play(&mut self) -> u64 {
        self.create("KEPT", 3).await;
        self.sick = self.cluster.leader_of("KEPT").unwrap();
        self.publish("KEPT", 40).await;
        let (single, doomed) = (
            self.create_single(true).await,
            self.create_single(true).await,
        );
        let bystander = self.create_single(false).await;
        for _ in 0..3 {
            self.checkpoint().await;
        }
        let broker = &self.cluster.brokers[&self.sick];
        let watch = self.sick_engine().unwrap().env().disk.watch.clone();
        broker.faults.set(self.injection);
        if self.injection.is_none() {
            broker
                .fs
                .set_capacity_bytes(Some(self.cluster.used_bytes(self.sick)));
        }
        self.consume("KEPT").await;
        for round in 1..=3 {
            self.publish("KEPT", 20).await;
            self.administer(round).await;
            self.checkpoint().await;
            self.publish_or_find_report(&single).await;
            let get = format!("STREAM.MSG.GET.{single}");
            // A failed read must not cost the only copy.
            self.client.api(&get, &json!({ "seq": round }), PAUSE).await;
            self.publish(&bystander, 1).await;
        }
        self.delete_single(&doomed).await;
        self.consume("KEPT").await;
        let hits = self.cluster.brokers[&self.sick].faults.hits();
        for cause in Cause::ALL.into_iter().filter(|it| *it != Cause::Other) {
            let is_injected = self.injection.map_or(cause == Cause::NoSpace, |it| {
                hits > 0 && cause_of(it.failure) == Some(cause)
            });
            assert_eq!(watch.error_count(cause) > 0, is_injected, "{cause:?}");
        }
        self.until_recovered().await;
        self.publish(&single, 1).await;
        self.checkpoint().await;
        self.cluster.crash(self.sick).await;
        self.until_recovered().await;
        hits
    }
}

fn cause_of(failure: Failure) -> Option<Cause> {
    match failure {
        Failure::Device => Some(Cause::Device),
        Failure::NoSpace => Some(Cause::NoSpace),
        Failure::NoDescriptors => Some(Cause::NoDescriptors),
        Failure::ReadOnly => Some(Cause::ReadOnly),
        Failure::Panic => Some(Cause::Panic),
        Failure::Hang => None,
    }
}

fn play(seed: u64, injection: Option<Injection>) -> u64 {
    println!("seed {seed}: {injection:?}");
    let plan = Plan {
        is_encrypted: seed.is_multiple_of(5),
        ..Plan::administration_of(seed, 3)
    };
    let mut hits = 0;
    let (ended, panics) = sim::panics::collect(|| {
        play_plan(&plan, async |cluster| {
            cluster.heal().await;
            until_ready(cluster).await;
            let mut run = Run {
                client: client(cluster, "user"),
                sick: cluster.nodes()[0],
                cluster,
                injection,
                acked: BTreeMap::new(),
                serial: 0,
            };
            hits = run.play().await;
        })
    });
    assert!(
        ended.is_some() && panics.is_empty(),
        "seed {seed} has failed"
    );
    hits
}

#[test]
#[ignore = "slow: .ci/full test-sim"]
fn a_full_volume_follows_creations_and_deletions() {
    for seed in 1..=3 {
        play(seed, None);
    }
}

#[test]
fn unreadable_messages_are_repaired() {
    // The first segment of each stream, which is too little for a disk fault.
    let path = "/00000000000000000001-00000001.seg";
    for path in [path, PATHS[1]] {
        let (operation, failure) = (Operation::Read, Failure::Device);
        assert!(
            play(
                1,
                Some(Injection {
                    operation,
                    failure,
                    path
                })
            ) > 0
        );
    }
}

#[test]
#[ignore = "slow: .ci/full test-sim"]
fn a_lack_of_file_descriptors_ends_no_broker() {
    for operation in [Operation::Open, Operation::SyncDir] {
        let (failure, path) = (Failure::NoDescriptors, PATHS[0]);
        assert!(
            play(
                1,
                Some(Injection {
                    operation,
                    failure,
                    path
                })
            ) > 0
        );
    }
}

#[test]
fn background_writes_resume_after_a_panic() {
    let injection = Injection {
        operation: Operation::Write,
        failure: Failure::Panic,
        path: ".seg",
    };
    assert!(play(1, Some(injection)) > 0);
}

/// The seed selects the combination, so that any 216 consecutive seeds play all of them.
fn injection_of(seed: u64) -> Injection {
    let (at, operations) = (seed as usize, Operation::ALL.len());
    Injection {
        operation: Operation::ALL[at % operations],
        path: PATHS[at / operations % PATHS.len()],
        failure: Failure::ALL[at / operations / PATHS.len() % Failure::ALL.len()],
    }
}

#[test]
#[ignore = "needs optimisation: .ci/full test-sim"]
fn each_error_at_each_operation() {
    if let Ok(level) = std::env::var("RUST_LOG") {
        let level: tracing_subscriber::filter::LevelFilter = level.parse().expect("a log level");
        tracing_subscriber::fmt()
            .with_max_level(level)
            .try_init()
            .ok();
    }
    let setting = |name| {
        std::env::var(name)
            .ok()
            .map(|it| it.parse::<u64>().expect("a number"))
    };
    let combinations = (Operation::ALL.len() * PATHS.len() * Failure::ALL.len()) as u64;
    let first = setting("SIM_FIRST").unwrap_or(0);
    let seeds = first..first + setting("SIM_FILE_SEEDS").unwrap_or(combinations);
    let check = |seed: u64| {
        let injection = injection_of(seed);
        let hits = play(seed, Some(injection));
        // Encrypted stores make no links, and the meta group uses few kinds of operation.
        let may_miss = injection.path == PATHS[2]
            || injection.operation == Operation::Link && seed.is_multiple_of(5);
        assert!(hits > 0 || may_miss, "the run never used the operation");
    };
    let failed =
        Vec::from_iter(seeds.filter(|seed| std::panic::catch_unwind(|| check(*seed)).is_err()));
    assert!(failed.is_empty(), "failed seeds: {failed:?}");
}
