//! Details of the JetStream API that follow nats-server.

use e2e::raw::Client;
use e2e::{Broker, Setup, until};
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
