//! Credential states that several modes share, as fragments of JWT claims.

use serde_json::{Value, json};

use crate::jwt::{FUTURE, Key, PAST};

pub type States = Vec<(&'static str, Value)>;

/// The state in which a client also responds to a burst of requests.
pub const BURST_STATE: &str = "responses only";

/// Permissions that are valid in the configuration, too.
pub fn permissions() -> States {
    let both = |rules: Value| json!({"pub": rules, "sub": rules});
    let once = json!({"max": 0});
    vec![
        ("allow literals", both(json!({"allow": ["a.b", "b"]}))),
        ("allow one token", both(json!({"allow": ["a.*"]}))),
        ("deny literals", both(json!({"deny": ["a.b", "b"]}))),
        ("deny one token", both(json!({"deny": ["a.*"]}))),
        ("deny all", both(json!({"deny": [">"]}))),
        (
            "allow and deny",
            both(json!({"allow": ["a.>"], "deny": ["*.b"]})),
        ),
        ("empty lists", both(json!({"allow": [], "deny": []}))),
        (
            "allow queues",
            json!({"sub": {"allow": ["a.b", "a.> v.*"]}}),
        ),
        ("deny queues", json!({"sub": {"deny": ["a.b q", "b v.>"]}})),
        ("upper-case fields", json!({"Pub": {"DENY": ["b"]}})),
        (BURST_STATE, json!({"resp": once})),
        ("two responses", json!({"resp": {"max": 2}})),
        ("unlimited responses", json!({"resp": {"max": -1}})),
        (
            "responses and allow",
            json!({"resp": once, "pub": {"allow": ["b"]}}),
        ),
        (
            "responses and deny",
            json!({"resp": once, "pub": {"deny": ["r.>"]}}),
        ),
        (
            "responses and filter",
            json!({"resp": once, "sub": {"deny": ["a.b"]}}),
        ),
    ]
}

/// Valid and malformed permissions.
pub fn jwt_permissions() -> States {
    let deny = |kind: &str, entry: &str| json!({kind: {"deny": [entry]}});
    let mut states = permissions();
    states.extend([
        ("responses expired", json!({"resp": {"ttl": 1}})),
        ("malformed deny: trailing blank", deny("pub", "b ")),
        ("malformed deny: queue", deny("pub", "b q")),
        ("malformed deny: empty token", deny("sub", "a..b")),
        ("malformed deny: three words", deny("sub", "b q q")),
        ("malformed deny: inner >", deny("sub", "a.>.c")),
        ("malformed deny: tab", deny("pub", "b\t")),
        ("malformed deny: line end", deny("pub", "b\r\n")),
        ("malformed allow: blank", json!({"pub": {"allow": ["b "]}})),
        (
            "malformed allow: inner >",
            json!({"sub": {"allow": ["a.>.c"]}}),
        ),
    ]);
    states
}

/// Conditions of a login, in a user or in a scope's template.
pub fn restrictions() -> States {
    let types = |types: &[&str]| json!({"allowed_connection_types": types});
    // Two overlapping ranges cover the day, and one of them always has hours left.
    let always = |start: &str| {
        let night = json!({"start": "13:00:00", "end": "11:00:00"});
        json!({"times": [{"start": start, "end": "23:00:00"}, night]})
    };
    vec![
        ("valid", json!({})),
        ("bearer", json!({"bearer_token": true})),
        ("right network", json!({"src": ["127.0.0.0/8"]})),
        ("wrong network", json!({"src": ["192.0.2.0/24"]})),
        ("malformed network", json!({"src": ["x", "127.0.0.0/8"]})),
        ("right connection type", types(&["standard", "NEW"])),
        ("wrong connection type", types(&["WEBSOCKET"])),
        ("unknown connection type", types(&["NEW"])),
        ("right time of day", always("01:00:00")),
        ("malformed time of day", always("1:0:0")),
        (
            "wrong time of day",
            json!({"times": [hours_from_now()], "times_location": "UTC"}),
        ),
        ("unknown time zone", json!({"times_location": "No/Where"})),
        ("proxy required", json!({"proxy_required": true})),
    ]
}

fn hours_from_now() -> Value {
    let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    let hour = (now.as_secs() / 3600 + 12) % 24;
    json!({"start": format!("{hour:02}:00:00"), "end": format!("{hour:02}:30:00")})
}

/// Claims of a user or an account.
pub fn validity() -> States {
    vec![
        ("in time", json!({"nbf": PAST, "exp": FUTURE})),
        ("expired", json!({"exp": PAST})),
        ("expired in upper case", json!({"EXP": PAST})),
        ("not yet valid", json!({"nbf": FUTURE})),
    ]
}

/// Subjects of a scope's template, for a user named `a` with the tags of [`TAGS`].
pub const TEMPLATES: [&[&str]; 11] = [
    &["{{name()}}.>"],
    &["{{ NAME() }}.{{account-tag(t)}}"],
    &["{{tag(t)}}.b"],
    &["{{tag(t)}}.{{tag(t)}}"],
    &["{{TAG(t)}}"],
    &["{{tag(absent)}}"],
    &["{{tag(blank)}}"],
    &["{{tag(line)}}"],
    &["{{account-name()}}"],
    &["{{unknown()}}"],
    &["{{name()}}", "a.b q"],
];
pub const TAGS: [&str; 4] = ["t:a", "t:b", "blank:a.b q", "line:b\r\n"];

/// Bodies of accounts that restrict their users.
pub fn account_restrictions() -> States {
    let user = Key::user("user").public();
    vec![
        ("user revoked", json!({"revocations": {&user: PAST}})),
        ("all revoked", json!({"revocations": {"*": PAST}})),
        ("reissued", json!({"revocations": {&user: PAST - 1}})),
        (
            "bearer disallowed",
            json!({"limits": {"disallow_bearer": true}}),
        ),
    ]
}

/// Bodies of accounts that are unusual or invalid.
pub fn account_contents() -> States {
    let export = |subject: &str| json!({"exports": [{"type": "stream", "subject": subject}]});
    let other = Key::account("exporter").public();
    let import = json!({"type": "stream", "account": other, "subject": "x", "to": "y z"});
    let tiers = json!({"disk_storage": 1, "tiered_limits": {"R1": {"disk_storage": 1}}});
    let xkey = nkeys::XKey::new_from_raw([1; 32]).public_key();
    vec![
        ("no connections", json!({"limits": {"conn": 0}})),
        ("limits beside tiers", json!({"limits": tiers})),
        (
            "xkey without callout",
            json!({"authorization": {"xkey": xkey}}),
        ),
        (
            "export without type",
            json!({"exports": [{"subject": "x"}]}),
        ),
        ("malformed info URL", json!({"info_url": "x"})),
        ("export with a blank", export("x y")),
        ("whitespace in export", export("x\r\ny")),
        ("whitespace in import", json!({"imports": [import]})),
        (
            "whitespace in mapping",
            json!({"mappings": {"x": [{"subject": "y\tz"}]}}),
        ),
        ("whitespace in trace", json!({"trace": {"dest": "x\ny"}})),
    ]
}
