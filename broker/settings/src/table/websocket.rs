//! `websocket`.

use super::logins::Logins;
use super::{Changes, Field, Meaning, Part, Reload, Row, Section, read_block, show};
use crate::options::Options;
use crate::read::Reader;
use crate::value::Entry;

const CHANGED: Reload = Reload::Named(Part::WebSocket, "websocket");

pub const ROWS: &[Row] = &[
    Row {
        section: Section::Server,
        names: &["websocket", "ws"],
        kind: "{WebSocket}",
        default: "",
        meaning: Meaning::Supported("Listener for WebSocket clients."),
        field: Field::NONE.read_by(|reader, entry, options| {
            read_block(reader, entry, Section::WebSocket, options)
        }),
        reload: Reload::Compared(compare_logins),
    },
    Row {
        section: Section::WebSocket,
        names: &["listen"],
        kind: "address",
        default: "",
        meaning: Meaning::Supported("Host and port, in place of `host` and `port`."),
        field: Field::NONE.read_by(read_listen),
        reload: Reload::Indirect,
    },
    Row {
        section: Section::WebSocket,
        names: &["host", "net"],
        kind: "string",
        default: "`0.0.0.0`",
        meaning: Meaning::Supported("Address on which WebSocket clients connect."),
        field: field!(websocket.host, Reader::text),
        reload: Reload::Fixed("websocket host", |options| {
            show::text(&options.websocket.host)
        }),
    },
    Row {
        section: Section::WebSocket,
        names: &["port"],
        kind: "port",
        default: "",
        meaning: Meaning::Supported(
            "Port on which WebSocket clients connect. Without one there is no listener.",
        ),
        field: field!(websocket.port, Reader::port),
        reload: Reload::Fixed("websocket port", |options| {
            show::port(options.websocket.port)
        }),
    },
    Row {
        section: Section::WebSocket,
        names: &["advertise"],
        kind: "string",
        default: "",
        meaning: Meaning::Supported(
            "`HOST` or `HOST:PORT` that clients are told in place of the listening address.",
        ),
        field: field!(websocket.advertise, Reader::text),
        reload: CHANGED,
    },
    Row {
        section: Section::WebSocket,
        names: &["tls"],
        kind: "{TLS}",
        default: "",
        meaning: Meaning::Supported("Required unless `no_tls` is set."),
        field: field!(websocket.tls, Reader::client_tls),
        reload: CHANGED,
    },
    Row {
        section: Section::WebSocket,
        names: &["no_tls"],
        kind: "boolean",
        default: "`false`",
        meaning: Meaning::Supported("Serve plaintext if `tls` is absent."),
        field: field!(websocket.no_tls, Reader::boolean),
        reload: CHANGED,
    },
    Row {
        section: Section::WebSocket,
        names: &["handshake_timeout"],
        kind: "seconds",
        default: "`10`",
        meaning: Meaning::Supported("Time for the TLS handshake and the HTTP upgrade."),
        field: field!(websocket.handshake_timeout, Reader::seconds),
        reload: CHANGED,
    },
    Row {
        section: Section::WebSocket,
        names: &["compression", "compress"],
        kind: "boolean",
        default: "`false`",
        meaning: Meaning::Supported("Offer per-message deflate."),
        field: field!(websocket.compression, Reader::boolean),
        reload: CHANGED,
    },
    Row {
        section: Section::WebSocket,
        names: &["headers"],
        kind: "map of strings",
        default: "",
        meaning: Meaning::Supported("HTTP headers added to the upgrade response."),
        field: field!(websocket.headers, Reader::string_map),
        reload: CHANGED,
    },
    Row {
        section: Section::WebSocket,
        names: &["ping_interval"],
        kind: "duration",
        default: "as for clients",
        meaning: Meaning::Supported("Interval between pings."),
        field: field!(websocket.ping_interval, Reader::duration),
        reload: CHANGED,
    },
    Row {
        section: Section::WebSocket,
        names: &["same_origin"],
        kind: "boolean",
        default: "`false`",
        meaning: Meaning::Supported("Require that the `Origin` header matches the request's host."),
        field: field!(websocket.same_origin, Reader::boolean),
        reload: CHANGED,
    },
    Row {
        section: Section::WebSocket,
        names: &[
            "allowed_origins",
            "allowed_origin",
            "allow_origins",
            "allow_origin",
            "origins",
            "origin",
        ],
        kind: "strings",
        default: "all",
        meaning: Meaning::Supported("Accepted values of the `Origin` header."),
        field: field!(websocket.allowed_origins, Reader::strings),
        reload: CHANGED,
    },
    Row {
        section: Section::WebSocket,
        names: &["authorization", "authentication"],
        kind: "{Listener authorization}",
        default: "",
        meaning: Meaning::Supported("Credentials in place of the top-level ones."),
        field: field!(websocket.authorization).read_by(|reader, entry, options| {
            reader.listener_authorization(entry, &mut options.websocket.authorization)
        }),
        reload: CHANGED,
    },
    Row {
        section: Section::WebSocket,
        names: &["no_auth_user"],
        kind: "string",
        default: "",
        meaning: Meaning::Supported("User for WebSocket clients that present no credentials."),
        field: field!(websocket.no_auth_user, Reader::text),
        reload: CHANGED,
    },
    Row {
        section: Section::WebSocket,
        names: &["jwt_cookie"],
        kind: "string",
        default: "",
        meaning: Meaning::Supported("Cookie that holds the user JWT. Operator mode only."),
        field: field!(websocket.jwt_cookie, Reader::text),
        reload: CHANGED,
    },
    Row {
        section: Section::WebSocket,
        names: &["user_cookie"],
        kind: "string",
        default: "",
        meaning: Meaning::Supported("Cookie that holds the user name."),
        field: field!(websocket.user_cookie, Reader::text),
        reload: CHANGED,
    },
    Row {
        section: Section::WebSocket,
        names: &["pass_cookie"],
        kind: "string",
        default: "",
        meaning: Meaning::Supported("Cookie that holds the password."),
        field: field!(websocket.pass_cookie, Reader::text),
        reload: CHANGED,
    },
    Row {
        section: Section::WebSocket,
        names: &["token_cookie"],
        kind: "string",
        default: "",
        meaning: Meaning::Supported("Cookie that holds the token."),
        field: field!(websocket.token_cookie, Reader::text),
        reload: CHANGED,
    },
];

fn read_listen(reader: &mut Reader<'_>, entry: &Entry, options: &mut Options) {
    reader.address(
        entry,
        &mut options.websocket.host,
        &mut options.websocket.port,
    );
}

fn compare_logins(old: &Options, new: &Options, changes: &mut Changes) {
    let logins = |options: &Options| {
        let own = &options.websocket;
        Logins::of(&own.authorization, &own.no_auth_user, &own.tls)
    };
    if logins(old) != logins(new) {
        changes.add(Part::Accounts, "websocket authorization");
    }
}
