//! Whether a server can be stopped, and whether it has caught up after a start.
//!
//! Only a group's leader knows which replicas are current, so every server reports on the groups that it leads.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use consensus::{Group, Members, NodeId, ReplicaStatus};
use coordination::meta_group::MetaGroup;
use coordination::{Cluster, Registry, read_index};
use diagnostics::health::StopSafety;
use futures::future::{join, join_all};
use replicas::meta::{META_GROUP, MetaState};
use replicas::peer::{GroupReports, rpc};
use tokio::time::Instant;

use super::{META_NAME, ReplicaProblem};

/// How long a peer may take to report.
const GATHER_TIMEOUT: Duration = Duration::from_millis(1500);
/// A replica counts as current if, within this time, it receives what was committed when the check began. The grace
/// period is needed because under load a replica almost always lacks the newest entries.
const CATCH_UP_MAX: Duration = Duration::from_millis(750);
const CATCH_UP_POLL: Duration = Duration::from_millis(10);

/// Checks the server of this name, or this one; `None` if the cluster has no such server.
pub(crate) async fn check(cluster: &Cluster, server: Option<&str>) -> Option<StopSafety> {
    let node = match server {
        Some(name) if name != cluster.env.options.server_name => {
            cluster.servers.server_named(name)?
        }
        _ => cluster.env.node(),
    };
    if !cluster.env.is_clustered() {
        let replicas = cluster.meta.read(|meta| expected(meta, node)).len() - 1;
        return Some(StopSafety {
            peer: node.to_string(),
            replicas,
            leaders: replicas,
            unreplicated: replicas,
            full: cluster.env.disk.is_full(),
            ..StopSafety::unconstrained(cluster.servers.server_name(node))
        });
    }
    // A lagging meta state would leave streams out, and a stream that is created meanwhile has no report yet.
    let is_meta_current = read_index::catch_up(&cluster.servers).await;
    // Read both counts in one access. A stream that passes from the replaced store to this one between two reads would
    // appear in neither.
    let (mut expected_before, inherited) = cluster.meta.read(|meta| {
        let former = meta.namesakes(node);
        let inherited = former.map(|old| meta.streams().load(old).replicas.streams + 1);
        // Until its name is recorded, it is not known which store it replaces.
        let is_unrecorded = !meta.servers().contains_key(&node);
        let inherited = inherited.sum::<usize>() + usize::from(is_unrecorded);
        (expected(meta, node), inherited)
    });
    let reports = gather_reports(cluster, node).await;
    let now_ns = cluster.env.now_ns();
    cluster.meta.read(|meta| {
        expected_before.retain(|group| {
            let stream = meta.stream(&group.account, &group.stream);
            let is_reported = || reports.values().any(|it| has_group(it, group.group));
            group.group == META_GROUP.0
                || stream.is_some_and(|it| {
                    // A stream that is just starting with this server as a founder need not have a report yet. A server
                    // that joins it later does have to catch up.
                    let is_founding = super::is_starting(it, now_ns) && it.founders.contains(&node);
                    it.group == group.group && (!is_founding || is_reported())
                })
        });
    });
    let mut safety = combine(&expected_before, node, &reports);
    let unsettled = inherited + unrecorded_moves(&cluster.meta, &cluster.registry, node);
    safety.behind += unsettled;
    safety.current &= unsettled == 0 && is_meta_current;
    safety.server = cluster.servers.server_name(node);
    safety.online = cluster.servers.is_online(node);
    safety.evacuating = cluster.meta.read(|meta| meta.is_evacuating(node));
    if !cluster.member.is_ready() {
        let reason = "JetStream is not ready on the queried server".to_owned();
        safety.block("", META_NAME, reason);
    } else if !is_meta_current && safety.safe {
        let reason = "the queried server is not current with the meta leader".to_owned();
        safety.block("", META_NAME, reason);
    }
    Some(safety)
}

/// The server's streams whose new replicas all vote, but whose move has not ended in the meta state. They still count as
/// under-replicated, so the server must not count as current.
fn unrecorded_moves(meta: &MetaGroup, registry: &Registry, node: NodeId) -> usize {
    let mut moving = meta.streams(|it| it.moving.is_some() && it.replicas.contains(&node));
    moving.retain(|stream| {
        let voters = super::voters(registry, stream.group);
        voters.is_some_and(|voters| stream.replicas.iter().all(|node| voters.contains(node)))
    });
    moving.len()
}

async fn gather_reports(cluster: &Cluster, node: NodeId) -> BTreeMap<NodeId, GroupReports> {
    let others = cluster.servers.online_members().into_iter();
    let request = rpc::ReportGroups { node };
    let calls = others.map(|server| {
        let call = rpc::call(&*cluster.env.peers, server, &request, GATHER_TIMEOUT);
        async move { Some((server, call.await?)) }
    });
    let (own, theirs) = join(report_groups(cluster, node), join_all(calls)).await;
    let reports = theirs.into_iter().flatten();
    reports.chain([(cluster.env.node(), own)]).collect()
}

/// Handles [`rpc::ReportGroups`].
pub(crate) async fn report_groups(cluster: &Cluster, node: NodeId) -> GroupReports {
    let mut reports = GroupReports {
        is_full: cluster.env.disk.is_full(),
        ..GroupReports::default()
    };
    let mut led: Vec<Group> = cluster.meta.group().into_iter().collect();
    let offline = cluster.registry.offline.list();
    reports.broken.extend(offline.iter().map(|it| it.group));
    for local in cluster.registry.all() {
        let id = local.replica.id();
        match super::problem(cluster, &local.replica.key()) {
            Some(ReplicaProblem::Failed(reason) | ReplicaProblem::Offline(reason)) => {
                reports.broken.push(id);
                if local.replica.is_leader() {
                    reports.relying.push((id, reason));
                }
                continue;
            }
            Some(
                ReplicaProblem::StaleConfig
                | ReplicaProblem::Lagging(_)
                | ReplicaProblem::CatchingUp,
            ) if node == cluster.env.node() => {
                reports.behind.push(id);
            }
            _ => {}
        }
        if local.replica.is_leader() {
            led.extend(local.replica.group().cloned());
        }
    }
    let led = Vec::from_iter(led.into_iter().map(|it| (it.progress().committed, it)));
    let deadline = Instant::now() + CATCH_UP_MAX;
    for (committed, group) in &led {
        let is_pair = group.members().voters.len() == 2;
        let is_awaited = |replica: &ReplicaStatus| {
            (is_pair || replica.node == node)
                && replica.matched < *committed
                && cluster.servers.is_online(replica.node)
        };
        while group.replicas().iter().any(is_awaited) && Instant::now() < deadline {
            tokio::time::sleep(CATCH_UP_POLL).await;
        }
        add_group(&mut reports, group, node, *committed);
    }
    reports
}

fn has_group(reports: &GroupReports, group: u64) -> bool {
    reports.holding.contains(&group)
        || reports.paired.contains(&group)
        || reports.relying.iter().any(|it| it.0 == group)
}

/// Adds a group if this server leads it. Current replicas have its log up to `committed`.
fn add_group(reports: &mut GroupReports, group: &Group, node: NodeId, committed: u64) {
    let Some(support) = group.support_without(node) else {
        return;
    };
    reports.leads += 1;
    let (id, members) = (group.id().0, group.members());
    if !members.voters.contains(&node) && !members.learners.contains(&node) {
        return;
    }
    let mut replicas = group.replicas();
    for replica in &mut replicas {
        replica.current = replica.is_responsive && replica.matched >= committed;
    }
    if support.holds() {
        reports.holding.push(id);
    } else if id != META_GROUP.0 && is_pair(&members, &replicas) {
        reports.paired.push(id);
    } else {
        let (current, needed) = (support.current, support.needed);
        let reason = format!("{current} current replicas without this server, quorum is {needed}");
        reports.relying.push((id, reason));
    }
    let own = replicas.iter().find(|replica| replica.node == node);
    if own.is_some_and(|replica| !replica.current) || !members.voters.contains(&node) {
        reports.behind.push(id);
    }
}

/// Whether a group has exactly two replicas and both are current. Such a group pauses whenever either stops, so waiting
/// would not help.
fn is_pair(members: &Members, replicas: &[ReplicaStatus]) -> bool {
    let is_at_rest = members.voters.len() == 2 && members.learners.is_empty();
    is_at_rest && replicas.iter().all(|replica| replica.current)
}

/// A group that the server should be in.
struct Expected {
    group: u64,
    account: String,
    stream: String,
    is_replicated: bool,
    /// The stream is moving off the server, which may have left the group already.
    is_leaving: bool,
}

fn expected(meta: &MetaState, node: NodeId) -> Vec<Expected> {
    let mut expected = vec![Expected {
        group: META_GROUP.0,
        account: String::new(),
        stream: META_NAME.to_owned(),
        is_replicated: meta.servers().len() > 1,
        is_leaving: false,
    }];
    let held = meta.streams().iter().filter(|it| it.is_held_by(node));
    expected.extend(held.map(|stream| Expected {
        group: stream.group,
        account: stream.account.clone(),
        stream: stream.config.name.clone(),
        is_replicated: stream.holders().count() > 1,
        is_leaving: !stream.replicas.contains(&node),
    }));
    expected
}

fn combine(
    expected: &[Expected],
    node: NodeId,
    reports: &BTreeMap<NodeId, GroupReports>,
) -> StopSafety {
    let all = || reports.values();
    let holding = BTreeSet::from_iter(all().flat_map(|r| &r.holding));
    let relying = BTreeMap::from_iter(all().flat_map(|r| &r.relying).cloned());
    let paired = BTreeSet::from_iter(all().flat_map(|r| &r.paired));
    let mut behind = BTreeSet::from_iter(all().flat_map(|r| &r.behind));
    let others = reports.iter().filter(|(server, _)| **server != node);
    let broken: BTreeSet<u64> = others.flat_map(|(_, r)| r.broken.iter().copied()).collect();
    let own = reports.get(&node);
    behind.extend(own.iter().flat_map(|report| &report.broken));
    let mut safety = StopSafety {
        peer: node.to_string(),
        replicas: expected.len() - 1,
        leaders: own.map_or(0, |report| report.leads),
        full: own.is_some_and(|report| report.is_full),
        ..StopSafety::unconstrained(String::new())
    };
    for group in expected {
        let is_paired = paired.contains(&group.group);
        let is_known =
            is_paired || holding.contains(&group.group) || relying.contains_key(&group.group);
        if !group.is_leaving && (!is_known || behind.contains(&group.group)) {
            safety.behind += 1;
            safety.current = false;
        }
        let (account, stream) = (group.account.as_str(), group.stream.as_str());
        if !group.is_replicated {
            safety.unreplicated += usize::from(group.group != META_GROUP.0);
        } else if let Some(reason) = relying.get(&group.group) {
            safety.block(account, stream, reason.clone());
        } else if broken.contains(&group.group) {
            let reason = "another replica stopped after an error".to_owned();
            safety.block(account, stream, reason);
        } else if is_paired {
            safety.paired += 1;
        } else if !is_known && !group.is_leaving {
            safety.block(account, stream, "Raft group has no leader".to_owned());
        }
    }
    safety
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(id: u64, is_replicated: bool) -> Expected {
        Expected {
            group: id,
            account: "A".into(),
            stream: format!("S{id}"),
            is_replicated,
            is_leaving: false,
        }
    }

    fn reports(of: &[(u64, GroupReports)]) -> BTreeMap<NodeId, GroupReports> {
        of.iter()
            .map(|(node, reports)| (NodeId(*node), reports.clone()))
            .collect()
    }

    #[test]
    fn a_server_whose_groups_all_hold_can_be_stopped() {
        let expected = [group(META_GROUP.0, true), group(16, true), group(17, false)];
        let one = GroupReports {
            holding: vec![META_GROUP.0, 16],
            leads: 2,
            ..GroupReports::default()
        };
        let two = GroupReports {
            relying: vec![(17, "alone".into())],
            leads: 1,
            is_full: true,
            ..GroupReports::default()
        };
        let safety = combine(&expected, NodeId(2), &reports(&[(1, one), (2, two)]));
        assert!(safety.safe && safety.current, "{safety:?}");
        let counts = (safety.replicas, safety.leaders, safety.unreplicated);
        assert_eq!(counts, (2, 1, 1));
        assert!(safety.full, "it said so itself");
    }

    #[test]
    fn a_group_that_relies_on_it_or_has_no_leader_keeps_it_from_being_stopped() {
        let expected = [group(META_GROUP.0, true), group(16, true), group(17, true)];
        let one = GroupReports {
            holding: vec![META_GROUP.0],
            relying: vec![(16, "too few".into())],
            ..GroupReports::default()
        };
        let safety = combine(&expected, NodeId(2), &reports(&[(1, one)]));
        let reasons: Vec<_> = safety.blockers.iter().map(|b| &b.reason[..]).collect();
        assert_eq!(reasons, ["too few", "Raft group has no leader"]);
        assert!(!safety.safe && !safety.current);
        assert_eq!((safety.blocked, safety.behind), (2, 1));
    }

    #[test]
    fn a_stream_of_two_current_replicas_waits_for_the_server_and_keeps_it_from_nothing() {
        let expected = [group(META_GROUP.0, true), group(16, true)];
        let leader = GroupReports {
            holding: vec![META_GROUP.0],
            paired: vec![16],
            ..GroupReports::default()
        };
        let broken = GroupReports {
            broken: vec![16],
            ..GroupReports::default()
        };
        let safety = combine(&expected, NodeId(2), &reports(&[(1, leader.clone())]));
        assert!(safety.safe && safety.current, "{safety:?}");
        assert_eq!((safety.paired, safety.blocked), (1, 0));
        let all = reports(&[(1, leader), (3, broken)]);
        assert!(!combine(&expected, NodeId(2), &all).safe);

        let members = |voters: &[u64], learners: &[u64]| Members {
            voters: voters.iter().copied().map(NodeId).collect(),
            learners: learners.iter().copied().map(NodeId).collect(),
        };
        let other = |current| ReplicaStatus {
            node: NodeId(2),
            current,
            is_responsive: true,
            matched: 0,
            lag: 0,
            last_seen_ns: Some(0),
        };
        assert!(is_pair(&members(&[1, 2], &[]), &[other(true)]));
        assert!(!is_pair(&members(&[1, 2], &[]), &[other(false)]));
        assert!(!is_pair(&members(&[1, 2], &[3]), &[other(true)]));
        assert!(!is_pair(&members(&[1, 2, 3], &[]), &[other(true)]));
    }

    #[test]
    fn broken_replicas_count_unless_they_are_its_own() {
        let expected = [group(META_GROUP.0, true), group(16, true)];
        let leader = GroupReports {
            holding: vec![META_GROUP.0, 16],
            ..GroupReports::default()
        };
        let broken = GroupReports {
            broken: vec![16],
            ..GroupReports::default()
        };
        let all = reports(&[(1, leader), (2, GroupReports::default()), (3, broken)]);
        assert!(!combine(&expected, NodeId(2), &all).safe);
        assert!(combine(&expected, NodeId(3), &all).safe);
    }

    #[test]
    fn a_replica_that_misses_something_is_not_current() {
        let expected = [group(META_GROUP.0, true), group(16, true)];
        let leader = GroupReports {
            holding: vec![META_GROUP.0, 16],
            behind: vec![16],
            ..GroupReports::default()
        };
        let safety = combine(&expected, NodeId(2), &reports(&[(1, leader)]));
        assert!(safety.safe && !safety.current);
    }
}
