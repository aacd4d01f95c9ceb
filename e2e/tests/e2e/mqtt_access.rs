//! Who may connect over MQTT, and how permissions and limits apply to what the session store keeps.

use e2e::mqtt::{Client, Connect, Message, Version, id};
use e2e::{Broker, Setup, free_port, raw, until};
use nkeys::KeyPair;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::link_config::credentials::jwt;
use Version::{V5, V311};

const NOT_AUTHORIZED: u8 = 0x87;
const QUOTA_EXCEEDED: u8 = 0x97;

struct Site {
    broker: Broker,
    port: u16,
    _files: TempDir,
}

fn listener(port: u16) -> String {
    format!(
        "mqtt {{ listen: '127.0.0.1:{port}', js_api_timeout: 60s, authorization {{ timeout: 60 }} }}\n"
    )
}

impl Site {
    async fn start(config: &str) -> Site {
        let (files, port) = (TempDir::new().unwrap(), free_port());
        let mut setup = Setup::alone("broker", files.path());
        setup.extra = listener(port) + config;
        Site {
            broker: Broker::start(setup).await,
            port,
            _files: files,
        }
    }

    fn reconfigure(&mut self, config: &str) {
        self.broker.reconfigure(&(listener(self.port) + config));
    }

    async fn open(&self, connect: Connect, user: &str) -> Client {
        connect.login(user, "p").open(self.port).await.0
    }

    /// A 5.0 device whose client id is its user.
    async fn device(&self, user: &str) -> Client {
        self.open(Connect::new(V5, user), user).await
    }

    async fn answer_to(&self, connect: Connect) -> u8 {
        connect.try_open(self.port).await.unwrap().1.reason
    }
}

/// An account with `admin`, and `device` with these permissions unless there are none.
fn account(permissions: Option<&str>, rest: &str) -> String {
    let device =
        permissions.map(|it| format!("{{user: device, password: p, permissions: {{{it}}}}}"));
    format!(
        "accounts {{ $SYS {{ users: [{{user: sys, password: sys}}] }}\n\
         A {{ jetstream: on, users: [{{user: admin, password: p}}, {}]\n{rest}\n}} }}\n",
        device.unwrap_or_default()
    )
}

const NO_SECRETS: Option<&str> = Some("publish: {deny: 'secret.>'}, subscribe: {deny: 'secret.>'}");

#[tokio::test]
async fn passwords_and_the_default_user() {
    let site = Site::start(&(account(NO_SECRETS, "") + "no_auth_user: device\n")).await;
    let wrong = |version| Connect::new(version, "id").login("admin", "wrong");
    assert_eq!(site.answer_to(wrong(V311)).await, 5);
    assert_eq!(site.answer_to(wrong(V5)).await, NOT_AUTHORIZED);
    let mut anonymous = Client::connect(site.port, V5, "anonymous").await;
    assert_eq!(anonymous.subscribe("secret/a", 0).await, NOT_AUTHORIZED);
    assert_eq!(site.device("admin").await.subscribe("secret/a", 0).await, 0);
}

#[tokio::test]
async fn a_token_is_the_password() {
    let site = Site::start("accounts {}\nauthorization { token: t }\n").await;
    let with = |password| Connect::new(V311, "id").login("anybody", password);
    assert_eq!(site.answer_to(with("wrong")).await, 5);
    assert_eq!(site.answer_to(Connect::new(V311, "id")).await, 5);
    assert_eq!(site.answer_to(with("t")).await, 0);
}

#[tokio::test]
async fn a_bearer_jwt_is_the_password_until_it_is_revoked() {
    let operator = KeyPair::new_operator();
    let (system, tenant) = (KeyPair::new_account(), KeyPair::new_account());
    let config = |revocations: Value| {
        let limits = json!({"subs": -1, "data": -1, "payload": -1, "conn": -1, "wildcards": true,
            "mem_storage": -1, "disk_storage": -1, "streams": -1, "consumer": -1});
        let claims = json!({"type": "account", "limits": limits, "revocations": revocations});
        format!(
            "accounts {{}}\noperator: {:?}\nsystem_account: {system_key}\nresolver: MEMORY\n\
             resolver_preload {{ {system_key}: {:?}, {}: {:?} }}\n",
            jwt(&operator, &operator, json!({"type": "operator"})),
            jwt(&operator, &system, json!({"type": "account"})),
            tenant.public_key(),
            jwt(&operator, &tenant, claims),
            system_key = system.public_key(),
        )
    };
    let mut site = Site::start(&config(json!({}))).await;
    let user = KeyPair::new_user();
    let connect = |is_bearer: bool| {
        let claims = json!({"type": "user", "subs": 1, "data": -1, "payload": -1, "bearer_token": is_bearer});
        Connect::new(V5, "id").login("anybody", &jwt(&tenant, &user, claims))
    };
    assert_eq!(site.answer_to(connect(false)).await, NOT_AUTHORIZED);
    let mut device = connect(true).open(site.port).await.0;
    assert_eq!(device.subscribe("a/#", 1).await, 1);
    assert_eq!(device.subscribe("b", 1).await, QUOTA_EXCEEDED);
    site.reconfigure(&config(json!({user.public_key(): 2})));
    assert_eq!(device.closed().await, Some(NOT_AUTHORIZED));
}

/// Operator mode, with one account besides the system account.
fn operator_mode(tenant: &KeyPair, has_private_inboxes: bool) -> String {
    let operator = KeyPair::new_operator();
    let system = KeyPair::new_account();
    let limits = json!({"subs": -1, "data": -1, "payload": -1, "conn": -1, "wildcards": true,
        "mem_storage": -1, "disk_storage": -1, "streams": -1, "consumer": -1});
    let claims =
        json!({"type": "account", "limits": limits, "private_inboxes": has_private_inboxes});
    format!(
        "accounts {{}}\noperator: {:?}\nsystem_account: {system_key}\nresolver: MEMORY\n\
         resolver_preload {{ {system_key}: {:?}, {}: {:?} }}\n",
        jwt(&operator, &operator, json!({"type": "operator"})),
        jwt(&operator, &system, json!({"type": "account"})),
        tenant.public_key(),
        jwt(&operator, tenant, claims),
        system_key = system.public_key(),
    )
}

#[tokio::test]
async fn a_filter_must_name_a_private_inbox() {
    let tenant = KeyPair::new_account();
    let site = Site::start(&operator_mode(&tenant, true)).await;
    let connect = |client_id: &str| {
        let claims = json!({"type": "user", "subs": -1, "data": -1, "payload": -1,
            "bearer_token": true, "sub": {"deny": ["secret"]}});
        let token = jwt(&tenant, &KeyPair::new_user(), claims);
        Connect::new(V5, client_id).login("anybody", &token)
    };
    let mut responder = connect("responder").open(site.port).await.0;
    let mut device = connect("device").open(site.port).await.0;
    for filter in ["_INBOX/#", "_INBOX/+/+", "$share/g/_INBOX/#"] {
        assert_eq!(device.subscribe(filter, 1).await, NOT_AUTHORIZED);
    }
    for filter in ["#", "_INBOX/own/+"] {
        assert_eq!(device.subscribe(filter, 1).await, 1);
    }
    // QoS 0 is delivered directly, and QoS 1 by the session store.
    for qos in 0..2 {
        for topic in ["_INBOX/other/1", "_INBOX/own/1"] {
            responder.publish(Message::new(topic, "reply", qos)).await;
        }
        assert_eq!(device.receive().await.topic, "_INBOX/own/1");
    }
}

#[tokio::test]
async fn a_confined_device_reaches_nothing_indirectly() {
    let tenant = KeyPair::new_account();
    let site = Site::start(&operator_mode(&tenant, false)).await;
    let connect = |client_id: &str, is_confined: bool| {
        let claims = json!({"type": "user", "subs": -1, "data": -1, "payload": -1,
            "bearer_token": true, "confined": is_confined,
            "pub": {"allow": ["own.*"]}, "sub": {"allow": ["own.*", "_INBOX.>"]}});
        let token = jwt(&tenant, &KeyPair::new_user(), claims);
        Connect::new(V5, client_id).login("anybody", &token)
    };
    let mut observer = connect("observer", false).open(site.port).await.0;
    assert_eq!(observer.subscribe("own/+", 1).await, 1);
    let mut device = connect("device", true).open(site.port).await.0;
    assert_eq!(device.subscribe("_INBOX/#", 1).await, NOT_AUTHORIZED);

    let message = |payload: &str| Message::new("own/a", payload, 1);
    let with_header =
        |name: &str, value: &str| message("refused").with(id::USER_PROPERTY, (name, value));
    for refused in [
        message("refused").with(id::RESPONSE_TOPIC, "other"),
        with_header("Nats-Expected-Last-Subject-Sequence-Subject", "other"),
    ] {
        let with_will = connect("will", true).will(refused.clone());
        assert_eq!(site.answer_to(with_will).await, NOT_AUTHORIZED);
        assert_eq!(device.publish(refused).await, NOT_AUTHORIZED);
    }

    let allowed = |payload: &str| {
        message(payload)
            .with(id::RESPONSE_TOPIC, "_INBOX/token/1")
            .with(id::USER_PROPERTY, ("Nats-Msg-Id", payload))
    };
    assert_eq!(device.publish(allowed("published")).await, 0);
    assert_eq!(observer.receive().await.text(), "published");
    let with_will = connect("will", true).will(allowed("gone"));
    drop(with_will.open(site.port).await);
    assert_eq!(observer.receive().await.text(), "gone");
}

#[tokio::test]
async fn permissions_apply_to_retained_queued_and_live_messages() {
    let mut site = Site::start(&account(Some(""), "")).await;
    let mut admin = site.device("admin").await;
    admin
        .publish(Message::new("secret/a", "retained", 1).retained())
        .await;

    // A session from when its user had more rights, with a message queued.
    let session = || Connect::new(V5, "session").persistent();
    let mut before = site.open(session(), "device").await;
    before.subscribe("secret/#", 1).await;
    before.receive().await;
    before.disconnect().await;
    admin.publish(Message::new("secret/a", "queued", 1)).await;

    site.reconfigure(&account(NO_SECRETS, ""));
    site.broker.logs("Reloaded server configuration").await;
    let mut device = site.open(session(), "device").await;
    assert_eq!(device.subscribe("#", 1).await, 1);
    assert_eq!(
        device.subscribe("$share/g/secret/a", 1).await,
        NOT_AUTHORIZED
    );
    let overwrite = Message::new("secret/a", "overwritten", 1).retained();
    assert_eq!(device.publish(overwrite).await, NOT_AUTHORIZED);
    for qos in 0..3 {
        admin.publish(Message::new("secret/b", "live", qos)).await;
    }
    admin.publish(Message::new("open", "last", 1)).await;
    assert_eq!(device.receive().await.text(), "last");
    admin.subscribe("secret/a", 0).await;
    assert_eq!(admin.receive().await.text(), "retained");
}

#[tokio::test]
async fn wills_and_subscriptions_follow_the_current_permissions() {
    let mut site = Site::start(&account(Some("publish: {deny: 'will.never'}"), "")).await;
    let mut admin = site.device("admin").await;
    admin.subscribe("#", 1).await;
    let with_will =
        |version, topic: &str| Connect::new(version, topic).will(Message::new(topic, "gone", 1));
    let forbidden = with_will(V5, "will/never").login("device", "p");
    assert_eq!(site.answer_to(forbidden).await, NOT_AUTHORIZED);
    let mut never = site.open(with_will(V311, "will/never"), "device").await;
    let mut changed = site.open(with_will(V5, "secret/will"), "device").await;
    let mut removed = site.open(with_will(V5, "will/removed"), "device").await;
    changed.subscribe("secret/#", 1).await;

    // A malformed packet ends a connection as a failure would.
    never.send([0, 0]).await;
    never.closed().await;
    site.reconfigure(&account(NO_SECRETS, ""));
    until("the new permissions apply", async || {
        match changed.subscribe("secret/probe", 0).await {
            NOT_AUTHORIZED => Ok(()),
            other => Err(other),
        }
    })
    .await;
    changed.subscribe("open", 1).await;
    for (topic, qos) in [("secret/a", 0), ("secret/a", 1), ("open", 1)] {
        admin.publish(Message::new(topic, "", qos)).await;
        assert_eq!(admin.receive().await.topic, topic);
    }
    assert_eq!(changed.receive().await.topic, "open");
    changed.send([0, 0]).await;
    changed.closed().await;
    site.reconfigure(&account(None, ""));
    assert_eq!(removed.closed().await, Some(NOT_AUTHORIZED));

    drop(site.open(with_will(V5, "will/allowed"), "admin").await);
    assert_eq!(admin.receive().await.topic, "will/allowed");
}

#[tokio::test]
async fn a_device_may_answer_requests_without_publish_permissions() {
    let permissions = "publish: {allow: 'nothing'}, allow_responses: true";
    let site = Site::start(&account(Some(permissions), "")).await;
    let (mut admin, mut device) = (site.device("admin").await, site.device("device").await);
    device.subscribe("request", 1).await;
    admin.subscribe("response", 1).await;
    for qos in [0, 1] {
        let request = Message::new("request", "?", qos).with(id::RESPONSE_TOPIC, "response");
        admin.publish(request).await;
        device.receive().await;
        assert_eq!(device.publish(Message::new("response", "!", 1)).await, 0);
        assert_eq!(
            device.publish(Message::new("response", "again", 1)).await,
            NOT_AUTHORIZED
        );
        assert_eq!(admin.receive().await.text(), "!");
    }
}

#[tokio::test]
async fn account_limits_apply() {
    let limits = "limits { max_connections: 1, max_subscriptions: 1, max_payload: 2048 }";
    let site = Site::start(&account(None, limits)).await;
    let mut device = site.open(Connect::new(V311, "first"), "admin").await;
    let second = Connect::new(V5, "second").login("admin", "p");
    assert_eq!(site.answer_to(second).await, QUOTA_EXCEEDED);
    assert_eq!(device.subscribe("a/#", 0).await, 0);
    assert_eq!(device.subscribe("a/#", 1).await, 1);
    assert_eq!(device.subscribe("b", 0).await, 0x80);
    assert_eq!(
        device.try_publish(Message::new("b", [0; 1900], 1)).await,
        Some(0)
    );
    assert_eq!(
        device.try_publish(Message::new("b", [0; 2048], 1)).await,
        None
    );
}

#[tokio::test]
async fn the_subjects_and_queue_groups_of_the_store_are_reserved() {
    let site = Site::start(&account(None, "")).await;
    let mut device = site.device("admin").await;
    assert_eq!(device.subscribe("$MQTT/#", 1).await, NOT_AUTHORIZED);
    let nats = raw::Client::connect(site.broker.setup.client_port, "admin").await;
    for subject in ["$MQTT.store.x", "$MQTT.edge.x", "$MQTT.state"] {
        let topic = subject.replace('.', "/");
        assert_eq!(
            device.publish(Message::new(&topic, "", 1)).await,
            NOT_AUTHORIZED
        );
        let request = Message::new("a", "", 1).with(id::RESPONSE_TOPIC, &*topic);
        assert_eq!(device.publish(request).await, NOT_AUTHORIZED);
        nats.publish(subject, "", "", "").await;
        nats.publish("a", subject, "", "").await;
    }
    nats.send("SUB a $MQTT.store-1 1\r\n").await;
    assert_eq!(nats.errors().len(), 7, "{:?}", nats.errors());
    nats.send("SUB $MQTT.sess.x 2\r\n").await;
    nats.publish("$MQTT.sess.x", "", "", "ordinary").await;
    nats.message("an ordinary subject", |it| it.payload == "ordinary")
        .await;
}

#[tokio::test]
async fn a_shared_subscription_delivers_to_the_member_that_may_read() {
    let site = Site::start(&account(Some("subscribe: {deny: 'jobs.payroll'}"), "")).await;
    let (mut denied, mut permitted) = (site.device("device").await, site.device("admin").await);
    assert_eq!(denied.subscribe("$share/workers/jobs/#", 1).await, 1);
    assert_eq!(permitted.subscribe("$share/workers/jobs/#", 1).await, 1);
    let mut writer = site.open(Connect::new(V5, "writer"), "admin").await;
    for _ in 0..20 {
        assert_eq!(
            writer.publish(Message::new("jobs/payroll", "x", 1)).await,
            0
        );
    }
    for _ in 0..20 {
        assert_eq!(permitted.receive().await.topic, "jobs/payroll");
    }
    denied.ping().await;
    assert!(denied.take_skipped().is_empty());
}

#[tokio::test]
async fn a_retained_message_needs_its_publishers_permission() {
    let mut site = Site::start(&account(Some(""), "")).await;
    let mut device = site.device("device").await;
    for topic in ["secret/a", "usual/a"] {
        device
            .publish(Message::new(topic, "old", 1).retained())
            .await;
    }
    site.reconfigure(&account(NO_SECRETS, ""));
    site.broker.logs("Reloaded server configuration").await;
    let mut admin = site.device("admin").await;
    admin.subscribe("+/a", 1).await;
    assert_eq!(admin.receive().await.topic, "usual/a");
}

#[tokio::test]
async fn no_subject_that_a_client_chooses_reaches_the_journal() {
    let site = Site::start(&account(None, "")).await;
    let mut device = site.device("admin").await;
    let admin = raw::Client::connect(site.broker.setup.client_port, "admin").await;
    admin.create_stream(json!({"name": "S", "subjects": ["s"], "republish": {"src": "s", "dest": "$MQTT.state"}})).await;
    admin.request("s", "", "{not a record}").await;
    let to_journal = json!({"deliver_subject": "$MQTT.state"});
    let snapshot = admin.try_api("STREAM.SNAPSHOT.S", to_journal.clone()).await;
    assert_eq!(snapshot["error"]["err_code"], 10015);
    let consumer = admin
        .try_api(
            "CONSUMER.CREATE.S",
            json!({"stream_name": "S", "config": to_journal}),
        )
        .await;
    assert_eq!(consumer["error"]["err_code"], 10112);
    assert_eq!(device.subscribe("a", 1).await, 1);
    assert!(!site.broker.log().contains("MQTT session store failed"));
}

#[tokio::test]
async fn permissions_may_name_the_client_id() {
    let own = "publish: 'state.{{client-id()}}', subscribe: 'commands.{{client-id()}}.>'";
    let site = Site::start(&account(Some(own), "")).await;
    let mut device = site.open(Connect::new(V5, "v1.7"), "device").await;
    assert_eq!(device.subscribe("commands/v1.7/#", 1).await, 1);
    assert_eq!(device.subscribe("commands/8/#", 1).await, NOT_AUTHORIZED);
    let state = |topic| Message::new(topic, "on", 1).retained();
    assert_eq!(device.publish(state("state/8")).await, NOT_AUTHORIZED);
    assert!(device.publish(state("state/v1.7")).await < 0x80);

    let mut admin = site.device("admin").await;
    admin.subscribe("state/+", 1).await;
    assert_eq!(admin.receive().await.text(), "on");
    for id in ["8/a", "#", "+"] {
        let connect = Connect::new(V5, id).login("device", "p");
        assert_eq!(site.answer_to(connect).await, NOT_AUTHORIZED, "{id}");
    }
}

#[tokio::test]
async fn no_device_reaches_jetstream() {
    let site = Site::start(&account(None, "")).await;
    let mut device = site.device("admin").await;
    assert_eq!(device.subscribe("$JS/#", 0).await, NOT_AUTHORIZED);
    for (topic, response_topic) in [("$JS/API/INFO", "reply"), ("request", "$JS/API/INFO")] {
        let request = Message::new(topic, "", 1).with(id::RESPONSE_TOPIC, response_topic);
        assert_eq!(device.publish(request).await, NOT_AUTHORIZED, "{topic}");
    }
}
