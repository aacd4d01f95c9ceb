//! One stream on one or three servers, with a client at its leader.

use std::io::Write;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::client::Client;
use crate::server::{Access, Server, Setup};
use crate::{LAZY, Outcome};

const DEADLINE: Duration = Duration::from_secs(300);
const PAUSE: Duration = Duration::from_millis(50);

pub struct Deployment {
    /// The stream's leader is the first.
    pub servers: Vec<Server>,
    pub client: Client,
}

impl Deployment {
    /// Creates the stream `S` on the subjects `s.>`.
    pub fn start(program: &str, replicas: usize, mut config: Value) -> Outcome<Deployment> {
        let mut servers = Server::start_all(program, &Setup::of(Access::Plain, LAZY), replicas)?;
        (config["name"], config["subjects"]) = (json!("S"), json!(["s.>"]));
        (config["num_replicas"], config["max_consumers"]) = (json!(replicas), json!(1_000_000));
        let leader = until(|| {
            let mut client = servers[0].connect_with(None, Duration::from_secs(2))?;
            client.send(b"SUB inbox.* 1\r\n")?;
            let created = api(&mut client, "STREAM.CREATE.S", &config)?;
            (0..replicas)
                .find(|at| replicas == 1 || created["cluster"]["leader"] == format!("s{at}"))
                .ok_or("no leader".into())
        })?;
        servers.swap(0, leader);
        let mut client = servers[0].connect()?;
        client.send(b"SUB inbox.* 1\r\n")?;
        Ok(Deployment { servers, client })
    }

    /// Sends the requests that `write` makes, `window` at a time, and checks each answer.
    pub fn requests(
        &mut self,
        count: usize,
        window: usize,
        mut write: impl FnMut(&mut Vec<u8>, usize),
    ) -> Outcome<()> {
        let mut out = Vec::new();
        for first in (0..count).step_by(window) {
            let numbers = first..count.min(first + window);
            out.clear();
            numbers.clone().for_each(|number| write(&mut out, number));
            self.client.send_packed(&out)?;
            for _ in numbers {
                check(self.client.message()?.body)?;
            }
        }
        Ok(())
    }

    /// Creates the consumers `C0`, `C1` and so on.
    pub fn consumers(&mut self, count: usize, config: impl Fn(usize) -> Value) -> Outcome<()> {
        self.requests(count, 50, |out, number| {
            let mut config = config(number);
            config["name"] = json!(format!("C{number}"));
            request(
                out,
                &format!("$JS.API.CONSUMER.CREATE.S.C{number}"),
                "",
                json!({"stream_name": "S", "config": config})
                    .to_string()
                    .as_bytes(),
            );
        })
    }

    /// Microseconds of CPU of all servers for each of `count` operations.
    pub fn cost(
        &mut self,
        count: usize,
        work: impl FnOnce(&mut Self) -> Outcome<()>,
    ) -> Outcome<f64> {
        let before = self.cpu_s()?;
        work(self)?;
        Ok((self.cpu_s()? - before) * 1e6 / count as f64)
    }

    fn cpu_s(&self) -> Outcome<f64> {
        self.servers.iter().map(Server::cpu_s).sum()
    }

    /// MiB of memory of all servers.
    pub fn memory(&self) -> Outcome<f64> {
        self.servers
            .iter()
            .map(|server| Ok(server.memory_kib()? / 1024.0))
            .sum()
    }
}

/// Appends a request whose answer goes to the client of a [`Deployment`].
pub fn request(out: &mut Vec<u8>, subject: &str, headers: &str, body: &[u8]) {
    let block = headers.len() + "NATS/1.0\r\n\r\n\r\n".len();
    let written = match headers {
        "" => write!(out, "PUB {subject} inbox.r {}\r\n", body.len()),
        _ => write!(
            out,
            "HPUB {subject} inbox.r {block} {}\r\nNATS/1.0\r\n{headers}\r\n\r\n",
            block + body.len()
        ),
    };
    written.expect("a vector takes everything");
    out.extend_from_slice(body);
    out.extend_from_slice(b"\r\n");
}

pub fn api(client: &mut Client, call: &str, body: &Value) -> Outcome<Value> {
    let answer = client.request(&format!("$JS.API.{call}"), &body.to_string())?;
    check(answer.as_bytes())?;
    Ok(serde_json::from_str(&answer)?)
}

fn check(answer: &[u8]) -> Outcome<()> {
    let text = String::from_utf8_lossy(answer);
    match text.starts_with("NATS/1.0 ") || text.contains("\"error\"") {
        true => Err(text.into()),
        false => Ok(()),
    }
}

pub fn until<T>(mut attempt: impl FnMut() -> Outcome<T>) -> Outcome<T> {
    let started = Instant::now();
    loop {
        match attempt() {
            Err(_) if started.elapsed() < DEADLINE => std::thread::sleep(PAUSE),
            outcome => return outcome,
        }
    }
}
