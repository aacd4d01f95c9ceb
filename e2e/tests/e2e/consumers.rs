//! The life cycle of consumers as clients see it: standalone, and through a server that does not lead.

use async_nats::{Client, ConnectOptions, Message, RequestErrorKind, Subscriber};
use e2e::{Broker, Cluster, DEADLINE, Setup, until};
use futures::StreamExt;
use futures::future::join_all;
use serde_json::{Value, json};

const BACKLOG: u64 = 10;
/// Long enough for a subscription to reach the leader.
const INTEREST_SPREADS_NS: u64 = 1_000_000_000;
const MAX_CONSUMERS: usize = 30;

/// OWNER has JetStream. GUEST imports its account info and its pull requests, NARROW only its
/// consumer info, PLAIN nothing.
fn accounts(guest_imports_info: bool) -> String {
    let import = |call| format!(r#"{{service: {{account: OWNER, subject: "$JS.API.{call}"}}}}"#);
    let user = |name| format!("users: [{{user: {name}, password: p}}]");
    let [info, pulls, consumers] = ["INFO", "CONSUMER.MSG.NEXT.>", "CONSUMER.INFO.>"].map(import);
    let info = if guest_imports_info { &info } else { "" };
    let [owner, guest, narrow, plain] = ["owner", "guest", "narrow", "plain"].map(user);
    format!(
        r#"accounts {{
            OWNER {{ {owner}, jetstream: {{max_consumers: {MAX_CONSUMERS}}}
                     exports: [{{service: "$JS.API.>", response_type: stream}}] }}
            GUEST {{ {guest}, imports: [{pulls}, {info}] }}
            NARROW {{ {narrow}, imports: [{consumers}] }}
            PLAIN {{ {plain} }}
        }}
        no_auth_user: owner
        "#
    )
}

async fn login(broker: &Broker, user: &str) -> Client {
    let options = ConnectOptions::with_user_and_password(user.into(), "p".into());
    let options = options.request_timeout(Some(DEADLINE));
    options
        .connect(broker.setup.url())
        .await
        .expect("the user exists")
}

fn body(message: &Message) -> Value {
    serde_json::from_slice(&message.payload).expect("responses are JSON")
}

async fn api(client: &Client, call: &str, request: Value) -> Value {
    let response = client.request(format!("$JS.API.{call}"), request.to_string().into());
    body(&response.await.expect("the API responds"))
}

async fn next(subscriber: &mut Subscriber) -> Message {
    let next = tokio::time::timeout(DEADLINE, subscriber.next()).await;
    next.expect("a message arrives").expect("it is subscribed")
}

/// One client's view of a stream with a backlog.
struct Stream {
    client: Client,
    name: &'static str,
}

impl Stream {
    /// Creates the stream. Returns the name of its leader, if it is in a cluster.
    async fn fill(&self, replicas: usize) -> Option<String> {
        let context = async_nats::jetstream::new(self.client.clone());
        let stream = e2e::create_stream(&context, &e2e::stream_config(self.name, replicas)).await;
        for _ in 0..BACKLOG {
            let ack = self.client.request(self.name.to_lowercase(), "x".into());
            ack.await.expect("the message is stored");
        }
        stream.cached_info().cluster.clone()?.leader
    }

    async fn call(&self, verb: &str, consumer: &str, request: Value) -> Value {
        api(
            &self.client,
            &format!("CONSUMER.{verb}.{}.{consumer}", self.name),
            request,
        )
        .await
    }

    async fn create(&self, consumer: &str, mut config: Value) -> Value {
        config["durable_name"] = consumer.into();
        self.call(
            "CREATE",
            consumer,
            json!({ "stream_name": self.name, "config": config }),
        )
        .await
    }

    async fn until_info(&self, consumer: &str, pointer: &str, expected: u64) {
        until(
            &format!("{pointer} of {consumer} is {expected}"),
            async || {
                let info = self.call("INFO", consumer, json!({})).await;
                (info.pointer(pointer) == Some(&expected.into()))
                    .then_some(())
                    .ok_or(info)
            },
        )
        .await;
    }

    async fn subscribe(&self, subject: &str) -> Subscriber {
        self.client
            .subscribe(subject.to_owned())
            .await
            .expect("it is connected")
    }

    /// Sends a request whose responses arrive on the returned subscription.
    async fn send(&self, verb: &str, consumer: &str, inbox: String, request: Value) -> Subscriber {
        let subscriber = self.subscribe(&inbox).await;
        let subject = format!("$JS.API.CONSUMER.{verb}.{}.{consumer}", self.name);
        let sent = self
            .client
            .publish_with_reply(subject, inbox, request.to_string().into());
        sent.await.expect("it is connected");
        subscriber
    }

    async fn pull(&self, consumer: &str, request: Value) -> Subscriber {
        self.send("MSG.NEXT", consumer, self.client.new_inbox(), request)
            .await
    }
}

async fn the_response_precedes_the_backlog(stream: &Stream) {
    for round in 0..10 {
        let (name, inbox) = (format!("watch{round}"), stream.client.new_inbox());
        let config = json!({ "durable_name": name, "deliver_subject": inbox });
        let request = json!({ "stream_name": stream.name, "config": config });
        let mut subscriber = stream.send("CREATE", &name, inbox.clone(), request).await;
        let first = next(&mut subscriber).await;
        assert_eq!(first.subject.as_str(), inbox);
        assert_eq!(body(&first)["num_pending"], BACKLOG);
        assert_eq!(body(&first)["delivered"]["consumer_seq"], 0);
        assert_eq!(next(&mut subscriber).await.payload, "x");
    }
}

async fn racing_creates_are_validated_in_turn(stream: &Stream) {
    let cases = [
        ("bound", "", true, Some(10013)),
        ("strict", "create", true, Some(10148)),
        ("unbound", "", false, None),
    ];
    for (name, action, subscribes, refusal) in cases {
        let inboxes = [(); 4].map(|()| stream.client.new_inbox());
        let subscribed = inboxes.iter().filter(|_| subscribes);
        let _subscribers = join_all(subscribed.map(|inbox| stream.subscribe(inbox))).await;
        let creates = inboxes.iter().map(|inbox| {
            let config = json!({ "durable_name": name, "deliver_subject": inbox });
            stream.call(
                "CREATE",
                name,
                json!({ "stream_name": stream.name, "config": config, "action": action }),
            )
        });
        let responses = join_all(creates).await;
        let mut codes: Vec<_> = responses
            .iter()
            .map(|it| it["error"]["err_code"].as_u64())
            .collect();
        codes.sort_unstable();
        assert_eq!(codes, [None, refusal, refusal, refusal], "{name}");
    }
}

async fn racing_creates_respect_the_account_limit(stream: &Stream) {
    join_all((0..MAX_CONSUMERS).map(async |n| stream.create(&format!("many{n}"), json!({})).await))
        .await;
    let names = api(
        &stream.client,
        &format!("CONSUMER.NAMES.{}", stream.name),
        json!({}),
    )
    .await;
    assert_eq!(names["total"], MAX_CONSUMERS);
}

async fn abandoned_pulls_do_not_count(stream: &Stream, puller: &Stream, name: &str) {
    let config = json!({ "ack_policy": "explicit", "priority_policy": "pinned_client", "priority_groups": ["g"] });
    stream.create(name, config).await;
    let group = || json!({ "group": "g" });
    next(&mut puller.pull(name, group()).await).await;

    let abandoned = puller.pull(name, group()).await;
    stream.until_info(name, "/num_waiting", 1).await;
    drop(abandoned);
    stream.until_info(name, "/num_waiting", 0).await;

    let mut abandoned = puller.pull(name, group()).await;
    stream.until_info(name, "/num_waiting", 1).await;
    let mut standby = puller.pull(name, group()).await;
    stream.until_info(name, "/num_waiting", 2).await;
    abandoned.unsubscribe().await.expect("it is connected");
    // Once this is answered, the server has seen the unsubscribe.
    api(&puller.client, "INFO", json!({})).await;
    stream.call("UNPIN", name, group()).await;
    assert_eq!(next(&mut standby).await.payload, "x");
}

async fn a_push_consumer_expires_when_its_subscriber_leaves(stream: &Stream) {
    let inbox = stream.client.new_inbox();
    let mut subscriber = stream.subscribe(&inbox).await;
    let advisory = format!("$JS.EVENT.ADVISORY.CONSUMER.DELETED.{}.brief", stream.name);
    let mut deleted = stream.subscribe(&advisory).await;
    stream
        .create(
            "brief",
            json!({ "deliver_subject": inbox, "inactive_threshold": INTEREST_SPREADS_NS }),
        )
        .await;
    next(&mut subscriber).await;
    stream.until_info("brief", "/num_pending", 0).await;
    drop(subscriber);
    assert_eq!(body(&next(&mut deleted).await)["consumer"], "brief");
}

async fn only_imported_calls_have_responders(broker: &Broker, name: &'static str) {
    let guest = login(broker, "guest").await;
    assert_eq!(
        api(&guest, "INFO", json!({})).await["limits"]["max_consumers"],
        MAX_CONSUMERS
    );
    let other = guest.request("$JS.API.STREAM.NAMES", "".into()).await;
    assert_eq!(
        other.err().map(|error| error.kind()),
        Some(RequestErrorKind::NoResponders)
    );

    let narrow = Stream {
        client: login(broker, "narrow").await,
        name,
    };
    assert_eq!(
        narrow.call("INFO", "bound", json!({})).await["name"],
        "bound"
    );
    for client in [narrow.client, login(broker, "plain").await] {
        assert_eq!(
            api(&client, "STREAM.NAMES", json!({})).await["error"]["err_code"],
            10039
        );
    }
}

async fn check_all(broker: &Broker, name: &'static str) {
    let stream = Stream {
        client: login(broker, "owner").await,
        name,
    };
    the_response_precedes_the_backlog(&stream).await;
    racing_creates_are_validated_in_turn(&stream).await;
    abandoned_pulls_do_not_count(&stream, &stream, "pinned").await;
    a_push_consumer_expires_when_its_subscriber_leaves(&stream).await;
    only_imported_calls_have_responders(broker, name).await;
    racing_creates_respect_the_account_limit(&stream).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn on_a_standalone_server() {
    let files = tempfile::tempdir().expect("temporary directories can be made");
    let mut broker = Broker::start(Setup {
        extra: accounts(true),
        ..Setup::alone("one", files.path())
    })
    .await;
    let owner = Stream {
        client: login(&broker, "owner").await,
        name: "S",
    };
    let guest = Stream {
        client: login(&broker, "guest").await,
        name: "S",
    };
    owner.fill(1).await;
    abandoned_pulls_do_not_count(&owner, &guest, "imported").await;
    check_all(&broker, "S").await;

    broker.reconfigure(&accounts(false));
    broker.logs("Reloaded server configuration").await;
    assert_eq!(
        api(&guest.client, "INFO", json!({})).await["error"]["err_code"],
        10039
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn through_a_server_that_does_not_lead() {
    let files = tempfile::tempdir().expect("temporary directories can be made");
    let mut setups = Cluster::setups(3, files.path());
    for setup in &mut setups {
        setup.extra = accounts(true);
    }
    let cluster = Cluster::start_with(setups).await;
    for (name, replicas) in [("R3", 3), ("R1", 1)] {
        let client = login(cluster.broker(0), "owner").await;
        let leader = Stream { client, name }.fill(replicas).await;
        let leader = cluster.number(&leader.expect("the stream has a leader"));
        check_all(cluster.broker((leader + 1) % 3), name).await;
    }
}
