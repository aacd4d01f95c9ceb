//! What the MQTT session store passes on later: retained messages, wills and shared subscriptions, checked against the model.
//! Each user has devices on the cluster, and behind a leafnode link that has the user's permissions. Clients of all accounts
//! watch and publish in both clusters.

use std::collections::BTreeSet;

use e2e::mqtt::{Client, Connect, Message, Packet, Version};
use e2e::raw::{self, fence};
use e2e::{Broker, Setup, free_port, until};
use futures::future::select_all;
use rand::{SeedableRng, rngs::StdRng};
use serde_json::json;
use tempfile::TempDir;

use super::model::{User, World};
use super::{SERVERS, Servers, devices};

const ROOTS: [&str; 8] = [
    "a/x", "a/y", "b/x", "b/y", "c/x", "d/x", "to/1/b/y", "to/2/b/y",
];
/// Makes a client's message one of QoS 1.
const STORED: &str = "NATS/1.0\r\nNmqtt-Pub: 1\r\n\r\n";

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
        connect.open(self.port).await.0
    }

    /// Waits until its leafnode is linked.
    async fn wait_for_store(&self) {
        let mut device = until("the session store is reachable", async || {
            match self.connect("probe").try_open(self.port).await {
                Some((client, answer)) if answer.reason == 0 => Ok(client),
                other => Err(other.map(|(_, answer)| answer.reason)),
            }
        })
        .await;
        device.ping().await;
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
    let mut rng = StdRng::seed_from_u64(seed);
    let mut worlds = std::iter::repeat_with(|| World::random(seed, &mut rng));
    let world = worlds.find(has_all_imports).unwrap();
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
            let principal = Principal { user, login, port };
            principal.wait_for_store().await;
            principals.push(principal);
        }
    }
    let mut observers = Vec::new();
    for account in &world.accounts {
        observers.push(servers.observers(&account.users[0].name).await);
    }
    let mut admin = principals[0].open(principals[0].connect("admin")).await;
    let accepted = check_retained(&principals, &mut admin).await;
    check_observers(&world, &observers, &accepted).await;
    for account in &world.accounts[1..] {
        check_nothing_retained(&servers, &account.users[0]).await;
    }
    check_shared(&world, &principals, &mut admin, &observers).await;
}

/// Whether the first account exports and imports a stream, and imports a service.
fn has_all_imports(world: &World) -> bool {
    let crosses = |account, subject: &[u8], to: usize| {
        let places = world.places(account, subject);
        places.iter().any(|place| place.account == to)
    };
    crosses(0, b"a.x.s", 1) && crosses(1, b"a.x.s", 0) && crosses(0, b"to.1.b.y.s", 1)
}

/// Messages and wills reach exactly the accounts that the model names, behind routes and the gateway.
async fn check_observers(
    world: &World,
    observers: &[Vec<raw::Client>],
    accepted: &BTreeSet<String>,
) {
    for (account, observers) in observers.iter().enumerate() {
        let places = accepted
            .iter()
            .flat_map(|topic| world.places(0, &devices::subject_of(topic)));
        let expected: BTreeSet<Vec<u8>> = places
            .filter(|place| place.account == account)
            .map(|place| place.subject)
            .collect();
        for observer in observers {
            for subject in &expected {
                observer
                    .message("a device's message", |it| it.subject == subject[..])
                    .await;
            }
        }
        fence(observers).await;
        for observer in observers {
            let messages = observer
                .messages()
                .into_iter()
                .filter(|it| it.payload == "x");
            let subjects: BTreeSet<Vec<u8>> = messages.map(|it| it.subject.to_vec()).collect();
            assert_eq!(subjects, expected, "{}", observer.user);
        }
    }
}

/// A message that crosses an import is not retained there.
async fn check_nothing_retained(servers: &Servers, user: &User) {
    let connect = Connect::new(Version::V311, "reader").login(&user.name, "p");
    let mut reader = connect.open(servers.mqtt_ports[0]).await.0;
    assert_eq!(reader.subscribe("#", 1).await, 1);
    reader.publish(Message::new("last", "last", 1)).await;
    assert!(devices::received(&mut reader, "last").await.is_empty());
}

/// Returns the topics that were accepted.
async fn check_retained(principals: &[Principal<'_>], admin: &mut Client) -> BTreeSet<String> {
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
    retained
}

/// The group has a member that may read everything, so no message may be lost.
async fn check_shared(
    world: &World,
    principals: &[Principal<'_>],
    admin: &mut Client,
    observers: &[Vec<raw::Client>],
) {
    let mut members = Vec::new();
    for principal in principals {
        let mut member = principal.open(principal.connect("member")).await;
        assert_eq!(member.subscribe("$share/group/#", 1).await, 1);
        members.push(member);
    }
    let mut missing = BTreeSet::new();
    // From behind the gateway, in the group's own account and through an import.
    for (account, observers) in observers.iter().enumerate().take(2) {
        fence(observers).await;
        assert!(
            world
                .places(account, b"a.x.job")
                .iter()
                .any(|it| it.account == 0)
        );
        for number in 0..members.len() {
            let payload = format!("job {account} {number}");
            observers[SERVERS]
                .publish("a.x.job", "", STORED, &payload)
                .await;
            missing.insert(payload.into_bytes());
        }
    }
    for root in ROOTS {
        for number in 0..members.len() {
            let payload = format!("job {root} {number}");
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
        let is_job = message.payload.starts_with(b"job");
        assert!(
            !is_job || missing.remove(&message.payload),
            "{message:?} came twice"
        );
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
