//! Store-and-forward over slow leafnode links, with default settings. See `e2e/compatibility/links/README.md`.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use async_nats::jetstream::stream;
use e2e::{Broker, Location, Network, Setup, create_stream, stream_config, within};
use futures::future::join_all;

const BITS_PER_SECOND: usize = 50_000;
/// The part of that rate that must arrive as stored payload. Packet and message headers take about 10%.
const SHARE_MIN: f64 = 0.8;
const BACKLOG_BYTES: usize = 1_500_000;
const DRAIN_DEADLINE: Duration = Duration::from_secs(400);
/// The scheme of the remote's URL, and the size of the messages.
const LINKS: [(&str, usize); 5] = [
    ("nats", 1000),
    ("tls", 1000),
    ("ws", 1000),
    ("wss", 1000),
    ("nats", 150_000),
];

#[derive(Debug)]
struct Case {
    scheme: &'static str,
    message_bytes: usize,
    is_upload: bool,
}

fn main() -> Result<(), String> {
    e2e::isolate()?;
    let cases = LINKS.iter().flat_map(|&(scheme, message_bytes)| {
        [true, false].map(|is_upload| Case {
            scheme,
            message_bytes,
            is_upload,
        })
    });
    let cases = Vec::from_iter(cases);
    let network = Network::new(2 * cases.len())?;
    let dir = tempfile::tempdir().expect("a temporary directory");
    create_certificate(dir.path());
    let runs = cases
        .iter()
        .enumerate()
        .map(|(index, case)| case.run(&network, 2 * index, dir.path()));
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    match runtime.block_on(join_all(runs)).contains(&false) {
        true => Err("a link was closed or too slow".to_owned()),
        false => Ok(()),
    }
}

fn create_certificate(dir: &Path) {
    let arguments = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=hub -keyout key.pem -out cert.pem";
    let output = Command::new("openssl")
        .args(arguments.split(' '))
        .current_dir(dir)
        .output();
    let output = output.expect("openssl is installed");
    assert!(output.status.success(), "{output:?}");
}

async fn start(domain: &str, number: usize, dir: &Path, config: &str) -> Broker {
    let mut setup = Setup::alone(&format!("{domain}{number}"), dir);
    setup.location = Location {
        host: Network::address(number),
        network: Some(Network::namespace(number)),
    };
    setup.set_jetstream_options(&format!("domain: {domain}"));
    setup.extra += config;
    Broker::start(setup).await
}

impl Case {
    /// The configurations of the hub and the edge.
    fn configs(&self, hub: usize, dir: &Path) -> (String, String) {
        let (cert, key) = (dir.join("cert.pem"), dir.join("key.pem"));
        let tls = format!("tls {{ cert_file: {cert:?}, key_file: {key:?} }}");
        let websocket = |options: &str| {
            format!("leafnodes {{ port: 7423 }}\nwebsocket {{ port: 7422, {options} }}")
        };
        let insecure = "tls { insecure: true }";
        let (listener, options) = match self.scheme {
            "tls" => (format!("leafnodes {{ port: 7422, {tls} }}"), insecure),
            "wss" => (websocket(&tls), insecure),
            "ws" => (websocket("no_tls: true"), ""),
            _ => ("leafnodes { port: 7422 }".to_owned(), ""),
        };
        let url = format!("{}://{}:7422", self.scheme, Network::address(hub));
        (
            listener,
            format!("leafnodes {{ remotes: [{{ url: {url:?}\n{options} }}] }}"),
        )
    }

    /// Uses the network's brokers `first` and `first + 1`. Returns whether the case passed.
    async fn run(&self, network: &Network, first: usize, dir: &Path) -> bool {
        let (listener, remote) = self.configs(first, dir);
        let hub = start("hub", first, dir, &listener).await;
        let edge = start("edge", first + 1, dir, &remote).await;
        edge.logs("Leafnode connection created").await;
        network.throttle(first, first + 1, BITS_PER_SECOND);
        network.throttle(first + 1, first, BITS_PER_SECOND);
        let time = match self.is_upload {
            true => self.drain(&edge, "edge", &hub).await,
            false => self.drain(&hub, "hub", &edge).await,
        };
        let share = (8 * BACKLOG_BYTES) as f64 / time.as_secs_f64() / BITS_PER_SECOND as f64;
        let log = hub.log() + &edge.log();
        let has_passed = share >= SHARE_MIN && !log.contains("Leafnode connection closed");
        println!("{self:?}: {:.0}% of the link's rate", 100.0 * share);
        if !has_passed {
            println!("FAILED\n{log}");
        }
        has_passed
    }

    /// Returns the time that it takes to copy an incompressible backlog.
    async fn drain(&self, from: &Broker, domain: &str, to: &Broker) -> Duration {
        let origin = from.jetstream().await;
        let outbox = stream::Config {
            retention: stream::RetentionPolicy::WorkQueue,
            ..stream_config("OUTBOX", 1)
        };
        create_stream(&origin, &outbox).await;
        let count = BACKLOG_BYTES / self.message_bytes;
        for _ in 0..count {
            let mut payload = vec![0u8; self.message_bytes];
            rand::fill(&mut payload[..]);
            let ack = origin.publish("outbox", payload.into()).await;
            ack.expect("it is sent").await.expect("it is stored");
        }
        let source = stream::Source {
            name: outbox.name,
            external: Some(stream::External {
                api_prefix: format!("$JS.{domain}.API"),
                delivery_prefix: None,
            }),
            ..Default::default()
        };
        let all = stream::Config {
            sources: Some(vec![source]),
            ..stream_config("ALL", 1)
        };
        let mut copy = create_stream(&to.jetstream().await, &all).await;
        let started = Instant::now();
        within(
            DRAIN_DEADLINE,
            Duration::from_secs(1),
            &format!("{self:?}"),
            async || match copy.info().await {
                Ok(info) if info.state.messages == count as u64 => Ok(()),
                other => Err(format!("{other:?}")),
            },
        )
        .await;
        started.elapsed()
    }
}
