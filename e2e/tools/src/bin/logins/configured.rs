//! Modes whose users are in the configuration.

use serde_json::{Value, json};

use crate::case::{Case, Credentials, Mode};
use crate::jwt::{Key, merged};
use crate::{Outcome, states};

pub const SECRET: &str = "s3cret";

pub fn modes() -> Outcome<Vec<Mode>> {
    let hash = bcrypt::hash(SECRET, 4)?;
    let clients = clients(&hash);
    let mode = |name: &str, config: Value, peer: &str| {
        let (_, peer) = clients
            .iter()
            .find(|(name, _)| *name == peer)
            .expect("a known client");
        let cases = clients
            .iter()
            .map(|(name, client)| Case::new(name, client.clone(), peer));
        Mode::new(name, config, cases.collect())
    };
    let block = |block: Value| json!({"authorization": block});
    let key = Key::user("user").public();
    let mut modes = vec![mode("none", json!({}), "missing")];
    for (form, secret) in [("plain", SECRET), ("bcrypt", &hash)] {
        let ann = json!({"user": "ann", "password": secret});
        let users = block(json!({"users": [ann]}));
        let open = merged(json!({"no_auth_user": "ann"}), &users);
        modes.extend([
            mode(
                &format!("{form} token"),
                block(json!({"token": secret})),
                "token",
            ),
            mode(&format!("{form} password"), block(ann), "password"),
            mode(&format!("{form} users"), users, "password"),
            mode(&format!("{form} no_auth_user"), open, "password"),
        ]);
    }
    let mixed = block(json!({"users": [{"nkey": key}, user("ann")]}));
    modes.extend([
        mode("nkey", block(json!({"users": [{"nkey": key}]})), "nkey"),
        mode(
            "nkey no_auth_user",
            merged(json!({"no_auth_user": key}), &mixed),
            "nkey",
        ),
        mode("nkey and users", mixed, "nkey"),
        Mode {
            flags: vec!["--user", "ann", "--pass", SECRET, "--auth", SECRET],
            ..mode("password and token flags", json!({}), "token")
        },
    ]);
    let system = json!({"accounts": {"$SYS": {"users": [user("ann")]}}});
    for (name, more) in [
        ("alone", json!({})),
        ("and an account", json!({"accounts": {"A": {}}})),
        ("and an empty block", block(json!({}))),
        ("and no users", block(json!({"users": []}))),
        ("and a timeout", block(json!({"timeout": 30}))),
        (
            "without users",
            json!({"accounts": {"$SYS": {"users": []}}}),
        ),
    ] {
        let peer = if matches!(name, "alone" | "without users") {
            "missing"
        } else {
            "password"
        };
        modes.push(mode(
            &format!("system account {name}"),
            merged(system.clone(), &more),
            peer,
        ));
    }
    let renamed = json!({"system_account": "S", "accounts": {"S": {"users": [user("ann")]}}});
    modes.push(mode("system account renamed", renamed, "missing"));
    modes.extend([
        restricted_users(false),
        restricted_users(true),
        default_permissions(),
    ]);
    Ok(modes)
}

pub fn user(name: &str) -> Value {
    json!({"user": name, "password": SECRET})
}

/// Every kind of credential, right and wrong.
fn clients(hash: &str) -> Vec<(&'static str, Credentials)> {
    let (key, stranger) = (Key::user("user"), Key::user("stranger"));
    let token = |token: &str| Credentials::new(json!({"auth_token": token}));
    let nkey = |key: &Key| Credentials::new(json!({"nkey": key.public()}));
    let with =
        |more: Value| Credentials::new(merged(json!({"user": "ann", "pass": SECRET}), &more));
    vec![
        ("missing", Credentials::default()),
        ("token", token(SECRET)),
        ("wrong token", token("s3creT")),
        ("hash as token", token(hash)),
        ("password", Credentials::password("ann", SECRET)),
        ("wrong password", Credentials::password("ann", "s3cre")),
        ("no password", Credentials::password("ann", "")),
        ("hash as password", Credentials::password("ann", hash)),
        ("unknown user", Credentials::password("Ann", SECRET)),
        ("no user", Credentials::password("", SECRET)),
        ("chosen account", with(json!({"account": "$SYS"}))),
        (
            "password and a JWT",
            with(json!({"jwt": "a.b.c", "sig": "x"})),
        ),
        ("password and an nkey", with(json!({"nkey": key.public()}))),
        ("nkey", nkey(&key).signed_by(&key)),
        ("no signature", nkey(&key)),
        ("wrong signature", nkey(&key).signed_by(&stranger)),
        ("unknown nkey", nkey(&stranger).signed_by(&stranger)),
        ("nkey as user", Credentials::password(&key.public(), "")),
    ]
}

/// Fields of configured users.
pub fn user_states() -> states::States {
    let mut states = vec![
        (
            "right connection type",
            json!({"allowed_connection_types": ["STANDARD"]}),
        ),
        (
            "wrong connection type",
            json!({"allowed_connection_types": ["WEBSOCKET"]}),
        ),
        ("proxy required", json!({"proxy_required": true})),
    ];
    for (name, permissions) in states::permissions() {
        states.push((name, json!({"permissions": as_configured(permissions)})));
    }
    states
}

fn as_configured(mut permissions: Value) -> Value {
    if let Some(responses) = permissions.as_object_mut().and_then(|it| it.remove("resp")) {
        permissions["allow_responses"] = responses;
    }
    permissions
}

fn restricted_users(by_nkey: bool) -> Mode {
    let (mut users, mut cases) = (vec![user("peer")], Vec::new());
    for (name, state) in user_states() {
        let (entry, credentials) = if by_nkey {
            let key = Key::user(name);
            let entry = json!({"nkey": key.public()});
            (entry.clone(), Credentials::new(entry).signed_by(&key))
        } else {
            (user(name), Credentials::password(name, SECRET))
        };
        users.push(merged(entry, &state));
        cases.push(Case::new(
            name,
            credentials,
            &Credentials::password("peer", SECRET),
        ));
    }
    let name = if by_nkey {
        "restricted nkeys"
    } else {
        "restricted users"
    };
    Mode::new(name, json!({"authorization": {"users": users}}), cases)
}

fn default_permissions() -> Mode {
    let (mut accounts, mut cases) = (json!({}), Vec::new());
    for (at, (name, permissions)) in states::permissions().into_iter().enumerate() {
        let peer = format!("peer{at}");
        let unrestricted = merged(user(&peer), &json!({"permissions": {"publish": ">"}}));
        accounts[format!("A{at}")] = json!({
            "default_permissions": as_configured(permissions),
            "users": [user(name), unrestricted],
        });
        let peer = Credentials::password(&peer, SECRET);
        cases.push(Case::new(name, Credentials::password(name, SECRET), &peer));
    }
    Mode::new("default permissions", json!({"accounts": accounts}), cases)
}
