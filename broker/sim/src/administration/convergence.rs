//! Compares the brokers with each other and with the ledger.

use std::collections::{BTreeMap, BTreeSet};

use consensus::NodeId;
use engine::Engine;
use engine::Replica;
use engine::meta::{Assignment, META_GROUP};

use super::ledger::{Existence, Records, Stream};
use crate::broker::ACCOUNT;
use crate::cluster::Cluster;
use crate::topology;

/// What the comparison finds; an error is the first difference.
type Comparison<T = ()> = Result<T, String>;

/// The streams of all clusters, by name.
pub type Streams = BTreeMap<String, Assignment>;

macro_rules! require {
    ($condition:expr, $($difference:tt)+) => {
        if !$condition {
            return Err(format!($($difference)+));
        }
    };
}

/// Whether each cluster's brokers and replicas are as its meta state says, with no operation pending. This is what the health
/// reports can know.
pub fn structure(cluster: &Cluster) -> Comparison<Streams> {
    let mut all = Streams::new();
    for site in cluster.sites() {
        let nodes: BTreeSet<NodeId> = cluster.nodes_at(site).into_iter().collect();
        let engines: Vec<&Engine> = cluster.engines_at(site).collect();
        require!(engines.len() == nodes.len(), "a broker is down");
        let leader = cluster
            .meta_leader(site)
            .and_then(|node| cluster.brokers[&node].engine());
        let streams = assignments(leader.ok_or("there is no meta leader")?);
        for engine in engines {
            let node = engine.env().node().0;
            let compared =
                meta_state(engine, &nodes, &streams).and_then(|()| replicas(engine, &streams));
            compared.map_err(|difference| format!("broker {node}: {difference}"))?;
        }
        for stream in streams {
            let name = stream.config.name.clone();
            placement(cluster, &stream, &nodes).map_err(|it| format!("{name} {it}"))?;
            // Two clusters have a stream while it moves between them.
            let key = match all.contains_key(&name) {
                true => format!("{name} in {}", topology::cluster_name(site)),
                false => name,
            };
            all.insert(key, stream);
        }
    }
    Ok(all)
}

/// One line for each Raft replica, to explain a run that did not converge.
pub fn describe(cluster: &Cluster) -> Vec<String> {
    let mut lines = Vec::new();
    for engine in cluster.brokers.values().filter_map(|it| it.engine()) {
        for group in engine.env().consensus.groups() {
            let progress = group.progress();
            lines.push(format!(
                "broker {} group {}: {:?} in term {}, log ends at {}/{}, voters {:?}, learners {:?}",
                engine.env().node().0,
                group.id(),
                group.role(),
                group.term(),
                progress.last_term,
                progress.last_index,
                group.voter_sets().iter().map(ids).collect::<Vec<_>>(),
                ids(&group.members().learners),
            ));
        }
    }
    lines
}

fn assignments(engine: &Engine) -> Vec<Assignment> {
    engine
        .meta()
        .read(|meta| meta.streams().iter().cloned().collect())
}

fn ids<'a>(nodes: impl IntoIterator<Item = &'a NodeId>) -> Vec<u64> {
    nodes.into_iter().map(|node| node.0).collect()
}

fn meta_state(engine: &Engine, nodes: &BTreeSet<NodeId>, streams: &[Assignment]) -> Comparison {
    require!(engine.is_ready(), "JetStream is not ready");
    let group = engine.meta().group().ok_or("the meta group is not open")?;
    members(&group, nodes).map_err(|it| format!("the meta group {it}"))?;
    engine.meta().read(|meta| {
        let servers = meta.servers().keys();
        require!(
            servers.clone().eq(nodes),
            "the meta state has the servers {:?}",
            ids(servers)
        );
        require!(
            meta.streams().iter().eq(streams),
            "its meta state is not the leader's"
        );
        let here = engine.env().node();
        let held = streams
            .iter()
            .find(|stream| stream.replicas.contains(&here));
        require!(
            !meta.is_evacuating(here) || held.is_none(),
            "its evacuation is not complete"
        );
        Ok(())
    })
}

fn members(group: &consensus::Group, wanted: &BTreeSet<NodeId>) -> Comparison {
    let (voter_sets, learners) = (group.voter_sets(), group.members().learners);
    require!(
        voter_sets == [wanted.clone()] && learners.is_empty(),
        "has the voters {:?} and the learners {:?}, not {:?}",
        voter_sets.iter().map(ids).collect::<Vec<_>>(),
        ids(&learners),
        ids(wanted)
    );
    Ok(())
}

fn replicas(engine: &Engine, streams: &[Assignment]) -> Comparison {
    let here = engine.env().node();
    let offline = engine.offline_replicas();
    require!(offline.is_empty(), "replicas are offline: {offline:?}");
    let mut groups = BTreeSet::from([META_GROUP]);
    for stream in streams {
        let name = &stream.config.name;
        require!(
            stream.moving.is_none(),
            "{name} is still moving to {:?}",
            ids(&stream.replicas)
        );
        if stream.replicas.contains(&here) {
            let local = engine.replica(ACCOUNT, name);
            let local = local.ok_or_else(|| format!("{name} has no replica here"))?;
            replica_state(&local.replica, stream).map_err(|it| format!("{name} {it}"))?;
            groups.insert(stream.group_id());
        }
    }
    require!(
        engine.replicas().len() + 1 == groups.len(),
        "it has a replica that is not assigned to it"
    );
    let open = engine.env().consensus.groups();
    let stray = open
        .iter()
        .map(|group| group.id())
        .find(|id| !groups.contains(id));
    require!(
        stray.is_none(),
        "it runs the unassigned Raft group {stray:?}"
    );
    Ok(())
}

fn replica_state(replica: &Replica, stream: &Assignment) -> Comparison {
    require!(
        replica.failure().is_none(),
        "has failed: {:?}",
        replica.failure()
    );
    let group = replica.group().ok_or("has no Raft group")?;
    members(group, &stream.replicas.iter().copied().collect())?;
    replica.read(|machine| {
        let (has, assigned) = (&machine.config().description, &stream.config.description);
        require!(
            *machine.config() == stream.config,
            "has revision {has}, which is not the assigned configuration {assigned}"
        );
        Ok(())
    })
}

fn placement(cluster: &Cluster, stream: &Assignment, nodes: &BTreeSet<NodeId>) -> Comparison {
    let tags = stream.config.placement.iter().flat_map(|it| &it.tags);
    let fits = |node: &NodeId| {
        nodes.contains(node) && tags.clone().all(|tag| topology::tags(*node).contains(tag))
    };
    let (replicas, wanted) = (&stream.replicas, stream.config.num_replicas);
    require!(
        replicas.len() as i64 == wanted && replicas.iter().all(fits),
        "is assigned to {:?}, but wants {wanted} replicas with {:?}",
        ids(replicas),
        stream.config.placement
    );
    require!(
        cluster.leader_of(&stream.config.name).is_some(),
        "has no leader"
    );
    Ok(())
}

/// Whether the streams, which have the right structure, are those that were acknowledged.
pub fn contents(
    cluster: &Cluster,
    streams: &Streams,
    records: &Records,
    max_ha_assets: usize,
) -> Comparison {
    let mut subjects = BTreeSet::new();
    for (name, stream) in streams {
        require!(
            stream.ownership.is_none(),
            "{name} is not settled between the clusters: {:?}",
            stream.ownership
        );
        require!(
            records.streams.contains_key(name),
            "there is a second stream {name}"
        );
        for subject in &stream.config.subjects {
            require!(subjects.insert(subject), "two streams listen on {subject}");
        }
    }
    for (name, record) in &records.streams {
        let Some(stream) = streams.get(name) else {
            require!(
                record.existence != Existence::Present || record.lost_quorum,
                "{name} has vanished"
            );
            continue;
        };
        require!(
            record.existence != Existence::Deleted,
            "{name} was deleted, but exists"
        );
        if let Some(objection) = record.objection(&stream.config) {
            return Err(format!("{name} {objection}"));
        }
        let last_seq = messages(cluster, stream, record)?;
        let origin = stream
            .config
            .mirror
            .as_ref()
            .and_then(|it| streams.get(&it.name));
        if let Some(origin) = origin
            && let origin_record = &records.streams[&origin.config.name]
            && !origin_record.lost_quorum
        {
            let end = messages(cluster, origin, origin_record)?;
            require!(
                last_seq == end,
                "{name} has mirrored {last_seq} of {end} messages"
            );
        }
    }
    for node in cluster.nodes().into_iter().filter(|_| max_ha_assets > 0) {
        let replicated = streams.values().filter(|it| it.replicas.len() > 1);
        let count = replicated.filter(|it| it.replicas.contains(&node)).count();
        require!(
            count <= max_ha_assets,
            "broker {} has {count} replicated streams, but max_ha_assets is {max_ha_assets}",
            node.0
        );
    }
    Ok(())
}

/// Checks that the replicas have the same messages, the acknowledged ones among them. Returns the last sequence.
fn messages(cluster: &Cluster, stream: &Assignment, record: &Stream) -> Comparison<u64> {
    let name = &stream.config.name;
    let mut copies = Vec::new();
    for node in &stream.replicas {
        let local = cluster.brokers[node]
            .engine()
            .and_then(|it| it.replica(ACCOUNT, name));
        let local = local.ok_or("a replica is missing")?;
        require!(
            local.replica.read(|it| it.is_complete() && !it.is_frozen()),
            "{name} is incomplete or frozen on broker {}",
            node.0
        );
        let stored = crate::observer::view(&local.replica).messages.into_iter();
        let stored: BTreeMap<_, _> = stored.map(|(seq, it)| (seq, it.payload)).collect();
        let mut acknowledged = record.messages.iter().filter(|_| !record.lost_quorum);
        if let Some((seq, _)) = acknowledged.find(|(seq, payload)| stored.get(seq) != Some(payload))
        {
            return Err(format!(
                "{name} lacks the acknowledged message {seq} on broker {}",
                node.0
            ));
        }
        copies.push(stored);
    }
    require!(
        copies.iter().all(|it| *it == copies[0]),
        "the replicas of {name} have different messages"
    );
    Ok(copies[0].keys().next_back().copied().unwrap_or(0))
}
