//! The settings of a connection.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use async_nats::{AuthError, ConnectOptions};
use nkeys::KeyPair;

#[derive(Clone, Debug, Default)]
pub struct Login {
    /// Without credentials.
    pub urls: Vec<String>,
    pub credentials: Credentials,
    pub ca: Option<PathBuf>,
    /// Certificate and key.
    pub identity: Option<(PathBuf, PathBuf)>,
    pub tls_first: bool,
    /// The JetStream domain, if it is not the server's own.
    pub domain: Option<String>,
    /// The prefix under which the JetStream API is imported. A domain takes precedence.
    pub api_prefix: Option<String>,
    pub inbox_prefix: Option<String>,
    /// Replaces the command's own timeout for requests.
    pub timeout: Option<Duration>,
    /// Replaces the command's own name for the connection.
    pub name: Option<String>,
}

/// A JWT may accompany a password or token, which an authentication service then checks.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Credentials {
    /// Name and password.
    pub user: Option<(String, String)>,
    pub token: Option<String>,
    pub jwt: Option<String>,
    /// Of the JWT's user or, without a JWT, of an NKey user.
    pub seed: Option<String>,
}

impl Login {
    /// The prefix of the JetStream API's subjects.
    pub fn api(&self) -> String {
        match (&self.domain, &self.api_prefix) {
            (None, Some(prefix)) => prefix.clone(),
            (domain, _) => crate::api_prefix(domain.as_deref()),
        }
    }

    /// Whether the settings rule out a server without TLS.
    pub fn requires_tls(&self) -> bool {
        self.ca.is_some() || self.identity.is_some() || self.tls_first
    }

    /// Adds the settings that are set to `options`.
    pub fn apply(&self, options: ConnectOptions) -> ConnectOptions {
        let mut options = self.credentials.apply(options);
        if let Some(path) = self.ca.clone() {
            options = options.add_root_certificates(path);
        }
        if let Some((certificate, key)) = self.identity.clone() {
            options = options.add_client_certificate(certificate, key);
        }
        if self.tls_first {
            options = options.tls_first();
        }
        if let Some(prefix) = &self.inbox_prefix {
            options = options.custom_inbox_prefix(prefix);
        }
        if let Some(name) = &self.name {
            options = options.name(name);
        }
        options
    }
}

impl Credentials {
    /// From a credentials file.
    pub fn read(path: &Path) -> Result<Credentials> {
        let text = std::fs::read_to_string(path);
        let text = text.with_context(|| format!("cannot read {}", path.display()))?;
        Credentials::from_creds(&text)
            .with_context(|| format!("invalid credentials file {}", path.display()))
    }

    /// From the text of a credentials file. Errors do not quote it.
    pub fn from_creds(text: &str) -> Result<Credentials> {
        // Every JWT starts with the encoding of `{"`.
        let jwt = line_starting(text, "eyJ").context("no user JWT")?;
        Ok(Credentials {
            jwt: Some(jwt.to_owned()),
            ..Credentials::from_seed(text)?
        })
    }

    /// From a text with a user's seed on a line of its own. Errors do not quote it.
    pub fn from_seed(text: &str) -> Result<Credentials> {
        let seed = line_starting(text, "SU").filter(|seed| KeyPair::from_seed(seed).is_ok());
        let seed = seed.ok_or_else(|| anyhow!("no valid user seed, which starts with SU"))?;
        Ok(Credentials {
            seed: Some(seed.to_owned()),
            ..Credentials::default()
        })
    }

    pub fn is_empty(&self) -> bool {
        *self == Credentials::default()
    }

    pub fn apply(&self, mut options: ConnectOptions) -> ConnectOptions {
        let Credentials {
            user,
            token,
            jwt,
            seed,
        } = self.clone();
        if let Some((name, password)) = user {
            options = options.user_and_password(name, password);
        }
        if let Some(token) = token {
            options = options.token(token);
        }
        match (jwt, seed) {
            (None, None) => options,
            (None, Some(seed)) => options.nkey(seed),
            (Some(jwt), seed) => options.jwt(jwt, move |nonce| {
                let sign = |seed: &String| KeyPair::from_seed(seed)?.sign(&nonce);
                // A bearer token needs no signature.
                let signature = seed.as_ref().map_or(Ok(Vec::new()), sign);
                std::future::ready(signature.map_err(AuthError::new))
            }),
        }
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").finish_non_exhaustive()
    }
}

fn line_starting<'a>(text: &'a str, start: &str) -> Option<&'a str> {
    let mut lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
    lines.find(|line| line.starts_with(start))
}
