//! `gateway`.

use std::time::Duration;

use super::{Field, Meaning, Part, Reload, Row, Section, read_block, show};
use crate::options::Options;
use crate::read::Reader;
use crate::value::Entry;

/// Gateways are pinged at least this often, whatever the file says.
const PING_INTERVAL_MAX: Duration = Duration::from_secs(15);
const CHANGED: Reload = Reload::Named(Part::Gateway, "gateway");

pub const ROWS: &[Row] = &[
    Row {
        section: Section::Server,
        names: &["gateway"],
        kind: "{Gateway}",
        default: "",
        meaning: Meaning::Supported("Gateways to the other clusters of a super-cluster."),
        field: Field::NONE.read_by(read_gateway),
        reload: Reload::Indirect,
    },
    Row {
        section: Section::Gateway,
        names: &["name"],
        kind: "string",
        default: "",
        meaning: Meaning::Supported(
            "Name of this cluster. Required; must equal `name` in `cluster` if that is set.",
        ),
        field: field!(gateway.name, |reader, entry| reader
            .cluster_name(entry, "gateway")),
        reload: Reload::Fixed("gateway name", |options| show::text(&options.gateway.name)),
    },
    Row {
        section: Section::Gateway,
        names: &["listen"],
        kind: "address",
        default: "",
        meaning: Meaning::Supported("Host and port for gateways, in place of `host` and `port`."),
        field: Field::NONE.read_by(read_listen),
        reload: Reload::Indirect,
    },
    Row {
        section: Section::Gateway,
        names: &["host", "net"],
        kind: "string",
        default: "`0.0.0.0`",
        meaning: Meaning::Supported("Address on which gateways connect."),
        field: field!(gateway.host, Reader::text),
        reload: Reload::Fixed("gateway host", |options| show::text(&options.gateway.host)),
    },
    Row {
        section: Section::Gateway,
        names: &["port"],
        kind: "port",
        default: "",
        meaning: Meaning::Supported("Port on which gateways connect. Required."),
        field: field!(gateway.port, Reader::port),
        reload: Reload::Fixed("gateway port", |options| show::port(options.gateway.port)),
    },
    Row {
        section: Section::Gateway,
        names: &["advertise"],
        kind: "string",
        default: "",
        meaning: Meaning::Supported(
            "`HOST` or `HOST:PORT` that other clusters are told in place of the listening address.",
        ),
        field: field!(gateway.advertise, Reader::text),
        reload: CHANGED,
    },
    Row {
        section: Section::Gateway,
        names: &["authorization"],
        kind: "{Gateway authorization}",
        default: "",
        meaning: Meaning::Supported(
            "Credentials that peers must present, and that are sent to URLs without their own.",
        ),
        field: Field::NONE.read_by(|reader, entry, options| {
            read_block(reader, entry, Section::GatewayAuthorization, options)
        }),
        reload: Reload::Indirect,
    },
    Row {
        section: Section::GatewayAuthorization,
        names: &["user", "username"],
        kind: "string",
        default: "",
        meaning: Meaning::Supported("User name."),
        field: field!(gateway.user, Reader::text),
        reload: CHANGED,
    },
    Row {
        section: Section::GatewayAuthorization,
        names: &["password", "pass"],
        kind: "string",
        default: "",
        meaning: Meaning::Supported("Password, plain or as a bcrypt hash."),
        field: field!(gateway.password, Reader::text),
        reload: CHANGED,
    },
    Row {
        section: Section::GatewayAuthorization,
        names: &["timeout"],
        kind: "seconds",
        default: "`2`, or the TLS timeout plus 1",
        meaning: Meaning::Supported("Time to authenticate."),
        field: field!(gateway.auth_timeout, Reader::authentication_timeout),
        reload: CHANGED,
    },
    Row {
        section: Section::GatewayAuthorization,
        names: &["permissions", "default_permissions", "default_permission"],
        kind: "{Permissions}",
        default: "",
        meaning: Meaning::Ignored("Permissions do not apply to gateways."),
        field: field!(gateway.has_permissions, |reader, entry| reader
            .permissions(entry)
            .map(|_| true)),
        reload: CHANGED,
    },
    Row {
        section: Section::GatewayAuthorization,
        names: &["proxy_required"],
        kind: "boolean",
        default: "",
        meaning: Meaning::Ignored("Proxies do not apply to gateways."),
        field: Field::NONE.read_by(read_client_key),
        reload: Reload::Indirect,
    },
    Row {
        section: Section::GatewayAuthorization,
        names: &["users"],
        kind: "list",
        default: "",
        meaning: Meaning::Unsupported("Gateways have one user."),
        field: Field::NONE.read_by(read_client_key),
        reload: Reload::Indirect,
    },
    Row {
        section: Section::GatewayAuthorization,
        names: &["token"],
        kind: "string",
        default: "",
        meaning: Meaning::Unsupported("Gateways have no tokens."),
        field: Field::NONE.read_by(read_client_key),
        reload: Reload::Indirect,
    },
    Row {
        section: Section::GatewayAuthorization,
        names: &["auth_callout", "auth_hook"],
        kind: "block",
        default: "",
        meaning: Meaning::Unsupported("Gateways have no callouts."),
        field: Field::NONE.read_by(read_client_key),
        reload: Reload::Indirect,
    },
    Row {
        section: Section::Gateway,
        names: &["tls"],
        kind: "{TLS}",
        default: "",
        meaning: Meaning::Supported("Mutual TLS for gateways."),
        field: field!(gateway.tls, Reader::server_tls),
        reload: CHANGED,
    },
    Row {
        section: Section::Gateway,
        names: &["gateways"],
        kind: "list of {Remote gateway}",
        default: "",
        meaning: Meaning::Supported("Clusters to connect to. This cluster's own entry is ignored."),
        field: field!(gateway.remotes, Reader::gateway_remotes),
        reload: CHANGED,
    },
    Row {
        section: Section::Gateway,
        names: &["reject_unknown_cluster", "reject_unknown"],
        kind: "boolean",
        default: "`false`",
        meaning: Meaning::Supported("Refuse clusters that are not in `gateways`."),
        field: field!(gateway.reject_unknown, Reader::boolean),
        reload: CHANGED,
    },
    Row {
        section: Section::Gateway,
        names: &["connect_retries"],
        kind: "integer",
        default: "`0`",
        meaning: Meaning::Supported("Further attempts to reach a discovered cluster."),
        field: field!(gateway.connect_retries, Reader::gateway_retries),
        reload: CHANGED,
    },
    Row {
        section: Section::Gateway,
        names: &["connect_backoff"],
        kind: "boolean",
        default: "`false`",
        meaning: Meaning::Supported("Double the pause between attempts, up to 30 s."),
        field: field!(gateway.connect_backoff, Reader::boolean),
        reload: CHANGED,
    },
    Row {
        section: Section::Gateway,
        names: &["ping_interval"],
        kind: "duration",
        default: "as for clients, at most 15 s",
        meaning: Meaning::Supported(
            "Time between pings. Without this and `ping_max` gateways are pinged every 2 s.",
        ),
        field: field!(gateway.timeouts.ping_interval, Reader::nonzero_duration),
        reload: CHANGED,
    },
    Row {
        section: Section::Gateway,
        names: &["ping_max"],
        kind: "integer",
        default: "as for clients",
        meaning: Meaning::Supported("Unanswered pings before a link is closed."),
        field: field!(gateway.timeouts.max_pings_out, Reader::nonzero::<u32>),
        reload: CHANGED,
    },
    Row {
        section: Section::Gateway,
        names: &["write_deadline"],
        kind: "duration",
        default: "as for clients",
        meaning: Meaning::Supported("Time that a write may block."),
        field: field!(gateway.timeouts.write_deadline, Reader::nonzero_duration),
        reload: CHANGED,
    },
    Row {
        section: Section::Gateway,
        names: &["write_timeout"],
        kind: "string",
        default: "`default`",
        meaning: Meaning::Supported(
            "Action at the write deadline: `close` or `retry`. `default` retries.",
        ),
        field: field!(gateway.timeouts.write_timeout, Reader::write_timeout),
        reload: CHANGED,
    },
];

fn read_gateway(reader: &mut Reader<'_>, entry: &Entry, options: &mut Options) {
    read_block(reader, entry, Section::Gateway, options);
    let timeouts = &mut options.gateway.timeouts;
    if timeouts.ping_interval > Some(PING_INTERVAL_MAX) {
        let reason = "Gateway 'ping_interval' will reset to 15s which is the max for gateways";
        reader.warning(&entry.position, reason);
        timeouts.ping_interval = Some(PING_INTERVAL_MAX);
    }
}

fn read_listen(reader: &mut Reader<'_>, entry: &Entry, options: &mut Options) {
    reader.address(entry, &mut options.gateway.host, &mut options.gateway.port);
}

fn read_client_key(reader: &mut Reader<'_>, entry: &Entry, _: &mut Options) {
    reader.client_authorization_key(entry, "Gateway");
}
