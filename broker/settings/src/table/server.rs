//! What a server announces, and its general switches.

use super::{Meaning, Part, Reload, Row, Section, show};
use crate::read::Reader;

pub const ROWS: &[Row] = &[
    Row {
        section: Section::Server,
        names: &["client_advertise"],
        kind: "string",
        default: "",
        meaning: Meaning::Supported(
            "`HOST` or `HOST:PORT` that clients are told in place of the listening address.",
        ),
        field: field!(client_advertise, Reader::text),
        reload: Reload::Logged(Part::Advertise, |new| {
            format!("client_advertise = {}", show::text(&new.client_advertise))
        }),
    },
    Row {
        section: Section::Server,
        names: &["server_tags"],
        kind: "strings",
        default: "",
        meaning: Meaning::Supported("Tags for the placement of streams."),
        field: field!(server_tags, Reader::tags),
        reload: Reload::Named(Part::Facts, "tags"),
    },
    Row {
        section: Section::Server,
        names: &["server_metadata"],
        kind: "map of strings",
        default: "",
        meaning: Meaning::Supported("Key-value pairs shown in monitoring."),
        field: field!(server_metadata, Reader::string_map),
        reload: Reload::Named(Part::Facts, "metadata"),
    },
    Row {
        section: Section::Server,
        names: &["pid_file", "pidfile"],
        kind: "path",
        default: "",
        meaning: Meaning::Supported("File to write the process ID to."),
        field: field!(pid_file, Reader::path),
        reload: Reload::Logged(Part::Files, |new| {
            format!("pid_file = {}", show::path(&new.pid_file))
        }),
    },
    Row {
        section: Section::Server,
        names: &["ports_file_dir"],
        kind: "path",
        default: "",
        meaning: Meaning::Supported("Directory for a file that lists the listening ports."),
        field: field!(ports_file_dir, Reader::path),
        reload: Reload::Logged(Part::Files, |new| {
            format!("ports_file_dir = {}", show::path(&new.ports_file_dir))
        }),
    },
    Row {
        section: Section::Monitoring,
        names: &["connect_error_reports"],
        kind: "integer",
        default: "`3600`",
        meaning: Meaning::Supported(
            "Log every Nth failed attempt to connect a route, gateway or leafnode remote.",
        ),
        field: field!(connect_error_reports, Reader::nonzero::<u64>),
        reload: Reload::Logged(Part::Routes, |new| {
            format!("connect_error_reports = {}", new.connect_error_reports)
        }),
    },
    Row {
        section: Section::Monitoring,
        names: &["reconnect_error_reports"],
        kind: "integer",
        default: "`1`",
        meaning: Meaning::Supported("Log every Nth failed attempt to reconnect one."),
        field: field!(reconnect_error_reports, Reader::nonzero::<u64>),
        reload: Reload::Logged(Part::Routes, |new| {
            format!("reconnect_error_reports = {}", new.reconnect_error_reports)
        }),
    },
    Row {
        section: Section::Monitoring,
        names: &["prof_block_rate"],
        kind: "integer",
        default: "",
        meaning: Meaning::Ignored("Sampling rate of Go's block profile."),
        field: field!(profile_block_rate, Reader::integer),
        reload: Reload::Logged(Part::Facts, |new| {
            format!("prof_block_rate = {}", new.profile_block_rate)
        }),
    },
    Row {
        section: Section::Server,
        names: &["no_fast_producer_stall"],
        kind: "boolean",
        default: "`false`",
        meaning: Meaning::Supported(
            "Drop messages for a slow subscriber instead of stalling the publisher.",
        ),
        field: field!(no_fast_producer_stall, Reader::boolean),
        reload: Reload::Logged(Part::Limits, |new| {
            let may = if new.no_fast_producer_stall {
                "will not"
            } else {
                "may"
            };
            format!("fast producers {may} be stalled")
        }),
    },
    Row {
        section: Section::Server,
        names: &["no_header_support"],
        kind: "boolean",
        default: "`false`",
        meaning: Meaning::Supported("Disable message headers."),
        field: field!(no_header_support, Reader::boolean),
        reload: Reload::Logged(Part::Limits, |new| {
            format!("no_header_support = {}", new.no_header_support)
        }),
    },
    Row {
        section: Section::Server,
        names: &["proxy_protocol"],
        kind: "boolean",
        default: "`false`",
        meaning: Meaning::Supported("Accept the PROXY protocol header on client connections."),
        field: field!(proxy_protocol, Reader::boolean),
        reload: Reload::Logged(Part::Limits, |new| {
            format!("proxy_protocol = {}", new.proxy_protocol)
        }),
    },
];
