//! Logins with an issuer's token. nats-server has none, so it gets the same users with a password or a JWT, and a wrong one of
//! those in place of each wrong token.

use e2e::token::{self, AUDIENCE, claims, jwks};
use serde_json::{Value, json};

use crate::case::{Case, Credentials, Mode};
use crate::configured::{self, SECRET};
use crate::jwt::{Key, PAST, merged};
use crate::operator::{Operator, Signer, State};

const ISSUER: &str = "https://id.example";
/// The state without restrictions, in both modes.
const VALID: &str = "valid";

pub fn modes() -> Vec<Mode> {
    let key = token::Key::p256("key");
    let issuer =
        json!({"name": "corp", "issuer": ISSUER, "audience": AUDIENCE, "jwks": jwks(&[&key])});
    let mut modes = vec![configured_users(&key), listed_users(&key)];
    for mode in &mut modes {
        mode.weir_config["token_issuers"] = json!([issuer]);
        let valid = mode.cases.iter().find(|case| case.name == VALID);
        let peer = valid.expect("a valid case").peer.clone();
        for (name, token) in wrong_tokens(&key) {
            let case = Case::new(name, Credentials::password(VALID, "wrong"), &peer);
            mode.cases.push(with_token(case, token));
        }
    }
    modes
}

/// Users are selected by the claim `role`.
fn claims_of(role: &str, changes: Value) -> Value {
    let mut claims = claims(ISSUER, "client", changes);
    if claims["role"].is_null() {
        claims["role"] = role.into();
    }
    claims
}

fn wrong_tokens(key: &token::Key) -> Vec<(&'static str, String)> {
    let changed = |changes: Value| key.sign(&claims_of(VALID, changes));
    let valid = claims_of(VALID, json!({}));
    vec![
        ("token expired", changed(json!({"exp": PAST}))),
        ("token without expiry", changed(json!({"exp": null}))),
        ("token of another issuer", changed(json!({"iss": "other"}))),
        (
            "token for another audience",
            changed(json!({"aud": "other"})),
        ),
        ("token of nobody", changed(json!({"role": "nobody"}))),
        (
            "token of two users",
            changed(json!({"role": [VALID, "deny all"]})),
        ),
        (
            "token too long",
            changed(json!({"pad": "x".repeat(20_000)})),
        ),
        ("token forged", token::Key::p256("key").sign(&valid)),
        ("token without algorithm", key.sign_as("none", &valid)),
    ]
}

fn with_token(case: Case, token: String) -> Case {
    Case {
        weir_credentials: Some(Credentials::new(json!({"auth_token": token}))),
        ..case
    }
}

fn configured_users(key: &token::Key) -> Mode {
    let peer = Credentials::password("peer", SECRET);
    let (mut with_passwords, mut with_tokens) = (
        vec![configured::user("peer")],
        vec![configured::user("peer")],
    );
    let mut cases = Vec::new();
    for (name, state) in configured::user_states()
        .into_iter()
        .chain([(VALID, json!({}))])
    {
        let selector = json!({"issuer": "corp", "claims": {"role": name}});
        with_passwords.push(merged(configured::user(name), &state));
        with_tokens.push(merged(json!({"user": name, "token": selector}), &state));
        let case = Case::new(name, Credentials::password(name, SECRET), &peer);
        cases.push(with_token(case, key.sign(&claims_of(name, json!({})))));
    }
    let config = |users: Vec<Value>| json!({"authorization": {"users": users, "timeout": 50}});
    Mode {
        weir_config: config(with_tokens),
        ..Mode::new("issuer's token", config(with_passwords), cases)
    }
}

/// Each user has an account of its own, whose JWT lists it.
fn listed_users(key: &token::Key) -> Mode {
    let mut operator = Operator::new(false);
    let mut cases = Vec::new();
    // A listed user has no signer or validity period of its own.
    let mut states = State::of_users();
    states.retain(|state| !state.limits.is_null());
    for mut state in [
        states,
        State::of_accounts(),
        State::of_permissions(),
        default_permissions(),
    ]
    .concat()
    {
        let selector = json!({"issuer": "corp", "claims": [["role", state.name]]});
        let listed = json!({"iat": PAST, "subs": -1, "payload": -1, "data": -1, "token": selector});
        let listed = merged(listed, &state.limits);
        state.account["nats"]["password_users"] = json!({Key::user("user").public(): listed});
        let case = operator.user(&state, Signer::SigningKey).case(&state.name);
        cases.push(with_token(
            case,
            key.sign(&claims_of(&state.name, json!({}))),
        ));
    }
    Mode::new("issuer's token in operator mode", operator.config, cases)
}

/// With names that differ from those of the users' own permissions, since the names are the tokens' roles.
fn default_permissions() -> Vec<State> {
    let mut states = State::of_default_permissions();
    for state in &mut states {
        state.name.insert_str(0, "by default / ");
    }
    states
}
