//! Subjects that a client chooses for the server to publish to: deliver subjects and those of republished messages.

use wire::headers::SERVICE_REPLY;

/// Whether a message to this subject would be an instruction to a server, which the client may not be allowed to give.
pub fn is_reserved(subject: &[u8]) -> bool {
    let mut tokens = subject::tokens(subject);
    match tokens.next() {
        Some(b"$JS") => {
            matches!(
                tokens.next(),
                Some(b"API" | b"ACK" | b"FC" | b"SNAPSHOT" | b"EVENT" | b"LEADER" | b"FED")
            ) || tokens.next() == Some(b"API")
        }
        Some(b"_GR_" | b"$GR" | b"$NRG") => true,
        _ => subject.starts_with(SERVICE_REPLY.as_bytes()) || wire::mqtt::is_internal(subject),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_deliver_subjects_of_mirrors_and_inboxes_stay_open() {
        for open in ["_INBOX.a", "$JS.M.a", "$JS.S.a", "$KV.a.b", "API.$JS"] {
            assert!(!super::is_reserved(open.as_bytes()), "{open}");
        }
        for reserved in [
            "$JS.API.INFO",
            "$JS.hub.API.INFO",
            "$JS.ACK.s.c",
            "_R_.a",
            "_GR_.a",
            "$MQTT.state",
        ] {
            assert!(super::is_reserved(reserved.as_bytes()), "{reserved}");
        }
    }
}
