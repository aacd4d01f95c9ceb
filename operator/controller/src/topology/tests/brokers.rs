//! Brokers in memory that check logins and keep accounts apart.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use identity::jwt::{AccountClaims, GenericClaims, SigningKey, UserClaims};
use parking_lot::Mutex;
use reconcile::{Broker, Caller, RequestError};
use serde_json::{Value, json};
use tokio::sync::Notify;

/// Kills the operator at one of its requests, once `requests_left` is set.
pub struct Fuse {
    pub requests_left: AtomicI64,
    pub blown: Notify,
}

impl Default for Fuse {
    fn default() -> Fuse {
        Fuse {
            requests_left: AtomicI64::new(i64::MAX),
            blown: Notify::new(),
        }
    }
}

impl Fuse {
    pub async fn pass(&self) {
        if self.requests_left.fetch_sub(1, Ordering::Relaxed) == 0 {
            self.blown.notify_one();
            std::future::pending().await
        }
    }
}

pub struct Asset {
    pub config: Value,
    pub messages: u64,
}

#[derive(Default)]
pub struct State {
    pub claims: BTreeMap<String, String>,
    /// The assets by account, and by `STREAM` or `STREAM.CONSUMER`. They stay when their account's claims are deleted.
    pub assets: BTreeMap<String, BTreeMap<String, Asset>>,
}

#[derive(Default)]
pub struct Brokers {
    pub state: Mutex<State>,
    pub fuse: Arc<Fuse>,
}

impl State {
    fn login(&self, caller: &Caller) -> Option<String> {
        match caller {
            Caller::Account(key) => {
                Some(key.public_key()).filter(|key| self.claims.contains_key(key))
            }
            Caller::Creds(creds) => {
                let user = UserClaims::decode(&creds.jwt).unwrap();
                let account =
                    AccountClaims::decode(self.claims.get(&user.body.issuer_account)?).unwrap();
                account
                    .body
                    .signing_keys
                    .contains(&SigningKey::Plain(user.issuer))
                    .then_some(account.subject)
            }
            _ => None,
        }
    }

    fn serve(&mut self, caller: &Caller, subject: &str, payload: &str) -> Option<String> {
        let response = match &Vec::from_iter(subject.split('.'))[..] {
            ["$SYS", "REQ", "ACCOUNT", account, "CLAIMS", "LOOKUP"] => {
                return Some(self.claims.get(*account).cloned().unwrap_or_default());
            }
            ["$SYS", "REQ", "CLAIMS", "LIST"] => {
                json!({"data": Vec::from_iter(self.claims.keys())})
            }
            ["$SYS", "REQ", "CLAIMS", "UPDATE"] => {
                self.claims.insert(
                    AccountClaims::decode(payload).unwrap().subject,
                    payload.to_owned(),
                );
                json!({})
            }
            ["$SYS", "REQ", "CLAIMS", "DELETE"] => {
                let request = GenericClaims::decode(payload).unwrap();
                self.claims
                    .remove(request.body.0["accounts"][0].as_str().unwrap());
                json!({})
            }
            ["$SYS", "REQ", "SERVER", "PING", "JSZ"] => {
                json!({"data": {"config": {"max_storage": u64::MAX, "max_memory": u64::MAX}}})
            }
            ["$SYS", ..] => json!({}),
            ["$JS", "API", "ACCOUNT", "PURGE", account] => {
                self.assets.remove(*account);
                json!({})
            }
            ["$JS", "API", request @ ..] => {
                let assets = self.assets.entry(self.login(caller)?).or_default();
                jetstream(
                    assets,
                    request,
                    serde_json::from_str(payload).unwrap_or_default(),
                )
            }
            // There is no other JetStream domain.
            ["$JS", _, "API", ..] => return None,
            other => panic!("{other:?}"),
        };
        Some(response.to_string())
    }
}

fn jetstream(assets: &mut BTreeMap<String, Asset>, request: &[&str], body: Value) -> Value {
    let [kind, verb, name @ ..] = request else {
        return json!({});
    };
    let name = name.join(".");
    let below = |assets: &BTreeMap<String, Asset>, stream: &str| {
        let parent = |name: &String| name.split_once('.').map_or("", |it| it.0) == stream;
        Vec::from_iter(assets.keys().filter(|name| parent(name)).cloned())
    };
    let info = |assets: &BTreeMap<String, Asset>, name: &str| match assets.get(name) {
        Some(Asset { config, messages }) => {
            let state = json!({
                "messages": messages, "bytes": messages * 100, "num_subjects": 1, "first_ts": "2020-01-01T00:00:00Z",
                "consumer_count": below(assets, name).len(),
            });
            match name.split_once('.') {
                Some((stream, name)) => {
                    json!({"name": name, "config": config, "num_pending": 0, "num_ack_pending": messages, "stream_name": stream})
                }
                None => json!({"config": config, "state": state}),
            }
        }
        None => json!({"error": {"code": 404, "err_code": 10059}}),
    };
    match *verb {
        "LIST" => {
            let all = Vec::from_iter(below(assets, &name).iter().map(|name| info(assets, name)));
            return json!({"total": all.len(), format!("{}s", kind.to_lowercase()): all});
        }
        "DELETE" => {
            assets.retain(|other, _| *other != name && !other.starts_with(&format!("{name}.")));
            return json!({});
        }
        "CREATE" | "UPDATE" => {
            let config = body.get("config").unwrap_or(&body).clone();
            let messages = assets
                .get(&name)
                .filter(|old| !drops_messages(kind, &old.config, &config))
                .map_or(0, |asset| asset.messages);
            assets.insert(name.clone(), Asset { config, messages });
        }
        _ => {}
    }
    info(assets, &name)
}

/// Whether an update empties a stream or consumer. The tests change limits only to values that the contents exceed.
fn drops_messages(kind: &str, old: &Value, new: &Value) -> bool {
    let is_changed = |field: &str| old[field] != new[field];
    let is_limited = |field: &str| is_changed(field) && new[field].as_i64() > Some(0);
    match kind {
        "STREAM" => {
            ["max_msgs", "max_bytes", "max_age", "max_msgs_per_subject"]
                .into_iter()
                .any(is_limited)
                || is_changed("retention") && new["retention"] == "interest"
        }
        _ => {
            ["max_deliver", "inactive_threshold"]
                .into_iter()
                .any(is_limited)
                || is_changed("filter_subjects")
        }
    }
}

impl Broker for Brokers {
    fn request<'a>(
        &'a self,
        caller: &'a Caller,
        subject: &'a str,
        payload: Vec<u8>,
        _: Duration,
    ) -> BoxFuture<'a, Result<Vec<u8>, RequestError>> {
        async move {
            self.fuse.pass().await;
            let response =
                self.state
                    .lock()
                    .serve(caller, subject, &String::from_utf8(payload).unwrap());
            response
                .map(String::into_bytes)
                .ok_or(RequestError::NotReachable(
                    "authorization violation".to_owned(),
                ))
        }
        .boxed()
    }

    fn gather<'a>(
        &'a self,
        caller: &'a Caller,
        subject: &'a str,
        payload: Vec<u8>,
    ) -> BoxFuture<'a, Result<Vec<Vec<u8>>, RequestError>> {
        self.request(caller, subject, payload, Duration::ZERO)
            .map(|it| it.map(|one| vec![one]))
            .boxed()
    }

    fn forget<'a>(&'a self, _: &'a Caller) -> BoxFuture<'a, ()> {
        async {}.boxed()
    }
}
