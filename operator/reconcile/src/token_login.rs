//! Converts a Cluster's `tokenLogin` to broker configuration, and derives the tokens that each User accepts. Pure.
//!
//! Tenants are isolated by construction. A User's selector is built from its own namespace, which is part of a ServiceAccount's
//! subject and of the name under which brokers know an OIDC issuer. Issuer names also contain the Cluster's name, because the
//! account JWTs of a super-cluster reach brokers that trust other Kubernetes clusters.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use api::cluster::{OidcIssuer, TokenLimits, TokenLogin};
use api::{Duration, UserSpec};
use identity::token::{KeySet, Selector};
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use settings::options::is_key_url;
use sha2::{Digest, Sha256};

/// The default lifetime of a projected token. A deleted pod's token works until it expires.
const SERVICE_ACCOUNT_LIFETIME: Duration = Duration::from_secs(3600);

/// The issuers that one Cluster trusts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Issuers {
    /// The Cluster's namespace.
    pub namespace: String,
    pub cluster: String,
    pub spec: TokenLogin,
    /// False under `weir up`.
    pub is_on_kubernetes: bool,
}

/// The issuer and public keys of the API server's ServiceAccount tokens.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceAccountKeys {
    issuer: String,
    jwks: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Config {
    /// The `token_issuers` option, with its newline; empty if no issuer is usable.
    pub statement: String,
    /// The Cluster field that each issuer comes from, by the issuer name that brokers report.
    pub fields: BTreeMap<String, String>,
    /// A message for each issuer that is omitted.
    pub problems: Vec<String>,
}

/// The tokens that one User accepts.
pub(crate) struct UserTokens {
    pub(crate) selector: Selector,
    /// The audience that the tokens need, or why the Cluster accepts none of them.
    pub(crate) audience: Result<String, String>,
}

impl ServiceAccountKeys {
    /// Parses the API server's discovery document and key set.
    ///
    /// # Errors
    /// If brokers could not use them.
    pub fn new(discovery: &str, jwks: &str) -> Result<ServiceAccountKeys, String> {
        let parse = |text| serde_json::from_str::<Value>(text).unwrap_or_default();
        let discovery = parse(discovery);
        let issuer = discovery["issuer"].as_str().filter(|it| is_line(it));
        let issuer = issuer.ok_or("the discovery document names no issuer")?;
        let usable = KeySet::parse(jwks.as_bytes()).and_then(|keys| keys.usable());
        usable.map_err(|error| error.to_string())?;
        // API servers may list the same keys in different orders, which must not cause reloads.
        let mut keys = parse(jwks)["keys"].as_array().cloned().unwrap_or_default();
        keys.sort_by_cached_key(Value::to_string);
        Ok(ServiceAccountKeys {
            issuer: issuer.to_owned(),
            jwks: json!({"keys": keys}).to_string(),
        })
    }
}

impl Issuers {
    /// Builds the broker configuration. Brokers cache fetched keys in `cache_dir`, if it is set.
    pub fn config(&self, keys: Option<&ServiceAccountKeys>, cache_dir: Option<&str>) -> Config {
        let mut desired = Vec::new();
        if let Some((limits, keys)) = self.spec.service_accounts.as_ref().zip(keys) {
            let entry = self.service_account_entry(limits, keys);
            desired.push(("tokenLogin.serviceAccounts".to_owned(), entry));
        }
        for (index, oidc) in self.spec.oidc.iter().enumerate() {
            let entry = self.oidc_entry(index, oidc, cache_dir);
            desired.push((format!("tokenLogin.oidc[{index}]"), entry));
        }
        let (mut config, mut entries) = (Config::default(), Vec::<Value>::new());
        for (field, entry) in desired {
            match entry {
                Ok(entry) => {
                    let name = entry["name"].as_str().unwrap_or_default();
                    config.fields.insert(name.to_owned(), field);
                    entries.push(entry);
                }
                Err(problem) => config.problems.push(format!("{field}: {problem}")),
            }
        }
        if !entries.is_empty() {
            config.statement = format!("token_issuers: {}\n", Value::from(entries));
        }
        config
    }

    /// The tokens that a User in `namespace` accepts. `None` if it does not log in with a token.
    pub(crate) fn tokens_of(&self, namespace: &str, user: &UserSpec) -> Option<UserTokens> {
        if !user.auth_method.is_token() {
            return None;
        }
        if let Some(oidc) = &user.oidc {
            let name = self.oidc_name(namespace, &oidc.issuer);
            return Some(UserTokens {
                audience: self.oidc_audience(&name, namespace, &oidc.issuer),
                selector: Selector::new(name, &oidc.claims),
            });
        }
        let account = user.service_account_name.as_deref().unwrap_or_default();
        let subject = format!("system:serviceaccount:{namespace}:{account}");
        let audience = match (self.is_on_kubernetes, &self.spec.service_accounts) {
            (true, Some(_)) => Ok(self.service_account_audience()),
            (true, None) => Err(format!(
                "Cluster {}/{} does not accept ServiceAccount tokens; set its tokenLogin.serviceAccounts",
                self.namespace, self.cluster
            )),
            (false, _) => Err(
                "ServiceAccount tokens exist only on Kubernetes; to run locally, use authMethod: JWT, Password or OIDC"
                    .to_owned(),
            ),
        };
        let claims = BTreeMap::from([("sub".to_owned(), subject)]);
        let selector = Selector::new(self.service_account_name(), &claims);
        Some(UserTokens { selector, audience })
    }

    fn service_account_name(&self) -> String {
        format!("{}/{}/serviceaccounts", self.namespace, self.cluster)
    }

    fn service_account_audience(&self) -> String {
        format!("{}/{}/{}", api::GROUP, self.namespace, self.cluster)
    }

    fn oidc_name(&self, namespace: &str, name: &str) -> String {
        format!(
            "{}/{}/oidc/{namespace}/{name}",
            self.namespace, self.cluster
        )
    }

    fn name_of(&self, oidc: &OidcIssuer) -> String {
        let namespace = oidc.namespace.as_ref().unwrap_or(&self.namespace);
        self.oidc_name(namespace, &oidc.name)
    }

    fn oidc_audience(&self, name: &str, namespace: &str, given: &str) -> Result<String, String> {
        let mut listed = self.spec.oidc.iter().enumerate();
        let (index, oidc) = listed.find(|(_, it)| self.name_of(it) == name).ok_or_else(|| {
            format!(
                "the Cluster has no issuer {given} for namespace {namespace}; add it to the Cluster's tokenLogin.oidc"
            )
        })?;
        match self.oidc_entry(index, oidc, None) {
            Ok(_) => Ok(oidc.audience.clone()),
            Err(problem) => Err(format!("the Cluster's tokenLogin.oidc[{index}]: {problem}")),
        }
    }

    fn service_account_entry(
        &self,
        limits: &TokenLimits,
        keys: &ServiceAccountKeys,
    ) -> Result<Value, String> {
        let entry = json!({
            "name": self.service_account_name(),
            "issuer": keys.issuer,
            "audience": self.service_account_audience(),
            "jwks": keys.jwks,
        });
        let limits = TokenLimits {
            max_token_lifetime: limits.max_token_lifetime.or(Some(SERVICE_ACCOUNT_LIFETIME)),
            ..*limits
        };
        with_limits(entry, &limits)
    }

    /// Builds an OIDC issuer's entry. Rejects any setting that would keep a broker from starting.
    fn oidc_entry(
        &self,
        index: usize,
        oidc: &OidcIssuer,
        cache_dir: Option<&str>,
    ) -> Result<Value, String> {
        let name = self.name_of(oidc);
        let url = oidc.jwks_url.as_ref().unwrap_or(&oidc.issuer);
        let is_same = |other: &OidcIssuer| {
            self.name_of(other) == name
                || (&other.issuer, &other.audience) == (&oidc.issuer, &oidc.audience)
        };
        let problem = if self.spec.oidc[..index].iter().any(is_same) {
            Some("repeats the name and namespace, or the issuer and audience, of an earlier entry")
        } else if !is_line(&oidc.issuer) || !is_line(&oidc.audience) {
            Some("issuer and audience must not contain control characters")
        } else if self.spec.service_accounts.is_some()
            && oidc.audience == self.service_account_audience()
        {
            Some("this audience is reserved for ServiceAccounts")
        } else if !is_key_url(url) {
            Some("jwksUrl, or else issuer, must be an https URL without credentials")
        } else if oidc
            .ca_bundle
            .as_ref()
            .is_some_and(|pem| !is_ca_bundle(pem))
        {
            Some("caBundle must be one or more PEM certificates")
        } else {
            None
        };
        if let Some(problem) = problem {
            return Err(problem.to_owned());
        }
        let mut entry = json!({"name": name, "issuer": oidc.issuer, "audience": oidc.audience});
        // Brokers share one fetch, and so one file, between entries whose options are equal.
        let source = json!([url, oidc.jwks_url, oidc.ca_bundle]).to_string();
        let hash = data_encoding::HEXLOWER.encode(&Sha256::digest(source)[..8]);
        let cache = cache_dir.map(|dir| format!("{dir}/token-keys-{hash}.json"));
        for (option, text) in [
            ("jwks_url", &oidc.jwks_url),
            ("ca", &oidc.ca_bundle),
            ("cache_file", &cache),
        ] {
            if let Some(text) = text {
                entry[option] = text.as_str().into();
            }
        }
        with_limits(entry, &oidc.limits)
    }
}

fn with_limits(mut entry: Value, limits: &TokenLimits) -> Result<Value, String> {
    for (option, duration) in [
        ("max_token_lifetime", limits.max_token_lifetime),
        ("max_session_age", limits.max_session_age),
    ] {
        match duration.map(Duration::as_secs) {
            Some(0) => return Err("maxTokenLifetime and maxSessionAge must be at least 1s".into()),
            Some(seconds) => entry[option] = format!("{seconds}s").into(),
            None => {}
        }
    }
    Ok(entry)
}

/// Whether the text is non-empty and has no control characters, most of which the configuration language cannot escape.
fn is_line(text: &str) -> bool {
    !text.is_empty() && !text.contains(char::is_control)
}

fn is_ca_bundle(pem: &str) -> bool {
    let mut roots = RootCertStore::empty();
    let mut certificates = CertificateDer::pem_slice_iter(pem.as_bytes());
    certificates.all(|found| found.is_ok_and(|certificate| roots.add(certificate).is_ok()))
        && !roots.is_empty()
        && !pem.contains(|c: char| c.is_control() && !matches!(c, '\t' | '\r' | '\n'))
}
