//! The order in which streams are saved and restored. Pure.
//!
//! Streams are read at different times while Weir moves messages. [`Flow`] lists every way in which messages move between
//! streams, and [`rewrites_messages`] covers moves within one. Add any new way there, or backups will lose its
//! messages.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use client::REDRIVE_AGE_MIN;
use jetstream_api::config::{Retention, StreamConfig};
use jetstream_api::keys::DEAD_LETTERS_FROM;

/// The longest chain of streams that is ordered. The limit also breaks cycles.
const DEPTH_MAX: usize = 32;
/// The limit on reads of one stream. If messages still move into it unsaved after that many, it is reported as
/// incomplete.
const READS_MAX: u32 = 8;
pub(crate) const MQTT_JOURNAL: &str = "$MQTT_state";

/// A stream's account, name and configuration.
pub(crate) type Node<'a> = (&'a str, &'a str, &'a StreamConfig);

/// A way in which messages get from one stream into another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flow {
    /// To a mirror or a stream with sources. It is read before its origin, or it would be ahead of it after a restore.
    Copy,
    /// A copy from a work queue or an interest stream, which removes the copied messages.
    Drain,
    DeadLetter,
    /// `weir redrive` sends dead letters back to the consumers of their origin.
    Redrive,
}

/// An ordering constraint: stream `first` is read before stream `then`. If the flow removes messages from a stream,
/// that stream is `first`.
#[derive(Clone, Copy)]
struct Precedence {
    first: usize,
    then: usize,
    flow: Flow,
}

/// Whether the stream replaces messages with later ones, which a snapshot in progress would miss.
pub(crate) fn rewrites_messages(config: &StreamConfig) -> bool {
    let evicts = config.max_msgs_per_subject > 0 && !config.discard_new_per_subject;
    // Rollups also serve object stores and schedules. The MQTT journal is compacted.
    evicts || config.allow_rollup_hdrs || config.name == MQTT_JOURNAL
}

fn precedences(nodes: &[Node<'_>]) -> Vec<Precedence> {
    let mut all = Vec::new();
    let mut add = |first, then, flow| all.push(Precedence { first, then, flow });
    for (copy, origin) in links(nodes) {
        match nodes[origin].2.retention {
            Retention::WorkQueue | Retention::Interest => add(origin, copy, Flow::Drain),
            _ => add(copy, origin, Flow::Copy),
        }
    }
    let accepts = |target: &Node<'_>, origin: &Node<'_>| {
        let mut accepted = target.2.dead_letter_origins();
        accepted.any(|name| name == origin.1 || name == "*")
    };
    for (target, into) in nodes.iter().enumerate() {
        if !into.2.metadata.contains_key(DEAD_LETTERS_FROM) {
            continue;
        }
        for (origin, node) in nodes.iter().enumerate() {
            // The broker copies nothing between streams that accept each other's dead letters.
            if node.0 == into.0 && accepts(into, node) && !accepts(node, into) {
                add(origin, target, Flow::DeadLetter);
                add(target, origin, Flow::Redrive);
            }
        }
    }
    all
}

/// Finds a stream that has become the destination of messages that move out of one of the streams in `before`. Returns
/// its index in `now`.
pub(crate) fn new_destination(before: &[Node<'_>], now: &[Node<'_>]) -> Option<usize> {
    fn moves<'a>(nodes: &[Node<'a>]) -> impl Iterator<Item = ([(&'a str, &'a str); 2], usize)> {
        let pairs = takers(nodes).into_iter();
        pairs.map(|(first, then)| ([first, then].map(|at| (nodes[at].0, nodes[at].1)), then))
    }
    let streams = BTreeSet::from_iter(before.iter().map(|it| (it.0, it.1)));
    let known = BTreeSet::from_iter(moves(before).map(|it| it.0));
    Some(
        moves(now)
            .find(|(pair, _)| streams.contains(&pair[0]) && !known.contains(pair))?
            .1,
    )
}

/// The pairs of a stream and one that takes messages out of it.
pub(crate) fn takers(nodes: &[Node<'_>]) -> Vec<(usize, usize)> {
    let all = precedences(nodes).into_iter();
    let moves = all.filter(|it| matches!(it.flow, Flow::Drain | Flow::DeadLetter));
    moves.map(|it| (it.first, it.then)).collect()
}

/// Decides which stream a backup reads next.
///
/// No single order satisfies a cycle, such as dead letters and their redrive. So a stream is read again, for its new
/// messages, if one that had to precede it is read later and has lost messages.
pub(crate) struct Reading {
    precedences: Vec<Precedence>,
    /// For each stream, its place in the first round.
    places: Vec<usize>,
    /// The streams that messages move into or out of.
    linked: BTreeSet<usize>,
    reads: Vec<u32>,
    /// The streams to read, each with its round and place.
    due: BTreeSet<(u32, usize, usize)>,
    round: u32,
    /// A flow other than a redrive caused a second round, so the first round may lack messages even if none was
    /// redriven.
    pub has_other_cycle: bool,
}

impl Reading {
    pub fn new(nodes: &[Node<'_>]) -> Reading {
        let precedences = precedences(nodes);
        let usual = precedences.iter().filter(|it| it.flow != Flow::Redrive);
        let places = ranks(
            nodes.len(),
            &Vec::from_iter(usual.map(|it| (it.first, it.then))),
        );
        Reading {
            due: places
                .iter()
                .zip(0..)
                .map(|(place, at)| (0, *place, at))
                .collect(),
            linked: precedences
                .iter()
                .flat_map(|it| [it.first, it.then])
                .collect(),
            reads: vec![0; nodes.len()],
            round: 0,
            has_other_cycle: false,
            precedences,
            places,
        }
    }

    /// The index of the next stream.
    pub fn next(&mut self) -> Option<usize> {
        let (round, _, at) = self.due.pop_first()?;
        self.round = round;
        self.reads[at] += 1;
        Some(at)
    }

    /// The streams that come next, up to the first that is part of a [`Flow`]. Each is read once, and may be read early.
    pub fn independent(&self) -> impl Iterator<Item = usize> {
        let due = self.due.iter().map(|&(_, _, at)| at);
        due.take_while(|at| !self.linked.contains(at))
    }

    /// Whether dead letters can return to the consumers of this stream.
    pub fn takes_redrives(&self, stream: usize) -> bool {
        (self.precedences.iter()).any(|it| it.flow == Flow::Redrive && it.then == stream)
    }

    /// Records that a stream was read, and schedules further reads. `lost_age` is set if messages left the stream
    /// before they were saved, and is the longest time that they can have spent in it.
    ///
    /// Returns the streams that may have received such messages but have reached [`READS_MAX`].
    pub fn note(&mut self, read: usize, lost_age: Option<Duration>) -> Vec<usize> {
        let mut exhausted = Vec::new();
        for &Precedence { first, then, flow } in &self.precedences {
            let is_violated = match flow {
                Flow::Copy => self.reads[read] > 1,
                Flow::Drain | Flow::DeadLetter => lost_age.is_some(),
                Flow::Redrive => lost_age >= Some(REDRIVE_AGE_MIN),
            };
            let entry = |round| (round, self.places[then], then);
            if first != read || !is_violated || self.due.contains(&entry(self.round)) {
                continue;
            }
            self.has_other_cycle |= self.round == 0 && flow != Flow::Redrive;
            if self.reads[then] < READS_MAX {
                self.due.insert(entry(self.round + 1));
            } else if flow != Flow::Copy {
                exhausted.push(then);
            }
        }
        exhausted
    }
}

/// Ranks to sort by. Origins come first, so that their copies continue where they were.
pub(crate) fn for_restore(nodes: &[Node<'_>]) -> Vec<usize> {
    let edges = links(nodes)
        .into_iter()
        .map(|(copy, origin)| (origin, copy));
    ranks(nodes.len(), &Vec::from_iter(edges))
}

/// Lowers the last sequences in `ends` of mirrors that overtook their origins during the backup. A mirror that was
/// already ahead in `before`, at the start, has a different history and keeps all of its messages.
pub(crate) fn align_mirrors(nodes: &[Node<'_>], before: &[u64], ends: &mut [u64]) {
    let mut links = links(nodes);
    links.retain(|(copy, _)| nodes[*copy].2.mirror.is_some());
    for _ in 0..DEPTH_MAX {
        for &(mirror, origin) in &links {
            if before[mirror] <= ends[origin] {
                ends[mirror] = ends[mirror].min(ends[origin]);
            }
        }
    }
}

/// The pairs of a mirror or sourcing stream and each of its origins.
fn links(nodes: &[Node<'_>]) -> Vec<(usize, usize)> {
    let mut by_name: HashMap<&str, Vec<usize>> = HashMap::new();
    for (at, (_, name, _)) in nodes.iter().enumerate() {
        by_name.entry(name).or_default().push(at);
    }
    let mut links = Vec::new();
    for (copy, (account, _, config)) in nodes.iter().enumerate() {
        for link in config.sources.iter().chain(&config.mirror) {
            for &origin in by_name.get(&*link.name).into_iter().flatten() {
                // An external origin may be in any other account.
                if (nodes[origin].0 == *account) != link.external.is_some() {
                    links.push((copy, origin));
                }
            }
        }
    }
    links
}

/// Ranks in which the first stream of each pair is below the second, as far as cycles allow.
fn ranks(count: usize, edges: &[(usize, usize)]) -> Vec<usize> {
    let mut ranks = vec![0; count];
    for _ in 0..DEPTH_MAX {
        for &(first, then) in edges {
            ranks[then] = ranks[then].max(ranks[first] + 1);
        }
    }
    ranks
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn config(json: &Value) -> StreamConfig {
        serde_json::from_value(json.clone()).unwrap()
    }

    /// The names in the order of their reading, then those that are incomplete, after `!`. Those in `losing` lose
    /// messages before every read, which can be as old as `age` after the first.
    fn read_aged(streams: &[(&str, Value)], losing: &[&str], age: Duration) -> String {
        let configs = Vec::from_iter(streams.iter().map(|it| (it.0, config(&it.1))));
        let nodes = Vec::from_iter(configs.iter().map(|(name, config)| ("A", *name, config)));
        let (mut reading, mut order) = (Reading::new(&nodes), Vec::new());
        while let Some(at) = reading.next() {
            let name = nodes[at].1.to_owned();
            let age = if order.contains(&name) {
                age
            } else {
                Duration::MAX
            };
            let exhausted = reading.note(at, losing.contains(&&*name).then_some(age));
            order.push(name);
            order.extend(exhausted.iter().map(|at| format!("!{}", nodes[*at].1)));
        }
        order.join(" ")
    }

    fn read(streams: &[(&str, Value)], losing: &[&str]) -> String {
        read_aged(streams, losing, Duration::MAX)
    }

    #[test]
    fn no_stream_of_a_flow_is_read_early() {
        let dead_letters = json!({"metadata": {DEAD_LETTERS_FROM: "ORIGIN"}});
        let mirror = json!({"mirror": {"name": "ORIGIN"}});
        let sourcing = json!({"sources": [{"name": "ORIGIN"}]});
        let plain = config(&json!({}));
        for retention in ["limits", "workqueue", "interest"] {
            for destination in [&dead_letters, &mirror, &sourcing] {
                let origin = config(&json!({"retention": retention}));
                let destination = config(destination);
                let mut reading = Reading::new(&[
                    ("A", "FIRST", &plain),
                    ("A", "SECOND", &plain),
                    ("A", "ORIGIN", &origin),
                    ("A", "DESTINATION", &destination),
                    ("A", "LAST", &plain),
                ]);
                for expected in [vec![0, 1], vec![1], vec![], vec![4], vec![]] {
                    assert_eq!(Vec::from_iter(reading.independent()), expected);
                    reading.next().unwrap();
                }
            }
        }
    }

    #[test]
    fn a_stream_is_read_after_those_that_it_takes_messages_from() {
        let dead_letters = |from| json!({"metadata": {DEAD_LETTERS_FROM: from}});
        let queue = json!({"retention": "workqueue"});
        let copy = |of| json!({"sources": [{"name": of}]});
        for from in ["OTHER, JOBS", "*"] {
            let streams = [("FAILED", dead_letters(from)), ("JOBS", queue.clone())];
            assert_eq!(read(&streams, &["JOBS"]), "JOBS FAILED");
            assert_eq!(read(&streams, &["FAILED"]), "JOBS FAILED JOBS");
            let both = ["JOBS", "FAILED"];
            assert_eq!(
                read_aged(&streams, &both, REDRIVE_AGE_MIN / 2),
                "JOBS FAILED JOBS FAILED"
            );
            assert_eq!(
                read(&streams, &both),
                "JOBS FAILED ".repeat(READS_MAX as usize) + "!JOBS"
            );
        }
        assert_eq!(
            read(&[("AUDIT", copy("JOBS")), ("JOBS", queue)], &["JOBS"]),
            "JOBS AUDIT"
        );
        let streams = [
            ("FAILED", dead_letters("COPY")),
            ("LOG", json!({})),
            ("COPY", copy("LOG")),
        ];
        assert_eq!(read(&streams, &["FAILED"]), "COPY FAILED LOG COPY LOG");
    }

    #[test]
    fn copies_are_saved_before_their_origins_and_restored_after_them() {
        let streams = [
            ("a", "ORIGIN", json!({})),
            ("a", "MIRROR", json!({"mirror": {"name": "ORIGIN"}})),
            (
                "b",
                "FAR",
                json!({"mirror": {"name": "MIRROR", "external": {}}}),
            ),
            ("b", "JOBS", json!({"retention": "workqueue"})),
            (
                "b",
                "DONE",
                json!({"sources": [{"name": "JOBS"}, {"name": "ORIGIN"}]}),
            ),
        ];
        let streams = streams.map(|it| (it.0, it.1, config(&it.2)));
        let nodes: Vec<_> = streams.iter().map(|it| (it.0, it.1, &it.2)).collect();
        assert_eq!(Reading::new(&nodes).places, [2, 1, 0, 0, 1]);
        assert_eq!(for_restore(&nodes), [0, 1, 2, 0, 1]);
    }

    #[test]
    fn only_a_new_way_out_of_a_known_stream_is_a_new_destination() {
        let (plain, target) = (json!({}), json!({"metadata": {DEAD_LETTERS_FROM: "*"}}));
        let (plain, target) = (config(&plain), config(&target));
        let (jobs, failed) = (("A", "JOBS", &plain), ("A", "FAILED", &target));
        assert_eq!(new_destination(&[jobs], &[jobs, failed]), Some(1));
        assert_eq!(new_destination(&[failed], &[jobs, failed]), None);
        assert_eq!(new_destination(&[jobs, failed], &[failed, jobs]), None);
    }

    #[test]
    fn the_mqtt_journal_is_read_until_nothing_is_missing() {
        assert!(rewrites_messages(&config(
            &json!({"name": "$MQTT_state", "max_msgs_per_subject": -1})
        )));
        assert!(!rewrites_messages(&config(
            &json!({"name": "S", "max_msgs_per_subject": -1})
        )));
    }
}
