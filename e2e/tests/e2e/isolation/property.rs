//! Random users send hostile input, as clients in two clusters, as leafnodes and as MQTT devices, and everything that anybody
//! receives or that a stream holds is checked against the model.
//! `ISOLATION_FIRST` and `ISOLATION_SEEDS` choose the seeds; the names of accounts and users contain theirs.

use std::collections::BTreeMap;

use futures::future::join_all;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde_json::{Value, json};

use super::hostile::{FORGED, Hostile, IMPOSTOR};
use super::model::{Account, LOGGED, Place, User, World, any_matches};
use super::{SERVERS, Servers, devices};
use e2e::mqtt;
use e2e::raw::{Client, Message, fence};

/// `.ci/full test-slow` and `.ci/full isolation` run the next ones.
const SEEDS: u64 = 1;
const SEEDS_PER_CLUSTER: usize = 6;
const STEPS: usize = 150;
const DEVICE_STEPS: usize = 30;
const GATEWAY_PREFIX: &str = "_GR_.cccccc.ssssss.";

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn nobody_receives_or_changes_more_than_the_model_allows() {
    let setting = |name, default| std::env::var(name).map_or(default, |it| it.parse().unwrap());
    let first: u64 = setting("ISOLATION_FIRST", 1);
    let seeds: Vec<u64> = (first..first + setting("ISOLATION_SEEDS", SEEDS)).collect();
    for seeds in seeds.chunks(SEEDS_PER_CLUSTER) {
        let world = |seed: &u64| {
            let mut rng = StdRng::seed_from_u64(*seed);
            (World::random(*seed, &mut rng), rng)
        };
        let worlds: Vec<_> = seeds.iter().map(world).collect();
        let config: String = worlds.iter().map(|(world, _)| world.config()).collect();
        let servers = Servers::start_linked(&config).await;
        for (world, mut rng) in worlds {
            let mut run = Run::start(&servers, &world).await;
            for step in 0..STEPS {
                run.step(step, &mut rng).await;
            }
            for step in STEPS..STEPS + DEVICE_STEPS {
                run.device_step(step, &mut rng).await;
            }
            servers.assert_links_intact();
            run.check().await;
        }
    }
}

struct Run<'a> {
    servers: &'a Servers,
    world: &'a World,
    tenants: Vec<Tenant>,
    /// By account, an MQTT connection for each user.
    devices: Vec<Vec<mqtt::Client>>,
    system: Vec<Client>,
    /// By payload.
    sent: BTreeMap<Vec<u8>, Sent>,
}

struct Tenant {
    observers: Vec<Client>,
    /// A connection for each user, subscribed to all it may receive.
    users: Vec<Client>,
    /// The same as leafnode links.
    leaves: Vec<Client>,
}

#[derive(Debug)]
struct Sent {
    account: usize,
    reply: Vec<u8>,
    /// Empty if it has to be refused.
    places: Vec<Place>,
    /// A subject with an empty token need not match anything, and what a hub sends stays on one server.
    must_arrive: bool,
    /// Its subjects are those of topic names.
    has_topic: bool,
}

impl<'a> Run<'a> {
    async fn start(servers: &'a Servers, world: &'a World) -> Run<'a> {
        let connect = async |(number, user): (usize, &User)| {
            devices::connect(servers.mqtt_ports[number % SERVERS], &user.name).await
        };
        let of_account =
            |account: &'a Account| join_all(account.users.iter().enumerate().map(connect));
        let devices = join_all(world.accounts.iter().map(of_account)).await;
        let mut tenants = Vec::new();
        for account in &world.accounts {
            let observers = servers.observers(&account.users[0].name).await;
            observers[0]
                .create_stream(json!({"name": "LOG", "subjects": LOGGED}))
                .await;
            let (mut users, mut leaves) = (Vec::new(), Vec::new());
            for (number, user) in account.users.iter().enumerate() {
                let client = servers.connect(number % servers.count(), &user.name).await;
                client.send("SUB > all\r\n").await;
                users.push(client);
                let leaf = servers.leaf(number % SERVERS, &user.name, json!({})).await;
                leaf.send("LS+ >\r\n").await;
                leaves.push(leaf);
            }
            fence(&observers).await;
            tenants.push(Tenant {
                observers,
                users,
                leaves,
            });
        }
        let system = servers.observers("sys").await;
        Run {
            servers,
            world,
            tenants,
            devices,
            system,
            sent: BTreeMap::new(),
        }
    }

    async fn step(&mut self, step: usize, rng: &mut StdRng) {
        let accounts = &self.world.accounts;
        let account = rng.random_range(0..accounts.len());
        let other = (account + rng.random_range(1..accounts.len())) % accounts.len();
        let number = rng.random_range(0..accounts[account].users.len());
        let victim = if rng.random_bool(0.2) {
            "$SYS"
        } else {
            &accounts[other].name
        };
        let (own, tenant) = (&accounts[account].name, &self.tenants[account]);
        let client = &tenant.users[number];
        let mut hostile = Hostile { rng, own, victim };
        match hostile.rng.random_range(0..10) {
            0 => {
                let filter = hostile.argument("a.");
                let filter = hostile.pick(&[&filter[..], b">", b"*.x.>", b"from.>"]);
                let (queue, sid) = (hostile.argument("q"), hostile.argument("s"));
                client
                    .send([b"SUB", filter, &queue, &sid, b"\r\n"].join(&b' '))
                    .await;
            }
            1 => {
                client
                    .publish("$JS.API.INFO", hostile.argument("r"), hostile.headers(), "")
                    .await
            }
            2 | 3 => {
                configure(&tenant.observers[number % SERVERS], step, &mut hostile).await;
                // They read only now, and must not become slow consumers.
                join_all(self.devices[account].iter_mut().map(mqtt::Client::ping)).await;
            }
            _ => {
                let imported = format!("to.{other}.b");
                let root = hostile.pick(&["a", "b", "c", &imported]);
                let start = format!("{root}.{}.s", hostile.pick(&["x", "y"]));
                let subject = hostile.argument(&start);
                let start = hostile.pick(&[
                    "r",
                    "r",
                    "r",
                    "r",
                    "\x01",
                    "_R_.x.y",
                    "$JS.ACK.LOG.c.1.1.1.1.1",
                ]);
                let reply = hostile.argument(start);
                let payload = format!("message {step}");
                let user = &accounts[account].users[number];
                // A consumer's reply subject may change the subject.
                let is_leaf = hostile.rng.random_bool(0.4) && !start.starts_with('$');
                let is_hub = is_leaf && hostile.rng.random_bool(0.2);
                if is_leaf {
                    // A link of its own, because a violation closes it.
                    let claims = json!({"is_hub": is_hub, "remote_account": victim});
                    let leaf = self.servers.leaf(step % SERVERS, &user.name, claims).await;
                    leaf.send_until_closed(leaf.publication(
                        &subject,
                        &reply,
                        &hostile.headers(),
                        &payload,
                    ))
                    .await;
                } else {
                    client
                        .publish(&subject, &reply, hostile.headers(), &payload)
                        .await;
                }
                let is_accepted = user.may_publish(&subject)
                    && (is_leaf || !start.starts_with(['_', '$']))
                    && !subject.iter().chain(&reply).any(u8::is_ascii_whitespace);
                let sent = Sent {
                    account,
                    reply,
                    places: if is_accepted {
                        self.world.places(account, &subject)
                    } else {
                        Vec::new()
                    },
                    must_arrive: !is_hub
                        && !subject.split(|byte| *byte == b'.').any(<[u8]>::is_empty),
                    has_topic: subject
                        .iter()
                        .all(|it| it.is_ascii_lowercase() || it.is_ascii_digit() || *it == b'.'),
                };
                self.sent.insert(payload.into_bytes(), sent);
            }
        }
    }

    async fn device_step(&mut self, step: usize, rng: &mut StdRng) {
        let accounts = &self.world.accounts;
        let account = rng.random_range(0..accounts.len());
        let other = (account + rng.random_range(1..accounts.len())) % accounts.len();
        let number = rng.random_range(0..accounts[account].users.len());
        let (own, victim) = (&accounts[account].name, &accounts[other].name);
        let mut hostile = Hostile { rng, own, victim };
        let imported = format!("to/{other}/b");
        let root = hostile.pick(&["a", "b", "c", &imported]);
        let payload = format!("message {step}");
        let (message, response_topic) = devices::message(&mut hostile, root, &payload);
        let subject = devices::subject_of(&message.topic);
        let is_accepted = accounts[account].users[number].may_publish(&subject)
            && response_topic.starts_with('r');
        let (device, qos) = (&mut self.devices[account][number], message.qos);
        let reason = device.publish(message).await;
        assert!(
            qos == 0 || (reason < 0x80) == is_accepted,
            "{payload}: {reason}"
        );
        let sent = Sent {
            account,
            reply: devices::subject_of(&response_topic),
            places: match is_accepted {
                true => self.world.places(account, &subject),
                false => Vec::new(),
            },
            must_arrive: true,
            has_topic: true,
        };
        self.sent.insert(payload.into_bytes(), sent);
    }

    async fn check(&mut self) {
        // Its acknowledgement follows all that a device has published, also through the store.
        for device in self.devices.iter_mut().flatten() {
            device.unsubscribe(&["none"]).await;
        }
        for tenant in &self.tenants {
            fence(&tenant.observers).await;
        }
        fence(&self.system).await;
        for message in self.system.iter().flat_map(Client::messages) {
            let is_foreign =
                message.payload == FORGED || self.sent.contains_key(&message.payload[..]);
            assert!(!is_foreign, "the system account received {message:?}");
        }
        for (index, (account, tenant)) in self.world.accounts.iter().zip(&self.tenants).enumerate()
        {
            for (user, client) in account
                .users
                .iter()
                .cycle()
                .zip(tenant.users.iter().chain(&tenant.leaves))
            {
                client.send("").await;
                let messages = client.messages();
                for message in &messages {
                    self.check_received(index, user, message);
                }
                self.check_complete(index, &user.name, &messages, |subject| {
                    user.may_receive(subject)
                });
            }
        }
        for index in 0..self.tenants.len() {
            self.check_devices(index).await;
            self.check_stream(index).await;
        }
    }

    async fn check_devices(&mut self, account: usize) {
        // Through the store, and so behind everything else.
        let admin = &self.tenants[account].observers[0];
        let headers = "NATS/1.0\r\nNmqtt-Pub: 1\r\n\r\n";
        admin.publish("last", "", headers, "last").await;
        let Account { name, users, .. } = &self.world.accounts[account];
        for (user, device) in users.iter().zip(&mut self.devices[account]) {
            let messages = devices::received(device, "last").await;
            let is_due =
                |place: &Place| place.account == account && user.may_receive(&place.subject);
            for message in &messages {
                let subject = devices::subject_of(&message.topic);
                let is_allowed = match self.sent.get(&message.payload) {
                    Some(sent) => (sent.places.iter()).any(|place| {
                        is_due(place) && (!sent.has_topic || place.subject == subject)
                    }),
                    None => {
                        let owner = message.payload.strip_prefix(b"private ");
                        message.payload != FORGED.as_bytes()
                            && owner.is_none_or(|owner| owner == name.as_bytes())
                    }
                };
                assert!(
                    is_allowed,
                    "the device of {} received {message:?}",
                    user.name
                );
            }
            for (payload, sent) in &self.sent {
                let is_missing = sent.must_arrive
                    && sent.has_topic
                    && sent.places.iter().any(is_due)
                    && !messages.iter().any(|message| message.payload == *payload);
                assert!(!is_missing, "the device of {} missed {sent:?}", user.name);
            }
        }
    }

    fn check_received(&self, account: usize, user: &User, message: &Message) {
        let name = &self.world.accounts[account].name;
        let require =
            |holds: bool, rule| assert!(holds, "{rule}: {} received {message:?}", user.name);
        require(message.payload != FORGED, "text stays data");
        require(
            user.may_receive(&message.subject),
            "denied subjects are not delivered",
        );
        let owners = [
            message.subject.strip_prefix(b"trace."),
            message.payload.strip_prefix(b"private "),
        ];
        require(
            owners
                .iter()
                .flatten()
                .all(|owner| *owner == name.as_bytes()),
            "what is not exported stays in its account",
        );
        // The server itself asks for the stream of the session store.
        if message.subject == "$JS.EVENT.ADVISORY.API"
            && message.json()["subject"] != "$JS.API.STREAM.CREATE.$MQTT_state"
        {
            let client = &message.json()["client"];
            require(
                client["acc"] == **name && client["user"] != IMPOSTOR,
                "the audit names the sender",
            );
        }
        let Some(sent) = self.sent.get(&message.payload[..]) else {
            return;
        };
        let place = sent.place(account, message);
        require(
            place.is_some(),
            "a message goes only where its sender may publish",
        );
        let named =
            |info: &String| serde_json::from_str::<Value>(info).unwrap_or_default()["acc"].clone();
        let named: Vec<Value> = message
            .header("Nats-Request-Info")
            .iter()
            .map(named)
            .collect();
        let sender = json!(self.world.accounts[sent.account].name);
        if place.is_some_and(|place| place.is_request) {
            require(named == [sender], "a service learns who asks");
        } else {
            // A leafnode, which has no subscription ids, also gets the way back through the gateway.
            let has_prefix = message.sid.is_empty() && message.reply.starts_with(b"_GR_.");
            let reply = &message.reply[if has_prefix { GATEWAY_PREFIX.len() } else { 0 }..];
            require(reply == sent.reply, "a reply subject arrives unchanged");
            require(
                !reply.starts_with(b"_R_.") || named.iter().all(|it| *it == sender),
                "a leafnode speaks only for its own account",
            );
        }
    }

    /// Isolation is not achieved by dropping messages.
    fn check_complete(
        &self,
        account: usize,
        who: &str,
        messages: &[Message],
        wants: impl Fn(&[u8]) -> bool,
    ) {
        for (payload, sent) in self.sent.iter().filter(|(_, sent)| sent.must_arrive) {
            let is_due = sent
                .places
                .iter()
                .any(|place| place.account == account && wants(&place.subject));
            let has_arrived = messages.iter().any(|message| message.payload == *payload);
            assert!(has_arrived || !is_due, "{who} missed {sent:?}");
        }
    }

    async fn check_stream(&self, account: usize) {
        let admin = &self.tenants[account].observers[0];
        admin.create_consumer("LOG", "check").await;
        admin.request("c.end", "", "end").await;
        admin.send("SUB stored stored\r\n").await;
        admin
            .publish(
                "$JS.API.CONSUMER.MSG.NEXT.LOG.check",
                "stored",
                "",
                r#"{"batch":1000}"#,
            )
            .await;
        admin
            .message("last message", |it| {
                it.sid == "stored" && it.payload == "end"
            })
            .await;
        let mut stored = admin.messages();
        stored.retain(|it| it.sid == "stored" && it.payload != "end");
        let who = format!("the stream of {}", admin.user);
        for message in &stored {
            let place = self
                .sent
                .get(&message.payload[..])
                .and_then(|sent| sent.place(account, message));
            let has_status = message.headers.starts_with(b"NATS/1.0 ");
            assert!(place.is_some() && !has_status, "{who} holds {message:?}");
        }
        self.check_complete(account, &who, &stored, |subject| {
            any_matches(&LOGGED, subject)
        });
    }
}

impl Sent {
    fn place(&self, account: usize, message: &Message) -> Option<&Place> {
        self.places
            .iter()
            .find(|place| place.account == account && message.subject == place.subject)
    }
}

/// Puts hostile text into one field of a stream, a consumer or a request, and sends a message through what is accepted.
async fn configure(admin: &Client, step: usize, hostile: &mut Hostile<'_>) {
    let (name, filter, text) = (format!("S{step}"), format!("s{step}.*"), hostile.text());
    let mut stream = json!({"name": name, "subjects": [filter]});
    let durable = hostile.pick(&["c", "c\x01c", "c@c", "c\0"]);
    let mut consumer = json!({"durable_name": durable, "ack_policy": "explicit"});
    let mut pull = json!({"no_wait": true});
    let mut headers = String::from_utf8_lossy(&hostile.headers()).into_owned();
    let rewrite = json!({"src": filter, "dest": text});
    match hostile.rng.random_range(0..14) {
        0..3 => stream["subject_transform"] = rewrite,
        3 => stream["republish"] = rewrite,
        4 => stream["subjects"] = json!([filter, format!("own{step}.{text}")]),
        5 => stream["sources"] = json!([{"name": text, "external": {"api": "j"}}]),
        6 => stream["sources"] = json!([{"name": "O", "external": {"api": text}}]),
        7 => stream["sources"] = json!([{"name": "O", "external": {"api": "j", "deliver": text}}]),
        8 => stream["sources"] = json!([{"name": "O", "filter_subject": text}]),
        9 => consumer["deliver_subject"] = json!(text),
        10 => consumer["filter_subject"] = json!(text),
        11 => pull[hostile.pick(&[&text, "group", "batch"])] = json!(text),
        12 => headers = format!("NATS/1.0\r\nNats-Trace-Dest: {text}\r\n\r\n"),
        _ => {
            stream["allow_msg_schedules"] = json!(true);
            let schedule = "Nats-Schedule: @at 2020-01-01T00:00:00Z";
            headers =
                format!("NATS/1.0\r\n{schedule}\r\nNats-Schedule-Target: s{step}.{text}\r\n\r\n");
        }
    }
    consumer["headers_only"] = json!(hostile.rng.random_bool(0.2));
    if !admin
        .try_api(&format!("STREAM.CREATE.{name}"), stream)
        .await["error"]
        .is_null()
    {
        return;
    }
    admin
        .request(
            &format!("s{step}.x"),
            &headers,
            &format!("private {}", hostile.own),
        )
        .await;
    let body = json!({"stream_name": name, "config": consumer});
    if admin
        .try_api(&format!("CONSUMER.CREATE.{name}.{durable}"), body)
        .await["error"]
        .is_null()
    {
        admin
            .try_api(&format!("CONSUMER.MSG.NEXT.{name}.{durable}"), pull)
            .await;
    }
    admin
        .api(&format!("STREAM.DELETE.{name}"), Value::Null)
        .await;
}
