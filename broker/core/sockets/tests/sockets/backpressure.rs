//! Full queues pause their publishers, on this server and on others. See `docs/reference/limits.md#backpressure`.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use budget::{Pool, Purpose, Queue, Reason, Share, Ticket};
use sockets::{Delivery, Handler, Publish, ShareKind};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;

use crate::support::{Client, Server, Users, cluster, eventually, options};
use crate::{gateway, pool, sharing};

const KIB: usize = 1024;
const MIB: u64 = 1 << 20;
/// Together far more than the sockets between a publisher and a queue can hold.
const MESSAGES: usize = 4096;
const MESSAGE_BYTES: usize = 16 * KIB;

/// A stream that stores only when the test lets it.
struct SlowStream {
    queue: Arc<Queue>,
    received: AtomicUsize,
}

impl Handler for SlowStream {
    fn deliver(&self, delivery: &Delivery<'_>) {
        self.queue.push(delivery.body.len() as u64);
        self.received.fetch_add(1, Relaxed);
    }

    fn backpressure(&self) -> Option<Ticket> {
        self.queue.ticket()
    }
}

fn share(server: &Server, account: &str) -> Arc<Share> {
    server.hub.router.account(account).share().clone()
}

async fn with_memory(bytes: u64, users: Users) -> Server {
    let mut options = options("NSMALL");
    options.memory = Pool::new(bytes);
    Server::with(options, users).await
}

/// Ends when the server has read all of the messages.
fn publish(mut client: Client<TcpStream>, count: usize, size: usize) -> JoinHandle<()> {
    let message = format!("PUB full.a {size}\r\n{}\r\n", "x".repeat(size));
    tokio::spawn(async move {
        for _ in 0..count {
            client.send(&message).await;
        }
        client.flush().await;
    })
}

async fn subscribe(mut client: Client<TcpStream>) -> Client<TcpStream> {
    client.send("SUB full.* 1\r\n").await;
    client.sync().await;
    client
}

async fn receive(mut client: Client<TcpStream>, count: usize, size: usize) {
    for _ in 0..count {
        let message = client.message().await.expect("it stays connected");
        assert_eq!(message.payload.len(), size);
    }
}

/// A publisher on `near` waits for a stream on `far`, and other messages pass it on the same way.
async fn only_the_publisher_waits(near: &Server, far: &Server) {
    let stream = Arc::new(SlowStream {
        queue: Queue::new(&share(far, "$G"), MIB),
        received: AtomicUsize::new(0),
    });
    let other = far.hear("other", None);
    (far.hub.router).subscribe("$G", "full.*", None, stream.clone());
    near.learns("full.a").await;
    near.learns("other").await;

    let publisher = publish(near.modern().await, MESSAGES, MESSAGE_BYTES);
    // Keeps the stream from stalling, however long the test takes.
    let queue = stream.queue.clone();
    tokio::spawn(async move {
        let mut ticks = tokio::time::interval(std::time::Duration::from_millis(100));
        loop {
            ticks.tick().await;
            queue.pop(0);
        }
    });
    eventually("it is paused", || !share(near, "$G").paused().is_zero()).await;
    let mut bystander = near.modern().await;
    bystander.send("PUB other 0\r\n\r\n").await;
    other.until("other").await;
    assert!(!publisher.is_finished() && stream.received.load(Relaxed) < MESSAGES);

    eventually("everything has arrived", || {
        stream.queue.pop(stream.queue.bytes());
        stream.received.load(Relaxed) == MESSAGES && publisher.is_finished()
    })
    .await;
    publisher.await.unwrap();
    assert_eq!(share(far, "$G").refusals(), []);
}

#[tokio::test]
async fn a_publisher_waits_for_a_queue_on_its_own_server() {
    let server = Server::start().await;
    only_the_publisher_waits(&server, &server).await;
}

#[tokio::test]
async fn a_publisher_waits_for_a_queue_behind_a_route() {
    let far = Server::member("NFAR", &[]).await;
    only_the_publisher_waits(&Server::member("NNEAR", &[&far]).await, &far).await;
}

#[tokio::test]
async fn a_publisher_waits_for_a_queue_behind_a_gateway_and_a_route() {
    let entry = gateway::region("A1", "a", &[], |_| {}).await;
    let far = gateway::region("A2", "a", &[], |_| {}).await;
    let near = gateway::region("B", "b", &[&entry], |_| {}).await;
    gateway::connected(&[&near], 2).await;
    far.join(&[&entry]);
    only_the_publisher_waits(&near, &far).await;
}

#[tokio::test]
async fn a_publisher_on_a_leafnode_waits_for_a_queue_behind_its_hub() {
    let far = Server::member("NFAR", &[]).await;
    let (hub, near) = (
        Server::member("NHUB", &[&far]).await,
        Server::named("EDGE").await,
    );
    near.solicit(&[&hub.accept_leaves(|_| {}).await]);
    only_the_publisher_waits(&near, &far).await;
}

/// Counts the messages that arrive.
#[derive(Default)]
struct Counter(AtomicUsize);

impl Handler for Counter {
    fn deliver(&self, _: &Delivery<'_>) {
        self.0.fetch_add(1, Relaxed);
    }

    fn reads_consumers(&self) -> bool {
        true
    }
}

/// Publishers that together are faster than a link, and send more than its limit.
struct Flood {
    publishers: usize,
    count: usize,
    size: usize,
}

const STEADY: Flood = Flood {
    publishers: 64,
    count: 48,
    size: 128 * KIB,
};
/// The first messages alone exceed the link's limit, so no pause can prevent that.
const SIMULTANEOUS: Flood = Flood {
    publishers: 48,
    count: 1,
    size: 8192 * KIB,
};

impl Flood {
    /// Memory is plentiful, so the publishers of `account` wait for the link, and nothing is lost.
    async fn crosses(&self, near: &Server, account: &str, received: &Counter) {
        let mut clients = Vec::new();
        for _ in 0..self.publishers {
            clients.push(sharing::login(near, &account.to_lowercase()).await);
        }
        let publishers = clients
            .into_iter()
            .map(|it| publish(it, self.count, self.size));
        for publisher in Vec::from_iter(publishers) {
            publisher.await.unwrap();
        }
        let closed = near.hub.totals().slow_consumers;
        assert_eq!((closed.routes, closed.gateways), (0, 0));
        eventually("everything has arrived", || {
            received.0.load(Relaxed) == self.publishers * self.count
        })
        .await;
        assert!(!share(near, account).paused().is_zero());
    }
}

async fn count_on(far: &Server, near: &Server, account: &str, queue: Option<&str>) -> Arc<Counter> {
    let received = Arc::new(Counter::default());
    (far.hub.router).subscribe(account, "full.*", queue, received.clone());
    let router = &near.hub.router;
    eventually("the interest is known", || {
        router.has_interest(&router.account(account), "full.a")
    })
    .await;
    received
}

async fn routed_pair() -> (Server, Server) {
    let member = |id| {
        let mut options = options(id);
        options.cluster = Some(cluster());
        options.limits.configured.max_payload = SIMULTANEOUS.size;
        Server::with(options, sharing::users())
    };
    let (near, far) = (member("NNEAR").await, member("NFAR").await);
    near.join(&[&far]);
    (near, far)
}

async fn gateway_pair() -> (Server, Server) {
    let far = gateway::region("A", "a", &[], |_| {}).await;
    let near = gateway::region("B", "b", &[&far], |_| {}).await;
    gateway::connected(&[&near, &far], 2).await;
    (near, far)
}

#[tokio::test]
async fn simultaneous_large_messages_do_not_overflow_a_route() {
    let (near, far) = routed_pair().await;
    let received = count_on(&far, &near, "A", None).await;
    SIMULTANEOUS.crosses(&near, "A", &received).await;
}

const GET_HEADERS: &str = "NATS/1.0\r\nNats-Stream: S\r\nNats-Sequence: 2\r\nNats-Time-Stamp: 2026-01-01T00:00:00Z\r\n\r\n";

/// Sends replies to direct gets. Both servers run on this thread, so the other one reads nothing meanwhile.
fn send_from_broker(server: &Server, account: &str, count: usize, size: usize) {
    let (router, payload) = (&server.hub.router, vec![0; size]);
    let publish = Publish {
        subject: b"full.a",
        headers: GET_HEADERS.as_bytes(),
        payload: &payload,
        ..Publish::default()
    };
    for _ in 0..count {
        router.publish(&router.account(account), &publish);
    }
}

const TENANTS: [&str; 4] = ["T0", "T1", "T2", "T3"];

/// With the accounts sharing one connection.
async fn linked_pair(is_gateway: bool, memory: Option<u64>) -> (Server, Server) {
    let options = |id| {
        let mut options = options(id);
        options.memory = memory.map_or_else(Pool::unlimited, Pool::new);
        options.cluster = Some(pool::pool(1, &[]));
        options
    };
    if is_gateway {
        let far = gateway::region_with(options("A"), "a", &[], |_| {}).await;
        let near = gateway::region_with(options("B"), "b", &[&far], |_| {}).await;
        gateway::connected(&[&near, &far], 2).await;
        return (near, far);
    }
    let users = Vec::from(TENANTS.map(|name| (name, name, Default::default())));
    let near = Server::with(options("NNEAR"), Users { users }).await;
    let far = Server::with(options("NFAR"), Users::default()).await;
    near.join(&[&far]);
    (near, far)
}

#[tokio::test]
async fn only_the_accounts_that_overload_a_link_lose_messages() {
    // The memory limit, what a burst can be without a loss, and the size of its messages.
    let loads = [
        (None, 255 * MIB, 1000 * KIB),
        (Some(32 * MIB), 20 * MIB, 32 * KIB),
        (Some(32 * MIB), 20 * MIB, 200 * KIB),
    ];
    for (is_gateway, heavy) in [false, true]
        .into_iter()
        .flat_map(|it| [(it, &["A"][..]), (it, &["A", "B", "C"])])
    {
        for (memory, burst, size) in loads {
            let case = format!("gateway {is_gateway}, {heavy:?}, memory {memory:?}, size {size}");
            let (near, far) = linked_pair(is_gateway, memory).await;
            let mut counters = Vec::new();
            for account in [heavy, &["BYSTANDER"]].concat() {
                counters.push(count_on(&far, &near, account, Some("workers")).await);
            }
            let bystander = counters.pop().unwrap();
            let received = || counters.iter().map(|it| it.0.load(Relaxed)).sum::<usize>();

            let count = burst as usize / size;
            send_from_broker(&near, "A", count, size);
            eventually(&case, || received() == count).await;

            let rounds = 5 * count / heavy.len();
            for _ in 0..rounds {
                for account in heavy {
                    send_from_broker(&near, account, 1, size);
                }
                send_from_broker(&near, "BYSTANDER", 1, size / 100);
            }
            let mut dropped = 0;
            for account in heavy {
                let refusals = share(&near, account).refusals();
                let [(Reason::LinkOverload, count)] = refusals[..] else {
                    panic!("{case}: {refusals:?}");
                };
                dropped += count as usize;
            }
            eventually(&case, || {
                bystander.0.load(Relaxed) == rounds
                    && received() + dropped == count + rounds * heavy.len()
            })
            .await;
            let closed = near.hub.totals().slow_consumers;
            assert_eq!((closed.routes, closed.gateways), (0, 0), "{case}");
        }
    }
}

#[tokio::test]
async fn a_flood_spares_its_accounts_other_messages_and_other_links() {
    const SIZE: usize = 100 * KIB;
    let (near, far) = linked_pair(false, Some(64 * MIB)).await;
    let mut options = options("NOTHER");
    options.cluster = Some(pool::pool(1, &[]));
    let other = Server::with(options, Users::default()).await;
    other.join(&[&near]);
    count_on(&far, &near, "A", None).await;
    let elsewhere = count_on(&other, &near, "B", None).await;
    let deliveries = Arc::new(Counter::default());
    (far.hub.router).subscribe("A", "inbox", None, deliveries.clone());
    let (router, account) = (&near.hub.router, near.hub.router.account("A"));
    eventually("the inbox is known", || {
        router.has_interest(&account, "inbox")
    })
    .await;

    send_from_broker(&near, "A", 1000, SIZE);
    let dropped = share(&near, "A").refusals();
    assert!(matches!(dropped[..], [(Reason::LinkOverload, _)]));
    let in_series = GET_HEADERS.replace("Nats-Stream: S", "Nats-Last-Sequence: 1");
    let others = [
        ("$JS.ACK.S.C.1.1.1.1.0", GET_HEADERS),
        ("request", GET_HEADERS),
        ("", &in_series),
        ("", "NATS/1.0\r\nPart: 2\r\n\r\n"),
        ("", ""),
    ];
    for (reply, headers) in others {
        let message = Publish {
            subject: b"inbox",
            reply: reply.as_bytes(),
            headers: headers.as_bytes(),
            payload: &[0; SIZE],
            ..Publish::default()
        };
        router.publish(&account, &message);
    }
    send_from_broker(&near, "B", 60, SIZE);
    assert_eq!(share(&near, "A").refusals(), dropped);
    eventually("both have arrived", || {
        deliveries.0.load(Relaxed) == others.len() && elsewhere.0.load(Relaxed) == 60
    })
    .await;
}

#[tokio::test]
async fn stalled_subscribers_are_closed_before_an_overloaded_link() {
    let (near, far) = linked_pair(false, Some(64 * MIB)).await;
    let received = count_on(&far, &near, "A", None).await;
    let mut stalled = Vec::new();
    for account in TENANTS {
        stalled.push(subscribe(sharing::login(&near, account).await).await);
        while share(&near, account).used(Purpose::Backlogs) < 8 * MIB {
            send_from_broker(&near, account, 1, 100 * KIB);
        }
    }
    send_from_broker(&near, "A", 1000, 100 * KIB);
    let [(Reason::LinkOverload, dropped)] = share(&near, "A").refusals()[..] else {
        panic!("nothing was dropped");
    };
    eventually("the rest has arrived", || {
        received.0.load(Relaxed) + dropped as usize == 1000
    })
    .await;
    let closed = near.hub.totals().slow_consumers;
    assert!(closed.routes == 0 && closed.clients > 0);
}

#[tokio::test]
async fn many_small_floods_close_a_link_only_if_nothing_may_be_dropped() {
    let (near, far) = linked_pair(false, None).await;
    let accounts = Vec::from_iter((0..40).map(|number| format!("T{number}")));
    for account in &accounts {
        count_on(&far, &near, account, None).await;
    }
    let senders = || accounts.iter().cycle().take(1100);
    for account in senders() {
        send_from_broker(&near, account, 1, 1000 * KIB);
    }
    let last = far.hear_in("T0", "last", None);
    let router = &near.hub.router;
    eventually("the route still works", || {
        router.has_interest(&router.account("T0"), "last")
    })
    .await;
    near.say_in("T0", "last");
    last.until("last").await;
    assert_eq!(near.hub.totals().slow_consumers.routes, 0);

    let message = Publish {
        subject: b"full.a",
        payload: &vec![0; 1000 * KIB],
        ..Publish::default()
    };
    for account in senders() {
        router.publish(&router.account(account), &message);
    }
    eventually("the route is closed", || {
        near.hub.totals().slow_consumers.routes == 1
    })
    .await;
}

#[tokio::test]
async fn a_flood_holds_up_neither_the_consumers_nor_the_messages_of_another_account() {
    const COUNT: usize = 2000;
    for is_gateway in [false, true] {
        let (near, far) = linked_pair(is_gateway, None).await;
        let flood = count_on(&far, &near, "A", Some("workers")).await;
        count_on(&far, &near, "B", Some("workers")).await;
        let (sender, mut overtaken) = tokio::sync::mpsc::unbounded_channel();
        let counter = flood.clone();
        let handler = move |_: &Delivery<'_>| sender.send(counter.0.load(Relaxed)).unwrap();
        let router = &near.hub.router;
        (far.hub.router).subscribe("B", "alarm", None, Arc::new(handler));
        eventually("the alarm is known", || {
            router.has_interest(&router.account("B"), "alarm")
        })
        .await;

        send_from_broker(&near, "A", COUNT, 32 * KIB);
        let is_congested = |account| router.account(account).backlog(b"full.a").is_congested;
        assert!(is_congested("A") && !is_congested("B"));
        near.say_in("B", "alarm");
        assert!(overtaken.recv().await.unwrap() < COUNT / 4);
        eventually("the flood has arrived", || flood.0.load(Relaxed) == COUNT).await;
    }
}

#[tokio::test]
async fn interest_keeps_its_place_among_the_messages_of_a_flooding_account() {
    let (near, far) = linked_pair(false, None).await;
    count_on(&far, &near, "A", None).await;
    let (sender, mut had_interest) = tokio::sync::mpsc::unbounded_channel();
    let account = far.hub.router.account("A");
    let handler = move |_: &Delivery<'_>| sender.send(account.has_interest(b"inbox")).unwrap();
    (far.hub.router).subscribe("A", "request", None, Arc::new(handler));
    let router = &near.hub.router;
    eventually("the service is known", || {
        router.has_interest(&router.account("A"), "request")
    })
    .await;

    send_from_broker(&near, "A", 500, 32 * KIB);
    near.say_in("A", "request");
    near.hear_in("A", "inbox", None);
    near.say_in("A", "request");
    assert_eq!(had_interest.recv().await, Some(false));
    assert_eq!(had_interest.recv().await, Some(true));
}

#[tokio::test]
async fn many_publishers_do_not_overflow_a_route() {
    let (near, far) = routed_pair().await;
    let received = count_on(&far, &near, "A", None).await;
    STEADY.crosses(&near, "A", &received).await;
}

#[tokio::test]
async fn many_exporters_do_not_overflow_a_route() {
    let (near, far) = routed_pair().await;
    for server in [&near, &far] {
        let export = sharing::export(ShareKind::Stream, "full.*");
        sharing::share(
            server,
            export,
            sharing::import(ShareKind::Stream, "full.*", None),
        );
    }
    let received = count_on(&far, &near, "A", None).await;
    let router = &near.hub.router;
    eventually("the import is known", || {
        router.has_interest(&router.account("B"), "full.a")
    })
    .await;
    STEADY.crosses(&near, "B", &received).await;
}

#[tokio::test]
async fn many_publishers_to_a_queue_group_do_not_overflow_a_gateway() {
    let (near, far) = gateway_pair().await;
    let received = count_on(&far, &near, "$G", Some("workers")).await;
    STEADY.crosses(&near, "$G", &received).await;
}

#[tokio::test]
async fn many_replies_do_not_overflow_a_gateway() {
    let (near, far) = gateway_pair().await;
    let mut service = near.modern().await;
    service.send("SUB service 1\r\n").await;
    service.sync().await;
    far.learns("service").await;
    let mut requester = far.modern().await;
    // Replies to a new subscription follow their request's prefix.
    let received = count_on(&far, &near, "$G", None).await;
    requester.send("PUB service full.a 0\r\n\r\n").await;
    service.expect("MSG service 1 full.a 0\r\n\r\n").await;
    STEADY.crosses(&near, "$G", &received).await;
}

#[tokio::test]
async fn a_large_broadcast_takes_its_own_size_and_not_that_of_its_audience() {
    const SIZE: usize = 1_000_000;
    let server = with_memory(64 * MIB, Users::default()).await;
    let mut subscribers = Vec::new();
    for _ in 0..20 {
        subscribers.push(subscribe(server.modern().await).await);
    }
    publish(server.modern().await, 10, SIZE).await.unwrap();
    let share = share(&server, "$G");
    assert!(share.paused().is_zero() && share.used(Purpose::Backlogs) < 22 * MIB);
    futures::future::join_all(subscribers.into_iter().map(|it| receive(it, 10, SIZE))).await;
}

#[tokio::test]
async fn subscribers_that_pause_share_the_free_memory_and_miss_nothing() {
    const COUNT: usize = 18_000;
    let server = with_memory(64 * MIB, Users::default()).await;
    let mut subscribers = Vec::new();
    for _ in 0..5 {
        subscribers.push(subscribe(server.modern().await).await);
    }
    publish(server.modern().await, COUNT, KIB).await.unwrap();
    futures::future::join_all(subscribers.into_iter().map(|it| receive(it, COUNT, KIB))).await;
    let share = share(&server, "$G");
    assert!(share.paused().is_zero() && share.refusals().is_empty());
}

#[tokio::test]
async fn a_stalled_stream_releases_its_publisher_behind_a_route() {
    let far = Server::member("NFAR", &[]).await;
    let near = Server::member("NNEAR", &[&far]).await;
    let stream = Arc::new(SlowStream {
        queue: Queue::new(&share(&far, "$G"), MIB),
        received: AtomicUsize::new(0),
    });
    (far.hub.router).subscribe("$G", "full.*", None, stream.clone());
    near.learns("full.a").await;
    publish(near.modern().await, MESSAGES, MESSAGE_BYTES);
    let has_all = || stream.received.load(Relaxed) == MESSAGES;
    eventually("everything has arrived", has_all).await;
}

#[tokio::test]
async fn a_subscriber_at_a_leafnode_is_closed_without_pausing_the_link() {
    let (hub, leaf) = (
        Server::named("HUB").await,
        with_memory(16 * MIB, Users::default()).await,
    );
    leaf.solicit(&[&hub.accept_leaves(|_| {}).await]);
    let _stalled = subscribe(leaf.modern().await).await;
    let mut healthy = subscribe(leaf.modern().await).await;
    hub.learns("full.a").await;
    for _ in 0..32 {
        publish(hub.modern().await, 1, 1000 * KIB).await.unwrap();
        assert_eq!(healthy.message().await.unwrap().payload.len(), 1000 * KIB);
    }
    leaf.first_close_reason().await;
    assert_eq!(share(&leaf, "$G").refusals(), [(Reason::QueueMemory, 1)]);
    assert!(share(&leaf, "$G").paused().is_zero() && share(&hub, "$G").paused().is_zero());
}

#[tokio::test]
async fn a_subscriber_that_makes_no_progress_is_closed_for_its_memory() {
    let server = with_memory(4 * MIB, Users::default()).await;
    let _stalled = subscribe(server.modern().await).await;
    let publisher = publish(server.modern().await, MESSAGES, MESSAGE_BYTES);
    assert_eq!(
        server.first_close_reason().await,
        Some("Slow Consumer (Pending Bytes)")
    );
    publisher.await.unwrap();
    assert_eq!(share(&server, "$G").refusals(), [(Reason::QueueMemory, 1)]);
}

#[tokio::test]
async fn a_subscriber_of_another_account_pauses_nobody() {
    let server = with_memory(4 * MIB, sharing::users()).await;
    let export = sharing::export(ShareKind::Stream, "full.*");
    sharing::share(
        &server,
        export,
        sharing::import(ShareKind::Stream, "full.*", None),
    );
    let _importer = subscribe(sharing::login(&server, "a").await).await;
    publish(sharing::login(&server, "b").await, 12_000, KIB)
        .await
        .unwrap();
    server.first_close_reason().await;
    assert_eq!(share(&server, "A").refusals(), [(Reason::QueueMemory, 1)]);
    assert!(share(&server, "B").paused().is_zero());
}

#[tokio::test]
async fn unfinished_uploads_hold_little_more_than_what_has_arrived() {
    let server = with_memory(16 * MIB, Users::default()).await;
    let (share, mut uploads) = (share(&server, "$G"), Vec::new());
    for _ in 0..40 {
        let mut upload = server.modern().await;
        upload.send("PUB slow 1000000\r\nthe beginning").await;
        uploads.push(upload);
    }
    eventually("all have begun", || {
        share.used(Purpose::Queues) >= 40 * 64 * 1024
    })
    .await;
    publish(server.modern().await, 3, 900_000).await.unwrap();
    assert!(share.paused().is_zero());
}

#[tokio::test]
async fn a_refusal_for_memory_names_memory() {
    let server = with_memory(MIB, Users::default()).await;
    let mut client = server.modern().await;
    let lines = (0..4000).map(|sid| format!("SUB a.{sid} {sid}\r\n"));
    client.send(lines.collect::<String>()).await;
    client
        .expect("-ERR 'maximum subscriptions exceeded: server memory is nearly full'\r\n")
        .await;
    client.flush().await;
    // A new client can still subscribe, until connections have used up their part too.
    let _admitted = subscribe(server.modern().await).await;
    let connections = share(&server, "$G").holding(Purpose::Sessions);
    connections.add(MIB / 8);
    let mut late = server.connect().await;
    late.send(crate::support::MODERN).await;
    late.expect("-ERR 'server memory is nearly full'\r\n").await;
    let refusals = share(&server, "$G").refusals();
    assert!(
        matches!(refusals[..], [(Reason::Memory, 2..1100)]),
        "{refusals:?}"
    );
}

#[tokio::test]
async fn a_few_tools_connect_after_applications_have_taken_all_memory() {
    const REFUSAL: &str = "-ERR 'server memory is nearly full'\r\n";
    for tool in ["NATS CLI Version 0.5.1", "weir backup"] {
        let server = with_memory(16 * MIB, Users::default()).await;
        let connect = async |name: &str| {
            let mut client = server.connect().await;
            let line = format!("CONNECT {{\"verbose\":false,\"name\":\"{name}\"}}\r\n");
            client.send(line).await;
            client
        };
        let _applications = share(&server, "$G").hold(Purpose::Sessions, 15 * MIB);
        connect("weir-bridge a").await.expect(REFUSAL).await;
        let mut tools = Vec::new();
        for _ in 0..8 {
            let mut client = connect(tool).await;
            let lines =
                String::from_iter((0..8).map(|sid| format!("SUB _INBOX.{sid}.* {sid}\r\n")));
            client.send(lines + "PING\r\nSUB ninth 9\r\n").await;
            client
                .expect("PONG\r\n-ERR 'maximum subscriptions exceeded")
                .await;
            tools.push(client);
        }
        connect(tool).await.expect(REFUSAL).await;
        tools.pop();
        let account = server.hub.router.account("$G");
        eventually("a tool has left", || account.connections_in_cluster() == 7).await;
        subscribe(connect(tool).await).await;
    }
}

#[tokio::test]
async fn a_reply_waits_neither_for_a_busy_connection_nor_for_a_slow_observer() {
    let server = with_memory(1024 * MIB, Users::default()).await;
    let account = server.hub.router.account("$G");
    let mut slow = server.modern().await;
    slow.send("SUB > 1\r\n").await;
    slow.flush().await;
    let mut publisher = server.modern().await;
    let message = format!("PUB feed 100000\r\n{}\r\n", "x".repeat(100_000));
    while !account.backlog(b"reply").is_congested {
        publisher.send(&message).await;
        publisher.flush().await;
    }
    assert!(!account.reply_backlog(b"reply").is_congested);
    while !account.reply_backlog(b"reply").is_congested {
        publisher.send(&message).await;
        publisher.flush().await;
    }
    publisher.send("SUB reply 1\r\n").await;
    publisher.flush().await;
    assert!(!account.reply_backlog(b"reply").is_congested);
}
