//! Values at the top of the file.

use std::collections::BTreeMap;

use super::accounts::GLOBAL_ACCOUNT;
use super::{Reader, mappings};
use crate::options::{DEFAULT_PORT, Mapping, Port};
use crate::unserved::ED25519;
use crate::value::Entry;

impl Reader<'_> {
    /// Zero is the default.
    pub fn client_port(&mut self, entry: &Entry) -> Option<Port> {
        Some(self.port(entry)?.unwrap_or(Port::Fixed(DEFAULT_PORT)))
    }

    pub fn global_mappings(&mut self, entry: &Entry) -> Option<Vec<Mapping>> {
        mappings::read(self, entry, GLOBAL_ACCOUNT)
    }

    /// Only Ed25519 signatures are verified, so a list without them would admit no client.
    pub fn algorithms(&mut self, entry: &Entry) -> Option<Vec<String>> {
        let names = self.strings(entry)?;
        let names: Vec<String> = names.iter().map(|name| name.to_lowercase()).collect();
        if !names.iter().any(|name| ED25519.contains(&name.as_str())) {
            let reason = "allowed_algorithms must include \"ed25519\" or \"ed25519-nkey\": no other is supported";
            self.problem(&entry.value.position, reason);
        }
        Some(names)
    }

    pub fn string_map(&mut self, entry: &Entry) -> Option<BTreeMap<String, String>> {
        let map = self.map(entry)?;
        let strings = map.entries.iter().filter(|entry| !entry.used_as_variable);
        Some(
            strings
                .filter_map(|e| Some((e.key.clone(), self.string(e)?)))
                .collect(),
        )
    }

    pub fn flag_map(&mut self, entry: &Entry) -> Option<BTreeMap<String, bool>> {
        let map = self.map(entry)?;
        Some(
            map.entries
                .iter()
                .filter_map(|e| Some((e.key.clone(), self.boolean(e)?)))
                .collect(),
        )
    }

    pub fn proxies(&mut self, entry: &Entry) -> Option<Vec<String>> {
        let mut keys = Vec::new();
        for entry in &self.map(entry)?.entries {
            if !entry.key.eq_ignore_ascii_case("trusted") {
                self.unknown(entry);
                continue;
            }
            for node in self.array(entry)? {
                let Some(map) = self.map_node("trusted", node) else {
                    continue;
                };
                for entry in &map.entries {
                    match entry.key.to_ascii_lowercase().as_str() {
                        "key" | "public_key" => keys.extend(self.public_key(entry)),
                        _ => self.unknown(entry),
                    }
                }
            }
        }
        Some(keys)
    }

    fn public_key(&mut self, entry: &Entry) -> Option<String> {
        let key = self.string(entry)?;
        if !crate::nkey::is_any_public(&key) {
            return self.invalid(entry, format!("invalid proxy key {key:?}"));
        }
        Some(key)
    }
}
