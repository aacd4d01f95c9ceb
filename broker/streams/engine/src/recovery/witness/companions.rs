//! Keeps [`Statement::companions`] up to date.

use std::collections::BTreeSet;
use std::time::Duration;

use consensus::NodeId;
use coordination::verdict::witnesses::Inquiry;
use replicas::witness::Statement;
use tokio::time::Instant;

/// How long a majority must have lasted without a peer. A server that is cut off loses its peers one by one, in less time.
const STEADY: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Companions {
    /// The peers that take part in the cluster, and since when these have been the same.
    present: Option<(BTreeSet<NodeId>, Instant)>,
}

impl Companions {
    /// Takes a peer's newest statement.
    pub(super) fn hear(inquiry: &mut Inquiry, peer: NodeId, statement: &Statement) {
        let companions = &mut inquiry.own.companions;
        if statement.is_stopping {
            // The message shows that this server was not cut off.
            companions.retain(|it| *it != peer && inquiry.online.contains(it));
        } else if statement.stage.has_entered() && statement.voters.contains(&inquiry.node) {
            companions.insert(peer);
        }
    }

    /// Drops the companions that a majority has done without.
    pub(super) fn update(&mut self, inquiry: &mut Inquiry) {
        let has_entered = |peer: &NodeId| {
            let testimony = inquiry.testimonies.get(peer);
            testimony.is_none_or(|it| it.statement.stage.has_entered())
        };
        let voters = &inquiry.own.voters;
        let present = voters.intersection(&inquiry.online).copied();
        let present = BTreeSet::from_iter(present.filter(has_entered));
        self.present.take_if(|(known, _)| *known != present);
        let (present, since) = self
            .present
            .get_or_insert_with(|| (present, Instant::now()));
        if since.elapsed() >= STEADY && (present.len() + 1) * 2 > voters.len() {
            inquiry.own.companions.clone_from(present);
        }
    }
}
