//! Evens out the number of stream replicas per broker, on request. Brokers balance leadership by themselves.
//!
//! A move names only the source broker. The meta leader picks the eligible target that spreads the stream best, and among equals
//! the one with the fewest replicas. A replica is therefore moved only if that improves the stream's spread, or keeps it and the
//! target has at least two fewer replicas. Every move is thus an improvement. The leader passes over a broker whose
//! memory is filling up, so such a broker attracts no move from an emptier one, however few replicas it has.

use std::collections::BTreeMap;

use api::cluster::{Cluster, REBALANCE_ANNOTATION, RebalanceStatus};
use jetstream::spread::{Location, Overlap};
use kube::ResourceExt;
use reconcile::RequestError;
use serde::Deserialize;
use serde_json::Value;

use super::act::Actions;
use super::dereference::Found;
use super::fleet::Server;
use super::validate::ValidCluster;
use super::{observe, pages};
use crate::names;

/// How many moves may be refused in one reconciliation before the rebalance ends.
const MAX_REFUSALS: usize = 16;
const MOVE_IN_PROGRESS: u64 = 10124;
const STREAMS_PAGE: &str = "/jsz?streams=true&config=true&limit=65536";
const DIAGNOSIS_PAGE: &str = "/diagz";
/// Up to about this part of its pool, a broker's memory does not affect placement.
const PLENTIFUL_PERCENT: u64 = 40;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Jsz {
    account_details: Vec<AccountDetail>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct AccountDetail {
    id: String,
    stream_detail: Vec<StreamDetail>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct StreamDetail {
    name: String,
    config: Config,
    state: State,
    cluster: Group,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Config {
    num_replicas: usize,
    placement: Option<Placement>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Placement {
    tags: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct State {
    bytes: u64,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Group {
    desired: Option<Value>,
}

/// The placement of all stream replicas.
#[derive(Default)]
struct Layout {
    /// The tags of each broker.
    brokers: BTreeMap<String, Vec<String>>,
    /// How full each broker's memory pool is.
    memory_percent: BTreeMap<String, u64>,
    /// The streams, by account and name.
    streams: BTreeMap<(String, String), Stream>,
    unique_tag: Option<String>,
}

#[derive(Default)]
struct Stream {
    holders: Vec<String>,
    replicas: usize,
    tags: Vec<String>,
    bytes: u64,
    is_moving: bool,
}

/// The move of one replica off a broker.
#[derive(Debug, PartialEq, Eq)]
pub struct Move<'a> {
    pub account: &'a str,
    pub stream: &'a str,
    pub from: &'a str,
}

/// The rebalance that was requested and has not finished.
pub fn pending(cluster: &Cluster) -> Option<RebalanceStatus> {
    let request = cluster.annotations().get(REBALANCE_ANNOTATION)?;
    let reported = cluster
        .status
        .as_ref()
        .and_then(|status| status.rebalance.clone());
    match reported.filter(|reported| reported.request == *request) {
        Some(reported) => (!reported.done).then_some(reported),
        None => Some(RebalanceStatus {
            request: request.clone(),
            ..RebalanceStatus::default()
        }),
    }
}

/// Starts the next move, unless one is under way. All brokers must be ready.
pub async fn advance(
    actions: &Actions<'_>,
    cluster: &ValidCluster,
    found: &Found,
    servers: &[Server],
    mut progress: RebalanceStatus,
) -> RebalanceStatus {
    progress.message = match Layout::read(cluster, found, servers).await {
        Ok(layout) => step(actions, &layout, &mut progress).await,
        Err(why) => why,
    };
    progress
}

async fn step(actions: &Actions<'_>, layout: &Layout, progress: &mut RebalanceStatus) -> String {
    let is_moving = |stream: &Stream| stream.is_moving || stream.holders.len() != stream.replicas;
    if let Some(((_, name), _)) = layout.streams.iter().find(|(_, stream)| is_moving(stream)) {
        return format!("waiting for the replicas of stream {name} to move");
    }
    let loads = layout.loads();
    // Bound the number of moves. The leader skips brokers that lack space, so replicas could otherwise move in circles.
    let moves_left = loads
        .values()
        .sum::<usize>()
        .saturating_sub(progress.steps as usize);
    let mut refusal = String::new();
    for one in layout.moves().iter().take(MAX_REFUSALS.min(moves_left)) {
        match actions.move_replica(one).await {
            Ok(()) => {
                progress.steps += 1;
                return format!("moving stream {} off broker {}", one.stream, one.from);
            }
            Err(error @ RequestError::Refused { error_code, .. })
                if error_code != MOVE_IN_PROGRESS && !error.is_transient() =>
            {
                refusal = format!("; stream {} cannot move: {error}", one.stream);
            }
            Err(error) => return format!("waiting to move stream {}: {error}", one.stream),
        }
    }
    progress.done = true;
    let loads: Vec<String> = loads
        .iter()
        .map(|(name, count)| format!("{name} {count}"))
        .collect();
    format!("replicas per broker: {}{refusal}", loads.join(", "))
}

impl Layout {
    async fn read(
        cluster: &ValidCluster,
        found: &Found,
        servers: &[Server],
    ) -> Result<Layout, String> {
        let mut layout = Layout {
            unique_tag: cluster.spec.jetstream.unique_tag.clone(),
            ..Layout::default()
        };
        let port = names::MONITOR_PORT as u16;
        let token = found.roots.monitor_token();
        for server in servers {
            let name = &server.name;
            let address = found.pods.get(name).and_then(observe::address);
            let address = address.ok_or_else(|| format!("waiting for broker {name}"))?;
            let page = pages::read::<Jsz>(address, port, Some(&token), STREAMS_PAGE, 200);
            let page = page
                .await
                .map_err(|error| format!("cannot list the streams of broker {name}: {error}"))?;
            let pool = cluster.pools.iter().find(|pool| pool.name == server.pool);
            let tags = pool
                .map(|pool| cluster.tags(pool, name))
                .unwrap_or_default();
            layout.add(name, tags, page);
            let report = pages::read::<diagnostics::Report>(
                address,
                port,
                Some(&token),
                DIAGNOSIS_PAGE,
                200,
            );
            let capacities = report.await.unwrap_or_default().capacities;
            if let Some(memory) = capacities.iter().find(|it| it.resource == "memory") {
                let percent = memory.used / (memory.limit / 100).max(1);
                layout.memory_percent.insert(name.clone(), percent);
            }
        }
        Ok(layout)
    }

    fn add(&mut self, broker: &str, tags: Vec<String>, page: Jsz) {
        self.brokers.insert(broker.to_owned(), tags);
        for account in page.account_details {
            for detail in account.stream_detail {
                let stream = self
                    .streams
                    .entry((account.id.clone(), detail.name))
                    .or_default();
                stream.holders.push(broker.to_owned());
                stream.replicas = detail.config.num_replicas.max(1);
                stream.tags = detail.config.placement.unwrap_or_default().tags;
                stream.bytes = stream.bytes.max(detail.state.bytes);
                stream.is_moving |= detail.cluster.desired.is_some();
            }
        }
    }

    fn loads(&self) -> BTreeMap<&str, usize> {
        let mut loads: BTreeMap<&str, usize> =
            self.brokers.keys().map(|name| (name.as_str(), 0)).collect();
        for holder in self.streams.values().flat_map(|stream| &stream.holders) {
            *loads.entry(holder).or_default() += 1;
        }
        loads
    }

    /// All moves that improve the balance, ordered by the fullest source broker and then by the smallest stream.
    fn moves(&self) -> Vec<Move<'_>> {
        let loads = self.loads();
        let mut moves = Vec::new();
        for ((account, name), stream) in &self.streams {
            for from in &stream.holders {
                let load = loads.get(from.as_str()).copied().unwrap_or_default();
                let helps = |(to, its): (&&str, &usize)| {
                    let now = (self.overlap(stream, from, from), load);
                    (self.overlap(stream, from, to), its + 1) < now
                        && self.may_take(to, stream, from)
                        && self.has_memory(to, from)
                };
                if loads.iter().any(helps) {
                    let one = Move {
                        account,
                        stream: name,
                        from,
                    };
                    moves.push(((std::cmp::Reverse(load), stream.bytes), one));
                }
            }
        }
        moves.sort_by_key(|(rank, _)| *rank);
        moves.into_iter().map(|(_, one)| one).collect()
    }

    fn has_memory(&self, to: &str, from: &str) -> bool {
        let percent = |broker: &str| self.memory_percent.get(broker).copied().unwrap_or(0);
        percent(to) <= percent(from).max(PLENTIFUL_PERCENT)
    }

    /// The overlap that a stream would have after its replica moved from `from` to `to`.
    fn overlap(&self, stream: &Stream, from: &str, to: &str) -> Overlap {
        let holders = stream.holders.iter().map(String::as_str);
        let after = holders.filter(|holder| *holder != from).chain([to]);
        let tags = after.filter_map(|broker| self.brokers.get(broker));
        Overlap::of(tags.map(|tags| Location::of(tags)))
    }

    /// Whether `to` meets the brokers' placement requirements for the replica, apart from free space.
    fn may_take(&self, to: &str, stream: &Stream, from: &str) -> bool {
        let tags = |broker: &str| self.brokers.get(broker).into_iter().flatten();
        let has = |tag: &str| tags(to).any(|own| own.eq_ignore_ascii_case(tag));
        let matches = |tag: &String| {
            tag.strip_prefix('!')
                .map_or_else(|| has(tag), |tag| !has(tag))
        };
        // The unique tag does not apply to a stream whose placement requests one of its values, such as a zone.
        let unique_tag = self.unique_tag.as_ref().filter(|prefix| {
            let prefix = prefix.to_ascii_lowercase();
            !stream
                .tags
                .iter()
                .any(|tag| tag.to_ascii_lowercase().starts_with(&prefix))
        });
        let is_apart = |prefix: &String| {
            let value = |broker: &str| {
                tags(broker)
                    .find(|tag| tag.starts_with(prefix))
                    .map(|tag| tag.to_lowercase())
            };
            let mut staying = stream.holders.iter().filter(|holder| *holder != from);
            value(to).is_some() && staying.all(|holder| value(holder) != value(to))
        };
        !stream.holders.iter().any(|holder| holder == to)
            && !has("!jetstream")
            && stream.tags.iter().all(matches)
            && unique_tag.is_none_or(is_apart)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Builds a layout from brokers with a tag and their streams. Stream `SSD` requires the tag `ssd`; longer
    /// names are larger streams.
    fn layout(brokers: &[(&str, &str, &[&str])]) -> Layout {
        let mut layout = Layout::default();
        for (broker, tag, streams) in brokers {
            let detail = |name: &&str| {
                let placement = name.starts_with("SSD").then(|| json!({"tags": ["ssd"]}));
                json!({"name": name, "config": {"placement": placement}, "state": {"bytes": name.len()}})
            };
            let details: Vec<Value> = streams.iter().map(detail).collect();
            let page = json!({"account_details": [{"id": "A", "stream_detail": details}]});
            layout.add(
                broker,
                vec![(*tag).to_owned()],
                serde_json::from_value(page).expect("a page"),
            );
        }
        layout
    }

    fn first(layout: &Layout) -> Option<(&str, &str)> {
        layout.moves().first().map(|one| (one.stream, one.from))
    }

    #[test]
    fn the_smallest_stream_leaves_the_fullest_broker() {
        let uneven = layout(&[
            ("a", "", &["X", "Y"]),
            ("b", "", &["LARGE", "SM", "LARGER"]),
            ("c", "", &[]),
        ]);
        assert_eq!(first(&uneven), Some(("SM", "b")));
        assert_eq!(
            first(&layout(&[("a", "", &["X", "Y"]), ("b", "", &["Z"])])),
            None
        );
    }

    #[test]
    fn a_broker_that_few_streams_have_filled_attracts_none() {
        let mut uneven = layout(&[("a", "", &["X", "Y", "Z"]), ("b", "", &["LARGE"])]);
        uneven.memory_percent.insert("b".to_owned(), 30);
        assert_eq!(first(&uneven), Some(("X", "a")));
        uneven.memory_percent.insert("b".to_owned(), 80);
        assert_eq!(first(&uneven), None);
    }

    #[test]
    fn nothing_moves_against_placement_rules() {
        let tagged = |tag| layout(&[("a", "ssd", &["SSD1", "SSD2"]), ("b", tag, &[])]);
        assert_eq!(first(&tagged("hdd")), None);
        assert_eq!(first(&tagged("SSD")), Some(("SSD1", "a")));
        let mut zones = layout(&[
            ("a", "zone:1", &["X", "Y"]),
            ("b", "zone:2", &["X", "Y"]),
            ("c", "zone:2", &[]),
        ]);
        zones.unique_tag = Some("zone:".to_owned());
        assert!(zones.moves().iter().all(|one| one.from == "b"));
        assert_eq!(zones.moves().len(), 2);
    }

    #[test]
    fn the_spread_comes_before_the_load() {
        let both: &[&str] = &["X", "Y"];
        let spread = layout(&[
            ("a", "zone:1", both),
            ("b", "zone:2", both),
            ("c", "zone:3", both),
            ("d", "zone:3", &[]),
        ]);
        let from: Vec<&str> = spread.moves().iter().map(|one| one.from).collect();
        assert_eq!(from, ["c", "c"]);
        let crowded = layout(&[
            ("a", "node:1", &["X"]),
            ("b", "node:1", &["X"]),
            ("c", "node:2", &["Y"]),
        ]);
        assert_eq!(first(&crowded), Some(("X", "a")));
    }
}
