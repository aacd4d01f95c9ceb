//! `cluster`.

use super::{Field, Meaning, Part, Reload, Row, Section, read_block, show};
use crate::options::{Options, RoutePool};
use crate::read::{Linked, Reader, set};
use crate::value::Entry;

const CHANGED: Reload = Reload::Named(Part::Cluster, "cluster");

pub const ROWS: &[Row] = &[
    Row {
        section: Section::Server,
        names: &["cluster"],
        kind: "{Cluster}",
        default: "",
        meaning: Meaning::Supported("Routes to the other servers of a cluster."),
        field: Field::NONE.read_by(read_cluster),
        reload: Reload::Indirect,
    },
    Row {
        section: Section::Cluster,
        names: &["listen"],
        kind: "address",
        default: "",
        meaning: Meaning::Supported("Host and port for routes, in place of `host` and `port`."),
        field: Field::NONE.read_by(read_listen),
        reload: Reload::Indirect,
    },
    Row {
        section: Section::Cluster,
        names: &["host", "net"],
        kind: "string",
        default: "`0.0.0.0`",
        meaning: Meaning::Supported("Address on which routes are accepted."),
        field: field!(cluster.host, Reader::text),
        reload: Reload::Fixed("cluster host", show_host),
    },
    Row {
        section: Section::Cluster,
        names: &["port"],
        kind: "port",
        default: "",
        meaning: Meaning::Supported(
            "Port on which routes are accepted. Without one the server is standalone.",
        ),
        field: field!(cluster.port, Reader::port),
        reload: Reload::Fixed("cluster port", |options| show::port(options.cluster.port)),
    },
    Row {
        section: Section::Cluster,
        names: &["routes"],
        kind: "list of strings",
        default: "",
        meaning: Meaning::Supported("URLs of other servers, such as `nats://host:6222`."),
        field: field!(cluster.routes, |reader, entry| reader.urls(entry, "route")),
        reload: Reload::Named(Part::Routes, "cluster routes"),
    },
    Row {
        section: Section::Cluster,
        names: &["name"],
        kind: "string",
        default: "",
        meaning: Meaning::Supported("Cluster name, without spaces. Required with JetStream."),
        field: field!(cluster.name, |reader, entry| reader
            .cluster_name(entry, "cluster")),
        reload: CHANGED,
    },
    Row {
        section: Section::Cluster,
        names: &["advertise", "cluster_advertise"],
        kind: "string",
        default: "",
        meaning: Meaning::Supported(
            "`HOST` or `HOST:PORT` that other servers are told in place of the listening address.",
        ),
        field: field!(cluster.advertise, Reader::text),
        reload: CHANGED,
    },
    Row {
        section: Section::Cluster,
        names: &["no_advertise"],
        kind: "boolean",
        default: "`false`",
        meaning: Meaning::Supported("Do not tell clients the addresses of servers."),
        field: field!(cluster.no_advertise, Reader::boolean),
        reload: CHANGED,
    },
    Row {
        section: Section::Cluster,
        names: &["authorization"],
        kind: "{Cluster authorization}",
        default: "",
        meaning: Meaning::Supported("Credentials that routes must present."),
        field: field!(cluster.authorization).read_by(read_authorization),
        reload: CHANGED,
    },
    Row {
        section: Section::Cluster,
        names: &["permissions"],
        kind: "{Permissions}",
        default: "",
        meaning: Meaning::Supported(
            "Subjects that routes `import` and `export`. `allow_responses` is not allowed.",
        ),
        field: field!(cluster.authorization.permissions, Reader::route_permissions),
        reload: CHANGED,
    },
    Row {
        section: Section::Cluster,
        names: &["tls"],
        kind: "{TLS}",
        default: "",
        meaning: Meaning::Supported("TLS for routes."),
        field: field!(cluster.tls, Reader::server_tls),
        reload: CHANGED,
    },
    Row {
        section: Section::Cluster,
        names: &["connect_retries"],
        kind: "integer",
        default: "`19`",
        meaning: Meaning::Supported(
            "Retries for a server that was discovered rather than configured.",
        ),
        field: field!(cluster.connect_retries, Reader::number::<u32>),
        reload: CHANGED,
    },
    Row {
        section: Section::Cluster,
        names: &["connect_backoff"],
        kind: "boolean",
        default: "`false`",
        meaning: Meaning::Supported("Back off up to 30 s between attempts instead of 1 s."),
        field: field!(cluster.connect_backoff, Reader::boolean),
        reload: CHANGED,
    },
    Row {
        section: Section::Cluster,
        names: &["pool_size"],
        kind: "integer",
        default: "`3`",
        meaning: Meaning::Supported("Route connections to each server. Negative disables pooling."),
        field: field!(cluster.pool, Reader::pool),
        reload: CHANGED,
    },
    Row {
        section: Section::Cluster,
        names: &["accounts"],
        kind: "strings",
        default: "",
        meaning: Meaning::Supported("Accounts that get a dedicated route connection."),
        field: field!(cluster.accounts, Reader::strings),
        reload: CHANGED,
    },
    Row {
        section: Section::Cluster,
        names: &["compression"],
        kind: "boolean, string or {Compression}",
        default: "`accept`",
        meaning: Meaning::Supported(
            "Compression of routes. A string is a `mode`; `true` is `s2_fast`.",
        ),
        field: field!(cluster.compression, |reader, entry| reader
            .compression(entry, Linked::Routes)),
        reload: CHANGED,
    },
    Row {
        section: Section::Cluster,
        names: &["ping_interval"],
        kind: "duration",
        default: r#"`"30s"`"#,
        meaning: Meaning::Supported(
            "Interval between pings on a route. Capped at 30 s. Without this and `ping_max` routes are pinged every 2 s.",
        ),
        field: field!(cluster.timeouts.ping_interval, Reader::route_ping_interval),
        reload: CHANGED,
    },
    Row {
        section: Section::Cluster,
        names: &["ping_max"],
        kind: "integer",
        default: "as for clients",
        meaning: Meaning::Supported("Unanswered pings before a route is closed."),
        field: field!(cluster.timeouts.max_pings_out, Reader::nonzero::<u32>),
        reload: CHANGED,
    },
    Row {
        section: Section::Cluster,
        names: &["write_deadline"],
        kind: "duration",
        default: "as for clients",
        meaning: Meaning::Supported("How long a write to a route may block."),
        field: field!(cluster.timeouts.write_deadline, Reader::nonzero_duration),
        reload: CHANGED,
    },
    Row {
        section: Section::Cluster,
        names: &["write_timeout"],
        kind: "string",
        default: "`default`",
        meaning: Meaning::Supported(
            "Action at the write deadline: `close` or `retry`. `default` retries.",
        ),
        field: field!(cluster.timeouts.write_timeout, Reader::write_timeout),
        reload: CHANGED,
    },
];

fn read_cluster(reader: &mut Reader<'_>, entry: &Entry, options: &mut Options) {
    read_block(reader, entry, Section::Cluster, options);
    if !options.cluster.accounts.is_empty() && options.cluster.pool == RoutePool::Disabled {
        let reason = "pool_size cannot be negative if pinned accounts are specified";
        reader.problem(&entry.position, reason);
    }
}

fn read_listen(reader: &mut Reader<'_>, entry: &Entry, options: &mut Options) {
    reader.address(entry, &mut options.cluster.host, &mut options.cluster.port);
}

/// Permissions of the `cluster` block win over those of its authorization, in either order.
fn read_authorization(reader: &mut Reader<'_>, entry: &Entry, options: &mut Options) {
    let authorization = &mut options.cluster.authorization;
    let permissions = authorization.permissions.take();
    set(authorization, reader.cluster_authorization(entry));
    set(&mut authorization.permissions, permissions);
}

fn show_host(options: &Options) -> String {
    match (&options.cluster.host, options.cluster.port) {
        (None, Some(_)) => "0.0.0.0".to_owned(),
        (host, _) => show::text(host),
    }
}
