//! A connection to one account.

use anyhow::{Context as _, Result};
use async_nats::ConnectOptions;
use migrate::endpoint::{STREAM_NOT_FOUND, unless};
use migrate::{Endpoint, Login};
use serde::Deserialize;
use serde_json::Value;

const NOT_ENABLED_FOR_ACCOUNT: u64 = 10039;

pub struct Account {
    /// What backups call it.
    pub name: String,
    pub(crate) api: Endpoint,
}

#[derive(Debug, Deserialize)]
pub(crate) struct StreamInfo {
    pub config: Value,
    pub state: State,
    #[serde(default)]
    pub created: String,
}

#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct State {
    pub messages: u64,
    pub bytes: u64,
    pub first_seq: u64,
    pub last_seq: u64,
}

impl Account {
    /// `creds` is the text of a credentials file.
    pub async fn with_creds(name: &str, login: &Login, creds: &str) -> Result<Account> {
        let options = ConnectOptions::with_credentials(creds).context("invalid credentials")?;
        Account::connect(name, login, options).await
    }

    pub async fn connect(name: &str, login: &Login, options: ConnectOptions) -> Result<Account> {
        let api = Endpoint::connect_with("server", login, options.name("weir backup")).await;
        Ok(Account {
            name: name.to_owned(),
            api: api.with_context(|| format!("account {name}"))?,
        })
    }

    /// An account without JetStream has none.
    pub(crate) async fn stream_names(&self) -> Result<Vec<String>> {
        let names = self.api.list("STREAM.NAMES", "streams").await;
        Ok(unless(NOT_ENABLED_FOR_ACCOUNT, names)?.unwrap_or_default())
    }

    pub(crate) async fn stream(&self, name: &str) -> Result<Option<StreamInfo>> {
        let call = format!("STREAM.INFO.{name}");
        unless(STREAM_NOT_FOUND, self.api.call(&call, &Value::Null).await)
    }
}
