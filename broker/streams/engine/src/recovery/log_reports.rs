//! Reads where the logs of a server end, this one or a peer.

use std::ops::Range;
use std::time::Duration;

use consensus::{GroupId, LogReport, NodeId};
use replicas::env::Env;
use replicas::peer::rpc;

const RPC_TIMEOUT: Duration = Duration::from_secs(2);
/// The number of logs in one reply.
const PAGE_MAX: usize = 1000;

/// Handles [`rpc::ReportLogs`].
pub(crate) async fn read(env: &Env, request: &rpc::ReportLogs) -> Option<Vec<(u64, LogReport)>> {
    let consensus = env.consensus.clone();
    let first = GroupId(request.first);
    let count = request.count.min(PAGE_MAX);
    let reports = env
        .consensus
        .blocking(move || Ok(consensus.log_reports(first, count)));
    reports.await.ok()
}

/// The server's logs of these groups, and perhaps of later ones. `None` if it does not answer.
pub(super) async fn fetch(
    env: &Env,
    node: NodeId,
    groups: Range<u64>,
) -> Option<Vec<(u64, LogReport)>> {
    let mut reports = Vec::new();
    let mut first = groups.start;
    while first < groups.end {
        let count = usize::try_from(groups.end - first)
            .unwrap_or(PAGE_MAX)
            .min(PAGE_MAX);
        let request = rpc::ReportLogs { first, count };
        let page = match node == env.node() {
            true => read(env, &request).await?,
            false => rpc::call(&*env.peers, node, &request, RPC_TIMEOUT).await??,
        };
        first = page.get(count - 1).map_or(groups.end, |(last, _)| last + 1);
        reports.extend(page);
    }
    Some(reports)
}
