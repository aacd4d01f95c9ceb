//! The servers that may get replicas, with their reservations and free space. Each placement counts towards the next.

use std::collections::{BTreeMap, BTreeSet};

use consensus::NodeId;
use jetstream::StreamConfig;
use jetstream::config::Storage;
use jetstream::spread::{Location, Overlap, critical_zone};
use replicas::meta::allowance::max_bytes;
use replicas::meta::{Assignment, Load, MetaState};

use crate::meta_group::plan::Plan;
use crate::placement::{
    Candidate, Fit, MemoryFit, Refusal, Requirements, Spread, place, tag_mismatch,
};
use crate::pools::{Demand, Occasion, Pools};
use crate::sizes::Sizes;
use crate::{Servers, Standing};

/// The stream that is placed.
#[derive(Clone, Copy)]
enum Placed<'a> {
    /// It has no messages. Without a demand, memory is ignored.
    New(Option<Demand<'a>>),
    Existing(&'a Assignment, Occasion),
}

/// The servers' state after all placements so far.
pub struct Candidates {
    by_node: BTreeMap<NodeId, Candidate>,
    free_memory_bytes: BTreeMap<NodeId, u64>,
    sizes: Sizes,
    pub(crate) pools: Pools,
    /// The groups and targets of the running moves that lack space.
    too_small: BTreeSet<(u64, NodeId)>,
    cluster: String,
    unique_tag: Option<String>,
    max_replicated: usize,
}

impl Candidates {
    /// Uses the plan, so that replicas which are proposed but not applied count towards every limit. `sizes` must
    /// cover the streams that are to move.
    pub fn new(servers: &Servers, plan: &Plan<'_>, mut sizes: Sizes) -> Candidates {
        let mut moving = match sizes.0.is_empty() {
            true => Vec::new(),
            false => plan.streams(|stream| stream.moving.is_some()),
        };
        let too_small = sizes.charge_moves(&mut moving);
        let (env, standing) = (&servers.env, Standing::of(servers));
        let nodes = servers.meta.read(|meta| {
            let nodes = meta.servers().keys().copied();
            Vec::from_iter(nodes.filter(|node| standing.is_member(meta, *node)))
        });
        // Skip a server that began to join but never became a voter, and is now offline. The meta state still lists it,
        // but it may never return.
        let is_abandoned = |node: NodeId, load: &Load| {
            load.replicas.streams == 0 && !standing.is_voter(node) && !servers.is_online(node)
        };
        // A new store takes over the replicas of the stores with the same server name, so their load counts for it.
        let load_of = |node| {
            let namesakes: Vec<NodeId> = servers.meta.read(|meta| meta.namesakes(node).collect());
            let mut load = plan.load(node);
            for namesake in namesakes {
                load.replicated += plan.load(namesake).replicated;
            }
            load
        };
        let loads = nodes.into_iter().map(|node| (node, load_of(node)));
        let loads = loads
            .filter(|(node, load)| !is_abandoned(*node, load))
            .collect();
        let group = servers.meta.group();
        let (by_node, free_memory_bytes) = servers.meta.read(|meta| {
            // A store that is replacing another counts as offline until it is a voter. Otherwise the former store could
            // return first, and would get the replicas that were placed on the new one.
            let is_contested =
                |node| !standing.is_voter(node) && meta.namesakes(node).next().is_some();
            let has_disk = |node| group.as_ref().is_none_or(|group| group.may_host(node));
            survey(meta, &loads, |node| {
                servers.is_online(node) && !is_contested(node) && has_disk(node)
            })
        });
        let mut pools = Pools::of_cluster(servers, &loads);
        for stream in &moving {
            for node in stream.replicas.iter().copied() {
                let bytes = sizes.lacking_state_bytes(node, stream.group);
                pools.reserve(
                    node,
                    &Demand::of_copy(&stream.account, Occasion::Move, 0, bytes),
                );
            }
        }
        Candidates {
            by_node,
            free_memory_bytes,
            sizes,
            pools,
            too_small,
            cluster: servers.cluster_name().unwrap_or_default(),
            unique_tag: env.options.unique_tag.clone(),
            max_replicated: env.offer().ceilings.max_replicated_streams,
        }
    }

    /// Treats a server as if it were being evacuated.
    pub fn exclude(&mut self, node: NodeId) {
        if let Some(candidate) = self.by_node.get_mut(&node) {
            candidate.evacuating = true;
        }
    }

    /// How many servers may get replicas.
    pub fn servers(&self) -> usize {
        let open = self.by_node.values();
        open.filter(|candidate| !candidate.evacuating).count()
    }

    /// Places a new stream for a client's request. Servers in `keep` stay if they qualify. A minority may be offline.
    pub(crate) fn place_requested(
        &mut self,
        config: &StreamConfig,
        demand: Option<Demand<'_>>,
        keep: &[NodeId],
    ) -> Result<Vec<NodeId>, Refusal> {
        let placed = Placed::New(demand);
        let chosen = self.choose(placed, config, keep, &[])?;
        Ok(self.reserve(placed, config, keep, chosen))
    }

    /// The same for a stream that exists, and is to get this configuration.
    pub fn place_updated(
        &mut self,
        stream: &Assignment,
        config: &StreamConfig,
        keep: &[NodeId],
    ) -> Result<Vec<NodeId>, Refusal> {
        let placed = Placed::Existing(stream, Occasion::Request);
        let chosen = self.choose(placed, config, keep, &[])?;
        Ok(self.reserve(placed, config, keep, chosen))
    }

    /// Places a stream for a move with tags, on online servers other than `leaving`. Added servers must also match `tags`.
    pub fn place_without(
        &mut self,
        stream: &Assignment,
        keep: &[NodeId],
        leaving: Option<NodeId>,
        tags: &[String],
    ) -> Result<Vec<NodeId>, Refusal> {
        if let Some(leaving) = leaving {
            self.exclude(leaving);
        }
        self.by_node
            .retain(|node, it| keep.contains(node) || tag_mismatch(&it.tags, tags).is_none());
        self.replace(stream, Occasion::Move, keep, &[])
    }

    /// Replaces the replicas that are not in `keep`, on online servers and without reducing the spread.
    pub fn relocate(
        &mut self,
        stream: &Assignment,
        keep: &[NodeId],
    ) -> Result<Vec<NodeId>, Refusal> {
        let mut leaving = stream.replicas.clone();
        leaving.retain(|node| !keep.contains(node));
        let can_stay = |node: &NodeId| {
            self.by_node
                .get(node)
                .is_some_and(|it| it.online && !it.evacuating)
        };
        let is_complete = stream.replicas.len() >= desired_replicas(&stream.config);
        let occasion = match is_complete && leaving.iter().all(can_stay) {
            true => Occasion::Move,
            false => Occasion::Repair,
        };
        self.replace(stream, occasion, keep, &leaving)
    }

    /// Replaces the targets of a running move that have no space for it. `None` if all of them have.
    pub fn redirect(&mut self, stream: &Assignment) -> Option<Result<Vec<NodeId>, Refusal>> {
        let mut keep = stream.replicas.clone();
        keep.retain(|node| !self.too_small.contains(&(stream.group, *node)));
        // A former target has no copy to give up, and may have space by now.
        let mut leaving = stream.moving.as_ref()?.leaving.clone();
        leaving.retain(|node| self.sizes.lacking_bytes(*node, stream.group) == 0);
        (keep.len() < stream.replicas.len())
            .then(|| self.replace(stream, Occasion::Repair, &keep, &leaving))
    }

    fn replace(
        &mut self,
        stream: &Assignment,
        occasion: Occasion,
        keep: &[NodeId],
        leaving: &[NodeId],
    ) -> Result<Vec<NodeId>, Refusal> {
        let placed = Placed::Existing(stream, occasion);
        let chosen = self.choose(placed, &stream.config, keep, leaving)?;
        Ok(self.reserve(placed, &stream.config, keep, chosen))
    }

    /// Moves one replica out of a zone that the stream's quorum depends on, if that improves the spread. Nothing forces
    /// this move, so the new server must have ample space.
    pub fn spread_out(&mut self, stream: &Assignment) -> Option<Vec<NodeId>> {
        let before = self.locations(&stream.replicas);
        let zone = critical_zone(&before)?;
        let mut keep = stream.replicas.clone();
        let leaving = keep.remove(before.iter().rposition(|one| one.zone == Some(zone))?);
        // A stream with `max_bytes` has reserved what it can grow to.
        let is_reserved = max_bytes(&stream.config) > 0;
        let has_space = |node| is_reserved || self.sizes.fit(node, stream) == Fit::Ample;
        let mut excluded: Vec<NodeId> = self.by_node.keys().copied().collect();
        excluded.retain(|node| *node == leaving || !keep.contains(node) && !has_space(*node));
        let config = &stream.config;
        let placed = Placed::Existing(stream, Occasion::Move);
        let chosen = self.choose(placed, config, &keep, &excluded).ok()?;
        let is_better = Overlap::of(self.locations(&chosen)).zones < Overlap::of(before).zones;
        is_better.then(|| self.reserve(placed, config, &keep, chosen))
    }

    /// Whether every server is online and has a zone.
    pub fn are_all_located(&self) -> bool {
        let mut servers = self.by_node.values();
        servers.all(|it| it.online && Location::of(&it.tags).zone.is_some())
    }

    fn locations(&self, nodes: &[NodeId]) -> Vec<Location<'_>> {
        let location = |node| self.by_node.get(node).map(|it| Location::of(&it.tags));
        let locations = nodes.iter().map(location);
        locations.map(Option::unwrap_or_default).collect()
    }

    /// The memory that a replica would take on this server.
    fn demand<'a>(&self, placed: Placed<'a>, node: NodeId) -> Option<Demand<'a>> {
        match placed {
            Placed::New(demand) => demand,
            Placed::Existing(stream, occasion) => {
                let bytes = self.sizes.lacking_state_bytes(node, stream.group);
                Some(Demand::of_copy(&stream.account, occasion, 1, bytes))
            }
        }
    }

    fn choose(
        &self,
        placed: Placed<'_>,
        config: &StreamConfig,
        keep: &[NodeId],
        leaving: &[NodeId],
    ) -> Result<Vec<NodeId>, Refusal> {
        let placement = config.placement.clone().unwrap_or_default();
        if !placement.cluster.is_empty() && placement.cluster != self.cluster {
            return Err(Refusal::default());
        }
        let required = Requirements {
            replicas: desired_replicas(config),
            tags: &placement.tags,
            bytes: max_bytes(config),
            unique_tag: self.unique_tag.as_deref(),
            max_replicated: self.max_replicated,
            keep,
            leaving,
            can_wait: matches!(
                placed,
                Placed::New(_) | Placed::Existing(_, Occasion::Request)
            ),
        };
        let candidates = self.by_node.values().map(|candidate| Candidate {
            free_bytes: self.free_bytes(candidate, config.storage),
            fit: match placed {
                Placed::New(_) => Fit::Ample,
                Placed::Existing(stream, _) => self.sizes.fit(candidate.node, stream),
            },
            memory: match self.demand(placed, candidate.node) {
                Some(demand) => self.pools.fit(candidate.node, &demand),
                None => MemoryFit::default(),
            },
            ..candidate.clone()
        });
        place(&Vec::from_iter(candidates), &required)
    }

    /// Counts the new replicas among `chosen` towards the next placement.
    fn reserve(
        &mut self,
        placed: Placed<'_>,
        config: &StreamConfig,
        keep: &[NodeId],
        chosen: Vec<NodeId>,
    ) -> Vec<NodeId> {
        let bytes = max_bytes(config);
        for node in chosen.iter().filter(|node| !keep.contains(node)) {
            if let Some(demand) = self.demand(placed, *node) {
                self.pools.reserve(*node, &demand);
            }
            let Some(candidate) = self.by_node.get_mut(node) else {
                continue;
            };
            if let Placed::Existing(stream, _) = placed {
                self.sizes.charge(*node, stream);
            }
            candidate.replicas += 1;
            candidate.replicated += usize::from(chosen.len() > 1);
            let free = match config.storage {
                Storage::File => &mut candidate.free_bytes,
                Storage::Memory => self.free_memory_bytes.entry(*node).or_default(),
            };
            *free = free.saturating_sub(bytes);
        }
        chosen
    }

    /// Whether a server can reserve this many more bytes. Always true for a server that is being removed or replaced.
    pub(crate) fn has_space(&self, node: NodeId, storage: Storage, bytes: u64) -> bool {
        let candidate = self.by_node.get(&node);
        candidate.is_none_or(|candidate| self.free_bytes(candidate, storage) >= bytes)
    }

    fn free_bytes(&self, candidate: &Candidate, storage: Storage) -> u64 {
        match storage {
            Storage::File => candidate.free_bytes,
            Storage::Memory => *self.free_memory_bytes.get(&candidate.node).unwrap_or(&0),
        }
    }
}

/// The replicas of a stream that are on eligible servers.
pub fn fitting(meta: &MetaState, unique_tag: Option<&str>, stream: &Assignment) -> Vec<NodeId> {
    let tags = required_tags(&stream.config);
    let mut spread = Spread::new(unique_tag, tags);
    let fits = |node: &NodeId| {
        meta.servers().get(node).is_some_and(|server| {
            !meta.is_evacuating(*node)
                && tag_mismatch(&server.tags, tags).is_none()
                && spread.insert(&server.tags)
        })
    };
    stream.replicas.iter().copied().filter(fits).collect()
}

/// The tags that a stream's placement requires.
pub fn required_tags(config: &StreamConfig) -> &[String] {
    config.placement.as_ref().map_or(&[], |it| &it.tags)
}

/// A stream's configured replica count.
pub fn desired_replicas(config: &StreamConfig) -> usize {
    usize::try_from(config.num_replicas).unwrap_or(1).max(1)
}

/// The candidates for the servers in `loads`, with their free file storage, and each one's free memory.
fn survey(
    meta: &MetaState,
    loads: &BTreeMap<NodeId, Load>,
    is_online: impl Fn(NodeId) -> bool,
) -> (BTreeMap<NodeId, Candidate>, BTreeMap<NodeId, u64>) {
    let left = |offered: u64, promised: u128| {
        let promised = u64::try_from(promised).unwrap_or(u64::MAX);
        offered.saturating_sub(promised)
    };
    let mut candidates = BTreeMap::new();
    let mut memory = BTreeMap::new();
    for (node, facts) in meta.servers() {
        let Some(load) = loads.get(node) else {
            continue;
        };
        let free_memory = left(facts.max_memory_bytes, load.replicas.memory_bytes);
        memory.insert(*node, free_memory);
        let candidate = Candidate {
            node: *node,
            name: facts.name.clone(),
            tags: facts.tags.clone(),
            online: is_online(*node),
            evacuating: meta.is_evacuating(*node),
            replicas: load.replicas.streams,
            replicated: load.replicated,
            free_bytes: left(facts.max_file_bytes, load.replicas.file_bytes),
            fit: Fit::Ample,
            memory: MemoryFit::default(),
        };
        candidates.insert(*node, candidate);
    }
    (candidates, memory)
}

#[cfg(test)]
mod tests {
    use jetstream::config::{Compression, Placement};
    use replicas::meta::{MetaCommand, ServerFacts};

    use replicas::peer::Space;

    use super::*;
    use crate::placement::Reason;

    fn cluster(servers: &[(u64, &str)]) -> MetaState {
        let mut meta = MetaState::default();
        for (node, tag) in servers {
            let facts = ServerFacts {
                name: format!("n{node}"),
                tags: vec![(*tag).to_owned()],
                max_file_bytes: 100,
                max_memory_bytes: 10,
                start: 1,
            };
            let node = NodeId(*node);
            meta.apply(MetaCommand::PutServer { node, facts });
        }
        meta
    }

    fn stream(replicas: &[u64], tags: &[&str]) -> Assignment {
        Assignment {
            account: "A".into(),
            config: StreamConfig {
                name: "S".into(),
                max_bytes: 30,
                num_replicas: replicas.len() as i64,
                placement: Some(Placement {
                    tags: tags.iter().map(|tag| (*tag).to_owned()).collect(),
                    ..Placement::default()
                }),
                ..StreamConfig::default()
            },
            group: 0,
            version: 0,
            replicas: replicas.iter().copied().map(NodeId).collect(),
            founders: Vec::new(),
            created_ns: 0,
            moving: None,
            is_restored: false,
            changed_from: None,
            ownership: None,
        }
    }

    fn all_online(meta: &MetaState) -> Candidates {
        let (by_node, free_memory_bytes) = survey(
            meta,
            &meta
                .servers()
                .keys()
                .map(|node| (*node, Load::default()))
                .collect(),
            |_| true,
        );
        Candidates {
            by_node,
            free_memory_bytes,
            sizes: Sizes::default(),
            pools: Pools::default(),
            too_small: BTreeSet::new(),
            cluster: "C".into(),
            unique_tag: None,
            max_replicated: 0,
        }
    }

    #[test]
    fn replicas_fit_where_the_tags_are_and_nothing_is_emptied() {
        let mut meta = cluster(&[(1, "az:a"), (2, "az:b"), (3, "az:b")]);
        let fit = |meta: &MetaState, unique: Option<&str>, stream: &Assignment| {
            let fitting = fitting(meta, unique, stream);
            fitting.iter().map(|node| node.0).collect::<Vec<_>>()
        };
        assert_eq!(fit(&meta, None, &stream(&[1, 2, 4], &[])), [1, 2]);
        assert_eq!(fit(&meta, None, &stream(&[1, 2, 3], &["az:b"])), [2, 3]);
        assert_eq!(fit(&meta, None, &stream(&[1, 2, 3], &["!az:b"])), [1]);
        assert_eq!(fit(&meta, Some("az:"), &stream(&[1, 2, 3], &[])), [1, 2]);
        meta.apply(MetaCommand::SetEvacuating {
            node: NodeId(2),
            evacuating: true,
        });
        assert_eq!(fit(&meta, None, &stream(&[1, 2, 3], &[])), [1, 3]);
    }

    #[test]
    fn what_was_placed_before_counts() {
        let meta = cluster(&[(1, ""), (2, "")]);
        let mut candidates = all_online(&meta);
        let mut chosen = Vec::new();
        for _ in 0..6 {
            let placed = candidates.place_without(&stream(&[9], &[]), &[], None, &[]);
            chosen.push(placed.expect("there is room")[0].0);
        }
        assert_eq!(chosen, [1, 2, 1, 2, 1, 2]);
        let full = candidates.place_without(&stream(&[9], &[]), &[], None, &[]);
        assert_eq!(full, Err(Reason::Storage.into()));
        let elsewhere = StreamConfig {
            placement: Some(Placement {
                cluster: "D".into(),
                ..Placement::default()
            }),
            ..StreamConfig::default()
        };
        assert_eq!(
            candidates.place_requested(&elsewhere, None, &[]),
            Err(Refusal::default())
        );
    }

    #[test]
    fn a_replica_leaves_a_critical_zone_only_for_a_better_spread() {
        let zones = [(1, "zone:a"), (2, "zone:a"), (3, "zone:b"), (4, "zone:b")];
        let crowded = unlimited(0, &[1, 2, 3]);
        assert_eq!(all_online(&cluster(&zones)).spread_out(&crowded), None);
        let mut three = all_online(&cluster(&[&zones[..], &[(5, "zone:c")]].concat()));
        three.sizes = sizes(&[(1, 0, &[(0, 50)]), (5, 99, &[])]);
        assert_eq!(three.spread_out(&crowded), None);
        three.sizes = sizes(&[(1, 0, &[(0, 50)]), (5, 100, &[])]);
        assert_eq!(
            three.spread_out(&crowded),
            Some([1, 3, 5].map(NodeId).into())
        );
        assert_eq!(three.spread_out(&stream(&[1, 3, 5], &[])), None);
        assert_eq!(three.spread_out(&stream(&[1, 2, 3], &["!zone:c"])), None);
    }

    /// A stream without `max_bytes`.
    fn unlimited(group: u64, replicas: &[u64]) -> Assignment {
        let mut stream = stream(replicas, &[]);
        stream.config.max_bytes = -1;
        Assignment { group, ..stream }
    }

    /// A server, its free space, and the size of its replica of each group.
    type Report<'a> = (u64, u64, &'a [(u64, u64)]);

    fn sizes(reports: &[Report<'_>]) -> Sizes {
        let space = |(node, free_file_bytes, replicas): &Report<'_>| {
            let space = Space {
                free_file_bytes: *free_file_bytes,
                free_memory_bytes: 10,
                replica_bytes: replicas.iter().copied().collect(),
                archived_bytes: BTreeMap::new(),
                state_bytes: BTreeMap::new(),
            };
            (NodeId(*node), space)
        };
        Sizes(reports.iter().map(space).collect())
    }

    /// Server 1 has the groups 0 to 3, of 50 bytes each. Servers 2 and 3 have this much free space.
    fn with_space(second: u64, third: u64) -> Candidates {
        let mut candidates = all_online(&cluster(&[(1, ""), (2, ""), (3, "")]));
        let held = [0, 1, 2, 3].map(|group| (group, 50));
        candidates.sizes = sizes(&[(1, 0, &held), (2, second, &[]), (3, third, &[])]);
        candidates
    }

    #[test]
    fn replicas_go_to_ample_space_then_to_any_that_is_left() {
        let mut candidates = with_space(50, 149);
        let placed = [0, 1, 2, 3].map(|group| candidates.relocate(&unlimited(group, &[1]), &[]));
        let on = |node| Ok(vec![NodeId(node)]);
        assert_eq!(placed, [on(3), on(2), on(3), Err(Reason::Storage.into())]);
    }

    #[test]
    fn every_kind_of_move_needs_space() {
        let stream = unlimited(0, &[1]);
        let lacking = Err(Reason::Storage.into());
        let moved = with_space(49, 49).place_without(&stream, &[], Some(NodeId(1)), &[]);
        assert_eq!(moved, lacking);
        let doubled = unlimited(0, &[1, 2]).config;
        let scale_up = |mut it: Candidates| it.place_updated(&stream, &doubled, &[NodeId(1)]);
        assert_eq!(scale_up(with_space(49, 49)), lacking);
        assert_eq!(scale_up(with_space(49, 50)), Ok([1, 3].map(NodeId).into()));
        let mut in_memory = stream.clone();
        in_memory.config.storage = Storage::Memory;
        assert_eq!(with_space(500, 500).relocate(&in_memory, &[]), lacking);
    }

    #[test]
    fn compressed_streams_need_their_raw_size_one_at_a_time() {
        for (free, fits) in [(50, true), (49, false)] {
            let mut candidates = with_space(free, 0);
            for group in 0..4 {
                let mut stream = unlimited(group, &[1]);
                stream.config.compression = Compression::S2;
                assert_eq!(candidates.relocate(&stream, &[]).is_ok(), fits);
            }
        }
    }

    #[test]
    fn archived_messages_need_no_space() {
        let mut candidates = with_space(10, 9);
        let source = candidates.sizes.0.get_mut(&NodeId(1)).unwrap();
        source.archived_bytes.insert(0, 40);
        assert_eq!(
            candidates.relocate(&unlimited(0, &[1]), &[]),
            Ok(vec![NodeId(2)])
        );
    }

    #[test]
    fn running_moves_count_and_the_one_that_does_not_fit_is_redirected() {
        let moving = [0, 1].map(|group| {
            let stream = unlimited(group, &[1]);
            stream.changed_to(stream.clone().moved_to(vec![NodeId(2)], group as i64, None))
        });
        for (third, redirected) in [(50, Ok(vec![NodeId(3)])), (49, Err(Reason::Storage.into()))] {
            let mut candidates = with_space(99, third);
            candidates.too_small = candidates.sizes.charge_moves(&mut moving.clone());
            assert_eq!(candidates.redirect(&moving[0]), None);
            assert_eq!(candidates.redirect(&moving[1]), Some(redirected));
            let next = candidates.relocate(&unlimited(2, &[1]), &[]);
            assert_eq!(next, Err(Reason::Storage.into()));
        }
    }
}
