//! Floods on links of 20 Mbit/s. See `docs/reference/limits.md#full-links`.
//!
//! A delay is measured in the bytes that the path carries meanwhile, so that a busy machine does not add to it.

use e2e::{Broker, Connection, Setup, SlowPath, free_port, until};
use tempfile::TempDir;

const BYTES_PER_SECOND: u64 = 2_500_000;
const MESSAGE_BYTES: usize = 100_000;
/// Together they exceed a compressed block, so that the flood does not compress.
const DISTINCT_PAYLOADS: usize = 8;
const ACCOUNTS: &str = "accounts {
    A { users: [{user: a, password: p}], imports: [{stream: {account: C, subject: feed}}] }
    B { users: [{user: b, password: p}] }
    C { users: [{user: c, password: p}], exports: [{stream: feed}] }
}";

#[derive(Clone, Copy, Debug)]
enum Kind {
    Route,
    CompressedRoute,
    Gateway,
    /// The first broker is the hub.
    Leafnode,
    WebSocketLeafnode,
}

struct Pair {
    brokers: [Broker; 2],
    paths: [SlowPath; 2],
    _files: TempDir,
}

impl Kind {
    /// The configuration of broker `own`, which listens on `port`. Each broker is reached through its path.
    fn config(self, own: usize, port: u16, paths: &[SlowPath; 2]) -> String {
        let other = 1 - own;
        let target = format!("127.0.0.1:{}", paths[other].port);
        let listen = format!("listen: '127.0.0.1:{port}'");
        let advertise = format!("advertise: '127.0.0.1:{}'", paths[own].port);
        let route = |compression: &str| {
            format!(
                "cluster {{ name: c, {listen}, {advertise}, pool_size: 1, compression: {compression}, routes: ['nats://{target}'] }}"
            )
        };
        let remotes = |scheme: &str| {
            format!(
                "leafnodes {{ remotes: [{{url: '{scheme}://a:p@{target}', account: A}}, {{url: '{scheme}://b:p@{target}', account: B}}] }}"
            )
        };
        match (self, own) {
            (Kind::Route, _) => route("off"),
            (Kind::CompressedRoute, _) => route("s2_fast"),
            (Kind::Gateway, _) => format!(
                "gateway {{ name: g{own}, {listen}, {advertise}, gateways: [{{name: g{other}, url: 'nats://{target}'}}] }}"
            ),
            (Kind::Leafnode, 0) => format!("leafnodes {{ {listen}, no_advertise: true }}"),
            (Kind::Leafnode, _) => remotes("nats"),
            (Kind::WebSocketLeafnode, 0) => format!(
                "leafnodes {{ listen: '127.0.0.1:{}', no_advertise: true }}\nwebsocket {{ {listen}, no_tls: true }}",
                free_port()
            ),
            (Kind::WebSocketLeafnode, _) => remotes("ws"),
        }
    }
}

impl Pair {
    async fn start(kind: Kind, options: &str) -> Pair {
        let files = TempDir::new().unwrap();
        let ports = [free_port(), free_port()];
        let paths = ports.map(|port| SlowPath::to(port, BYTES_PER_SECOND));
        let start = |own: usize| {
            let mut setup = Setup::alone(&format!("broker{own}"), files.path());
            let link = kind.config(own, ports[own], &paths);
            setup.extra = format!("jetstream: false\n{ACCOUNTS}\n{link}\n{options}\n");
            Broker::start(setup)
        };
        Pair {
            brokers: [start(0).await, start(1).await],
            paths,
            _files: files,
        }
    }

    async fn client(&self, broker: usize, user: &str) -> Connection {
        let mut client = Connection::connect(self.brokers[broker].setup.client_port).await;
        let login = format!(
            r#"{{"verbose":false,"headers":true,"no_responders":true,"user":"{user}","pass":"p"}}"#
        );
        client.send(format!("CONNECT {login}\r\n")).await;
        client.flush().await;
        client
    }

    /// A publisher on broker `from`, and a subscriber on the other one, between which messages flow.
    async fn channel(&self, from: usize, user: &str, subject: &str) -> (Connection, Connection) {
        let mut publisher = self.client(from, user).await;
        let mut subscriber = self.client(1 - from, user).await;
        subscriber.send(format!("SUB {subject} 1\r\n")).await;
        publisher.send("SUB status 1\r\n").await;
        let probe = format!("PUB {subject} status 0\r\n\r\n");
        until("the interest is known", async || {
            let no_responders = publisher.exchange(&probe).await.unwrap().messages;
            no_responders.is_empty().then_some(()).ok_or("none yet")
        })
        .await;
        subscriber.message().await.unwrap();
        (publisher, subscriber)
    }

    fn carried_bytes(&self) -> u64 {
        self.paths.iter().map(SlowPath::carried_bytes).sum()
    }

    async fn paused_seconds(&self, broker: usize, account: &str) -> f64 {
        let metrics = self.brokers[broker].page("/metrics").await.unwrap();
        let series = format!(r#"weir_account_backpressure_seconds_total{{account="{account}""#);
        let paused = metrics.lines().filter(|line| line.starts_with(&series));
        paused
            .map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap())
            .sum()
    }

    async fn assert_nothing_was_closed(&self) {
        for broker in &self.brokers {
            let closed = &broker.setup.json("/varz").await["slow_consumers"];
            assert_eq!(*closed, 0, "{}", broker.log());
        }
    }
}

/// Returns when the broker has read all messages.
async fn flood(publisher: &mut Connection, count: usize) {
    let mut payloads = vec![0u8; DISTINCT_PAYLOADS * MESSAGE_BYTES];
    rand::fill(&mut payloads[..]);
    for (number, payload) in (0..count).zip(payloads.chunks(MESSAGE_BYTES).cycle()) {
        let payload = [&number.to_le_bytes(), payload].concat();
        publisher.publish(b"bulk", &payload).await.unwrap();
    }
    publisher.flush().await;
}

async fn receive_in_order(subscriber: &mut Connection, count: usize) {
    for number in 0..count {
        let message = subscriber.message().await.unwrap();
        assert!(message.payload.starts_with(&number.to_le_bytes()));
    }
}

async fn a_flood_does_not_delay_another_account(kind: Kind) {
    const COUNT: usize = 300;
    const ALARMS: usize = 8;
    for from in 0..2 {
        let pair = Pair::start(kind, "").await;
        let (mut bulk, mut sink) = pair.channel(from, "a", "bulk").await;
        let (mut alarms, mut listener) = pair.channel(from, "b", "alarm").await;
        let measure = async {
            flood(&mut bulk, COUNT).await;
            for _ in 0..ALARMS {
                let before = pair.carried_bytes();
                alarms.publish(b"alarm", b"").await.unwrap();
                listener.message().await.unwrap();
                let delay = pair.carried_bytes() - before;
                assert!(delay < BYTES_PER_SECOND / 2, "from {from}: {delay} bytes");
            }
            assert!(pair.carried_bytes() < (COUNT * MESSAGE_BYTES) as u64);
            pair.paths.iter().for_each(SlowPath::remove_limit);
        };
        tokio::join!(measure, receive_in_order(&mut sink, COUNT));
        pair.assert_nothing_was_closed().await;
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_flood_does_not_delay_another_account_on_a_route() {
    a_flood_does_not_delay_another_account(Kind::Route).await;
    a_flood_does_not_delay_another_account(Kind::CompressedRoute).await;
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_flood_does_not_delay_another_account_on_a_gateway() {
    a_flood_does_not_delay_another_account(Kind::Gateway).await;
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_flood_does_not_delay_another_account_of_a_leafnode() {
    a_flood_does_not_delay_another_account(Kind::Leafnode).await;
}

/// Sends a burst that exceeds `max_pending` while a bystander of the same account sends too. Returns the time for which the
/// publishers were paused.
async fn burst_crosses(kind: Kind, from: usize, count: usize) -> f64 {
    const ALARMS: usize = 5;
    let pair = Pair::start(kind, "max_pending: 2MB").await;
    let (mut bulk, mut sink) = pair.channel(from, "a", "bulk").await;
    let (mut alarms, mut listener) = pair.channel(from, "a", "alarm").await;
    let bystander = async {
        for _ in 0..ALARMS {
            alarms.publish(b"alarm", b"").await.unwrap();
            listener.message().await.unwrap();
        }
    };
    tokio::join!(
        flood(&mut bulk, count),
        receive_in_order(&mut sink, count),
        bystander
    );
    pair.assert_nothing_was_closed().await;
    pair.paused_seconds(from, "A").await
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_flood_at_a_leafnode_does_not_pause_an_account_that_exports_to_it() {
    const COUNT: usize = 160;
    const UPDATES: usize = 8;
    let pair = Pair::start(Kind::Leafnode, "max_pending: 2MB").await;
    let (mut bulk, mut sink) = pair.channel(1, "a", "bulk").await;
    let (_, mut listener) = pair.channel(1, "a", "feed").await;
    let mut exporter = pair.client(1, "c").await;
    let feed = async {
        for _ in 0..UPDATES {
            exporter.publish(b"feed", b"").await.unwrap();
            listener.message().await.unwrap();
        }
    };
    tokio::join!(
        flood(&mut bulk, COUNT),
        receive_in_order(&mut sink, COUNT),
        feed
    );
    assert!(pair.paused_seconds(1, "A").await > 0.0);
    assert_eq!(pair.paused_seconds(1, "C").await, 0.0);
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_burst_at_a_leafnode_pauses_its_publisher_and_loses_nothing() {
    for kind in [Kind::Leafnode, Kind::WebSocketLeafnode] {
        assert!(burst_crosses(kind, 1, 160).await > 0.0, "{kind:?}");
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_burst_at_a_hub_reaches_a_slow_leafnode_without_a_pause() {
    for kind in [Kind::Leafnode, Kind::WebSocketLeafnode] {
        assert_eq!(burst_crosses(kind, 0, 60).await, 0.0, "{kind:?}");
    }
}
