//! API levels: the one that this server supports, the one that a stream or consumer needs, and the metadata that records
//! them.

use std::collections::BTreeMap;

/// The JetStream API level this server implements.
pub const API_LEVEL: u32 = 5;
/// The nats-server version whose API this server implements.
pub const VERSION: &str = "2.15.3";

/// The prefixes of the metadata keys with which a mirror or source identifies itself on its consumer.
const READERS: [&str; 2] = ["_nats.mirror.", "_nats.src."];
/// The level that a stream or consumer needs; stored with it.
pub const REQUIRED: &str = "_nats.req.level";
/// The responding server's version and API level. These keys appear only in responses.
const SERVER_VERSION: &str = "_nats.ver";
pub const SERVER_LEVEL: &str = "_nats.level";
/// Marks the consumer of a mirror or source of this JetStream system. It is never shown, and no client or backup sets it.
pub const LOCAL_READER: &str = "_nats.weir.local";
/// The confined user who created a consumer. It is never shown, and a client's own value is discarded.
pub const OWNER: &str = "_nats.weir.owner";

/// Sets the required API level, and removes the server's version and level if the client sent them back.
pub fn stamp(metadata: &mut BTreeMap<String, String>, needed: u32) {
    forget_server(metadata);
    metadata.insert(REQUIRED.to_owned(), needed.to_string());
}

/// Whether the metadata has a required level. nats-server before 2.11 does not write one.
pub fn is_stamped(metadata: &BTreeMap<String, String>) -> bool {
    metadata.contains_key(REQUIRED)
}

/// Removes the required level if it is 0, which means the same as none.
pub fn forget_base_level(metadata: &mut BTreeMap<String, String>) {
    metadata.retain(|key, level| key != REQUIRED || level != "0");
}

/// Adds this server's metadata, as shown in responses.
pub fn add_server(metadata: &mut BTreeMap<String, String>) {
    metadata.remove(LOCAL_READER);
    metadata.remove(OWNER);
    metadata.insert(SERVER_LEVEL.to_owned(), API_LEVEL.to_string());
    metadata.insert(SERVER_VERSION.to_owned(), VERSION.to_owned());
}

/// Removes the responding server's version and API level.
pub fn forget_server(metadata: &mut BTreeMap<String, String>) {
    metadata.remove(SERVER_LEVEL);
    metadata.remove(SERVER_VERSION);
}

/// Removes the keys that servers write, because clients send back the metadata that they received. The keys that
/// identify a consumer's mirror or source are kept.
pub fn forget_all(metadata: &mut BTreeMap<String, String>) {
    let names_reader = |key: &str| READERS.iter().any(|reader| key.starts_with(reader));
    metadata.retain(|key, _| !key.starts_with(crate::keys::SERVER_PREFIX) || names_reader(key));
}

/// Why this server cannot serve a stream or consumer with this metadata, in nats-server's words; `None` if it can.
pub fn unsupported(metadata: &BTreeMap<String, String>) -> Option<String> {
    let needed = metadata.get(REQUIRED).filter(|level| !level.is_empty())?;
    let is_known = needed.parse::<u32>().is_ok_and(|level| level <= API_LEVEL);
    (!is_known).then(|| {
        format!("unsupported - required API level: {needed}, current API level: {API_LEVEL}")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_response_added_is_not_stored_again() {
        let mut metadata = BTreeMap::new();
        stamp(&mut metadata, 1);
        let stored = metadata.clone();
        add_server(&mut metadata);
        assert_eq!(metadata.len(), 3);
        stamp(&mut metadata, 1);
        assert_eq!(metadata, stored);
        assert_eq!(metadata[REQUIRED], "1");
    }

    #[test]
    fn a_level_of_a_newer_server_is_not_supported() {
        let of = |level: &str| unsupported(&[(REQUIRED.to_owned(), level.to_owned())].into());
        for level in ["", "0", "5"] {
            assert_eq!(of(level), None, "{level}");
        }
        assert_eq!(
            of("6").as_deref(),
            Some("unsupported - required API level: 6, current API level: 5")
        );
        assert!(of("x").is_some());
    }
}
