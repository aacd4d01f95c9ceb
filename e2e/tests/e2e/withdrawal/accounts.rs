//! The configured accounts that grant, withdraw and restore the access of every scenario.

use serde_json::{Value, json};

use super::scenario::{Delivery, Grant, Phase, Role, Scenario, User, Withdrawal};
use super::shares::Share;

pub fn config(scenarios: &[Scenario], phase: Phase) -> String {
    let accounts = scenarios.iter().flat_map(|it| accounts(it, phase));
    let lines: Vec<String> = accounts
        .map(|(name, account)| format!("{name}: {account}"))
        .collect();
    format!(
        "accounts {{\n$SYS {{ users: [{{user: sys, password: p}}] }}\n{}\n}}\n",
        lines.join("\n")
    )
}

/// The accounts of a scenario, with their names.
fn accounts(scenario: &Scenario, phase: Phase) -> Vec<(String, Value)> {
    let owner = scenario.account(User::Owner);
    let public = Share::public(scenario);
    let mut exports: Vec<Value> = public.iter().map(Share::configured_export).collect();
    let mut accounts = Vec::new();
    for role in Role::ALL.into_iter().filter(|_| scenario.is_imported()) {
        let name = scenario.account(User::Receiver(role));
        let withdrawal = scenario.withdrawal_of(User::Receiver(role), phase);
        let mut imports: Vec<Value> = public
            .iter()
            .map(|it| it.configured_import(&owner))
            .collect();
        for share in Share::private(scenario, role) {
            if withdrawal != Some(Withdrawal::ExportRemoved) {
                exports.push(share.configured_export());
            }
            // A configuration cannot keep an import without its export.
            if withdrawal.is_none() {
                imports.push(share.configured_import(&owner));
            }
        }
        let mut account = json!({"users": users(scenario, &name, phase), "imports": imports});
        if scenario.delivery.needs_storage() {
            account["jetstream"] = json!("enabled");
        }
        accounts.push((name, account));
    }
    let owner_users = users(scenario, &owner, phase);
    let account = json!({"jetstream": "enabled", "users": owner_users, "exports": exports});
    accounts.push((owner, account));
    accounts
}

fn users(scenario: &Scenario, account: &str, phase: Phase) -> Vec<Value> {
    let mut entries = Vec::new();
    for user in scenario.users_of(account) {
        let withdrawal = scenario.withdrawal_of(user, phase);
        let password = match withdrawal {
            Some(Withdrawal::UserRemoved) => continue,
            Some(Withdrawal::PasswordChanged | Withdrawal::CreatorRotated) => "changed",
            _ => "p",
        };
        let mut entry = json!({"user": scenario.name(user), "password": password});
        if let (Grant::Permission, User::Receiver(role)) = (scenario.grant, user) {
            entry["permissions"] = permissions(scenario, role, withdrawal);
        }
        entries.push(entry);
    }
    entries
}

fn permissions(scenario: &Scenario, role: Role, withdrawal: Option<Withdrawal>) -> Value {
    if role == Role::Bystander && scenario.delivery == Delivery::Push {
        // This bystander only ever subscribes, so it needs no permission for JetStream.
        return json!({"publish": ["orders.>"], "subscribe": [scenario.deliver_subject(role)]});
    }
    let publish = match withdrawal {
        Some(Withdrawal::ApiDenied) => json!(["orders.>"]),
        _ => json!(["$JS.API.>", "$JS.hub.API.>", "$JS.ACK.>", "quotes.>"]),
    };
    let subscribe = match withdrawal {
        Some(Withdrawal::SubscriptionDenied) => json!(["other"]),
        _ => json!(["_INBOX.>", "events.>"]),
    };
    json!({"publish": publish, "subscribe": subscribe})
}
