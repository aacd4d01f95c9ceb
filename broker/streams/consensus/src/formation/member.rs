//! How a member handles join requests.

use super::{Action, Formation, Message, Refusal, Roster, STAYS_OUT_MS};
use crate::NodeId;

impl Formation {
    /// Handles a fresh server's request to join.
    pub(super) fn join_asked(&mut self, peer: NodeId) {
        if self.stays_out(peer) {
            return;
        }
        let (Some(membership), Some(roster)) = (&self.identity.cluster, &self.roster) else {
            return;
        };
        let Some(Some(hello)) = self.peers.get(&peer) else {
            return;
        };
        let name = hello.name.clone();
        match roster.get(&name).copied() {
            Some(holder) if holder == peer => {
                let welcome = Message::Welcome(membership.clone());
                self.send(peer, welcome);
            }
            Some(holder) if holder == self.identity.node || self.peers.contains_key(&holder) => {
                let refusal = Refusal::DuplicateName { name };
                self.send(peer, Message::Refused(refusal.clone()));
                self.actions.push(Action::Refuse(peer, refusal));
            }
            replaces => self.actions.push(Action::Admit {
                node: peer,
                name,
                replaces,
            }),
        }
    }

    /// Records a server's removal. The roster lags, so it may not list the server or may not exist yet.
    pub(super) fn removed(&mut self, node: NodeId) {
        self.removed.insert(node, self.now_ms);
    }

    fn stays_out(&mut self, node: NodeId) -> bool {
        let now_ms = self.now_ms;
        self.removed
            .retain(|_, since| now_ms.saturating_sub(*since) < STAYS_OUT_MS);
        self.removed.contains_key(&node)
    }

    /// Handles a change in the meta group's membership.
    pub(super) fn new_roster(&mut self, roster: Roster) {
        // A removal replayed from the log no longer applies if the server has been admitted since.
        let was_listed = |node| {
            self.roster
                .iter()
                .flat_map(Roster::values)
                .any(|it| it == node)
        };
        for node in roster.values().filter(|node| !was_listed(*node)) {
            self.removed.remove(node);
        }
        if let Some(membership) = self.identity.cluster.clone() {
            let waiting = self.peers.iter().filter(|(peer, hello)| {
                hello.as_ref().is_some_and(|hello| {
                    hello.cluster.is_none() && roster.get(&hello.name) == Some(*peer)
                })
            });
            let welcome =
                waiting.map(|(peer, _)| Action::Send(*peer, Message::Welcome(membership.clone())));
            self.actions.extend(welcome.collect::<Vec<_>>());
        }
        self.roster = Some(roster);
    }
}
