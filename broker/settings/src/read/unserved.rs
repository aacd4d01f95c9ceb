//! Blocks that this server does not serve. They are checked as far as spelling and kinds go, so
//! that a file is judged as a whole, and then remembered so that the server can refuse to start.

use super::Reader;
use super::tls::Side;
use crate::options::{Options, Unserved};
use crate::value::{Entry, Map};

/// What may stand behind a key.
#[derive(Clone, Copy)]
enum Shape {
    Text,
    Flag,
    Integer,
    Duration,
    Seconds,
    Listen,
    Port,
    Tls(Side),
    Block(&'static [Key]),
}

type Key = (&'static [&'static str], Shape);

use Shape::*;

const SIMPLE_AUTHORIZATION: &[Key] = &[
    (&["user", "username"], Text),
    (&["pass", "password"], Text),
    (&["token"], Text),
    (&["timeout"], Seconds),
];

const MQTT: &[Key] = &[
    (&["listen"], Listen),
    (&["port"], Port),
    (&["host", "net"], Text),
    (&["tls"], Tls(Side::Clients)),
    (
        &["authorization", "authentication"],
        Block(SIMPLE_AUTHORIZATION),
    ),
    (&["no_auth_user"], Text),
    (&["ack_wait", "ackwait"], Duration),
    (&["js_api_timeout", "api_timeout"], Duration),
    (&["max_ack_pending", "max_pending", "max_inflight"], Integer),
    (&["js_domain"], Text),
    (&["stream_replicas"], Integer),
    (&["consumer_replicas"], Integer),
    (&["consumer_memory_storage"], Flag),
    (
        &["consumer_inactive_threshold", "consumer_auto_cleanup"],
        Duration,
    ),
    (&["reject_qos2_publish"], Flag),
    (&["downgrade_qos2_subscribe"], Flag),
];

const TPM: &[Key] = &[
    (&["keys_file"], Text),
    (&["encryption_password"], Text),
    (&["srk_password"], Text),
    (&["pcr"], Integer),
    (&["cipher"], Text),
];

/// Reads one of the blocks of the top level; false if the key names none.
pub fn read(reader: &mut Reader<'_>, key: &str, entry: &Entry, options: &mut Options) -> bool {
    if key != "mqtt" {
        return false;
    }
    reader.check(entry, Block(MQTT));
    remember(&entry.key, entry, options);
    true
}

pub fn read_tpm(reader: &mut Reader<'_>, entry: &Entry, options: &mut Options) {
    reader.check(entry, Block(TPM));
    remember("jetstream.tpm", entry, options);
}

fn remember(block: &str, entry: &Entry, options: &mut Options) {
    let position = entry.position.clone();
    options.unserved.push(Unserved {
        block: block.to_owned(),
        position,
    });
}

impl Reader<'_> {
    fn check_map(&mut self, map: &Map, keys: &'static [Key]) {
        for entry in &map.entries {
            let name = entry.key.to_ascii_lowercase();
            match keys
                .iter()
                .find(|(names, _)| names.contains(&name.as_str()))
            {
                Some((_, shape)) => self.check(entry, *shape),
                None => self.unknown(entry),
            }
        }
    }

    fn check(&mut self, entry: &Entry, shape: Shape) {
        // Only problems are of interest here, and they are collected where the value is read.
        match shape {
            Text => drop(self.string(entry)),
            Flag => drop(self.boolean(entry)),
            Integer => drop(self.integer(entry)),
            Duration => drop(self.duration(entry)),
            Seconds => drop(self.seconds(entry)),
            Listen => drop(self.listen(entry)),
            Port => drop(self.port(entry)),
            Tls(side) => drop(self.tls(entry, side)),
            Block(keys) => {
                if let Some(map) = self.map(entry) {
                    self.check_map(map, keys);
                }
            }
        }
    }
}
