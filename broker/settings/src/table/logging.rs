//! What is logged, and where to.

use super::{Meaning, Part, Reload, Row, Section, show};
use crate::options::Options;
use crate::read::{Reader, set};
use crate::value::Entry;

pub const ROWS: &[Row] = &[
    Row {
        section: Section::Monitoring,
        names: &["debug"],
        kind: "boolean",
        default: "`false`",
        meaning: Meaning::Supported("Log debug messages."),
        field: field!(logging.debug, Reader::boolean),
        reload: Reload::Logged(Part::Logging, |new| {
            format!("debug = {}", new.logging.debug)
        }),
    },
    Row {
        section: Section::Monitoring,
        names: &["trace"],
        kind: "boolean",
        default: "`false`",
        meaning: Meaning::Supported("Log protocol traffic."),
        field: field!(logging.trace, Reader::boolean),
        reload: Reload::Logged(Part::Logging, |new| {
            format!("trace = {}", new.logging.trace)
        }),
    },
    Row {
        section: Section::Monitoring,
        names: &["trace_verbose"],
        kind: "boolean",
        default: "`false`",
        meaning: Meaning::Supported("Log protocol traffic, including that of the system account."),
        field: field!(logging.trace_verbose).read_by(read_trace_verbose),
        reload: Reload::Logged(Part::Logging, |new| {
            format!("trace_verbose = {}", new.logging.trace_verbose)
        }),
    },
    Row {
        section: Section::Monitoring,
        names: &["trace_headers"],
        kind: "boolean",
        default: "`false`",
        meaning: Meaning::Supported("Log protocol traffic with headers but without payloads."),
        field: field!(logging.trace_headers).read_by(read_trace_headers),
        reload: Reload::Logged(Part::Logging, |new| {
            format!("trace_headers = {}", new.logging.trace_headers)
        }),
    },
    Row {
        section: Section::Monitoring,
        names: &["logtime"],
        kind: "boolean",
        default: "`true`",
        meaning: Meaning::Supported("Put a timestamp on each log line."),
        field: field!(logging.logtime, Reader::boolean),
        reload: Reload::Logged(Part::Logging, |new| {
            format!("logtime = {}", new.logging.logtime)
        }),
    },
    Row {
        section: Section::Monitoring,
        names: &["logtime_utc"],
        kind: "boolean",
        default: "`false`",
        meaning: Meaning::Supported("Use UTC for timestamps."),
        field: field!(logging.logtime_utc, Reader::boolean),
        reload: Reload::Logged(Part::Logging, |new| {
            format!("logtime_utc = {}", new.logging.logtime_utc)
        }),
    },
    Row {
        section: Section::Monitoring,
        names: &["syslog"],
        kind: "boolean",
        default: "`false`",
        meaning: Meaning::Supported("Log to the local syslog."),
        field: field!(logging.syslog, Reader::boolean),
        reload: Reload::Logged(Part::Logging, |new| {
            format!("syslog = {}", new.logging.syslog)
        }),
    },
    Row {
        section: Section::Monitoring,
        names: &["log_file", "logfile"],
        kind: "path",
        default: "standard error",
        meaning: Meaning::Supported("File to log to."),
        field: field!(logging.file, Reader::path),
        reload: Reload::Logged(Part::Logging, |new| {
            format!("log_file = {}", show::path(&new.logging.file))
        }),
    },
    Row {
        section: Section::Monitoring,
        names: &["logfile_size_limit", "log_size_limit"],
        kind: "integer",
        default: "no rotation",
        meaning: Meaning::Supported("Size in bytes at which the log file is rotated."),
        field: field!(logging.file_size_limit_bytes, Reader::positive_limit),
        reload: Reload::Logged(Part::Logging, |new| {
            format!(
                "logfile_size_limit = {}",
                new.logging.file_size_limit_bytes.unwrap_or(0)
            )
        }),
    },
    Row {
        section: Section::Monitoring,
        names: &["logfile_max_num", "log_max_num"],
        kind: "integer",
        default: "unlimited",
        meaning: Meaning::Supported("Number of log files to keep."),
        field: field!(logging.file_max_count, Reader::positive_limit),
        reload: Reload::Logged(Part::Logging, |new| {
            format!(
                "logfile_max_num = {}",
                new.logging.file_max_count.unwrap_or(0)
            )
        }),
    },
    Row {
        section: Section::Monitoring,
        names: &["remote_syslog"],
        kind: "string",
        default: "",
        meaning: Meaning::Supported(
            "Log to the syslog server at this `udp://`, `tcp://` or `unix://` URL.",
        ),
        field: field!(logging.remote_syslog, Reader::text),
        reload: Reload::Logged(Part::Logging, |new| {
            format!("remote_syslog = {}", show::text(&new.logging.remote_syslog))
        }),
    },
];

fn read_trace_verbose(reader: &mut Reader<'_>, entry: &Entry, options: &mut Options) {
    set(&mut options.logging.trace_verbose, reader.boolean(entry));
    options.logging.trace = options.logging.trace_verbose;
}

fn read_trace_headers(reader: &mut Reader<'_>, entry: &Entry, options: &mut Options) {
    set(&mut options.logging.trace_headers, reader.boolean(entry));
    options.logging.trace = options.logging.trace_headers;
}
