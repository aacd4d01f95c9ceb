//! A connection to one account.

use anyhow::{Context as _, Result};
use async_nats::ConnectOptions;
pub(crate) use client::StreamInfo;
use client::codes::NOT_ENABLED_FOR_ACCOUNT;
use client::{Endpoint, Login, unless};
use jetstream_api::account::AccountInfo;
use serde_json::Value;

pub struct Account {
    /// The account's name in backups.
    pub name: String,
    pub(crate) api: Endpoint,
}

impl Account {
    /// `creds` is the text of a credentials file.
    pub async fn with_creds(name: &str, login: &Login, creds: &str) -> Result<Account> {
        let options = ConnectOptions::with_credentials(creds).context("invalid credentials")?;
        Account::connect(name, login, options).await
    }

    pub async fn connect(name: &str, login: &Login, options: ConnectOptions) -> Result<Account> {
        let api = Endpoint::connect("server", login, options.name("weir backup")).await;
        Ok(Account {
            name: name.to_owned(),
            api: api.with_context(|| format!("account {name}"))?,
        })
    }

    /// `None` if the account has no JetStream.
    pub(crate) async fn stream_names(&self) -> Result<Option<Vec<String>>> {
        let names = self.api.list("STREAM.NAMES", "streams").await;
        unless(NOT_ENABLED_FOR_ACCOUNT, names)
    }

    /// The first page of the streams whose subjects overlap this one.
    pub(crate) async fn streams_on(&self, subject: &str) -> Result<Vec<String>> {
        let body = serde_json::json!({"subject": subject});
        let mut page: Value = self.api.call("STREAM.NAMES", &body).await?;
        let names: Option<Vec<String>> = serde_json::from_value(page["streams"].take())?;
        Ok(names.unwrap_or_default())
    }

    /// The account's usage and limits.
    pub(crate) async fn info(&self) -> Result<AccountInfo> {
        self.api.call("INFO", &Value::Null).await
    }

    /// Whether `info` came from the connected server itself, and that server is standalone.
    pub(crate) fn is_standalone(&self, info: &AccountInfo) -> bool {
        let server = self.api.client.server_info();
        let domain = info.domain.as_str();
        server.cluster.is_none() && server.jetstream && server.domain.unwrap_or_default() == domain
    }

    pub(crate) async fn stream(&self, name: &str) -> Result<Option<StreamInfo>> {
        self.api.find_stream(name).await
    }
}
