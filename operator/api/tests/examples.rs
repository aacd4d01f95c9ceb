//! The manifests in `examples/` and `charts/` follow the items of docs/operate/production.md that one resource can show.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use serde::Deserialize as _;
use serde_json::Value;

/// Templates are not YAML, and the others hold no examples.
const SKIPPED: [&str; 3] = ["templates", "crds", "node_modules"];
/// An exception that is no longer needed fails the test.
const EXCEPTIONS: [&str; 2] = [
    // A shop has one machine, and forwards its messages to the hub.
    "examples/edge.yaml: Cluster store-1 needs three brokers",
    "examples/edge.yaml: Stream sales needs three replicas",
];

fn manifests(folder: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).expect("the folder is there") {
        let path = entry.expect("it can be read").path();
        if path.is_dir() && !SKIPPED.iter().any(|name| path.ends_with(name)) {
            manifests(&path, found);
        } else if path.extension().is_some_and(|it| it == "yaml") {
            found.push(path);
        }
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn has_plaintext_listener(cluster: &Value) -> bool {
    let listeners = cluster["listeners"]
        .as_object()
        .into_iter()
        .flat_map(|all| all.values());
    listeners
        .chain([&cluster["gateway"]])
        .any(|listener| listener["plaintext"] == true)
}

fn has_plaintext_link(cluster: &Value) -> bool {
    let remotes = items(&cluster["leafnodeRemotes"]).chain(items(&cluster["gateway"]["remotes"]));
    let urls = remotes.flat_map(|remote| items(&remote["urls"]));
    urls.filter_map(Value::as_str)
        .any(|url| !url.starts_with("tls://") && !url.starts_with("wss://"))
}

/// What a resource lacks.
fn needs(kind: &str, spec: &Value) -> Vec<&'static str> {
    let has = |path: &str| spec.pointer(path).is_some();
    let is_replicated = spec["replicas"].as_u64().is_none_or(|count| count >= 3);
    let checklist = match kind {
        "Cluster" => vec![
            ("three brokers", is_replicated),
            ("storage.size", has("/storage/size")),
            ("the default syncInterval", !has("/jetstream/syncInterval")),
            ("TLS on every listener", !has_plaintext_listener(spec)),
            ("TLS in the URLs of its links", !has_plaintext_link(spec)),
        ],
        "Stream" => vec![
            ("three replicas", is_replicated),
            (
                "maxBytes or maxAge",
                has("/limits/maxBytes") || has("/limits/maxAge"),
            ),
        ],
        "KVBucket" | "ObjectStore" => vec![("three replicas", is_replicated)],
        // With `orderBy`, a message that has used up its deliveries blocks its key and is not abandoned.
        "Consumer" => vec![(
            "a dead-letter stream",
            !has("/ack/maxDeliver") || has("/deadLetter") || has("/scheduling/orderBy"),
        )],
        "ScheduledBackup" => vec![("a passphrase", has("/passphraseSecretRef"))],
        _ => Vec::new(),
    };
    let unmet = checklist.into_iter().filter(|(_, is_met)| !is_met);
    unmet.map(|(item, _)| item).collect()
}

#[test]
fn examples_follow_the_production_checklist() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut files = Vec::new();
    for folder in ["examples", "charts"] {
        manifests(&root.join(folder), &mut files);
    }
    let mut unmet = BTreeSet::new();
    for file in files {
        let text = fs::read_to_string(&file).expect("it can be read");
        let path = file.strip_prefix(&root).expect("it is inside").display();
        for document in serde_yaml::Deserializer::from_str(&text) {
            let resource =
                Value::deserialize(document).unwrap_or_else(|error| panic!("{path}: {error}"));
            if !resource["apiVersion"].as_str().is_some_and(api::is_served) {
                continue;
            }
            let kind = resource["kind"].as_str().expect("a kind");
            let name = resource["metadata"]["name"].as_str().expect("a name");
            for item in needs(kind, &resource["spec"]) {
                unmet.insert(format!("{path}: {kind} {name} needs {item}"));
            }
        }
    }
    assert_eq!(unmet, BTreeSet::from(EXCEPTIONS.map(str::to_owned)));
}
