//! TLS on the client port, revocation checks and signature algorithms.

use super::{Changes, Meaning, Part, Reload, Row, Section, show};
use crate::options::{HandshakeFirst, Options, Tls};
use crate::read::Reader;

pub const ROWS: &[Row] = &[
    Row {
        section: Section::Security,
        names: &["allow_non_tls"],
        kind: "boolean",
        default: "`false`",
        meaning: Meaning::Supported("Accept plaintext clients although `tls` is set."),
        field: field!(allow_non_tls, Reader::boolean),
        reload: Reload::Logged(Part::Tls, |new| {
            format!("allow_non_tls = {}", new.allow_non_tls)
        }),
    },
    Row {
        section: Section::Security,
        names: &["ocsp"],
        kind: "boolean or {OCSP stapling}",
        default: "`true`",
        meaning: Meaning::Supported(
            "OCSP stapling. `true` is mode `auto`, `false` is mode `never`.",
        ),
        field: field!(ocsp, Reader::ocsp),
        reload: Reload::Named(Part::Tls, "OCSP"),
    },
    Row {
        section: Section::Security,
        names: &["ocsp_cache"],
        kind: "boolean or {OCSP cache}",
        default: "`true`",
        meaning: Meaning::Supported("Cache of OCSP responses for `ocsp_peer`."),
        field: field!(ocsp_cache, Reader::ocsp_cache),
        reload: Reload::Named(Part::Tls, "OCSP peer cache"),
    },
    Row {
        section: Section::Security,
        names: &["tls"],
        kind: "{TLS}",
        default: "",
        meaning: Meaning::Supported("TLS for client connections."),
        field: field!(tls, Reader::client_tls),
        reload: Reload::Compared(compare_tls),
    },
    Row {
        section: Section::Security,
        names: &["allowed_algorithms"],
        kind: "strings",
        default: "",
        meaning: Meaning::Ignored(
            "Signature algorithms. Must include `ed25519` or `ed25519-nkey`; both are always accepted, and no other.",
        ),
        field: field!(allowed_algorithms, Reader::algorithms),
        reload: Reload::Silent,
    },
];

/// Whether certificates identify the users of a listener.
pub fn maps_users(tls: &Option<Tls>) -> bool {
    tls.as_ref().is_some_and(|tls| tls.verify_and_map)
}

fn compare_tls(old: &Options, new: &Options, changes: &mut Changes) {
    let maps = maps_users(&new.tls);
    if maps_users(&old.tls) != maps {
        changes.add(Part::Accounts, format!("verify_and_map = {maps}"));
    }
    match (&old.tls, &new.tls) {
        (None, None) => {}
        (None, Some(_)) => changes.add(Part::Tls, "tls = enabled"),
        (Some(_), None) => changes.add(Part::Tls, "tls = disabled"),
        (Some(old), Some(new)) => compare_blocks(old, new, changes),
    }
}

fn compare_blocks(old: &Tls, new: &Tls, changes: &mut Changes) {
    if old.timeout != new.timeout {
        let seconds = new.timeout.as_secs_f64();
        changes.add(Part::Tls, format!("tls timeout = {seconds}"));
    }
    if old.pinned_certs != new.pinned_certs {
        let count = new.pinned_certs.len();
        changes.add(Part::Tls, format!("{count} pinned_certs"));
    }
    if old.handshake_first != new.handshake_first {
        let is_first = new.handshake_first != HandshakeFirst::No;
        changes.add(Part::Tls, format!("Client TLS handshake first: {is_first}"));
    }
    let delay = fallback(new.handshake_first);
    if fallback(old.handshake_first) != delay {
        let text = format!("Client TLS handshake first fallback delay: {delay}");
        changes.add(Part::Tls, text);
    }
    // What is left is what handshakes are made with.
    let rest = Tls {
        timeout: new.timeout,
        pinned_certs: new.pinned_certs.clone(),
        handshake_first: new.handshake_first,
        ..old.clone()
    };
    if rest != *new {
        changes.add(Part::Tls, "tls = enabled");
    }
}

fn fallback(first: HandshakeFirst) -> String {
    match first {
        HandshakeFirst::Fallback(delay) => show::duration(delay),
        _ => "0s".to_owned(),
    }
}
