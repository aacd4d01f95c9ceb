//! `weir migrate` from a broker to a broker or a cluster, and backups of nats-server 2.10 to 2.14.

mod applications;
mod old_address;
mod policies;
mod states;

use async_nats::{Client, jetstream};
use e2e::upgrade::{api, try_api};
use e2e::{Broker, Cluster, Ledger, Setup, free_port, read_stream, until};
use futures::StreamExt as _;
use serde_json::{Value, json};
use tempfile::TempDir;

/// The sizes of the target that a test runs with. Streams get a replica on each of its brokers.
const TARGET_SIZES: [usize; 2] = [1, 3];

struct Pair {
    source: Broker,
    target: Cluster,
    old: Client,
    new: Client,
    _dir: TempDir,
}

impl Pair {
    async fn start(is_linked: bool, size: usize) -> Pair {
        Pair::start_with(is_linked, size, "").await
    }

    /// All brokers get the `extra` configuration.
    async fn start_with(is_linked: bool, size: usize, extra: &str) -> Pair {
        let dir = tempfile::tempdir().unwrap();
        let mut source = Setup::alone("source", dir.path());
        let mut targets = match size {
            1 => vec![Setup::alone("target", dir.path())],
            _ => Cluster::setups(size, dir.path()),
        };
        source.extra += extra;
        let mut extra = extra.to_owned();
        if is_linked {
            let address = format!("127.0.0.1:{}", free_port());
            source.extra = format!(
                "leafnodes {{ listen: \"{address}\" }}\nmappings {{ \"$JS.old.API.>\": \"$JS.API.>\" }}\n"
            );
            extra += &format!("leafnodes {{ remotes: [{{ url: \"nats-leaf://{address}\" }}] }}\n");
        }
        for target in &mut targets {
            target.extra += &extra;
        }
        let source = Broker::start(source).await;
        let target = Cluster::start_with(targets).await;
        Pair {
            old: source.client().await,
            new: target.client().await,
            source,
            target,
            _dir: dir,
        }
    }

    fn replicas(&self) -> usize {
        self.target.brokers.len()
    }

    /// The output, as an error if the command failed.
    async fn migrate(&self, args: &[&str]) -> Result<String, String> {
        let replicas = (self.replicas() > 1).then(|| format!("--replicas={}", self.replicas()));
        let output = tokio::process::Command::new(e2e::weir())
            .args(["migrate", "--from", &self.source.setup.url()])
            .args(["--to", &self.target.urls().join(",")])
            .args(replicas)
            .args(args)
            .output()
            .await
            .unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        match output.status.success() {
            true => Ok(text),
            false => Err(text),
        }
    }

    async fn await_link(&self) {
        until("the link is up", async || self.migrate(&["--plan"]).await).await;
    }

    /// A stream with ten messages on its name in small letters, and a consumer `c` that has acknowledged four.
    async fn stream(&self, name: &str, mut config: Value) {
        config["name"] = name.into();
        config["subjects"] = json!([name.to_lowercase()]);
        api(&self.old, &format!("STREAM.CREATE.{name}"), config).await;
        let consumer =
            json!({"stream_name": name, "config": {"durable_name": "c", "ack_policy": "explicit"}});
        api(&self.old, &format!("CONSUMER.CREATE.{name}.c"), consumer).await;
        for number in 0..10 {
            self.old
                .request(name.to_lowercase(), number.to_string().into())
                .await
                .unwrap();
        }
        for _ in 0..4 {
            let reply = next_message(&self.old, name).await.reply.unwrap();
            self.old.request(reply, "+ACK".into()).await.unwrap();
        }
    }
}

async fn next_message(client: &Client, stream: &str) -> async_nats::Message {
    let inbox = client.new_inbox();
    let mut messages = client.subscribe(inbox.clone()).await.unwrap();
    let pull = format!("$JS.API.CONSUMER.MSG.NEXT.{stream}.c");
    client
        .publish_with_reply(pull, inbox, "1".into())
        .await
        .unwrap();
    let next = tokio::time::timeout(e2e::DEADLINE, messages.next()).await;
    next.unwrap().unwrap()
}

async fn info(client: &Client, stream: &str) -> Value {
    api(client, &format!("STREAM.INFO.{stream}"), Value::Null).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_stream_moves_under_load_with_nothing_lost_or_duplicated() {
    for size in TARGET_SIZES {
        let pair = Pair::start(true, size).await;
        let old = jetstream::new(pair.old.clone());
        e2e::create_stream(&old, &e2e::stream_config("LOAD", 1)).await;
        pair.await_link().await;
        let ledger = Ledger::default();
        ledger.publish_all(&old, "load", 300).await;
        let load = ledger.steady_load(old, "load", std::time::Duration::from_millis(20));
        pair.migrate(&["--cut-over"]).await.unwrap();
        let frozen = info(&pair.old, "LOAD").await["state"].take();
        ledger.grows(10).await;
        load.end().await;
        ledger.check(&read_stream(&jetstream::new(pair.new.clone()), "LOAD").await);
        assert_eq!(
            info(&pair.old, "LOAD").await["state"]["messages"],
            frozen["messages"]
        );
    }
}

#[tokio::test]
async fn backups_and_requests_fit_the_payload_limit_of_the_account() {
    let account = "accounts { A { jetstream: enabled, limits { max_payload: 4096 }, users: [{user: a, password: a}] } }\n\
                   no_auth_user: a\n";
    let pair = Pair::start_with(false, 1, account).await;
    pair.stream("S", json!({})).await;
    for _ in 0..20 {
        let noise = Vec::from_iter((0..2000).map(|_| rand::random::<u8>()));
        pair.old.request("s", noise.into()).await.unwrap();
    }
    let large = json!({"description": "x".repeat(3900)});
    pair.stream("LARGE", large).await;
    let said = pair.migrate(&["--offline", "--cut-over"]).await;
    assert!(said.unwrap_err().contains("max_payload"));
    assert_eq!(
        info(&pair.old, "S").await["config"]["subjects"],
        json!(["s"])
    );
    let others = ["--offline", "--cut-over", "--skip", "LARGE"];
    pair.migrate(&others).await.unwrap();
    assert_eq!(info(&pair.new, "S").await["state"]["messages"], 30);
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn deletions_after_the_copy_and_consumer_positions_reach_the_target() {
    for size in TARGET_SIZES {
        let pair = Pair::start(true, size).await;
        pair.stream("LIMITS", json!({})).await;
        pair.stream("INTEREST", json!({"retention": "interest"}))
            .await;
        let capped = json!({"consumer_limits": {"max_ack_pending": 50}});
        pair.stream("CAPPED", capped).await;
        let brief =
            json!({"name": "BRIEF", "consumer_limits": {"inactive_threshold": 5_000_000_000u64}});
        api(&pair.old, "STREAM.CREATE.BRIEF", brief).await;
        pair.old.request("BRIEF", "kept".into()).await.unwrap();
        pair.await_link().await;
        pair.migrate(&[]).await.unwrap();
        assert_eq!(
            info(&pair.old, "LIMITS").await["config"]["subjects"],
            json!(["limits"])
        );
        for seq in [5, 10] {
            api(&pair.old, "STREAM.MSG.DELETE.LIMITS", json!({"seq": seq})).await;
        }
        pair.migrate(&["--cut-over"]).await.unwrap();
        assert_eq!(info(&pair.new, "BRIEF").await["state"]["messages"], 1);
        for (name, retention, messages, next) in [
            ("LIMITS", "limits", 8, "5"),
            ("INTEREST", "interest", 6, "4"),
            ("CAPPED", "limits", 10, "4"),
        ] {
            let moved = info(&pair.new, name).await;
            assert_eq!(moved["config"]["retention"], retention);
            assert_eq!(moved["config"]["num_replicas"], size);
            assert_eq!(moved["state"]["messages"], messages);
            assert_eq!(moved["state"]["last_seq"], 10);
            assert_eq!(next_message(&pair.new, name).await.payload, next);
        }
        let refusal = pair.migrate(&["--undo"]).await.unwrap_err();
        assert!(refusal.contains("already cut over"), "{refusal}");
        assert_eq!(info(&pair.new, "LIMITS").await["state"]["messages"], 8);
    }
}

#[tokio::test]
async fn exhausted_messages_and_those_before_a_start_time_survive() {
    let pair = Pair::start(true, 1).await;
    let future =
        json!({"deliver_policy": "by_start_time", "opt_start_time": "2200-01-01T00:00:00Z"});
    let mut names = Vec::new();
    for retention in ["limits", "interest"] {
        let limited = json!({"max_deliver": 1});
        for (mut config, is_lifted) in [
            (limited.clone(), false),
            (limited, true),
            (future.clone(), false),
        ] {
            let name = format!("S{}", names.len());
            let stream = json!({"name": name, "retention": retention});
            api(&pair.old, &format!("STREAM.CREATE.{name}"), stream).await;
            (config["durable_name"], config["ack_policy"]) = ("c".into(), "explicit".into());
            let verb = if config["max_deliver"] == 1 {
                "-NAK"
            } else {
                "+ACK"
            };
            let consumer = json!({"stream_name": name, "config": config});
            api(&pair.old, &format!("CONSUMER.CREATE.{name}.c"), consumer).await;
            for payload in ["first", "second", "next"] {
                pair.old
                    .request(name.clone(), payload.into())
                    .await
                    .unwrap();
            }
            for verb in [verb, "+ACK"] {
                let reply = next_message(&pair.old, &name).await.reply.unwrap();
                pair.old.request(reply, verb.into()).await.unwrap();
            }
            if is_lifted {
                config["max_deliver"] = json!(-1);
                let update = json!({"stream_name": name, "config": config});
                api(&pair.old, &format!("CONSUMER.CREATE.{name}.c"), update).await;
            }
            let held = info(&pair.old, &name).await["state"]["messages"].take();
            names.push((name, held));
        }
    }
    pair.await_link().await;
    pair.migrate(&["--cut-over"]).await.unwrap();
    for (name, held) in names {
        assert_eq!(info(&pair.new, &name).await["state"]["messages"], held);
        assert_eq!(next_message(&pair.new, &name).await.payload, "next");
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn pending_messages_do_not_hide_a_lifted_max_deliver() {
    for is_mirrored in [false, true] {
        let pair = Pair::start(true, 1).await;
        pair.stream("S", json!({"retention": "interest"})).await;
        pair.await_link().await;
        if is_mirrored {
            pair.migrate(&[]).await.unwrap();
        }
        for (max_deliver, verbs) in [(1, ["-NAK", "+ACK"]), (-1, ["+WPI", "+WPI"])] {
            let config =
                json!({"durable_name": "c", "ack_policy": "explicit", "max_deliver": max_deliver});
            let update = json!({"stream_name": "S", "config": config});
            api(&pair.old, "CONSUMER.CREATE.S.c", update).await;
            for verb in verbs {
                let reply = next_message(&pair.old, "S").await.reply.unwrap();
                pair.old.request(reply, verb.into()).await.unwrap();
            }
        }
        if let Err(refusal) = pair.migrate(&["--cut-over"]).await {
            assert!(is_mirrored && refusal.contains("--backup S"), "{refusal}");
            pair.migrate(&["--cut-over", "--backup=S"]).await.unwrap();
        }
        assert_eq!(info(&pair.new, "S").await["state"]["first_seq"], 5);
    }
}

#[tokio::test]
async fn superseded_values_are_delivered_only_with_consent() {
    let pair = Pair::start(true, 1).await;
    let stream = json!({"name": "S", "subjects": ["s.*"]});
    api(&pair.old, "STREAM.CREATE.S", stream).await;
    for subject in ["s.a", "s.b", "s.b"] {
        pair.old.request(subject, "old".into()).await.unwrap();
    }
    let config = json!({"durable_name": "c", "ack_policy": "explicit", "deliver_policy": "last_per_subject", "filter_subject": "s.*"});
    let consumer = json!({"stream_name": "S", "config": config});
    api(&pair.old, "CONSUMER.CREATE.S.c", consumer).await;
    pair.old.request("s.a", "new".into()).await.unwrap();
    let accepting = ["--plan", "--rewrite-consumers", "--accept-repeats"];
    until("the link is up", async || pair.migrate(&accepting).await).await;
    let live = ["--cut-over", "--rewrite-consumers"];
    for _ in 0..2 {
        for flags in [&live[..], &["--cut-over"][..]] {
            let refusal = pair.migrate(flags).await.unwrap_err();
            assert!(refusal.contains("older values"), "{refusal}");
        }
        let reply = next_message(&pair.old, "S").await.reply.unwrap();
        pair.old.request(reply, "+ACK".into()).await.unwrap();
    }
    pair.migrate(&live).await.unwrap();
    assert_eq!(next_message(&pair.new, "S").await.payload, "new");
}

#[tokio::test]
async fn messages_outside_a_filter_do_not_stop_a_live_move() {
    let pair = Pair::start(true, 1).await;
    let create = async |stream: &str, name: &str, policy: &str, filters: &[&str]| {
        let filters = Vec::from_iter(filters.iter().map(|it| format!("{stream}.{it}")));
        let config = json!({"durable_name": name, "ack_policy": "explicit", "deliver_policy": policy, "filter_subjects": filters});
        let body = json!({"stream_name": stream, "config": config});
        api(&pair.old, &format!("CONSUMER.CREATE.{stream}.{name}"), body).await;
    };
    for (name, retention) in [("VALUES", "limits"), ("EVENTS", "interest")] {
        let config =
            json!({"name": name, "subjects": [format!("{name}.*")], "retention": retention});
        api(&pair.old, &format!("STREAM.CREATE.{name}"), config).await;
        create(name, "other", "all", &["x"]).await;
        create(name, "c", "all", &["a", "b"]).await;
        for key in ["x", "a", "b", "x", "x"] {
            pair.old
                .request(format!("{name}.{key}"), key.into())
                .await
                .unwrap();
        }
    }
    for verb in ["+ACK", "-NAK", "+WPI"] {
        let reply = next_message(&pair.old, "EVENTS").await.reply.unwrap();
        pair.old.request(reply, verb.into()).await.unwrap();
    }
    pair.await_link().await;
    let flags = ["--cut-over", "--rewrite-consumers"];
    create("VALUES", "last", "last_per_subject", &["a", "b"]).await;
    create("VALUES", "wide", "last_per_subject", &["a", "x"]).await;
    let refusal = pair.migrate(&flags).await.unwrap_err();
    assert!(refusal.contains("consumer wide has yet"), "{refusal}");
    api(&pair.old, "CONSUMER.DELETE.VALUES.wide", Value::Null).await;
    let said = pair.migrate(&flags).await.unwrap();
    assert_eq!(said.matches("S  live").count(), 2, "{said}");
    assert_eq!(next_message(&pair.new, "EVENTS").await.payload, "b");
    let last = api(&pair.new, "CONSUMER.INFO.VALUES.last", Value::Null).await;
    assert_eq!(last["num_pending"], 2);
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn finished_work_is_repeated_only_with_consent() {
    for (flags, method, pending) in [
        (&["--cut-over"][..], "backup", 0),
        (&["--cut-over", "--accept-repeats"], "live", 6),
    ] {
        let pair = Pair::start(true, 1).await;
        pair.stream("JOBS", json!({})).await;
        let delayed = r#"-NAK {"delay": 3600000000000}"#;
        for verb in [delayed, "+ACK", "+ACK", "+ACK", "+ACK", "+ACK"] {
            let reply = next_message(&pair.old, "JOBS").await.reply.unwrap();
            pair.old.request(reply, verb.into()).await.unwrap();
        }
        pair.await_link().await;
        let said = pair.migrate(flags).await.unwrap();
        assert!(
            said.contains("consumer c would repeat up to 5 finished messages"),
            "{said}"
        );
        assert!(said.contains(&format!("JOBS    {method}")), "{said}");
        let consumer = api(&pair.new, "CONSUMER.INFO.JOBS.c", Value::Null).await;
        assert_eq!(consumer["num_pending"], pending);
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_slow_job_stops_a_cut_over_and_keeps_the_mirror() {
    let pair = Pair::start(true, 1).await;
    pair.stream("JOBS", json!({})).await;
    pair.await_link().await;
    pair.migrate(&[]).await.unwrap();
    let slow = next_message(&pair.old, "JOBS").await.reply.unwrap();
    let quick = next_message(&pair.old, "JOBS").await.reply.unwrap();
    pair.old.request(quick, "+ACK".into()).await.unwrap();
    let refusal = pair.migrate(&["--cut-over"]).await.unwrap_err();
    assert!(
        refusal.contains("pass --backup JOBS or --accept-repeats"),
        "{refusal}"
    );
    pair.old.request(slow, "+ACK".into()).await.unwrap();
    let said = pair.migrate(&["--cut-over"]).await.unwrap();
    assert!(said.contains("JOBS    live"), "{said}");
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn without_a_link_streams_move_by_backup_on_request() {
    for size in TARGET_SIZES {
        let pair = Pair::start(false, size).await;
        pair.stream("PLAIN", json!({})).await;
        pair.stream("QUEUE", json!({"retention": "workqueue"}))
            .await;
        let plan = pair.migrate(&["--cut-over"]).await.unwrap_err();
        assert!(plan.contains("leafnodes { remotes:"), "{plan}");
        assert_eq!(api(&pair.new, "INFO", Value::Null).await["streams"], 0);
        assert_eq!(plan.matches("note: the Nats-Msg-Id").count(), 1, "{plan}");
        let said = pair.migrate(&["--cut-over", "--offline"]).await.unwrap();
        for (name, messages) in [("PLAIN", 10), ("QUEUE", 6)] {
            let warning = format!("{name}: warning: the target may lack the Nats-Msg-Id");
            assert_eq!(said.contains(&warning), messages < 10, "{said}");
            for client in [&pair.old, &pair.new] {
                assert_eq!(info(client, name).await["state"]["messages"], messages);
            }
            assert_eq!(next_message(&pair.new, name).await.payload, "4");
        }
        assert_eq!(
            info(&pair.new, "QUEUE").await["config"]["subjects"],
            json!(["queue"])
        );
        let fenced = info(&pair.old, "QUEUE").await["config"]["subjects"].take();
        assert_eq!(fenced, json!(["_WEIR_MIGRATED.QUEUE"]));
    }
}

#[tokio::test]
async fn a_failed_or_interrupted_cut_over_leaves_the_stream_to_the_source() {
    let mut pair = Pair::start(false, 1).await;
    pair.stream("S", json!({})).await;
    let original = info(&pair.old, "S").await["config"].take();

    // The target has no room for the restore.
    pair.target.stop(0).await;
    pair.target
        .setup_mut(0)
        .set_jetstream_options("max_file_store: 100");
    pair.target.restart(0).await;
    let failure = pair
        .migrate(&["--cut-over", "--offline"])
        .await
        .unwrap_err();
    assert!(
        failure.contains("the source takes publishes again"),
        "{failure}"
    );
    assert_eq!(info(&pair.old, "S").await["config"], original);
    assert_eq!(api(&pair.old, "INFO", Value::Null).await["streams"], 1);
    assert_eq!(next_message(&pair.old, "S").await.payload, "4");

    let mut fenced = original.clone();
    fenced["subjects"] = json!(["_WEIR_MIGRATED.S"]);
    fenced["metadata"]["weir.dev/migration-subjects"] = r#"["s"]"#.into();
    api(&pair.old, "STREAM.UPDATE.S", fenced).await;
    pair.migrate(&["--undo"]).await.unwrap();
    assert_eq!(info(&pair.old, "S").await["config"], original);
}

async fn restore_old_backup(client: &async_nats::Client, version: &str, name: &str) {
    // `stream_snapshot::legacy` describes what they hold. Without its limit, only the index tells that 1 to 20 are gone.
    let path = format!(
        "{}/../broker/protocol/stream-snapshot/fixtures/{version}.tar.s2",
        env!("CARGO_MANIFEST_DIR")
    );
    let body = json!({"config": {"name": name}, "state": {}});
    let restore = api(client, &format!("STREAM.RESTORE.{name}"), body).await;
    let to = restore["deliver_subject"].as_str().unwrap();
    for chunk in [std::fs::read(path).unwrap(), Vec::new()] {
        let answer = client.request(to.to_owned(), chunk.into()).await.unwrap();
        let answer = String::from_utf8_lossy(&answer.payload);
        assert!(!answer.contains("\"error\""), "{answer}");
    }
}

#[tokio::test]
async fn a_new_cluster_restores_an_old_backup_as_its_first_request() {
    let dir = tempfile::tempdir().unwrap();
    let setups = Cluster::setups(3, dir.path()).into_iter();
    let brokers: Vec<Broker> = setups.map(Broker::spawn).collect();
    let client = brokers[0].client().await;
    e2e::until("the broker is healthy", async || {
        let health = brokers[0].setup.json("/healthz").await;
        (health["status"] == "ok").then_some(()).ok_or(health)
    })
    .await;
    restore_old_backup(&client, "2.14.0", "OLD").await;
    assert_eq!(info(&client, "OLD").await["state"]["messages"], 77);
}

#[tokio::test]
async fn backups_of_older_nats_servers_restore_and_survive_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = Broker::start(Setup::alone("restoring", dir.path())).await;
    let versions = ["2.10.27", "2.11.17", "2.14.0"];
    let name = |version: &str| version.replace('.', "_");
    let client = broker.client().await;
    for version in versions {
        restore_old_backup(&client, version, &name(version)).await;
    }
    broker = Broker::start(broker.kill().await).await;
    let client = broker.client().await;
    for name in versions.map(name) {
        let state = info(&client, &name).await["state"].take();
        let held =
            ["messages", "first_seq", "last_seq"].map(|field| state[field].as_u64().unwrap());
        assert_eq!(held, [77, 21, 100]);
        let consumer = try_api(&client, &format!("CONSUMER.INFO.{name}.c"), &Value::Null)
            .await
            .unwrap();
        assert_eq!(consumer["num_ack_pending"], 2);
        assert_eq!(consumer["num_pending"], 72);
    }
}

#[tokio::test]
async fn logins_come_from_flags_variables_and_contexts() {
    let dir = tempfile::tempdir().unwrap();
    let key = nkeys::KeyPair::new_user();
    std::fs::write(dir.path().join("user.nk"), key.seed().unwrap()).unwrap();
    let mut urls = Vec::new();
    let mut brokers = Vec::new();
    let own_inbox = r#"permissions: {subscribe: "_OWN.>"}"#;
    for (name, user) in [
        ("source", "user: app, password: pw".to_owned()),
        ("target", format!("nkey: {}, {own_inbox}", key.public_key())),
    ] {
        let mut setup = Setup::alone(name, dir.path());
        setup.extra = format!("authorization {{ users: [{{{user}}}] }}");
        urls.push(setup.url());
        brokers.push(Broker::start(setup).await);
    }
    let login = async_nats::ConnectOptions::with_user_and_password("app".into(), "pw".into());
    let old = login.connect(&urls[0]).await.unwrap();
    api(&old, "STREAM.CREATE.S", json!({"name": "S"})).await;
    let contexts = dir.path().join(".config/nats/context");
    std::fs::create_dir_all(&contexts).unwrap();
    let context = json!({"url": urls[1], "nkey": "~/user.nk", "inbox_prefix": "_OWN"});
    std::fs::write(contexts.join("new.json"), context.to_string()).unwrap();
    std::fs::write(contexts.with_extension("txt"), "new").unwrap();

    let weir = async |line: &str, variables: &[(&str, &str)]| {
        let mut command = tokio::process::Command::new(e2e::weir());
        command.args(line.split(' ')).current_dir(dir.path());
        command.env_clear().env("HOME", dir.path());
        let output = command.envs(variables.to_vec()).output().await.unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let from = [("NATS_FROM_URL", &*urls[0]), ("NATS_FROM_PASSWORD", "pw")];
    let source = [
        ("NATS_URL", &*urls[0]),
        ("NATS_USER", "app"),
        ("NATS_PASSWORD", "pw"),
    ];
    for (line, variables, expected) in [
        (
            "migrate --from-user app --to-context new --offline --cut-over",
            &from[..],
            "The target has taken over",
        ),
        ("export", &[], "name: S"),
        ("backup create backups", &[], "1 streams"),
        ("restore backups --replace --timeout 1m", &[], "Restored"),
        ("redrive S --no-context", &source, "redrove 0 from S"),
    ] {
        let said = weir(line, variables).await;
        assert!(said.contains(expected), "{line}: {said}");
    }
    let said = weir("redrive MISSING", &[]).await;
    assert_eq!(said, "weir: stream MISSING does not exist\n");
}
