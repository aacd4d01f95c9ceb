//! The account that grows is the one that is refused, and every refusal is visible. See `docs/reference/limits.md#memory`.

mod outgrown;
mod tenants;

use e2e::raw::Client;
use e2e::{Broker, Cluster, Setup};
use serde_json::{Value, json};
use tempfile::TempDir;

const MIB: u64 = 1 << 20;

fn accounts(of_first: &str) -> String {
    format!(
        "accounts {{ A {{ {of_first}, users: [{{user: a, password: p}}] }}\n\
         B {{ jetstream: on, users: [{{user: b, password: p}}] }} }}\n"
    )
}

async fn start(files: &TempDir, of_first: &str, memory_bytes: u64) -> (Broker, Client, Client) {
    let mut setup = Setup::alone("broker", files.path());
    (setup.extra, setup.memory_bytes) = (accounts(of_first), Some(memory_bytes));
    let broker = Broker::start(setup).await;
    let first = Client::connect(broker.setup.client_port, "a").await;
    let second = Client::connect(broker.setup.client_port, "b").await;
    (broker, first, second)
}

async fn start_cluster(files: &TempDir) -> (Cluster, Client, Client) {
    let mut setups = Cluster::setups(3, files.path());
    for setup in &mut setups {
        setup.extra = accounts("jetstream: on") + "no_auth_user: b\n";
        setup.memory_bytes = Some(256 * MIB);
    }
    let cluster = Cluster::start_with(setups).await;
    let port = cluster.broker(0).setup.client_port;
    let growing = Client::connect(port, "a").await;
    let neighbour = Client::connect(port, "b").await;
    (cluster, growing, neighbour)
}

fn bucket(replicas: usize) -> Value {
    json!({"name": "KEYS", "subjects": ["key.>"], "max_msgs_per_subject": 1, "num_replicas": replicas})
}

/// Adds `batches` times 100 keys of 3 KB. Returns the error of the first batch whose last key is refused.
async fn add_keys(client: &Client, batches: usize) -> Option<Value> {
    add_keys_below(client, "key", batches).await
}

async fn add_keys_below(client: &Client, prefix: &str, batches: usize) -> Option<Value> {
    let name = "k".repeat(3000);
    for batch in 0..batches {
        let lines = (0..100).map(|it| format!("PUB {prefix}.{batch}.{it}.{name} 0\r\n\r\n"));
        client.send(lines.collect::<String>()).await;
        let mut answer = client
            .request(&format!("{prefix}.{batch}"), "", "")
            .await
            .json();
        if answer["error"].is_object() {
            return Some(answer["error"].take());
        }
    }
    None
}

async fn stores(client: &Client, subject: &str) -> bool {
    client.request(subject, "", "value").await.json()["error"].is_null()
}

async fn state_bytes(broker: &Broker, account: &str) -> u64 {
    let name = format!("weir_account_memory_bytes{{account=\"{account}\",purpose=\"state\"}}");
    broker.metric(&name).await.unwrap()
}

async fn refusals(broker: &Broker, account: &str, reason: &str) -> Option<u64> {
    let name = format!("weir_refusals_total{{account=\"{account}\",reason=\"{reason}\"}}");
    broker.metric(&name).await
}

#[tokio::test]
async fn a_large_account_works_on_after_a_growing_one_is_refused() {
    let files = TempDir::new().unwrap();
    let (broker, large, growing) = start(&files, "jetstream: on", 96 * MIB).await;
    for client in [&large, &growing] {
        client.create_stream(bucket(1)).await;
    }
    // Each bucket stays below one segment. Beyond that, its charge depends on when its checkpoints are written.
    assert_eq!(add_keys(&large, 20).await, None);
    for name in ["second", "third", "fourth", "fifth"] {
        let config =
            json!({"name": name, "subjects": [format!("{name}.>")], "max_msgs_per_subject": 1});
        large.create_stream(config).await;
        assert_eq!(add_keys_below(&large, name, 20).await, None);
    }
    let error = add_keys(&growing, 200).await.expect("a refusal");
    assert_eq!(error["err_code"], 10028);
    assert!(stores(&growing, "key.0").await, "an update adds no state");
    assert!(stores(&large, "key.0").await && stores(&large, "key.new").await);
    large.create_consumer("KEYS", "C").await;
    assert!(refusals(&broker, "B", "memory").await > Some(0));
    assert_eq!(refusals(&broker, "A", "memory").await, None);
    let pool = broker.metric("weir_memory_limit_bytes").await.unwrap();
    assert!(broker.metric("weir_memory_used_bytes").await > Some(pool / 4 * 3));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_follower_is_charged_for_what_it_needs_to_lead() {
    const CONSUMERS: u64 = 16;
    const MESSAGES: u64 = 20_000;
    let files = TempDir::new().unwrap();
    let (cluster, growing, neighbour) = start_cluster(&files).await;
    growing.create_stream(bucket(3)).await;
    let jobs = json!({"name": "JOBS", "subjects": ["job", "job.*"], "num_replicas": 3});
    neighbour.create_stream(jobs).await;
    let lines = "PUB job 0\r\n\r\n".repeat(MESSAGES as usize - 1);
    neighbour.send(lines).await;
    assert!(stores(&neighbour, "job").await);
    for name in (0..CONSUMERS).map(|it| format!("C{it}")) {
        let config = json!({"durable_name": name, "ack_policy": "explicit", "max_ack_pending": -1,
            "ack_wait": 3_600_000_000_000_u64, "deliver_subject": format!("out.{name}")});
        let body = json!({"stream_name": "JOBS", "config": config});
        let worker = Client::connect(cluster.broker(0).setup.client_port, "b").await;
        worker.send(format!("SUB out.{name} 77\r\n")).await;
        let call = format!("CONSUMER.CREATE.JOBS.{name}");
        worker.api(&call, body).await;
        e2e::until("all are pending", async || {
            let call = format!("CONSUMER.INFO.JOBS.{name}");
            let pending = neighbour.api(&call, json!({})).await["num_ack_pending"].take();
            (pending == MESSAGES).then_some(()).ok_or(pending)
        })
        .await;
    }
    add_keys(&growing, 1000).await.expect("a refusal");

    let leader = cluster.settled(&cluster.jetstream().await, "JOBS").await;
    let successor = (leader + 1) % 3;
    let charge = async |broker: usize| {
        let name = r#"weir_account_memory_bytes{account="B",purpose="state"}"#;
        cluster.broker(broker).metric(name).await.unwrap()
    };
    let as_follower = charge(successor).await;
    assert!(as_follower > CONSUMERS * MESSAGES * 150, "{as_follower}");
    cluster.lead("JOBS", successor).await;
    neighbour.api("CONSUMER.INFO.JOBS.C0", json!({})).await;
    let as_leader = charge(successor).await;
    assert!(as_leader < as_follower + 2 * MIB, "{as_leader}");
    assert!(stores(&neighbour, "job.new").await);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_neighbour_is_not_refused_while_a_full_follower_restarts() {
    let files = TempDir::new().unwrap();
    let (mut cluster, growing, neighbour) = start_cluster(&files).await;
    growing.create_stream(bucket(3)).await;
    // With this much state, they have checkpoints, and so wait for the large stream when they are opened.
    let names = Vec::from_iter((0..6).map(|it| format!("S{it}")));
    for name in &names {
        let subjects = [format!("{name}.>")];
        let config = json!({"name": name, "subjects": subjects, "num_replicas": 3,
            "duplicate_window": 1_000_000_000});
        neighbour.create_stream(config).await;
        cluster.lead(name, 0).await;
        assert_eq!(add_keys_below(&neighbour, name, 1).await, None);
    }
    add_keys(&growing, 1000).await.expect("a refusal");

    let restart = async {
        let context = cluster.jetstream().await;
        for is_killed in [false, true, false, true] {
            match is_killed {
                true => cluster.kill(2).await,
                false => cluster.stop(2).await,
            }
            cluster.restart(2).await;
            e2e::until("the large stream is open", async || {
                let name = r#"weir_account_memory_bytes{account="A",purpose="state"}"#;
                let used = cluster.broker(2).metric(name).await;
                used.filter(|bytes| *bytes > 100 * MIB).ok_or(used)
            })
            .await;
            for name in &names {
                cluster.settled(&context, name).await;
            }
        }
    };
    // Each ID is new state, but the short window bounds their total.
    let publish = async {
        for (number, name) in names.iter().cycle().enumerate() {
            let subject = format!("{name}.new");
            let headers = format!("NATS/1.0\r\nNats-Msg-Id: {number}\r\n\r\n");
            let ack = neighbour.request(&subject, &headers, "").await.json();
            assert!(ack["error"].is_null(), "{subject}: {ack}");
        }
    };
    tokio::select! {
        () = restart => {}
        () = publish => {}
    }
}

#[tokio::test]
async fn a_quota_for_state_is_enforced_and_named() {
    let files = TempDir::new().unwrap();
    let quota = "jetstream: on, limits { max_state: 4MB }";
    let (broker, client, _) = start(&files, quota, 256 * MIB).await;
    client.create_stream(bucket(1)).await;
    let error = add_keys(&client, 40).await.expect("a refusal");
    assert!(
        error["description"]
            .as_str()
            .unwrap()
            .contains("quota for state"),
        "{error}"
    );
    broker.logs("raise its max_state").await;
    let limit = r#"weir_account_quota_limit{account="A",tier="",resource="state_bytes"}"#;
    assert_eq!(broker.metric(limit).await, Some(4 * MIB));
    client.api("STREAM.DELETE.KEYS", json!(null)).await;
    e2e::until("its memory is free", async || {
        let answer = client.try_api("STREAM.CREATE.KEYS", bucket(1)).await;
        answer["error"].is_null().then_some(()).ok_or(answer)
    })
    .await;
    assert_eq!(add_keys(&client, 1).await, None);
}

#[tokio::test]
async fn a_full_storage_quota_is_counted_and_logged() {
    let files = TempDir::new().unwrap();
    let quota = "jetstream { max_file: 100KB, max_streams: 1 }";
    let (broker, client, _) = start(&files, quota, 256 * MIB).await;
    client.create_stream(json!({"name": "S"})).await;
    let mut refused = 0;
    for _ in 0..20 {
        let answer = client.request("S", "", &"x".repeat(10_000)).await.json();
        refused += u64::from(answer["error"]["err_code"] == 10002);
    }
    assert_eq!(
        (refused, refusals(&broker, "A", "account_storage").await),
        (10, Some(10))
    );
    assert_eq!(
        broker
            .log()
            .matches("resource limits exceeded for account")
            .count(),
        1
    );
    client
        .try_api("STREAM.CREATE.T", json!({"name": "T"}))
        .await;
    assert_eq!(refusals(&broker, "A", "max_streams").await, Some(1));
    e2e::until("the gauge follows", async || {
        let name = r#"weir_account_quota_used{account="A",tier="",resource="file_bytes"}"#;
        let used = broker.metric(name).await;
        used.filter(|bytes| *bytes >= 100_000).ok_or(used)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replicated_state_is_admitted_by_its_fullest_replica() {
    let files = TempDir::new().unwrap();
    let mut setups = Cluster::setups(3, files.path());
    for (setup, mib) in setups.iter_mut().zip([1024, 1024, 32]) {
        setup.extra = accounts("jetstream: on") + "no_auth_user: b\n";
        setup.memory_bytes = Some(mib * MIB);
    }
    let cluster = Cluster::start_with(setups).await;
    let (leader, small) = (cluster.broker(0), cluster.broker(2));
    let client = Client::connect(leader.setup.client_port, "a").await;
    client.create_stream(bucket(3)).await;
    e2e::until("a large broker leads", async || {
        let info = client.try_api("STREAM.INFO.KEYS", json!(null)).await;
        if info["cluster"]["leader"] == leader.setup.name {
            return Ok(());
        }
        let preferred = json!({"placement": {"preferred": leader.setup.name}});
        Err(client
            .try_api("STREAM.LEADER.STEPDOWN.KEYS", preferred)
            .await)
    })
    .await;
    let error = add_keys(&client, 200).await.expect("a refusal");
    assert!(
        error["description"]
            .as_str()
            .unwrap()
            .contains("another broker"),
        "{error}"
    );
    assert!(refusals(leader, "A", "replica_memory").await > Some(0));
    assert!(small.metric("weir_memory_used_bytes").await < Some(32 * MIB));
}

#[tokio::test]
async fn a_burst_of_system_requests_is_slowed_down_and_answered() {
    let files = TempDir::new().unwrap();
    let (broker, client, _) = start(&files, "jetstream: on", 256 * MIB).await;
    let request = "PUB $SYS.REQ.ACCOUNT.PING.CONNZ answers 0\r\n\r\n";
    client
        .send(format!("SUB answers 1\r\n{}", request.repeat(2000)))
        .await;
    e2e::until("all are answered", async || {
        let answers = client.messages().len();
        (answers == 2000).then_some(()).ok_or(answers)
    })
    .await;
    assert_eq!(refusals(&broker, "A", "request_queue").await, None);
}

/// Looks, consumes, overwrites and deletes on a new connection. `key.0` to `key.3` must exist.
async fn can_be_emptied(broker: &Broker) {
    let client = Client::connect(broker.setup.client_port, "a").await;
    client.api("STREAM.INFO.KEYS", json!(null)).await;
    client.create_consumer("KEYS", "C").await;
    let next = client
        .request("$JS.API.CONSUMER.MSG.NEXT.KEYS.C", "", "1")
        .await;
    assert!(next.subject.starts_with(b"key."));
    for (key, headers) in [
        ("key.0", ""),
        ("key.1", "NATS/1.0\r\nKV-Operation: DEL\r\n\r\n"),
        (
            "key.2",
            "NATS/1.0\r\nKV-Operation: PURGE\r\nNats-Rollup: sub\r\n\r\n",
        ),
    ] {
        let ack = client.request(key, headers, "").await.json();
        assert!(ack["error"].is_null(), "{key}: {ack}");
    }
    client
        .api("STREAM.PURGE.KEYS", json!({"filter": "key.3"}))
        .await;
    client.api("STREAM.DELETE.KEYS", json!(null)).await;
}

fn purgeable_bucket(storage: &str) -> Value {
    json!({"name": "KEYS", "subjects": ["key.>"], "storage": storage, "max_msgs_per_subject": 1, "allow_rollup_hdrs": true})
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_full_bucket_can_be_emptied_at_each_limit() {
    let limits = [
        "jetstream: on",
        "jetstream: on, limits { max_state: 4MB }",
        "jetstream { max_mem: 4MB, max_file: 4MB }",
    ];
    for (limit, storage) in limits.iter().flat_map(|it| [(it, "memory"), (it, "file")]) {
        let files = TempDir::new().unwrap();
        let (broker, client, _) = start(&files, limit, 32 * MIB).await;
        client.create_stream(purgeable_bucket(storage)).await;
        add_keys(&client, 200).await.expect("a refusal");
        can_be_emptied(&broker).await;
    }
}

#[tokio::test]
async fn a_broker_that_restarts_above_its_limit_can_be_emptied() {
    let files = TempDir::new().unwrap();
    let (broker, client, neighbour) = start(&files, "jetstream: on", 256 * MIB).await;
    client.create_stream(purgeable_bucket("file")).await;
    neighbour.create_stream(json!({"name": "ORDERS"})).await;
    assert_eq!(add_keys(&client, 100).await, None);
    broker.stop().await;
    let (broker, _, neighbour) = start(&files, "jetstream: on", 32 * MIB).await;
    broker.logs("exceed the memory budget").await;
    neighbour.api("STREAM.INFO.ORDERS", json!(null)).await;
    can_be_emptied(&broker).await;
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_copy_stops_where_a_publisher_would_reports_it_and_resumes() {
    let origin = json!({"name": "KEYS"});
    for (field, origins, info) in [
        ("mirror", origin.clone(), "/mirror"),
        ("sources", json!([origin]), "/sources/0"),
    ] {
        let files = TempDir::new().unwrap();
        let quota = |size| format!("jetstream: on, limits {{ max_state: {size} }}");
        let (mut broker, client, _) = start(&files, &quota("24MB"), 256 * MIB).await;
        client.create_stream(bucket(1)).await;
        assert_eq!(add_keys(&client, 50).await, None);
        client
            .create_stream(json!({"name": "COPY", field: origins}))
            .await;
        let until = async |pointer: &str, expected: u64| {
            e2e::until(pointer, async || {
                let info = client.api("STREAM.INFO.COPY", json!(null)).await;
                let has_it = info.pointer(pointer) == Some(&json!(expected));
                has_it.then_some(()).ok_or(info)
            })
            .await;
        };
        until(&format!("{info}/error/err_code"), 10028).await;
        broker.logs("raise its max_state").await;
        e2e::until("it has freed its queue", async || {
            let queues = r#"weir_account_memory_bytes{account="A",purpose="queues"}"#;
            let bytes = broker.metric(queues).await;
            bytes.filter(|bytes| *bytes < MIB / 4).ok_or(bytes)
        })
        .await;
        broker.reconfigure(&accounts(&quota("100MB")));
        until("/state/messages", 50 * 101).await;
    }
}

#[tokio::test]
async fn the_largest_memory_stream_that_is_admitted_rotates() {
    let files = TempDir::new().unwrap();
    let (_broker, client, _) = start(&files, "jetstream: on", 256 * MIB).await;
    let stream = |mib: u64| json!({"name": "S", "storage": "memory", "max_bytes": mib * MIB});
    let refusal = client.try_api("STREAM.CREATE.S", stream(128)).await;
    assert_eq!(refusal["error"]["err_code"], 10028);
    client.create_stream(stream(127)).await;
    let payload = "x".repeat(100_000);
    for _ in 0..1500 {
        let ack = client.request("S", "", &payload).await.json();
        assert!(ack["error"].is_null(), "{ack}");
    }
}

#[tokio::test]
async fn the_write_buffers_of_busy_streams_are_charged_and_bounded() {
    let files = TempDir::new().unwrap();
    let (broker, client, _) = start(&files, "jetstream: on", 64 * MIB).await;
    let (payload, mut most) = ("x".repeat(10_000), 0);
    for name in (0..150).map(|number| format!("S{number}")) {
        client.create_stream(json!({"name": name})).await;
        client
            .send(format!("PUB {name} 10000\r\n{payload}\r\n").repeat(5))
            .await;
        assert_eq!(client.request(&name, "", "").await.json()["seq"], 6);
        if name.ends_with('9') {
            let charge = r#"weir_account_memory_bytes{account="(server)",purpose="queues"}"#;
            most = most.max(broker.metric(charge).await.unwrap());
        }
    }
    assert!((1..7 * MIB).contains(&most), "{most}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clustered_memory_stream_may_reserve_more_than_a_standalone_one() {
    let files = TempDir::new().unwrap();
    let mut setups = Cluster::setups(3, files.path());
    for setup in &mut setups {
        setup.extra = accounts("jetstream: on") + "no_auth_user: b\n";
        setup.memory_bytes = Some(32 * MIB);
    }
    let cluster = Cluster::start_with(setups).await;
    let client = Client::connect(cluster.broker(0).setup.client_port, "a").await;
    let config =
        json!({"name": "S", "storage": "memory", "max_bytes": 22 * MIB, "num_replicas": 3});
    client.create_stream(config).await;
    let payload = "x".repeat(500_000);
    for seq in 1..=50 {
        let ack = client.request("S", "", &payload).await.json();
        assert_eq!(ack["seq"], seq, "{ack}");
    }
}

#[tokio::test]
async fn an_account_far_above_its_quota_overwrites_in_batches_and_adds_readers() {
    let files = TempDir::new().unwrap();
    let (broker, client, _) = start(&files, "jetstream: on", 256 * MIB).await;
    let mut config = bucket(1);
    config["allow_atomic"] = json!(true);
    client.create_stream(config).await;
    assert_eq!(add_keys(&client, 10).await, None);
    broker.stop().await;
    let quota = "jetstream: on, limits { max_state: 1MB }";
    let (broker, client, _) = start(&files, quota, 256 * MIB).await;

    let value = "v".repeat(100_000);
    for seq in 1..=10 {
        let commit = if seq == 10 {
            "Nats-Batch-Commit: 1\r\n"
        } else {
            ""
        };
        let headers =
            format!("NATS/1.0\r\nNats-Batch-Id: b\r\nNats-Batch-Sequence: {seq}\r\n{commit}\r\n");
        let ack = client
            .request(&format!("key.{}", seq - 1), &headers, &value)
            .await;
        if seq == 10 {
            assert_eq!(ack.json()["count"], 10, "{}", ack.json());
        }
    }
    for number in 0..88 {
        client.create_consumer("KEYS", &format!("C{number}")).await;
    }
    assert_eq!(refusals(&broker, "A", "state_quota").await, None);
    let mut answer = Value::Null;
    for name in (88..120).map(|number| format!("C{number}")) {
        let request = json!({"stream_name": "KEYS", "config": {"durable_name": name}});
        answer = client
            .try_api(&format!("CONSUMER.CREATE.KEYS.{name}"), request)
            .await;
        if answer["error"].is_object() {
            break;
        }
    }
    assert_eq!(answer["error"]["err_code"], 10028, "{answer}");
    assert_eq!(refusals(&broker, "A", "state_quota").await, Some(1));
}

#[tokio::test]
async fn a_token_index_that_does_not_fit_is_reported() {
    for (quota, fits) in [("100MB", true), ("1MB", false)] {
        let files = TempDir::new().unwrap();
        let (broker, client, _) = start(&files, "jetstream: on", 256 * MIB).await;
        client.create_stream(bucket(1)).await;
        assert_eq!(add_keys(&client, 10).await, None);
        broker.stop().await;
        let quota = format!("jetstream: on, limits {{ max_state: {quota} }}");
        let (broker, client, _) = start(&files, &quota, 256 * MIB).await;
        for _ in 0..10 {
            let search = json!({"subjects_filter": "key.*.*.absent"});
            client.api("STREAM.INFO.KEYS", search).await;
        }
        let count = refusals(&broker, "A", "wildcard_index").await;
        assert_eq!(count.is_none(), fits);
    }
}
