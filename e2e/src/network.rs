//! A network of brokers that can be cut between any two of them, in one direction or both.
//!
//! Each broker has a network namespace of its own; all are connected by one switch, on which this
//! process sits, too. A cut is a wrong hardware address: what is sent gets lost without a word, as it
//! does behind a broken switch. For programs that are in a network namespace of their own; see
//! [`isolate`](crate::isolate).

use std::collections::BTreeMap;
use std::process::Command;

use parking_lot::Mutex;

/// An interface of nobody.
const NOWHERE: &str = "02:00:00:00:ff:ff";

/// A gateway with that hardware address, and the routing table that sends everything to it.
const SINK: &str = "10.77.0.253";
const SINK_TABLE: u32 = 7;

/// The switch and the brokers on it.
pub struct Network {
    size: usize,
    /// How many cuts hold between two brokers, in that direction.
    cuts: Mutex<BTreeMap<(usize, usize), usize>>,
}

/// An established TCP connection between two brokers: each one's number and port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Flow([(usize, u16); 2]);

impl Network {
    /// Connects this many brokers; fails with what the machine does not allow.
    pub fn new(size: usize) -> Result<Self, String> {
        // Where `ip` keeps the namespaces' names.
        run("mount", "-t tmpfs tmpfs /run")?;
        ip("link set lo up")?;
        ip("link add switch type bridge")?;
        ip("addr add 10.77.0.254/24 dev switch")?;
        ip("link set switch up")?;
        for number in 0..size {
            let (address, hardware) = (Self::address(number), hardware(number));
            ip(&format!("netns add n{number}"))?;
            ip(&format!(
                "link add port{number} type veth peer name eth0 address {hardware} netns n{number}"
            ))?;
            ip(&format!("link set port{number} master switch up"))?;
            ip(&format!("-n n{number} addr add {address}/24 dev eth0"))?;
            ip(&format!("-n n{number} link set eth0 up"))?;
            ip(&format!("-n n{number} link set lo up"))?;
            direct(number, SINK, NOWHERE);
            ip(&format!(
                "-n n{number} route add default via {SINK} table {SINK_TABLE}"
            ))?;
        }
        Ok(Network {
            size,
            cuts: Mutex::default(),
        })
    }

    /// Where a broker listens.
    pub fn address(number: usize) -> String {
        format!("10.77.0.{}", number + 1)
    }

    /// The file of a broker's network namespace.
    pub fn namespace(number: usize) -> String {
        format!("/run/netns/n{number}")
    }

    /// From now on nothing that `from` sends reaches `to`. Clients still reach both.
    pub fn cut(&self, from: usize, to: usize) {
        *self.cuts.lock().entry((from, to)).or_default() += 1;
        direct(from, &Self::address(to), NOWHERE);
    }

    /// Ends one cut. The path works again when all its cuts have ended.
    pub fn heal(&self, from: usize, to: usize) {
        let mut cuts = self.cuts.lock();
        let count = cuts.get_mut(&(from, to)).expect("the path was cut");
        *count -= 1;
        if *count == 0 {
            direct(from, &Self::address(to), &hardware(to));
        }
    }

    /// Limits what `from` sends to `to`, behind a queue of 2 s as in a cellular modem. Once for each `to`.
    pub fn throttle(&self, from: usize, to: usize, bits_per_second: usize) {
        let source = Self::address(from);
        for arguments in [
            format!("qdisc add dev port{to} root handle 1: htb"),
            format!("class add dev port{to} parent 1: classid 1:1 htb rate 1gbit"),
            format!(
                "qdisc add dev port{to} parent 1:1 tbf rate {bits_per_second}bit burst 3k latency 2s"
            ),
            format!(
                "filter add dev port{to} parent 1: protocol ip u32 match ip src {source} flowid 1:1"
            ),
        ] {
            run("tc", &arguments).expect("the kernel can shape traffic");
        }
    }

    /// The connections between this broker and the others, sorted.
    pub fn flows(&self, number: usize) -> Vec<Flow> {
        let listing = run("ss", &format!("-N n{number} -tnH state established"));
        let listing = listing.expect("ss comes with ip");
        let endpoint = |word: &str| {
            let (host, port) = word.rsplit_once(':')?;
            let broker = (0..self.size).find(|it| Self::address(*it) == host)?;
            Some((broker, port.parse().ok()?))
        };
        let flows = listing.lines().filter_map(|line| {
            let ends: Vec<_> = line.split_whitespace().filter_map(endpoint).collect();
            ends.try_into().ok().map(Flow)
        });
        let mut flows: Vec<Flow> = flows.collect();
        flows.sort();
        flows
    }

    /// Drops every further packet of a connection and tells neither end, as a firewall that has forgotten it does.
    pub fn black_hole(&self, Flow([one, other]): Flow) {
        for ((from, source), (to, destination)) in [(one, other), (other, one)] {
            let to = Self::address(to);
            let flow = format!("to {to} ipproto tcp sport {source} dport {destination}");
            ip(&format!("-n n{from} rule add {flow} lookup {SINK_TABLE}"))
                .expect("routing rules can match ports");
        }
    }
}

/// Has a broker send what is meant for `address` to this hardware address.
fn direct(from: usize, address: &str, hardware: &str) {
    ip(&format!(
        "-n n{from} neigh replace {address} lladdr {hardware} dev eth0 nud permanent"
    ))
    .expect("who can create a namespace can set its neighbours");
}

fn hardware(number: usize) -> String {
    format!("02:00:00:00:00:{:02x}", number + 1)
}

fn ip(arguments: &str) -> Result<(), String> {
    run("ip", arguments).map(drop)
}

fn run(program: &str, arguments: &str) -> Result<String, String> {
    let output = Command::new(program).args(arguments.split(' ')).output();
    let output = output.map_err(|error| format!("{program}: {error}"))?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false => {
            let reason = String::from_utf8_lossy(&output.stderr);
            Err(format!("{program} {arguments}: {}", reason.trim()))
        }
    }
}
