//! A connection to the source or the target, and its JetStream API.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use async_nats::{Client, ConnectOptions, ServerAddr};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::model::{Consumer, Stream, System};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// Attempts at a request while there is no leader.
pub(crate) const ATTEMPTS_MAX: u32 = 5;
pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(500);
/// Messages that may wait in one subscription: more than a batch of a reader, or the window of a backup.
const SUBSCRIPTION_CAPACITY: usize = 8192;

pub(crate) const TEMPORARILY_UNAVAILABLE: u64 = 10008;
const CONSUMER_NOT_FOUND: u64 = 10014;
const NO_MESSAGE_FOUND: u64 = 10037;
pub const STREAM_NOT_FOUND: u64 = 10059;

/// How to connect. A user and password, or a token, can also be part of the first URL.
#[derive(Clone, Debug, Default)]
pub struct Login {
    pub urls: Vec<String>,
    pub creds: Option<PathBuf>,
    pub ca: Option<PathBuf>,
    /// Certificate and key.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// The JetStream domain, if it is not the server's own.
    pub domain: Option<String>,
}

/// An error that a server has answered with, so the request had no effect.
#[derive(Debug, Default, Deserialize, thiserror::Error)]
#[serde(default)]
#[error("{description} ({err_code})")]
pub struct Refusal {
    err_code: u64,
    description: String,
}

/// A stored message as the API returns it.
#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Stored {
    pub seq: u64,
    subject: String,
    pub time: String,
    /// Base64, like `data`.
    pub hdrs: String,
    pub data: String,
}

pub struct Endpoint {
    /// What errors call it, such as "source".
    role: &'static str,
    pub client: Client,
    /// Such as `$JS.API`.
    pub(crate) api: String,
}

impl Endpoint {
    pub async fn connect(role: &'static str, login: &Login) -> Result<Endpoint> {
        Endpoint::connect_with(role, login, ConnectOptions::new().name("weir migrate")).await
    }

    /// The same, on top of options such as credentials that are in no file.
    pub async fn connect_with(
        role: &'static str,
        login: &Login,
        options: ConnectOptions,
    ) -> Result<Endpoint> {
        let urls = login.urls.iter().map(|url| url.parse::<ServerAddr>());
        let urls = urls.collect::<Result<Vec<_>, _>>();
        let urls = urls.with_context(|| format!("invalid URL of the {role}"))?;
        let mut options = options
            .request_timeout(Some(REQUEST_TIMEOUT))
            .subscription_capacity(SUBSCRIPTION_CAPACITY)
            // A leafnode hub or an advertised address must not lead this connection elsewhere.
            .ignore_discovered_servers();
        if let Some(url) = urls.first()
            && let Some(user) = url.username()
        {
            let decoded = |text| {
                percent_encoding::percent_decode_str(text)
                    .decode_utf8_lossy()
                    .into_owned()
            };
            options = match url.password() {
                Some(password) => options.user_and_password(decoded(user), decoded(password)),
                None => options.token(decoded(user)),
            };
        }
        if let Some(path) = &login.creds {
            let read = options.credentials_file(path).await;
            options =
                read.with_context(|| format!("invalid credentials file {}", path.display()))?;
        }
        if let Some(path) = &login.ca {
            options = options
                .add_root_certificates(path.clone())
                .require_tls(true);
        }
        if let Some((certificate, key)) = login.identity.clone() {
            options = options
                .add_client_certificate(certificate, key)
                .require_tls(true);
        }
        let client = options.connect(urls).await;
        let client = client.map_err(|error| anyhow!("cannot connect to the {role}: {error}"))?;
        let api = match &login.domain {
            Some(domain) => format!("$JS.{domain}.API"),
            None => "$JS.API".to_owned(),
        };
        Ok(Endpoint { role, client, api })
    }

    pub(crate) fn version(&self) -> (u32, u32) {
        let version = self.client.server_info().version;
        let mut numbers = version.split('.').map(|number| number.parse().unwrap_or(0));
        (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0))
    }

    /// One attempt. A body of `null` is sent as an empty one.
    pub async fn call_once<T: DeserializeOwned>(&self, call: &str, body: &Value) -> Result<T> {
        let payload = match body {
            Value::Null => String::new(),
            body => body.to_string(),
        };
        let answer = self
            .client
            .request(format!("{}.{call}", self.api), payload.into())
            .await;
        let answer = answer.map_err(|error| anyhow!("no response: {error}"));
        let parsed = answer.and_then(|answer| parse(&answer.payload));
        parsed.with_context(|| format!("{call} on the {}", self.role))
    }

    /// For requests that can be repeated.
    pub async fn call<T: DeserializeOwned>(&self, call: &str, body: &Value) -> Result<T> {
        for _ in 1..ATTEMPTS_MAX {
            match self.call_once(call, body).await {
                Err(error) if code(&error).is_none_or(|code| code == TEMPORARILY_UNAVAILABLE) => {
                    tokio::time::sleep(RETRY_DELAY).await;
                }
                result => return result,
            }
        }
        self.call_once(call, body).await
    }

    pub async fn act(&self, call: &str, body: &Value) -> Result<()> {
        self.call::<serde::de::IgnoredAny>(call, body)
            .await
            .map(drop)
    }

    pub(crate) async fn stream(&self, name: &str) -> Result<Stream> {
        self.call(&format!("STREAM.INFO.{name}"), &Value::Null)
            .await
    }

    pub(crate) async fn find_stream(&self, name: &str) -> Result<Option<Stream>> {
        unless(STREAM_NOT_FOUND, self.stream(name).await)
    }

    pub async fn update_stream(&self, name: &str, config: &Value) -> Result<()> {
        self.act(&format!("STREAM.UPDATE.{name}"), config).await
    }

    pub async fn delete_stream(&self, name: &str) -> Result<()> {
        let deleted = self
            .act(&format!("STREAM.DELETE.{name}"), &Value::Null)
            .await;
        unless(STREAM_NOT_FOUND, deleted).map(drop)
    }

    /// The first message at or after `seq`.
    pub(crate) async fn first_from(&self, stream: &str, seq: u64) -> Result<Option<Stored>> {
        #[derive(Deserialize)]
        struct Found {
            message: Stored,
        }
        let body = json!({"seq": seq.max(1), "next_by_subj": ">"});
        let found = self
            .call::<Found>(&format!("STREAM.MSG.GET.{stream}"), &body)
            .await;
        Ok(unless(NO_MESSAGE_FOUND, found)?.map(|found| found.message))
    }

    /// A message that is gone already counts as deleted.
    pub(crate) async fn delete_message(&self, stream: &str, seq: u64) -> Result<()> {
        let body = json!({"seq": seq, "no_erase": true});
        let Err(error) = self
            .act(&format!("STREAM.MSG.DELETE.{stream}"), &body)
            .await
        else {
            return Ok(());
        };
        match self.first_from(stream, seq).await {
            Ok(next) if next.as_ref().is_none_or(|next| next.seq != seq) => Ok(()),
            _ => Err(error),
        }
    }

    pub(crate) async fn find_consumer(&self, stream: &str, name: &str) -> Result<Option<Consumer>> {
        let found = self
            .call(&format!("CONSUMER.INFO.{stream}.{name}"), &Value::Null)
            .await;
        unless(CONSUMER_NOT_FOUND, found)
    }

    /// Those that move.
    pub(crate) async fn consumers(&self, stream: &str) -> Result<Vec<Consumer>> {
        let all: Vec<Consumer> = self
            .list(&format!("CONSUMER.LIST.{stream}"), "consumers")
            .await?;
        Ok(all.into_iter().filter(Consumer::moves).collect())
    }

    pub async fn list<T: DeserializeOwned>(&self, call: &str, field: &str) -> Result<Vec<T>> {
        let mut all = Vec::new();
        loop {
            let mut page: Value = self.call(call, &json!({"offset": all.len()})).await?;
            ensure!(
                page["missing"].as_array().is_none_or(Vec::is_empty),
                "these {field} of the {} are offline: {}",
                self.role,
                page["missing"]
            );
            let items: Option<Vec<T>> = serde_json::from_value(page[field].take())?;
            let before = all.len();
            all.extend(items.into_iter().flatten());
            if all.len() == before || page["total"].as_u64() <= Some(all.len() as u64) {
                return Ok(all);
            }
        }
    }

    pub(crate) async fn survey(&self) -> Result<System> {
        let account: Value = self.call("INFO", &Value::Null).await?;
        let mut streams: Vec<Stream> = self.list("STREAM.LIST", "streams").await?;
        for stream in streams
            .iter_mut()
            .filter(|stream| stream.state.consumer_count > 0)
        {
            stream.consumers = self.consumers(stream.name()).await?;
        }
        // A standalone server with leafnode remotes gives its own name as that of its cluster.
        let server = self.client.server_info();
        Ok(System {
            version: self.version(),
            domain: account["domain"]
                .as_str()
                .filter(|domain| !domain.is_empty())
                .map(str::to_owned),
            is_clustered: server
                .cluster
                .is_some_and(|cluster| cluster != server.server_name),
            streams,
        })
    }

    /// The stream of this name behind another API prefix.
    pub(crate) async fn probe(&self, api: &str, name: &str) -> Option<Stream> {
        let request = async_nats::Request::new().timeout(Some(PROBE_TIMEOUT));
        let answer = self
            .client
            .send_request(format!("{api}.STREAM.INFO.{name}"), request)
            .await;
        parse(&answer.ok()?.payload).ok()
    }
}

/// A response of the API, or its [`Refusal`].
pub fn parse<T: DeserializeOwned>(payload: &[u8]) -> Result<T> {
    let invalid = || {
        format!(
            "unexpected response {:.200?}",
            String::from_utf8_lossy(payload)
        )
    };
    let response: Value = serde_json::from_slice(payload).with_context(invalid)?;
    if let Some(error) = response.get("error") {
        return Err(Refusal::deserialize(error)?.into());
    }
    serde_json::from_value(response).context("unexpected response")
}

/// The error code, if the error is a [`Refusal`].
pub fn code(error: &anyhow::Error) -> Option<u64> {
    error
        .downcast_ref::<Refusal>()
        .map(|refusal| refusal.err_code)
}

/// `None` for a refusal with the code `absent`.
pub fn unless<T>(absent: u64, result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if code(&error) == Some(absent) => Ok(None),
        result => result.map(Some),
    }
}
