//! The rules for meeting a server whose store belongs to another cluster. No I/O.
//!
//! Servers that start with empty stores while the last survivor is down bootstrap a new cluster. When the survivor
//! returns, a new cluster without streams stops serving JetStream, so that it stays empty. Its servers join the
//! survivor once an administrator has approved a forced recovery from it. A cluster with streams never gives up its
//! stores automatically.

use consensus::formation::ClusterId;

/// The state that a server announces about its store. Older releases announce none of it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StoreState {
    /// The server's metadata is loaded and has no streams.
    pub is_empty: bool,
    /// The server's cluster came from a forced recovery, and has a meta leader.
    pub is_recovered: bool,
    /// See [`crate::witness::Twin::waits_at`].
    pub waits_at: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForeignStore {
    pub server: String,
    pub cluster: ClusterId,
    pub state: StoreState,
}

impl ForeignStore {
    /// Whether a server with the store `own` must refuse JetStream requests.
    pub fn suspends(&self, own: StoreState) -> bool {
        own.is_empty && !self.state.is_empty
    }

    /// Whether a server with the store `own` must move that store aside and join the cluster of this foreign store.
    pub fn supersedes(&self, own: StoreState) -> bool {
        // Two empty, recovered clusters must not yield to each other.
        let is_tie = self.state.is_empty && own.is_recovered;
        own.is_empty && self.state.is_recovered && !is_tie
    }

    /// Explains the conflict and what an administrator can do, for the server `name` of `cluster`.
    pub fn explain(&self, name: &str, cluster: ClusterId, own: StoreState) -> String {
        let (server, theirs) = (&self.server, self.cluster);
        let advice = match (own.is_empty, self.state.is_empty) {
            (true, false) => format!(
                "It has streams and this cluster has none, so JetStream is suspended here. To get the streams \
                 back, keep that store and approve a forced recovery on {server}: \
                 recovery {{ cluster_id: \"{theirs}\", survivor: {server:?} }}"
            ),
            (false, true) => format!(
                "That cluster was bootstrapped without this server and has no streams. Keep this store. If this \
                 cluster has lost its quorum for good, approve a forced recovery here: \
                 recovery {{ cluster_id: \"{cluster}\", survivor: {name:?} }}"
            ),
            (false, false) => {
                "Both may have streams, so neither yields. Back both up. To continue one, list the \
                 other in recovery.fenced, and approve a forced recovery if it has lost its quorum"
                    .to_owned()
            }
            (true, true) => {
                "Neither has streams. To continue one, list the other in recovery.fenced, and \
                 approve a forced recovery if it has lost its quorum"
                    .to_owned()
            }
        };
        format!(
            "cluster ID mismatch: the store of server {server:?} belongs to cluster {theirs}, and this server's \
             to cluster {cluster}. {advice}"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_empty_cluster_yields_and_only_to_a_recovered_one() {
        let flags = [(false, false), (false, true), (true, false), (true, true)];
        let states = flags.map(|(is_empty, is_recovered)| StoreState {
            is_empty,
            is_recovered,
            waits_at: None,
        });
        let store = |state| ForeignStore {
            server: "n3".to_owned(),
            cluster: ClusterId(1),
            state,
        };
        for (own, theirs) in states.iter().flat_map(|own| states.map(|it| (*own, it))) {
            let yields = store(theirs).supersedes(own);
            assert!(!yields || own.is_empty && theirs.is_recovered);
            assert!(yields || !own.is_empty || theirs != states[1]);
            assert!(!(yields && store(own).supersedes(theirs)));
            assert!(own.is_empty || !store(theirs).suspends(own));
        }
    }
}
