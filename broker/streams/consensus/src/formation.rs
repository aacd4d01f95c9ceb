//! Safe cluster bootstrap: how fresh servers agree that they form a cluster.
//!
//! This module does no I/O. [`Formation`] takes [`Event`]s and returns [`Action`]s; the caller owns sockets, disk and
//! clock.
//!
//! **Bootstrap.** Every server is configured with the number of servers to expect. Fresh servers introduce themselves
//! to each other. Once a strict majority of that number is connected, the one with the lowest name becomes the
//! initiator. It picks the founders, and requests a *grant* from each. A server has only one grant, and persists it
//! before responding. The initiator persists the new cluster only when all founders have granted.
//!
//! This is safe because any two majorities share a server, which grants to one initiator at a time. So two sides of a
//! partition, or two overlapping sets, can never both succeed. A grant is released only when the initiator reports that
//! it has abandoned the attempt, or when another server has taken the initiator's name, which means that the
//! initiator's store is gone. Only the loss of a store during the bootstrap, combined with a partition, could break
//! this. An initiator therefore waits a while for all expected servers.
//!
//! Servers without JetStream are left out of the expected number ([`Event::Expected`]). Servers may disagree about it,
//! but none counts fewer than really run JetStream, so majorities still overlap.
//!
//! **Joining.** A fresh server that meets a cluster requests to join it. A server that lost its store returns under its
//! old name with a new ID, and replaces the old member. Two running servers with one name, or stores of two clusters,
//! are refused with a reason. A running server that was removed would at once request to rejoin. It must wait as long
//! as in nats-server, which leaves time to stop it.

mod attempt;
mod member;
mod message;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

pub use message::{ClusterId, Grant, Hello, Identity, Membership, Message, Refusal, Roster};

use crate::NodeId;
use attempt::Attempt;

/// How long a removed server must wait before it may rejoin.
const STAYS_OUT_MS: u64 = 5 * 60 * 1000;

/// A server's own configuration for the bootstrap.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    /// Configured name of this server.
    pub name: String,
    /// Servers of the cluster, this one included: the distinct route URLs, plus one if this server
    /// is not among them.
    pub expected: usize,
    /// How long an initiator waits for the rest once a majority is there, in milliseconds.
    pub settle_ms: u64,
    /// The id that a cluster founded by this server would get; random.
    pub cluster: ClusterId,
}

/// An input to the state machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// A route to this server is up.
    Connected(NodeId),
    /// The last route to this server went down.
    Disconnected(NodeId),
    /// A message arrived from this server.
    Received(NodeId, Message),
    /// A timer tick, expected about four times a second.
    Tick,
    /// The number of servers to expect, excluding those known to have no JetStream. At least two are still expected.
    /// `None` restores the configured number.
    Expected(Option<usize>),
    /// Members only: the servers of the cluster, from the meta group; on each change.
    Roster(Roster),
    /// Members only: the given server is being removed from the cluster.
    Removed(NodeId),
    /// Members only: this server's replica of the meta group has lost its membership. It requests to join until it is a
    /// member again.
    JoinsAnew,
}

/// What the caller has to do, in this order; `Persist` must be durable before the rest is done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Durably replace the stored identity.
    Persist(Identity),
    /// Send the message to this server.
    Send(NodeId, Message),
    /// This server now belongs to a cluster. Open the meta group, as a founder if it is one and otherwise as a joiner.
    /// Emitted once per `Formation`.
    Start(Membership),
    /// Members only: have the leader of the meta group welcome this server, so that it opens its
    /// replica of the meta group, and add it (first as a learner).
    /// `replaces` is the node that had the name before; the leader must refuse if it is still in
    /// touch with that one. Repeated until the roster shows the new server.
    Admit {
        /// The new server.
        node: NodeId,
        /// Its name.
        name: String,
        /// The former holder of the name.
        replaces: Option<NodeId>,
    },
    /// Log the refusal, and close the route to the peer once queued messages have been sent.
    Refuse(NodeId, Refusal),
}

/// One server's state in the bootstrap of its cluster.
#[derive(Debug)]
pub struct Formation {
    settings: Settings,
    identity: Identity,
    /// The connected servers, each with its `Hello` once that has arrived.
    peers: BTreeMap<NodeId, Option<Hello>>,
    /// See [`Event::Expected`].
    reduced_expected: Option<usize>,
    attempt: Option<Attempt>,
    /// Since when a majority is connected.
    majority_since_ms: Option<u64>,
    roster: Option<Roster>,
    /// Servers that were removed lately, and when.
    removed: BTreeMap<NodeId, u64>,
    /// What this server waits for, if it must take part in no bootstrap.
    join_only: Option<&'static str>,
    started: bool,
    now_ms: u64,
    actions: Vec<Action>,
}

impl Formation {
    /// Begins from what is on disk; the first event should be `Tick`.
    pub fn new(settings: Settings, mut identity: Identity) -> Self {
        // The responses to an attempt from before the restart are lost, so abandon the attempt.
        identity.grant.take_if(|it| it.initiator == identity.node);
        Self {
            settings,
            identity,
            peers: BTreeMap::new(),
            reduced_expected: None,
            attempt: None,
            majority_since_ms: None,
            roster: None,
            removed: BTreeMap::new(),
            join_only: None,
            started: false,
            now_ms: 0,
            actions: Vec::new(),
        }
    }

    /// Keeps this server from taking part in a bootstrap: its cluster exists, but cannot be joined yet. `status` says why.
    pub fn join_only(&mut self, status: &'static str) {
        self.join_only = Some(status);
    }

    /// The cluster, once there is one.
    pub fn membership(&self) -> Option<&Membership> {
        self.identity.cluster.as_ref()
    }

    /// Describes what this server is waiting for, for logs and health checks.
    pub fn status(&self) -> String {
        if let Some(membership) = self.membership() {
            return format!("member of cluster {}", membership.cluster);
        }
        if let Some(status) = self.join_only {
            return status.to_owned();
        }
        if self.meets_cluster() {
            return "waiting to be admitted to the cluster; if that has lost its quorum for good, it needs a \
                    forced recovery"
.to_owned();
        }
        if let Some(grant) = &self.identity.grant {
            return format!(
                "waiting for server {:?} to bootstrap the cluster",
                grant.initiator_name
            );
        }
        let connected = self.candidates().len();
        let expected = self.expected();
        if expected == 1 {
            let seconds = attempt::ALONE_WAIT_MS / 1000;
            return format!(
                "the routes name no other server; founding a cluster of one unless one connects within {seconds} s"
            );
        }
        let needed = expected / 2 + 1;
        format!("{connected} of {expected} servers are connected, quorum is {needed}")
    }

    /// The peers that this server considers connected.
    pub fn peers(&self) -> impl Iterator<Item = NodeId> {
        self.peers.keys().copied()
    }

    /// Handles an event at `now_ms`, on any monotonic clock.
    pub fn on_event(&mut self, event: Event, now_ms: u64) -> Vec<Action> {
        self.now_ms = now_ms;
        self.start_if_member();
        match event {
            Event::Connected(peer) => {
                self.peers.insert(peer, None);
                self.send_hello(peer);
            }
            Event::Disconnected(peer) => {
                self.peers.remove(&peer);
                self.lost(peer);
            }
            Event::Received(peer, message) => self.received(peer, message),
            Event::Tick => self.tick(),
            Event::Expected(servers) => self.reduced_expected = servers,
            Event::Roster(roster) => self.new_roster(roster),
            Event::Removed(node) => self.removed(node),
            Event::JoinsAnew => self.ask_to_join(),
        }
        self.consider_attempt();
        std::mem::take(&mut self.actions)
    }

    fn received(&mut self, peer: NodeId, message: Message) {
        match message {
            Message::Hello(hello) => self.hello(peer, hello),
            Message::Ask(grant) => self.asked(peer, grant),
            Message::Granted { attempt } => self.granted(peer, attempt),
            Message::Denied { attempt } => self.denied(attempt),
            Message::Released { attempt } => self.released(peer, attempt),
            Message::Join => self.join_asked(peer),
            Message::Welcome(membership) => self.become_member(membership),
            Message::Refused(refusal) => self.actions.push(Action::Refuse(peer, refusal)),
        }
    }

    fn hello(&mut self, peer: NodeId, hello: Hello) {
        if let Some(refusal) = self.refusal(peer, &hello) {
            self.peers.remove(&peer);
            self.send(peer, Message::Refused(refusal.clone()));
            self.actions.push(Action::Refuse(peer, refusal));
            return;
        }
        self.release_grant_of_predecessor(peer, &hello);
        self.release_stale_grant(peer, &hello);
        match (&self.identity.cluster, &hello.cluster) {
            // The peer may not know yet that a cluster exists.
            (Some(_), None) => self.send_hello(peer),
            (None, Some(cluster)) if cluster.founders.contains(&self.identity.node) => {
                self.become_member(cluster.clone());
            }
            (None, Some(_)) => self.send(peer, Message::Join),
            _ => {}
        }
        self.peers.insert(peer, Some(hello));
    }

    /// Why this peer cannot be of our cluster, if so.
    fn refusal(&self, peer: NodeId, hello: &Hello) -> Option<Refusal> {
        if let (Some(ours), Some(theirs)) = (&self.identity.cluster, &hello.cluster)
            && ours.cluster != theirs.cluster
        {
            return Some(Refusal::OtherCluster {
                name: hello.name.clone(),
                ours: ours.cluster,
                theirs: theirs.cluster,
            });
        }
        // If two servers have the same name, the member stays. Otherwise the one with the lower ID does.
        let same_name = hello.name == self.settings.name && peer != self.identity.node;
        let stays = match (&self.identity.cluster, &hello.cluster) {
            (Some(_), None) => true,
            (None, Some(_)) => false,
            _ => self.identity.node < peer,
        };
        (same_name && stays).then(|| Refusal::DuplicateName {
            name: hello.name.clone(),
        })
    }

    fn tick(&mut self) {
        if let Some(membership) = &self.identity.cluster {
            // The leader that welcomed this server may have lost its leadership before adding it.
            if !membership.founders.contains(&self.identity.node) && !self.is_on_roster() {
                self.ask_to_join();
            }
            return;
        }
        let peers: Vec<NodeId> = self.peers.keys().copied().collect();
        for peer in peers {
            self.send_hello(peer);
        }
        let members = self
            .peers
            .iter()
            .filter(|(_, hello)| hello.as_ref().is_some_and(|hello| hello.cluster.is_some()));
        let members: Vec<NodeId> = members.map(|(peer, _)| *peer).collect();
        for member in members {
            self.send(member, Message::Join);
        }
        self.repeat_attempt();
    }

    /// Requests to join. A member admits only servers whose name it knows, and the connection's initial `Hello` may
    /// have been lost, so it is sent again.
    fn ask_to_join(&mut self) {
        let peers: Vec<NodeId> = self.peers.keys().copied().collect();
        for peer in peers {
            self.send_hello(peer);
            self.send(peer, Message::Join);
        }
    }

    /// Whether a connected server is a member of a cluster.
    fn meets_cluster(&self) -> bool {
        let mut hellos = self.peers.values().flatten();
        hellos.any(|hello| hello.cluster.is_some())
    }

    fn is_on_roster(&self) -> bool {
        let roster = self.roster.as_ref();
        roster.and_then(|roster| roster.get(&self.settings.name)) == Some(&self.identity.node)
    }

    fn become_member(&mut self, membership: Membership) {
        if self.identity.cluster.is_some() {
            return;
        }
        self.abandon_attempt();
        self.identity.cluster = Some(membership);
        self.identity.grant = None;
        self.persist();
        self.start_if_member();
        let peers: Vec<NodeId> = self.peers.keys().copied().collect();
        for peer in peers {
            self.send_hello(peer);
        }
    }

    fn start_if_member(&mut self) {
        if let Some(membership) = &self.identity.cluster
            && !self.started
        {
            self.started = true;
            self.actions.push(Action::Start(membership.clone()));
        }
    }

    fn send_hello(&mut self, to: NodeId) {
        let hello = Hello {
            name: self.settings.name.clone(),
            expected: self.own_expected(),
            cluster: self.identity.cluster.clone(),
            grant: self.identity.grant.clone(),
        };
        self.send(to, Message::Hello(hello));
    }

    fn send(&mut self, to: NodeId, message: Message) {
        self.actions.push(Action::Send(to, message));
    }

    fn persist(&mut self) {
        self.actions.push(Action::Persist(self.identity.clone()));
    }
}
