//! The part of the verdict that rests on what peers have witnessed. No I/O.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use consensus::NodeId;
use replicas::peer::Exclusion;
use replicas::witness::{Entry, Record, Records, Stage, Statement, Testimony};

use super::{Rollback, Verdict};

/// How long a majority that starts together waits for the other members. They may show that it was restored.
pub const MAJORITY_WAIT: Duration = Duration::from_secs(30);
/// How long a start waits for servers that are configured or connected, but that the store does not know as members.
/// The store may be from before they joined. It waits longer if the configuration has grown since its last start.
const STRANGER_WAIT: Duration = Duration::from_secs(3);

/// A store's own records, and what its peers have said.
#[derive(Debug, Clone, Default)]
pub struct Inquiry {
    pub node: NodeId,
    /// What this server says itself.
    pub own: Statement,
    pub witnessed: Records,
    /// A rollback that the store knows of without a witness.
    pub suspicion: Option<Rollback>,
    /// The peers of this cluster, and those of none.
    pub testimonies: BTreeMap<NodeId, Testimony>,
    /// The online peers of other clusters that this store's cluster does not fence.
    pub foreign: Vec<Testimony>,
    pub online: BTreeSet<NodeId>,
    /// The online peers whose release has no witnesses.
    pub older: BTreeSet<NodeId>,
    /// The voters of the meta group, with their names; `None` until its replica is open.
    pub members: Option<BTreeMap<NodeId, String>>,
    /// The number of servers that the configuration lists.
    pub configured: usize,
    /// How many of them are known to have no JetStream.
    pub without_jetstream: usize,
    /// The number that the configuration listed at the store's last start.
    pub formerly_configured: Option<usize>,
    /// The store has joined its cluster in this start.
    pub is_new: bool,
    /// While it rebuilds with a current meta state: how many streams remain, and the servers that some wait for.
    pub remaining: Option<(usize, Vec<String>)>,
    pub since_start: Duration,
    /// How long a majority has agreed.
    pub since_majority: Duration,
}

/// What follows from an [`Inquiry`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Assessment {
    pub verdict: Verdict,
    /// How a starting store enters its cluster, if it may do so now.
    pub entry: Option<Entry>,
    /// The peers that share this store's history. No Raft traffic is exchanged with any other.
    pub agreeing: BTreeSet<NodeId>,
    /// Whether this store and those of them that were not rolled back are a majority.
    pub has_majority: bool,
}

pub fn assess(inquiry: &Inquiry) -> Assessment {
    let agreeing = inquiry.agreeing();
    let has_majority = inquiry.has_majority(&agreeing);
    let (verdict, entry) = match inquiry.objection(&agreeing) {
        Some(verdict) => (verdict, None),
        None if inquiry.own.stage == Stage::Serving => (Verdict::Serve, None),
        None if inquiry.own.stage == Stage::Rebuilding => (inquiry.rebuild(), None),
        None => inquiry.start(&agreeing, has_majority),
    };
    Assessment {
        verdict,
        entry,
        agreeing,
        has_majority,
    }
}

impl Inquiry {
    /// The newest record of this store that any of these peers has, or else its own.
    pub fn furthest(&self, peers: &BTreeSet<NodeId>) -> Record {
        let mut furthest = &self.own.own;
        for testimony in peers.iter().filter_map(|peer| self.testimonies.get(peer)) {
            let seen = testimony.witnessed.get(&self.node);
            furthest = seen
                .filter(|it| it.supersedes(furthest))
                .unwrap_or(furthest);
        }
        furthest.clone()
    }

    /// Whether the member's log can no longer count, or be waited for: its server has an empty store now, or the member
    /// is from another history.
    pub fn is_lost(&self, member: NodeId, name: &str, agreeing: &BTreeSet<NodeId>) -> bool {
        let has_forked = self.testimonies.contains_key(&member) && !agreeing.contains(&member);
        // A muted replica of the meta group may not have applied the member's name yet.
        let records = self
            .testimonies
            .values()
            .filter_map(|it| it.witnessed.get(&member));
        let names = BTreeSet::from_iter(records.map(|it| it.name.as_str()).chain([name]));
        let is_replacement = |(peer, testimony): (&NodeId, &Testimony)| {
            *peer != member
                && names.contains(testimony.statement.name.as_str())
                && self.online.contains(peer)
        };
        has_forked || !self.online.contains(&member) && self.testimonies.iter().any(is_replacement)
    }

    fn agreeing(&self) -> BTreeSet<NodeId> {
        let testified = self.testimonies.iter();
        let agreeing =
            testified.filter(|(peer, testimony)| !self.conflicts_with(**peer, testimony));
        agreeing
            .map(|(peer, _)| *peer)
            .chain(self.older.iter().copied())
            .collect()
    }

    fn conflicts_with(&self, peer: NodeId, testimony: &Testimony) -> bool {
        testimony.records(peer).any(|(node, theirs)| {
            if node != self.node {
                let ours = self.witnessed.get(&node);
                return ours.is_some_and(|ours| ours.forks_from(theirs));
            }
            let own = &self.own.own;
            match self.own.stage.has_entered() {
                true => own.forks_from(theirs) || own.is_replaced_by(theirs),
                false => own.is_abandoned_by(theirs),
            }
        })
    }

    /// The testimonies of the selected peers.
    fn of(&self, is_selected: impl Fn(&NodeId) -> bool) -> impl Iterator<Item = &Testimony> {
        let selected = self
            .testimonies
            .iter()
            .filter(move |(peer, _)| is_selected(peer));
        selected.map(|(_, testimony)| testimony)
    }

    fn leader(&self, is_selected: impl Fn(&NodeId) -> bool) -> Option<&Statement> {
        let online = self.of(|peer| self.online.contains(peer) && is_selected(peer));
        online.map(|it| &it.statement).find(|it| it.leads)
    }

    fn objection(&self, agreeing: &BTreeSet<NodeId>) -> Option<Verdict> {
        let rival = self.claimants().find(|it| it.leads);
        let rival = rival.or_else(|| self.prevailing_leader(agreeing))?;
        let mut online = self.of(|peer| self.online.contains(peer));
        match online.any(|peer| peer.statement.name == self.own.name) {
            // With an empty store, it would replace its namesake when that restarts.
            true => Some(Verdict::Excluded(Exclusion::Replaced)),
            false => Some(Verdict::Forked(rival.name.clone())),
        }
    }

    /// The servers of another cluster that know this store as a member, if it has just founded a cluster of one. It has
    /// then been restored from its time as a standalone store.
    fn claimants(&self) -> impl Iterator<Item = &Statement> {
        let knows = |it: &&Testimony| {
            it.statement.voters.contains(&self.node) || it.witnessed.contains_key(&self.node)
        };
        let foreign = self
            .foreign
            .iter()
            .filter(|_| self.is_new && self.is_alone());
        foreign.filter(knows).map(|it| &it.statement)
    }

    fn is_alone(&self) -> bool {
        let members = self.members.as_ref();
        members.is_some_and(|members| members.keys().eq([&self.node]))
    }

    /// The meta leader of another history, if this one has to yield. It does once it can no longer have a majority.
    /// Histories with different members can both have one, and then the one that was rolled back yields. If that
    /// cannot be told, the smaller one does.
    fn prevailing_leader(&self, agreeing: &BTreeSet<NodeId>) -> Option<&Statement> {
        let is_ours = |node: &NodeId| *node == self.node || agreeing.contains(node);
        let mut online = self
            .testimonies
            .iter()
            .filter(|(peer, _)| self.online.contains(peer));
        let (peer, rival) = online.find(|(peer, it)| !is_ours(peer) && it.statement.leads)?;
        let own_leader = self.own.leads.then_some(&self.own);
        let yields = match own_leader.or_else(|| self.leader(is_ours)) {
            Some(own_leader) => {
                let voters = &rival.statement.voters;
                let theirs = voters.iter().filter(|voter| !is_ours(voter));
                let (is_restored, is_rival_restored) = self.restored_sides(*peer, rival);
                let rank = |is_restored, leader: &Statement| {
                    (
                        is_restored,
                        Reverse(leader.voters.len()),
                        leader.name.clone(),
                    )
                };
                theirs.count() * 2 > voters.len()
                    && rank(is_restored, own_leader) > rank(is_rival_restored, &rival.statement)
            }
            None => {
                let members = self.members.as_ref()?;
                let remains = |(node, name): &(&NodeId, &String)| {
                    **node == self.node || !self.is_lost(**node, name, agreeing)
                };
                members.iter().filter(remains).count() * 2 <= members.len()
            }
        };
        yields.then_some(&rival.statement)
    }

    /// Whether this side of a fork has a store that was rolled back, and whether the peer's side has.
    fn restored_sides(&self, peer: NodeId, testimony: &Testimony) -> (bool, bool) {
        let ours = |node| match node == self.node {
            true => Some(&self.own.own),
            false => self.witnessed.get(&node),
        };
        let pairs = || {
            let records = testimony.records(peer);
            records.filter_map(|(node, theirs)| Some((ours(node)?, theirs)))
        };
        (
            pairs().any(|(ours, theirs)| ours.is_restored_from(theirs)),
            pairs().any(|(ours, theirs)| theirs.is_restored_from(ours)),
        )
    }

    fn rebuild(&self) -> Verdict {
        if let Some((streams, awaited)) = self.remaining.clone() {
            return Verdict::CatchingUp(streams, awaited);
        }
        Verdict::RolledBack(Rollback::Unfinished, self.silent_members(&self.online))
    }

    fn has_majority(&self, agreeing: &BTreeSet<NodeId>) -> bool {
        let is_sound = |member: &&NodeId| {
            let stage = self.testimonies.get(member).map(|it| it.statement.stage);
            **member == self.node || agreeing.contains(member) && stage != Some(Stage::RolledBack)
        };
        let members = self.members.as_ref();
        members.is_some_and(|members| members.keys().filter(is_sound).count() * 2 > members.len())
    }

    fn start(&self, agreeing: &BTreeSet<NodeId>, has_majority: bool) -> (Verdict, Option<Entry>) {
        let mut silent = self.silent_members(agreeing);
        let has_all = self.members.is_some() && silent.is_empty();
        let strangers = self.silent_strangers();
        if has_all && strangers > 0 {
            silent.push(format!(
                "{strangers} more of the servers in the cluster's routes"
            ));
        }
        if let Some(rollback) = self.rollback(agreeing) {
            let verdict = self.copy(agreeing);
            return (
                verdict.unwrap_or(Verdict::RolledBack(rollback, silent)),
                None,
            );
        }
        let claimants = Vec::from_iter(self.claimants().map(|it| it.name.clone()));
        if !claimants.is_empty() {
            return (Verdict::AwaitsMajority(claimants), None);
        }
        let is_contested = self.testimonies.keys().any(|peer| !agreeing.contains(peer));
        let is_complete = has_all && (has_majority || !is_contested);
        let needs_no_more = self.is_new || is_complete || !self.older.is_empty();
        let is_confirmed = self.is_vouched_for(agreeing)
            || needs_no_more && strangers == 0 && !self.awaits_connected();
        if is_confirmed {
            let entry = match self.is_unheard() {
                true => Entry::Unconfirmed,
                false => Entry::Confirmed,
            };
            return (Verdict::Serve, Some(entry));
        }
        if needs_no_more && !self.has_grown() && self.since_start >= STRANGER_WAIT {
            return (Verdict::Serve, Some(Entry::Unconfirmed));
        }
        if has_majority && self.since_majority >= MAJORITY_WAIT {
            return (Verdict::Serve, Some(Entry::Unconfirmed));
        }
        if is_contested && !has_majority {
            let rivals = self.of(|peer| !agreeing.contains(peer));
            let names = rivals.map(|it| it.statement.name.clone());
            return (Verdict::AwaitsMajority(names.collect()), None);
        }
        let seconds =
            (has_majority && (!has_all || self.has_grown())).then_some(MAJORITY_WAIT.as_secs());
        (Verdict::AwaitsMembers(silent, seconds), None)
    }

    fn silent_members(&self, agreeing: &BTreeSet<NodeId>) -> Vec<String> {
        let is_silent = |(member, name): &(&NodeId, &String)| {
            **member != self.node
                && !agreeing.contains(member)
                && !self.is_lost(**member, name, agreeing)
        };
        let silent = self.members.iter().flatten().filter(is_silent);
        silent.map(|(_, name)| name.clone()).collect()
    }

    /// The number of configured servers that have not answered. It is 0 once a server of this cluster has answered that
    /// the store does not know, because that one knows the members better.
    fn silent_strangers(&self) -> usize {
        let is_member =
            |peer: &NodeId| self.members.as_ref().is_none_or(|it| it.contains_key(peer));
        let mut strangers = self.of(|peer| !is_member(peer));
        let has_served = self.own.own.number() > 0 || self.is_alone();
        if !has_served || strangers.any(|it| it.statement.cluster.is_some()) {
            return 0;
        }
        let responses = self.testimonies.len() + self.older.len();
        self.configured
            .saturating_sub(self.without_jetstream + responses + 1)
    }

    /// Whether this is a cluster of one that no peer has answered. It may have grown since this store's snapshot, with
    /// this server as the only route.
    fn is_unheard(&self) -> bool {
        self.is_alone() && self.testimonies.is_empty()
    }

    /// How a store that was rolled back enters its cluster. Servers that it has not heard may be another history.
    pub fn rebuild_entry(&self, agreeing: &BTreeSet<NodeId>) -> Entry {
        let is_led = self.leader(|peer| agreeing.contains(peer)).is_some();
        match self.is_unheard() || self.silent_strangers() > 0 && !is_led {
            true => Entry::Unconfirmed,
            false => Entry::Rebuilt,
        }
    }

    /// Whether the configuration lists more servers than the store has ever known of.
    fn has_grown(&self) -> bool {
        let members = self.members.as_ref().map_or(0, BTreeMap::len);
        let former = self.formerly_configured;
        former.is_some_and(|former| self.configured > former.max(members))
    }

    /// Whether a peer that has just connected is about to answer.
    fn awaits_connected(&self) -> bool {
        let has_responded = |peer| self.testimonies.contains_key(peer) || self.older.contains(peer);
        self.since_start < STRANGER_WAIT && !self.online.iter().all(has_responded)
    }

    /// Whether a store that was rolled back waits for servers that it does not know as members.
    pub fn awaits_strangers(&self) -> bool {
        let timeout = match self.suspicion {
            // A power cut takes no change of the members back.
            Some(Rollback::Unsynced) => STRANGER_WAIT,
            _ if self.has_grown() => Duration::MAX,
            _ => MAJORITY_WAIT,
        };
        let may_be_dialled = self.is_unheard() && self.suspicion == Some(Rollback::NewVolume);
        let is_short = may_be_dialled || self.silent_strangers() > 0;
        self.awaits_connected() || is_short && self.since_start < timeout
    }

    /// The serving peers that have seen this store to its end, as far as the store knows that.
    fn close_witnesses(&self, agreeing: &BTreeSet<NodeId>) -> impl Iterator<Item = &Statement> {
        let peers = self.of(|peer| agreeing.contains(peer) && self.online.contains(peer));
        let close = peers.filter(|peer| {
            let unknown = Record::default();
            let seen = peer.witnessed.get(&self.node).unwrap_or(&unknown);
            peer.statement.stage == Stage::Serving && seen.is_close_to(&self.own.own)
        });
        close.map(|peer| &peer.statement)
    }

    /// The meta leader vouches too. But a peer that lost this store together with its other companions cannot: they may
    /// have continued without it, and a leader takes seconds to notice that.
    fn is_vouched_for(&self, agreeing: &BTreeSet<NodeId>) -> bool {
        let has_responded = |node| node == &self.node || agreeing.contains(node);
        let leader = self.leader(|peer| agreeing.contains(peer));
        self.close_witnesses(agreeing).chain(leader).any(|peer| {
            !peer.companions.contains(&self.node) || peer.companions.iter().all(has_responded)
        })
    }

    fn objectors(&self, agreeing: &BTreeSet<NodeId>) -> impl Iterator<Item = &Testimony> {
        self.of(|peer| agreeing.contains(peer)).filter(|peer| {
            let seen = peer.witnessed.get(&self.node);
            seen.is_some_and(|seen| self.own.own.is_behind(seen))
        })
    }

    fn rollback(&self, agreeing: &BTreeSet<NodeId>) -> Option<Rollback> {
        // A peer of an older release cannot report its logs, so the store could never catch up.
        if !self.older.is_empty() {
            return None;
        }
        if let Some(objector) = self.objectors(agreeing).next() {
            return Some(Rollback::Witnessed(objector.statement.name.clone()));
        }
        // A peer that kept running has seen the marks that were never synced, too.
        let is_refuted = |it: &Rollback| {
            *it == Rollback::Unsynced && self.close_witnesses(agreeing).next().is_some()
        };
        self.suspicion.clone().filter(|it| !is_refuted(it))
    }

    /// A store that was rolled back takes its own place again, but not that of a server with another name. If the
    /// witnesses have new names too, the whole cluster is a copy.
    fn copy(&self, agreeing: &BTreeSet<NodeId>) -> Option<Verdict> {
        let original = self.furthest(agreeing).name;
        let is_known = self.objectors(agreeing).any(|it| !it.statement.is_renamed);
        if original == self.own.name || !is_known {
            return None;
        }
        Some(match self.leader(|peer| agreeing.contains(peer)) {
            Some(_) => Verdict::CopyOf(original),
            None => Verdict::AwaitsOriginal(original),
        })
    }
}
