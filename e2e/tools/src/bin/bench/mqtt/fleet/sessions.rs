//! Many offline sessions: their memory, a broadcast to them, and a failover beside them.

use std::path::Path;
use std::time::{Duration, Instant};

use e2e::mqtt::Version::V311;
use e2e::mqtt::{Client, Connect, Message, Packet, Properties};
use e2e::{Broker, Setup, free_port, until, within};
use futures::future::join_all;
use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::brokers::{Brokers, COUNT, STORE, connect, subscriber};
use super::traffic::Traffic;
use super::{mib, print_target};
use crate::mqtt::{ROUNDS, Row, devices, flow};
use crate::{Outcome, ensure};

/// Devices that set up their sessions at one time. They share their fsyncs.
const ARRIVING: usize = 1000;
const BROADCAST: Traffic<'static> = Traffic {
    topic: "all/tariff",
    qos: 1,
    bytes: 128,
};
/// To the first session alone.
const COMMAND: Traffic<'static> = Traffic {
    topic: "devices/0/commands",
    ..BROADCAST
};
/// Of each kind in a round, one at a time.
const PUBLISHES: usize = 1000;
/// The sessions whose messages are checked before the failover. As many others are checked after it.
const SAMPLES: usize = 10;
/// The devices that are connected during the failover, spread over the brokers.
const CONNECTED: usize = 300;
const BROADCAST_RATIO_MAX: f64 = 2.0;
const FAILOVER_SECONDS_MAX: f64 = 3.0;
/// It leaves a margin for the allocator, and for the summary of the subscriptions.
const LEAFNODE_MIB_MAX: f64 = 4.0;
/// Brokers that together use less of a core have finished their background work.
const IDLE_CORES: f64 = 0.2;
const IDLE_SAMPLE: Duration = Duration::from_secs(2);
const IDLE_SAMPLES_MAX: usize = 60;
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(600);

pub async fn measure(program: &Path, count: usize, memory_bytes: u64) -> Outcome<()> {
    ensure(count >= 4 * SAMPLES, || {
        format!("{count} sessions are too few")
    })?;
    let leaf_ports = Vec::from_iter((0..COUNT).map(|_| free_port()));
    let mut brokers = Brokers::start(program, STORE, "", |number, setup| {
        setup.memory_bytes = Some(memory_bytes);
        setup.set_jetstream_options("domain: hub");
        setup.extra += &format!(
            "leafnodes {{ listen: \"127.0.0.1:{}\" }}\n",
            leaf_ports[number]
        );
    })
    .await?;
    let leaf = start_leafnode(program, brokers.files.path(), leaf_ports[1]).await;
    let leaf_bytes = leaf.process.memory_bytes("VmHWM");

    fill(&brokers, count).await?;
    print_memory(&brokers, "with the sessions", memory_bytes).await;
    broadcast(&brokers).await?;
    let (mut first, _) = devices::connect(brokers.ports[1], 0).await?;
    for numbers in (0..ROUNDS).map(|round| round * PUBLISHES..(round + 1) * PUBLISHES) {
        COMMAND.receive(&mut first, numbers.clone()).await?;
        BROADCAST.receive(&mut first, numbers).await?;
    }
    first.disconnect().await;
    check_samples(brokers.ports[1], count, 1).await?;
    print_memory(&brokers, "with the broadcasts", memory_bytes).await;

    let leader = fail_over(&mut brokers).await?;
    check_samples(brokers.ports[(leader + 1) % COUNT], count, 2).await?;
    print_memory(&brokers, "through the failover", memory_bytes).await;
    brokers.cluster.restart(leader).await;
    within(
        CATCH_UP_TIMEOUT,
        IDLE_SAMPLE,
        "the broker catches up",
        async || {
            let page = brokers.cluster.broker(leader).setup.json("/healthz").await;
            (page["status"] == "ok").then_some(()).ok_or(page)
        },
    )
    .await;
    print_memory(&brokers, "after the broker's return", memory_bytes).await;

    let growth = leaf
        .process
        .memory_bytes("VmHWM")
        .saturating_sub(leaf_bytes);
    print_target(
        "growth of the unrelated leafnode, MiB",
        mib(growth),
        LEAFNODE_MIB_MAX,
    );
    Ok(())
}

/// A broker of another domain in the same account, without devices.
async fn start_leafnode(program: &Path, dir: &Path, port: u16) -> Broker {
    let mut setup = Setup::alone("leaf", dir);
    setup.program = Some(program.to_owned());
    setup.set_jetstream_options("domain: leaf");
    setup.extra += &format!("leafnodes {{ remotes: [{{ url: \"nats://127.0.0.1:{port}\" }}] }}\n");
    let leaf = Broker::start(setup).await;
    until("the leafnode is linked", async || {
        let page = leaf.setup.json("/leafz").await;
        (page["leafnodes"] == 1).then_some(()).ok_or(page)
    })
    .await;
    leaf
}

/// The devices connect to the store's leader, which saves each request two hops.
async fn fill(brokers: &Brokers, count: usize) -> Outcome<()> {
    let port = brokers.ports[0];
    let cpu = brokers.cpu_seconds();
    let started = Instant::now();
    let arrivals = stream::iter(0..count).map(|number| leave_session(port, number));
    arrivals
        .buffer_unordered(ARRIVING)
        .try_collect::<()>()
        .await?;
    println!(
        "{count} offline sessions made in {:.1?}, with {:.0} us of the brokers' CPU each",
        started.elapsed(),
        (brokers.cpu_seconds() - cpu) * 1e6 / count as f64
    );
    until("the store counts every session", async || {
        let mut counts = Vec::new();
        for broker in brokers.running() {
            counts.push(broker.metric(r#"weir_mqtt_sessions{account="$G"}"#).await);
        }
        let is_counted = counts.contains(&Some(count as u64));
        is_counted.then_some(()).ok_or(counts)
    })
    .await;
    Ok(())
}

async fn leave_session(port: u16, number: usize) -> Outcome<()> {
    let (mut client, _) = devices::connect(port, number).await?;
    let own = format!("devices/{number}/commands");
    let filters = [(own.as_str(), 1), (BROADCAST.topic, 1)];
    let granted = client
        .subscribe_with(&filters, &Properties::default())
        .await;
    ensure(granted == [1, 1], || {
        format!("device {number} got the SUBACK codes {granted:?}")
    })
}

/// Waits for background work, such as a new leader's scan of the sessions, and prints the highest peak of a broker.
async fn print_memory(brokers: &Brokers, when: &str, limit_bytes: u64) {
    let mut cores = f64::INFINITY;
    for _ in 0..IDLE_SAMPLES_MAX {
        let cpu = brokers.cpu_seconds();
        tokio::time::sleep(IDLE_SAMPLE).await;
        cores = (brokers.cpu_seconds() - cpu) / IDLE_SAMPLE.as_secs_f64();
        if cores < IDLE_CORES {
            break;
        }
    }
    let sizes = brokers
        .running()
        .map(|it| it.process.memory_bytes("VmRSS") >> 20);
    println!(
        "resident MiB {when}: {:?}, at {cores:.2} cores",
        Vec::from_iter(sizes)
    );
    let peak = mib(brokers.highest_memory_bytes("VmHWM"));
    print_target(&format!("peak MiB {when}"), peak, mib(limit_bytes));
}

async fn broadcast(brokers: &Brokers) -> Outcome<()> {
    let mut publisher = connect(brokers.ports[0], &Connect::new(V311, "operator")).await;
    let mut rows = ["publish to one session", "broadcast to all sessions"]
        .map(|name| Row::new(name.to_owned(), flow::FIGURES));
    for first in (0..ROUNDS).map(|round| round * PUBLISHES) {
        for (row, traffic) in rows.iter_mut().zip([COMMAND, BROADCAST]) {
            let cpu = brokers.cpu_seconds();
            let started = Instant::now();
            let published = traffic
                .publish(&mut publisher, first..first + PUBLISHES, 1)
                .await;
            let figures = [
                (brokers.cpu_seconds() - cpu) * 1e6 / PUBLISHES as f64,
                PUBLISHES as f64 / started.elapsed().as_secs_f64(),
            ];
            row.add(published.map(|()| figures))?;
        }
    }
    rows.iter().for_each(Row::print);
    let [one, all] = &rows;
    print_target(
        "broadcast, ratio of CPU",
        all.median(0) / one.median(0),
        BROADCAST_RATIO_MAX,
    );
    print_target(
        "broadcast, ratio of time",
        one.median(1) / all.median(1),
        BROADCAST_RATIO_MAX,
    );
    Ok(())
}

/// Resumes sessions from all over the range, beginning at `first`. Each must have every broadcast, in order.
async fn check_samples(port: u16, count: usize, first: usize) -> Outcome<()> {
    for number in (first..count).step_by(count / SAMPLES) {
        let (mut client, is_present) = devices::connect(port, number).await?;
        ensure(is_present, || {
            format!("device {number} has lost its session")
        })?;
        let received = BROADCAST.receive(&mut client, 0..ROUNDS * PUBLISHES).await;
        received.map_err(|error| format!("device {number}: {error}"))?;
        client.disconnect().await;
    }
    Ok(())
}

/// Kills the store's leader, and returns its number.
async fn fail_over(brokers: &mut Brokers) -> Outcome<usize> {
    let mut clients = Vec::new();
    for number in 0..CONNECTED {
        let name = connected_name(number);
        clients.push(subscriber(brokers.ports[number % COUNT], &name, &name, 1).await?);
    }
    let context = brokers.cluster.jetstream().await;
    let leader = brokers.cluster.settled(&context, STORE).await;
    let survivor = brokers.ports[(leader + 1) % COUNT];
    let killed = Instant::now();
    brokers.cluster.kill(leader).await;
    let recoveries = clients
        .into_iter()
        .enumerate()
        .map(|(number, client)| async move {
            let served = be_served(client, connected_name(number), survivor).await;
            served.map(|()| killed.elapsed().as_secs_f64())
        });
    let mut seconds = join_all(recoveries)
        .await
        .into_iter()
        .collect::<Outcome<Vec<f64>>>()?;
    seconds.sort_by(f64::total_cmp);
    println!(
        "median seconds until a device is served again: {:.2}",
        seconds[CONNECTED / 2]
    );
    print_target(
        &format!("seconds until all {CONNECTED} devices are served again"),
        seconds[CONNECTED - 1],
        FAILOVER_SECONDS_MAX,
    );
    Ok(leader)
}

/// Its client id, and its topic.
fn connected_name(number: usize) -> String {
    format!("connected{number}")
}

/// Returns when the device has received a QoS 1 message of its own. If it is closed, it resumes its session at the port.
async fn be_served(mut client: Client, name: String, port: u16) -> Outcome<()> {
    let session = Connect::new(V311, &name).persistent();
    let started = Instant::now();
    while started.elapsed() < e2e::DEADLINE {
        if client
            .try_publish(Message::new(&name, "again", 1))
            .await
            .is_some()
        {
            let delivery = client
                .next_that(|it| matches!(it, Packet::Publish(_)))
                .await;
            if let Some(Packet::Publish(message)) = delivery {
                client.acknowledge(&message).await;
                return ensure(message.payload == b"again", || {
                    format!("{name} got {message:?}")
                });
            }
        }
        client = connect(port, &session).await;
    }
    Err(format!("{name} is closed again and again").into())
}
