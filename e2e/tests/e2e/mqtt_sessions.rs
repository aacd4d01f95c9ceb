//! Listing and deleting MQTT sessions, with the API and with `weir mqtt-session`.

use e2e::mqtt::{Client, Connect, Message, Version};
use e2e::{Broker, Setup, free_port, until, weir};
use serde_json::{Value, json};
use tempfile::TempDir;

const DELETE: &str = "STREAM.SESSION.DELETE.$MQTT_state";

struct Site {
    broker: Broker,
    port: u16,
    _files: TempDir,
}

impl Site {
    async fn start(jetstream_options: &str) -> Site {
        let files = tempfile::tempdir().unwrap();
        let port = free_port();
        let mut setup = Setup::alone("sessions", files.path());
        setup.set_jetstream_options(jetstream_options);
        setup.extra += &format!(
            "mqtt {{ listen: '127.0.0.1:{port}', js_api_timeout: '1m', max_backlog_bytes: 64MB }}"
        );
        Site {
            broker: Broker::start(setup).await,
            port,
            _files: files,
        }
    }

    /// Also returns whether the session existed.
    async fn resume(&self, client_id: &str) -> (Client, bool) {
        let connect = Connect::new(Version::V311, client_id).persistent();
        let (client, connack) = connect.open(self.port).await;
        (client, connack.session_present)
    }

    /// Leaves one message waiting for each of these devices.
    async fn queue_for(&self, client_ids: &[&str]) {
        for client_id in client_ids {
            let (mut device, _) = self.resume(client_id).await;
            device.subscribe("commands", 1).await;
            device.disconnect().await;
        }
        let mut sender = Client::connect(self.port, Version::V311, "sender").await;
        sender.publish(Message::new("commands", "open", 1)).await;
    }

    async fn call(&self, call: &str, body: Value) -> Value {
        let client = self.broker.client().await;
        let response = client.request(format!("$JS.API.{call}"), body.to_string().into());
        serde_json::from_slice(&response.await.unwrap().payload).unwrap()
    }

    /// The result of `weir mqtt-session`, as an error if the command failed.
    async fn tool(&self, arguments: &[&str]) -> Result<Value, Value> {
        let mut command = tokio::process::Command::new(weir());
        command.arg("mqtt-session").args(arguments);
        command.args(["-o", "json", "--no-context", "-s", &self.broker.setup.url()]);
        let output = command.output().await.unwrap();
        let result = serde_json::from_slice(&output.stdout).unwrap();
        match output.status.success() {
            true => Ok(result),
            false => Err(result),
        }
    }
}

#[track_caller]
fn assert_refused(response: &Value, reason: &str) {
    let error = response["error"].to_string();
    assert!(error.contains(reason), "{response}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_deletes_one_session_and_leaves_the_others_their_messages() {
    let site = Site::start("").await;
    assert_refused(&site.tool(&["list"]).await.unwrap_err(), "no MQTT sessions");
    site.queue_for(&["valve", "valve 2.*"]).await;
    let listing = until("both sessions have a backlog", async || {
        let listing = site.tool(&["list", "--filter", "valve"]).await?;
        let is_queued = |index: usize| listing["sessions"][index]["queued"] == 1;
        match is_queued(0) && is_queued(1) {
            true => Ok(listing),
            false => Err(listing),
        }
    })
    .await;
    assert_eq!(listing["total"], 2);
    assert_eq!(listing["state"]["backlog_limit_bytes"], 64 << 20);

    let mistyped = site.tool(&["delete", "valv"]).await.unwrap_err();
    assert_refused(&mistyped, "there is no session valv");
    let deleted = site.tool(&["delete", "valve 2.*"]).await;
    assert_eq!(deleted, Ok(json!({"deleted": true})));
    assert!(!site.resume("valve 2.*").await.1);
    let (mut valve, is_present) = site.resume("valve").await;
    assert!(is_present);
    assert_eq!(valve.receive().await.text(), "open");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deletion_disconnects_its_device_and_is_audited() {
    let site = Site::start("").await;
    let (mut valve, _) = site.resume("valve").await;
    let response = site.call(DELETE, json!({"client_id": "valve"})).await;
    assert_eq!(response["deleted"], true, "{response}");
    valve.closed().await;
    site.broker.logs("STREAM.SESSION.DELETE").await;
    assert!(!site.resume("valve").await.1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_that_names_no_session_deletes_nothing() {
    let site = Site::start("").await;
    site.queue_for(&["valve"]).await;
    for body in [Value::Null, json!({}), json!({"client_id": ""})] {
        assert_refused(&site.call(DELETE, body).await, "client_id is required");
    }
    for client_id in ["*", ">", "#", "val"] {
        let response = site.call(DELETE, json!({"client_id": client_id})).await;
        assert_eq!(response["deleted"], false, "{response}");
    }
    site.call("STREAM.CREATE.S", json!({"name": "S"})).await;
    let response = site.call("STREAM.SESSION.DELETE.S", json!({"client_id": "valve"}));
    assert_refused(&response.await, "only $MQTT_state has sessions");
    assert_eq!(site.resume("valve").await.0.receive().await.text(), "open");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deletion_needs_its_feature_level() {
    let site = Site::start("max_feature_level: 5").await;
    site.queue_for(&["valve"]).await;
    let response = site.call(DELETE, json!({"client_id": "valve"})).await;
    assert_refused(&response, "feature level 6");
    assert!(site.resume("valve").await.1);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_stream_api_removes_messages_but_no_session() {
    const PURGE: &str = "STREAM.PURGE.$MQTT_state";
    let site = Site::start("").await;
    site.queue_for(&["valve"]).await;
    for body in [json!({}), json!({"filter": "$MQTT.*.>"})] {
        assert_refused(&site.call(PURGE, body).await, "mqtt-session delete");
    }
    let body = json!({"last_by_subj": "$MQTT.f"});
    let found = site.call("STREAM.MSG.GET.$MQTT_state", body).await;
    let body = json!({"seq": found["message"]["seq"]});
    let response = site.call("STREAM.MSG.DELETE.$MQTT_state", body).await;
    assert_refused(&response, "mqtt-session delete");

    let response = site.call(PURGE, json!({"filter": "$MQTT.m.>"})).await;
    assert_eq!(response["purged"], 1);
    assert!(site.resume("valve").await.1);
}
