//! A stream's configuration at each step of its move, and the state that is kept in its metadata.
//!
//! The source is *fenced*: it gets an unused subject, and its own are noted in the same update. The target's copy is marked
//! with its [`Phase`]. The update to `Promoted` is the commit point. Weir keeps the mark whatever its clients declare, so
//! later runs recognize the stream.

use client::{Document, StreamInfo, forget_server_metadata, is_local};
use serde_json::{Value, json};

pub const PHASE_KEY: &str = "weir.dev/migration";
const SUBJECTS_KEY: &str = "weir.dev/migration-subjects";
/// Notes that the source served direct gets before its cut-over.
const DIRECT_KEY: &str = "weir.dev/migration-direct";
const FENCE_PREFIX: &str = "_WEIR_MIGRATED";
const START_KEYS: [&str; 2] = ["opt_start_seq", "opt_start_time"];
/// The server's default, which a mirror does not get.
const DUPLICATE_WINDOW_NS: u64 = 120_000_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// A mirror of the source.
    Mirroring,
    /// Restored from a backup, without its subjects.
    Staged,
    /// Takes publishes; consumers and retention are still to be set.
    Promoted,
    /// Has its final configuration.
    Done,
}

impl Phase {
    fn text(self) -> &'static str {
        match self {
            Phase::Mirroring => "mirroring",
            Phase::Staged => "staged",
            Phase::Promoted => "promoted",
            Phase::Done => "done",
        }
    }

    /// `None` for a stream that no migration has made, or that somebody has put to use since.
    pub fn of(copy: &StreamInfo) -> Option<Phase> {
        let all = [
            Phase::Mirroring,
            Phase::Staged,
            Phase::Promoted,
            Phase::Done,
        ];
        let mark = copy.config.metadata.get(PHASE_KEY)?;
        let marked = |phase: &Phase| mark == phase.text();
        all.into_iter().find(marked).filter(|phase| match phase {
            Phase::Mirroring => copy.config.mirror.is_some(),
            Phase::Staged => copy.subjects().all(|s| s.starts_with(FENCE_PREFIX)),
            Phase::Promoted | Phase::Done => true,
        })
    }
}

pub fn subjects(config: &Value) -> impl Iterator<Item = &str> {
    let list = config["subjects"].as_array().into_iter().flatten();
    list.filter_map(Value::as_str)
}

/// On Weir, the note outlives an update that gives the stream its subjects back, so the subjects count too.
pub fn is_fenced(source: &StreamInfo) -> bool {
    has_fence_notes(source) && source.subjects().all(|it| it.starts_with(FENCE_PREFIX))
}

pub fn has_fence_notes(source: &StreamInfo) -> bool {
    source.config.metadata.contains_key(SUBJECTS_KEY)
}

/// For Weir, which keeps the notes that [`unfenced`] omits. See [`client::settings`].
pub fn with_empty_fence_notes(source: &StreamInfo) -> Value {
    let notes = [SUBJECTS_KEY, DIRECT_KEY].map(str::to_owned);
    client::settings::removing(&unfenced(source), &notes)
}

/// The source's configuration from before it was fenced.
pub fn unfenced(source: &StreamInfo) -> Value {
    let mut config = as_requested(source);
    let noted = config["metadata"][SUBJECTS_KEY].as_str();
    if let Some(Ok(subjects)) = noted.map(serde_json::from_str) {
        if is_fenced(source) {
            config["subjects"] = subjects;
        }
        if source.config.metadata.contains_key(DIRECT_KEY) {
            config["allow_direct"] = true.into();
        }
        remove(&mut config["metadata"], &[SUBJECTS_KEY, DIRECT_KEY]);
    }
    config
}

pub fn fenced(source: &StreamInfo) -> Value {
    let mut config = unfenced(source);
    let noted = Value::from_iter(subjects(&config)).to_string();
    config["metadata"][SUBJECTS_KEY] = noted.into();
    without_subjects(config)
}

/// For a fenced source whose values are outdated from now on.
pub fn without_direct_gets(source: &StreamInfo) -> Value {
    let mut config = fenced(source);
    config["allow_direct"] = false.into();
    config["metadata"][DIRECT_KEY] = "true".into();
    config
}

/// Takes back the settings that a server adds, and refuses in a request beside the others. It adds them again.
fn as_requested(source: &StreamInfo) -> Value {
    let mut config = source.config.json().clone();
    let is_counter = source.config.allow_msg_counter;
    if source.config.sealed && (is_counter || source.config.allow_msg_schedules) {
        config["discard"] = "old".into();
    }
    if is_counter {
        remove(&mut config, &["allow_msg_ttl"]);
    }
    config
}

/// The subject of a stream that is to store nothing.
pub fn unused_subject(name: &str) -> String {
    format!("{FENCE_PREFIX}.{name}")
}

fn without_subjects(mut config: Value) -> Value {
    if subjects(&config).next().is_some() {
        let name = config["name"].as_str().unwrap_or_default();
        config["subjects"] = json!([unused_subject(name)]);
    }
    config
}

/// The configuration of the target's stream in a phase. For `Mirroring`, see [`mirror`].
pub fn target(source: &StreamInfo, phase: Phase, replicas: Option<u32>) -> Value {
    let mut config = unfenced(source);
    config["metadata"][PHASE_KEY] = phase.text().into();
    forget_server_metadata(&mut config);
    // It names the source's clusters and tags.
    remove(&mut config, &["placement"]);
    if let Some(replicas) = replicas {
        config["num_replicas"] = replicas.into();
    }
    if phase != Phase::Done {
        config["sealed"] = false.into();
        // Until its consumers and the streams that copy it exist, nothing would be kept for them.
        if config["retention"] == "interest" {
            config["retention"] = "limits".into();
        }
    }
    match phase {
        Phase::Staged => without_subjects(config),
        _ => config,
    }
}

pub fn mirror(source: &StreamInfo, api: &str, replicas: Option<u32>) -> Value {
    let mut config = target(source, Phase::Mirroring, replicas);
    if let Some(fields) = config.as_object_mut() {
        fields.retain(|key, _| client::fields::is_kept_in_mirror(key));
    }
    if source.config.duplicate_window_ns <= 0 {
        let max_age = client::limit(source.config.max_age_ns).unwrap_or(u64::MAX);
        config["duplicate_window"] = DUPLICATE_WINDOW_NS.min(max_age).into();
    }
    config["mirror"] = json!({"name": source.name(), "external": {"api": api}});
    config
}

/// Has the local sources begin after what their origins held at the cut-over. The position in a backup is not enough: it
/// is lost with the last sourced message, and from nats-server 2.15 on it holds for the original stream only.
pub fn start_sources_after(config: &mut Value, last_seq_of: impl Fn(&str) -> Option<u64>) {
    let sources = config.get_mut("sources").and_then(Value::as_array_mut);
    for source in sources.into_iter().flatten().filter(|s| is_local_entry(s)) {
        if let Some(last_seq) = source["name"].as_str().and_then(&last_seq_of) {
            let own_seq = source["opt_start_seq"].as_u64().unwrap_or(0);
            source["opt_start_seq"] = own_seq.max(last_seq + 1).into();
            remove(source, &["opt_start_time"]);
        }
    }
}

fn is_local_entry(source: &Value) -> bool {
    is_local(&Document::from(source.clone()))
}

/// A source of the target's stream whose start [`start_sources_after`] has changed.
pub struct ChangedStart<'a> {
    index: usize,
    original: &'a Value,
    pub origin: &'a str,
    pub start_seq: u64,
}

pub fn changed_starts<'a>(source: &'a StreamInfo, copy: &StreamInfo) -> Vec<ChangedStart<'a>> {
    let without_start = |entry: &Value| {
        let mut entry = entry.clone();
        remove(&mut entry, &START_KEYS);
        entry
    };
    let originals = source.config.json()["sources"]
        .as_array()
        .into_iter()
        .flatten();
    let changed = originals.enumerate().filter_map(|(index, original)| {
        let current = &copy.config.json()["sources"][index];
        let is_changed = is_local_entry(original)
            && START_KEYS.iter().any(|key| current[key] != original[key])
            && without_start(current) == without_start(original);
        Some(ChangedStart {
            index,
            original,
            origin: original["name"].as_str().filter(|_| is_changed)?,
            start_seq: current["opt_start_seq"].as_u64()?,
        })
    });
    changed.collect()
}

impl ChangedStart<'_> {
    pub fn revert(&self, config: &mut Value) {
        config["sources"][self.index] = self.original.clone();
    }
}

pub fn remove(object: &mut Value, keys: &[&str]) {
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|key, _| !keys.contains(&key.as_str()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stream(config: Value) -> StreamInfo {
        StreamInfo {
            config: config.into(),
            ..StreamInfo::default()
        }
    }

    #[test]
    fn fencing_twice_keeps_the_original_subjects() {
        let original = json!({"name": "S", "subjects": ["a.>", "b"], "metadata": {"team": "x"}});
        let once = stream(fenced(&stream(original.clone())));
        assert_eq!(once.config.subjects, ["_WEIR_MIGRATED.S"]);
        let twice = stream(fenced(&once));
        assert!(is_fenced(&twice));
        assert_eq!(unfenced(&twice), original);
    }

    #[test]
    fn a_copy_that_somebody_has_put_to_use_is_not_ours_any_more() {
        let source = stream(json!({"name": "S", "subjects": ["a"]}));
        let mut copy = stream(mirror(&source, "$JS.old.API", None));
        assert_eq!(Phase::of(&copy), Some(Phase::Mirroring));
        copy.config.edit(|it| remove(it, &["mirror"]));
        assert_eq!(Phase::of(&copy), None);
        let mut copy = stream(target(&source, Phase::Staged, None));
        assert_eq!(Phase::of(&copy), Some(Phase::Staged));
        copy.config.edit(|it| it["subjects"] = json!(["a"]));
        assert_eq!(Phase::of(&copy), None);
    }

    #[test]
    fn direct_gets_end_on_the_source_alone() {
        let original =
            json!({"name": "S", "subjects": ["a"], "allow_direct": true, "metadata": {}});
        let closed = stream(without_direct_gets(&stream(original.clone())));
        assert!(is_fenced(&closed) && !closed.config.allow_direct);
        assert_eq!(unfenced(&closed), original);
        assert_eq!(target(&closed, Phase::Done, None)["allow_direct"], true);
    }

    #[test]
    fn a_source_that_has_its_subjects_again_is_not_fenced() {
        let mut source = stream(fenced(&stream(json!({"name": "S", "subjects": ["a"]}))));
        source.config.edit(|it| it["subjects"] = json!(["a", "b"]));
        assert!(!is_fenced(&source));
        assert_eq!(unfenced(&source)["subjects"], json!(["a", "b"]));
    }

    #[test]
    fn the_final_configuration_is_the_original_with_the_mark() {
        let mut original = json!({"name": "S", "subjects": ["a"], "sources": [
            {"name": "A", "opt_start_time": "2020-01-01T00:00:00Z"},
            {"name": "B", "external": {"api": "$JS.hub.API"}},
        ]});
        let source = stream(fenced(&stream(original.clone())));
        let mut copy = stream(target(&source, Phase::Done, None));
        copy.config.edit(|it| start_sources_after(it, |_| Some(7)));
        let [changed] = &changed_starts(&source, &copy)[..] else {
            panic!("{}", copy.config.json());
        };
        assert_eq!((changed.origin, changed.start_seq), ("A", 8));
        copy.config.edit(|it| changed.revert(it));
        original["metadata"] = json!({"weir.dev/migration": "done"});
        assert_eq!(*copy.config.json(), original);
    }

    #[test]
    fn interest_retention_and_the_seal_come_last() {
        let source = stream(json!({"name": "S", "retention": "interest", "sealed": true}));
        let promoted = target(&source, Phase::Promoted, None);
        assert_eq!(
            (&promoted["retention"], &promoted["sealed"]),
            (&json!("limits"), &json!(false))
        );
        let done = target(&source, Phase::Done, None);
        assert_eq!(
            (&done["retention"], &done["sealed"]),
            (&json!("interest"), &json!(true))
        );
    }
}
