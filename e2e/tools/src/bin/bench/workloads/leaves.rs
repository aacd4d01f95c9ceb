//! A hub with many leafnodes, which are plain sockets.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

use serde_json::json;

use super::several;
use crate::figures::Figures;
use crate::measure::{cost, for_a_round};
use crate::row::Round;
use crate::server::{Server, Setup, free_port, listen, socket};
use crate::target::Target;
use crate::{Outcome, ensure};

/// `BENCH_LEAVES` overrides it.
const LEAVES: usize = 2000;
/// Besides the one for loop detection.
const SUBSCRIPTIONS: usize = 4;
/// After so many new leafnodes, all read what the hub has sent them, so that it holds no backlog.
const DRAIN_EVERY: usize = 50;

/// Returns the hub and its port for leafnodes. Unless they are isolated, each learns the interest of all others.
fn start_hub(target: &Target, is_isolated: bool) -> Outcome<([Server; 1], u16)> {
    let port = free_port();
    let config = format!(
        "leafnodes {{ {}, isolate_leafnode_interest: {is_isolated} }}",
        listen(port)
    );
    let hub = Server::start(target, Setup::default().with(&config))?;
    target.until(|| socket(port))?;
    Ok(([hub], port))
}

/// An operation accepts one leafnode.
pub fn accept(target: &Target, is_isolated: bool) -> Outcome<Figures> {
    let count = std::env::var("BENCH_LEAVES").map_or(Ok(target.size(LEAVES)), |it| it.parse())?;
    let (servers, port) = start_hub(target, is_isolated)?;
    let mut leaves = Vec::new();
    let cost = cost(&servers, || {
        for number in 0..count {
            let interest: String = (0..SUBSCRIPTIONS)
                .map(|it| format!("LS+ edge.{number}.{it}\r\n"))
                .collect();
            leaves.push(Leaf::connect(port, number, &interest)?);
            if leaves.len() % DRAIN_EVERY == 0 {
                drain(&mut leaves)?;
            }
        }
        Ok(count)
    })?;
    // Every link is still up, and its interest is known.
    let mut client = servers[0].connect()?;
    for (number, leaf) in leaves.iter_mut().enumerate() {
        client.queue_publish(format_args!("edge.{number}.0"), b"");
        client.flush()?;
        leaf.read_until("LMSG edge.")?;
    }
    cost.with_memory(&servers)
}

/// An operation is a message to a queue group with a member on each leafnode.
pub fn queue_group(target: &Target, count: usize) -> Outcome<Round> {
    const BATCH: usize = 1000;
    let (servers, port) = start_hub(target, true)?;
    let mut leaves = several(count, |number| {
        Leaf::connect(port, number, "LS+ jobs q 1\r\n")
    })?;
    let mut client = servers[0].connect()?;
    Ok(Box::new(move |target| {
        let mut published = 0;
        let publish = |_| {
            (0..BATCH).for_each(|_| client.queue_publish("jobs", b""));
            client.sync()?;
            published += BATCH;
            Ok(BATCH)
        };
        // The leafnodes read afterwards, so a round must fit into their socket buffers.
        let batches = for_a_round(target).take(2 * count);
        let cost = cost(&servers, || batches.map(publish).sum())?;
        let delivered = drain(&mut leaves)?;
        ensure(delivered == published, || {
            format!("{delivered} of {published} messages arrived")
        })?;
        cost.with_memory(&servers)
    }))
}

/// Reads all that the hub has sent, and returns the number of messages in it.
fn drain(leaves: &mut [Leaf]) -> Outcome<usize> {
    leaves
        .iter_mut()
        .try_for_each(|leaf| leaf.send("PING\r\n"))?;
    leaves.iter_mut().map(|leaf| leaf.read_until("PONG")).sum()
}

struct Leaf(BufReader<TcpStream>);

impl Leaf {
    fn connect(port: u16, number: usize, interest: &str) -> Outcome<Leaf> {
        let mut leaf = Leaf(BufReader::new(socket(port)?));
        leaf.read_until("INFO")?;
        let name = format!("edge{number}");
        let login = json!({"name": name, "server_id": name, "cluster": name, "headers": true, "remote_account": "$G"});
        leaf.send(&format!(
            "CONNECT {login}\r\nLS+ $LDS.{number:022}\r\n{interest}PING\r\n"
        ))?;
        leaf.read_until("PONG")?;
        Ok(leaf)
    }

    fn send(&mut self, operations: &str) -> Outcome<()> {
        Ok(self.0.get_mut().write_all(operations.as_bytes())?)
    }

    /// Skips lines up to one with this beginning, and returns the number of messages among them.
    fn read_until(&mut self, start: &str) -> Outcome<usize> {
        let (mut line, mut messages) = (String::new(), 0);
        while !line.starts_with(start) {
            line.clear();
            if self.0.read_line(&mut line)? == 0 || line.starts_with("-ERR") {
                return Err(format!("the hub closed a leafnode: {line}").into());
            }
            if line.starts_with("PING") {
                self.send("PONG\r\n")?;
            }
            messages += usize::from(line.starts_with("LMSG"));
        }
        Ok(messages)
    }
}
