//! Listeners, and the nats-server options in the `merge` blocks. Only listed options are copied, so that none with a secret is.

use api::Quantity;
use serde_json::Value;

use super::{drop_default, exposure, is_enabled};
use crate::output::set;
use crate::source::{Source, object};
use crate::{Conversion, Severity};

/// Reads an option in nats-server's syntax. `None` leaves it to be reported.
type Read = fn(&Value) -> Option<Value>;

/// Under `config`: an option, the field of the Cluster, and how to read it.
const OPTIONS: &[(&str, &str, Read)] = &[
    ("merge.max_connections", "limits.maxConnections", number),
    ("merge.max_conn", "limits.maxConnections", number),
    ("merge.max_payload", "limits.maxPayload", quantity),
    ("merge.max_pending", "limits.maxPending", quantity),
    ("merge.max_subscriptions", "limits.maxSubscriptions", number),
    ("merge.max_subs", "limits.maxSubscriptions", number),
    ("merge.write_deadline", "limits.writeDeadline", duration),
    ("merge.server_tags", "serverTags.static", strings),
    (
        "merge.max_control_line",
        "configOverrides.max_control_line",
        number,
    ),
    (
        "merge.max_closed_clients",
        "configOverrides.max_closed_clients",
        number,
    ),
    (
        "merge.max_traced_msg_len",
        "configOverrides.max_traced_msg_len",
        number,
    ),
    (
        "merge.ping_interval",
        "configOverrides.ping_interval",
        duration,
    ),
    ("merge.ping_max", "configOverrides.ping_max", number),
    ("merge.logtime", "configOverrides.logtime", boolean),
    (
        "merge.no_fast_producer_stall",
        "configOverrides.no_fast_producer_stall",
        boolean,
    ),
    (
        "websocket.merge.compression",
        "listeners.websocket.compression",
        boolean,
    ),
    (
        "websocket.merge.same_origin",
        "listeners.websocket.sameOrigin",
        boolean,
    ),
    (
        "websocket.merge.allowed_origins",
        "listeners.websocket.allowedOrigins",
        strings,
    ),
    ("mqtt.merge.ack_wait", "listeners.mqtt.ackWait", duration),
    (
        "mqtt.merge.max_ack_pending",
        "listeners.mqtt.maxAckPending",
        number,
    ),
    (
        "mqtt.merge.stream_replicas",
        "listeners.mqtt.streamReplicas",
        number,
    ),
];

/// Under `config.jetstream.merge` or `config.merge.jetstream`; the field is in the Cluster's `jetstream`.
const JETSTREAM_OPTIONS: &[(&str, &str, Read)] = &[
    ("domain", "domain", string),
    ("unique_tag", "uniqueTag", string),
    ("sync_interval", "syncInterval", duration),
    ("max_file_store", "fileStore", quantity),
    ("max_file", "fileStore", quantity),
    ("max_memory_store", "memoryStore", quantity),
    ("max_mem", "memoryStore", quantity),
    ("limits.max_ack_pending", "limits.maxAckPending", number),
    (
        "limits.max_ha_assets",
        "limits.maxReplicasPerServer",
        number,
    ),
    ("limits.max_request_batch", "limits.maxRequestBatch", number),
    (
        "limits.duplicate_window",
        "limits.duplicateWindow",
        duration,
    ),
];

/// The chart's block, the Cluster's listener, and the port that both have.
const LISTENERS: [(&str, &str, u16); 4] = [
    ("nats", "client", 4222),
    ("websocket", "websocket", 8080),
    ("mqtt", "mqtt", 1883),
    ("leafnodes", "leafnode", 7422),
];

pub fn convert(values: &mut Source, is_complete: bool, spec: &mut Value, out: &mut Conversion) {
    for (block, listener, port) in LISTENERS {
        let (path, target) = (format!("config.{block}"), format!("listeners.{listener}"));
        if block != "nats" {
            if !is_enabled(values, &path, false) {
                continue;
            }
            set(spec, &target, object());
        }
        drop_default(values, &format!("{path}.port"), port);
        if is_enabled(values, &format!("{path}.tls"), false) {
            tls(values, block, &target, spec, out);
        } else {
            exposure::plaintext(values, block, &target, is_complete, spec, out);
        }
    }
    exposure::monitoring(values, spec, out);
    if values.flag("config.cluster.noAdvertise") != Some(false) && spec["replicas"] != 1 {
        set(spec, "listeners.client.noAdvertise", true);
    }
    for (option, field, read) in OPTIONS {
        set(
            spec,
            field,
            values.take_as(&format!("config.{option}"), read),
        );
    }
    for block in ["config.jetstream.merge", "config.merge.jetstream"] {
        // Weir's default.
        drop_default(values, &format!("{block}.sync_interval"), "always");
        for (option, field, read) in JETSTREAM_OPTIONS {
            set(
                spec,
                &format!("jetstream.{field}"),
                values.take_as(&format!("{block}.{option}"), read),
            );
        }
    }
    for (option, level) in [
        ("config.merge.debug", "Debug"),
        ("config.merge.trace", "Trace"),
    ] {
        set(
            spec,
            "logLevel",
            (values.flag(option) == Some(true)).then_some(level),
        );
    }
    if spec.pointer("/listeners/leafnode").is_some() {
        let message =
            "a leafnode logs in as a User whose limits.allowedConnectionTypes lists LEAFNODE";
        values.note(Severity::Note, "config.leafnodes", message, out);
    }
    values.lose(
        "config.leafnodes.merge.remotes",
        "use leafnodeRemotes, with the credentials in a Secret",
        out,
    );
    for (block, reason) in [
        (
            "config.gateway",
            "Weir's gateways need shared keys and TLS; use gateway and keysFrom",
        ),
        (
            "config.resolver",
            "the operator signs the accounts; create Accounts, with keySecretRef to keep their keys",
        ),
        ("config.profiling", "Weir has no profiling port"),
        (
            "config.websocket.ingress",
            "keep your Ingress, and point it at the Service NAME-websocket",
        ),
        ("config.monitor.tls", "the monitoring port has no TLS"),
        ("tlsCA", "put the CA in ca.crt of each listener's Secret"),
    ] {
        if is_enabled(values, block, false) {
            values.take(block);
            values.note(Severity::Lost, block, reason, out);
        }
    }
    drop_default(values, "config.monitor.enabled", true);
    drop_default(values, "config.monitor.port", 8222);
}

fn tls(values: &mut Source, block: &str, listener: &str, spec: &mut Value, out: &mut Conversion) {
    let path = format!("config.{block}.tls");
    // Without a name the Cluster is invalid, which is better than a certificate that the clients do not trust.
    set(spec, &format!("{listener}.tls"), object());
    set(
        spec,
        &format!("{listener}.tls.secretName"),
        values.text(&format!("{path}.secretName")),
    );
    let maps = values.get(&format!("{path}.merge.verify_and_map")) == true;
    let verifies = values.flag(&format!("{path}.merge.verify")) == Some(true);
    set(
        spec,
        &format!("{listener}.tls.verify"),
        (maps || verifies).then_some(true),
    );
    values.take(&format!("{path}.dir"));
    for (field, key) in [("cert", "tls.crt"), ("key", "tls.key")] {
        drop_default(values, &format!("{path}.{field}"), key);
        values.lose(
            &format!("{path}.{field}"),
            &format!("Weir reads the key {key} of the Secret"),
            out,
        );
    }
}

/// What the chart writes without quotes: the inside of `<< >>`.
pub fn unquoted(text: &str) -> Option<&str> {
    Some(text.strip_prefix("<<")?.strip_suffix(">>")?.trim())
}

/// A positive number, possibly with a unit: `K` is 1000, and `KB` and `Ki` are 1024.
pub fn number(value: &Value) -> Option<Value> {
    let Some(text) = value.as_str() else {
        let number = crate::source::limit(value.clone());
        return number.is_u64().then_some(number);
    };
    let text = unquoted(text).unwrap_or(text).to_ascii_lowercase();
    let (digits, unit) = text.split_at(
        text.find(|c: char| !c.is_ascii_digit())
            .unwrap_or(text.len()),
    );
    let mut letters = unit.chars();
    let power = letters
        .next()
        .map_or(Some(0), |letter| Some("kmgtp".find(letter)? + 1))?;
    let base: u64 = match letters.as_str() {
        "" => 1000,
        "b" | "i" | "ib" => 1024,
        _ => return None,
    };
    let number = digits
        .parse::<u64>()
        .ok()?
        .checked_mul(base.pow(power as u32))?;
    (number > 0).then(|| number.into())
}

pub fn quantity(value: &Value) -> Option<Value> {
    Some(
        Quantity::from_bytes(number(value)?.as_u64()?)
            .to_string()
            .into(),
    )
}

/// A number counts seconds.
pub fn duration(value: &Value) -> Option<Value> {
    let text = match value {
        Value::String(text) => unquoted(text).unwrap_or(text).to_owned(),
        _ => format!("{}s", value.as_u64()?),
    };
    text.parse::<api::Duration>().is_ok().then(|| text.into())
}

fn boolean(value: &Value) -> Option<Value> {
    value.is_boolean().then(|| value.clone())
}

/// Not a variable.
pub fn string(value: &Value) -> Option<Value> {
    unquoted(value.as_str()?).is_none().then(|| value.clone())
}

/// One string, or a list of some.
pub fn strings(value: &Value) -> Option<Value> {
    let items = value
        .as_array()
        .map_or(std::slice::from_ref(value), Vec::as_slice);
    items
        .iter()
        .map(string)
        .collect::<Option<Value>>()
        .filter(|_| !items.is_empty())
}
