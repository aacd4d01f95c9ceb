//! The faults, and how they are dealt into rounds.

use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use e2e::Network;
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rustix::process::Signal;
use serde_json::json;
use storage::fs::FileSystem as _;
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::{sleep, timeout};

use crate::api::Api;
use crate::catalog::{BALLAST, subject};
use crate::corruption::corrupt;
use crate::journal::{Journal, eventually};
use crate::machine::{DISK_BYTES, Machine, Node};

/// How long networks are cut, brokers paused and disks full, in milliseconds.
const LASTING_MS: Range<u64> = 2_000..5_000;
/// How long stopped brokers stay down.
const DOWN_MS: Range<u64> = 0..3_000;
/// How long a flapping path is down, and then up.
const FLAP_MS: Range<u64> = 100..1_500;
const FLAPS: usize = 3;
/// The space that is left on a full disk.
const FREE_BYTES: [u64; 3] = [0, 8 << 10, 256 << 10];
const BALLAST_BYTES: usize = 256 << 10;
/// Twice the size of the WAL at which checkpoints are forced.
const BALLAST_MESSAGES: u64 = DISK_BYTES / 8 / BALLAST_BYTES as u64;
/// The answer to a removal whose earlier attempt took effect.
const NOT_A_MEMBER: u64 = 10044;
/// How long a fault tries requests that need a quorum, which the other faults may deny it.
const QUORUM_WAIT_MAX: Duration = Duration::from_secs(12);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Victims {
    One,
    Majority,
    All,
}

/// One kind of fault. Its brokers are chosen at random.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    Kill(Victims),
    /// SIGSTOP, then SIGCONT.
    Pause(Victims),
    Terminate,
    LameDuck,
    /// A minority and the others do not reach each other.
    Partition,
    /// One broker hears the others, but is not heard.
    Mute,
    /// One broker is heard, but hears no other.
    Deafen,
    /// Two brokers do not reach each other; the others reach both.
    Separate,
    /// A partition that comes and goes.
    Flap,
    /// About half of one broker's connections to the others silently stop carrying packets, for good.
    DropConnections,
    /// What was not synced may be lost.
    CutPower(Victims),
    FillDisk(Victims),
    /// One broker is down while the others truncate their logs, so that it catches up by snapshots.
    Absence,
    /// The same for a broker that is paused, and so has its replicas open when the snapshots arrive.
    LongPause,
    Corrupt,
    /// One broker returns with an empty store.
    ReplaceStore,
    /// The same after it was removed from the cluster.
    RemoveServer,
}

use Fault::*;
use Victims::*;

const ALL: [Fault; 21] = [
    Kill(One),
    Kill(Majority),
    Pause(One),
    Pause(Majority),
    Terminate,
    LameDuck,
    Partition,
    Mute,
    Deafen,
    Separate,
    Flap,
    DropConnections,
    CutPower(One),
    CutPower(All),
    FillDisk(One),
    FillDisk(Majority),
    Absence,
    LongPause,
    Corrupt,
    ReplaceStore,
    RemoveServer,
];

/// The faults that this machine allows; if some are named, only those.
pub fn chosen(machine: &Machine, named: &[String]) -> Result<Vec<Fault>, String> {
    let is_named = |fault: &Fault| named.iter().any(|part| format!("{fault:?}").contains(part));
    let mut chosen = ALL.to_vec();
    chosen.retain(|fault| fault.is_possible(machine) && (named.is_empty() || is_named(fault)));
    match chosen.is_empty() {
        true => Err(format!(
            "none of {named:?} is possible here; the faults are {ALL:?}"
        )),
        false => Ok(chosen),
    }
}

/// Deals the faults into rounds. Three replicas tolerate one lost store, so no round destroys two, and one destroys
/// none so that streams can be scaled down in it.
pub fn deal(faults: &[Fault], rng: &mut StdRng) -> Vec<Vec<Fault>> {
    let (destructive, mut others): (Vec<Fault>, Vec<Fault>) =
        faults.iter().partition(|fault| fault.destroys_data());
    let mut rounds = vec![Vec::new()];
    rounds.extend(destructive.into_iter().map(|fault| vec![fault]));
    others.shuffle(rng);
    for (round, fault) in (0..rounds.len()).cycle().zip(others) {
        rounds[round].push(fault);
    }
    rounds.retain(|round| !round.is_empty());
    rounds.iter_mut().for_each(|round| round.shuffle(rng));
    rounds.shuffle(rng);
    rounds
}

impl Fault {
    pub fn destroys_data(self) -> bool {
        matches!(self, Corrupt | ReplaceStore | RemoveServer)
    }

    fn is_in_network(self) -> bool {
        matches!(
            self,
            Partition | Mute | Deafen | Separate | Flap | DropConnections
        )
    }

    fn is_possible(self, machine: &Machine) -> bool {
        match self {
            CutPower(_) | FillDisk(_) => machine.has_disks,
            RemoveServer => machine.is_weir,
            _ => !self.is_in_network() || machine.network.is_some(),
        }
    }

    fn victims(self, brokers: usize, rng: &mut StdRng) -> usize {
        match self {
            Kill(victims) | Pause(victims) | CutPower(victims) | FillDisk(victims) => match victims
            {
                One => 1,
                Majority => brokers / 2 + 1,
                All => brokers,
            },
            Partition | Flap => rng.random_range(1..=(brokers - 1) / 2),
            Separate => 2,
            _ => 1,
        }
    }

    /// The paths that a network fault cuts, as sender and receiver.
    fn cuts(self, victims: &[usize], others: &[usize]) -> Vec<(usize, usize)> {
        let out = || {
            victims
                .iter()
                .flat_map(|from| others.iter().map(|to| (*from, *to)))
        };
        let back = || out().map(|(from, to)| (to, from));
        match self {
            Mute => out().collect(),
            Deafen => back().collect(),
            Separate => vec![(victims[0], victims[1]), (victims[1], victims[0])],
            _ => out().chain(back()).collect(),
        }
    }
}

pub struct Injector<'a> {
    pub machine: &'a Machine,
    pub api: &'a Api,
    pub journal: &'a Journal,
    /// Held by a fault that needs the other brokers to serve, so that two of them do not wait for each other.
    pub quorum: Mutex<()>,
}

impl Injector<'_> {
    /// Injects a fault, and ends it.
    pub async fn inject(&self, fault: Fault, rng: &mut StdRng) {
        let mut brokers: Vec<usize> = (0..self.machine.size()).collect();
        brokers.shuffle(rng);
        let (victims, others) = brokers.split_at(fault.victims(brokers.len(), rng));
        let network = self.machine.network.as_ref();
        let network = network.filter(|_| fault.is_in_network());
        let _quorum = match fault {
            Absence | LongPause | RemoveServer => Some(self.quorum.lock().await),
            _ => None,
        };
        let mut nodes = match network {
            Some(_) => Vec::new(),
            None => self.machine.lock(victims).await,
        };
        self.journal.log(format_args!("{fault:?} {victims:?}"));
        match (fault, network) {
            (DropConnections, Some(network)) => drop_connections(network, victims[0], rng).await,
            (Flap, Some(network)) => {
                for _ in 0..FLAPS {
                    cut(network, &fault.cuts(victims, others), draw(FLAP_MS, rng)).await;
                    sleep(draw(FLAP_MS, rng)).await;
                }
            }
            (_, Some(network)) => {
                cut(network, &fault.cuts(victims, others), draw(LASTING_MS, rng)).await
            }
            (Pause(_) | LongPause, None) => {
                nodes.iter().for_each(|node| node.signal(Signal::STOP));
                sleep(draw(LASTING_MS, rng)).await;
                if fault == LongPause {
                    self.write_ballast().await;
                }
                nodes.iter().for_each(|node| node.signal(Signal::CONT));
            }
            (FillDisk(_), None) => fill_disks(&mut nodes, rng).await,
            (_, None) => self.restart(fault, &mut nodes, rng).await,
        }
        self.journal
            .log(format_args!("  end of {fault:?} {victims:?}"));
    }

    /// The faults that end processes.
    async fn restart(&self, fault: Fault, nodes: &mut [MutexGuard<'_, Node>], rng: &mut StdRng) {
        let peer_id = match fault {
            RemoveServer => nodes[0].setup().json("/quorumz").await["peer"].take(),
            _ => json!(null),
        };
        let signal = match fault {
            Terminate => Signal::TERM,
            LameDuck => Signal::USR2,
            _ => {
                // All at once: none may see another one die.
                nodes.iter().for_each(|node| node.signal(Signal::KILL));
                Signal::KILL
            }
        };
        for node in &mut *nodes {
            if !node.stop(signal).await && signal != Signal::KILL {
                let name = &node.setup().name;
                self.journal
                    .violation(format!("{name} failed to exit cleanly after {fault:?}"));
            }
            match fault {
                CutPower(_) => node
                    .disk()
                    .lose_power()
                    .expect("the disk can be mounted again"),
                ReplaceStore | RemoveServer => {
                    node.replace_store().expect("the store can be replaced")
                }
                Corrupt => {
                    let done =
                        corrupt(&node.setup().store_dir, rng).expect("the store is writable");
                    self.journal.log(format_args!("  {}", done.join(", ")));
                }
                _ => {}
            }
        }
        sleep(draw(DOWN_MS, rng)).await;
        match fault {
            Absence => self.write_ballast().await,
            RemoveServer => {
                // By id, so that a late request cannot remove the broker's new store.
                let body = json!({"peer_id": peer_id});
                let remove = async || match self.api.system().call("SERVER.REMOVE", &body).await {
                    Err(failure) if failure.code != Some(NOT_A_MEMBER) => Err(failure.into()),
                    _ => Ok(()),
                };
                if let Err(failure) = eventually(QUORUM_WAIT_MAX, remove).await {
                    self.journal
                        .log(format_args!("  the removal failed {failure}"));
                }
            }
            _ => {}
        }
        for node in nodes {
            node.start().await;
        }
    }

    async fn write_ballast(&self) {
        let (subject, payload) = (subject(BALLAST, 0), Bytes::from(vec![b'b'; BALLAST_BYTES]));
        let written = timeout(QUORUM_WAIT_MAX, async {
            for _ in 0..BALLAST_MESSAGES {
                let publish = async || {
                    Ok(self
                        .api
                        .any()
                        .publish(&subject, &[], payload.clone())
                        .await?)
                };
                eventually(QUORUM_WAIT_MAX, publish).await.ok();
            }
        });
        if written.await.is_err() {
            self.journal.log("  only a part of the ballast was written");
        }
    }
}

fn draw(millis: Range<u64>, rng: &mut StdRng) -> Duration {
    Duration::from_millis(rng.random_range(millis))
}

async fn cut(network: &Network, paths: &[(usize, usize)], lasting: Duration) {
    paths.iter().for_each(|(from, to)| network.cut(*from, *to));
    sleep(lasting).await;
    paths.iter().for_each(|(from, to)| network.heal(*from, *to));
}

async fn drop_connections(network: &Network, broker: usize, rng: &mut StdRng) {
    let lasting = draw(LASTING_MS, rng);
    // Another fault may have the broker down.
    let connected = async || match network.flows(broker) {
        flows if flows.is_empty() => Err(String::new()),
        flows => Ok(flows),
    };
    let flows = eventually(QUORUM_WAIT_MAX, connected)
        .await
        .unwrap_or_default();
    for flow in flows.sample(rng, flows.len().div_ceil(2)) {
        network.black_hole(*flow);
    }
    sleep(lasting).await;
}

async fn fill_disks(nodes: &mut [MutexGuard<'_, Node>], rng: &mut StdRng) {
    for node in &mut *nodes {
        let files = node.disk().files();
        let space = files.space(Path::new("/")).expect("the disk has a root");
        let free = FREE_BYTES.choose(rng).expect("there are sizes");
        files.set_capacity_bytes(Some(space.total - space.free + free));
    }
    sleep(draw(LASTING_MS, rng)).await;
    if rng.random_ratio(1, 3) {
        nodes[0].stop(Signal::KILL).await;
        nodes[0].start().await;
        sleep(draw(DOWN_MS, rng)).await;
    }
    for node in nodes {
        node.disk().files().set_capacity_bytes(Some(DISK_BYTES));
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng as _;

    use super::*;

    #[test]
    fn every_fault_is_dealt_once_and_no_round_destroys_two_stores() {
        let rounds = deal(&ALL, &mut StdRng::seed_from_u64(1));
        let dealt = rounds.concat();
        assert!(dealt.len() == ALL.len() && ALL.iter().all(|fault| dealt.contains(fault)));
        let destroyed = |round: &Vec<Fault>| round.iter().filter(|it| it.destroys_data()).count();
        let mut destroyed: Vec<usize> = rounds.iter().map(destroyed).collect();
        destroyed.sort();
        assert_eq!(destroyed, [0, 1, 1, 1]);
    }
}
