//! Tracks the JetStream peers of the cluster: maps the node ids that consensus uses to the addresses of their routes.

mod duplicates;
mod foreign;
mod verdict;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use consensus::formation::ClusterId;
use consensus::{BoxFuture, NodeId};
use engine::Engine;
use engine::foreign::{ForeignStore, StoreState};
use engine::level::{ActiveLevel, Level, LevelRange};
use engine::peer::{Hello, Lineage, PeerCalls, UnsupportedRpc};
use engine::witness::{Fenced, Twin};
use parking_lot::RwLock;
use peers::failure_detector::FailureDetector;
use peers::{self, Channel, Dialer, PeerStream, Peers, Reply, Service};
use serde_json::Value;
use sockets::{Hub, PeerHello, RouteEvent, WatchId};
use tokio::net::TcpStream;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

use crate::{bootstrap, old_store};

/// Connection attempts to the address of a disconnected server, to detect that its process has exited.
const EXIT_PROBES: usize = 5;
const EXIT_PROBE_TIMEOUT: Duration = Duration::from_millis(250);
const EXIT_PROBE_INTERVAL: Duration = Duration::from_millis(20);

/// The clusters and stores that were found to be fenced since this process started. It outlasts a restart of JetStream,
/// which acts on it.
pub type Superseded = Arc<watch::Sender<BTreeSet<Fenced>>>;

/// The peers that this server has a route to.
#[derive(Clone)]
pub struct Links {
    hub: Arc<Hub>,
    local_node: NodeId,
    level: ActiveLevel,
    /// The store's lineage, as the engine last reported it.
    lineage: Arc<RwLock<Lineage>>,
    store: watch::Sender<StoreState>,
    /// The clusters that the configuration fences.
    fenced: Arc<BTreeSet<ClusterId>>,
    superseded: Superseded,
    /// The server ids of the [`duplicates`] that this server refuses.
    refused: watch::Sender<BTreeSet<String>>,
    has_waiting: Arc<Notify>,
    table: Arc<RwLock<PeerTable>>,
    detector: Arc<FailureDetector>,
    max_rtt: Duration,
}

/// The addresses and announced state of the peers.
#[derive(Default)]
struct PeerTable {
    connected: BTreeMap<NodeId, PeerEntry>,
    /// The processes whose node id another one has, by server id, until [`duplicates`] has decided.
    waiting: BTreeMap<String, (NodeId, PeerEntry)>,
    departed: foreign::Departed,
    /// The processes that have this server's own node id, by server id.
    twins: BTreeMap<String, Twin>,
    /// Set once enough peers have taken this process for a duplicate.
    is_duplicate: bool,
}

#[derive(Clone)]
struct PeerEntry {
    /// Identifies the process: it changes with a restart, perhaps on another machine.
    server_id: String,
    server_name: String,
    address: String,
    levels: LevelRange,
    lineage: Lineage,
    store: StoreState,
    /// Whether it takes this process for a duplicate.
    refuses_us: bool,
}

impl PeerEntry {
    /// `None` until its store belongs to a cluster.
    fn store(&self) -> Option<ForeignStore> {
        Some(ForeignStore {
            cluster: self.lineage.cluster?,
            server: self.server_name.clone(),
            state: self.store,
        })
    }
}

impl PeerTable {
    /// Returns whether the node was known under another server id or address.
    fn upsert(&mut self, node: NodeId, entry: PeerEntry) -> bool {
        let known = self.connected.get(&node).is_some_and(|known| {
            known.server_id != entry.server_id || known.address != entry.address
        });
        self.departed.remove(&entry.server_name);
        let server_id = entry.server_id.clone();
        let former = self.connected.insert(node, entry);
        // It may only be frozen.
        if let Some(former) = former.filter(|former| former.server_id != server_id) {
            self.waiting
                .insert(former.server_id.clone(), (node, former));
        }
        known
    }

    /// Whether at least half of the connected `voters` take this process for a duplicate. Other peers may belong to a
    /// copy of the cluster, so they decide only if no voter is connected: an old copy of a store may know none of them.
    fn is_refused(&self, voters: &BTreeSet<NodeId>) -> bool {
        let has_voter = self.connected.keys().any(|node| voters.contains(node));
        let peers = (self.connected.iter()).filter(|(node, _)| !has_voter || voters.contains(node));
        let refusals = peers.clone().filter(|(_, peer)| peer.refuses_us).count();
        refusals > 0 && 2 * refusals >= peers.count()
    }

    fn has_other_process(&self, node: NodeId, server_id: &str) -> bool {
        (self.connected.get(&node)).is_some_and(|known| known.server_id != server_id)
    }

    fn is_starting(&self, node: NodeId) -> bool {
        (self.connected.get(&node)).is_some_and(|known| known.store.waits_at.is_some())
    }

    /// The address and the server id of a peer.
    fn location(&self, node: NodeId) -> Option<(String, String)> {
        let entry = self.connected.get(&node)?;
        Some((entry.address.clone(), entry.server_id.clone()))
    }

    /// Removes the node of a server id whose process or route has ended. `None` if the id is of an earlier process: the
    /// routes of a machine that lost power time out long after it is back.
    fn remove_process(&mut self, server_id: &str) -> Option<NodeId> {
        self.waiting.remove(server_id);
        self.twins.remove(server_id);
        let mut known = self.connected.iter();
        let (node, _) = known.find(|(_, entry)| entry.server_id == server_id)?;
        let node = *node;
        if let Some(store) = self.connected.remove(&node)?.store() {
            self.departed.insert(store);
        }
        Some(node)
    }
}

impl Links {
    pub fn new(
        hub: Arc<Hub>,
        local_node: NodeId,
        level: ActiveLevel,
        max_rtt: Duration,
        fenced: BTreeSet<ClusterId>,
        superseded: Superseded,
    ) -> Self {
        Links {
            hub,
            local_node,
            level,
            lineage: Arc::default(),
            store: watch::Sender::default(),
            fenced: Arc::new(fenced),
            superseded,
            refused: watch::Sender::default(),
            has_waiting: Arc::default(),
            table: Arc::default(),
            detector: Arc::new(FailureDetector::new(max_rtt)),
            max_rtt,
        }
    }

    fn hello(&self) -> Value {
        Hello {
            node: self.local_node,
            levels: self.level.range(),
            lineage: self.lineage.read().clone(),
            store: *self.store.borrow(),
            duplicates: self.refused.borrow().clone(),
        }
        .encode()
    }

    fn foreign_stores(&self) -> Vec<ForeignStore> {
        let Some(own) = self.lineage.read().cluster else {
            return Vec::new();
        };
        let table = self.table.read();
        let is_foreign = |entry: &&PeerEntry| entry.lineage.cluster != Some(own);
        let connected = table.connected.values().filter(is_foreign);
        let stores = connected.filter_map(PeerEntry::store);
        stores.chain(table.departed.foreign_to(own)).collect()
    }

    /// Whether a peer is on the same side of every forced recovery.
    fn shares_lineage(&self, node: NodeId, theirs: &Lineage) -> bool {
        let ours = self.lineage.read();
        let verdict = match theirs.fences(&ours) {
            true => ours.cluster.map(Fenced::Cluster),
            false => theirs
                .fenced_stores
                .get(&self.local_node)
                .copied()
                .map(Fenced::Store),
        };
        if let Some(fenced) = verdict {
            self.superseded.send_if_modified(|all| all.insert(fenced));
            return false;
        }
        let is_fenced = |id| {
            self.fenced.contains(&id) || self.superseded.borrow().contains(&Fenced::Cluster(id))
        };
        !ours.fences(theirs)
            && !theirs.cluster.is_some_and(is_fenced)
            && !ours.fenced_stores.contains(&node)
    }

    /// Whether a peer may take part; logs the refusal if not.
    fn check(&self, peer: NodeId, entry: &PeerEntry) -> bool {
        let is_shared = self.shares_lineage(peer, &entry.lineage);
        if !is_shared {
            tracing::warn!(
                %peer,
                address = entry.address,
                "JetStream peer refused: a forced recovery separates it from this server"
            );
        }
        is_shared && self.check_levels(peer, entry)
    }

    /// Whether a peer shares a feature level with this server; logs the refusal if not.
    fn check_levels(&self, peer: NodeId, entry: &PeerEntry) -> bool {
        let ours = self.level.range();
        // In a cluster below the floor, an empty server would be given replicas that it cannot open.
        let is_joining = self.lineage.read().cluster.is_none() && entry.lineage.cluster.is_some();
        let is_too_early = is_joining && entry.levels.min < Level::FLOOR;
        let is_compatible = ours.overlaps(entry.levels) && !is_too_early;
        if !is_compatible {
            tracing::error!(
                %peer,
                address = entry.address,
                peer_levels = %entry.levels,
                own_levels = %ours,
                "JetStream peer refused: no common feature level; upgrade the older server, and raise any max_feature_level"
            );
        }
        is_compatible
    }

    /// Announces each new feature level, lineage and store state, and drops the peers that do not fit them.
    async fn announce(self, engine: Engine, peers: Peers) {
        let mut levels = self.level.changes();
        let mut lineages = engine.lineage();
        let mut stores = self.store.subscribe();
        let mut duplicates = self.refused.subscribe();
        loop {
            let lineage = lineages.borrow_and_update().clone();
            let is_member = lineage.cluster.is_some();
            let former = std::mem::replace(&mut *self.lineage.write(), lineage);
            self.hub.routes.set_info_extra(self.hello());
            if is_member && former.cluster.is_none() {
                // A member also works with the peers that an empty server refuses.
                self.hub
                    .routes
                    .replay(|event| self.on_route_event(event, &engine, &peers));
            }
            let mut refused = Vec::new();
            self.table.write().connected.retain(|node, entry| {
                let is_compatible = self.check(*node, entry);
                refused.extend((!is_compatible).then_some(*node));
                is_compatible
            });
            for node in refused {
                self.disconnect(node, &engine, &peers);
            }
            let changed = tokio::select! {
                changed = levels.changed() => changed,
                changed = lineages.changed() => changed,
                changed = stores.changed() => changed,
                changed = duplicates.changed() => changed,
            };
            if changed.is_err() {
                return;
            }
        }
    }

    fn disconnect(&self, node: NodeId, engine: &Engine, peers: &Peers) {
        peers.forget(node);
        engine.peer_changed(node, false);
        self.detector.unwatch(node);
    }

    /// Takes a peer's announcement.
    fn connect(&self, node: NodeId, entry: PeerEntry, engine: &Engine, peers: &Peers) {
        let server_id = entry.server_id.clone();
        // Checked under the lock, so that a concurrent raise of the level cannot miss the peer.
        let mut table = self.table.write();
        if self.refused.borrow().contains(&server_id) {
            return;
        }
        if table.has_other_process(node, &server_id) {
            self.has_waiting.notify_one();
            // After a power loss, a restarted server arrives before its old route times out.
            let is_namesake = table.connected[&node].server_name == entry.server_name;
            if !(is_namesake && self.detector.is_suspected(node)) {
                table.waiting.insert(server_id, (node, entry));
                return;
            }
        }
        table.waiting.remove(&server_id);
        if !self.check(node, &entry) {
            table.connected.remove(&node);
            drop(table);
            return self.disconnect(node, engine, peers);
        }
        let is_known = table.connected.contains_key(&node);
        let has_moved = table.upsert(node, entry);
        drop(table);
        if is_known && !has_moved {
            // The peer only updated its announcement.
            return;
        }
        if has_moved {
            peers.forget(node);
        }
        engine.peer_changed(node, true);
        self.detect_failure(node, &server_id, engine, peers);
    }

    /// Notifies JetStream of peers that connect and disconnect.
    fn on_route_event(&self, event: &RouteEvent, engine: &Engine, peers: &Peers) {
        match Hello::decode(&event.extra) {
            Some(hello) if event.up => {
                let node = hello.node;
                if node == self.local_node {
                    return self.meet_twin(event, &hello);
                }
                // A twin may have set its store aside.
                self.table.write().twins.remove(&event.server_id);
                let own_id = &self.hub.shared.options().server.server_id;
                let entry = PeerEntry {
                    server_id: event.server_id.clone(),
                    server_name: event.server_name.clone(),
                    address: event.address.clone(),
                    levels: hello.levels,
                    lineage: hello.lineage,
                    store: hello.store,
                    refuses_us: hello.duplicates.contains(own_id),
                };
                self.connect(node, entry, engine, peers);
                let voters = engine.meta().group().map(|meta| meta.members().voters);
                let mut table = self.table.write();
                table.is_duplicate |= table.is_refused(&voters.unwrap_or_default());
            }
            _ => {
                (self.refused).send_if_modified(|all| all.remove(&event.server_id));
                let Some(node) = self.table.write().remove_process(&event.server_id) else {
                    return;
                };
                self.disconnect(node, engine, peers);
                if event.up {
                    // A connected peer that withdraws its hello has turned JetStream off.
                    engine.peer_ended(node);
                } else {
                    let (links, address) = (self.clone(), event.address.clone());
                    tokio::spawn(links.notify_if_exited(node, address, engine.clone()));
                }
            }
        }
    }

    fn meet_twin(&self, event: &RouteEvent, hello: &Hello) {
        let is_of_cluster = hello.lineage.cluster == self.lineage.read().cluster;
        if !self.shares_lineage(hello.node, &hello.lineage) || !is_of_cluster {
            return;
        }
        let twin = Twin {
            name: event.server_name.clone(),
            waits_at: hello.store.waits_at,
        };
        let known = self
            .table
            .write()
            .twins
            .insert(event.server_id.clone(), twin);
        if known.is_none() {
            tracing::error!(
                server = event.server_name,
                "another server runs with a copy of the same store"
            );
        }
    }

    /// Notifies JetStream if a peer's process seems to have exited, so that it stops retrying. A firewall looks the same.
    async fn notify_if_exited(self, node: NodeId, address: String, engine: Engine) {
        if !has_exited(&address).await {
            return;
        }
        // The peer may have reconnected meanwhile.
        let table = self.table.read();
        if !table.connected.contains_key(&node) {
            engine.peer_ended(node);
        }
    }

    /// Notifies JetStream when a server stops answering although its route is open.
    fn detect_failure(&self, node: NodeId, server_id: &str, engine: &Engine, peers: &Peers) {
        let (peers, others) = (peers.clone(), peers.clone());
        let probe = Arc::new(move |limit| {
            let answer = peers.ping(node, limit);
            Box::pin(async move { answer.await.is_ok() }) as BoxFuture<'static, bool>
        });
        let (engine, hub, server_id) = (engine.clone(), self.hub.clone(), server_id.to_owned());
        let on_change = Box::new(move |is_up| {
            hub.routes.set_responsive(&server_id, is_up);
            others.reconnect(node);
            engine.peer_changed(node, is_up);
        });
        self.detector.watch(node, probe, on_change);
    }
}

/// The cluster side of this server's JetStream: serves peer RPCs and tracks the peers.
pub struct PeerServices {
    links: Links,
    peers: Peers,
    watch: WatchId,
    tasks: JoinSet<()>,
}

impl PeerServices {
    /// Serves peer RPCs, announces this server, and watches routes connect and disconnect.
    pub fn start(links: Links, peers: Peers, engine: Engine) -> PeerServices {
        let (hub, max_rtt) = (links.hub.clone(), links.max_rtt);
        let waiting_bytes_max = peers.waiting_bytes_max();
        *links.lineage.write() = engine.lineage().borrow().clone();
        links.store.send_replace(engine.store_state());
        let service = Arc::new(RpcService(engine.clone(), links.clone()));
        hub.routes
            .on_peer_stream(Arc::new(move |hello: PeerHello, stream| {
                let table = &service.1.table;
                if let Some(from) = Hello::decode(&hello.hello)
                    && !table.read().has_other_process(from.node, &hello.server_id)
                {
                    let stream: Box<dyn PeerStream> = Box::new(stream);
                    task_cpu::spawn_chained(
                        "peer",
                        peers::serve(from, stream, service.clone(), max_rtt, waiting_bytes_max),
                    );
                }
            }));
        hub.routes.set_info_extra(links.hello());
        let mut tasks = JoinSet::new();
        tasks.spawn(task_cpu::measure(
            "peer",
            links.clone().announce(engine.clone(), peers.clone()),
        ));
        tasks.spawn(task_cpu::measure(
            "peer",
            verdict::run(links.clone(), engine.clone()),
        ));
        tasks.spawn(task_cpu::measure(
            "peer",
            duplicates::run(links.clone(), engine.clone(), peers.clone()),
        ));
        let (watcher, callers) = (links.clone(), peers.clone());
        let watch = hub.routes.on_change(Arc::new(move |event: &RouteEvent| {
            watcher.on_route_event(event, &engine, &callers);
        }));
        PeerServices {
            links,
            peers,
            watch,
            tasks,
        }
    }

    /// Announces that JetStream has stopped here, and stops all tasks and peer connections.
    pub async fn stop(mut self) {
        self.tasks.shutdown().await;
        let hub = &self.links.hub;
        hub.routes.set_info_extra(Value::Null);
        hub.routes.end_peer_streams();
        hub.routes.unwatch(self.watch);
        self.links.detector.unwatch_all();
        *self.links.table.write() = PeerTable::default();
        self.peers.forget_all();
    }
}

/// Whether a server's last address refuses connections.
async fn has_exited(address: &str) -> bool {
    for _ in 0..EXIT_PROBES {
        let probe = tokio::time::timeout(EXIT_PROBE_TIMEOUT, TcpStream::connect(address));
        if let Ok(Err(error)) = probe.await
            && error.kind() == io::ErrorKind::ConnectionRefused
        {
            return true;
        }
        // An exiting process may close its listener after its routes.
        tokio::time::sleep(EXIT_PROBE_INTERVAL).await;
    }
    false
}

impl Dialer for Links {
    fn dial(&self, to: NodeId) -> BoxFuture<'static, io::Result<Box<dyn PeerStream>>> {
        let links = self.clone();
        Box::pin(async move {
            let Some((address, server_id)) = links.table.read().location(to) else {
                return Err(io::Error::new(
                    io::ErrorKind::NotConnected,
                    "no route to the server",
                ));
            };
            // Another store may have the address by now. Its votes and acknowledgements must not count as this node's.
            let (routes, hello) = (&links.hub.routes, links.hello());
            let stream = routes.dial_peer(&address, &server_id, &hello).await?;
            Ok(Box::new(stream) as Box<dyn PeerStream>)
        })
    }
}

/// Sends JetStream's RPCs to peers.
pub struct RpcClient {
    pub links: Links,
    pub peers: Peers,
}

impl PeerCalls for RpcClient {
    fn call(
        &self,
        to: NodeId,
        request: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'static, Option<Bytes>> {
        let call = self.peers.rpc(to, request, timeout);
        Box::pin(async move { call.await.ok() })
    }

    fn is_online(&self, node: NodeId) -> bool {
        let is_connected = self.links.table.read().connected.contains_key(&node);
        node == self.links.local_node || is_connected && !self.links.detector.is_suspected(node)
    }

    fn online(&self) -> Vec<NodeId> {
        let mut nodes: Vec<NodeId> = self.links.table.read().connected.keys().copied().collect();
        nodes.retain(|node| self.is_online(*node));
        nodes
    }

    fn supports(&self, node: NodeId, level: Level) -> bool {
        let table = self.links.table.read();
        (table.connected.get(&node)).is_none_or(|peer| peer.levels.max >= level)
    }

    fn cluster_of(&self, node: NodeId) -> Option<ClusterId> {
        let table = self.links.table.read();
        table.connected.get(&node)?.lineage.cluster
    }

    fn expected_servers(&self) -> Option<usize> {
        bootstrap::expected_servers(&self.links.hub)
    }

    fn meets_older_cluster(&self) -> bool {
        let peers = self.links.hub.routes.peers();
        peers.iter().any(old_store::is_announced_by)
    }

    fn foreign_stores(&self) -> Vec<ForeignStore> {
        self.links.foreign_stores()
    }

    fn fenced(&self) -> BTreeSet<Fenced> {
        let mut fenced = self.links.superseded.borrow().clone();
        if self.links.table.read().is_duplicate {
            fenced.insert(Fenced::Duplicate(self.links.local_node));
        }
        fenced
    }

    fn twins(&self) -> Vec<Twin> {
        self.links.table.read().twins.values().cloned().collect()
    }
}

/// Serves the consensus and JetStream RPCs of peers.
struct RpcService(Engine, Links);

impl Service for RpcService {
    fn admits(&self, peer: &Hello) -> bool {
        self.0.env().level.range().overlaps(peer.levels)
            && self.1.shares_lineage(peer.node, &peer.lineage)
    }

    fn handle(&self, from: NodeId, mut request: Bytes) -> Reply {
        match request.try_get_u8().ok().and_then(Channel::of) {
            Some(Channel::Consensus) => {
                let answer = self.0.handle_consensus(from, request);
                Box::pin(async move { Ok(answer.await) })
            }
            Some(Channel::JetStream) => {
                let engine = self.0.clone();
                Box::pin(async move { engine.handle_peer(from, request).await })
            }
            Some(Channel::Ping) => Box::pin(async { Ok(Bytes::new()) }),
            None => Box::pin(async { Err(UnsupportedRpc::new("unknown channel")) }),
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_server_has_exited_when_its_port_refuses_connections() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        assert!(!has_exited(&address).await);
        drop(listener);
        assert!(has_exited(&address).await);
    }

    fn entry(server_id: &str, address: &str) -> PeerEntry {
        PeerEntry {
            server_id: server_id.to_owned(),
            address: address.to_owned(),
            levels: LevelRange::default(),
            lineage: Lineage::default(),
            server_name: String::new(),
            store: StoreState::default(),
            refuses_us: false,
        }
    }

    #[test]
    fn other_peers_refuse_a_duplicate_only_if_no_voter_is_connected() {
        let mut table = PeerTable::default();
        for node in 2..=5 {
            let mut peer = entry(&node.to_string(), "");
            peer.refuses_us = node >= 4;
            table.upsert(NodeId(node), peer);
        }
        assert!(!table.is_refused(&[1, 2, 3].map(NodeId).into()));
        assert!(table.is_refused(&[1, 3, 4].map(NodeId).into()));
        assert!(table.is_refused(&[NodeId(1)].into()));
    }

    #[test]
    fn a_closed_route_to_an_earlier_process_removes_no_peer() {
        let mut table = PeerTable::default();
        let node = NodeId(2);
        assert!(!table.upsert(node, entry("FIRST", "10.0.0.1:6222")));
        assert!(!table.upsert(node, entry("FIRST", "10.0.0.1:6222")));
        // The node restarts after a power loss, before its old route times out.
        assert!(table.upsert(node, entry("SECOND", "10.0.0.2:6222")));
        assert_eq!(table.remove_process("FIRST"), None);
        assert!(table.connected.contains_key(&node));
        assert_eq!(table.remove_process("SECOND"), Some(node));
        assert!(!table.connected.contains_key(&node));
    }
}
