//! Modes with an authentication callout, and the service that responds as each case says.

use std::collections::HashSet;
use std::sync::Arc;

use nkeys::KeyPairType;
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::Outcome;
use crate::case::{Case, Credentials, Mode, Response};
use crate::configured::{SECRET, user};
use crate::jwt::{self, Key, PAST, merged};
use crate::operator::{Operator, Signer, State, User};
use crate::server::Server;

pub struct Service {
    asked: Arc<Mutex<HashSet<String>>>,
}

impl Service {
    /// Starts the mode's service, if it has one. It runs until the server stops.
    pub async fn start(server: &Server, mode: &Mode) -> Outcome<Option<Service>> {
        let Some(credentials) = &mode.service else {
            return Ok(None);
        };
        let login = server.login("service", credentials).await?;
        let (mut client, _) = login.ok_or("the service is refused")?;
        client.exchange("SUB $SYS.REQ.USER.AUTH 1\r\n").await?;
        let service = Service {
            asked: Arc::default(),
        };
        let (cases, asked) = (mode.cases.clone(), service.asked.clone());
        tokio::spawn(async move {
            let mut client = client.without_deadline();
            while let Some(message) = client.message().await {
                let token = String::from_utf8_lossy(&message.payload);
                let claims = jwt::claims(&token).unwrap_or_default();
                let request = &claims["nats"];
                let name = &request["connect_opts"]["name"];
                if let Some(case) = cases.iter().find(|case| *name == case.name)
                    && let Some(response) = &case.response
                {
                    asked.lock().insert(case.name.clone());
                    let jwt = respond(request, response);
                    client.publish(&message.reply, jwt.as_bytes()).await.ok();
                }
            }
        });
        Ok(Some(service))
    }

    pub fn was_asked(&self, case: &str) -> bool {
        self.asked.lock().contains(case)
    }
}

fn respond(request: &Value, response: &Response) -> String {
    let subject = request["user_nkey"].as_str().unwrap_or_default();
    let user = response.user_signer.issue("user", subject, &response.user);
    let claims = json!({"aud": request["server_id"]["id"], "nats": {"jwt": user}});
    response.signer.issue(
        "authorization_response",
        subject,
        &merged(claims, &response.claims),
    )
}

pub fn modes() -> Vec<Mode> {
    let mut defaults = State::of_default_permissions();
    defaults.retain(|state| state.name.contains("responses"));
    vec![
        configured(),
        issued(
            "callout, signing key",
            Signer::SigningKey,
            &State::all(Signer::SigningKey),
        ),
        issued(
            "callout, scoped key",
            Signer::Scope,
            &State::all(Signer::Scope),
        ),
        issued("callout, default permissions", Signer::Account, &defaults),
        presented(),
    ]
}

/// The service answers a client with this user.
fn approving(name: &str, client: Credentials, user: &User) -> Case {
    Case {
        response: Some(Response {
            claims: Value::Null,
            signer: Key::account("service"),
            user: user.claims.clone(),
            user_signer: user.signer.clone(),
        }),
        ..Case::new(name, client, &user.peer)
    }
}

fn invalid_responses(client: &Credentials, user: &User) -> Vec<Case> {
    type Change = fn(&mut Response);
    let changes: [(&str, Change); 7] = [
        ("service refuses", |it| {
            it.claims = json!({"nats": {"jwt": "", "error": "no"}})
        }),
        ("user beside an error", |it| {
            it.claims = json!({"nats": {"error": "no"}})
        }),
        ("response expired", |it| it.claims = json!({"exp": PAST})),
        ("response by a stranger", |it| {
            it.signer = Key::account("stranger")
        }),
        ("response for another user", |it| {
            it.claims["sub"] = Key::user("x").public().into()
        }),
        ("response for another server", |it| {
            it.claims["aud"] = Key::new(KeyPairType::Server, "x").public().into()
        }),
        ("another user", |it| {
            it.user["sub"] = Key::user("x").public().into()
        }),
    ];
    let case = |(name, change): (&str, Change)| {
        let mut case = approving(name, client.clone(), user);
        case.response.iter_mut().for_each(change);
        case
    };
    changes.map(case).into()
}

fn configured() -> Mode {
    let issuer = Key::account("service").public();
    // In a JWT, an absent limit is zero.
    let unlimited = json!({"aud": "A", "nats": {"subs": -1, "payload": -1, "data": -1}});
    let issue = |state: &State| User {
        claims: merged(
            merged(unlimited.clone(), &json!({"nats": state.limits})),
            &state.user,
        ),
        signer: Key::account(if state.is_user_signer_wrong {
            "stranger"
        } else {
            "service"
        }),
        peer: Credentials::password("peer", SECRET),
    };
    let mut states = [State::of_users(), State::of_permissions()].concat();
    for account in ["AUTH", "$G", "", "unknown", "A ", "A\r\n"] {
        states.push(State {
            user: json!({"aud": account}),
            ..State::named(&format!("account {account:?}"))
        });
    }
    states.push(State {
        limits: json!({"issuer_account": issuer}),
        ..State::named("issuer_account")
    });
    let (client, valid) = (
        Credentials::password("eve", SECRET),
        issue(&State::default()),
    );
    let mut cases = invalid_responses(&client, &valid);
    cases.extend(
        states
            .iter()
            .map(|state| approving(&state.name, client.clone(), &issue(state))),
    );
    for name in ["service", "delegated", "exempt", "proxied"] {
        for (state, password) in [("right", SECRET), ("wrong", "guess")] {
            let client = Credentials::password(name, password);
            cases.push(approving(
                &format!("{name} user, {state} password"),
                client,
                &valid,
            ));
        }
    }
    let proxied = merged(user("proxied"), &json!({"proxy_required": true}));
    let config = json!({
        "accounts": {
            "AUTH": {"users": [user("service")]},
            "A": {"users": [user("peer"), user("delegated"), proxied]},
            "B": {"users": [user("exempt")]},
        },
        "authorization": {"timeout": 50, "auth_callout": {
            "issuer": issuer, "account": "AUTH",
            "auth_users": ["service", "peer"], "allowed_accounts": ["A", "AUTH"],
        }},
    });
    Mode {
        service: Some(Credentials::password("service", SECRET)),
        ..Mode::new("callout, configured", config, cases)
    }
}

/// A user of the account that delegates. Its peer is the service.
fn sentinel(operator: &mut Operator, state: &State, allowed_account: &str) -> User {
    let account = json!({"nats": {
        "authorization": {
            "auth_users": [Key::user("peer").public()],
            "allowed_accounts": [allowed_account],
        },
        "revocations": {"*": PAST - 1},
    }});
    let state = State {
        account,
        ..state.clone()
    };
    operator.user_of(Key::account("service"), &state, Signer::SigningKey)
}

/// Clients rely on the default sentinel; the user that the service issues is in each state.
fn issued(name: &str, signer: Signer, states: &[State]) -> Mode {
    let mut operator = Operator::new(false);
    let bearer = State {
        limits: json!({"bearer_token": true}),
        ..State::default()
    };
    let sentinel = sentinel(&mut operator, &bearer, "*");
    operator.config["default_sentinel"] = sentinel.case("").credentials.fields["jwt"].take();
    let case = |state: &State| {
        approving(
            &state.name,
            Credentials::default(),
            &operator.user(state, signer),
        )
    };
    let cases = states.iter().map(case).collect();
    Mode {
        service: Some(sentinel.peer),
        ..Mode::new(name, operator.config, cases)
    }
}

/// The user that clients present is in each state; the service would approve all of them.
fn presented() -> Mode {
    let mut operator = Operator::new(true);
    // nats-server lets this pass before it refuses an unverified user.
    operator.config["authorization"]["timeout"] = 20.into();
    let (target, valid) = (Key::account("target"), State::default());
    let issued = operator.user_of(target.clone(), &valid, Signer::SigningKey);
    let proven = sentinel(&mut operator, &valid, &target.public());
    let mut states = State::of_users();
    states.push(State {
        user: json!({"iat": PAST - 1}),
        ..State::named("revoked")
    });
    let mut clients = proven.unproven_cases();
    clients.extend(
        states
            .iter()
            .map(|state| sentinel(&mut operator, state, &target.public()).case(&state.name)),
    );
    let client = proven.case("").credentials;
    let mut cases = invalid_responses(&client, &issued);
    cases.extend(
        clients
            .into_iter()
            .map(|case| approving(&case.name, case.credentials, &issued)),
    );
    for (name, user) in [
        (
            "account not allowed",
            operator.user(&valid, Signer::SigningKey),
        ),
        (
            "account key despite strict signing",
            operator.user_of(target, &valid, Signer::Account),
        ),
    ] {
        cases.push(approving(name, client.clone(), &user));
    }
    Mode {
        service: Some(proven.peer),
        ..Mode::new("callout, presented user", operator.config, cases)
    }
}
