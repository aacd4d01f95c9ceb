//! Operator mode: chains of JWTs in every state, and the modes in which clients present them.

use nkeys::KeyPairType;
use serde_json::{Value, json};

use crate::case::{Case, Credentials, Mode};
use crate::jwt::{Key, PAST, merged};
use crate::states;

/// Which key of an account signs its users.
#[derive(Clone, Copy, PartialEq)]
pub enum Signer {
    Account,
    SigningKey,
    Scope,
}

/// How a chain of JWTs differs from a valid one.
#[derive(Clone, Default)]
pub struct State {
    pub name: String,
    pub account: Value,
    pub user: Value,
    /// Permissions and restrictions: the user's own, or its scope's.
    pub limits: Value,
    pub is_user_signer_wrong: bool,
    pub is_account_signer_wrong: bool,
}

/// A user that is ready to be signed, in an account that the operator has issued.
pub struct User {
    pub claims: Value,
    pub signer: Key,
    pub peer: Credentials,
}

/// An operator, and the server configuration with its accounts.
pub struct Operator {
    pub config: Value,
    signing_key: Key,
    /// Keys that every account lists: a plain one and a scoped one.
    account_keys: [Key; 2],
}

impl State {
    pub fn named(name: &str) -> State {
        State {
            name: name.to_owned(),
            ..State::default()
        }
    }

    /// States of the user JWT that decide the login.
    pub fn of_users() -> Vec<State> {
        let mut all = vec![State {
            is_user_signer_wrong: true,
            ..State::named("wrong signer")
        }];
        all.extend(states::restrictions().into_iter().map(State::with_limits));
        all.extend(states::validity().into_iter().map(|(name, user)| State {
            user,
            ..State::named(name)
        }));
        all
    }

    /// States of the account JWT that decide the login.
    pub fn of_accounts() -> Vec<State> {
        let mut all = vec![State {
            is_account_signer_wrong: true,
            ..State::named("untrusted account")
        }];
        all.extend(
            states::account_restrictions()
                .into_iter()
                .map(State::with_account),
        );
        for (name, account) in states::validity() {
            all.push(State {
                account,
                ..State::named(&format!("account {name}"))
            });
        }
        all
    }

    pub fn of_permissions() -> Vec<State> {
        states::jwt_permissions()
            .into_iter()
            .map(State::with_limits)
            .collect()
    }

    pub fn of_default_permissions() -> Vec<State> {
        let state =
            |(name, rules)| State::with_account((name, json!({"default_permissions": rules})));
        states::jwt_permissions().into_iter().map(state).collect()
    }

    /// Every state that applies to users of this signer.
    pub fn all(signer: Signer) -> Vec<State> {
        let mut all = [
            State::of_users(),
            State::of_accounts(),
            State::of_permissions(),
        ]
        .concat();
        if signer == Signer::Scope {
            all.push(State {
                user: json!({"nats": {"pub": {"allow": [">"]}}}),
                ..State::named("own permissions")
            });
            for template in states::TEMPLATES {
                for list in ["allow", "deny"] {
                    let limits = json!({"pub": {list: template}, "sub": {list: template}});
                    all.push(State::with_limits((
                        &format!("{list} {template:?}"),
                        limits,
                    )));
                }
            }
        }
        all
    }

    fn with_limits((name, limits): (&str, Value)) -> State {
        State {
            limits,
            ..State::named(name)
        }
    }

    pub fn with_account((name, body): (&str, Value)) -> State {
        State {
            account: json!({"nats": body}),
            ..State::named(name)
        }
    }
}

impl Operator {
    pub fn new(strict_signing_key_usage: bool) -> Operator {
        let [key, signing_key] =
            ["root", "signing"].map(|label| Key::new(KeyPairType::Operator, label));
        let claims = json!({"nats": {
            "signing_keys": [signing_key.public()],
            "strict_signing_key_usage": strict_signing_key_usage,
        }});
        let system = Key::account("system").public();
        let config = json!({
            "operator": key.issue("operator", &key.public(), &claims),
            "resolver": "MEMORY",
            "system_account": system,
            "resolver_preload": {&system: signing_key.issue("account", &system, &Value::Null)},
            "authorization": {"timeout": 50},
        });
        Operator {
            config,
            signing_key,
            account_keys: ["plain", "scoped"].map(Key::account),
        }
    }

    /// States that need the same account share it.
    pub fn user(&mut self, state: &State, signer: Signer) -> User {
        let template = (signer == Signer::Scope).then_some(&state.limits);
        let label = format!(
            "{} {template:?} {}",
            state.account, state.is_account_signer_wrong
        );
        self.user_of(Key::account(&label), state, signer)
    }

    pub fn user_of(&mut self, account: Key, state: &State, signer: Signer) -> User {
        let [plain, scoped] = &self.account_keys;
        let unlimited = json!({"subs": -1, "payload": -1, "data": -1});
        let limits = merged(unlimited.clone(), &state.limits);
        let mut keys = vec![json!(plain.public())];
        let (key, mut body) = match signer {
            Signer::Account => (&account, limits),
            Signer::SigningKey => (plain, limits),
            Signer::Scope => {
                keys.push(
                    json!({"kind": "user_scope", "key": scoped.public(), "template": limits}),
                );
                (scoped, json!({"tags": states::TAGS}))
            }
        };
        let name = account.public();
        if signer != Signer::Account {
            body["issuer_account"] = json!(name);
        }
        let preload = &mut self.config["resolver_preload"][&name];
        if preload.is_null() {
            let limits = merged(
                json!({"conn": -1, "imports": -1, "exports": -1}),
                &unlimited,
            );
            let body = json!({"limits": limits, "signing_keys": keys, "tags": ["t:b"]});
            let claims = merged(json!({"name": "a.b q", "nats": body}), &state.account);
            let issuer = match state.is_account_signer_wrong {
                true => &Key::new(KeyPairType::Operator, "stranger"),
                false => &self.signing_key,
            };
            *preload = issuer.issue("account", &name, &claims).into();
        }
        let peer = json!({"issuer_account": name, "bearer_token": true, "pub": {"allow": [">"]}});
        let peer = json!({"iat": PAST + 1, "nats": merged(peer, &unlimited)});
        let peer = plain.issue("user", &Key::user("peer").public(), &peer);
        User {
            claims: merged(json!({"name": "a", "nats": body}), &state.user),
            signer: match state.is_user_signer_wrong {
                true => Key::account("stranger"),
                false => key.clone(),
            },
            peer: Credentials::new(json!({"jwt": peer})),
        }
    }
}

impl User {
    /// The client presents this user's JWT and signs the nonce.
    pub fn case(&self, name: &str) -> Case {
        let key = Key::user("user");
        let jwt = self.signer.issue("user", &key.public(), &self.claims);
        Case::new(
            name,
            Credentials::new(json!({"jwt": jwt})).signed_by(&key),
            &self.peer,
        )
    }

    /// The client fails to prove that it is this user.
    pub fn unproven_cases(&self) -> Vec<Case> {
        let valid = self.case("").credentials;
        let unsigned = Credentials::new(valid.fields.clone());
        let with = |fields: Value| Credentials {
            fields: merged(valid.fields.clone(), &fields),
            ..valid.clone()
        };
        let jwt = valid.fields["jwt"].as_str().unwrap_or_default();
        let (signed, _) = jwt.rsplit_once('.').unwrap_or_default();
        let forged = format!("{signed}.{}", Key::account("stranger").sign(signed));
        let clients = [
            ("missing", Credentials::default()),
            ("no signature", unsigned.clone()),
            (
                "wrong signature",
                unsigned.signed_by(&Key::user("stranger")),
            ),
            (
                "replayed signature",
                with(json!({"sig": Key::user("user").sign("old")})),
            ),
            ("forged JWT", with(json!({"jwt": forged}))),
            ("unsigned JWT", with(json!({"jwt": format!("{signed}.")}))),
        ];
        clients
            .map(|(name, client)| Case::new(name, client, &self.peer))
            .into()
    }
}

pub fn modes() -> Vec<Mode> {
    let logins = [State::of_users(), State::of_accounts()].concat();
    let mut bearers = logins.clone();
    for state in &mut bearers {
        state.limits["bearer_token"] = true.into();
    }
    let mut old = State::of_users();
    for state in &mut old {
        state.user["type"] = "user".into();
        state.account["type"] = "account".into();
    }
    vec![
        mode("account key", Signer::Account, &State::all(Signer::Account)),
        mode("signing key", Signer::SigningKey, &logins),
        mode("scoped key", Signer::Scope, &State::all(Signer::Scope)),
        mode("bearer", Signer::SigningKey, &bearers),
        mode("version 1", Signer::Account, &old),
        mode(
            "JWT default permissions",
            Signer::Account,
            &State::of_default_permissions(),
        ),
        account_contents(),
    ]
}

fn mode(name: &str, signer: Signer, states: &[State]) -> Mode {
    let mut operator = Operator::new(false);
    let mut cases = Vec::new();
    for state in states {
        let user = operator.user(state, signer);
        cases.push(user.case(&state.name));
        if state.name == "valid" {
            cases.extend(user.unproven_cases());
        }
    }
    Mode::new(name, operator.config, cases)
}

fn account_contents() -> Mode {
    let mut operator = Operator::new(true);
    let own_key = operator.user(&State::default(), Signer::Account);
    let mut cases = vec![own_key.case("account key despite strict signing")];
    for state in states::account_contents()
        .into_iter()
        .map(State::with_account)
    {
        cases.push(operator.user(&state, Signer::SigningKey).case(&state.name));
    }
    let exporter = Key::account("exporter");
    for (activated, imported) in [
        ("service", "service"),
        ("stream", "stream"),
        ("service", "stream"),
    ] {
        let name = format!("version 1 {activated} activation for a {imported}");
        let importer = Key::account(&name);
        let claims = json!({"type": "activation", "nats": {"subject": "x", "type": activated}});
        let import = json!({
            "type": imported, "subject": "x", "account": exporter.public(),
            "token": exporter.issue("activation", &importer.public(), &claims),
        });
        let state = State::with_account((&name, json!({"imports": [import]})));
        cases.push(
            operator
                .user_of(importer, &state, Signer::SigningKey)
                .case(&name),
        );
    }
    Mode::new("account contents", operator.config, cases)
}
