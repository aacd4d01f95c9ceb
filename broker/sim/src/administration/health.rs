//! What the brokers say about themselves, in the reports behind `/healthz`, `/safez` and `/quorumz`.

use engine::Engine;

use crate::broker::Broker;
use crate::cluster::Cluster;

/// The first report that is not good; `None` if every broker says that all is well.
pub async fn complaint(cluster: &Cluster) -> Option<String> {
    for engine in cluster.brokers.values().filter_map(Broker::engine) {
        if let Some(complaint) = complaint_of(engine).await {
            return Some(format!("broker {}: {complaint}", engine.env().node().0));
        }
    }
    None
}

async fn complaint_of(engine: &Engine) -> Option<String> {
    if !engine.is_ready() || engine.meta_leader().is_none() {
        return Some("not ready, or without a meta leader".to_owned());
    }
    let offline = engine.offline_replicas();
    if !offline.is_empty() {
        return Some(format!("{offline:?}"));
    }
    let quorum = engine.quorum_report(0);
    let are_online = quorum.members.iter().all(|member| member.online);
    if quorum.under_replicated > 0
        || !quorum.unreachable_clusters.is_empty()
        || quorum.lost_quorum.is_some()
        || !are_online
    {
        return Some(format!("{quorum:?}"));
    }
    match engine.stop_safety(None).await {
        Some(report) if report.safe && report.current => None,
        report => Some(format!("{report:?}")),
    }
}
