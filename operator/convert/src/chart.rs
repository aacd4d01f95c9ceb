//! Values of the `nats/nats` Helm chart, version 1.0 and later, as a Cluster.

mod accounts;
mod config;
mod exposure;
mod permissions;
mod pods;

use api::Quantity;
use serde_json::{Value, json};

use crate::output::set;
use crate::source::{Source, is_blank, object, same};
use crate::{Conversion, Severity};

/// For what was in the global account.
pub const DEFAULT_ACCOUNT: &str = "default";

/// Keys that earlier versions of the chart do not have.
const SINCE_1_0: [&str; 4] = ["config", "container", "natsBox", "podTemplate"];

const TOP_LEVEL: [&str; 16] = [
    "config",
    "configMap",
    "container",
    "extraResources",
    "fullnameOverride",
    "headlessService",
    "nameOverride",
    "namespaceOverride",
    "natsBox",
    "podDisruptionBudget",
    "podTemplate",
    "promExporter",
    "reloader",
    "service",
    "statefulSet",
    "tlsCA",
];

/// What the whole Cluster can store, for Accounts that had no limits.
#[derive(Clone, Copy)]
pub struct Capacity {
    file: u64,
    memory: u64,
}

/// That of a Cluster of three with the chart's default sizes.
impl Default for Capacity {
    fn default() -> Capacity {
        Capacity {
            file: 30 << 30,
            memory: 3 << 30,
        }
    }
}

impl Capacity {
    pub fn limits(self) -> Value {
        json!({"fileStore": Quantity::from_bytes(self.file), "memoryStore": Quantity::from_bytes(self.memory)})
    }
}

fn has(values: &Value, keys: &[&str]) -> bool {
    keys.iter().any(|key| values.get(key).is_some())
}

/// Whether these are the values of a chart that has the NATS chart as a subchart.
pub fn is_umbrella(values: &Value) -> bool {
    has(&values["nats"], &SINCE_1_0)
}

/// The chart's values in a document. Each other block of an umbrella chart is reported once.
pub fn values_in(
    mut document: Value,
    place: &str,
    out: &mut Conversion,
) -> Result<Value, &'static str> {
    if is_umbrella(&document) {
        let values = document["nats"].take();
        let others = document.as_object().into_iter().flatten();
        for (key, _) in others.filter(|(_, block)| !is_blank(block)) {
            out.note(
                Severity::Lost,
                place,
                &format!("{key}: outside the nats block; skipped"),
            );
        }
        return Ok(values);
    }
    if has(&document, &["nats", "cluster", "auth", "natsbox"]) && !has(&document, &SINCE_1_0) {
        return Err(
            "these look like values of the NATS chart before 1.0, which cannot be converted; upgrade them first",
        );
    }
    match has(&document, &TOP_LEVEL) || has(&document, &["global", "serviceAccount"]) {
        true => Ok(document),
        false => Err("neither a resource with a kind nor values of the NATS chart"),
    }
}

pub fn merge(values: &mut Value, later: Value) {
    match (values, later) {
        (Value::Object(values), Value::Object(later)) => {
            for (key, value) in later {
                merge(values.entry(key).or_insert(Value::Null), value);
            }
        }
        (values, later) => *values = later,
    }
}

/// Unless the values are complete, authentication and TLS may be configured in the others.
pub fn convert(
    mut values: Source,
    name: &str,
    is_complete: bool,
    out: &mut Conversion,
) -> Capacity {
    let mut spec = object();
    if values.get("namespaceOverride").as_str() == out.namespace.as_deref() {
        values.take("namespaceOverride");
    }
    for field in ["nameOverride", "fullnameOverride"] {
        if values.text(field).is_some_and(|found| found != name) {
            values.note(Severity::Lost, field, "name the Cluster with --name", out);
        }
    }
    // Before anything is taken out, since it depends on the whole configuration.
    let is_open = is_complete && accounts::is_open(&values);
    let replicas = replicas(&mut values, out);
    spec["replicas"] = replicas.clone();
    let has_jetstream = storage(&mut values, &mut spec, out);
    config::convert(&mut values, is_complete, &mut spec, out);
    let of_cluster = |paths: &[&str], default: u64| {
        let size = paths
            .iter()
            .find_map(|path| spec.pointer(path)?.as_str()?.parse::<Quantity>().ok());
        size.map_or(default, Quantity::bytes)
            .saturating_mul(replicas.as_u64().unwrap_or(1))
    };
    let capacity = Capacity {
        file: of_cluster(&["/jetstream/fileStore", "/storage/size"], 10 << 30),
        memory: of_cluster(&["/jetstream/memoryStore"], 1 << 30),
    };
    if has_jetstream {
        // The source's accounts share the store, and each one without a limit gets all of it.
        spec["overcommitStorage"] = true.into();
    }
    let logins = accounts::convert(
        &mut values,
        name,
        has_jetstream.then_some(capacity),
        is_open,
        out,
    );
    set(&mut spec, "logins", same(logins.into()));
    pods::convert(&mut values, &mut spec, out);
    out.add(&values.place, "Cluster", out.metadata(name), spec);
    values.report_rest(out);
    capacity
}

/// Whether a block is enabled. One that is not has no effect, and is dropped whole.
fn is_enabled(values: &mut Source, block: &str, by_default: bool) -> bool {
    let is_enabled = values
        .flag(&format!("{block}.enabled"))
        .unwrap_or(by_default);
    // What is neither true nor false stays, and is reported.
    if !is_enabled && values.get(&format!("{block}.enabled")).is_null() {
        values.take(block);
    }
    is_enabled
}

/// Drops a value that is the chart's default and that Weir has no need for.
fn drop_default(values: &mut Source, path: &str, default: impl Into<Value>) {
    if *values.get(path) == default.into() {
        values.take(path);
    }
}

fn replicas(values: &mut Source, out: &mut Conversion) -> Value {
    if !is_enabled(values, "config.cluster", false) {
        return 1.into();
    }
    drop_default(values, "config.cluster.port", 6222);
    drop_default(values, "config.cluster.routeURLs.useFQDN", false);
    drop_default(
        values,
        "config.cluster.routeURLs.k8sClusterDomain",
        "cluster.local",
    );
    if is_enabled(values, "config.cluster.tls", false) {
        values.take("config.cluster.tls");
        values.note(
            Severity::Lost,
            "config.cluster.tls",
            "the operator issues the routes' certificates",
            out,
        );
    }
    for path in [
        "config.cluster.routeURLs",
        "config.cluster.merge.authorization",
    ] {
        values.lose(
            path,
            "the operator configures and authenticates the routes",
            out,
        );
    }
    Some(values.take("config.cluster.replicas"))
        .filter(|given| !given.is_null())
        .unwrap_or(3.into())
}

/// Returns whether JetStream was enabled.
fn storage(values: &mut Source, spec: &mut Value, out: &mut Conversion) -> bool {
    if !is_enabled(values, "config.jetstream", false) {
        values.note(
            Severity::Note,
            "config.jetstream",
            "disabled; Weir's brokers have volumes anyway, but the Accounts get no JetStream",
            out,
        );
        return false;
    }
    let files = "config.jetstream.fileStore";
    if is_enabled(values, files, true) && is_enabled(values, &format!("{files}.pvc"), true) {
        set(
            spec,
            "storage.size",
            same(values.take(&format!("{files}.pvc.size"))),
        );
        set(
            spec,
            "storage.className",
            values.text(&format!("{files}.pvc.storageClassName")),
        );
    } else {
        values.note(
            Severity::Lost,
            files,
            "had no volume, but Weir's brokers always have one",
            out,
        );
    }
    drop_default(values, &format!("{files}.dir"), "/data");
    set(
        spec,
        "jetstream.fileStore",
        values.take_as(&format!("{files}.maxSize"), config::quantity),
    );
    if is_enabled(values, "config.jetstream.memoryStore", false) {
        let size = values.take_as("config.jetstream.memoryStore.maxSize", config::quantity);
        set(spec, "jetstream.memoryStore", size.unwrap_or("1Gi".into()));
    }
    true
}
