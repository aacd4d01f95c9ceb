//! A connection to one account, and its JetStream API.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use async_nats::{Client, ConnectOptions, Request, ServerAddr};
use jetstream_api::timestamp::Timestamp;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::codes::{CONSUMER_NOT_FOUND, NO_MESSAGE_FOUND, STREAM_NOT_FOUND};
use crate::{ConsumerInfo, Login, Pager, RequestError, StoredMessage, StreamInfo};
use crate::{encode, parse, request, retry, settings, unless};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// Messages that may wait in one subscription: more than a batch of a reader, or the window of a snapshot.
const SUBSCRIPTION_CAPACITY: usize = 8192;
const PAGES_MAX: usize = 10_000;

pub struct Endpoint {
    /// What errors call it, such as "source".
    role: &'static str,
    pub client: Client,
    /// Such as `$JS.API`.
    pub api: String,
}

impl Endpoint {
    /// `options` can have a name, and credentials that are not in `login`.
    pub async fn connect(
        role: &'static str,
        login: &Login,
        options: ConnectOptions,
    ) -> Result<Endpoint> {
        let urls = login.urls.iter().map(|url| url.parse::<ServerAddr>());
        let urls = urls.collect::<Result<Vec<_>, _>>();
        let urls = urls.with_context(|| format!("invalid URL of the {role}"))?;
        let options = login
            .apply(options)
            .request_timeout(Some(login.timeout.unwrap_or(REQUEST_TIMEOUT)))
            .subscription_capacity(SUBSCRIPTION_CAPACITY)
            // A leafnode hub or an advertised address must not lead this connection elsewhere.
            .ignore_discovered_servers();
        let client = options.connect(urls).await;
        let client = client.map_err(|error| anyhow!("cannot connect to the {role}: {error}"))?;
        let api = login.api();
        Ok(Endpoint { role, client, api })
    }

    /// The same connection, for the API under another prefix.
    pub fn with_api(&self, api: &str) -> Endpoint {
        Endpoint {
            role: self.role,
            client: self.client.clone(),
            api: api.to_owned(),
        }
    }

    /// Major and minor version of the server.
    pub fn version(&self) -> (u32, u32) {
        let version = self.client.server_info().version;
        let mut numbers = version.split('.').map(|number| number.parse().unwrap_or(0));
        (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0))
    }

    /// One attempt at a request on any subject.
    pub async fn send<T: DeserializeOwned>(
        &self,
        subject: &str,
        message: Request,
    ) -> Result<T, RequestError> {
        parse(subject, &request(&self.client, subject, message).await?)
    }

    /// One attempt at a call of the API, such as `STREAM.INFO.ORDERS`.
    pub async fn call_once<T: DeserializeOwned>(&self, call: &str, body: &Value) -> Result<T> {
        let message = Request::new().payload(encode(body).into());
        let response = self.send(&format!("{}.{call}", self.api), message).await;
        response.with_context(|| format!("{call} on the {}", self.role))
    }

    /// For calls that can be repeated.
    pub async fn call<T: DeserializeOwned>(&self, call: &str, body: &Value) -> Result<T> {
        retry(|| self.call_once(call, body)).await
    }

    pub async fn act(&self, call: &str, body: &Value) -> Result<()> {
        self.call::<serde::de::IgnoredAny>(call, body)
            .await
            .map(drop)
    }

    pub async fn stream(&self, name: &str) -> Result<StreamInfo> {
        self.call(&format!("STREAM.INFO.{name}"), &Value::Null)
            .await
    }

    pub async fn find_stream(&self, name: &str) -> Result<Option<StreamInfo>> {
        unless(STREAM_NOT_FOUND, self.stream(name).await)
    }

    /// Replaces the whole configuration, so it also removes the [`settings`] that `config` lacks.
    pub async fn update_stream(&self, name: &str, config: &Value) -> Result<()> {
        let call = format!("STREAM.UPDATE.{name}");
        let updated: Value = self.call(&call, config).await?;
        let kept = settings::omitted(&config["metadata"], &updated["config"]["metadata"]);
        if kept.is_empty() {
            return Ok(());
        }
        self.act(&call, &settings::removing(config, &kept)).await
    }

    pub async fn delete_stream(&self, name: &str) -> Result<()> {
        let deleted = self
            .act(&format!("STREAM.DELETE.{name}"), &Value::Null)
            .await;
        unless(STREAM_NOT_FOUND, deleted).map(drop)
    }

    /// The first message at or after `seq`.
    pub async fn first_from(&self, stream: &str, seq: u64) -> Result<Option<StoredMessage>> {
        self.first_matching(stream, ">", seq).await
    }

    /// The first message at or after `seq` whose subject matches `filter`.
    pub async fn first_matching(
        &self,
        stream: &str,
        filter: &str,
        seq: u64,
    ) -> Result<Option<StoredMessage>> {
        let body = json!({"seq": seq.max(1), "next_by_subj": filter});
        self.find_message(stream, body).await
    }

    /// The first message that was stored at or after `time`.
    pub async fn first_since(
        &self,
        stream: &str,
        time: Timestamp,
    ) -> Result<Option<StoredMessage>> {
        self.find_message(stream, json!({"start_time": time})).await
    }

    async fn find_message(&self, stream: &str, body: Value) -> Result<Option<StoredMessage>> {
        #[derive(Deserialize)]
        struct Found {
            message: StoredMessage,
        }
        let found = self
            .call::<Found>(&format!("STREAM.MSG.GET.{stream}"), &body)
            .await;
        Ok(unless(NO_MESSAGE_FOUND, found)?.map(|found| found.message))
    }

    /// A message that is gone already counts as deleted.
    pub async fn delete_message(&self, stream: &str, seq: u64) -> Result<()> {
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

    pub async fn find_consumer(&self, stream: &str, name: &str) -> Result<Option<ConsumerInfo>> {
        let found = self
            .call(&format!("CONSUMER.INFO.{stream}.{name}"), &Value::Null)
            .await;
        unless(CONSUMER_NOT_FOUND, found)
    }

    pub async fn consumers(&self, stream: &str) -> Result<Vec<ConsumerInfo>> {
        self.list(&format!("CONSUMER.LIST.{stream}"), "consumers")
            .await
    }

    /// A warning for each consumer of the stream whose per-key order, fairness or priorities the server ignores.
    pub async fn scheduling_warnings(&self, stream: &str) -> Result<Vec<String>> {
        let consumers = self.consumers(stream).await?.into_iter();
        let ignored = consumers.filter(|it| it.wants_scheduling() && !it.is_scheduled());
        let warnings = ignored.map(|consumer| {
            format!(
                "the {} ignores the per-key order, fairness and priorities of consumer {}; they need Weir 0.2.0 or later",
                self.role, consumer.name
            )
        });
        Ok(warnings.collect())
    }

    /// The items in `field` of all pages. An incomplete listing is an error.
    pub async fn list<T: DeserializeOwned>(&self, call: &str, field: &str) -> Result<Vec<T>> {
        let (mut pager, mut all) = (Pager::new(PAGES_MAX), Vec::new());
        while let Some(offset) = pager.offset() {
            let page = self.call(call, &json!({"offset": offset})).await?;
            for item in pager.read(page, field) {
                all.push(serde_json::from_value(item)?);
            }
        }
        let (role, missing) = (self.role, &pager.missing);
        ensure!(
            missing.is_empty(),
            "these {field} of the {role} are offline: {missing:?}"
        );
        ensure!(
            pager.is_complete,
            "the {role} has more than {PAGES_MAX} pages of {field}"
        );
        Ok(all)
    }
}
