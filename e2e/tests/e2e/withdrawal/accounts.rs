//! The configuration that grants, withdraws and restores the access of every scenario.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use e2e::raw::Client;
use nkeys::KeyPair;
use serde_json::{Value, json};

use super::scenario::{Delivery, Grant, Role, Scenario, Withdrawal};
use crate::link_config::credentials::{jwt, jwt_with_claims};

/// The prefix under which a mirror's or source's account imports the owner's API.
pub const API_PREFIX: &str = "origin.API";
const SYSTEM: &str = "system";

#[derive(Clone, Copy)]
pub enum Phase {
    Granted,
    Withdrawn { expiry: SystemTime },
    Restored,
}

impl Phase {
    /// The withdrawal that applies to a receiver now.
    fn withdrawal(self, scenario: &Scenario, role: Role) -> Option<Withdrawal> {
        let applies = matches!(self, Phase::Withdrawn { .. }) && role == Role::Target;
        applies.then_some(scenario.withdrawal)
    }
}

/// A subject that the owner exports and a receiver imports.
struct Share {
    /// `service` or `stream`.
    kind: &'static str,
    subject: String,
    local: Option<String>,
}

impl Share {
    /// The share that carries a receiver's messages, and that a withdrawal ends.
    fn of(scenario: &Scenario, role: Role) -> Share {
        let (kind, subject) = match scenario.delivery {
            Delivery::Pull => ("service", Scenario::pull_subject(role)),
            Delivery::Push => ("stream", scenario.inbox(role)),
            Delivery::Mirror | Delivery::Source => {
                ("stream", format!("{}.>", scenario.inbox(role)))
            }
        };
        Share {
            kind,
            subject,
            local: None,
        }
    }

    /// The services that mirrors and sources need besides, which are public.
    fn public(scenario: &Scenario) -> Vec<Share> {
        let service = |subject: &str, local: Option<String>| Share {
            kind: "service",
            subject: subject.to_owned(),
            local,
        };
        match scenario.delivery.is_copy() {
            true => vec![
                service("$JS.API.>", Some(format!("{API_PREFIX}.>"))),
                service("$JS.FC.>", None),
            ],
            false => Vec::new(),
        }
    }

    fn configured_export(&self) -> Value {
        match self.kind {
            "service" => json!({"service": self.subject, "response_type": "stream"}),
            _ => json!({"stream": self.subject}),
        }
    }

    fn configured_import(&self, owner: &str) -> Value {
        let mut import = json!({});
        import[self.kind] = json!({"account": owner, "subject": self.subject});
        if let Some(local) = &self.local {
            import["to"] = json!(local);
        }
        import
    }

    fn claimed_export(&self) -> Value {
        let mut export = json!({"type": self.kind, "subject": self.subject});
        if self.kind == "service" {
            export["response_type"] = json!("Stream");
        }
        export
    }

    fn claimed_import(&self, owner: &KeyPair) -> Value {
        let mut import =
            json!({"type": self.kind, "subject": self.subject, "account": owner.public_key()});
        if let Some(local) = &self.local {
            import["local_subject"] = json!(local);
        }
        import
    }
}

pub struct Accounts<'a> {
    scenarios: &'a [Scenario],
    operator: KeyPair,
    /// By the account's name. Empty if the accounts are configured.
    keys: BTreeMap<String, KeyPair>,
}

impl<'a> Accounts<'a> {
    pub fn new(scenarios: &'a [Scenario]) -> Accounts<'a> {
        let mut names = Vec::new();
        for scenario in scenarios.iter().filter(|it| it.grant == Grant::Activation) {
            names.push(scenario.owner());
            names.extend(Role::ALL.map(|role| scenario.receiver(role)));
        }
        if !names.is_empty() {
            names.push(SYSTEM.to_owned());
        }
        let keys = names.into_iter().map(|name| (name, KeyPair::new_account()));
        Accounts {
            scenarios,
            operator: KeyPair::new_operator(),
            keys: keys.collect(),
        }
    }

    /// The name by which the brokers know an account.
    pub fn id(&self, name: &str) -> String {
        let key = self.keys.get(name);
        key.map_or_else(|| name.to_owned(), KeyPair::public_key)
    }

    pub async fn connect(&self, port: u16, user: &str) -> Client {
        let Some(account) = self.keys.get(user) else {
            return Client::connect(port, user).await;
        };
        let claims =
            json!({"type": "user", "bearer_token": true, "subs": -1, "data": -1, "payload": -1});
        let token = jwt(account, &KeyPair::new_user(), claims);
        Client::connect_with(port, "", json!({"jwt": token})).await
    }

    pub fn config(&self, phase: Phase) -> String {
        let Some(system) = self.keys.get(SYSTEM) else {
            let accounts = self.scenarios.iter().flat_map(|it| configured(it, phase));
            let lines: Vec<String> = accounts
                .map(|(name, account)| format!("{name}: {account}"))
                .collect();
            return format!(
                "accounts {{\n$SYS {{ users: [{{user: sys, password: p}}] }}\n{}\n}}\n",
                lines.join("\n")
            );
        };
        let mut lines = vec![self.preload(system, json!({}), false, json!({"iat": 1}))];
        for scenario in self.scenarios {
            lines.extend(self.claimed(scenario, phase));
        }
        format!(
            "accounts {{}}\noperator: {:?}\nsystem_account: {}\nresolver: MEMORY\nresolver_preload {{\n{}\n}}\n",
            jwt(&self.operator, &self.operator, json!({"type": "operator"})),
            system.public_key(),
            lines.join("\n")
        )
    }

    /// The lines of `resolver_preload` for the accounts of a scenario.
    fn claimed(&self, scenario: &Scenario, phase: Phase) -> Vec<String> {
        let owner = &self.keys[&scenario.owner()];
        let public = Share::public(scenario);
        let issued_at_s = match phase {
            Phase::Granted => 1,
            Phase::Withdrawn { .. } => 2,
            Phase::Restored => 3,
        };
        let mut exports: Vec<Value> = public.iter().map(Share::claimed_export).collect();
        let mut lines = Vec::new();
        for role in Role::ALL {
            let receiver = &self.keys[&scenario.receiver(role)];
            let withdrawal = phase.withdrawal(scenario, role);
            let share = Share::of(scenario, role);
            let mut export = share.claimed_export();
            export["token_req"] = json!(true);
            if withdrawal == Some(Withdrawal::ActivationRevoked) {
                export["revocations"][receiver.public_key()] = json!(issued_at_s);
            }
            if withdrawal != Some(Withdrawal::ExportRemoved) {
                exports.push(export);
            }
            let mut imports: Vec<Value> =
                public.iter().map(|it| it.claimed_import(owner)).collect();
            if withdrawal != Some(Withdrawal::ImportRemoved) {
                let activation =
                    json!({"type": "activation", "subject": share.subject, "kind": share.kind});
                let mut import = share.claimed_import(owner);
                import["token"] = json!(jwt(owner, receiver, activation));
                imports.push(import);
            }
            let mut times = json!({"iat": issued_at_s});
            if let Phase::Withdrawn { expiry } = phase
                && withdrawal == Some(Withdrawal::AccountExpired)
            {
                times["exp"] = json!(expiry.duration_since(UNIX_EPOCH).unwrap().as_secs());
            }
            let has_jetstream = scenario.delivery.is_copy();
            lines.push(self.preload(receiver, json!({"imports": imports}), has_jetstream, times));
        }
        let times = json!({"iat": issued_at_s});
        lines.push(self.preload(owner, json!({"exports": exports}), true, times));
        lines
    }

    fn preload(
        &self,
        account: &KeyPair,
        mut body: Value,
        has_jetstream: bool,
        times: Value,
    ) -> String {
        let quota = -i64::from(has_jetstream);
        body["type"] = json!("account");
        body["limits"] = json!({"subs": -1, "data": -1, "payload": -1, "conn": -1, "leaf": -1,
            "imports": -1, "exports": -1, "wildcards": true,
            "mem_storage": quota, "disk_storage": quota, "streams": quota, "consumer": quota});
        let token = jwt_with_claims(&self.operator, account, body, times);
        format!("{}: {token:?}", account.public_key())
    }
}

/// The configured accounts of a scenario, with their names.
fn configured(scenario: &Scenario, phase: Phase) -> Vec<(String, Value)> {
    let user = |name: &str| json!({"user": name, "password": "p"});
    let owner = scenario.owner();
    let public = Share::public(scenario);
    let mut users = vec![user(&owner)];
    let mut exports: Vec<Value> = public.iter().map(Share::configured_export).collect();
    let mut accounts = Vec::new();
    for role in Role::ALL {
        let name = scenario.receiver(role);
        let withdrawal = phase.withdrawal(scenario, role);
        let mut receiver = user(&name);
        if scenario.grant == Grant::Permission {
            receiver["permissions"] = permissions(scenario, role, withdrawal);
            users.push(receiver);
            continue;
        }
        let share = Share::of(scenario, role);
        if withdrawal != Some(Withdrawal::ExportRemoved) {
            exports.push(share.configured_export());
        }
        let mut imports: Vec<Value> = public
            .iter()
            .map(|it| it.configured_import(&owner))
            .collect();
        // A configuration cannot keep an import without its export.
        if withdrawal.is_none() {
            imports.push(share.configured_import(&owner));
        }
        let mut account = json!({"users": [receiver], "imports": imports});
        if scenario.delivery.is_copy() {
            account["jetstream"] = json!("enabled");
        }
        accounts.push((name, account));
    }
    accounts.push((
        owner,
        json!({"jetstream": "enabled", "users": users, "exports": exports}),
    ));
    accounts
}

fn permissions(scenario: &Scenario, role: Role, withdrawal: Option<Withdrawal>) -> Value {
    // This bystander only ever subscribes. Its permissions are the same as those that the target is left with.
    let only_subscribes = role == Role::Bystander && scenario.delivery == Delivery::Push;
    let publish = match only_subscribes || withdrawal == Some(Withdrawal::ApiDenied) {
        true => "orders.>",
        false => "$JS.API.>",
    };
    let subscribe = match withdrawal == Some(Withdrawal::SubscriptionDenied) {
        true => "other",
        false => "_INBOX.>",
    };
    json!({"publish": [publish], "subscribe": [subscribe]})
}
