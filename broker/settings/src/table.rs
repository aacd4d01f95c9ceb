//! One row for each option. Reading a file, a reload and `docs/reference/config.md` follow from the rows.
//!
//! A new option takes a field in [`Options`] and a [`Row`] in a file of this folder. A structured
//! value, such as an account or a TLS block, is one row whose reader handles the keys inside it.

#[macro_use]
mod field;

mod accounts;
mod addresses;
mod archive;
mod authorization;
mod changes;
mod cluster;
mod gateway;
mod jetstream;
mod jetstream_limits;
mod jetstream_startup;
mod leafnodes;
mod limits;
mod logging;
mod logins;
mod mqtt;
mod server;
mod show;
mod startup;
mod tls;
mod websocket;

use crate::options::Options;
use crate::read::Reader;
use crate::value::{Entry, Map};

pub(crate) use changes::Changes;
pub use changes::{Change, Part};
use field::Field;

const TABLE: &[&[Row]] = &[
    addresses::ROWS,
    logging::ROWS,
    server::ROWS,
    limits::ROWS,
    authorization::ROWS,
    accounts::ROWS,
    startup::ROWS,
    tls::ROWS,
    websocket::ROWS,
    mqtt::ROWS,
    cluster::ROWS,
    leafnodes::ROWS,
    gateway::ROWS,
    jetstream::ROWS,
    jetstream_limits::ROWS,
    archive::ROWS,
    jetstream_startup::ROWS,
];

/// All rows, in the order in which a reload logs or refuses them and the reference lists them.
pub fn rows() -> impl Iterator<Item = &'static Row> {
    TABLE.iter().copied().flatten()
}

/// One option. Its texts are Markdown for the reference.
pub struct Row {
    pub section: Section,
    /// The preferred name, then its aliases, in lower case.
    pub names: &'static [&'static str],
    /// The type of the value. `{Title}` refers to another section of the reference.
    pub kind: &'static str,
    /// What applies without the option; empty if that is nothing.
    pub default: &'static str,
    pub meaning: Meaning,
    pub(crate) field: Field,
    pub(crate) reload: Reload,
}

/// What an option is for, and whether this server follows it.
#[derive(Debug, Clone, Copy)]
pub enum Meaning {
    Supported(&'static str),
    /// Accepted, and without effect.
    Ignored(&'static str),
    /// The server refuses to start.
    Unsupported(&'static str),
}

/// What a reload does with a changed option. Names and log lines are nats-server's.
#[derive(Clone, Copy)]
pub(crate) enum Reload {
    /// Applies it, and logs a line with the new value.
    Logged(Part, fn(&Options) -> String),
    /// Applies it, and logs this line once for all options that share it. For secrets and blocks.
    Named(Part, &'static str),
    /// Applies it, and logs what the function finds between the old options and the new.
    Compared(fn(&Options, &Options, &mut Changes)),
    /// Like `Compared`, but the function may refuse the change.
    Checked(fn(&Options, &Options, &mut Changes) -> Result<(), String>),
    /// Accepts it without a log line, because a running server does not use the value.
    Silent,
    /// Leaves it to other rows, such as those of a block's options.
    Indirect,
    /// Refuses it, with this name and both values.
    Fixed(&'static str, fn(&Options) -> String),
    /// Refuses it without a name or values.
    FixedUnnamed,
}

/// A block of the file, or a part of its top level.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Section {
    Server,
    ConnectionLimits,
    Monitoring,
    Security,
    Authorization,
    WebSocket,
    Mqtt,
    Cluster,
    Leafnodes,
    Gateway,
    GatewayAuthorization,
    JetStream,
    JetStreamLimits,
    BatchLimits,
    Archive,
}

impl Section {
    /// Its heading in the reference.
    pub fn title(self) -> &'static str {
        match self {
            Section::Server => "Server",
            Section::ConnectionLimits => "Connection limits",
            Section::Monitoring => "Monitoring and logging",
            Section::Security => "Security",
            Section::Authorization => "Authorization",
            Section::WebSocket => "WebSocket",
            Section::Mqtt => "MQTT",
            Section::Cluster => "Cluster",
            Section::Leafnodes => "Leafnodes",
            Section::Gateway => "Gateway",
            Section::GatewayAuthorization => "Gateway authorization",
            Section::JetStream => "JetStream",
            Section::JetStreamLimits => "JetStream limits",
            Section::BatchLimits => "Batch limits",
            Section::Archive => "Archive",
        }
    }

    fn is_top_level(self) -> bool {
        matches!(
            self,
            Section::Server | Section::ConnectionLimits | Section::Monitoring | Section::Security
        )
    }
}

pub(crate) fn read_top_level(reader: &mut Reader<'_>, map: &Map, options: &mut Options) {
    read_entries(reader, map, Section::is_top_level, options);
}

fn read_block(reader: &mut Reader<'_>, entry: &Entry, block: Section, options: &mut Options) {
    if let Some(map) = reader.map(entry) {
        read_entries(reader, map, |section| section == block, options);
    }
}

fn read_entries(
    reader: &mut Reader<'_>,
    map: &Map,
    is_here: impl Fn(Section) -> bool,
    options: &mut Options,
) {
    for entry in &map.entries {
        let key = entry.key.to_ascii_lowercase();
        match rows().find(|row| is_here(row.section) && row.names.contains(&key.as_str())) {
            Some(row) => (row.field.read)(reader, entry, options),
            None => reader.unknown(entry),
        }
    }
}

/// nats-server's error for an option that a reload cannot change.
pub(crate) fn refusal(name: &str, old: &str, new: &str) -> String {
    format!("config reload not supported for {name}: old={old}, new={new}")
}

#[cfg(test)]
mod tests;
