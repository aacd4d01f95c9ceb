//! What a client may use, and how long the server waits for it.

use super::{Meaning, Part, Reload, Row, Section, show};
use crate::options::Limits;
use crate::read::Reader;

pub const ROWS: &[Row] = &[
    Row {
        section: Section::ConnectionLimits,
        names: &["max_connections", "max_conn"],
        kind: "integer",
        default: "`65536`",
        meaning: Meaning::Supported(
            "Maximum client connections. Zero or less refuses every client.",
        ),
        field: field!(limits.max_connections, Reader::max_connections),
        reload: Reload::Logged(Part::Limits, |new| match new.limits.max_connections {
            0 => "max_connections = -1".to_owned(),
            max => format!("max_connections = {max}"),
        }),
    },
    Row {
        section: Section::ConnectionLimits,
        names: &["max_payload"],
        kind: "integer",
        default: "`1MB`",
        meaning: Meaning::Supported(
            "Maximum bytes in a message, at most `max_pending`. `-1` means unlimited.",
        ),
        field: field!(limits.max_payload, Reader::max_payload),
        reload: Reload::Logged(Part::Limits, |new| match new.limits.max_payload {
            Limits::NO_PAYLOAD_LIMIT => "max_payload = -1".to_owned(),
            max => format!("max_payload = {max}"),
        }),
    },
    Row {
        section: Section::ConnectionLimits,
        names: &["max_control_line"],
        kind: "integer",
        default: "`4096`",
        meaning: Meaning::Supported("Maximum bytes in a protocol line."),
        field: field!(limits.max_control_line, Reader::max_control_line),
        reload: Reload::Logged(Part::Limits, |new| {
            format!("max_control_line = {}", new.limits.max_control_line)
        }),
    },
    Row {
        section: Section::ConnectionLimits,
        names: &["max_pending"],
        kind: "integer",
        default: "`64MB`",
        meaning: Meaning::Supported(
            "Bytes buffered for a client before it is closed as a slow consumer.",
        ),
        field: field!(limits.max_pending, Reader::nonzero::<usize>),
        reload: Reload::Logged(Part::Limits, |new| {
            format!("max_pending = {}", new.limits.max_pending)
        }),
    },
    Row {
        section: Section::ConnectionLimits,
        names: &["max_subscriptions", "max_subs"],
        kind: "integer",
        default: "unlimited",
        meaning: Meaning::Supported("Maximum subscriptions per connection."),
        field: field!(limits.max_subscriptions, Reader::positive_limit),
        reload: Reload::Logged(Part::Limits, |new| {
            format!(
                "max_subscriptions = {}",
                new.limits.max_subscriptions.unwrap_or(0)
            )
        }),
    },
    Row {
        section: Section::ConnectionLimits,
        names: &["max_subscription_tokens", "max_sub_tokens"],
        kind: "integer",
        default: "unlimited",
        meaning: Meaning::Supported(
            "Maximum tokens in the subject of a subscription, from 1 to 255.",
        ),
        field: field!(
            limits.max_subscription_tokens,
            Reader::max_subscription_tokens
        ),
        reload: Reload::Logged(Part::Limits, |new| {
            format!(
                "max_sub_tokens = {}",
                new.limits.max_subscription_tokens.unwrap_or(0)
            )
        }),
    },
    Row {
        section: Section::Monitoring,
        names: &["max_closed_clients"],
        kind: "integer",
        default: "`10000`",
        meaning: Meaning::Supported("Closed connections kept for `/connz`."),
        field: field!(limits.max_closed_clients, Reader::nonzero::<usize>),
        reload: Reload::Logged(Part::Limits, |new| {
            format!("max_closed_clients = {}", new.limits.max_closed_clients)
        }),
    },
    Row {
        section: Section::Monitoring,
        names: &["max_traced_msg_len"],
        kind: "integer",
        default: "unlimited",
        meaning: Meaning::Supported("Bytes of each message shown in traces."),
        field: field!(limits.max_traced_message_bytes, Reader::max_traced_length),
        reload: Reload::Logged(Part::Limits, |new| {
            format!(
                "max_traced_msg_len = {}",
                new.limits.max_traced_message_bytes.unwrap_or(0)
            )
        }),
    },
    Row {
        section: Section::ConnectionLimits,
        names: &["ping_interval"],
        kind: "duration",
        default: r#"`"2m"`"#,
        meaning: Meaning::Supported("Interval between pings to a client."),
        field: field!(limits.ping_interval, Reader::nonzero_duration),
        reload: Reload::Logged(Part::Limits, |new| {
            format!(
                "ping_interval = {}",
                show::duration(new.limits.ping_interval)
            )
        }),
    },
    Row {
        section: Section::ConnectionLimits,
        names: &["ping_max"],
        kind: "integer",
        default: "`2`",
        meaning: Meaning::Supported("Unanswered pings before a connection is closed as stale."),
        field: field!(limits.max_pings_out, Reader::nonzero::<u32>),
        reload: Reload::Logged(Part::Limits, |new| {
            format!("ping_max = {}", new.limits.max_pings_out)
        }),
    },
    Row {
        section: Section::ConnectionLimits,
        names: &["write_deadline"],
        kind: "duration",
        default: r#"`"10s"`"#,
        meaning: Meaning::Supported("How long a write to a connection may block."),
        field: field!(limits.write_deadline, Reader::nonzero_duration),
        reload: Reload::Logged(Part::Limits, |new| {
            format!(
                "write_deadline = {}",
                show::duration(new.limits.write_deadline)
            )
        }),
    },
    Row {
        section: Section::ConnectionLimits,
        names: &["write_timeout"],
        kind: "string",
        default: "`default`",
        meaning: Meaning::Supported(
            "Action at the write deadline: `close` or `retry`. `default` closes clients.",
        ),
        field: field!(limits.write_timeout, Reader::write_timeout),
        reload: Reload::Logged(Part::Limits, |new| {
            format!("write_timeout = {:?}", new.limits.write_timeout).to_lowercase()
        }),
    },
    Row {
        section: Section::ConnectionLimits,
        names: &["lame_duck_duration"],
        kind: "duration",
        default: r#"`"2m"`"#,
        meaning: Meaning::Supported(
            "Time over which lame duck mode closes clients. At least 30 s.",
        ),
        field: field!(limits.lame_duck_duration, Reader::lame_duck_duration),
        reload: Reload::Logged(Part::Limits, |new| {
            format!(
                "lame_duck_duration = {}",
                show::duration(new.limits.lame_duck_duration)
            )
        }),
    },
    Row {
        section: Section::ConnectionLimits,
        names: &["lame_duck_grace_period"],
        kind: "duration",
        default: r#"`"10s"`"#,
        meaning: Meaning::Supported(
            "Delay before lame duck mode closes the first client. Less than `lame_duck_duration`.",
        ),
        field: field!(
            limits.lame_duck_grace_period,
            Reader::nonzero_duration_string
        ),
        reload: Reload::Logged(Part::Limits, |new| {
            format!(
                "lame_duck_grace_period = {}",
                show::duration(new.limits.lame_duck_grace_period)
            )
        }),
    },
    Row {
        section: Section::ConnectionLimits,
        names: &["max_connect_line"],
        kind: "integer",
        default: "",
        meaning: Meaning::Supported(
            "Maximum bytes in a client's `CONNECT`. By default `max_control_line`, or 64 KiB in operator mode and with auth callout.",
        ),
        field: field!(max_connect_line_bytes, Reader::max_connect_line),
        reload: Reload::Logged(Part::Limits, |new| {
            format!(
                "max_connect_line = {}",
                new.max_connect_line_bytes.unwrap_or(0)
            )
        }),
    },
];
