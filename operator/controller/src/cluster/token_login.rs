//! Copies the API server's ServiceAccount keys into the brokers' configuration, and reports whether brokers can verify tokens.
//!
//! Brokers never contact the API server, so logins keep working during its outage.
//! The last known keys are also stored in the configuration Secret, so a failure to fetch them changes nothing.

use api::Reason;
use api::cluster::{Cluster, TOKEN_LOGIN_READY};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::{Client, ResourceExt};
use reconcile::token_login::{Config, Issuers, ServiceAccountKeys};
use serde::Deserialize;

use crate::conditions::ConditionState;
use crate::explain::chain;
use crate::names;

const DISCOVERY_PATH: &str = "/.well-known/openid-configuration";
/// A fixed path, because the `jwks_uri` in the discovery document may be an address outside the cluster.
const JWKS_PATH: &str = "/openid/v1/jwks";
/// The entry of the configuration Secret that holds the last known keys.
const KEYS_FILE: &str = "service-account-keys.json";
/// How many problems the condition lists.
const NAMED_MAX: usize = 8;

#[derive(Clone, Debug, Default)]
pub struct TokenLogin {
    pub config: Config,
    keys: Option<ServiceAccountKeys>,
    /// Why the API server's current keys could not be fetched.
    read_error: Option<String>,
}

/// An issuer in a broker's `varz`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct IssuerReport {
    name: String,
    keys: usize,
    error: Option<String>,
}

/// Fetches the keys and builds the issuers' configuration. `config` is the current configuration Secret.
pub async fn read(cluster: &Cluster, client: &Client, config: Option<&Secret>) -> TokenLogin {
    let issuers = Issuers {
        namespace: cluster.namespace().unwrap_or_default(),
        cluster: cluster.name_any(),
        spec: cluster.spec.token_login.clone().unwrap_or_default(),
        is_on_kubernetes: true,
    };
    let (keys, read_error) = match issuers.spec.service_accounts {
        None => (None, None),
        Some(_) => match fetch(client).await {
            Ok(keys) => (Some(keys), None),
            Err(error) => (stored(config), Some(error)),
        },
    };
    TokenLogin {
        config: issuers.config(keys.as_ref(), Some(names::DATA_PATH)),
        keys,
        read_error,
    }
}

async fn fetch(client: &Client) -> Result<ServiceAccountKeys, String> {
    let get = async |path: &str| {
        let request = http::Request::get(path).body(Vec::new());
        let text = client.request_text(request.map_err(|error| chain(&error))?);
        text.await
            .map_err(|error| format!("{path}: {}", chain(&error)))
    };
    ServiceAccountKeys::new(&get(DISCOVERY_PATH).await?, &get(JWKS_PATH).await?)
}

fn stored(config: Option<&Secret>) -> Option<ServiceAccountKeys> {
    serde_json::from_slice(&config?.data.as_ref()?.get(KEYS_FILE)?.0).ok()
}

impl TokenLogin {
    /// The entry for the configuration Secret.
    pub fn file(&self) -> Option<(String, ByteString)> {
        let json = serde_json::to_vec(self.keys.as_ref()?).ok()?;
        Some((KEYS_FILE.to_owned(), ByteString(json)))
    }

    pub fn condition<'a>(
        &self,
        brokers: impl Iterator<Item = Broker<'a>>,
    ) -> Option<ConditionState> {
        let state = |reason: Reason, problems: &[String]| {
            let named = problems[..problems.len().min(NAMED_MAX)].join("; ");
            Some(ConditionState::new(TOKEN_LOGIN_READY, false, reason, named))
        };
        if !self.config.problems.is_empty() {
            return state(Reason::InvalidSpec, &self.config.problems);
        }
        if let Some(error) = &self.read_error {
            let effect = match self.keys {
                Some(_) => "brokers keep the last ones",
                None => "no ServiceAccount can log in",
            };
            let problem = format!("cannot read the API server's keys, so {effect}: {error}");
            return state(Reason::IssuerKeysUnavailable, &[problem]);
        }
        if self.config.fields.is_empty() {
            return None;
        }
        let (mut pending, mut failures, mut has_broker) = (Vec::new(), Vec::new(), false);
        for Broker {
            name,
            is_current,
            issuers,
        } in brokers
        {
            has_broker = true;
            if !is_current {
                pending.push(format!("{name} has yet to load the configuration"));
                continue;
            }
            for issuer in issuers {
                let field = self.config.fields.get(&issuer.name).unwrap_or(&issuer.name);
                match (&issuer.error, issuer.keys) {
                    (Some(error), keys) => {
                        failures.push(format!("{name} has {keys} keys of {field}: {error}"));
                    }
                    (None, 0) => pending.push(format!("{name} is fetching the keys of {field}")),
                    (None, _) => {}
                }
            }
        }
        if !has_broker {
            pending.push("no broker is running".to_owned());
        }
        match (failures.is_empty(), pending.is_empty()) {
            (false, _) => state(Reason::IssuerKeysUnavailable, &failures),
            (true, false) => state(Reason::BrokerNotReady, &pending),
            (true, true) => {
                let message = "all running brokers have the keys of all issuers";
                Some(ConditionState::new(
                    TOKEN_LOGIN_READY,
                    true,
                    Reason::KeysLoaded,
                    message,
                ))
            }
        }
    }
}

/// A broker that responded.
pub struct Broker<'a> {
    pub name: &'a str,
    /// The broker has loaded its desired configuration.
    pub is_current: bool,
    pub issuers: &'a [IssuerReport],
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use kube::client::Body;
    use serde_json::{Value, json};

    use super::*;

    /// Calls `read` against an API server that has this key, or that refuses the request if it is `None`.
    async fn read_where(key_id: Option<&'static str>, config: Option<&Secret>) -> TokenLogin {
        let service = tower::service_fn(move |request: http::Request<Body>| {
            let key = json!({"kty": "RSA", "kid": key_id, "n": "AQAB", "e": "AQAB"});
            let (code, response) = match (key_id, request.uri().path()) {
                (Some(_), DISCOVERY_PATH) => (200, json!({"issuer": "https://kubernetes"})),
                (Some(_), JWKS_PATH) => (200, json!({"keys": [key]})),
                _ => (
                    403,
                    json!({"kind": "Status", "status": "Failure", "message": "forbidden", "code": 403}),
                ),
            };
            let body = Body::from(response.to_string().into_bytes());
            async move { http::Response::builder().status(code).body(body) }
        });
        let spec = serde_json::from_value(json!({"tokenLogin": {"serviceAccounts": {}}}));
        let mut cluster = Cluster::new("main", spec.expect("a spec"));
        cluster.metadata.namespace = Some("infra".to_owned());
        read(&cluster, &Client::new(service, "default"), config).await
    }

    fn verdict(login: &TokenLogin, is_current: bool, issuers: Value) -> (&'static str, String) {
        let issuers: Vec<IssuerReport> = serde_json::from_value(issuers).expect("reports");
        let broker = Broker {
            name: "main-0",
            is_current,
            issuers: &issuers,
        };
        let state = login.condition([broker].into_iter()).expect("a condition");
        assert_eq!(state.holds, Some(state.reason == "KeysLoaded"));
        (state.reason.as_str(), state.message)
    }

    #[tokio::test]
    async fn brokers_keep_the_last_keys_until_the_api_server_has_others() {
        let first = read_where(Some("first"), None).await;
        let secret = Secret {
            data: Some(BTreeMap::from_iter(first.file())),
            ..Secret::default()
        };
        let refused = read_where(None, Some(&secret)).await;
        assert_eq!(
            (&refused.config, refused.file()),
            (&first.config, first.file())
        );
        let (reason, message) = verdict(&refused, true, json!([]));
        assert_eq!(reason, "IssuerKeysUnavailable");
        assert!(
            message.contains("keep the last") && message.contains("forbidden"),
            "{message}"
        );

        let rotated = read_where(Some("second"), Some(&secret))
            .await
            .config
            .statement;
        assert!(rotated.contains("second") && !rotated.contains("first"));
        assert_eq!(read_where(None, None).await.config.statement, "");
    }

    #[tokio::test]
    async fn the_condition_holds_only_if_brokers_report_keys() {
        let login = read_where(Some("first"), None).await;
        let name = "infra/main/serviceaccounts";
        let loaded = json!([{"name": name, "keys": 1}]);
        assert_eq!(verdict(&login, true, loaded.clone()).0, "KeysLoaded");
        for (is_current, issuers, text) in [
            (false, loaded, "yet to load"),
            (true, json!([{"name": name, "keys": 0}]), "is fetching"),
            (
                true,
                json!([{"name": name, "keys": 2, "error": "503"}]),
                "2 keys of tokenLogin.serviceAccounts: 503",
            ),
        ] {
            let (reason, message) = verdict(&login, is_current, issuers);
            assert!(
                reason != "KeysLoaded" && message.contains(text),
                "{message}"
            );
        }
        assert_eq!(TokenLogin::default().condition(std::iter::empty()), None);
    }
}
