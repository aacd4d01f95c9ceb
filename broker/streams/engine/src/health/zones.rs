//! The Raft groups that the loss of one zone would stop.

use std::collections::BTreeSet;

use consensus::NodeId;
use coordination::meta_group::MetaGroup;
use diagnostics::health::{ZoneDependency, ZoneReport};
use jetstream::spread::{Location, critical_zone};
use replicas::meta::{Assignment, MetaState, StreamKey};

/// A stream with fewer replicas than this stops with the loss of any one server, regardless of zones.
const REPLICAS_MIN: usize = 3;

/// Lists up to `listed` groups.
pub(crate) fn report(meta: &MetaGroup, listed: usize) -> ZoneReport {
    let voters = Vec::from_iter(meta.voters());
    meta.read(|meta| {
        let names: BTreeSet<String> = zones(meta).into_iter().map(str::to_owned).collect();
        let servers = meta.servers().values();
        let without_zone = servers.filter(|server| Location::of(&server.tags).zone.is_none());
        let of_meta = critical(meta, &voters).filter(|_| names.len() > 1);
        let streams = dependent_streams(meta)
            .map(|(stream, zone)| (stream.account.as_str(), stream.config.name.as_str(), zone));
        let of_meta = of_meta.map(|zone| ("", super::META_NAME, zone));
        let all: Vec<_> = of_meta.into_iter().chain(streams).collect();
        let dependency = |&(account, name, zone): &(&str, &str, &str)| ZoneDependency {
            account: account.to_owned(),
            name: name.to_owned(),
            zone: zone.to_owned(),
        };
        ZoneReport {
            names,
            servers_without_zone: without_zone.map(|server| server.name.clone()).collect(),
            dependent_count: all.len(),
            dependent: all.iter().take(listed).map(dependency).collect(),
        }
    })
}

/// The streams that the loss of one zone would stop, each with that zone. A moving stream also depends on its former
/// servers.
fn dependent_streams(meta: &MetaState) -> impl Iterator<Item = (&Assignment, &str)> {
    let streams = (zones(meta).len() > 1).then(|| meta.streams().iter());
    streams.into_iter().flatten().filter_map(move |stream| {
        let origin = stream.moving.iter().flat_map(|moving| &moving.origin);
        let placements = origin.map(|it| &it.replicas).chain([&stream.replicas]);
        let zone = placements
            .filter(|replicas| replicas.len() >= REPLICAS_MIN)
            .find_map(|replicas| critical(meta, replicas))?;
        Some((stream, zone))
    })
}

/// The zone-dependent streams that have more replicas in that zone than an even spread would put there.
pub(crate) fn crowded_streams(meta: &MetaState) -> Vec<StreamKey> {
    let zone_count = zones(meta).len();
    let crowded = dependent_streams(meta).filter(|(stream, zone)| {
        let locations = locations(meta, &stream.replicas);
        let there = locations.iter().filter(|one| one.zone == Some(*zone));
        there.count() > locations.len().div_ceil(zone_count)
    });
    crowded.map(|(stream, _)| stream.key()).collect()
}

fn zones(meta: &MetaState) -> BTreeSet<&str> {
    let servers = meta.servers().values();
    let zones = servers.filter_map(|server| Location::of(&server.tags).zone);
    zones.collect()
}

fn critical<'a>(meta: &'a MetaState, nodes: &[NodeId]) -> Option<&'a str> {
    critical_zone(&locations(meta, nodes))
}

fn locations<'a>(meta: &'a MetaState, nodes: &[NodeId]) -> Vec<Location<'a>> {
    let location = |node| meta.servers().get(node).map(|it| Location::of(&it.tags));
    let locations = nodes.iter().map(location);
    locations.map(Option::unwrap_or_default).collect()
}
