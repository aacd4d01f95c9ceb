//! Random accounts, exports and permissions, and where they let a message go. Shares no code with the broker.

use rand::{RngExt, rngs::StdRng};
use serde_json::{Value, json};

const ACCOUNTS: usize = 3;
const RESTRICTED_USERS: usize = 3;
/// What the stream `LOG` of every account stores.
pub const LOGGED: [&str; 3] = ["a.>", "b.>", "c.>"];
const RULES: [&str; 7] = ["a.>", "a.x.>", "b.>", "b.y.>", "c.*.>", "to.>", "from.>"];

pub struct World {
    pub accounts: Vec<Account>,
}

pub struct Account {
    pub name: String,
    /// The first one may do everything.
    pub users: Vec<User>,
    /// Exporter and subjects, imported under `from.<exporter>`.
    streams: Vec<(usize, &'static str)>,
    /// The same, under `to.<exporter>`.
    services: Vec<(usize, &'static str)>,
}

pub struct User {
    pub name: String,
    publish_allow: Vec<&'static str>,
    publish_deny: Vec<&'static str>,
    subscribe_deny: Vec<&'static str>,
}

/// An account in which a message appears, and under which subject.
#[derive(Debug)]
pub struct Place {
    pub account: usize,
    pub subject: Vec<u8>,
    pub is_request: bool,
}

impl World {
    pub fn random(seed: u64, rng: &mut StdRng) -> World {
        let account = |index: usize| {
            let name = format!("seed{seed}-{index}");
            let mut imports = |choices: [&'static str; 2]| {
                let others = (0..ACCOUNTS).filter(|other| *other != index);
                others
                    .filter_map(|other| Some((other, *choices.get(rng.random_range(0..4))?)))
                    .collect()
            };
            let (streams, services) = (imports(["a.>", "a.x.>"]), imports(["b.>", "b.y.>"]));
            let user = |number: usize| {
                let mut some = |chance| -> Vec<_> {
                    RULES
                        .into_iter()
                        .filter(|_| number > 0 && rng.random_bool(chance))
                        .collect()
                };
                let always = if number == 0 {
                    vec![">"]
                } else {
                    vec!["$JS.API.INFO", "trace.>", "$MQTT.store.>"]
                };
                User {
                    name: format!("{name}-{number}"),
                    publish_allow: [always, some(0.6)].concat(),
                    publish_deny: some(0.15),
                    subscribe_deny: some(0.3),
                }
            };
            let users = (0..=RESTRICTED_USERS).map(user).collect();
            Account {
                name,
                users,
                streams,
                services,
            }
        };
        World {
            accounts: (0..ACCOUNTS).map(account).collect(),
        }
    }

    /// The entries of an `accounts` block.
    pub fn config(&self) -> String {
        let entry = |(index, account): (usize, &Account)| {
            let from = |other: usize, subject| json!({"account": self.accounts[other].name, "subject": subject});
            let streams = account.streams.iter().map(|&(other, subject)| {
                json!({"stream": from(other, subject), "prefix": format!("from.{other}")})
            });
            let services = account.services.iter().map(|&(other, subject)| {
                json!({"service": from(other, subject), "to": format!("to.{other}.{subject}")})
            });
            let mut exports = Vec::new();
            for (kind, subject) in [("stream", "a.>"), ("service", "b.>")] {
                let imports_it = |other: &&Account| {
                    let imports = if kind == "stream" {
                        &other.streams
                    } else {
                        &other.services
                    };
                    imports.iter().any(|(exporter, _)| *exporter == index)
                };
                let names: Vec<_> = self
                    .accounts
                    .iter()
                    .filter(imports_it)
                    .map(|it| &it.name)
                    .collect();
                if !names.is_empty() {
                    exports.push(json!({kind: subject, "accounts": names}));
                }
            }
            let imports: Vec<Value> = streams.chain(services).collect();
            let users: Vec<Value> = account.users.iter().map(User::config).collect();
            let config = json!({"jetstream": "enabled", "users": users, "exports": exports, "imports": imports});
            format!("{:?}: {config:#}\n", account.name)
        };
        self.accounts.iter().enumerate().map(entry).collect()
    }

    /// Everywhere a message goes that is published in this account.
    pub fn places(&self, account: usize, subject: &[u8]) -> Vec<Place> {
        let place = |account, subject: &[u8], is_request| Place {
            account,
            subject: subject.to_vec(),
            is_request,
        };
        let mut places = vec![place(account, subject, false)];
        for (importer, other) in self.accounts.iter().enumerate() {
            if other
                .streams
                .iter()
                .any(|(from, filter)| *from == account && matches(filter, subject))
            {
                let subject = [format!("from.{account}.").as_bytes(), subject].concat();
                places.push(place(importer, &subject, false));
            }
        }
        for (exporter, filter) in &self.accounts[account].services {
            let there = subject.strip_prefix(format!("to.{exporter}.").as_bytes());
            let there = there.filter(|there| matches(filter, there));
            places.extend(there.map(|there| place(*exporter, there, true)));
        }
        places
    }
}

impl User {
    pub fn may_publish(&self, subject: &[u8]) -> bool {
        any_matches(&self.publish_allow, subject) && !any_matches(&self.publish_deny, subject)
    }

    pub fn may_receive(&self, subject: &[u8]) -> bool {
        !any_matches(&self.subscribe_deny, subject)
    }

    fn config(&self) -> Value {
        let publish = json!({"allow": self.publish_allow, "deny": self.publish_deny});
        let subscribe = json!({"deny": self.subscribe_deny});
        let permissions = json!({"publish": publish, "subscribe": subscribe});
        json!({"user": self.name, "password": "p", "permissions": permissions})
    }
}

pub fn any_matches(filters: &[&str], subject: &[u8]) -> bool {
    filters.iter().any(|filter| matches(filter, subject))
}

fn matches(filter: &str, subject: &[u8]) -> bool {
    let mut tokens = subject.split(|byte| *byte == b'.');
    for wanted in filter.split('.') {
        match tokens.next() {
            Some(_) if wanted == ">" => return true,
            Some(token) if wanted == "*" || wanted.as_bytes() == token => {}
            _ => return false,
        }
    }
    tokens.next().is_none()
}
