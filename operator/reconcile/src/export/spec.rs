//! Converts server configurations to resource specs. Fields with default values are omitted.

use api::consumer::{Retry, Scheduling};
use api::{Duration, Quantity};
use client::fields::{Change, Field, STREAM_FIELDS, Unit, default_word};
use jetstream_api::keys::{
    BYTE_RATE, DEAD_LETTER_EXPIRED, DEAD_LETTER_STREAM, LEASES, MESSAGE_RATE, SERVER_PREFIX,
    STALE_READS, WEIR_PREFIX,
};
use serde_json::{Map, Value, json};

use crate::config::{BUCKET_FIELDS, OBJECT_STORE_FIELDS, dead_letter_origins};

/// The servers' default duplicate window.
const DUPLICATE_WINDOW_NS: u64 = 120_000_000_000;
const ACK_WAIT_NS: u64 = 30_000_000_000;
const MAX_WAITING: i64 = 512;

/// Builds one object of a spec from a server configuration.
struct SpecBuilder<'a> {
    config: &'a Value,
    block: Map<String, Value>,
}

impl<'a> SpecBuilder<'a> {
    fn new(config: &'a Value) -> SpecBuilder<'a> {
        SpecBuilder {
            config,
            block: Map::new(),
        }
    }

    /// Sets the field at a dotted path, unless the value is empty.
    fn set(&mut self, field: &str, value: impl Into<Value>) {
        let value = value.into();
        let is_empty = match &value {
            Value::Null => true,
            Value::Object(fields) => fields.is_empty(),
            Value::Array(items) => items.is_empty(),
            Value::String(text) => text.is_empty(),
            _ => false,
        };
        if !is_empty {
            let mut path = field.split('.');
            let first = self.block.entry(path.next().unwrap_or_default());
            *path.fold(first.or_insert(Value::Null), |block, name| &mut block[name]) = value;
        }
    }

    fn number(&self, api: &str) -> i64 {
        self.config[api].as_i64().unwrap_or_default()
    }

    /// The field's value, if it is a number above 0.
    fn positive(&self, api: &str) -> Option<u64> {
        self.config[api].as_u64().filter(|number| *number > 0)
    }

    fn text(&mut self, api: &str, field: &str) {
        let text = self.config[api].clone();
        self.set(field, text);
    }

    fn count(&mut self, api: &str, field: &str) {
        let count = self.positive(api);
        self.set(field, count);
    }

    fn flag(&mut self, api: &str, field: &str) {
        if self.config[api] == true {
            self.set(field, true);
        }
    }

    fn bytes(&mut self, api: &str, field: &str) {
        let bytes = self.positive(api);
        let bytes = bytes.map(|bytes| Quantity::from_bytes(bytes).to_string());
        self.set(field, bytes);
    }

    fn nanos(&mut self, api: &str, field: &str) {
        let nanos = self.positive(api);
        let nanos = nanos.map(|nanos| Duration::from_nanos(nanos).to_string());
        self.set(field, nanos);
    }

    /// Copies an enum value, unless it is the default.
    fn choice(&mut self, api: &str, field: &str, default: &str) {
        if let Some(word) = self.config[api].as_str().filter(|word| *word != default) {
            self.set(field, camel(word));
        }
    }

    fn labels(&mut self) {
        let labels = self.config["metadata"].as_object().into_iter().flatten();
        let user_labels = labels
            .filter(|(key, _)| !key.starts_with(SERVER_PREFIX) && !key.starts_with(WEIR_PREFIX));
        let user_labels: Map<String, Value> = user_labels
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect();
        self.set("metadata", user_labels);
    }

    fn stale_reads(&mut self) {
        if self.config["metadata"][STALE_READS] == "true" {
            self.set("staleReads", true);
        }
    }

    /// Copies the plain fields of a table, and the placement.
    fn stream_fields(&mut self, fields: &[Field]) {
        for field @ Field { api, shown, .. } in fields {
            match (field.unit, default_word(field)) {
                _ if field.change == Change::AtCreation || shown.contains(' ') => {}
                (_, Some(default)) => self.choice(api, shown, default),
                (Unit::Text | Unit::Texts, _) => self.text(api, shown),
                (Unit::Flag, _) => self.flag(api, shown),
                (Unit::Inverse, _) if self.config[api] == true => self.set(shown, false),
                (Unit::Count | Unit::Limit, _) => self.count(api, shown),
                (Unit::Bytes, _) => self.bytes(api, shown),
                (Unit::Nanos, _) => self.nanos(api, shown),
                _ => {}
            }
        }
        self.set("replicas", self.number("num_replicas").max(1));
        self.placement();
    }

    fn placement(&mut self) {
        let mut builder = SpecBuilder::new(&self.config["placement"]);
        builder.text("cluster", "cluster");
        builder.text("tags", "tags");
        self.set("placement", builder.block);
    }

    fn republish(&mut self) {
        let mut builder = SpecBuilder::new(&self.config["republish"]);
        builder.text("src", "source");
        builder.text("dest", "destination");
        builder.flag("headers_only", "headersOnly");
        self.set("republish", builder.block);
    }
}

pub(crate) fn stream(config: &Value) -> Map<String, Value> {
    let mut builder = SpecBuilder::new(config);
    builder.text("name", "name");
    builder.stream_fields(STREAM_FIELDS);
    let age = builder.positive("max_age").unwrap_or(u64::MAX);
    if builder.positive("duplicate_window") == Some(DUPLICATE_WINDOW_NS.min(age)) {
        builder.block.remove("duplicateWindow");
    }
    builder.set("subjectTransform", transform(&config["subject_transform"]));
    builder.set("mirror", source(&config["mirror"]));
    let sources = config["sources"].as_array().into_iter().flatten();
    builder.set("sources", sources.map(source).collect::<Vec<Value>>());
    builder.republish();
    builder.stale_reads();
    builder.set("consumerLimits", consumer_limits(config));
    builder.set("rateLimits", rate_limits(config));
    builder.set(
        "acceptDeadLettersFrom",
        dead_letter_origins(&config["metadata"]),
    );
    builder.labels();
    builder.block
}

fn rate_limits(config: &Value) -> Map<String, Value> {
    let rate = |key: &str| {
        config["metadata"][key]
            .as_str()?
            .parse::<u64>()
            .ok()
            .filter(|rate| *rate > 0)
    };
    let mut builder = SpecBuilder::new(config);
    builder.set("messages", rate(MESSAGE_RATE));
    builder.set(
        "bytes",
        rate(BYTE_RATE).map(|rate| Quantity::from_bytes(rate).to_string()),
    );
    builder.block
}

pub(super) fn kv_bucket(bucket: &str, config: &Value) -> Map<String, Value> {
    let mut builder = SpecBuilder::new(config);
    builder.set("bucket", bucket);
    builder.stream_fields(BUCKET_FIELDS);
    builder.set("history", builder.number("max_msgs_per_subject").max(1));
    if config["metadata"][LEASES] == "true" {
        builder.set("leases", true);
    }
    builder.set("mirror", bucket_source(&config["mirror"]));
    let sources = config["sources"].as_array().into_iter().flatten();
    builder.set(
        "sources",
        sources.map(bucket_source).collect::<Vec<Value>>(),
    );
    builder.republish();
    builder.stale_reads();
    builder.labels();
    builder.block
}

pub(super) fn object_store(bucket: &str, config: &Value) -> Map<String, Value> {
    let mut builder = SpecBuilder::new(config);
    builder.set("bucket", bucket);
    builder.stream_fields(OBJECT_STORE_FIELDS);
    builder.labels();
    builder.block
}

pub(super) fn consumer(config: &Value) -> Map<String, Value> {
    let mut builder = SpecBuilder::new(config);
    builder.set("name", config["durable_name"].clone());
    builder.text("description", "description");
    let is_push = config["deliver_subject"]
        .as_str()
        .is_some_and(|subject| !subject.is_empty());
    if is_push {
        builder.set("type", "Push");
        builder.text("deliver_subject", "push.subject");
        builder.text("deliver_group", "push.group");
        builder.flag("flow_control", "push.flowControl");
        builder.nanos("idle_heartbeat", "push.heartbeat");
        builder.count("rate_limit_bps", "push.rateLimit");
    } else {
        if builder.number("max_waiting") != MAX_WAITING {
            builder.count("max_waiting", "pull.maxWaiting");
        }
        builder.count("max_batch", "pull.maxBatch");
        builder.nanos("max_expires", "pull.maxExpires");
        builder.bytes("max_bytes", "pull.maxBytes");
    }
    match config["filter_subject"]
        .as_str()
        .filter(|subject| !subject.is_empty())
    {
        Some(subject) => builder.set("filterSubjects", json!([subject])),
        None => builder.text("filter_subjects", "filterSubjects"),
    }
    builder.choice("deliver_policy", "deliver.policy", "all");
    builder.count("opt_start_seq", "deliver.startSequence");
    builder.text("opt_start_time", "deliver.startTime");
    builder.set("ack", ack(config));
    builder.set("retry", json!(Retry::from_metadata(&config["metadata"])));
    if let Some(stream) = config["metadata"][DEAD_LETTER_STREAM].as_str() {
        let mut dead_letter = json!({ "stream": stream });
        if config["metadata"][DEAD_LETTER_EXPIRED] == "true" {
            dead_letter["expired"] = true.into();
        }
        builder.set("deadLetter", dead_letter);
    }
    let scheduling = Scheduling::from_metadata(&config["metadata"]);
    builder.set("scheduling", json!(scheduling.ok()));
    builder.choice("replay_policy", "replayPolicy", "instant");
    builder.flag("headers_only", "headersOnly");
    let sample = config["sample_freq"].as_str().unwrap_or_default();
    builder.set(
        "sampleFrequency",
        sample.trim_end_matches('%').parse::<u8>().ok(),
    );
    builder.nanos("inactive_threshold", "inactiveThreshold");
    builder.count("num_replicas", "replicas");
    builder.flag("mem_storage", "memoryStorage");
    builder.text("pause_until", "pauseUntil");
    builder.set("priority", priority(config));
    builder.labels();
    builder.block
}

fn consumer_limits(config: &Value) -> Map<String, Value> {
    let mut builder = SpecBuilder::new(&config["consumer_limits"]);
    builder.nanos("inactive_threshold", "inactiveThreshold");
    builder.count("max_ack_pending", "maxAckPending");
    builder.block
}

fn transform(config: &Value) -> Map<String, Value> {
    let mut builder = SpecBuilder::new(config);
    builder.text("src", "source");
    builder.text("dest", "destination");
    builder.block
}

fn source(config: &Value) -> Value {
    let mut builder = SpecBuilder::new(config);
    builder.text("name", "name");
    builder.count("opt_start_seq", "startSequence");
    builder.text("opt_start_time", "startTime");
    builder.text("filter_subject", "filterSubject");
    let transforms = config["subject_transforms"]
        .as_array()
        .into_iter()
        .flatten();
    let transforms: Vec<Value> = transforms.map(|found| transform(found).into()).collect();
    builder.set("subjectTransforms", transforms);
    builder.set("external", external(&config["external"]));
    builder.set("consumer", source_consumer(&config["consumer"]));
    builder.block.into()
}

fn source_consumer(config: &Value) -> Map<String, Value> {
    let mut builder = SpecBuilder::new(config);
    builder.text("name", "name");
    builder.text("deliver_subject", "deliverSubject");
    builder.block
}

fn bucket_source(config: &Value) -> Value {
    let mut builder = SpecBuilder::new(config);
    let name = config["name"].as_str().unwrap_or_default();
    builder.set("bucket", name.strip_prefix("KV_").unwrap_or(name));
    builder.set("external", external(&config["external"]));
    builder.block.into()
}

fn external(config: &Value) -> Map<String, Value> {
    let mut builder = SpecBuilder::new(config);
    builder.text("api", "apiPrefix");
    builder.text("deliver", "deliverPrefix");
    builder.block
}

fn ack(config: &Value) -> Map<String, Value> {
    let mut builder = SpecBuilder::new(config);
    builder.choice("ack_policy", "policy", "explicit");
    if config["ack_policy"] == "none" {
        return builder.block;
    }
    let steps = config["backoff"].as_array().into_iter().flatten();
    let steps = steps
        .filter_map(Value::as_u64)
        .map(|step| Duration::from_nanos(step).to_string());
    let steps: Vec<String> = steps.collect();
    if steps.is_empty() && builder.positive("ack_wait") != Some(ACK_WAIT_NS) {
        builder.nanos("ack_wait", "wait");
    }
    builder.set("backoff", steps);
    builder.count("max_ack_pending", "maxPending");
    builder.count("max_deliver", "maxDeliver");
    builder.block
}

fn priority(config: &Value) -> Map<String, Value> {
    let mut builder = SpecBuilder::new(config);
    if matches!(config["priority_policy"].as_str(), None | Some("" | "none")) {
        return builder.block;
    }
    builder.choice("priority_policy", "policy", "none");
    builder.text("priority_groups", "groups");
    if config["priority_policy"] == "pinned_client" {
        builder.nanos("priority_timeout", "pinnedTTL");
    }
    builder.block
}

/// Converts a value such as `by_start_time` to the camel case that resources use.
fn camel(word: &str) -> String {
    let mut parts = word.split('_');
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |word, part| {
        let (start, rest) = part.split_at(part.len().min(1));
        word + &start.to_ascii_uppercase() + rest
    })
}
