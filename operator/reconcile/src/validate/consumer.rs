//! Validates Consumers and builds their desired configuration.

use api::consumer::{AckPolicy, ConsumerType, DeliverPolicy, PriorityPolicy, ReplayPolicy, Retry};
use api::{Consumer, Duration, Resource};
use jetstream_api::consumer::retry::{MAX_DELAY_NS, MIN_DELAY_NS};
use jetstream_api::keys::{DEAD_LETTER_EXPIRED, DEAD_LETTER_STREAM};
use serde_json::{Value, json};

use super::{Address, Approval, Invalid, ValidatedAsset, bytes, invalid, limit, nanos};
use crate::config::{CONSUMER_FIELDS, Config};
use crate::dereference::References;

const DEFAULT_ACK_WAIT: Duration = Duration::from_secs(30);
const DEFAULT_MAX_WAITING: u32 = 512;
/// The heartbeat that servers require of consumers through which mirrors and sources replicate.
const FLOW_CONTROL_HEARTBEAT: Duration = Duration::from_secs(1);
const DEFAULT_PINNED_TTL: Duration = Duration::from_secs(120);

pub(super) fn validate(consumer: &Consumer, to: References) -> Result<ValidatedAsset, Invalid> {
    let resource = Resource::Consumer(Box::new(consumer.clone()));
    let stream = to
        .stream
        .ok_or_else(|| invalid("streamRef", "is required"))?;
    if stream.contains('.') {
        let message =
            format!("{stream:?} is not a valid stream name; set a name without dots in the Stream");
        return Err(invalid("streamRef", message));
    }
    Ok(ValidatedAsset {
        id: resource.id(),
        place: to.place,
        domain: consumer.spec.domain.clone(),
        address: Address::Consumer {
            stream,
            name: consumer.consumer_name(),
        },
        config: config(consumer)?,
        fields: CONSUMER_FIELDS,
        policies: consumer.spec.policies(),
        approval: Approval::of(&resource),
        max_ack_pending: to.max_ack_pending,
    })
}

fn config(consumer: &Consumer) -> Result<Config, Invalid> {
    let spec = &consumer.spec;
    let mut config = Config::default();
    let name = consumer.consumer_name();
    if name.contains('.') {
        let message = format!("{name:?} is not a valid consumer name; set a name without dots");
        return Err(invalid("name", message));
    }
    config.set("name", name.clone());
    config.set("durable_name", name);
    config.set("description", spec.description.clone().unwrap_or_default());
    config.set("filter_subjects", spec.filter_subjects.clone());
    let replay = match spec.replay_policy {
        ReplayPolicy::Instant => "instant",
        ReplayPolicy::Original => "original",
    };
    config.set("replay_policy", replay);
    config.set("headers_only", spec.headers_only);
    let sample = spec.sample_frequency.map(|percent| format!("{percent}%"));
    config.set("sample_freq", sample.unwrap_or_default());
    config.set("num_replicas", spec.replicas.unwrap_or_default());
    config.set("mem_storage", spec.memory_storage);
    config.set(
        "pause_until",
        spec.pause_until.as_ref().map(|time| time.0.to_string()),
    );
    let mut metadata = spec.scheduling.clone().unwrap_or_default().to_metadata();
    metadata.extend((spec.metadata.iter()).map(|(key, value)| (key.clone(), json!(value))));
    if let Some(retry) = &spec.retry {
        check_retry(retry)?;
        metadata.extend(retry.to_metadata());
    }
    config.set("metadata", metadata);
    if let Some(dead_letter) = &spec.dead_letter {
        config.set_label(DEAD_LETTER_STREAM, &dead_letter.stream);
        if dead_letter.expired {
            config.set_label(DEAD_LETTER_EXPIRED, "true");
        }
    }
    if let Some(threshold) = spec.inactive_threshold {
        config.set("inactive_threshold", threshold.as_nanos());
    }
    set_start(&mut config, consumer);
    set_ack(&mut config, consumer)?;
    set_delivery(&mut config, consumer)?;
    set_priority(&mut config, consumer);
    Ok(config)
}

fn check_retry(retry: &Retry) -> Result<(), Invalid> {
    if retry.min.as_nanos() < MIN_DELAY_NS.unsigned_abs() {
        return Err(invalid("retry.min", "must be at least 1ms"));
    }
    if retry.max < retry.min || retry.max.as_nanos() > MAX_DELAY_NS.unsigned_abs() {
        return Err(invalid("retry.max", "must be between retry.min and 365d"));
    }
    Ok(())
}

fn set_priority(config: &mut Config, consumer: &Consumer) {
    let priority = consumer.spec.priority.as_ref();
    let policy = priority.map(|priority| match priority.policy {
        PriorityPolicy::Overflow => "overflow",
        PriorityPolicy::PinnedClient => "pinned_client",
        PriorityPolicy::Prioritized => "prioritized",
    });
    let timeout = priority
        .filter(|priority| priority.policy == PriorityPolicy::PinnedClient)
        .map(|priority| priority.pinned_ttl.unwrap_or(DEFAULT_PINNED_TTL));
    config.set("priority_policy", policy);
    config.set(
        "priority_groups",
        priority.map(|priority| priority.groups.clone()),
    );
    config.set("priority_timeout", timeout.map(Duration::as_nanos));
}

fn set_start(config: &mut Config, consumer: &Consumer) {
    let deliver = consumer.spec.deliver.clone().unwrap_or_default();
    let policy = match deliver.policy {
        DeliverPolicy::All => "all",
        DeliverPolicy::Last => "last",
        DeliverPolicy::New => "new",
        DeliverPolicy::ByStartSequence => "by_start_sequence",
        DeliverPolicy::ByStartTime => "by_start_time",
        DeliverPolicy::LastPerSubject => "last_per_subject",
    };
    config.set("deliver_policy", policy);
    config.set("opt_start_seq", deliver.start_sequence.unwrap_or_default());
    config.set(
        "opt_start_time",
        deliver.start_time.map(|time| time.0.to_string()),
    );
}

fn set_ack(config: &mut Config, consumer: &Consumer) -> Result<(), Invalid> {
    let ack = &consumer.spec.ack;
    let policy = match ack.policy {
        AckPolicy::Explicit => "explicit",
        AckPolicy::All => "all",
        AckPolicy::None => "none",
        AckPolicy::FlowControl => "flow_control",
    };
    let backoff = ack.backoff.clone().unwrap_or_default();
    let is_waited_for = matches!(ack.policy, AckPolicy::Explicit | AckPolicy::All);
    let wait = match (is_waited_for, backoff.first()) {
        (false, _) => Duration::ZERO,
        // Servers use the first backoff step as the ack wait.
        (_, Some(first)) => *first,
        (_, None) => ack.wait.unwrap_or(DEFAULT_ACK_WAIT),
    };
    if is_waited_for && wait.is_zero() {
        return Err(invalid("ack.wait", "must be greater than 0"));
    }
    let backoff: Vec<u64> = backoff.into_iter().map(Duration::as_nanos).collect();
    config.set("ack_policy", policy);
    config.set("ack_wait", wait.as_nanos());
    config.set("max_deliver", limit(ack.max_deliver));
    config.set("backoff", backoff);
    if let Some(pending) = ack.max_pending {
        config.set("max_ack_pending", pending);
    }
    Ok(())
}

fn set_delivery(config: &mut Config, consumer: &Consumer) -> Result<(), Invalid> {
    let spec = &consumer.spec;
    let pull = spec.pull.clone().unwrap_or_default();
    let (subject, max_waiting) = match (&spec.type_, &spec.push) {
        (ConsumerType::Pull, _) => (None, pull.max_waiting.unwrap_or(DEFAULT_MAX_WAITING)),
        (ConsumerType::Push, Some(push)) => (Some(push.subject.clone()), 0),
        (ConsumerType::Push, None) => return Err(invalid("push", "is required")),
    };
    let mut push = spec.push.clone().unwrap_or_default();
    if spec.ack.policy == AckPolicy::FlowControl {
        push.flow_control = true;
        let heartbeat = push.heartbeat.get_or_insert(FLOW_CONTROL_HEARTBEAT);
        if *heartbeat != FLOW_CONTROL_HEARTBEAT {
            let message = "must be 1s with ack.policy: flowControl";
            return Err(invalid("push.heartbeat", message));
        }
    }
    config.set("deliver_subject", subject.unwrap_or_default());
    config.set("deliver_group", push.group.unwrap_or_default());
    config.set("flow_control", push.flow_control);
    config.set("idle_heartbeat", nanos(push.heartbeat));
    config.set("rate_limit_bps", push.rate_limit.unwrap_or_default());
    config.set("max_waiting", max_waiting);
    config.set("max_batch", pull.max_batch.unwrap_or_default());
    config.set("max_expires", nanos(pull.max_expires));
    config.set("max_bytes", bytes(pull.max_bytes).max(0));
    Ok(())
}

/// Accepts the replica count that servers gave an existing consumer when its stream changed.
pub(crate) fn follow_stream_replicas(desired: &mut Config, found: &Config, stream: &Config) {
    let count = |config: &Config| config.0.get("num_replicas").and_then(Value::as_u64);
    let (Some(requested @ 1..), Some(of_stream)) = (count(desired), count(stream)) else {
        return;
    };
    let must_match = stream.0.get("retention").is_some_and(|it| it != "limits");
    if (must_match || requested > of_stream) && count(found) == Some(of_stream) {
        desired.set("num_replicas", of_stream);
    }
}

/// Fills in the defaults that servers derive from the stream and the account.
pub(crate) fn complete(asset: &mut ValidatedAsset, stream: &Config) {
    const DEFAULT_MAX_ACK_PENDING: u64 = 1000;
    let limits = stream.0.get("consumer_limits");
    let of_stream = |name: &str| limits?.get(name)?.as_u64().filter(|value| *value > 0);
    let count = |config: &Config| config.0.get("num_replicas").and_then(Value::as_u64);
    let of_all = count(stream).unwrap_or(1);
    let replicas = match count(&asset.config) {
        None | Some(0) => of_all,
        Some(replicas) => replicas,
    };
    let of_account = asset.max_ack_pending.ceiling(replicas);
    let config = &mut asset.config;
    if !config.0.contains_key("max_ack_pending") {
        let is_acked = config
            .0
            .get("ack_policy")
            .is_some_and(|policy| policy != "none");
        let ceilings = [of_stream("max_ack_pending"), of_account];
        let default = ceilings
            .into_iter()
            .flatten()
            .fold(DEFAULT_MAX_ACK_PENDING, u64::min);
        config.set("max_ack_pending", if is_acked { default } else { 0 });
    }
    if !config.0.contains_key("inactive_threshold") {
        let threshold = of_stream("inactive_threshold").unwrap_or_default();
        config.set("inactive_threshold", threshold);
    }
}
