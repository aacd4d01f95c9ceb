//! Clusters whose gateways run through proxies that delay and drop what they carry.

use std::collections::BTreeSet;
use std::time::Duration;

use async_nats::jetstream::{self, Context};
use e2e::{Broker, Setup, free_port, until};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

pub const NAMES: [&str; 3] = ["east", "west", "south"];

type Cut = BTreeSet<&'static str>;

/// How the payloads of a `Ledger` begin.
const PAYLOAD: &[u8] = b"message ";

/// Whether a connection stalls when it is to carry a payload.
#[derive(Clone, Copy, PartialEq)]
enum Hold {
    Off,
    Armed,
    Stalled,
}

pub struct Regions {
    pub brokers: Vec<Vec<Option<Broker>>>,
    setups: Vec<Vec<Setup>>,
    cut: watch::Sender<Cut>,
    hold: watch::Sender<Hold>,
    _files: TempDir,
}

impl Regions {
    /// Regions of these sizes that have met. One of size 1 is a standalone server.
    pub async fn start(sizes: &[usize], rtt: Duration) -> Regions {
        let regions = Regions::start_cut(sizes, rtt, &[]).await;
        regions.met().await;
        regions
    }

    pub async fn start_cut(sizes: &[usize], rtt: Duration, cut: &[usize]) -> Regions {
        Regions::start_with(sizes, rtt, cut, |_| String::new()).await
    }

    /// `more` gives further lines for each server's configuration.
    pub async fn start_with(
        sizes: &[usize],
        rtt: Duration,
        cut: &[usize],
        more: impl Fn(&Setup) -> String,
    ) -> Regions {
        let files = tempfile::tempdir().unwrap();
        let cut = watch::Sender::new(cut.iter().map(|region| NAMES[*region]).collect());
        let hold = watch::Sender::new(Hold::Off);
        let ports = |size: &usize| (0..*size).map(|_| free_port()).collect::<Vec<_>>();
        let proxies: Vec<_> = sizes.iter().map(ports).collect();
        let urls = |ports: &[u16]| {
            let urls = ports
                .iter()
                .map(|port| format!("\"nats://127.0.0.1:{port}\""));
            urls.collect::<Vec<_>>().join(",")
        };
        let remotes = NAMES.iter().zip(&proxies);
        let remotes =
            remotes.map(|(name, ports)| format!("{{name: {name}, urls: [{}]}}", urls(ports)));
        let remotes = remotes.collect::<Vec<_>>().join(",");
        let mut setups = Vec::new();
        for (name, proxies) in NAMES.into_iter().zip(&proxies) {
            let (routes, mut region) = (ports(&proxies.len()), Vec::new());
            for (number, (proxy, route)) in proxies.iter().zip(&routes).enumerate() {
                let port = free_port();
                let listener = TcpListener::bind(("127.0.0.1", *proxy)).await.unwrap();
                tokio::spawn(serve(
                    listener,
                    port,
                    name,
                    rtt / 2,
                    cut.subscribe(),
                    hold.clone(),
                ));
                let mut setup = Setup::alone(&format!("{name}{number}"), files.path());
                setup.extra = format!(
                    "gateway {{ name: {name}, listen: \"127.0.0.1:{port}\", advertise: \"127.0.0.1:{proxy}\", gateways: [{remotes}] }}\n"
                );
                if routes.len() > 1 {
                    setup.extra += &format!(
                        "cluster {{ name: {name}, listen: \"127.0.0.1:{route}\", routes: [{}] }}\n",
                        urls(&routes)
                    );
                }
                setup.extra = more(&setup) + &setup.extra;
                region.push(setup);
            }
            setups.push(region);
        }
        let spawn = |region: &Vec<Setup>| {
            region
                .iter()
                .cloned()
                .map(Broker::spawn)
                .map(Some)
                .collect()
        };
        let mut brokers: Vec<Vec<_>> = setups.iter().map(spawn).collect();
        for broker in brokers.iter_mut().flatten().flatten() {
            broker.ready().await;
        }
        Regions {
            brokers,
            setups,
            cut,
            hold,
            _files: files,
        }
    }

    /// Waits until each region has recorded all others.
    pub async fn met(&self) {
        for region in 0..self.brokers.len() {
            for other in (0..self.brokers.len()).filter(|other| *other != region) {
                self.logs(
                    region,
                    &["joined the JetStream super-cluster", NAMES[other]],
                )
                .await;
            }
        }
    }

    /// Waits for a line with all these texts from any server of a region.
    pub async fn logs(&self, region: usize, texts: &[&str]) {
        until(&format!("{} logs {texts:?}", NAMES[region]), async || {
            let log: String = self.brokers[region]
                .iter()
                .flatten()
                .map(Broker::log)
                .collect();
            let mut lines = log.lines();
            let found = lines.any(|line| texts.iter().all(|text| line.contains(text)));
            found.then_some(()).ok_or("not yet")
        })
        .await;
    }

    pub async fn client(&self, region: usize) -> Client {
        Client::new(e2e::connect(&self.urls(region)).await)
    }

    pub fn urls(&self, region: usize) -> Vec<String> {
        self.setups[region].iter().map(Setup::url).collect()
    }

    /// What the region sends and is sent vanishes without a trace.
    pub fn cut(&self, region: usize) {
        self.cut.send_modify(|cut| cut.extend([NAMES[region]]));
    }

    pub fn heal(&self) {
        self.cut.send_modify(Cut::clear);
    }

    /// Starts a move, and returns once its copy is stalled on the way. It cannot complete before [`Regions::release`].
    pub async fn stall_copy(&self, start: impl Future) {
        self.hold.send_replace(Hold::Armed);
        start.await;
        until("the copy begins", async || {
            let is_stalled = *self.hold.borrow() == Hold::Stalled;
            is_stalled.then_some(()).ok_or("not yet")
        })
        .await;
    }

    pub fn release(&self) {
        self.hold.send_replace(Hold::Off);
    }

    pub async fn kill(&mut self, region: usize) {
        for broker in self.brokers[region].iter_mut().filter_map(Option::take) {
            eprintln!(
                "--- log of {} until it was killed\n{}",
                broker.setup.name,
                broker.log()
            );
            broker.kill().await;
        }
    }

    pub async fn restart(&mut self, region: usize) {
        for (place, setup) in self.brokers[region].iter_mut().zip(&self.setups[region]) {
            *place = Some(Broker::start(setup.clone()).await);
        }
    }
}

async fn serve(
    listener: TcpListener,
    port: u16,
    to: &'static str,
    delay: Duration,
    cut: watch::Receiver<Cut>,
    hold: watch::Sender<Hold>,
) {
    while let Ok((near, _)) = listener.accept().await {
        tokio::spawn(carry(near, port, to, delay, cut.clone(), hold.clone()));
    }
}

async fn carry(
    near: TcpStream,
    port: u16,
    to: &'static str,
    delay: Duration,
    mut cut: watch::Receiver<Cut>,
    hold: watch::Sender<Hold>,
) -> Option<()> {
    let far = TcpStream::connect(("127.0.0.1", port)).await.ok()?;
    near.set_nodelay(true).ok()?;
    far.set_nodelay(true).ok()?;
    let ((mut near_in, mut near_out), (mut far_in, mut far_out)) =
        (near.into_split(), far.into_split());
    let mut down = Box::pin(pump(&mut far_in, &mut near_out, delay, &hold));
    // The dialling server names its cluster in its first line.
    let mut first = vec![0; 4096];
    let length = tokio::select! {
        length = near_in.peek(&mut first) => length.ok()?,
        _ = &mut down => return None,
    };
    let first = String::from_utf8_lossy(&first[..length]);
    let from = NAMES
        .into_iter()
        .find(|name| first.contains(&format!("\"gateway\":\"{name}\"")))?;
    let is_cut = move |cut: &Cut| cut.contains(from) || cut.contains(to);
    tokio::select! {
        biased;
        _ = async { cut.wait_for(is_cut).await.is_ok() } => {}
        _ = &mut down => return None,
        _ = pump(&mut near_in, &mut far_out, delay, &hold) => return None,
    }
    cut.wait_for(|cut| !is_cut(cut)).await.ok().map(drop)
}

async fn pump(
    from: &mut OwnedReadHalf,
    to: &mut OwnedWriteHalf,
    delay: Duration,
    hold: &watch::Sender<Hold>,
) {
    let (sender, mut queue) = mpsc::unbounded_channel::<(Instant, Vec<u8>)>();
    let read = async move {
        let mut buffer = vec![0; 64 * 1024];
        while let Ok(length @ 1..) = from.read(&mut buffer).await {
            sender
                .send((Instant::now() + delay, buffer[..length].to_vec()))
                .ok();
        }
    };
    let write = async {
        while let Some((due, bytes)) = queue.recv().await {
            tokio::time::sleep_until(due).await;
            if *hold.borrow() != Hold::Off && memchr::memmem::find(&bytes, PAYLOAD).is_some() {
                hold.send_replace(Hold::Stalled);
                hold.subscribe().wait_for(|it| *it == Hold::Off).await.ok();
            }
            to.write_all(&bytes).await.ok();
        }
    };
    tokio::join!(read, write);
}

pub struct Client {
    pub nats: async_nats::Client,
    pub js: Context,
}

impl Client {
    pub fn new(nats: async_nats::Client) -> Client {
        let js = jetstream::new(nats.clone());
        Client { nats, js }
    }

    /// The response of the JetStream API, or the description of its error.
    pub async fn ask(&self, call: &str, body: &Value) -> Result<Value, String> {
        let body = if body.is_null() {
            String::new()
        } else {
            body.to_string()
        };
        let response = self
            .nats
            .request(format!("$JS.API.{call}"), body.into())
            .await;
        let response = response.map_err(|error| error.to_string())?;
        let response: Value = serde_json::from_slice(&response.payload).unwrap();
        match response["error"]["description"].as_str() {
            Some(error) => Err(error.to_owned()),
            None => Ok(response),
        }
    }

    pub async fn succeeds(&self, call: &str, body: &Value) -> Value {
        until(call, async || self.ask(call, body).await).await
    }

    /// For a request that fails with `done` if an attempt whose response was lost has succeeded.
    pub async fn succeeds_once(&self, call: &str, body: &Value, done: &str) {
        let mut is_repeated = false;
        until(call, async || match self.ask(call, body).await {
            Err(error) if !(is_repeated && error.contains(done)) => {
                is_repeated |= error.contains("timed out");
                Err(error)
            }
            _ => Ok(()),
        })
        .await;
    }

    /// Waits until the request is refused with this text. It must never succeed.
    pub async fn is_refused(&self, call: &str, body: &Value, text: &str) {
        until(&format!("{call} is refused with {text:?}"), async || {
            let error = self.ask(call, body).await.expect_err(call);
            error.contains(text).then_some(()).ok_or(error)
        })
        .await;
    }

    pub async fn delete(&self, stream: &str) {
        let call = format!("STREAM.DELETE.{stream}");
        self.succeeds_once(&call, &Value::Null, "stream not found")
            .await;
    }

    /// Waits until the response to a request without a body has this value at `pointer`.
    pub async fn answers(&self, call: &str, pointer: &str, value: impl Into<Value>) {
        let value = value.into();
        until(&format!("{call} shows {value} at {pointer}"), async || {
            let response = self.succeeds(call, &Value::Null).await;
            (response.pointer(pointer) == Some(&value))
                .then_some(())
                .ok_or(response)
        })
        .await;
    }

    pub async fn create(&self, config: &Value) -> Value {
        let name = config["name"].as_str().unwrap();
        self.succeeds(&format!("STREAM.CREATE.{name}"), config)
            .await
    }

    pub async fn info(&self, stream: &str) -> Value {
        self.succeeds(&format!("STREAM.INFO.{stream}"), &Value::Null)
            .await
    }

    /// Waits until a field of a stream's info has this value.
    pub async fn shows(&self, stream: &str, pointer: &str, value: impl Into<Value>) {
        self.answers(&format!("STREAM.INFO.{stream}"), pointer, value)
            .await;
    }

    pub async fn create_consumer(&self, stream: &str, name: &str) {
        let config = json!({"durable_name": name, "ack_policy": "explicit"});
        let body = json!({"stream_name": stream, "config": config});
        self.succeeds(&format!("CONSUMER.CREATE.{stream}.{name}"), &body)
            .await;
    }

    /// Pulls one message, has its acknowledgement confirmed, and returns its stream sequence.
    pub async fn consume(&self, stream: &str, consumer: &str) -> u64 {
        let subject = format!("$JS.API.CONSUMER.MSG.NEXT.{stream}.{consumer}");
        let ack = until("a message is delivered", async || {
            // It comes under its stored subject, which a plain request would not recognise.
            let pull = async_nats::Request::new()
                .inbox(self.nats.new_inbox())
                .payload("1".into());
            let message = self.nats.send_request(subject.clone(), pull).await;
            message
                .map_err(|error| error.to_string())?
                .reply
                .ok_or("a status".to_owned())
        })
        .await;
        until("the ack is confirmed", async || {
            self.nats.request(ack.clone(), "+ACK".into()).await
        })
        .await;
        ack.rsplit('.').nth(3).unwrap().parse().unwrap()
    }
}
