//! The server's name, and where it listens for clients and for monitoring.

use super::{Field, Meaning, Reload, Row, Section, show};
use crate::options::{DEFAULT_PORT, Options, Port};
use crate::read::{Reader, set};
use crate::value::Entry;

pub const ROWS: &[Row] = &[
    Row {
        section: Section::Server,
        names: &["listen"],
        kind: "address",
        default: "",
        meaning: Meaning::Supported("Host and port for clients, in place of `host` and `port`."),
        field: Field::NONE.read_by(read_listen),
        reload: Reload::Indirect,
    },
    Row {
        section: Section::Server,
        names: &["host", "net"],
        kind: "string",
        default: "`0.0.0.0`",
        meaning: Meaning::Supported("Address on which clients connect."),
        field: field!(host, |reader, entry| reader.text(entry).flatten()),
        reload: Reload::Fixed("Host", |options| options.host.clone()),
    },
    Row {
        section: Section::Server,
        names: &["port"],
        kind: "port",
        default: "`4222`",
        meaning: Meaning::Supported("Port on which clients connect."),
        field: field!(port, Reader::client_port),
        reload: Reload::Fixed("Port", |options| show::port(Some(options.port))),
    },
    Row {
        section: Section::Server,
        names: &["server_name"],
        kind: "string",
        default: "the server ID",
        meaning: Meaning::Supported(
            "Unique name, without spaces. Required in a JetStream cluster.",
        ),
        field: field!(server_name, |reader, entry| reader.name(entry, "server")),
        reload: Reload::Fixed("ServerName", |options| show::text(&options.server_name)),
    },
    Row {
        section: Section::Monitoring,
        names: &["http"],
        kind: "address",
        default: "",
        meaning: Meaning::Supported("Host and port of the HTTP monitoring endpoint."),
        field: field!(monitoring.host).read_by(read_http),
        reload: Reload::Fixed("HTTPHost", |options| show::text(&options.monitoring.host)),
    },
    Row {
        section: Section::Monitoring,
        names: &["http_port", "monitor_port"],
        kind: "port",
        default: "",
        meaning: Meaning::Supported("Port of the HTTP monitoring endpoint."),
        field: field!(monitoring.http_port, Reader::port),
        reload: Reload::Fixed("HTTPPort", |options| {
            show::port(options.monitoring.http_port)
        }),
    },
    Row {
        section: Section::Monitoring,
        names: &["https"],
        kind: "address",
        default: "",
        meaning: Meaning::Supported(
            "Host and port of the HTTPS monitoring endpoint, which uses the certificate of `tls`.",
        ),
        field: Field::NONE.read_by(read_https),
        reload: Reload::Indirect,
    },
    Row {
        section: Section::Monitoring,
        names: &["https_port"],
        kind: "port",
        default: "",
        meaning: Meaning::Supported("Port of the HTTPS monitoring endpoint."),
        field: field!(monitoring.https_port, Reader::port),
        reload: Reload::Fixed("HTTPSPort", |options| {
            show::port(options.monitoring.https_port)
        }),
    },
    Row {
        section: Section::Monitoring,
        names: &["http_base_path"],
        kind: "string",
        default: "",
        meaning: Meaning::Supported("Prefix of all monitoring paths."),
        field: field!(monitoring.base_path, Reader::string),
        reload: Reload::Fixed("HTTPBasePath", |options| {
            options.monitoring.base_path.clone()
        }),
    },
    Row {
        section: Section::Monitoring,
        names: &["prof_port"],
        kind: "port",
        default: "",
        meaning: Meaning::Supported("Port of the profiling endpoint."),
        field: field!(profile_port, Reader::port),
        reload: Reload::Fixed("ProfPort", |options| show::port(options.profile_port)),
    },
];

fn read_listen(reader: &mut Reader<'_>, entry: &Entry, options: &mut Options) {
    if let Some(listen) = reader.listen(entry) {
        set(&mut options.host, listen.host);
        options.port = listen.port.unwrap_or(Port::Fixed(DEFAULT_PORT));
    }
}

fn read_http(reader: &mut Reader<'_>, entry: &Entry, options: &mut Options) {
    let monitoring = &mut options.monitoring;
    reader.address(entry, &mut monitoring.host, &mut monitoring.http_port);
}

fn read_https(reader: &mut Reader<'_>, entry: &Entry, options: &mut Options) {
    let monitoring = &mut options.monitoring;
    reader.address(entry, &mut monitoring.host, &mut monitoring.https_port);
}
