//! The rows of the matrix.

use std::sync::Arc;

use serde_json::{Value, json};

use crate::jwt::{Key, merged};

/// A server configuration and the clients that try it.
#[derive(Clone, Default)]
pub struct Mode {
    pub name: String,
    pub config: Value,
    /// Options that only Weir gets, over those of `config`.
    pub weir_config: Value,
    pub flags: Vec<&'static str>,
    pub cases: Vec<Case>,
    /// How the callout service logs in, if there is one.
    pub service: Option<Credentials>,
}

#[derive(Clone)]
pub struct Case {
    pub name: String,
    pub credentials: Credentials,
    /// What the client presents to Weir instead, if nats-server has no such credentials.
    pub weir_credentials: Option<Credentials>,
    /// An unrestricted user of the account that the client should end up in.
    pub peer: Credentials,
    pub response: Option<Response>,
}

#[derive(Clone, Default)]
pub struct Credentials {
    /// Fields of `CONNECT`.
    pub fields: Value,
    /// Signs the nonce.
    pub key: Option<Key>,
    pub tls: Option<Arc<rustls::ClientConfig>>,
}

/// What the callout service responds: claims that override those of a valid response.
#[derive(Clone)]
pub struct Response {
    pub claims: Value,
    pub signer: Key,
    pub user: Value,
    pub user_signer: Key,
}

impl Mode {
    pub fn new(name: &str, config: Value, cases: Vec<Case>) -> Mode {
        Mode {
            name: name.to_owned(),
            config,
            cases,
            ..Mode::default()
        }
    }

    /// The mode as Weir runs it.
    pub fn for_weir(&self) -> Mode {
        let mut mode = self.clone();
        mode.config = merged(mode.config, &self.weir_config);
        for case in &mut mode.cases {
            if let Some(credentials) = case.weir_credentials.take() {
                case.credentials = credentials;
            }
        }
        mode
    }
}

impl Case {
    pub fn new(name: &str, credentials: Credentials, peer: &Credentials) -> Case {
        Case {
            name: name.to_owned(),
            credentials,
            weir_credentials: None,
            peer: peer.clone(),
            response: None,
        }
    }
}

impl Credentials {
    pub fn new(fields: Value) -> Credentials {
        Credentials {
            fields,
            ..Credentials::default()
        }
    }

    pub fn password(user: &str, password: &str) -> Credentials {
        Credentials::new(json!({"user": user, "pass": password}))
    }

    pub fn signed_by(self, key: &Key) -> Credentials {
        Credentials {
            key: Some(key.clone()),
            ..self
        }
    }
}
