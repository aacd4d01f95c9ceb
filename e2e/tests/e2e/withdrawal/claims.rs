//! The JWTs that grant, withdraw and restore the access of every scenario.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use nkeys::KeyPair;
use serde_json::{Value, json};

use super::scenario::{Phase, Role, Scenario, User, Withdrawal};
use super::shares::Share;
use crate::link_config::credentials::{jwt, jwt_at, jwt_with_claims};

const SYSTEM: &str = "system";
/// How long an expiring JWT is valid. By then the brokers must have loaded an account's, and a user must have received
/// its first messages.
const JWT_LIFETIME: Duration = Duration::from_secs(10);

/// An account in one phase.
#[derive(PartialEq)]
pub enum Content {
    Lasting(Value),
    Expiring(Value),
    Deleted,
}

/// An account's JWT, or the request that deletes the account.
pub struct Version {
    /// The account's public key.
    pub account: String,
    pub content: Content,
    pub token: String,
}

pub struct Issuer {
    operator: KeyPair,
    /// By kind and name. A key is made at its first use.
    keys: RefCell<BTreeMap<String, Rc<KeyPair>>>,
    last_expiry: Cell<SystemTime>,
}

impl Issuer {
    pub fn new() -> Issuer {
        Issuer {
            operator: KeyPair::new_operator(),
            keys: RefCell::default(),
            last_expiry: Cell::new(UNIX_EPOCH),
        }
    }

    /// The time by which all expiring JWTs so far have expired.
    pub fn last_expiry(&self) -> SystemTime {
        self.last_expiry.get()
    }

    pub fn account_key(&self, name: &str) -> Rc<KeyPair> {
        self.key(format!("account {name}"), KeyPair::new_account)
    }

    fn signing_key(&self, account: &str) -> Rc<KeyPair> {
        self.key(format!("signing {account}"), KeyPair::new_account)
    }

    fn user_key(&self, name: &str) -> Rc<KeyPair> {
        self.key(format!("user {name}"), KeyPair::new_user)
    }

    fn key(&self, name: String, make: fn() -> KeyPair) -> Rc<KeyPair> {
        let mut keys = self.keys.borrow_mut();
        Rc::clone(keys.entry(name).or_insert_with(|| Rc::new(make())))
    }

    /// The lines of operator mode. The system account is always preloaded.
    pub fn config(&self, resolver: &str, preloaded: &[Version]) -> String {
        let content = Content::Lasting(account_body(false));
        let system = self.sign(SYSTEM, content, Phase::Granted);
        let lines: Vec<String> = preloaded
            .iter()
            .chain([&system])
            .map(|it| format!("{}: {:?}", it.account, it.token))
            .collect();
        format!(
            "accounts {{}}\noperator: {:?}\nsystem_account: {}\nresolver: {resolver}\nresolver_preload {{\n{}\n}}\n",
            jwt(&self.operator, &self.operator, json!({"type": "operator"})),
            system.account,
            lines.join("\n")
        )
    }

    pub fn system_token(&self) -> String {
        jwt(
            &self.account_key(SYSTEM),
            &self.user_key(SYSTEM),
            user_body(),
        )
    }

    pub fn user_token(&self, scenario: &Scenario, user: User, expires: bool) -> String {
        let account = scenario.account(user);
        let mut signer = self.account_key(&account);
        let mut body = user_body();
        if uses_signing_key(scenario, user) {
            body["issuer_account"] = json!(signer.public_key());
            signer = self.signing_key(&account);
        }
        let times = self.times(Phase::Granted, expires);
        jwt_with_claims(&signer, &self.user_key(&scenario.name(user)), body, times)
    }

    /// The accounts of a scenario, with the exporter first. Leaves out those that are the same as in `earlier`.
    pub fn versions(
        &self,
        scenario: &Scenario,
        phase: Phase,
        earlier: Option<Phase>,
    ) -> Vec<Version> {
        let unchanged = earlier.map(|it| self.contents(scenario, it));
        let unchanged = unchanged.unwrap_or_default();
        self.contents(scenario, phase)
            .into_iter()
            .filter(|it| !unchanged.contains(it))
            .map(|(name, content)| self.sign(&name, content, phase))
            .collect()
    }

    fn contents(&self, scenario: &Scenario, phase: Phase) -> Vec<(String, Content)> {
        let owner = scenario.account(User::Owner);
        let mut body = account_body(true);
        body["exports"] = json!(self.exports(scenario, phase));
        self.add_logins(&mut body, scenario, &owner, phase);
        let mut contents = vec![(owner, Content::Lasting(body))];
        for role in Role::ALL.into_iter().filter(|_| scenario.is_imported()) {
            let name = scenario.account(User::Receiver(role));
            let mut body = account_body(scenario.delivery.needs_storage());
            body["imports"] = json!(self.imports(scenario, role, phase));
            self.add_logins(&mut body, scenario, &name, phase);
            let content = match scenario.withdrawal_of(User::Receiver(role), phase) {
                Some(Withdrawal::AccountExpired) => Content::Expiring(body),
                Some(Withdrawal::AccountDeleted) => Content::Deleted,
                _ => Content::Lasting(body),
            };
            contents.push((name, content));
        }
        contents
    }

    fn exports(&self, scenario: &Scenario, phase: Phase) -> Vec<Value> {
        let public = Share::public(scenario);
        let mut exports: Vec<Value> = public.iter().map(Share::claimed_export).collect();
        for role in Role::ALL {
            let withdrawal = scenario.withdrawal_of(User::Receiver(role), phase);
            if withdrawal == Some(Withdrawal::ExportRemoved) {
                continue;
            }
            let receiver = self.account_key(&scenario.account(User::Receiver(role)));
            for share in Share::private(scenario, role) {
                let mut export = share.claimed_export();
                export["token_req"] = json!(true);
                if withdrawal == Some(Withdrawal::ActivationRevoked) {
                    export["revocations"][receiver.public_key()] = json!(issued_at_s(phase));
                }
                exports.push(export);
            }
        }
        exports
    }

    fn imports(&self, scenario: &Scenario, role: Role, phase: Phase) -> Vec<Value> {
        let owner = self.account_key(&scenario.account(User::Owner));
        let receiver = self.account_key(&scenario.account(User::Receiver(role)));
        let mut imports: Vec<Value> = Share::public(scenario)
            .iter()
            .map(|it| it.claimed_import(&owner.public_key()))
            .collect();
        if scenario.withdrawal_of(User::Receiver(role), phase) == Some(Withdrawal::ImportRemoved) {
            return imports;
        }
        for share in Share::private(scenario, role) {
            let mut import = share.claimed_import(&owner.public_key());
            import["token"] = json!(jwt(&owner, &receiver, share.activation()));
            imports.push(import);
        }
        imports
    }

    /// Adds the revocations and signing keys of an account's users.
    fn add_logins(&self, body: &mut Value, scenario: &Scenario, account: &str, phase: Phase) {
        for user in scenario.users_of(account) {
            match scenario.withdrawal_of(user, phase) {
                Some(Withdrawal::UserRevoked | Withdrawal::CreatorRotated) => {
                    let key = self.user_key(&scenario.name(user)).public_key();
                    body["revocations"][key] = json!(issued_at_s(phase));
                }
                None if uses_signing_key(scenario, user) => {
                    body["signing_keys"] = json!([self.signing_key(account).public_key()]);
                }
                _ => {}
            }
        }
    }

    fn sign(&self, name: &str, content: Content, phase: Phase) -> Version {
        let key = self.account_key(name);
        let token = match &content {
            Content::Lasting(body) | Content::Expiring(body) => {
                let times = self.times(phase, matches!(content, Content::Expiring(_)));
                jwt_with_claims(&self.operator, &key, body.clone(), times)
            }
            Content::Deleted => {
                let body = json!({"accounts": [key.public_key()]});
                jwt_at(issued_at_s(phase), &self.operator, &self.operator, body)
            }
        };
        Version {
            account: key.public_key(),
            content,
            token,
        }
    }

    fn times(&self, phase: Phase, expires: bool) -> Value {
        let mut times = json!({"iat": issued_at_s(phase)});
        if expires {
            let expiry = SystemTime::now() + JWT_LIFETIME;
            self.last_expiry.set(expiry);
            times["exp"] = json!(expiry.duration_since(UNIX_EPOCH).unwrap().as_secs());
        }
        times
    }
}

fn issued_at_s(phase: Phase) -> i64 {
    match phase {
        Phase::Granted => 1,
        Phase::Withdrawn => 2,
        Phase::Restored => 3,
    }
}

fn uses_signing_key(scenario: &Scenario, user: User) -> bool {
    scenario.withdrawal_of(user, Phase::Withdrawn) == Some(Withdrawal::SigningKeyRemoved)
}

fn account_body(has_jetstream: bool) -> Value {
    let quota = -i64::from(has_jetstream);
    let limits = json!({"subs": -1, "data": -1, "payload": -1, "conn": -1, "leaf": -1,
        "imports": -1, "exports": -1, "wildcards": true,
        "mem_storage": quota, "disk_storage": quota, "streams": quota, "consumer": quota});
    json!({"type": "account", "limits": limits})
}

/// MQTT clients cannot sign, so every user has a bearer token.
fn user_body() -> Value {
    json!({"type": "user", "bearer_token": true, "subs": -1, "data": -1, "payload": -1})
}
