//! What the MQTT session store passes on later: retained messages, wills and shared subscriptions, checked against the model.
//! Each user has devices on the cluster, and behind a leafnode link that has the user's permissions.

use std::collections::BTreeSet;

use e2e::mqtt::{Client, Connect, Message, Packet, Version};
use e2e::raw::fence;
use e2e::{Broker, Setup, free_port, until};
use futures::future::select_all;
use rand::{SeedableRng, rngs::StdRng};
use serde_json::json;
use tempfile::TempDir;

use super::model::{User, World};
use super::{SERVERS, Servers, devices};

const ROOTS: [&str; 6] = ["a/x", "a/y", "b/x", "b/y", "c/x", "d/x"];

/// Where the devices of a user connect, and under which name.
struct Principal<'a> {
    user: &'a User,
    login: String,
    port: u16,
}

impl Principal<'_> {
    fn connect(&self, role: &str) -> Connect {
        Connect::new(Version::V311, &format!("{}-{role}", self.login)).login(&self.login, "p")
    }

    async fn open(&self, connect: Connect) -> Client {
        until("the session store is reachable", async || {
            match connect.try_open(self.port).await {
                Some((client, answer)) if answer.reason == 0 => Ok(client),
                other => Err(other.map(|(_, answer)| answer.reason)),
            }
        })
        .await
    }
}

/// A server without JetStream or permissions, which has an account and a link for each user.
async fn leafnode(servers: &Servers, users: &[User], files: &TempDir, port: u16) -> Broker {
    let (mut accounts, mut remotes) = (String::new(), String::new());
    for (number, user) in users.iter().enumerate() {
        accounts += &format!("L{number} {{ users: [{{user: far{number}, password: p}}] }}\n");
        let url = format!(
            "nats://{}:p@127.0.0.1:{}",
            user.name,
            servers.leaf_ports[number % SERVERS]
        );
        remotes += &format!("{{ url: '{url}', account: L{number} }}\n");
    }
    let mut setup = Setup::alone("leaf", files.path());
    setup.extra = format!(
        "jetstream: disabled\naccounts {{ {accounts} }}\nleafnodes {{ remotes: [ {remotes} ] }}\n\
         mqtt {{ listen: '127.0.0.1:{port}', js_api_timeout: 60s }}\n"
    );
    Broker::start(setup).await
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn stored_messages_follow_the_model() {
    let seed = std::env::var("ISOLATION_FIRST").map_or(1, |it| it.parse().unwrap());
    let world = World::random(seed, &mut StdRng::seed_from_u64(seed));
    let servers = Servers::start_linked(&world.config()).await;
    let (users, files, far_port) = (
        &world.accounts[0].users,
        TempDir::new().unwrap(),
        free_port(),
    );
    let _leaf = leafnode(&servers, users, &files, far_port).await;
    let mut principals = Vec::new();
    for (number, user) in users.iter().enumerate() {
        let near = (user.name.clone(), servers.mqtt_ports[number % SERVERS]);
        for (login, port) in [near, (format!("far{number}"), far_port)] {
            principals.push(Principal { user, login, port });
        }
    }
    let mut admin = principals[0].open(principals[0].connect("admin")).await;
    check_retained(&principals, &mut admin).await;
    check_shared(&principals, &mut admin).await;
}

async fn check_retained(principals: &[Principal<'_>], admin: &mut Client) {
    let mut retained = BTreeSet::new();
    for (number, principal) in principals.iter().enumerate() {
        for root in ROOTS {
            let topics = ["sent", "will"].map(|kind| format!("{root}/{kind}{number}"));
            let [sent, will] = topics
                .each_ref()
                .map(|topic| Message::new(topic, "x", 1).retained());
            let mut device = principal.open(principal.connect("writer").will(will)).await;
            device.publish(sent).await;
            // The takeover publishes the will.
            principal
                .open(principal.connect("writer"))
                .await
                .disconnect()
                .await;
            retained.extend(
                topics
                    .into_iter()
                    .filter(|it| principal.user.may_publish(&devices::subject_of(it))),
            );
        }
    }
    for principal in principals {
        let mut reader = principal.open(principal.connect("reader")).await;
        assert_eq!(reader.subscribe("#", 1).await, 1);
        admin.publish(Message::new("last", "last", 1)).await;
        let received = devices::received(&mut reader, "last").await.into_iter();
        let permitted = retained
            .iter()
            .filter(|it| principal.user.may_receive(&devices::subject_of(it)));
        let topics: BTreeSet<String> = received.map(|message| message.topic).collect();
        assert_eq!(topics, permitted.cloned().collect(), "{}", principal.login);
        reader.disconnect().await;
    }
}

/// The group has a member that may read everything, so no message may be lost.
async fn check_shared(principals: &[Principal<'_>], admin: &mut Client) {
    let mut members = Vec::new();
    for principal in principals {
        let mut member = principal.open(principal.connect("member")).await;
        assert_eq!(member.subscribe("$share/group/+/+/job", 1).await, 1);
        members.push(member);
    }
    let mut missing = BTreeSet::new();
    for root in ROOTS {
        for number in 0..members.len() {
            let payload = format!("{root} {number}");
            admin
                .publish(Message::new(&format!("{root}/job"), &*payload, 1))
                .await;
            missing.insert(payload.into_bytes());
        }
    }
    while !missing.is_empty() {
        let next = members
            .iter_mut()
            .map(|member| Box::pin(member.next_that(|it| matches!(it, Packet::Publish(_)))));
        let (Some(Packet::Publish(message)), number, _) = select_all(next).await else {
            panic!("a member was closed");
        };
        assert!(
            principals[number]
                .user
                .may_receive(&devices::subject_of(&message.topic))
        );
        assert!(missing.remove(&message.payload), "{message:?} came twice");
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_leafnodes_reply_subject_instructs_no_other_server() {
    let servers = Servers::start_linked(
        "A { jetstream: on, mappings { 'orders.*.*': 'secret.{{wildcard(2)}}' }\n\
         users: [{user: admin, password: p}, {user: leaf, password: p, permissions: {publish: {deny: ['secret.>', 'orders.>']}}}] }",
    )
    .await;
    let connect = Connect::new(Version::V5, "device").login("admin", "p");
    let mut device = connect.open(servers.mqtt_ports[0]).await.0;
    let observers = servers.observers("admin").await;
    observers[0]
        .create_stream(json!({"name": "S", "subjects": ["open.>"]}))
        .await;
    fence(&observers).await;
    let leaf = servers.leaf(0, "leaf", json!({})).await;
    leaf.publish("open.a", "$JS.ACK.S.C.1.2.3.4.5\x01secret.x", "", "x")
        .await;
    leaf.publish("open.b", "$MQTT.state", "", "x").await;
    leaf.publish("orders..x", "", "", "x").await;
    leaf.publish("open.last", "answer", "", "x").await;
    for observer in &observers {
        observer
            .message("the last acknowledgement", |it| it.subject == "answer")
            .await;
    }
    fence(&observers).await;
    for message in observers.iter().flat_map(e2e::raw::Client::messages) {
        assert!(!message.subject.starts_with(b"secret"), "{message:?}");
    }
    assert_eq!(device.subscribe("a", 1).await, 1);
    for server in 0..SERVERS {
        assert!(
            !servers
                .broker(server)
                .log()
                .contains("MQTT session store failed")
        );
    }
}
