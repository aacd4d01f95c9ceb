//! Reports the usage of the streams that this server leads to its peers.

use std::time::Duration;

use tokio::time::Instant;

use super::ledger::Ledger;
use crate::cluster::Cluster;
use crate::peer::rpc;

/// Intervals of the report, after a change and without one.
const INTERVAL_MIN: Duration = Duration::from_millis(500);
const INTERVAL_MAX: Duration = Duration::from_secs(15);
const TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Reporter {
    sent_at: Option<Instant>,
}

impl Reporter {
    pub(super) fn report(&mut self, cluster: &Cluster, ledger: &mut Ledger) {
        let since = self.sent_at.map_or(INTERVAL_MAX, |at| at.elapsed());
        if since < INTERVAL_MIN {
            return;
        }
        let changed = ledger.take_changed();
        if changed.is_empty() && since < INTERVAL_MAX {
            return;
        }
        self.sent_at = Some(Instant::now());
        let peers = cluster.peers_up.lock().clone();
        for peer in peers {
            let request = rpc::ReportUsage {
                accounts: ledger.led().clone(),
            };
            let call = rpc::call(&*cluster.env.peers, peer, &request, TIMEOUT);
            cluster.tasks.spawn(async move {
                call.await;
            });
        }
    }
}
