//! Watches the replicas throughout a run: no stream's log may go back to an older acknowledged configuration.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use consensus::{GroupId, NodeId};
use engine::Engine;

use super::ledger::{Ledger, Records, revision_of};
use crate::broker::World;
use crate::cluster::Engines;
use crate::topology;
use crate::trace::Trace;

const INTERVAL: Duration = Duration::from_millis(100);

#[derive(Default)]
struct Monitor {
    /// The revision at each applied index that was seen, by cluster and group. A restarted replica replays its log, so the
    /// order is that of the log and not that of time.
    revisions: BTreeMap<(u64, GroupId), BTreeMap<u64, usize>>,
    /// The streams that were reported already.
    reverted: BTreeSet<String>,
    /// Where each broker's meta log ended.
    meta_log_ends: BTreeMap<NodeId, u64>,
}

pub async fn run(engines: Engines, ledger: Ledger, world: World) {
    let mut monitor = Monitor::default();
    loop {
        tokio::time::sleep(INTERVAL).await;
        for engine in engines.lock().values() {
            monitor.check_revisions(engine, &mut ledger.lock(), &world.trace);
            monitor.count_meta_snapshots(engine, &world);
        }
    }
}

impl Monitor {
    fn check_revisions(&mut self, engine: &Engine, records: &mut Records, trace: &Trace) {
        let site = topology::site(engine.env().node());
        for local in engine.replicas() {
            let (index, revision) = local
                .replica
                .read(|it| (it.applied_index(), revision_of(it.config())));
            let (Some(group), Some(revision)) = (local.replica.group(), revision) else {
                continue;
            };
            let seen = self.revisions.entry((site, group.id())).or_default();
            if index == 0 || seen.insert(index, revision).is_some() {
                continue;
            }
            let name = local.replica.key().1;
            let record = records.stream(&name);
            let before = seen.range(..index).next_back().map(|(_, it)| *it);
            if let Some(before) = before.filter(|before| *before > revision)
                && record.is_acknowledged(revision)
                && !record.lost_quorum
                && self.reverted.insert(name.clone())
            {
                let violation = format!(
                    "reverted: {name} went from revision {before} back to {revision} by index {index}"
                );
                trace.say(violation.clone());
                records.violations.push(violation);
            }
        }
    }

    /// A snapshot was the meta group's if that log now begins after its former end. The first of an empty store is not counted.
    fn count_meta_snapshots(&mut self, engine: &Engine, World { network, trace, .. }: &World) {
        let Some(progress) = engine.meta().group().map(|group| group.progress()) else {
            return;
        };
        let node = engine.env().node();
        let end = self.meta_log_ends.entry(node).or_default();
        if network.take_snapshot_arrival(node) && *end > 0 && progress.first_index > *end + 1 {
            trace.say(format!("broker {} installed a meta snapshot", node.0));
            trace.count("meta snapshots installed");
        }
        *end = progress.last_index.max(progress.applied).max(*end);
    }
}
