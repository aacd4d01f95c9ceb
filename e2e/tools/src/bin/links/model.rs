//! A random arrangement of clusters, its configuration, and who can reach whom. Shares no code with the broker.

use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

use crate::lab::Kind;

pub const ACCOUNTS: [&str; 2] = ["a", "b"];
const CORE_CLUSTERS_MAX: usize = 3;
const LEAF_CLUSTERS_MAX: usize = 3;
const CLUSTER_SIZES: [usize; 5] = [1, 1, 2, 2, 3];

/// Clusters without a hub form a super-cluster. The others hang below them in trees.
#[derive(Debug)]
pub struct Topology {
    pub clusters: Vec<Cluster>,
}

#[derive(Debug)]
pub struct Cluster {
    pub kind: Kind,
    size: usize,
    /// An earlier cluster.
    pub hub: Option<usize>,
    /// For each account, whether it is bound to the hub.
    pub is_bound: [bool; ACCOUNTS.len()],
    compression: &'static str,
}

#[derive(Clone, Copy, PartialEq)]
pub struct Server {
    pub cluster: usize,
    number: usize,
}

impl Server {
    pub fn name(self) -> String {
        format!("c{}s{}", self.cluster, self.number)
    }
}

impl Topology {
    pub fn random(kinds: &[Kind], rng: &mut StdRng) -> Topology {
        let core = rng.random_range(1..=CORE_CLUSTERS_MAX);
        let leaves = rng.random_range(usize::from(core == 1)..=LEAF_CLUSTERS_MAX);
        let cluster = |index| Cluster {
            // One draw whatever the kinds, so that a seed means the same topology with all of them.
            kind: kinds[usize::from(rng.random::<u8>()) % kinds.len()],
            size: *CLUSTER_SIZES.choose(rng).unwrap(),
            hub: (index >= core).then(|| rng.random_range(0..index)),
            is_bound: [true, rng.random_bool(0.7)],
            compression: ["off", "s2_auto", "s2_fast"].choose(rng).unwrap(),
        };
        let mut clusters: Vec<Cluster> = (0..core + leaves).map(cluster).collect();
        // nats-server before 2.15.3 does not withdraw a closed gateway's interest from its leafnodes, and in the middle of a chain a
        // cluster of it duplicates messages.
        for index in 0..clusters.len() {
            let is_affected = match clusters[index].hub {
                None => core > 1,
                Some(_) => clusters[index].size > 1,
            };
            if is_affected && clusters.iter().any(|it| it.hub == Some(index)) {
                clusters[index].kind = kinds[0];
            }
        }
        Topology { clusters }
    }

    pub fn members(&self, cluster: usize) -> impl Iterator<Item = Server> + use<> {
        (0..self.clusters[cluster].size).map(move |number| Server { cluster, number })
    }

    pub fn servers(&self) -> Vec<Server> {
        (0..self.clusters.len())
            .flat_map(|cluster| self.members(cluster))
            .collect()
    }

    pub fn connects(&self, account: usize, one: Server, other: Server) -> bool {
        self.top(account, one.cluster) == self.top(account, other.cluster)
    }

    /// The highest cluster that an account reaches, or `None` for the super-cluster.
    fn top(&self, account: usize, cluster: usize) -> Option<usize> {
        let hub = self.clusters[cluster].hub?;
        match self.clusters[cluster].is_bound[account] {
            true => self.top(account, hub),
            false => Some(cluster),
        }
    }

    fn core(&self) -> impl Iterator<Item = usize> {
        (0..self.clusters.len()).filter(|index| self.clusters[*index].hub.is_none())
    }

    /// The server's listeners for links. Each is advertised and dialed as `<name.listener.via>`.
    pub fn listeners(&self, server: Server) -> Vec<&'static str> {
        let cluster = &self.clusters[server.cluster];
        let all = [
            ("route", cluster.size > 1),
            ("gateway", cluster.hub.is_none() && self.core().count() > 1),
            (
                "leaf",
                self.clusters
                    .iter()
                    .any(|it| it.hub == Some(server.cluster)),
            ),
        ];
        all.into_iter()
            .filter_map(|(name, has_it)| has_it.then_some(name))
            .collect()
    }

    pub fn config(&self, server: Server) -> String {
        let (name, index) = (server.name(), server.cluster);
        let cluster = &self.clusters[index];
        let urls = |cluster, login: &str, listener: &str| -> Vec<String> {
            let url = |it: Server| format!("nats://{login}<{}.{listener}.via>", it.name());
            self.members(cluster).map(url).collect()
        };
        let mut config = "system_account: SYS\n\
            accounts { SYS {}, a { users: [{user: a, password: p}] }, b { users: [{user: b, password: p}] } }\n"
            .to_owned();
        let mut leafnodes = String::new();
        for listener in self.listeners(server) {
            let listen =
                format!("listen: \"<{name}.{listener}>\", advertise: \"<{name}.{listener}.via>\"");
            match listener {
                "route" => {
                    let routes = urls(index, "", listener);
                    config +=
                        &format!("cluster {{ name: c{index}, {listen}, routes: {routes:?} }}\n");
                }
                "gateway" => {
                    let entry =
                        |it| format!("{{ name: c{it}, urls: {:?} }}\n", urls(it, "", listener));
                    let gateways: String = self.core().map(entry).collect();
                    config += &format!(
                        "gateway {{ name: c{index}, {listen}, gateways: [{gateways}] }}\n"
                    );
                }
                _ => leafnodes = listen,
            }
        }
        if let Some(hub) = cluster.hub {
            let remote = |(account, is_bound): (&&str, bool)| {
                let urls = urls(hub, &format!("{account}:p@"), "leaf");
                let (compression, disabled) = (cluster.compression, !is_bound);
                format!(
                    "{{ urls: {urls:?}, account: {account}, compression: {compression}, disabled: {disabled} }}\n"
                )
            };
            let remotes: String = ACCOUNTS.iter().zip(cluster.is_bound).map(remote).collect();
            leafnodes += &format!("\nremotes: [{remotes}]");
        }
        if !leafnodes.is_empty() {
            config += &format!("leafnodes {{ {leafnodes} }}\n");
        }
        config
    }
}

/// Whether a subscription's filter matches a subject.
pub fn matches(filter: &str, subject: &str) -> bool {
    let mut tokens = subject.split('.');
    for wanted in filter.split('.') {
        match tokens.next() {
            Some(_) if wanted == ">" => return true,
            Some(token) if wanted == "*" || wanted == token => {}
            _ => return false,
        }
    }
    tokens.next().is_none()
}
