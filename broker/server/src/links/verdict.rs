//! Announces the state of this server's store, and has JetStream restarted when the verdict ends that store's service.

use std::time::Duration;

use engine::Engine;
use engine::verdict::Verdict;
use engine::witness::Fenced;

use super::Links;

const POLL: Duration = Duration::from_millis(250);

pub(super) async fn run(links: Links, engine: Engine) {
    let mut logged = Vec::new();
    loop {
        let own = engine.store_state();
        links
            .store
            .send_if_modified(|announced| std::mem::replace(announced, own) != own);
        let verdict = engine.verdict();
        if !verdict.ends_store() {
            let conflicts = engine.cluster_conflicts();
            for conflict in conflicts.iter().filter(|it| !logged.contains(*it)) {
                tracing::error!("{conflict}");
            }
            logged = conflicts;
        } else if let Some(fenced) = fence(&links, &verdict)
            && links.superseded.send_if_modified(|all| all.insert(fenced))
        {
            tracing::error!("{verdict}");
        }
        tokio::time::sleep(POLL).await;
    }
}

/// What makes the next start of JetStream reach the same verdict, without a peer. `None` if it would anyway.
fn fence(links: &Links, verdict: &Verdict) -> Option<Fenced> {
    match verdict {
        Verdict::Fenced => None,
        Verdict::Superseded(_) => links.lineage.read().cluster.map(Fenced::Cluster),
        Verdict::Duplicate => Some(Fenced::Duplicate(links.local_node)),
        _ => Some(Fenced::Store(links.local_node)),
    }
}
