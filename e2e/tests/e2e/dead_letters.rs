//! Dead letters and `weir redrive`, on a standalone broker and in a cluster.

use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

use async_nats::jetstream::message::StreamMessage;
use async_nats::{Client, HeaderMap, Message};
use e2e::{Broker, Cluster, DEADLINE, Setup, free_up_port, until, weir};
use futures::StreamExt;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::time::timeout;

const TARGET_KEY: &str = "weir.dev/dead-letter-stream";
const ORIGINS_KEY: &str = "weir.dev/dead-letters-from";
const HOUR_NS: u64 = 3_600_000_000_000;

/// A client that works with the stream `JOBS`, its consumer `c` and the dead-letter stream `DEAD`.
struct Rig {
    client: Client,
    replicas: usize,
}

async fn standalone() -> (Rig, Broker, TempDir) {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let broker = Broker::start(Setup::alone("a", dir.path())).await;
    (Rig::of(&broker).await, broker, dir)
}

impl Rig {
    async fn of(broker: &Broker) -> Rig {
        let options = async_nats::ConnectOptions::new().request_timeout(Some(DEADLINE));
        let client = options
            .connect(broker.setup.url())
            .await
            .expect("it listens");
        let rig = Rig {
            client,
            replicas: 1,
        };
        rig.ok("INFO", json!({})).await;
        rig
    }

    async fn api(&self, call: &str, body: &Value) -> Value {
        let subject = format!("$JS.API.{call}");
        let request = async || {
            self.client
                .request(subject.clone(), body.to_string().into())
                .await
        };
        serde_json::from_slice(&until(call, request).await.payload).expect("responses are JSON")
    }

    async fn ok(&self, call: &str, body: Value) -> Value {
        until(call, async || match self.api(call, &body).await {
            answer if answer["error"].is_null() => Ok(answer),
            answer => Err(answer),
        })
        .await
    }

    async fn refusal(&self, call: &str, body: Value) -> String {
        let answer = self.api(call, &body).await;
        let text = answer["error"]["description"].as_str();
        text.unwrap_or_else(|| panic!("accepted: {answer}"))
            .to_owned()
    }

    async fn stream(&self, verb: &str, name: &str, mut config: Value) {
        config["name"] = name.into();
        config["num_replicas"] = self.replicas.into();
        self.ok(&format!("STREAM.{verb}.{name}"), config).await;
    }

    async fn origin(&self, mut config: Value) {
        config["subjects"] = json!(["jobs.>"]);
        config["duplicate_window"] = HOUR_NS.into();
        self.stream("CREATE", "JOBS", config).await;
        self.ok("CONSUMER.CREATE.JOBS.c", consumer(json!({}))).await;
    }

    async fn target(&self, verb: &str, mut config: Value) {
        config["metadata"] = json!({ORIGINS_KEY: "JOBS"});
        self.stream(verb, "DEAD", config).await;
    }

    async fn publish(&self, subject: &str, headers: &[(&str, &str)], payload: impl Into<Vec<u8>>) {
        let mut map = HeaderMap::new();
        headers
            .iter()
            .for_each(|(name, value)| map.append(*name, *value));
        let (subject, payload) = (subject.to_owned(), payload.into().into());
        let ack = match headers.is_empty() {
            true => self.client.request(subject, payload).await,
            false => {
                self.client
                    .request_with_headers(subject, map, payload)
                    .await
            }
        };
        let ack: Value = serde_json::from_slice(&ack.expect("an answer").payload).expect("JSON");
        assert!(ack["error"].is_null(), "{ack}");
    }

    async fn pull(&self) -> Result<Message, async_nats::Error> {
        let inbox = self.client.new_inbox();
        let mut messages = self.client.subscribe(inbox.clone()).await?;
        let pull = json!({"batch": 1, "expires": 1_000_000_000}).to_string();
        let subject = "$JS.API.CONSUMER.MSG.NEXT.JOBS.c";
        self.client
            .publish_with_reply(subject, inbox, pull.into())
            .await?;
        let message = messages
            .next()
            .await
            .filter(|message| message.status.is_none());
        Ok(message.ok_or("none yet")?)
    }

    async fn fetch(&self) -> Message {
        until("a message is delivered", async || self.pull().await).await
    }

    /// Fetches a message, answers it, and waits for the confirmation.
    async fn answer(&self, verb: &str) -> Message {
        let message = self.fetch().await;
        let subject = message.reply.clone().expect("an ack subject");
        let request = async || {
            self.client
                .request(subject.clone(), verb.to_owned().into())
                .await
        };
        until("the answer is confirmed", request).await;
        message
    }

    async fn fail(&self, subject: &str) {
        self.publish(subject, &[], subject).await;
        self.answer("+TERM").await;
    }

    /// Waits for these counts of pending, copied and dropped dead letters, and for an error with this text or for none.
    async fn reaches(&self, counts: [u64; 3], error: Option<&str>) {
        until("the dead letters are counted", async || {
            let info = self.ok("CONSUMER.INFO.JOBS.c", json!({})).await["dead_letter"].take();
            let has_error = match error {
                Some(text) => info["error"]
                    .as_str()
                    .is_some_and(|error| error.contains(text)),
                None => info["error"].is_null(),
            };
            let found = ["pending", "copied", "dropped"].map(|name| info[name].as_u64());
            (has_error && found == counts.map(Some))
                .then_some(())
                .ok_or(info)
        })
        .await;
    }

    async fn holds(&self, stream: &str, count: u64) {
        until("the stream has its messages", async || {
            let state = self.ok(&format!("STREAM.INFO.{stream}"), json!({})).await["state"].take();
            (state["messages"] == count).then_some(()).ok_or(state)
        })
        .await;
    }

    async fn letter(&self, seq: u64) -> StreamMessage {
        let context = async_nats::jetstream::new(self.client.clone());
        let stream = context
            .get_stream_no_info("DEAD")
            .await
            .expect("a valid name");
        until("the dead letter is there", async || {
            stream.get_raw_message(seq).await
        })
        .await
    }
}

fn consumer(mut config: Value) -> Value {
    let defaults = json!({
        "durable_name": "c", "ack_policy": "explicit", "ack_wait": HOUR_NS, "max_deliver": 2,
        "metadata": {TARGET_KEY: "DEAD"},
    });
    for (name, value) in defaults.as_object().expect("an object") {
        if config[name].is_null() {
            config[name] = value.clone();
        }
    }
    json!({"stream_name": "JOBS", "config": config})
}

fn header<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    headers.get(name).map_or("", |value| value.as_str())
}

/// Whether `weir` succeeded, and all that it printed.
async fn weir_with(args: &[&str]) -> (bool, String) {
    let mut command = Command::new(weir());
    command.args(args);
    let output = tokio::task::spawn_blocking(move || command.output()).await;
    let output = output.expect("no panic").expect("weir can be started");
    let printed = [output.stdout, output.stderr].concat();
    (
        output.status.success(),
        String::from_utf8_lossy(&printed).into_owned(),
    )
}

async fn redrive(broker: &Broker, args: &[&str]) -> (bool, String) {
    weir_with(&[&["redrive", "DEAD", "--server", &broker.setup.url()], args].concat()).await
}

#[tokio::test]
async fn failed_messages_are_copied_with_inert_headers() {
    let (rig, _broker, _dir) = standalone().await;
    let features = json!({"allow_rollup_hdrs": true, "allow_msg_ttl": true});
    rig.target("CREATE", features.clone()).await;
    rig.origin(features).await;
    rig.publish("jobs.a", &[("Trace", "1")], "refused").await;
    rig.answer("-NAK").await;
    rig.answer("-NAK").await;
    let instructions = [
        ("Nats-Msg-Id", "id"),
        ("Nats-Expected-Stream", "JOBS"),
        ("Nats-Expected-Last-Subject-Sequence", "0"),
        ("Nats-Rollup", "sub"),
        ("Nats-TTL", "1h"),
        ("Weir-Dead-Letter-Stream", "FORGED"),
    ];
    rig.publish("jobs.b", &instructions, "terminated").await;
    rig.answer("+TERM no\r\nNats-Rollup: all").await;
    rig.reaches([0, 2, 0], None).await;

    let first = rig.letter(1).await;
    assert_eq!(
        (&*first.subject, &*first.payload),
        ("dead.JOBS.c", &b"refused"[..])
    );
    let fields = [
        "Stream",
        "Consumer",
        "Subject",
        "Sequence",
        "Deliveries",
        "Reason",
    ];
    let found = fields.map(|name| header(&first.headers, &format!("Weir-Dead-Letter-{name}")));
    assert_eq!(found, ["JOBS", "c", "jobs.a", "1", "2", "max_deliver"]);
    assert_eq!(header(&first.headers, "Trace"), "1");
    let second = rig.letter(2).await.headers;
    assert_eq!(
        header(&second, "Weir-Dead-Letter-Detail"),
        "no  Nats-Rollup: all"
    );
    assert_eq!(second.get_all("Weir-Dead-Letter-Stream").count(), 1);
    for (name, value) in instructions {
        assert_eq!(
            header(&second, &format!("Weir-Dead-Letter-Original-{name}")),
            value
        );
    }
    assert!(
        second
            .iter()
            .all(|(name, _)| !name.to_string().starts_with("Nats-"))
    );

    // The last delivery times out while nobody pulls.
    let impatient = consumer(json!({"ack_wait": 1_000_000, "max_deliver": 1}));
    rig.ok("CONSUMER.CREATE.JOBS.c", impatient).await;
    rig.publish("jobs.c", &[], "ignored").await;
    rig.fetch().await;
    assert_eq!(rig.letter(3).await.payload, "ignored");
}

#[tokio::test]
async fn a_missing_unwilling_or_full_target_loses_nothing() {
    let (rig, broker, _dir) = standalone().await;
    rig.origin(json!({"retention": "workqueue"})).await;
    rig.reaches([0, 0, 0], Some("does not exist")).await;
    for subject in ["jobs.1", "jobs.2", "jobs.3"] {
        rig.fail(subject).await;
    }
    let labels = r#"{account="$G",stream="JOBS",consumer="c"}"#;
    for (name, value) in [("pending", 3), ("blocked", 1)] {
        let name = format!("weir_consumer_dead_letters_{name}{labels}");
        assert_eq!(broker.metric(&name).await, Some(value), "{name}");
    }
    // From the log, and from a checkpoint.
    let broker = Broker::start(broker.kill().await).await;
    Rig::of(&broker)
        .await
        .reaches([3, 0, 0], Some("does not exist"))
        .await;
    let broker = Broker::start(broker.stop().await).await;
    let rig = Rig::of(&broker).await;
    rig.stream("CREATE", "DEAD", json!({})).await;
    rig.reaches([3, 0, 0], Some("does not accept dead letters from JOBS"))
        .await;
    rig.holds("JOBS", 3).await;
    rig.target("UPDATE", json!({"max_msgs": 1})).await;
    rig.reaches([2, 1, 0], Some("full")).await;
    rig.holds("JOBS", 2).await;
    rig.ok("STREAM.MSG.DELETE.JOBS", json!({"seq": 2})).await;
    rig.target("UPDATE", json!({})).await;
    rig.reaches([0, 2, 1], None).await;
    rig.holds("JOBS", 0).await;
    assert_eq!(rig.letter(1).await.payload, "jobs.1");
    assert_eq!(rig.letter(2).await.payload, "jobs.3");
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn bad_settings_and_changes_that_would_lose_dead_letters_are_refused() {
    let (rig, _broker, _dir) = standalone().await;
    rig.origin(json!({"retention": "interest", "metadata": {ORIGINS_KEY: "DEAD"}}))
        .await;
    let create = "CONSUMER.CREATE.JOBS.c";
    for (config, why) in [
        (json!({"metadata": {TARGET_KEY: "JOBS"}}), "own stream"),
        (
            json!({"metadata": {TARGET_KEY: "a.>"}}),
            "must be a stream name",
        ),
        (
            json!({"ack_policy": "all"}),
            "ack policy can not be updated",
        ),
    ] {
        assert!(
            rig.refusal(create, consumer(config)).await.contains(why),
            "{why}"
        );
    }
    let other = consumer(json!({"durable_name": "d", "ack_policy": "all"}));
    let refusal = rig.refusal("CONSUMER.CREATE.JOBS.d", other).await;
    assert!(refusal.contains("ack policy explicit"), "{refusal}");
    rig.target("CREATE", json!({})).await;
    rig.fail("jobs.1").await;
    rig.reaches([1, 0, 0], Some("could loop")).await;
    for call in ["CONSUMER.RESET.JOBS.c", "CONSUMER.DELETE.JOBS.c"] {
        let refusal = rig.refusal(call, json!({})).await;
        assert!(
            refusal.contains("dead letters are pending (1)"),
            "{refusal}"
        );
    }
    rig.ok(create, consumer(json!({"metadata": {TARGET_KEY: ""}})))
        .await;
    let info = rig.ok("CONSUMER.INFO.JOBS.c", json!({})).await;
    assert_eq!(
        (&info["num_ack_pending"], &info["dead_letter"]),
        (&json!(0), &Value::Null)
    );
    rig.holds("JOBS", 1).await;
    rig.ok("CONSUMER.DELETE.JOBS.c", json!({})).await;
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn redrive_sends_back_what_is_selected_and_keeps_the_rest() {
    let (rig, broker, _dir) = standalone().await;
    rig.target("CREATE", json!({"subjects": ["bridged"]})).await;
    rig.origin(json!({"retention": "workqueue", "max_msgs": 1, "discard": "new"}))
        .await;
    let headers = [
        ("Nats-Msg-Id", "id"),
        ("Nats-Expected-Last-Sequence", "0"),
        ("Trace", "1"),
    ];
    rig.publish("jobs.a", &headers, "first").await;
    rig.answer("+TERM \u{1b}[2Jbad").await;
    rig.holds("JOBS", 0).await;
    let (largest, long) = (vec![7; rig.client.max_payload()], "h".repeat(65_500));
    rig.publish("jobs.large", &[], largest.clone()).await;
    rig.answer("+TERM").await;
    rig.holds("JOBS", 0).await;
    rig.publish("jobs.long", &[("Long", &long)], "third").await;
    rig.answer("+TERM").await;
    rig.holds("JOBS", 0).await;
    rig.publish("bridged", &[("Weir-Dead-Letter-Bridge", "kafka")], "")
        .await;
    let forged = [
        ("Weir-Dead-Letter-Stream", "JOBS"),
        ("Weir-Dead-Letter-Consumer", "c.1"),
        ("Weir-Dead-Letter-Subject", "jobs.a"),
        ("Weir-Dead-Letter-Sequence", "1"),
        ("Weir-Dead-Letter-Time", "2020-01-01T00:00:00Z"),
    ];
    rig.publish("bridged", &forged, "").await;

    let (ok, said) = redrive(&broker, &["--dry-run"]).await;
    for text in [
        r#"1 stream="JOBS" consumer="c" subject="jobs.a" reason="terminated" detail="[2Jbad""#,
        r#"skipped 1: no origin stream: written by the bridge "kafka""#,
        r#"skipped 1: the consumer "c.1" of JOBS does not exist"#,
        "would redrive 3 from DEAD",
    ] {
        assert!(ok && said.contains(text), "{said}");
    }
    let (ok, said) = redrive(&broker, &["--reason", "max_deliver"]).await;
    assert!(ok && said.contains("redrove 0"), "{said}");
    rig.holds("JOBS", 0).await;

    let (ok, said) = redrive(&broker, &["--last-seq", "2", "--limit", "1"]).await;
    assert!(ok && said.contains("redrove 1"), "{said}");
    rig.holds("DEAD", 4).await;
    let back = rig.answer("+ACK").await;
    let headers = back.headers.as_ref().expect("headers");
    assert_eq!((&*back.subject, &*back.payload), ("jobs.a", &b"first"[..]));
    assert_eq!(
        [header(headers, "Trace"), header(headers, "Nats-Msg-Id")],
        ["1", "id"]
    );
    assert!(headers.get("Weir-Dead-Letter-Reason").is_none());

    assert!(redrive(&broker, &["--subject", "*.long"]).await.0);
    let back = rig.answer("+ACK").await;
    assert_eq!(back.payload, "third");
    assert!(header(back.headers.as_ref().expect("headers"), "Long") == long);
    assert!(
        redrive(&broker, &["--origin", "JOBS", "--consumer", "c"])
            .await
            .0
    );
    assert!(rig.answer("+ACK").await.payload == largest);
    rig.holds("DEAD", 2).await;
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_redrive_that_could_not_delete_is_repeated_without_a_duplicate() {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let mut setup = Setup::alone("a", dir.path());
    setup.extra = r#"
        authorization { users: [
            {user: all, password: p}
            {user: keeper, password: p, permissions: {publish: {deny: "$JS.API.STREAM.MSG.DELETE.>"}}}
        ] }
        no_auth_user: all
    "#
    .to_owned();
    let broker = Broker::start(setup).await;
    let rig = Rig::of(&broker).await;
    rig.target("CREATE", json!({})).await;
    rig.origin(json!({"retention": "workqueue"})).await;
    rig.fail("jobs.1").await;
    rig.holds("JOBS", 0).await;
    let server = format!("nats://keeper:p@127.0.0.1:{}", broker.setup.client_port);
    let mut first = Command::new(weir());
    let mut first = first
        .args(["redrive", "DEAD", "--server", &server])
        .spawn()
        .expect("weir can be started");
    assert_eq!(rig.answer("+ACK").await.payload, "jobs.1");
    first.kill().and_then(|()| first.wait()).expect("it ends");
    rig.holds("DEAD", 1).await;

    let (ok, said) = redrive(&broker, &[]).await;
    assert!(ok && said.contains("redrove 1"), "{said}");
    rig.holds("DEAD", 0).await;
    let info = rig.ok("CONSUMER.INFO.JOBS.c", json!({})).await;
    assert_eq!(info["num_pending"], 0);
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_redrive_reaches_one_consumer_survives_restarts_and_can_fail_again() {
    let (rig, broker, _dir) = standalone().await;
    rig.target("CREATE", json!({})).await;
    rig.origin(json!({"max_msgs_per_subject": 1})).await;
    rig.fail("jobs.price").await;
    rig.reaches([0, 1, 0], None).await;
    rig.publish("jobs.price", &[], "newer").await;
    rig.answer("+ACK").await;
    let (ok, said) = redrive(&broker, &[]).await;
    assert!(ok && said.contains("redrove 1"), "{said}");

    // From the log, and from a checkpoint.
    let broker = Broker::start(broker.kill().await).await;
    let broker = Broker::start(broker.stop().await).await;
    let rig = Rig::of(&broker).await;
    let state = rig.ok("STREAM.INFO.JOBS", json!({})).await["state"].take();
    assert_eq!([&state["first_seq"], &state["last_seq"]], [2, 2]);
    for deliveries in 1..=2 {
        let back = rig.answer("-NAK").await;
        assert_eq!(back.subject.as_str(), "jobs.price");
        assert_eq!(back.payload, "jobs.price");
        let reply = back.reply.expect("an ack subject");
        assert!(reply.contains(&format!(".c.{deliveries}.1.")), "{reply}");
    }
    rig.reaches([0, 2, 0], None).await;
    let again = rig.letter(2).await.headers;
    assert_eq!(header(&again, "Weir-Dead-Letter-Reason"), "max_deliver");
    assert_eq!(header(&again, "Weir-Dead-Letter-Sequence"), "1");
}

#[tokio::test]
async fn a_redrive_request_is_refused_unless_it_fits_its_consumer() {
    let (rig, _broker, _dir) = standalone().await;
    rig.origin(json!({})).await;
    let filtered = consumer(json!({"filter_subject": "jobs.a"}));
    rig.ok("CONSUMER.CREATE.JOBS.c", filtered).await;
    for (tokens, why) in [
        ("c", "valid message"),
        ("c.1.1.0.1.0.jobs.a", "valid message"),
        ("c.1.1.1.1.2.jobs.a", "valid message"),
        ("c.1.1.1.1.99.jobs.a", "valid message"),
        ("c.1.1.1.1.0.jobs.b", "filters"),
        ("d.1.1.1.1.0.jobs.a", "not found"),
    ] {
        let call = format!("CONSUMER.REDRIVE.JOBS.{tokens}");
        let refusal = rig.refusal(&call, json!({})).await;
        assert!(refusal.contains(why), "{tokens}: {refusal}");
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn every_dead_letter_is_copied_once_while_leaders_are_killed() {
    const ROUNDS: u64 = 3;
    const EACH: u64 = 20;
    let mut cluster = Cluster::start(3).await;
    let context = cluster.jetstream().await;
    let client = cluster.client().await;
    let rig = Rig {
        client,
        replicas: 3,
    };
    let window = 100_000_000;
    rig.origin(json!({"retention": "workqueue"})).await;
    // A delivery that is lost with its leader is repeated.
    rig.ok(
        "CONSUMER.CREATE.JOBS.c",
        consumer(json!({"ack_wait": 2_000_000_000, "max_deliver": -1})),
    )
    .await;
    rig.target("CREATE", json!({"duplicate_window": window, "max_msgs": 1}))
        .await;
    for round in 0..ROUNDS {
        for number in round * EACH..(round + 1) * EACH {
            let publish = async_nats::jetstream::message::PublishMessage::build();
            let publish = publish
                .message_id(number.to_string())
                .payload(number.to_string().into());
            until("the job is stored", async || {
                context.send_publish("jobs.x", publish.clone()).await?.await
            })
            .await;
        }
        // Any pull or termination may be lost with a leader.
        until("all jobs are terminated", async || {
            while let Ok(Ok(message)) = timeout(Duration::from_secs(5), rig.pull()).await {
                let subject = message.reply.expect("an ack subject");
                rig.client.publish(subject, "+TERM".into()).await.ok();
            }
            let info = rig.ok("CONSUMER.INFO.JOBS.c", json!({})).await["dead_letter"].take();
            let dead: u64 = ["pending", "copied"]
                .iter()
                .filter_map(|name| info[name].as_u64())
                .sum();
            (dead == (round + 1) * EACH).then_some(()).ok_or(info)
        })
        .await;
        let victim = cluster
            .settled(&context, ["JOBS", "DEAD"][round as usize % 2])
            .await;
        let max_msgs = (round + 1) * EACH + 1;
        rig.target(
            "UPDATE",
            json!({"duplicate_window": window, "max_msgs": max_msgs}),
        )
        .await;
        cluster.kill(victim).await;
        rig.reaches([0, (round + 1) * EACH, 0], None).await;
        cluster.restart(victim).await;
    }
    rig.holds("JOBS", 0).await;
    rig.holds("DEAD", ROUNDS * EACH).await;
    let mut payloads = BTreeSet::new();
    for seq in 1..=ROUNDS * EACH {
        assert!(
            payloads.insert(rig.letter(seq).await.payload),
            "{seq} is a duplicate"
        );
    }
    cluster.serves().await;
    for stream in ["JOBS", "DEAD"] {
        cluster.settled(&context, stream).await;
    }
    let (ok, said) = redrive(cluster.broker(0), &[]).await;
    assert!(ok, "{said}");
    rig.holds("DEAD", 0).await;
    let leader = cluster.settled(&context, "JOBS").await;
    cluster.kill(leader).await;
    while !payloads.is_empty() {
        payloads.remove(&rig.answer("+ACK").await.payload);
    }
    rig.holds("JOBS", 0).await;
}

#[tokio::test]
async fn the_example_works_with_weir_up_and_is_exported() {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let example =
        include_str!("../../../examples/dead-letters.yaml").replace("replicas: 3", "replicas: 1");
    let (file, data) = (dir.path().join("example.yaml"), dir.path().join("data"));
    let port = free_up_port().to_string();
    let mut args = vec!["up", "--replicas", "1", "--port", &port, "--data"];
    args.extend([&data, &file].map(|path| path.to_str().expect("text")));

    std::fs::write(&file, example.replace("[INVOICES]", "[]")).expect("space for a file");
    let (ok, said) = weir_with(&[&args[..], &["--once"]].concat()).await;
    assert!(
        ok && said.contains("Consumer/default/mailer: cannot copy dead letters to FAILED"),
        "{said}"
    );

    std::fs::write(&file, example).expect("space for a file");
    let _up = e2e::spawn_up(Command::new(weir()).args(&args), &dir.path().join("log"));
    let (server, creds) = (
        format!("127.0.0.1:{port}"),
        data.join("keys/users/default/accountant.creds"),
    );
    let export = [
        "export",
        "--account",
        "billing",
        "--server",
        &server,
        "--creds",
        creds.to_str().expect("text"),
    ];
    let exported = until("both settings are exported", async || {
        let (_, said) = weir_with(&export).await;
        let has_both = [
            "acceptDeadLettersFrom:\n  - INVOICES",
            "deadLetter:\n    stream: FAILED",
        ];
        if has_both.iter().all(|text| said.contains(text)) {
            Ok(said)
        } else {
            Err(said)
        }
    })
    .await;
    assert!(!exported.contains("cannot express"), "{exported}");
}

#[tokio::test]
async fn a_job_that_expires_unfinished_is_a_dead_letter_even_if_the_target_comes_later() {
    let (rig, _broker, _dir) = standalone().await;
    rig.origin(json!({"allow_msg_ttl": true})).await;
    let metadata = json!({TARGET_KEY: "DEAD", "weir.dev/dead-letter-expired": "true"});
    rig.ok(
        "CONSUMER.CREATE.JOBS.c",
        consumer(json!({"metadata": metadata})),
    )
    .await;
    rig.publish("jobs.a", &[("Nats-TTL", "1s")], "late").await;
    rig.reaches([1, 0, 0], Some("does not exist")).await;
    rig.refusal("STREAM.MSG.GET.JOBS", json!({"seq": 1})).await;
    rig.target("CREATE", json!({})).await;
    rig.reaches([0, 1, 0], None).await;
    rig.holds("JOBS", 0).await;
    let letter = rig.letter(1).await;
    assert_eq!(letter.payload, "late");
    assert_eq!(
        header(&letter.headers, "Weir-Dead-Letter-Reason"),
        "expired"
    );
    assert_eq!(header(&letter.headers, "Weir-Dead-Letter-Deliveries"), "0");
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_backlog_that_expires_at_once_survives_a_crash_and_is_copied_whole() {
    const JOBS: u64 = 2000;
    let (rig, broker, _dir) = standalone().await;
    let mut config = json!({"subjects": ["jobs.>"], "retention": "workqueue", "max_msgs": JOBS});
    rig.stream("CREATE", "JOBS", config.clone()).await;
    let metadata = json!({TARGET_KEY: "DEAD", "weir.dev/dead-letter-expired": "true"});
    let settings = json!({"metadata": metadata, "max_ack_pending": 1});
    rig.ok("CONSUMER.CREATE.JOBS.c", consumer(settings)).await;
    for _ in 0..JOBS {
        rig.publish("jobs.a", &[], vec![b'x'; 16 << 10]).await;
    }
    rig.fetch().await;
    config["max_age"] = 1_000_000_000.into();
    config["duplicate_window"] = 1_000_000_000.into();
    rig.stream("UPDATE", "JOBS", config.clone()).await;
    rig.reaches([JOBS, 0, 0], Some("does not exist")).await;

    // The held messages stay expired. They take no slot, and do not count towards `max_msgs`.
    config["max_age"] = 0.into();
    rig.stream("UPDATE", "JOBS", config).await;
    let broker = Broker::start(broker.kill().await).await;
    let rig = Rig::of(&broker).await;
    rig.reaches([JOBS, 0, 0], Some("does not exist")).await;
    rig.publish("jobs.a", &[], "fresh").await;
    assert_eq!(rig.fetch().await.payload, "fresh");
    rig.holds("JOBS", JOBS + 1).await;

    rig.target("CREATE", json!({})).await;
    rig.reaches([0, JOBS, 0], None).await;
    rig.holds("DEAD", JOBS).await;
    rig.holds("JOBS", 1).await;
}
