use identity::authenticator::GLOBAL_ACCOUNT;
use settings::options::{JetStream as Configured, Port};
use sockets::{Delivery, Publish};
use tempfile::TempDir;
use tokio::sync::mpsc;

use super::*;
use sockets::AllowAll;

/// The longest wait for a response.
const TIMEOUT: Duration = Duration::from_secs(20);
const TURNS: usize = 3;

fn options(dir: &TempDir) -> Options {
    Options {
        server_name: Some("one".to_owned()),
        jetstream: Configured {
            enabled: true,
            store_dir: Some(dir.path().join("store")),
            ..Configured::default()
        },
        ..Options::default()
    }
}

/// The response to a request; `None` if there are no responders.
async fn request(hub: &Hub, subject: &str, body: &str) -> Option<String> {
    let (sender, mut answers) = mpsc::unbounded_channel();
    let handler = move |delivery: &Delivery<'_>| {
        sender.send(delivery.payload().to_vec()).ok();
    };
    let inbox = hub
        .router
        .subscribe(GLOBAL_ACCOUNT, "inbox", None, Arc::new(handler));
    let publish = Publish {
        subject: subject.as_bytes(),
        reply: b"inbox",
        payload: body.as_bytes(),
        ..Publish::default()
    };
    let has_responders = hub
        .router
        .publish(&hub.router.account(GLOBAL_ACCOUNT), &publish);
    let answer = match has_responders {
        true => tokio::time::timeout(TIMEOUT, answers.recv()).await.unwrap(),
        false => None,
    };
    hub.router.unsubscribe(inbox);
    answer.map(|answer| String::from_utf8(answer).unwrap())
}

async fn turn_on(switch: &Switch, options: &Options) {
    switch.turn_on(options).await.unwrap();
    let engine = switch.running().get().unwrap();
    tokio::time::timeout(TIMEOUT, engine.ready()).await.unwrap();
    let account = switch.hub.router.account(GLOBAL_ACCOUNT);
    let serves = || {
        let has_responders =
            engine.replicas().is_empty() || switch.hub.router.has_interest(&account, "s");
        engine.meta().is_leader() && has_responders
    };
    let serving = async {
        while !serves() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, serving).await.unwrap();
}

async fn assert_data_survives_restarts(options: &Options) {
    let hub = Hub::new(sockets::Options::default(), Arc::new(AllowAll));
    let switch = Switch::new(&hub, Running::default());
    turn_on(&switch, options).await;
    let stream = r#"{"name":"S","subjects":["s"]}"#;
    let made = request(&hub, "$JS.API.STREAM.CREATE.S", stream).await;
    assert!(made.unwrap().contains("did_create"));
    let consumer = r#"{"stream_name":"S","config":{"durable_name":"C","ack_policy":"explicit"}}"#;
    let made = request(&hub, "$JS.API.CONSUMER.DURABLE.CREATE.S.C", consumer).await;
    assert!(made.unwrap().contains("\"name\":\"C\""));
    for turn in 1..=TURNS {
        let stored = request(&hub, "s", "hello").await.unwrap();
        assert!(stored.contains(&format!("\"seq\":{turn}")), "{stored}");

        switch.turn_off().await;
        assert!(
            switch.state.lock().await.shutdown_guard.are_gone(),
            "turn {turn}"
        );
        assert!(!hub.shared.jetstream().is_on);
        assert_eq!(request(&hub, "$JS.API.INFO", "").await, None);
        assert_eq!(request(&hub, "s", "lost").await, None);

        turn_on(&switch, options).await;
        assert!(hub.shared.jetstream().is_on);
        let info = request(&hub, "$JS.API.STREAM.INFO.S", "").await.unwrap();
        assert!(info.contains(&format!("\"messages\":{turn},")), "{info}");
        assert!(info.contains("\"consumer_count\":1"), "{info}");
    }
    switch.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn standalone_data_survives_restarts() {
    let dir = TempDir::new().unwrap();
    assert_data_survives_restarts(&options(&dir)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-models"]
async fn clustered_data_survives_restarts() {
    let dir = TempDir::new().unwrap();
    let mut options = options(&dir);
    options.cluster.port = Some(Port::Fixed(6222));
    assert_data_survives_restarts(&options).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn it_can_be_turned_on_after_a_failed_start() {
    let dir = TempDir::new().unwrap();
    let options = options(&dir);
    let in_the_way = dir.path().join("store");
    std::fs::write(&in_the_way, "no directory").unwrap();
    let hub = Hub::new(sockets::Options::default(), Arc::new(AllowAll));
    let switch = Switch::new(&hub, Running::default());
    assert!(switch.turn_on(&options).await.is_err());
    assert!(switch.has_failed() && switch.running().get().is_none());
    std::fs::remove_file(&in_the_way).unwrap();
    turn_on(&switch, &options).await;
    assert!(!switch.has_failed());
    switch.shutdown().await;
}
