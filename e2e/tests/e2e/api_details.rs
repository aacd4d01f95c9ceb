//! Details of the JetStream API that follow nats-server.

use e2e::raw::Client;
use e2e::{Broker, Cluster, Setup, until};
use serde_json::{Value, json};

/// A broker with the stream `S`.
async fn start(extra: &str) -> (Client, Broker, tempfile::TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let mut setup = Setup::alone("one", dir.path());
    setup.extra = format!(
        "accounts {{ APP {{ jetstream: enabled, users: [{{user: app, password: p}}] }} }}\n{extra}"
    );
    let broker = Broker::start(setup).await;
    let client = Client::connect(broker.setup.client_port, "app").await;
    client
        .create_stream(json!({"name": "S", "subjects": ["s"]}))
        .await;
    (client, broker, dir)
}

async fn until_messages(client: &Client, stream: &str, count: u64) {
    until("the stream has that many messages", async || {
        let info = client
            .api(&format!("STREAM.INFO.{stream}"), Value::Null)
            .await;
        (info["state"]["messages"] == count)
            .then_some(())
            .ok_or(info)
    })
    .await;
}

#[tokio::test]
async fn scoped_ack_and_flow_control_subjects_work() {
    let (client, broker, _dir) = start("feature_flags { js_ack_fc_v2: true }").await;
    assert_eq!(
        broker.setup.json("/varz").await["feature_flags"]["js_ack_fc_v2"],
        true
    );
    client.create_consumer("S", "C").await;
    // More than the first flow control window of the mirror.
    for _ in 0..8 {
        client.request("s", "", &"x".repeat(500_000)).await;
    }
    client
        .create_stream(json!({"name": "M", "mirror": {"name": "S"}}))
        .await;
    until_messages(&client, "M", 8).await;
    let message = client
        .request("$JS.API.CONSUMER.MSG.NEXT.S.C", "", "")
        .await;
    let ack = str::from_utf8(&message.reply).unwrap();
    assert!(
        ack.starts_with("$JS.ACK._.") && ack.split('.').count() == 11,
        "{ack}"
    );
    client.request(ack, "", "").await;
    assert_eq!(
        client.api("CONSUMER.INFO.S.C", Value::Null).await["ack_floor"]["stream_seq"],
        1
    );
}

#[tokio::test]
async fn a_malformed_request_is_reported_before_a_missing_stream() {
    let (client, _broker, _dir) = start("").await;
    for (call, body, code) in [
        (
            "CONSUMER.CREATE.X",
            json!({"stream_name": "Y", "config": {}}),
            10056,
        ),
        (
            "CONSUMER.CREATE.X",
            json!({"stream_name": "X", "config": {}}),
            10059,
        ),
        ("CONSUMER.CREATE.X", json!({"unknown": 1}), 10025),
        ("CONSUMER.PAUSE.X.C", json!({"unknown": 1}), 10025),
        ("STREAM.INFO.X", json!({"unknown": 1}), 10025),
        ("STREAM.MSG.GET.X", Value::Null, 10003),
    ] {
        assert_eq!(
            client.try_api(call, body).await["error"]["err_code"],
            code,
            "{call}"
        );
    }
}

#[tokio::test]
async fn a_work_queue_consumer_beside_another_cannot_drop_its_filter() {
    let files = tempfile::tempdir().unwrap();
    let broker = Broker::start(Setup::alone("one", files.path())).await;
    let client = Client::connect(broker.setup.client_port, "").await;
    client
        .create_stream(json!({"name": "W", "subjects": ["a", "b"], "retention": "workqueue"}))
        .await;
    let error_of = async |name: &str, filter: &str| {
        let config =
            json!({"durable_name": name, "ack_policy": "explicit", "filter_subject": filter});
        let body = json!({"stream_name": "W", "config": config});
        let response = client
            .try_api(&format!("CONSUMER.CREATE.W.{name}"), body)
            .await;
        response["error"]["err_code"].as_u64()
    };
    for (name, filter) in [("A", "a"), ("A", ""), ("A", "a"), ("B", "b")] {
        assert_eq!(error_of(name, filter).await, None, "{name} {filter}");
    }
    assert_eq!(error_of("A", "").await, Some(10099));
}

/// A client that has sent 1,000 publishes at once to a stream with this configuration and a queue of one.
async fn burst(mut config: serde_json::Value) -> (Client, Broker, tempfile::TempDir) {
    let files = tempfile::tempdir().unwrap();
    let mut setup = Setup::alone("one", files.path());
    setup.set_jetstream_options("max_buffered_msgs: 1");
    let broker = Broker::start(setup).await;
    let client = Client::connect(broker.setup.client_port, "").await;
    config["name"] = json!("S");
    client.create_stream(config).await;
    let burst = "PUB S replies 0\r\n\r\n".repeat(1000);
    client.send(format!("SUB replies 1\r\n{burst}")).await;
    (client, broker, files)
}

#[tokio::test]
async fn a_full_queue_pauses_its_publisher() {
    let (client, _broker, _files) = burst(json!({})).await;
    let last = client.message("the last ack", |it| it.json()["seq"] == 1000);
    assert_eq!(last.await.headers, "");
}

#[tokio::test]
async fn too_many_requests_are_reported_with_status_429() {
    let limited = json!({"metadata": {"weir.dev/max-messages-per-second": "1"}});
    let (client, _broker, _files) = burst(limited).await;
    let refusal = client.message("a refusal", |it| it.json()["error"]["err_code"] == 10167);
    assert_eq!(
        refusal.await.headers,
        "NATS/1.0 429 Too Many Requests\r\n\r\n"
    );
}

/// Its publishers wait for the reply of a service.
#[tokio::test]
async fn a_stream_without_acks_stores_a_burst_without_a_word() {
    let (client, _broker, _files) = burst(json!({"no_ack": true})).await;
    e2e::until("all are stored", async || {
        let info = client.api("STREAM.INFO.S", json!(null)).await;
        (info["state"]["messages"] == 1000)
            .then_some(())
            .ok_or(info)
    })
    .await;
    assert!(client.messages().iter().all(|it| it.sid != "1"));
}

#[tokio::test]
async fn the_replicas_of_a_consumer_follow_an_update_of_its_stream() {
    let cluster = Cluster::start(3).await;
    let client = Client::connect(cluster.broker(0).setup.client_port, "").await;
    let cases = [
        ("INTEREST", 1, "retention", json!("interest"), 3),
        ("FEWER", 3, "num_replicas", json!(1), 1),
        ("SAME", 1, "max_msgs", json!(10), 1),
    ];
    for (name, before, field, value, after) in cases {
        let mut stream = json!({"name": name, "num_replicas": 3});
        client.create_stream(stream.clone()).await;
        let create = async |config: &Value, action: &str| {
            let request = json!({"stream_name": name, "config": config, "action": action});
            let info = client
                .api(&format!("CONSUMER.CREATE.{name}.C"), request)
                .await;
            info["config"].clone()
        };
        let config = json!({"durable_name": "C", "ack_policy": "explicit", "num_replicas": before});
        create(&config, "create").await;
        stream[field] = value;
        client.api(&format!("STREAM.UPDATE.{name}"), stream).await;

        let info = client
            .api(&format!("CONSUMER.INFO.{name}.C"), json!(null))
            .await;
        let mut config = info["config"].clone();
        assert_eq!(config["num_replicas"], after, "{name}");
        assert_eq!(create(&config, "create").await, config);
        config["description"] = "changed".into();
        assert_eq!(create(&config, "update").await, config);
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_leader_without_a_quorum_reports_that_jetstream_is_unavailable() {
    let mut cluster = Cluster::start(3).await;
    let jsz = cluster.broker(0).setup.json("/jsz").await;
    let leader = cluster.number(jsz["meta_cluster"]["leader"].as_str().unwrap());
    let client = Client::connect(cluster.broker(leader).setup.client_port, "").await;
    client
        .create_stream(json!({"name": "S", "num_replicas": 3}))
        .await;
    client.create_consumer("S", "C").await;
    cluster.lead("S", leader).await;
    for other in (0..3).filter(|number| *number != leader) {
        cluster.kill(other).await;
    }
    for call in ["CONSUMER.INFO.S.C", "STREAM.NAMES", "STREAM.INFO.UNKNOWN"] {
        until(call, async || {
            let response = client.try_api(call, json!(null)).await;
            (response["error"]["err_code"] == 10008)
                .then_some(())
                .ok_or(response)
        })
        .await;
    }
}

#[tokio::test]
async fn only_a_resuming_watcher_is_told_to_retry_at_the_consumer_limit() {
    let (client, _broker, _dir) = start("").await;
    client
        .create_stream(json!({"name": "ONE", "max_consumers": 1}))
        .await;
    client.create_consumer("ONE", "former").await;
    let watch = |policy: &str, seq: u64| {
        json!({"stream_name": "ONE", "config": {"deliver_subject": "inbox", "mem_storage": true,
            "flow_control": true, "idle_heartbeat": 5_000_000_000_u64, "deliver_policy": policy, "opt_start_seq": seq}})
    };
    let create = "CONSUMER.CREATE.ONE";
    for (policy, seq, code) in [("all", 0, 10026), ("by_start_sequence", 1, 10023)] {
        let response = client.try_api(create, watch(policy, seq)).await;
        assert_eq!(response["error"]["err_code"], code, "{response}");
    }
    client.api("CONSUMER.DELETE.ONE.former", Value::Null).await;
    client.api(create, watch("by_start_sequence", 1)).await;
}
