//! Bootstrap attempts, from the side of the initiator and of the servers that grant.

use std::collections::{BTreeMap, BTreeSet};

use super::{Action, Formation, Grant, Hello, Membership, Message, Roster};
use crate::NodeId;

/// How long founders may take to grant before the initiator gives up and picks anew.
const ATTEMPT_MAX_MS: u64 = 5_000;

/// How long a server that expects no others waits before it founds a cluster alone. It may be the seed of an existing
/// cluster that has lost its store, and that cluster's servers redial it each second.
pub(super) const ALONE_WAIT_MS: u64 = 10_000;

/// When JetStream is enabled on all servers at once, each may briefly believe that it is the only one.
const REDUCED_EXPECTED_MIN: usize = 2;

/// An attempt of this server that is neither decided nor given up.
#[derive(Debug)]
pub(super) struct Attempt {
    grant: Grant,
    founder_names: Roster,
    granted: BTreeSet<NodeId>,
    begun_ms: u64,
}

/// The response to a request for this server's grant.
enum Verdict {
    Grant,
    Deny,
    Ignore,
}

impl Formation {
    /// The highest expected count that any server reports. Servers with an outdated, smaller count must not bootstrap
    /// without the added servers.
    pub(super) fn expected(&self) -> usize {
        let others = self.peers.values().flatten().map(|hello| hello.expected);
        others.fold(self.own_expected().max(1), usize::max)
    }

    pub(super) fn own_expected(&self) -> usize {
        let configured = self.settings.expected;
        self.reduced_expected.map_or(configured, |reduced| {
            reduced.max(REDUCED_EXPECTED_MIN).min(configured)
        })
    }

    /// Fresh servers that could found a cluster, by name: this one and those connected. Of two with
    /// one name only the one with the lower id counts.
    pub(super) fn candidates(&self) -> BTreeMap<String, NodeId> {
        let mut candidates = BTreeMap::from([(self.settings.name.clone(), self.identity.node)]);
        for (peer, hello) in &self.peers {
            let Some(hello) = hello else { continue };
            if hello.cluster.is_none() {
                candidates.entry(hello.name.clone()).or_insert(*peer);
            }
        }
        candidates
    }

    /// Begins an attempt if this server should be the initiator now.
    pub(super) fn consider_attempt(&mut self) {
        let fresh = self.identity.cluster.is_none() && self.identity.grant.is_none();
        let meets_cluster = self.meets_cluster();
        let candidates = self.candidates();
        let expected = self.expected();
        if !fresh
            || meets_cluster
            || self.join_only.is_some()
            || !is_majority(candidates.len(), expected)
        {
            self.majority_since_ms = None;
            return;
        }
        let since_ms = *self.majority_since_ms.get_or_insert(self.now_ms);
        let waited_ms = self.now_ms.saturating_sub(since_ms);
        // A peer that has not introduced itself yet may be a member.
        let has_strangers = self.peers.values().any(Option::is_none);
        if candidates.len() == 1 && (waited_ms < ALONE_WAIT_MS || has_strangers) {
            return;
        }
        let settled = waited_ms >= self.settings.settle_ms;
        let lowest = candidates.keys().next() == Some(&self.settings.name);
        // A server that was left out may be enabling JetStream at this moment.
        let is_complete = candidates.len() >= expected && self.reduced_expected.is_none();
        if !lowest || !(settled || is_complete) {
            return;
        }
        // Servers that granted to another initiator would deny the request, so they join later.
        let mut founders = candidates;
        founders.retain(|_, node| self.is_free(*node));
        if is_majority(founders.len(), expected) {
            self.begin_attempt(founders);
        }
    }

    fn is_free(&self, node: NodeId) -> bool {
        match self.peers.get(&node) {
            Some(Some(hello)) => {
                let grant = hello.grant.as_ref();
                grant.is_none_or(|grant| grant.initiator == self.identity.node)
            }
            _ => node == self.identity.node,
        }
    }

    fn begin_attempt(&mut self, founder_names: Roster) {
        self.identity.attempt += 1;
        let grant = Grant {
            initiator: self.identity.node,
            initiator_name: self.settings.name.clone(),
            attempt: self.identity.attempt,
            founders: founder_names.values().copied().collect(),
        };
        self.identity.grant = Some(grant.clone());
        self.persist();
        let granted = BTreeSet::from([self.identity.node]);
        self.attempt = Some(Attempt {
            grant,
            founder_names,
            granted,
            begun_ms: self.now_ms,
        });
        self.ask_missing();
        self.decide_if_granted();
    }

    fn ask_missing(&mut self) {
        let Some(attempt) = &self.attempt else { return };
        let missing = attempt.grant.founders.difference(&attempt.granted);
        let ask = missing.map(|node| Action::Send(*node, Message::Ask(attempt.grant.clone())));
        self.actions.extend(ask);
    }

    /// Repeats the grant requests, or abandons an attempt that takes too long.
    pub(super) fn repeat_attempt(&mut self) {
        let Some(attempt) = &self.attempt else { return };
        if self.now_ms.saturating_sub(attempt.begun_ms) > ATTEMPT_MAX_MS {
            self.give_up_attempt();
        } else {
            self.ask_missing();
        }
    }

    /// A founder that goes away without having granted will not grant this attempt.
    pub(super) fn lost(&mut self, peer: NodeId) {
        let hopeless = self.attempt.as_ref().is_some_and(|attempt| {
            attempt.grant.founders.contains(&peer) && !attempt.granted.contains(&peer)
        });
        if hopeless {
            self.give_up_attempt();
        }
    }

    /// Abandons the attempt permanently, and then releases the grants.
    fn give_up_attempt(&mut self) {
        if self.attempt.is_some() {
            self.identity.grant = None;
            self.persist();
            self.abandon_attempt();
            self.majority_since_ms = None;
        }
    }

    /// Forgets the attempt. The caller has ensured that a restart cannot restore it.
    pub(super) fn abandon_attempt(&mut self) {
        let Some(attempt) = self.attempt.take() else {
            return;
        };
        let number = attempt.grant.attempt;
        for founder in attempt.grant.founders {
            if founder != self.identity.node {
                self.send(founder, Message::Released { attempt: number });
            }
        }
    }

    /// Another server asks for our grant.
    pub(super) fn asked(&mut self, peer: NodeId, ask: Grant) {
        let attempt = ask.attempt;
        match self.verdict(peer, &ask) {
            Verdict::Ignore => {}
            Verdict::Deny => self.send(peer, Message::Denied { attempt }),
            Verdict::Grant => {
                if self.identity.grant.as_ref() != Some(&ask) {
                    self.identity.grant = Some(ask);
                    self.persist();
                }
                // This server's own attempt may be abandoned only now that it has been replaced on disk.
                self.abandon_attempt();
                self.send(peer, Message::Granted { attempt });
            }
        }
    }

    fn verdict(&self, peer: NodeId, ask: &Grant) -> Verdict {
        let well_formed = ask.initiator == peer
            && ask.founders.contains(&self.identity.node)
            && ask.founders.contains(&peer)
            && is_majority(ask.founders.len(), self.expected());
        if !well_formed || self.join_only.is_some() || self.identity.cluster.is_some() {
            return Verdict::Deny;
        }
        let Some(held) = &self.identity.grant else {
            return Verdict::Grant;
        };
        let ours = held.initiator == self.identity.node;
        if held.initiator == peer {
            // An old message asks for an attempt that was given up.
            let old = ask.attempt < held.attempt;
            if old { Verdict::Ignore } else { Verdict::Grant }
        } else if ours && ask.initiator_name < self.settings.name {
            // The lower name wins. Otherwise two initiators would deny each other forever.
            Verdict::Grant
        } else {
            Verdict::Deny
        }
    }

    pub(super) fn granted(&mut self, peer: NodeId, number: u64) {
        if let Some(attempt) = &mut self.attempt
            && attempt.grant.attempt == number
            && attempt.grant.founders.contains(&peer)
        {
            attempt.granted.insert(peer);
            self.decide_if_granted();
        }
    }

    fn decide_if_granted(&mut self) {
        let Some(attempt) = &self.attempt else { return };
        if attempt.granted != attempt.grant.founders {
            return;
        }
        let membership = Membership {
            cluster: self.settings.cluster,
            founders: attempt.grant.founders.clone(),
            founder_names: attempt.founder_names.clone(),
            fenced: BTreeSet::new(),
        };
        // The attempt succeeded, so no grant is released.
        self.attempt = None;
        self.become_member(membership);
    }

    fn is_running(&self, number: u64) -> bool {
        self.attempt.as_ref().map(|it| it.grant.attempt) == Some(number)
    }

    pub(super) fn denied(&mut self, number: u64) {
        if self.is_running(number) {
            self.give_up_attempt();
        }
    }

    /// The initiator gave the attempt up.
    pub(super) fn released(&mut self, peer: NodeId, attempt: u64) {
        let held = self.identity.grant.as_ref();
        if held.is_some_and(|held| held.initiator == peer && held.attempt <= attempt) {
            self.identity.grant = None;
            self.persist();
        }
    }

    /// Releases the grant if another server now has its initiator's name. The initiator's store is then gone, and so is
    /// its attempt.
    pub(super) fn release_grant_of_predecessor(&mut self, peer: NodeId, hello: &Hello) {
        let gone = self.identity.grant.as_ref().is_some_and(|held| {
            held.initiator_name == hello.name
                && held.initiator != peer
                && held.initiator != self.identity.node
                && !self.peers.contains_key(&held.initiator)
        });
        if gone {
            self.identity.grant = None;
            self.persist();
        }
    }

    /// Releases a peer's grant for an attempt that this server abandoned, perhaps before a restart.
    pub(super) fn release_stale_grant(&mut self, peer: NodeId, hello: &Hello) {
        let Some(held) = hello.grant.as_ref() else {
            return;
        };
        if held.initiator != self.identity.node {
            return;
        }
        let attempt = held.attempt;
        // The last attempt of a member may be the one that made the cluster.
        let decided = self.identity.cluster.is_some() && attempt == self.identity.attempt;
        if !self.is_running(attempt) && !decided {
            self.send(peer, Message::Released { attempt });
        }
    }
}

/// More than half.
fn is_majority(count: usize, of: usize) -> bool {
    count * 2 > of
}
