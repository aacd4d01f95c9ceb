//! Blocks that this server does not serve. They are checked as far as spelling and kinds go, so
//! that a file is judged as a whole, and then remembered so that the server can refuse to start.

use super::Reader;
use crate::options::{Options, Unserved};
use crate::value::Entry;

pub fn read_tpm(reader: &mut Reader<'_>, entry: &Entry, options: &mut Options) {
    for entry in reader.map(entry).iter().flat_map(|map| &map.entries) {
        // Only problems are of interest here, and they are collected where the value is read.
        match entry.key.to_ascii_lowercase().as_str() {
            "keys_file" | "encryption_password" | "srk_password" | "cipher" => {
                reader.string(entry);
            }
            "pcr" => {
                reader.integer(entry);
            }
            _ => reader.unknown(entry),
        }
    }
    options.unserved.push(Unserved {
        block: "jetstream.tpm".to_owned(),
        position: entry.position.clone(),
    });
}
