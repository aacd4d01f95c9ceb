//! A hub with many idle leafnodes, which are plain sockets.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::Duration;

use serde_json::json;

use crate::Outcome;
use crate::row::Figures;
use crate::server::Server;

/// A hub that tells each leafnode the interest of all others, and one that does not.
pub const SHARED: &str = "leafnodes { listen: \"127.0.0.1:$LEAF_PORT\" }";
pub const ISOLATED: &str =
    "leafnodes { listen: \"127.0.0.1:$LEAF_PORT\", isolate_leafnode_interest: true }";

/// `BENCH_LEAVES` overrides it.
const LEAVES: usize = 2000;
/// Besides the one for loop detection.
const SUBSCRIPTIONS: usize = 4;
/// After so many new leafnodes, all read what the hub has sent them, so that it holds no backlog.
const DRAIN_EVERY: usize = 50;
const READ_TIMEOUT: Duration = Duration::from_secs(120);

/// Measures the hub's memory, and its CPU for accepting the leafnodes.
pub fn idle(server: &mut Server) -> Outcome<Figures> {
    let count = std::env::var("BENCH_LEAVES").map_or(Ok(LEAVES), |it| it.parse())?;
    let (memory, cpu) = (server.memory_kib()?, server.cpu_s()?);
    let mut leaves = Vec::new();
    for number in 0..count {
        let mut leaf = Leaf::connect(server.leaf_port, number)?;
        leaf.send("PING\r\n")?;
        leaf.read_until("PONG")?;
        leaves.push(leaf);
        if leaves.len() % DRAIN_EVERY == 0 {
            for leaf in &mut leaves {
                leaf.send("PING\r\n")?;
            }
            for leaf in &mut leaves {
                leaf.read_until("PONG")?;
            }
        }
    }
    // Every link is still up, and its interest is known.
    let mut client = server.connect()?;
    for (number, leaf) in leaves.iter_mut().enumerate() {
        client.send(format!("PUB edge.{number}.0 0\r\n\r\n").as_bytes())?;
        leaf.read_until("LMSG edge.")?;
    }
    let total = server.memory_kib()?;
    Ok(vec![
        ("MiB", total / 1024.0),
        ("KiB/leafnode", (total - memory) / count as f64),
        (
            "CPU ms/leafnode",
            (server.cpu_s()? - cpu) * 1000.0 / count as f64,
        ),
    ])
}

struct Leaf(BufReader<TcpStream>);

impl Leaf {
    fn connect(port: u16, number: usize) -> Outcome<Leaf> {
        let socket = TcpStream::connect(("127.0.0.1", port))?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(READ_TIMEOUT))?;
        let mut leaf = Leaf(BufReader::new(socket));
        leaf.read_until("INFO")?;
        let name = format!("edge{number}");
        let login = json!({"name": name, "server_id": name, "cluster": name, "headers": true, "remote_account": "$G"});
        let mut operations = format!("CONNECT {login}\r\nLS+ $LDS.{number:022}\r\n");
        for subscription in 0..SUBSCRIPTIONS {
            operations += &format!("LS+ edge.{number}.{subscription}\r\n");
        }
        leaf.send(&operations)?;
        Ok(leaf)
    }

    fn send(&mut self, operations: &str) -> Outcome<()> {
        Ok(self.0.get_mut().write_all(operations.as_bytes())?)
    }

    /// Skips lines up to one with this beginning.
    fn read_until(&mut self, start: &str) -> Outcome<()> {
        let mut line = String::new();
        while !line.starts_with(start) {
            line.clear();
            if self.0.read_line(&mut line)? == 0 || line.starts_with("-ERR") {
                return Err(format!("the hub closed a leafnode: {line}").into());
            }
            if line.starts_with("PING") {
                self.send("PONG\r\n")?;
            }
        }
        Ok(())
    }
}
