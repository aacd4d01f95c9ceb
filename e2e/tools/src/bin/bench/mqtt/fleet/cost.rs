//! The CPU of three brokers for a message from a device on the first to one on the second, at each QoS and two sizes.

use std::path::Path;
use std::time::{Duration, Instant};

use e2e::mqtt::Version::V311;
use e2e::mqtt::{Client, Connect};

use super::brokers::{Brokers, STORE, connect, subscriber};
use super::print_target;
use super::traffic::Traffic;
use crate::Outcome;
use crate::mqtt::{ROUNDS, Row, flow};

const SIZES: [usize; 2] = [128, 16 << 10];
const DURATION: Duration = Duration::from_secs(2);
const BATCH: usize = 100;

struct Contender {
    name: &'static str,
    brokers: Brokers,
    /// The most that Weir should take of its CPU.
    ratio_max: f64,
}

/// A publisher and a subscriber, and their rounds.
struct Pair {
    publisher: Client,
    subscriber: Client,
    sent: usize,
    row: Row<2>,
}

pub async fn measure(
    weir: &Path,
    nats_server: Option<&Path>,
    previous: Option<&Path>,
) -> Outcome<()> {
    let mut contenders = Vec::new();
    for (name, program, stream, ratio_max) in [
        ("Weir", Some(weir), STORE, 1.0),
        ("nats-server", nats_server, "$MQTT_msgs", 0.5),
        ("the previous release", previous, STORE, 1.0),
    ] {
        match program {
            Some(program) => contenders.push(Contender {
                name,
                brokers: Brokers::start(program, stream, "", |_, _| {}).await?,
                ratio_max,
            }),
            None => println!("{name} is left out: no program was given"),
        }
    }
    for qos in 0..=2 {
        for bytes in SIZES {
            let topic = format!("qos{qos}-{bytes}");
            let traffic = Traffic {
                topic: &topic,
                qos,
                bytes,
            };
            compare(&contenders, traffic).await?;
        }
    }
    Ok(())
}

async fn compare(contenders: &[Contender], traffic: Traffic<'_>) -> Outcome<()> {
    let case = format!("QoS {}, {} B", traffic.qos, traffic.bytes);
    let mut pairs = Vec::new();
    for it in contenders {
        pairs.push(Pair::connect(&it.brokers, traffic, format!("{}, {case}", it.name)).await?);
    }
    for _ in 0..ROUNDS {
        for (pair, it) in pairs.iter_mut().zip(contenders) {
            let round = pair.exchange(&it.brokers, traffic).await;
            pair.row.add(round)?;
        }
    }
    pairs.iter().for_each(|pair| pair.row.print());
    for (pair, it) in pairs.iter().zip(contenders).skip(1) {
        let ratio = pairs[0].row.median(0) / pair.row.median(0);
        print_target(
            &format!("{case}: CPU ratio to {}", it.name),
            ratio,
            it.ratio_max,
        );
    }
    Ok(())
}

impl Pair {
    async fn connect(brokers: &Brokers, traffic: Traffic<'_>, name: String) -> Outcome<Pair> {
        let topic = traffic.topic;
        let subscriber = subscriber(
            brokers.ports[1],
            &format!("from-{topic}"),
            topic,
            traffic.qos,
        )
        .await?;
        // QoS 0 reaches the subscriber only once the publisher's broker knows of it.
        let mut observers = Vec::new();
        for number in [1, 0] {
            let port = brokers.cluster.broker(number).setup.client_port;
            let observer = e2e::raw::Client::connect(port, "").await;
            observer.send("SUB fence.> fence\r\n").await;
            observers.push(observer);
        }
        e2e::raw::fence(&observers).await;
        let session = Connect::new(V311, &format!("to-{topic}")).persistent();
        Ok(Pair {
            publisher: connect(brokers.ports[0], &session).await,
            subscriber,
            sent: 0,
            row: Row::new(name, flow::FIGURES),
        })
    }

    /// One round. A batch is received before the next is published, so that no server drops messages.
    async fn exchange(&mut self, brokers: &Brokers, traffic: Traffic<'_>) -> Outcome<[f64; 2]> {
        let first = self.sent;
        let cpu = brokers.cpu_seconds();
        let started = Instant::now();
        while started.elapsed() < DURATION {
            let numbers = self.sent..self.sent + BATCH;
            tokio::try_join!(
                traffic.publish(&mut self.publisher, numbers.clone(), BATCH),
                traffic.receive(&mut self.subscriber, numbers.clone())
            )?;
            self.sent = numbers.end;
        }
        let count = (self.sent - first) as f64;
        let cpu = brokers.cpu_seconds() - cpu;
        Ok([cpu * 1e6 / count, count / started.elapsed().as_secs_f64()])
    }
}
