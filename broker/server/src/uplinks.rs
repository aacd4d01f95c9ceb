//! Notifies JetStream of leafnode remotes with `jetstream_cluster_migrate` that have been down for longer than their
//! delay.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use engine::Running;
use sockets::{Hub, LeafRemoteStatus};

/// Polling is needed because an expired delay, a reload of the remotes and a JetStream restart cause no link event.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Watches the remotes as long as the hub exists.
pub fn watch(hub: &Arc<Hub>, jetstream: &Running) {
    let mut changes = hub.shared.link_changes();
    let (hub, jetstream) = (Arc::downgrade(hub), jetstream.clone());
    task_cpu::spawn("leafnode", async move {
        let mut outages = Outages::default();
        while let Some(remotes) = hub.upgrade().map(|hub| hub.leaves.remotes()) {
            let accounts = outages.update(remotes, Instant::now());
            if let Some(engine) = jetstream.get() {
                engine.set_uplinks(accounts);
            }
            tokio::time::timeout(POLL_INTERVAL, changes.changed())
                .await
                .ok();
        }
    });
}

/// The start of each remote's outage, by account and addresses.
#[derive(Default)]
struct Outages(BTreeMap<(String, Vec<String>), Instant>);

impl Outages {
    /// The accounts whose leaderships depend on a remote, each with whether they must move now.
    fn update(&mut self, remotes: Vec<LeafRemoteStatus>, now: Instant) -> BTreeMap<String, bool> {
        let before = std::mem::take(&mut self.0);
        let mut accounts = BTreeMap::new();
        for remote in remotes {
            let Some(delay) = remote.migrate_after else {
                continue;
            };
            let is_due: &mut bool = accounts.entry(remote.account.clone()).or_default();
            if !remote.is_connected {
                let key = (remote.account, remote.addresses);
                let since = before.get(&key).copied().unwrap_or(now);
                *is_due |= now - since >= delay;
                self.0.insert(key, since);
            }
        }
        accounts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_starts_again_with_each_outage() {
        let (mut outages, start) = (Outages::default(), Instant::now());
        for (second, is_connected, is_due) in [
            (0, false, false),
            (9, true, false),
            (10, false, false),
            (19, false, false),
            (20, false, true),
            (21, true, false),
        ] {
            let remote = LeafRemoteStatus {
                account: "A".to_owned(),
                addresses: Vec::new(),
                is_connected,
                error: String::new(),
                migrate_after: Some(Duration::from_secs(10)),
            };
            let accounts = outages.update(vec![remote], start + Duration::from_secs(second));
            assert_eq!(accounts["A"], is_due, "second {second}");
        }
    }
}
