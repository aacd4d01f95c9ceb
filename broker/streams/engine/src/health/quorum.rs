//! This server's own view of the meta group, and what a forced recovery from its store would keep. It asks no
//! other server, so it works without a quorum.

use consensus::NodeId;
use consensus::formation::ClusterId;
use coordination::{Cluster, Servers};
use diagnostics::health::{LostQuorum, Member, QuorumReport, StreamReport};
use jetstream::timestamp::Timestamp;

use super::zones;
use crate::recovery::streams::Losses;

/// Streams that are listed of each kind; the rest is only counted.
const LISTED_MAX: usize = 10_000;

/// Lists up to `listed` streams of each kind.
pub(crate) fn report(cluster: &Cluster, losses: &Losses, listed: usize) -> QuorumReport {
    let lineage = cluster.member.lineage.borrow().clone();
    let group = cluster.meta.group();
    let voters = cluster.meta.voters().into_iter();
    let members = voters.map(|node| Member {
        name: cluster.servers.server_name(node),
        peer: node.to_string(),
        online: cluster.servers.is_online(node),
    });
    let mut report = QuorumReport {
        server: cluster.env.options.server_name.clone(),
        peer: cluster.env.node().to_string(),
        cluster_id: lineage.cluster.map(|id| id.to_string()).unwrap_or_default(),
        fenced: lineage.fenced.iter().map(ClusterId::to_string).collect(),
        fenced_stores: Vec::from_iter(lineage.fenced_stores.iter().map(NodeId::to_string)),
        conflicts: cluster.member.cluster_conflicts(),
        leads: group.as_ref().and_then(|group| group.hears_majority()) == Some(true),
        meta_index: group.as_ref().map_or(0, |group| {
            group.progress().last_index.max(group.applied_index())
        }),
        members: members.collect(),
        under_replicated: super::under_replicated(cluster),
        zones: Some(zones::report(&cluster.meta, listed.min(LISTED_MAX))),
        lost_quorum: lost_quorum(&cluster.servers, losses, listed.min(LISTED_MAX)),
        ..QuorumReport::default()
    };
    let streams: Vec<_> = cluster.meta.read(|meta| {
        let streams = meta.streams().iter();
        streams.map(|stream| (stream.key(), stream.group)).collect()
    });
    for ((account, name), id) in streams {
        // A replica that was being added may have received nothing.
        let local = cluster.registry.of_group(id).filter(|local| {
            let group = local.replica.group();
            group.is_none_or(|group| !group.members().voters.is_empty())
        });
        let (count, list) = match local {
            Some(_) => (&mut report.held_count, &mut report.held),
            None => (&mut report.missing_count, &mut report.missing),
        };
        *count += 1;
        if list.len() < listed.min(LISTED_MAX) {
            let state = local.map(|local| local.replica.read(|machine| machine.store().state()));
            list.push(StreamReport {
                account,
                name,
                last_seq: state.as_ref().map(|state| state.last_seq),
                last_ts: state.map(|state| Timestamp(state.last_time_ns)),
            });
        }
    }
    report
}

fn lost_quorum(servers: &Servers, losses: &Losses, listed: usize) -> Option<LostQuorum> {
    let losses = losses.lock();
    let mut report = LostQuorum::default();
    for loss in losses.iter() {
        if !loss.silent.is_empty() {
            report.undecided_count += 1;
            let silent = loss.silent.iter().map(|node| servers.server_name(*node));
            report.waiting_for.extend(silent);
            continue;
        }
        let gone = loss.stream.gone.iter();
        report.peer_ids.extend(gone.map(NodeId::to_string));
        let end = loss.survivor.as_ref().map(|(_, end)| end);
        let (count, list) = match end {
            Some(_) => (&mut report.kept_count, &mut report.kept),
            None => (&mut report.removed_count, &mut report.removed),
        };
        *count += 1;
        if list.len() < listed {
            let (account, name) = loss.stream.key.clone();
            list.push(StreamReport {
                account,
                name,
                last_seq: end.map(|end| end.last_seq),
                last_ts: end.map(|end| Timestamp(end.last_time_ns)),
            });
        }
    }
    (!losses.is_empty()).then_some(report)
}
