//! Reports this server's pool to its peers, so that whichever is the meta leader can place replicas by memory.

use std::sync::Arc;
use std::time::Duration;

use budget::Purpose;
use coordination::meta_group::MetaGroup;
use coordination::{Registry, Servers, pools};
use replicas::env::Env;
use replicas::peer::{MemoryReport, rpc};
use tokio::time::{Instant, sleep};

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The interval from half of the capacity on, so that a deletion soon admits a new stream.
const CROWDED_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// An unchanged report is repeated, because it may have been lost.
const REPEAT_INTERVAL: Duration = Duration::from_secs(5);
/// A figure has changed once it differs by this part.
const CHANGE_PARTS: u64 = 32;
/// The pseudo-account for the large configurations of streams that have no replica here.
const METADATA_ACCOUNT: &str = "(metadata)";

pub(crate) async fn run(
    env: Arc<Env>,
    meta: Arc<MetaGroup>,
    servers: Arc<Servers>,
    registry: Arc<Registry>,
) {
    let mut sent = MemoryReport::default();
    let mut sent_at = Instant::now();
    let mut sent_to = Vec::new();
    let mut copies = None;
    loop {
        let load = meta.read(|meta| meta.streams().load(env.node()));
        let copied_bytes = meta.read(|meta| pools::copied_bytes(meta, load));
        if copied_bytes > 0 || copies.is_some() {
            let holding = || {
                env.memory
                    .pool
                    .share(METADATA_ACCOUNT)
                    .holding(Purpose::State)
            };
            copies.get_or_insert_with(holding).set(copied_bytes);
        }
        let report = pools::measure(&env, &registry, load);
        let interval = match report.used_bytes > report.capacity_bytes / 2 {
            true => CROWDED_CHECK_INTERVAL,
            false => CHECK_INTERVAL,
        };
        servers.set_memory_report(env.node(), report.clone());
        let online = env.peers.online();
        if has_changed(&report, &sent) || online != sent_to || sent_at.elapsed() >= REPEAT_INTERVAL
        {
            let request = rpc::ReportMemory { report };
            for peer in &online {
                tokio::spawn(rpc::call(&*env.peers, *peer, &request, REPEAT_INTERVAL));
            }
            sent = request.report;
            sent_at = Instant::now();
            sent_to = online;
        }
        sleep(interval).await;
    }
}

fn has_changed(report: &MemoryReport, sent: &MemoryReport) -> bool {
    let differs = |now: u64, before: u64| now.abs_diff(before) > now.min(before) / CHANGE_PARTS;
    let mut accounts = report.accounts.values().zip(sent.accounts.values());
    report.streams != sent.streams
        || report.config_bytes != sent.config_bytes
        || report.used_bytes.abs_diff(sent.used_bytes) > report.capacity_bytes / CHANGE_PARTS
        || differs(report.headroom_bytes, sent.headroom_bytes)
        || report.accounts.keys().ne(sent.accounts.keys())
        || accounts.any(|(now, before)| differs(now.bytes, before.bytes))
}

#[cfg(test)]
mod tests {
    use replicas::peer::Headroom;

    use super::*;

    #[test]
    fn small_changes_are_sent_only_when_little_is_left() {
        let report = |bytes| {
            let is_quota = false;
            MemoryReport {
                accounts: [("A".to_owned(), Headroom { bytes, is_quota })].into(),
                ..MemoryReport::default()
            }
        };
        assert!(!has_changed(&report(1000), &report(1010)));
        assert!(has_changed(&report(0), &report(10)));
        assert!(has_changed(&report(1000), &MemoryReport::default()));
    }
}
