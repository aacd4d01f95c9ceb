//! Reports the usage of the streams that this server leads to its peers.
//!
//! A peer that has received everything so far gets only the accounts that have changed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use consensus::NodeId;
use futures::FutureExt;
use replicas::meta::allowance::UsageByAccount;
use replicas::peer::rpc;
use tokio::time::Instant;

use super::Quotas;

/// Intervals of the report, after a change and without one.
const INTERVAL_MIN: Duration = Duration::from_millis(500);
const INTERVAL_MAX: Duration = Duration::from_secs(15);
/// Interval of full reports. They correct a peer that applied a timed-out report after a newer one.
const FULL_INTERVAL: Duration = Duration::from_secs(60);
const TIMEOUT: Duration = Duration::from_secs(2);

/// The usage received from one peer.
#[derive(Default)]
pub(super) struct Report {
    /// Amendments since the last full report.
    pub serial: u64,
    pub usage: UsageByAccount,
}

impl Report {
    /// Applies an amendment. Returns false if its serial number is not the next one.
    pub(super) fn amend(&mut self, serial: u64, changes: &UsageByAccount) -> bool {
        if serial != self.serial + 1 {
            return false;
        }
        self.serial = serial;
        for (account, usage) in changes {
            match usage.is_empty() {
                true => self.usage.remove(account),
                false => self.usage.insert(account.clone(), usage.clone()),
            };
        }
        true
    }
}

#[derive(Default)]
pub(super) struct Reporter {
    sent_at: Option<Instant>,
    full_sent_at: Option<Instant>,
    /// The peers that were sent a full report.
    sessions: BTreeMap<NodeId, Session>,
}

#[derive(Default)]
struct Session {
    serial: u64,
    has_failed: Arc<AtomicBool>,
}

impl Reporter {
    pub(super) fn report(&mut self, quotas: &Quotas) {
        let (env, mut ledger) = (&quotas.env, quotas.ledger.lock());
        let since = self.sent_at.map_or(INTERVAL_MAX, |at| at.elapsed());
        if since < INTERVAL_MIN {
            return;
        }
        let peers = quotas.servers.connected();
        self.sessions
            .retain(|peer, it| peers.contains(peer) && !it.has_failed.load(Ordering::Relaxed));
        let changed = ledger.take_changed();
        if changed.is_empty() && since < INTERVAL_MAX && self.sessions.len() == peers.len() {
            return;
        }
        self.sent_at = Some(Instant::now());
        let is_full_due = self
            .full_sent_at
            .is_none_or(|at| at.elapsed() >= FULL_INTERVAL);
        if is_full_due {
            self.full_sent_at = self.sent_at;
            self.sessions.clear();
        }
        let transport = &*env.peers;
        for peer in peers {
            let session = self.sessions.entry(peer);
            let session = session.and_modify(|it| it.serial += 1).or_default();
            let is_accepted = match session.serial {
                0 => {
                    let accounts = ledger.led().clone();
                    let call = rpc::call(transport, peer, &rpc::ReportUsage { accounts }, TIMEOUT);
                    call.map(|reply| reply.is_some()).boxed()
                }
                serial => {
                    let changes = changed.iter().map(|it| (it.clone(), ledger.led_by(it)));
                    let request = rpc::ReportUsageChanges {
                        serial,
                        accounts: changes.collect(),
                    };
                    let call = rpc::call(transport, peer, &request, TIMEOUT);
                    call.map(|reply| reply == Some(true)).boxed()
                }
            };
            let has_failed = session.has_failed.clone();
            quotas.tasks.spawn(async move {
                has_failed.fetch_or(!is_accepted.await, Ordering::Relaxed);
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use replicas::meta::allowance::{TierUsage, Usage};

    use super::*;

    #[test]
    fn amendments_apply_only_in_order() {
        let added = UsageByAccount::from([("A".to_owned(), [(1, Usage::default())].into())]);
        let removed = UsageByAccount::from([("A".to_owned(), TierUsage::new())]);
        let mut report = Report::default();
        assert!(report.amend(1, &added));
        assert!(!report.amend(1, &removed) && !report.amend(3, &removed));
        assert_eq!(report.usage, added);
        assert!(report.amend(2, &removed) && report.usage.is_empty());
    }
}
