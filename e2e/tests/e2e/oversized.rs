//! State that is larger than one command of a stream's log.

use std::path::Path;

use e2e::mqtt::{Connect, Message, Properties, Version::V5, id};
use e2e::upgrade::{api, try_api};
use e2e::{Broker, Setup, free_port, until};
use serde_json::{Value, json};

const MIB: usize = 1 << 20;

fn with_large_payloads(dir: &Path) -> Setup {
    Setup {
        extra: "max_payload: 32MB".to_owned(),
        ..Setup::alone("one", dir)
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_stream_configuration_is_refused_unless_a_command_can_hold_it() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(with_large_payloads(dir.path())).await;
    let client = broker.client().await;
    let config = |bytes: usize| {
        let long = (0..bytes / 60_000).map(|number| format!("{number:_<59997}"));
        json!({"name": "S", "subjects": Vec::from_iter(long.chain(["s".to_owned()]))})
    };
    let refusal = try_api(&client, "STREAM.CREATE.S", &config(9 * MIB)).await;
    assert!(refusal.unwrap_err().contains("configuration exceeds"));
    api(&client, "STREAM.CREATE.S", config(8 * MIB - 8000)).await;
    let refusal = try_api(&client, "STREAM.UPDATE.S", &config(9 * MIB)).await;
    assert!(refusal.unwrap_err().contains("configuration exceeds"));
    client.request("s", "x".into()).await.unwrap();

    let broker = Broker::start(broker.stop().await).await;
    let info = api(&broker.client().await, "STREAM.INFO.S", Value::Null).await;
    assert_eq!(info["state"]["messages"], 1);
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_mirror_reports_a_message_that_its_broker_is_too_small_for() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(with_large_payloads(dir.path())).await;
    let client = broker.client().await;
    api(&client, "STREAM.CREATE.O", json!({"name": "O"})).await;
    for bytes in [1, 21 * MIB, 1] {
        client.request("O", vec![0; bytes].into()).await.unwrap();
    }
    let mut setup = broker.stop().await;
    // A command may take an eighth of that.
    setup.memory_bytes = Some(160 * MIB as u64);
    let broker = Broker::start(setup).await;
    let client = broker.client().await;
    let mirror = json!({"name": "M", "mirror": {"name": "O"}});
    api(&client, "STREAM.CREATE.M", mirror).await;
    until("the mirror reports the message", async || {
        let info = api(&client, "STREAM.INFO.M", Value::Null).await;
        let error = info["mirror"]["error"]["description"].to_string();
        let is_stopped = error.contains("message too large") && info["state"]["messages"] == 1;
        is_stopped.then_some(()).ok_or(info)
    })
    .await;

    let mut setup = broker.stop().await;
    setup.memory_bytes = None;
    let broker = Broker::start(setup).await;
    let client = broker.client().await;
    until("the mirror is complete", async || {
        let info = api(&client, "STREAM.INFO.M", Value::Null).await;
        (info["state"]["messages"] == 3).then_some(()).ok_or(info)
    })
    .await;
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn an_mqtt_session_beyond_one_command_survives_a_crash() {
    crash_with_a_large_session(false).await;
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn an_mqtt_session_beyond_one_command_survives_a_legacy_checkpoint_and_a_crash() {
    crash_with_a_large_session(true).await;
}

/// With default limits. Each queued message has the identifiers of all matching subscriptions, so few are needed.
async fn crash_with_a_large_session(is_legacy: bool) {
    const LEVELS: u32 = 13;
    const IDENTIFIER: u32 = (1 << 28) - 1;
    const MESSAGES: usize = 32 * MIB / (4 << LEVELS);
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    let mut setup = Setup::alone("one", dir.path());
    if is_legacy {
        setup.set_jetstream_options("max_feature_level: 5");
    }
    setup.extra += &format!("mqtt {{ listen: \"127.0.0.1:{port}\" }}");
    let broker = Broker::start(setup).await;
    let filter = |wildcards: u32| {
        let levels = (0..LEVELS).map(|level| ["a", "+"][(wildcards >> level & 1) as usize]);
        Vec::from_iter(levels).join("/")
    };
    let filters = Vec::from_iter((0..1 << LEVELS).map(filter));
    let subscriptions = Vec::from_iter(filters.iter().map(|filter| (filter.as_str(), 1)));
    let absent = Connect::new(V5, "absent").persistent();
    let (mut device, _) = absent.open(port).await;
    let properties = Properties::of(id::SUBSCRIPTION_IDENTIFIER, IDENTIFIER);
    let granted = device.subscribe_with(&subscriptions, &properties).await;
    assert_eq!(granted, vec![1; filters.len()]);
    device.disconnect().await;

    let (mut publisher, _) = Connect::new(V5, "publisher").open(port).await;
    for number in 0..MESSAGES {
        let message = Message::new(&filters[0], number.to_string(), 1);
        assert_eq!(publisher.publish(message).await, 0);
    }
    let client = broker.client().await;
    let journal = async || api(&client, "STREAM.INFO.$MQTT_state", Value::Null).await;
    // Overwrites make the legacy journal obsolete, until a checkpoint replaces all of it.
    let queued_seq = journal().await["state"]["last_seq"].as_u64();
    let overwrite = Message::new("other", vec![0; MIB / 2], 1).retained();
    for overwrites in 0.. {
        if !is_legacy || journal().await["state"]["first_seq"].as_u64() > queued_seq {
            break;
        }
        assert!(overwrites < 1000, "no checkpoint ends: {}", broker.log());
        assert!(publisher.publish(overwrite.clone()).await < 0x80);
    }

    let _broker = Broker::start(broker.kill().await).await;
    let mut device = until("the session is resumed", async || {
        let opened = absent.try_open(port).await;
        let resumed = opened.filter(|(_, answer)| answer.session_present);
        resumed.map(|(device, _)| device).ok_or("it is not")
    })
    .await;
    for number in 0..MESSAGES {
        let message = device.receive().await;
        assert_eq!(message.text(), number.to_string());
        let identifiers = message.properties.all(id::SUBSCRIPTION_IDENTIFIER);
        assert_eq!(identifiers.len(), filters.len());
    }
}
