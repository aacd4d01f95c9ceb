//! The reach that a user gains because the brokers copy messages from one stream into another. Pure.

use std::collections::BTreeMap;

use jetstream_api::config::StreamConfig;

use super::{Inventory, Scope, StreamReach, Ways, is_reference};

/// Messages that the brokers copy between two streams.
struct Flow<'a> {
    origin: &'a str,
    target: &'a str,
    /// The subjects in the origin. Empty for all.
    filter: &'a str,
}

/// Extends reads from copies to their origins, and writes the other way.
pub(super) fn follow(
    inventory: &Inventory,
    streams: &mut BTreeMap<String, StreamReach>,
    publish: &mut Ways,
) {
    let flows = flows(inventory);
    while flows.iter().any(|flow| extend(inventory, flow, streams)) {}
    for (name, stream) in &inventory.streams {
        let is_written = streams.get(name).is_some_and(|it| !it.write.is_empty());
        if is_written && let Some(filter) = republished(&stream.config) {
            let via = format!("what {name} republishes");
            publish.add(Scope::of([filter]), Some(&via));
        }
    }
}

/// A filter that matches every subject to which a stream republishes.
pub(super) fn republished(config: &StreamConfig) -> Option<String> {
    let destination = &config.republish.as_ref()?.dest;
    // The destination's functions can produce any tokens.
    let is_fixed = |token: &&str| !token.contains(['{', '*', '>']) && !is_reference(token);
    let mut tokens = Vec::from_iter(destination.split('.').take_while(is_fixed));
    if tokens.len() < destination.split('.').count() {
        tokens.push(">");
    }
    Some(tokens.join("."))
}

/// Mirrors, sources, dead letters, and the republished or pushed messages that a stream captures.
fn flows(inventory: &Inventory) -> Vec<Flow<'_>> {
    let mut flows = Vec::new();
    for (name, stream) in &inventory.streams {
        let sources = stream.config.sources.iter().chain(&stream.config.mirror);
        let sources = sources.filter(|source| client::is_local(source));
        flows.extend(sources.map(|source| Flow {
            origin: &source.name,
            target: name,
            filter: &source.filter_subject,
        }));
        let mut targets: Vec<&str> = Vec::new();
        if let Some(filter) = republished(&stream.config) {
            targets.extend(capturing(inventory, &filter));
        }
        for consumer in stream.consumers.values() {
            targets.extend(consumer.dead_letter_stream());
            if !consumer.deliver_subject.is_empty() {
                targets.extend(capturing(inventory, &consumer.deliver_subject));
            }
        }
        flows.extend(targets.into_iter().map(|target| Flow {
            origin: name,
            target,
            filter: "",
        }));
    }
    flows
}

/// The names of the streams that store some of a filter's subjects.
fn capturing<'a>(inventory: &'a Inventory, filter: &str) -> Vec<&'a str> {
    let overlaps = |own: &String| subject::overlaps(own.as_bytes(), filter.as_bytes());
    let streams = inventory.streams.iter();
    let streams = streams.filter(|(_, stream)| stream.config.subjects.iter().any(overlaps));
    streams.map(|(name, _)| name.as_str()).collect()
}

/// Returns whether anything was added.
fn extend(
    inventory: &Inventory,
    flow: &Flow<'_>,
    streams: &mut BTreeMap<String, StreamReach>,
) -> bool {
    let Some((target, stream)) = streams
        .get(flow.target)
        .zip(inventory.streams.get(flow.target))
    else {
        return false;
    };
    let is_read = !target.read.is_empty();
    // A subscription to the target's own subjects does not receive what is copied into it.
    let is_watched = target
        .watch
        .0
        .iter()
        .any(|way| way.via.is_some() || stream.config.republish.is_some());
    let Some(origin) = streams.get_mut(flow.origin) else {
        return false;
    };
    let copied = match flow.filter {
        "" => Scope::all(),
        filter => Scope::of([filter.to_owned()]),
    };
    let via = format!("its copy in {}", flow.target);
    let mut has_grown = is_read && origin.read.add(copied.clone(), Some(&via));
    has_grown |= is_watched && origin.watch.add(copied, Some(&via));
    let is_written = !origin.write.is_empty();
    if is_written && let Some(target) = streams.get_mut(flow.target) {
        let via = format!("its origin {}", flow.origin);
        has_grown |= target.write.add(Scope::all(), Some(&via));
    }
    has_grown
}
