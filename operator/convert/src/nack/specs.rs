//! The fields of NACK's kinds. Where its defaults differ from Weir's, they are written out.

use api::consumer::Scheduling;
use serde_json::{Value, json};

use crate::output::set;
use crate::source::{Field, Source, duration, flag, limit, object, same, size};
use crate::{Conversion, Severity};

const PLACEMENT: &[Field] = &[
    ("description", "description", same),
    ("storage", "storage", same),
    ("replicas", "replicas", limit),
    ("placement.cluster", "placement.cluster", same),
    ("placement.tags", "placement.tags", same),
    ("compression", "compression", compression),
    ("metadata", "metadata", same),
];

const REPUBLISH: &[Field] = &[
    ("republish.source", "republish.source", same),
    ("republish.destination", "republish.destination", same),
];

const STREAM: &[Field] = &[
    ("name", "name", same),
    ("subjects", "subjects", same),
    ("retention", "retention", same),
    ("maxAge", "limits.maxAge", duration),
    ("maxBytes", "limits.maxBytes", size),
    ("maxConsumers", "limits.maxConsumers", limit),
    ("maxMsgs", "limits.maxMessages", limit),
    ("maxMsgsPerSubject", "limits.maxMessagesPerSubject", limit),
    ("maxMsgSize", "limits.maxMessageSize", size),
    ("discard", "discard.policy", same),
    ("discardPerSubject", "discard.perSubject", flag),
    ("duplicateWindow", "duplicateWindow", duration),
    ("sealed", "sealed", flag),
    ("denyDelete", "denyDelete", flag),
    ("denyPurge", "denyPurge", flag),
    ("firstSequence", "firstSequence", limit),
    ("subjectTransform.source", "subjectTransform.source", same),
    (
        "subjectTransform.dest",
        "subjectTransform.destination",
        same,
    ),
    ("allowRollup", "allow.rollup", flag),
    ("allowDirect", "allow.direct", flag),
    ("mirrorDirect", "allow.mirrorDirect", flag),
    ("allowMsgTtl", "allow.messageTTL", flag),
    ("allowMsgCounter", "allow.counters", flag),
    ("allowAtomicPublish", "allow.atomicPublish", flag),
    ("allowMsgSchedules", "allow.schedules", flag),
    ("subjectDeleteMarkerTtl", "subjectDeleteMarkerTTL", duration),
    ("persistMode", "persistMode", same),
    (
        "consumerLimits.inactiveThreshold",
        "consumerLimits.inactiveThreshold",
        duration,
    ),
    (
        "consumerLimits.maxAckPending",
        "consumerLimits.maxAckPending",
        limit,
    ),
];

const EXTERNAL: &[Field] = &[
    ("externalApiPrefix", "external.apiPrefix", same),
    ("externalDeliverPrefix", "external.deliverPrefix", same),
];

const STREAM_SOURCE: &[Field] = &[
    ("name", "name", same),
    ("optStartSeq", "startSequence", limit),
    ("optStartTime", "startTime", same),
    ("filterSubject", "filterSubject", same),
];

const TRANSFORM: &[Field] = &[("source", "source", same), ("dest", "destination", same)];

const CONSUMER: &[Field] = &[
    ("durableName", "name", same),
    ("streamName", "streamName", same),
    ("description", "description", same),
    ("filterSubjects", "filterSubjects", same),
    ("replayPolicy", "replayPolicy", same),
    ("sampleFreq", "sampleFrequency", percent),
    ("headersOnly", "headersOnly", flag),
    ("inactiveThreshold", "inactiveThreshold", duration),
    ("pauseUntil", "pauseUntil", same),
    ("replicas", "replicas", limit),
    ("memStorage", "memoryStorage", flag),
    ("metadata", "metadata", same),
];

const ACK: &[Field] = &[
    ("ackWait", "ack.wait", duration),
    ("maxDeliver", "ack.maxDeliver", limit),
    ("backoff", "ack.backoff", same),
    ("maxAckPending", "ack.maxPending", limit),
];

const PUSH: &[Field] = &[
    ("deliverSubject", "push.subject", same),
    ("deliverGroup", "push.group", same),
    ("flowControl", "push.flowControl", flag),
    ("heartbeatInterval", "push.heartbeat", duration),
    ("rateLimitBps", "push.rateLimit", limit),
];

const PULL: &[Field] = &[
    ("maxWaiting", "pull.maxWaiting", limit),
    ("maxRequestBatch", "pull.maxBatch", limit),
    ("maxRequestExpires", "pull.maxExpires", duration),
    ("maxRequestMaxBytes", "pull.maxBytes", size),
];

const PRIORITY: &[Field] = &[
    ("priorityGroups", "priority.groups", same),
    ("pinnedTtl", "priority.pinnedTTL", duration),
];

const BUCKET: &[Field] = &[
    ("bucket", "bucket", same),
    ("ttl", "ttl", duration),
    ("maxBytes", "maxBytes", size),
];

const KEY_VALUE: &[Field] = &[
    ("history", "history", limit),
    ("maxValueSize", "maxValueSize", size),
    ("limitMarkerTtl", "limitMarkerTTL", nanoseconds),
];

pub fn stream(source: &mut Source, out: &mut Conversion) -> Value {
    let mut spec = json!({"storage": "memory", "replicas": 1});
    if source.get("storage").is_null() {
        source.note(
            Severity::Note,
            "storage",
            "unset, so NACK's default, memory, is kept",
            out,
        );
    }
    for fields in [STREAM, PLACEMENT, REPUBLISH] {
        source.copy(fields, &mut spec);
    }
    if source.flag("noAck") == Some(true) {
        spec["acknowledgePublishes"] = false.into();
    }
    // Servers turn these on by themselves; Weir wants them stated.
    let has_markers = spec.get("subjectDeleteMarkerTTL").is_some();
    if has_markers {
        set(&mut spec, "allow.messageTTL", true);
    }
    if has_markers || spec.pointer("/allow/schedules").is_some() {
        set(&mut spec, "allow.rollup", true);
    }
    origins(source, &mut spec, out, |origin, out| {
        let mut spec = object();
        origin.copy(STREAM_SOURCE, &mut spec);
        let transforms = origin
            .items("subjectTransforms")
            .into_iter()
            .map(|mut transform| {
                let mut spec = object();
                transform.copy(TRANSFORM, &mut spec);
                transform.report_rest(out);
                spec
            });
        set(&mut spec, "subjectTransforms", same(transforms.collect()));
        spec
    });
    spec
}

/// `mirror` and `sources`.
fn origins(
    source: &mut Source,
    spec: &mut Value,
    out: &mut Conversion,
    translate: impl Fn(&mut Source, &mut Conversion) -> Value,
) {
    let mut one = |mut origin: Source| {
        let mut spec = translate(&mut origin, out);
        origin.copy(EXTERNAL, &mut spec);
        origin.report_rest(out);
        same(spec)
    };
    set(spec, "mirror", one(source.part("mirror")));
    set(
        spec,
        "sources",
        same(source.items("sources").into_iter().map(one).collect()),
    );
}

pub fn consumer(source: &mut Source, out: &mut Conversion) -> Value {
    let mut spec = object();
    source.copy(CONSUMER, &mut spec);
    scheduling(source, &mut spec, out);
    if spec.get("filterSubjects").is_none() {
        set(
            &mut spec,
            "filterSubjects",
            source.text("filterSubject").map(|subject| vec![subject]),
        );
    }
    let policy = same(source.take("deliverPolicy"));
    match policy.as_str() {
        Some("byStartSequence") => set(
            &mut spec,
            "deliver.startSequence",
            source.take("optStartSeq"),
        ),
        Some("byStartTime") => set(&mut spec, "deliver.startTime", source.take("optStartTime")),
        _ => {}
    }
    ignore(
        source,
        &[("optStartSeq", "", limit), ("optStartTime", "", same)],
        "has no effect with this deliverPolicy",
        out,
    );
    if policy != "all" {
        set(&mut spec, "deliver.policy", policy);
    }
    acknowledgements(source, &mut spec, out);
    if same(source.get("deliverSubject").clone()).is_null() {
        source.copy(PULL, &mut spec);
        ignore(source, PUSH, "applies to push consumers only", out);
    } else {
        spec["type"] = "Push".into();
        source.copy(PUSH, &mut spec);
        ignore(source, PULL, "applies to pull consumers only", out);
    }
    match source
        .text("priorityPolicy")
        .filter(|policy| policy != "none")
    {
        Some(policy) => {
            set(
                &mut spec,
                "priority.policy",
                policy.replace("pinned_client", "pinnedClient"),
            );
            source.copy(PRIORITY, &mut spec);
        }
        None => ignore(
            source,
            PRIORITY,
            "has no effect without priorityPolicy",
            out,
        ),
    }
    spec
}

/// Moves the settings that a Consumer has fields for out of its metadata.
fn scheduling(source: &Source, spec: &mut Value, out: &mut Conversion) {
    let Some(mut metadata) = spec.as_object_mut().and_then(|it| it.remove("metadata")) else {
        return;
    };
    match Scheduling::from_metadata(&metadata) {
        Ok(settings) => set(spec, "scheduling", same(json!(settings))),
        Err(key) => source.note(
            Severity::Error,
            "metadata",
            &format!("{key} has an invalid value"),
            out,
        ),
    }
    if let Some(entries) = metadata.as_object_mut() {
        entries.retain(|key, _| !Scheduling::KEYS.contains(&key.as_str()));
    }
    set(spec, "metadata", same(metadata));
}

fn acknowledgements(source: &mut Source, spec: &mut Value, out: &mut Conversion) {
    if source.get("ackPolicy").is_null() {
        source.note(
            Severity::Note,
            "ackPolicy",
            "unset, so NACK's default, none, is kept",
            out,
        );
    }
    let policy = source
        .text("ackPolicy")
        .unwrap_or_else(|| "none".to_owned());
    let has_default_wait = source.get("ackWait").is_null() || source.get("ackWait") == "1ns";
    if has_default_wait {
        source.take("ackWait");
    }
    if policy == "none" {
        ignore(source, ACK, "has no effect with ackPolicy: none", out);
    } else if !same(source.get("backoff").clone()).is_null() {
        source.lose("ackWait", "the first backoff replaces it", out);
    } else if has_default_wait {
        source.note(
            Severity::Lost,
            "ackWait",
            "NACK's default of 1ns redelivers at once; the server's default of 30s applies",
            out,
        );
    }
    if source.get("maxAckPending") == -1 {
        source.lose(
            "maxAckPending",
            "unlimited cannot be stated; the server's default applies",
            out,
        );
    }
    set(spec, "ack.policy", policy);
    source.copy(ACK, spec);
}

pub fn key_value(source: &mut Source, out: &mut Conversion) -> Value {
    let mut spec = object_store(source, out);
    source.copy(KEY_VALUE, &mut spec);
    source.copy(REPUBLISH, &mut spec);
    origins(source, &mut spec, out, |origin, _| {
        let mut spec = object();
        let name = origin.text("name");
        set(
            &mut spec,
            "bucket",
            name.as_deref()
                .map(|name| name.strip_prefix("KV_").unwrap_or(name)),
        );
        spec
    });
    spec
}

pub fn object_store(source: &mut Source, _: &mut Conversion) -> Value {
    let mut spec = json!({"replicas": 1});
    source.copy(BUCKET, &mut spec);
    source.copy(PLACEMENT, &mut spec);
    spec
}

/// Drops fields, and reports those that are set.
fn ignore(source: &mut Source, fields: &[Field], reason: &str, out: &mut Conversion) {
    for (path, _, form) in fields {
        if !form(source.take(path)).is_null() {
            source.note(Severity::Lost, path, reason, out);
        }
    }
}

/// A boolean for buckets, a name for streams.
fn compression(value: Value) -> Value {
    if value == true {
        "s2".into()
    } else {
        same(flag(value))
    }
}

fn percent(value: Value) -> Value {
    let number = value
        .as_str()
        .and_then(|text| text.trim_end_matches('%').parse::<u64>().ok());
    number.map_or(same(value), |number| limit(number.into()))
}

fn nanoseconds(value: Value) -> Value {
    let value = limit(value);
    value
        .as_u64()
        .map_or(value, |ns| api::Duration::from_nanos(ns).to_string().into())
}
