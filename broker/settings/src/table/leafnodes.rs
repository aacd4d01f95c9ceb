//! `leafnodes`.

use super::tls::maps_users;
use super::{Changes, Field, Meaning, Part, Reload, Row, Section, read_block, show};
use crate::options::{LeafRemote, Options};
use crate::read::{Linked, Reader};
use crate::value::Entry;

const CHANGED: Reload = Reload::Named(Part::Leafnodes, "LeafNode");

pub const ROWS: &[Row] = &[
    Row {
        section: Section::Server,
        names: &["leafnodes", "leaf"],
        kind: "{Leafnodes}",
        default: "",
        meaning: Meaning::Supported("Listener for leafnodes, and hubs to connect to."),
        field: Field::NONE.read_by(|reader, entry, options| {
            read_block(reader, entry, Section::Leafnodes, options)
        }),
        reload: Reload::Compared(compare_mapping),
    },
    Row {
        section: Section::Leafnodes,
        names: &["listen"],
        kind: "address",
        default: "",
        meaning: Meaning::Supported("Host and port for leafnodes, in place of `host` and `port`."),
        field: Field::NONE.read_by(read_listen),
        reload: Reload::Indirect,
    },
    Row {
        section: Section::Leafnodes,
        names: &["host", "net"],
        kind: "string",
        default: "`0.0.0.0`",
        meaning: Meaning::Supported("Address on which leafnodes connect."),
        field: field!(leafnodes.host, Reader::text),
        reload: Reload::Fixed("leafnode host", |options| {
            show::text(&options.leafnodes.host)
        }),
    },
    Row {
        section: Section::Leafnodes,
        names: &["port"],
        kind: "port",
        default: "",
        meaning: Meaning::Supported(
            "Port on which leafnodes connect. Also required for leafnodes over WebSocket.",
        ),
        field: field!(leafnodes.port, Reader::port),
        reload: Reload::Fixed("leafnode port", |options| {
            show::port(options.leafnodes.port)
        }),
    },
    Row {
        section: Section::Leafnodes,
        names: &["authorization"],
        kind: "{Leafnode authorization}",
        default: "",
        meaning: Meaning::Supported(
            "Credentials for leafnodes. Without any, leafnodes log in as clients do.",
        ),
        field: field!(leafnodes.authorization, Reader::leaf_authorization),
        reload: Reload::Named(Part::Accounts, "LeafNode authorization"),
    },
    Row {
        section: Section::Leafnodes,
        names: &["require_connection_type"],
        kind: "boolean",
        default: "`false`",
        meaning: Meaning::Supported(
            "Admit a client user as a leafnode only if its `allowed_connection_types` list `LEAFNODE` or `LEAFNODE_WS`. Weir only.",
        ),
        field: field!(leafnodes.require_connection_type, Reader::boolean),
        reload: Reload::Named(Part::Accounts, "LeafNode authorization"),
    },
    Row {
        section: Section::Leafnodes,
        names: &["remotes"],
        kind: "list of {Leafnode remote}",
        default: "",
        meaning: Meaning::Supported("Hubs to connect to."),
        field: field!(leafnodes.remotes, Reader::leaf_remotes),
        reload: Reload::Compared(compare_remotes),
    },
    Row {
        section: Section::Leafnodes,
        names: &["advertise", "leafnode_advertise"],
        kind: "string",
        default: "",
        meaning: Meaning::Supported(
            "`HOST` or `HOST:PORT` that leafnodes are told in place of the listening address.",
        ),
        field: field!(leafnodes.advertise, Reader::text),
        reload: CHANGED,
    },
    Row {
        section: Section::Leafnodes,
        names: &["no_advertise"],
        kind: "boolean",
        default: "`false`",
        meaning: Meaning::Supported(
            "Do not tell leafnodes about the other servers of the cluster.",
        ),
        field: field!(leafnodes.no_advertise, Reader::boolean),
        reload: CHANGED,
    },
    Row {
        section: Section::Leafnodes,
        names: &["tls"],
        kind: "{TLS}",
        default: "",
        meaning: Meaning::Supported("TLS for incoming leafnodes."),
        field: field!(leafnodes.tls, Reader::client_tls),
        reload: CHANGED,
    },
    Row {
        section: Section::Leafnodes,
        names: &["min_version", "minimum_version"],
        kind: "string",
        default: "",
        meaning: Meaning::Supported(r#"Refuse leafnodes older than this, at least `"2.8.0"`."#),
        field: field!(leafnodes.min_version, Reader::leaf_min_version),
        reload: CHANGED,
    },
    Row {
        section: Section::Leafnodes,
        names: &["compression"],
        kind: "boolean, mode or {Compression}",
        default: "`s2_auto`",
        meaning: Meaning::Supported("Compression of incoming links. `true` is `s2_auto`."),
        field: field!(leafnodes.compression, |reader, entry| reader
            .compression(entry, Linked::Leafnodes)),
        reload: CHANGED,
    },
    Row {
        section: Section::Leafnodes,
        names: &["isolate_leafnode_interest", "isolate"],
        kind: "boolean",
        default: "`false`",
        meaning: Meaning::Supported("Do not propagate interest from one leafnode to another."),
        field: field!(leafnodes.isolate, Reader::boolean),
        reload: CHANGED,
    },
    Row {
        section: Section::Leafnodes,
        names: &["reconnect", "reconnect_delay", "reconnect_interval"],
        kind: "duration",
        default: r#"`"1s"`"#,
        meaning: Meaning::Supported("Pause between attempts to reach a remote."),
        field: field!(leafnodes.reconnect, Reader::nonzero_duration),
        reload: CHANGED,
    },
    Row {
        section: Section::Leafnodes,
        names: &["dial_timeout"],
        kind: "duration",
        default: r#"`"1s"`"#,
        meaning: Meaning::Supported("Time to establish a TCP connection to a remote."),
        field: field!(leafnodes.dial_timeout, Reader::nonzero_duration),
        reload: CHANGED,
    },
    Row {
        section: Section::Leafnodes,
        names: &["ping_interval"],
        kind: "duration",
        default: "as for clients",
        meaning: Meaning::Supported(
            "Time between pings. Without this and `ping_max` leafnodes are pinged every 2 s.",
        ),
        field: field!(leafnodes.timeouts.ping_interval, Reader::nonzero_duration),
        reload: CHANGED,
    },
    Row {
        section: Section::Leafnodes,
        names: &["ping_max"],
        kind: "integer",
        default: "as for clients",
        meaning: Meaning::Supported("Unanswered pings before a link is closed."),
        field: field!(leafnodes.timeouts.max_pings_out, Reader::nonzero::<u32>),
        reload: CHANGED,
    },
    Row {
        section: Section::Leafnodes,
        names: &["write_deadline"],
        kind: "duration",
        default: "as for clients",
        meaning: Meaning::Supported("Time that a write may block."),
        field: field!(leafnodes.timeouts.write_deadline, Reader::nonzero_duration),
        reload: CHANGED,
    },
    Row {
        section: Section::Leafnodes,
        names: &["write_timeout"],
        kind: "string",
        default: "`default`",
        meaning: Meaning::Supported(
            "Action at the write deadline: `close` or `retry`. `default` retries.",
        ),
        field: field!(leafnodes.timeouts.write_timeout, Reader::write_timeout),
        reload: CHANGED,
    },
];

fn read_listen(reader: &mut Reader<'_>, entry: &Entry, options: &mut Options) {
    reader.address(
        entry,
        &mut options.leafnodes.host,
        &mut options.leafnodes.port,
    );
}

fn compare_mapping(old: &Options, new: &Options, changes: &mut Changes) {
    if maps_users(&old.leafnodes.tls) != maps_users(&new.leafnodes.tls) {
        changes.add(Part::Accounts, "LeafNode authorization");
    }
}

fn compare_remotes(old: &Options, new: &Options, changes: &mut Changes) {
    let old = &old.leafnodes.remotes;
    let new = &new.leafnodes.remotes;
    let mut add = |remote: &LeafRemote, what: &str| {
        let name = remote.name();
        changes.add(Part::Leafnodes, format!("LeafNode Remote {name} {what}"));
    };
    for before in old {
        if !new.iter().any(|after| after.is_same_link(before)) {
            add(before, "removed");
        }
    }
    for after in new {
        let what = match old.iter().find(|before| before.is_same_link(after)) {
            None => "added",
            Some(before) if before == after => continue,
            Some(before) if before.disabled == after.disabled => "changed",
            Some(_) if after.disabled => "disabled",
            Some(_) => "enabled",
        };
        add(after, what);
    }
}
