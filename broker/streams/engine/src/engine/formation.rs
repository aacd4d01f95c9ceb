//! Drives the bootstrap and join protocol of `consensus::formation`.

use std::collections::VecDeque;
use std::sync::atomic::Ordering;
use std::time::Duration;

use consensus::formation::{
    Action, ClusterId, Event, Formation, Identity, Membership, Message, Roster, Settings,
};
use consensus::{NodeId, Start as GroupStart};
use coordination::LocalMember;
use coordination::meta_group::Change;
use futures::FutureExt;
use replicas::peer::{Lineage, Rpc, rpc};
use tokio::sync::mpsc;

use super::Engine;
use crate::identity::store_identity;
use crate::recovery::migration;
use crate::recovery::replica::ReplicaRecovery;

/// The interval at which requests are repeated.
const TICK: Duration = Duration::from_millis(250);
/// Timeout of a protocol message.
const SEND_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of messages held back while the identity cannot be stored. Further ones are dropped, and resent later.
const MAX_ACTIONS: usize = 1024;
/// The maximum number of queued events. Further ones are dropped, and resent later.
const MAX_WAITING: usize = 1024;
const AWAITS_UPGRADE: &str = "waiting for the cluster to reach the lowest feature level of this release; \
    upgrade its servers, and raise any max_feature_level";

/// The bootstrap settings, and the queue of the task that uses them.
pub struct Founding {
    settings: Settings,
    /// The server takes part in no bootstrap, because a forced recovery is under way.
    pub is_join_only: bool,
    pub(super) events: mpsc::Sender<Event>,
    waiting: mpsc::Receiver<Event>,
}

impl Founding {
    /// `expected` counts the servers of the cluster, this one included; `cluster` is the random id
    /// of a cluster founded by this server.
    pub fn new(name: String, expected: usize, settle: Duration, cluster: u64) -> Self {
        let (events, waiting) = mpsc::channel(MAX_WAITING);
        let settings = Settings {
            name,
            expected,
            settle_ms: settle.as_millis() as u64,
            cluster: ClusterId(cluster),
        };
        Founding {
            settings,
            is_join_only: false,
            events,
            waiting,
        }
    }

    pub(super) fn expected(&self) -> usize {
        self.settings.expected
    }
}

/// Bootstraps or joins the cluster, and then handles other servers' requests to join.
pub(super) async fn run(
    engine: Engine,
    founding: Founding,
    identity: Identity,
    changes: mpsc::UnboundedReceiver<Change>,
) {
    let (settings, mut events) = (founding.settings, founding.waiting);
    let (env, meta) = (engine.env(), engine.meta());
    let identity = migration::migrate_store(env, meta, settings.cluster, identity).await;
    announce(&engine.cluster.member, &identity);
    let started = tokio::time::Instant::now();
    engine.cluster.servers.set_start(started, settings.expected);
    let mut formation = Formation::new(settings, identity);
    if founding.is_join_only {
        formation.join_only("waiting for the survivor to finish the forced recovery");
    }
    let mut driver = Driver {
        formation,
        engine,
        changes: Some(changes),
        roster: Roster::new(),
        started,
        last_status: String::new(),
        actions: VecDeque::new(),
        is_stuck: false,
    };
    let mut ticks = tokio::time::interval(TICK);
    loop {
        let event = tokio::select! {
            biased;
            event = events.recv() => event,
            _ = ticks.tick() => Some(Event::Tick),
        };
        let Some(event) = event else { return };
        if event == Event::Tick {
            driver.tick();
        }
        driver.handle(event);
    }
}

fn announce(member: &LocalMember, identity: &Identity) {
    let lineage = Lineage {
        fenced_stores: member.lineage.borrow().fenced_stores.clone(),
        ..Lineage::of(identity)
    };
    if *member.lineage.borrow() != lineage {
        member.lineage.send_replace(lineage);
    }
}

struct Driver {
    formation: Formation,
    engine: Engine,
    /// Held here until the meta group is opened.
    changes: Option<mpsc::UnboundedReceiver<Change>>,
    roster: Roster,
    started: tokio::time::Instant,
    /// The status logged last.
    last_status: String,
    /// Pending actions. Empty unless the identity cannot be stored.
    actions: VecDeque<Action>,
    is_stuck: bool,
}

impl Driver {
    fn handle(&mut self, event: Event) {
        let now_ms = self.started.elapsed().as_millis() as u64;
        let actions = self.formation.on_event(event, now_ms);
        let room = MAX_ACTIONS.saturating_sub(self.actions.len());
        for (at, action) in actions.into_iter().enumerate() {
            // A dropped message is repeated on a later tick.
            if at < room || !matches!(action, Action::Send(..)) {
                self.actions.push_back(action);
            }
        }
        while let Some(action) = self.actions.pop_front() {
            if let Action::Persist(identity) = &action
                && !self.persist(identity)
            {
                // Stop here: the next actions would make promises that a restart would forget, because the identity is
                // not stored.
                self.actions.push_front(action);
                break;
            }
            self.act(action);
        }
    }

    fn act(&mut self, action: Action) {
        match action {
            // `persist` has already stored the identity.
            Action::Persist(identity) => announce(&self.engine.cluster.member, &identity),
            Action::Send(to, message) => self.send(to, &message),
            Action::Start(membership) => self.start(membership),
            Action::Admit { node, name, .. } => {
                let changes = self.engine.api.membership.clone();
                // Admission needs a quorum. Without one, the welcome would only bind the server to a lost cluster.
                if let Some(group) = self.engine.meta().group()
                    && self.engine.meta().is_leader()
                    && self.engine.reaches_quorum(&group)
                    && let Some(membership) = self.formation.membership().cloned()
                {
                    let founder = membership.founder_names.get(&name).copied();
                    // Send the welcome first, because the joining server can catch up only after it has opened its meta
                    // replica.
                    self.send(node, &Message::Welcome(membership));
                    let admission = async move { changes.admit(node, &name, founder).await };
                    self.engine.cluster.tasks.spawn(admission);
                }
            }
            Action::Refuse(node, refusal) => {
                tracing::error!(peer = %node, %refusal, "refused to admit server to the JetStream cluster");
            }
        }
    }

    /// Stores the identity, and returns whether that succeeded. A failure is retried at the next event.
    fn persist(&mut self, identity: &Identity) -> bool {
        let env = self.engine.env();
        let dir = &env.options.store_dir;
        let stored = store_identity(&*env.fs, dir, identity);
        if let Err(error) = &stored
            && !self.is_stuck
        {
            let dir = dir.display().to_string();
            tracing::error!(dir, %error, "cannot persist the server identity; cluster bootstrap or join is blocked until it is written");
        }
        self.is_stuck = stored.is_err();
        !self.is_stuck
    }

    fn send(&self, to: NodeId, message: &Message) {
        let message = message.encode().to_vec();
        self.notify(to, rpc::Formation { message });
    }

    /// Sends a request without waiting for its reply.
    fn notify(&self, to: NodeId, request: impl Rpc<Reply = ()> + 'static) {
        let call = rpc::call(&*self.engine.env().peers, to, &request, SEND_TIMEOUT);
        self.engine.cluster.tasks.spawn(call.map(drop));
    }

    fn start(&mut self, membership: Membership) {
        let Some(changes) = self.changes.take() else {
            return;
        };
        tracing::info!(cluster = %membership.cluster, "jetstream cluster joined");
        let engine = self.engine.clone();
        *engine.cluster.member.founders.lock() = membership.founders.clone();
        self.engine.cluster.tasks.spawn(async move {
            let here = engine.env().node();
            let start = match membership.founders.contains(&here) {
                true => GroupStart::Founding(membership.founders),
                false => GroupStart::Join,
            };
            ReplicaRecovery::new(&engine.env, &engine.cluster)
                .open_meta(start)
                .await;
            engine.reach_floor().await;
            engine.run_meta(changes).await;
        });
    }

    fn tick(&mut self) {
        if self.formation.membership().is_none() {
            if self.engine.env().peers.meets_older_cluster() {
                self.formation.join_only(AWAITS_UPGRADE);
            }
            self.handle(Event::Expected(self.engine.env().peers.expected_servers()));
        } else {
            self.forget_disconnected();
        }
        self.log_status();
        self.engine.cluster.member.announce_fenced_stores();
        let is_member = self.formation.membership().is_some();
        self.engine.cluster.member.look_for_leader(is_member);
        let meta = self.engine.meta().clone();
        let Some(group) = meta.group() else {
            return;
        };
        let members = group.members();
        let here = self.engine.env().node();
        // A rejoining replica is admitted like a new server. Unlike a removed replica, it may not know any members yet.
        let joins_anew = members.voters.is_empty() || members.learners.contains(&here);
        // A founder lists itself as a voter from the start, and may have been removed before it got a record.
        let is_recorded = meta.is_listed(here);
        if joins_anew
            || members.voters.contains(&here) && !is_recorded
            || !members.voters.contains(&here) && meta.is_rejoining.load(Ordering::Relaxed)
        {
            self.handle(Event::JoinsAnew);
        }
        // List only the servers that vote in every voter set. During a replacement that excludes both the old and the
        // new store, so a membership change that is rolled back cannot look like a second replacement.
        let voter_sets = group.voter_sets();
        let is_voter =
            |node| !voter_sets.is_empty() && voter_sets.iter().all(|voters| voters.contains(&node));
        let roster: Roster = meta.read(|meta| {
            let servers = meta.servers().iter();
            let present = servers.filter(|(node, _)| is_voter(**node));
            present
                .map(|(node, facts)| (facts.name.clone(), *node))
                .collect()
        });
        if roster != self.roster {
            self.roster = roster.clone();
            self.handle(Event::Roster(roster));
        }
        let facts = self.engine.facts();
        let known = meta.read(|meta| meta.servers().get(&here) == Some(&facts));
        // A server with a record is given streams, and would miss their creation before it is ready.
        let is_too_early = !is_recorded && !*self.engine.cluster.member.ready.borrow();
        // A muted store may be an old copy. With its name, the empty store that follows it would replace the original.
        if known || is_too_early || group.is_muted() {
            return;
        }
        if self.engine.meta().is_leader() {
            self.engine.cluster.meta.put_facts(here, facts);
        } else if let Some(leader) = self.engine.meta_leader() {
            self.notify(leader, rpc::ReportFacts { node: here, facts });
        }
    }

    /// Drops the peers that are no longer connected. A greeting may be handled after its sender has disconnected, and
    /// the sender's name would otherwise stay taken forever.
    fn forget_disconnected(&mut self) {
        let connected = self.engine.cluster.servers.connected();
        let gone = self.formation.peers().filter(|it| !connected.contains(it));
        for peer in gone.collect::<Vec<_>>() {
            self.handle(Event::Disconnected(peer));
        }
    }

    fn log_status(&mut self) {
        if self.formation.membership().is_some() {
            return;
        }
        let status = self.formation.status();
        if status != self.last_status {
            tracing::info!(status, "waiting for the JetStream cluster");
            self.last_status = status;
        }
    }
}
