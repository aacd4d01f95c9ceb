//! Merges the inventories of a cluster's servers into what is imported. Pure: every server computes the same plan.

mod consumers;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use jetstream::consumer::CreateLimits;
use jetstream::snapshot::Restoring;
use jetstream::stream::lineages::start_time_key;
use jetstream::{ApiError, StreamConfig};
use serde_json::{Value, json};
use stream_snapshot::{Entry, Item};

use crate::catalog::{AssignedStream, Catalog};
use crate::inventory::{Inventory, StreamReplica, StreamState};

const MQTT_STREAMS: &str = "$MQTT_";

/// A remark about `ACCOUNT/STREAM` or `ACCOUNT/STREAM/CONSUMER`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Note {
    pub label: String,
    pub text: String,
}

impl Note {
    pub fn new(label: &str, text: impl ToString) -> Note {
        Note {
            label: label.to_owned(),
            text: text.to_string(),
        }
    }
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.label, self.text)
    }
}

#[derive(Debug, Clone)]
pub struct PlannedStream {
    pub account: String,
    pub name: String,
    /// The index of the inventory whose replica is imported. A memory stream has no messages there.
    pub store: usize,
    pub created: String,
    pub config: Value,
    pub state: StreamState,
    pub source_positions: BTreeMap<String, u64>,
    /// Names, and the files of a backup.
    pub consumers: Vec<(String, Value)>,
}

impl PlannedStream {
    pub fn label(&self) -> String {
        format!("{}/{}", self.account, self.name)
    }

    /// Streams that copy others follow them. Those that could capture the import's own requests and advisories come last.
    pub fn phase(&self) -> (bool, bool) {
        let mut subjects = self.config["subjects"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_str);
        let captures_api =
            subjects.any(|it| matches!(it.split('.').next(), Some("$JS" | "*" | ">")));
        (
            captures_api,
            self.config["mirror"].is_object() || self.config["sources"].is_array(),
        )
    }

    /// The source positions in the format of a backup. The identities are empty, because imported origins get new
    /// creation times.
    pub fn positions(&self) -> Value {
        let positions = self.source_positions.iter();
        positions
            .map(|(source, seq)| json!({"source": source, "seq": seq, "identity": ""}))
            .collect()
    }

    /// The entries of a backup that precede the messages.
    pub fn files(&self) -> Vec<Entry> {
        let state = json!({
            "messages": self.state.messages,
            "bytes": self.state.bytes,
            "first_seq": self.state.first_seq,
            "last_seq": self.state.last_seq,
            "consumer_count": self.consumers.len(),
            "weir_positions": self.positions(),
        });
        let file = |name: String, content: &Value| Entry {
            name: name.into(),
            payload: content.to_string().into(),
            ..Entry::default()
        };
        let consumers = self.consumers.iter();
        let consumers = consumers.map(|(name, content)| file(format!("consumers/{name}"), content));
        std::iter::once(file("state.json".to_owned(), &state))
            .chain(consumers)
            .collect()
    }

    /// Whether a restore would take the configuration and the consumers. `admit` checks the configuration further, and
    /// returns the consumers' limits.
    pub fn validate(
        &self,
        admit: impl FnOnce(&StreamConfig) -> Result<CreateLimits, ApiError>,
    ) -> Result<(), String> {
        let config = serde_json::from_value::<StreamConfig>(self.config.clone());
        let config = config.map_err(|error| format!("unsupported configuration: {error}"))?;
        let limits = admit(&config).map_err(|error| error.to_string())?;
        let mut restoring = Restoring::new(config, limits);
        let mut files = self.files().into_iter();
        let checked = files.try_for_each(|file| restoring.item(Item::Entry(file)).map(drop));
        checked.map_err(|error| error.to_string())
    }
}

#[derive(Debug, Default)]
pub struct Plan {
    /// In the order of their [phases](PlannedStream::phase).
    pub streams: Vec<PlannedStream>,
    pub left_out: Vec<Note>,
    /// Disagreements between replicas, and what was recovered after a kill.
    pub warnings: Vec<Note>,
    /// Nothing may be imported while there are any.
    pub blockers: Vec<Note>,
}

/// What the servers have of one stream.
struct Found<'a> {
    label: String,
    /// `None` on a standalone server.
    assigned: Option<&'a AssignedStream>,
    /// With the index of each one's inventory.
    replicas: Vec<(usize, &'a StreamReplica)>,
    unreadable: Vec<&'a str>,
}

struct Planner<'a> {
    inventories: &'a [Inventory],
    skipped: &'a [String],
    /// The most advanced one, with the index of its inventory.
    catalog: Option<(usize, &'a Catalog)>,
    /// In a super-cluster the catalog also has the streams of other clusters.
    own_clusters: BTreeSet<&'a str>,
    plan: Plan,
}

impl Plan {
    /// `skipped` has entries of the forms `ACCOUNT`, `ACCOUNT/STREAM` and `ACCOUNT/STREAM/CONSUMER`.
    pub fn new(inventories: &[Inventory], skipped: &[String]) -> Plan {
        let catalogs = inventories.iter().enumerate();
        let catalogs = catalogs.filter_map(|(store, it)| Some((store, it.catalog.as_ref()?)));
        let catalog = catalogs.max_by_key(|(_, catalog)| catalog.position);
        let on_disk = inventories.iter().flat_map(|it| keys(&it.streams));
        let mut names: BTreeSet<(&str, &str)> = on_disk.collect();
        let assigned = names
            .iter()
            .filter_map(|(account, name)| catalog?.1.stream(account, name));
        let mut planner = Planner {
            inventories,
            skipped,
            catalog,
            own_clusters: assigned.map(|it| &*it.assignment.group.cluster).collect(),
            plan: Plan::default(),
        };
        names.extend(catalog.iter().flat_map(|(_, it)| keys(&it.streams)));
        for (account, name) in names {
            planner.add_stream(account, name);
        }
        let mut plan = planner.plan;
        let is_used = |entry: &&String| plan.left_out.iter().any(|note| covers(entry, &note.label));
        let unused = skipped.iter().filter(|entry| !is_used(entry));
        plan.warnings.extend(
            unused.map(|entry| Note::new(entry, "it is to be skipped, but does not exist")),
        );
        plan.streams.sort_by_key(PlannedStream::phase);
        plan
    }
}

/// Whether `entry` is this label, or its account or stream.
fn covers(entry: &str, label: &str) -> bool {
    label
        .strip_prefix(entry)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

fn keys<T>(streams: &BTreeMap<String, BTreeMap<String, T>>) -> impl Iterator<Item = (&str, &str)> {
    let accounts = streams.iter();
    accounts.flat_map(|(account, streams)| streams.keys().map(move |name| (&**account, &**name)))
}

impl<'a> Planner<'a> {
    fn is_skipped(&self, label: &str) -> bool {
        self.skipped.iter().any(|entry| covers(entry, label))
    }

    fn add_stream(&mut self, account: &str, name: &str) {
        let found = self.find(account, name);
        if let Some(reason) = self.reason_to_leave_out(name, &found) {
            return self.plan.left_out.push(Note::new(&found.label, reason));
        }
        let stream = self.choose(&found).and_then(|(store, replica)| {
            let assigned = found.assigned.map(|it| &it.assignment);
            let stream = PlannedStream {
                account: account.to_owned(),
                name: name.to_owned(),
                store,
                created: assigned.map_or(&replica.created, |it| &it.created).clone(),
                config: assigned.map_or(&replica.config, |it| &it.config).clone(),
                state: replica.state,
                consumers: self.consumers(&found, account, name, &replica.state),
                source_positions: replica.source_positions,
            };
            stream
                .validate(|_| Ok(CreateLimits::default()))
                .map(|()| stream)
        });
        match stream {
            Ok(stream) => self.plan.streams.push(stream),
            Err(reason) => self.plan.blockers.push(Note::new(&found.label, reason)),
        }
    }

    /// Passes over the folders of an earlier stream of this name, which a server that was down still has.
    fn find(&self, account: &str, name: &str) -> Found<'a> {
        let assigned = self.catalog.and_then(|(_, it)| it.stream(account, name));
        let mut found = Found {
            label: format!("{account}/{name}"),
            assigned,
            replicas: Vec::new(),
            unreadable: Vec::new(),
        };
        for (store, inventory) in self.inventories.iter().enumerate() {
            let created = |it: Option<&'a AssignedStream>| it.map(|it| &it.assignment.created);
            let own = inventory
                .catalog
                .as_ref()
                .and_then(|it| it.stream(account, name));
            let replica = inventory.streams.get(account).and_then(|it| it.get(name));
            match replica.filter(|_| created(own) == created(assigned)) {
                Some(Ok(replica)) => found.replicas.push((store, replica)),
                Some(Err(reason)) => found.unreadable.push(reason),
                None => {}
            }
        }
        found
    }

    fn reason_to_leave_out(&self, name: &str, found: &Found<'_>) -> Option<String> {
        let cluster = found.assigned.map(|it| &*it.assignment.group.cluster);
        let is_foreign =
            |cluster: &&str| !self.own_clusters.is_empty() && !self.own_clusters.contains(cluster);
        if self.is_skipped(&found.label) {
            Some("skipped".to_owned())
        } else if name.starts_with(MQTT_STREAMS) {
            Some("MQTT sessions and retained messages are not imported".to_owned())
        } else if self.catalog.is_some() && found.assigned.is_none() {
            Some("the cluster has deleted it, or never had it".to_owned())
        } else {
            cluster
                .filter(is_foreign)
                .map(|cluster| format!("it belongs to the cluster {cluster}"))
        }
    }

    /// How many servers the cluster had, as far as the catalog shows.
    fn cluster_size(&self) -> usize {
        let Some((_, catalog)) = self.catalog else {
            return 0;
        };
        let groups = catalog
            .streams
            .values()
            .flat_map(BTreeMap::values)
            .map(|it| &it.assignment.group);
        let (own, foreign): (Vec<_>, Vec<_>) =
            groups.partition(|it| self.own_clusters.contains(&*it.cluster));
        let peers = BTreeSet::from_iter(own.iter().flat_map(|it| it.peers.iter().flatten()));
        peers.len().max(if foreign.is_empty() {
            catalog.servers
        } else {
            0
        })
    }

    /// The most advanced replica, without its consumers.
    fn choose(&mut self, found: &Found<'a>) -> Result<(usize, StreamReplica), String> {
        let assigned = found.assigned.map(|it| &it.assignment);
        if let Some((store, _)) = self.catalog
            && assigned.is_some_and(|it| it.config["storage"] == "memory")
        {
            let text = "the messages of a memory stream were never on disk; it is created empty";
            self.plan.left_out.push(Note::new(&found.label, text));
            return Ok((store, StreamReplica::default()));
        }
        let expected = assigned
            .and_then(|it| it.group.peers.as_ref())
            .map_or(0, Vec::len);
        let (present, given) = (
            found.replicas.len() + found.unreadable.len(),
            self.inventories.len(),
        );
        if present < expected && given < self.cluster_size() {
            let size = self.cluster_size();
            return Err(format!(
                "{present} of its {expected} replicas were found, in the stores of {given} of {size} servers; \
                 for a server that is lost, add an empty store"
            ));
        }
        if assigned.is_none() && present > 1 {
            return Err(
                "several standalone servers have a stream of this name; import them one by one"
                    .to_owned(),
            );
        }
        // Prefer a replica without uncommitted entries: those that only a former leader's log has were never committed.
        // With the same last sequence, the replica with fewer messages has applied more deletions. Ties rotate among
        // the stores, which spreads the work.
        let term = found.replicas.iter().map(|(_, it)| it.term).max();
        let rank = |(store, replica): &&(usize, &StreamReplica)| {
            let is_committed = replica.logged_messages == 0 || Some(replica.term) == term;
            let turn = (store + self.plan.streams.len()) % given;
            (
                is_committed,
                replica.state.last_seq,
                Reverse(replica.state.messages),
                turn,
            )
        };
        let Some(&(store, best)) = found.replicas.iter().max_by_key(rank) else {
            return Err(match found.unreadable.is_empty() {
                true => "none of the stores has a replica of it".to_owned(),
                false => found.unreadable.join("; "),
            });
        };
        self.report(found, store, best);
        let replica = StreamReplica {
            created: best.created.clone(),
            config: best.config.clone(),
            source_positions: best.source_positions.clone(),
            state: best.state,
            ..StreamReplica::default()
        };
        Ok((store, replica))
    }

    fn report(&mut self, found: &Found<'_>, store: usize, best: &StreamReplica) {
        let describe = |store: usize, replica: &StreamReplica| {
            let (name, state) = (&self.inventories[store].name, &replica.state);
            format!(
                "{name} has {} messages, sequences {} to {}",
                state.messages, state.first_seq, state.last_seq
            )
        };
        let content = |it: &StreamReplica| (it.state.last_seq, it.state.digest, it.state.bytes);
        let others = found
            .replicas
            .iter()
            .filter(|(_, it)| content(it) != content(best));
        let mut texts = Vec::from_iter(others.map(|(other, replica)| {
            let (other, chosen) = (describe(*other, replica), describe(store, best));
            format!("the replicas disagree: {other}; {chosen}, and is used")
        }));
        let unreadable = found.unreadable.iter();
        texts.extend(
            unreadable
                .map(|reason| format!("a replica is unreadable, and another is used: {reason}")),
        );
        if best.logged_messages > 0 {
            texts.push(format!(
                "{} messages were recovered from the Raft log",
                best.logged_messages
            ));
        }
        let by_time = start_time_key("");
        let sources = best
            .source_positions
            .keys()
            .filter_map(|key| key.strip_prefix(&by_time)?.split(' ').next());
        texts.extend(sources.map(|source| {
            format!("no position in the source {source} is stored; it continues at the time of the stream's last message")
        }));
        if best.torn_bytes > 0 {
            texts.push(format!(
                "an incomplete write of {} bytes at its end is ignored",
                best.torn_bytes
            ));
        }
        let notes = texts.into_iter().map(|text| Note::new(&found.label, text));
        self.plan.warnings.extend(notes);
    }
}
