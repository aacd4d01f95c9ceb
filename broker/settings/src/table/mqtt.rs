//! `mqtt`.

use super::logins::Logins;
use super::{Changes, Field, Meaning, Part, Reload, Row, Section, read_block, show};
use crate::options::Options;
use crate::read::Reader;
use crate::value::Entry;

const LIMITS: Reload = Reload::Named(Part::Mqtt, "MQTT limits");

pub const ROWS: &[Row] = &[
    Row {
        section: Section::Server,
        names: &["mqtt"],
        kind: "{MQTT}",
        default: "",
        meaning: Meaning::Supported("Listener for MQTT clients, and limits of their sessions."),
        field: Field::NONE
            .read_by(|reader, entry, options| read_block(reader, entry, Section::Mqtt, options)),
        reload: Reload::Compared(compare_logins),
    },
    Row {
        section: Section::Mqtt,
        names: &["listen"],
        kind: "address",
        default: "",
        meaning: Meaning::Supported("Host and port, in place of `host` and `port`."),
        field: Field::NONE.read_by(read_listen),
        reload: Reload::Indirect,
    },
    Row {
        section: Section::Mqtt,
        names: &["host", "net"],
        kind: "string",
        default: "`0.0.0.0`",
        meaning: Meaning::Supported("Address on which MQTT clients connect."),
        field: field!(mqtt.host, Reader::text),
        reload: Reload::Fixed("mqtt host", |options| show::text(&options.mqtt.host)),
    },
    Row {
        section: Section::Mqtt,
        names: &["port"],
        kind: "port",
        default: "",
        meaning: Meaning::Supported(
            "Port on which MQTT clients connect. It also enables the path `/mqtt` of the WebSocket listener. A standalone server needs JetStream or leafnodes.",
        ),
        field: field!(mqtt.port, Reader::port),
        reload: Reload::Fixed("mqtt port", |options| show::port(options.mqtt.port)),
    },
    Row {
        section: Section::Mqtt,
        names: &["tls"],
        kind: "{TLS}",
        default: "",
        meaning: Meaning::Supported(
            "TLS on this port. Its `verify_and_map` also applies to MQTT over WebSocket.",
        ),
        field: field!(mqtt.tls, Reader::client_tls),
        reload: Reload::Named(Part::Mqtt, "MQTT tls"),
    },
    Row {
        section: Section::Mqtt,
        names: &["js_domain"],
        kind: "string",
        default: "the server's domain",
        meaning: Meaning::Supported(
            "JetStream domain that holds the sessions. An account's `default_js_domain` takes precedence.",
        ),
        field: field!(mqtt.js_domain, Reader::text),
        reload: Reload::Fixed("mqtt js_domain", |options| {
            show::text(&options.mqtt.js_domain)
        }),
    },
    Row {
        section: Section::Mqtt,
        names: &["max_sessions"],
        kind: "integer",
        default: "`10000000`",
        meaning: Meaning::Supported(
            "Sessions per account, connected or not. This and the next seven limits apply on the server that leads the session store.",
        ),
        field: field!(mqtt.limits.max_sessions, Reader::mqtt_count),
        reload: LIMITS,
    },
    Row {
        section: Section::Mqtt,
        names: &["max_session_subscriptions"],
        kind: "integer",
        default: "`50000`",
        meaning: Meaning::Supported("Subscriptions per session."),
        field: field!(mqtt.limits.max_session_subscriptions, Reader::mqtt_count),
        reload: LIMITS,
    },
    Row {
        section: Section::Mqtt,
        names: &["max_queued_messages"],
        kind: "integer",
        default: "`100000`",
        meaning: Meaning::Supported(
            "Messages queued or in flight per session. It applies only below feature level 6.",
        ),
        field: field!(mqtt.limits.max_queued_messages, Reader::mqtt_count),
        reload: LIMITS,
    },
    Row {
        section: Section::Mqtt,
        names: &["max_queued_bytes"],
        kind: "size",
        default: "`64MB`",
        meaning: Meaning::Supported(
            "Bytes queued or in flight per session. It applies only below feature level 6.",
        ),
        field: field!(mqtt.limits.max_queued_bytes, Reader::mqtt_size),
        reload: LIMITS,
    },
    Row {
        section: Section::Mqtt,
        names: &["max_retained_messages"],
        kind: "integer",
        default: "`100000`",
        meaning: Meaning::Supported(
            "Retained messages per account. It applies only below feature level 6.",
        ),
        field: field!(mqtt.limits.max_retained_messages, Reader::mqtt_count),
        reload: LIMITS,
    },
    Row {
        section: Section::Mqtt,
        names: &["max_state_bytes"],
        kind: "size",
        default: "`512MB`",
        meaning: Meaning::Supported(
            "Memory for an account's sessions and subscriptions. Below feature level 6, queued and retained messages count too.",
        ),
        field: field!(mqtt.limits.max_state_bytes, Reader::mqtt_size),
        reload: LIMITS,
    },
    Row {
        section: Section::Mqtt,
        names: &["max_backlog_bytes"],
        kind: "size",
        default: "half of the account's file storage",
        meaning: Meaning::Supported(
            "Storage of an account's session store at which publishes that would add to a backlog are refused.",
        ),
        field: field!(mqtt.limits.max_backlog_bytes, Reader::mqtt_size),
        reload: LIMITS,
    },
    Row {
        section: Section::Mqtt,
        names: &["max_absence"],
        kind: "duration",
        default: r#"`"720h"`"#,
        meaning: Meaning::Supported(
            "While `max_backlog_bytes` is reached, sessions that have been disconnected for longer than this end, and their backlogs are deleted.",
        ),
        field: field!(mqtt.limits.max_absence, Reader::mqtt_absence),
        reload: LIMITS,
    },
    Row {
        section: Section::Mqtt,
        names: &["ack_wait", "ackwait"],
        kind: "duration",
        default: r#"`"30s"`"#,
        meaning: Meaning::Supported(
            "Time after which an unacknowledged QoS 1 or 2 message is sent again to an MQTT 3.1.1 client.",
        ),
        field: field!(mqtt.ack_wait, |reader, entry| Some(
            reader.mqtt_timeout(entry, "ack wait")
        )),
        reload: Reload::Logged(Part::Mqtt, |new| {
            format!(
                "MQTT ack_wait = {}",
                show::duration(new.mqtt.ack_wait.unwrap_or_default())
            )
        }),
    },
    Row {
        section: Section::Mqtt,
        names: &["max_ack_pending", "max_pending", "max_inflight"],
        kind: "integer",
        default: "`1024`",
        meaning: Meaning::Supported(
            "Unacknowledged QoS 1 and 2 messages per session, at most 65535. An MQTT 5 client's Receive Maximum can lower it.",
        ),
        field: field!(mqtt.max_ack_pending, |reader, entry| Some(
            reader.mqtt_window(entry)
        )),
        reload: Reload::Logged(Part::Mqtt, |new| {
            format!(
                "MQTT max_ack_pending = {}",
                new.mqtt.max_ack_pending.unwrap_or(0)
            )
        }),
    },
    Row {
        section: Section::Mqtt,
        names: &["stream_replicas"],
        kind: "integer",
        default: "up to 3",
        meaning: Meaning::Supported(
            "Replicas of an account's session store. An existing store gains replicas as brokers join, but loses none.",
        ),
        field: field!(mqtt.stream_replicas, Reader::positive_limit),
        reload: Reload::Logged(Part::Mqtt, |new| {
            format!(
                "MQTT stream_replicas = {}",
                new.mqtt.stream_replicas.unwrap_or(0)
            )
        }),
    },
    Row {
        section: Section::Mqtt,
        names: &["consumer_replicas"],
        kind: "integer",
        default: "",
        meaning: Meaning::Ignored("Replicas of nats-server's MQTT consumers."),
        field: Field::NONE.read_by(|reader, entry, _| reader.mqtt_consumer_replicas(entry)),
        reload: Reload::Indirect,
    },
    Row {
        section: Section::Mqtt,
        names: &["consumer_memory_storage"],
        kind: "boolean",
        default: "",
        meaning: Meaning::Ignored("Storage of nats-server's MQTT consumers."),
        field: field!(mqtt.consumer_memory_storage, Reader::boolean),
        reload: Reload::Logged(Part::Mqtt, |new| {
            format!(
                "MQTT consumer_memory_storage = {}",
                new.mqtt.consumer_memory_storage
            )
        }),
    },
    Row {
        section: Section::Mqtt,
        names: &["consumer_inactive_threshold", "consumer_auto_cleanup"],
        kind: "duration",
        default: "unlimited",
        meaning: Meaning::Supported("Longest time that a disconnected session is kept."),
        field: field!(mqtt.consumer_inactive_threshold, |reader, entry| Some(
            reader.nonzero_duration(entry)
        )),
        reload: Reload::Logged(Part::Mqtt, |new| {
            format!(
                "MQTT consumer_inactive_threshold = {}",
                show::duration(new.mqtt.consumer_inactive_threshold.unwrap_or_default())
            )
        }),
    },
    Row {
        section: Section::Mqtt,
        names: &["js_api_timeout", "api_timeout"],
        kind: "duration",
        default: r#"`"5s"`"#,
        meaning: Meaning::Supported("Time that a connecting client waits for the session store."),
        field: field!(mqtt.js_api_timeout, |reader, entry| Some(
            reader.mqtt_timeout(entry, "JS API timeout")
        )),
        reload: Reload::Logged(Part::Mqtt, |new| {
            format!(
                "MQTT js_api_timeout = {}",
                show::duration(new.mqtt.js_api_timeout.unwrap_or_default())
            )
        }),
    },
    Row {
        section: Section::Mqtt,
        names: &["authorization", "authentication"],
        kind: "{Listener authorization}",
        default: "",
        meaning: Meaning::Supported(
            "Credentials in place of the top-level ones. A token goes in the password field.",
        ),
        field: field!(mqtt.authorization).read_by(|reader, entry, options| {
            reader.listener_authorization(entry, &mut options.mqtt.authorization)
        }),
        // The row of `mqtt` logs the credentials.
        reload: Reload::Compared(compare_timeout),
    },
    Row {
        section: Section::Mqtt,
        names: &["no_auth_user"],
        kind: "string",
        default: "",
        meaning: Meaning::Supported("User for MQTT clients that present no credentials."),
        field: field!(mqtt.no_auth_user, Reader::text),
        reload: Reload::Named(Part::Accounts, "MQTT authorization"),
    },
    Row {
        section: Section::Mqtt,
        names: &["wait_for_streams"],
        kind: "boolean",
        default: "",
        meaning: Meaning::Ignored(
            "PUBACK and PUBREC always wait for the stream that captures the message.",
        ),
        field: field!(mqtt.wait_for_streams, Reader::boolean),
        reload: Reload::Logged(Part::Mqtt, |new| {
            format!("MQTT wait_for_streams = {}", new.mqtt.wait_for_streams)
        }),
    },
    Row {
        section: Section::Mqtt,
        names: &["reject_qos2_publish"],
        kind: "boolean",
        default: "`false`",
        meaning: Meaning::Supported("Disconnect clients that publish with QoS 2."),
        field: field!(mqtt.reject_qos2_publish, Reader::boolean),
        reload: Reload::Logged(Part::Mqtt, |new| {
            format!(
                "MQTT reject_qos2_publish = {}",
                new.mqtt.reject_qos2_publish
            )
        }),
    },
    Row {
        section: Section::Mqtt,
        names: &["downgrade_qos2_subscribe"],
        kind: "boolean",
        default: "`false`",
        meaning: Meaning::Supported("Grant QoS 1 to subscriptions that ask for QoS 2."),
        field: field!(mqtt.downgrade_qos2_subscribe, Reader::boolean),
        reload: Reload::Logged(Part::Mqtt, |new| {
            format!(
                "MQTT downgrade_qos2_subscribe = {}",
                new.mqtt.downgrade_qos2_subscribe
            )
        }),
    },
];

fn read_listen(reader: &mut Reader<'_>, entry: &Entry, options: &mut Options) {
    reader.address(entry, &mut options.mqtt.host, &mut options.mqtt.port);
}

fn compare_logins(old: &Options, new: &Options, changes: &mut Changes) {
    let logins = |options: &Options| {
        let own = &options.mqtt;
        Logins::of(&own.authorization, &own.no_auth_user, &own.tls)
    };
    if logins(old) != logins(new) {
        changes.add(Part::Accounts, "MQTT authorization");
    }
}

fn compare_timeout(old: &Options, new: &Options, changes: &mut Changes) {
    let timeout = new.mqtt.authorization.timeout();
    if old.mqtt.authorization.timeout() != timeout {
        let timeout = show::duration(timeout.unwrap_or_default());
        let text = format!("MQTT authorization timeout = {timeout}");
        changes.add(Part::Mqtt, text);
    }
}
