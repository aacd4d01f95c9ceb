//! The requests of `weir access`. All go to the system account, so they need no login to the account that is examined.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail, ensure};
use client::Login;
use diagnostics::access::Report;
use futures::TryFutureExt as _;
use futures::future::select_ok;
use identity::jwt::AccountClaims;
use reconcile::{Broker as _, Caller, Environment, Servers};
use serde::Deserialize as _;
use serde_json::{Value, json};

use super::reach::{Consumer, Import, Inventory, Stream};

/// The maximum number of URLs, which are all tried at once.
const URLS_MAX: usize = 16;
const PING_TIMEOUT: Duration = Duration::from_secs(5);

/// The ways to reach the system account. The first that responds is used, so that a hung broker delays nothing.
pub struct Connection(Vec<(Servers, Caller)>);

impl Connection {
    pub fn new(servers: Servers, caller: Caller) -> Connection {
        Connection(vec![(servers, caller)])
    }

    pub fn to_each_url(login: &Login) -> anyhow::Result<Connection> {
        ensure!(
            (1..=URLS_MAX).contains(&login.urls.len()),
            "name 1 to {URLS_MAX} servers; each one reaches the others"
        );
        let mut all = Vec::new();
        for url in &login.urls {
            url.parse::<async_nats::ServerAddr>()
                .context("invalid server URL")?;
            let mut one = login.clone();
            one.urls = vec![url.clone()];
            one.name.get_or_insert_with(|| "weir access".to_owned());
            all.push(Servers::with_login(one, Environment::system()));
        }
        Ok(Connection(all))
    }

    /// The responses of all brokers, each with its `data` or `error`.
    async fn gather(&self, subject: &str, body: &Value) -> anyhow::Result<Vec<Value>> {
        let pings = self.0.iter().map(|way| {
            let (servers, caller) = way;
            let ping =
                servers.request(caller, "$SYS.REQ.SERVER.PING.IDZ", Vec::new(), PING_TIMEOUT);
            ping.map_ok(move |_| way)
        });
        let first = select_ok(pings).await.map(|(way, _)| way);
        let (servers, caller) = first.context("no broker responds in the system account")?;
        let responses = servers
            .gather(caller, subject, client::encode(body))
            .await?;
        let responses = responses.iter().map(|response| {
            serde_json::from_slice::<Value>(response)
                .with_context(|| format!("invalid response to {subject}"))
        });
        responses.collect()
    }
}

/// What each broker that responds has in effect.
pub async fn reports(connection: &Connection, account: &str) -> anyhow::Result<Vec<Report>> {
    let body = json!({"account": account});
    let responses = connection
        .gather("$SYS.REQ.SERVER.PING.ACCESSZ", &body)
        .await;
    let responses = responses.context("cannot get the reports, which need Weir 0.5.0 or later")?;
    let reports = responses.iter().map(|response| {
        Report::deserialize(&response["data"]).map_err(|_| anyhow!("{}", failure(response)))
    });
    reports.collect()
}

/// The account's streams, consumers and imports, from the brokers that made these reports.
pub async fn inventory(
    connection: &Connection,
    account: &AccountClaims,
    reports: &[Report],
) -> anyhow::Result<Inventory> {
    let key = &account.subject;
    let limits = &account.body.limits;
    let domains = reports.iter().map(|report| report.domain.clone());
    let mut inventory = Inventory {
        domains: domains.filter(|domain| !domain.is_empty()).collect(),
        has_jetstream: limits.jetstream.is_enabled() || !limits.tiered_limits.is_empty(),
        ..Inventory::default()
    };
    let subject = format!("$SYS.REQ.ACCOUNT.{key}.INFO");
    let responses = connection.gather(&subject, &Value::Null).await?;
    ensure!(
        responses.iter().any(|it| it["data"].is_object()),
        "no broker has listed the account's imports"
    );
    for response in &responses {
        let info = &response["data"];
        inventory.is_system |= info["is_system"] == true;
        // The others are the services that every account imports from the system account.
        let is_declared = |import: &&Value| {
            let mut declared = account.body.imports.iter();
            declared.any(|declared| import["account"] == declared.account)
        };
        let imports = items(&info["imports"]).filter(is_declared);
        let imports = imports.filter(|import| import["invalid"] != true);
        inventory.imports.extend(imports.map(|import| Import {
            account: string(&import["account"]),
            subject: string(&import["local_subject"]),
            is_service: import["type"] == "service",
        }));
    }
    let body = json!({"streams": true, "consumer": true, "config": true});
    let subject = format!("$SYS.REQ.ACCOUNT.{key}.JSZ");
    let responses = connection.gather(&subject, &body).await?;
    ensure!(
        responses.len() >= reports.len(),
        "only {} of {} brokers have listed their streams; try again",
        responses.len(),
        reports.len()
    );
    for response in &responses {
        add_streams(&mut inventory.streams, response)?;
    }
    Ok(inventory)
}

fn add_streams(streams: &mut BTreeMap<String, Stream>, response: &Value) -> anyhow::Result<()> {
    if let Some(error) = response["error"]["description"].as_str() {
        let lacks_account = ["not enabled", "not jetstream enabled", "not found"];
        if !lacks_account.iter().any(|end| error.ends_with(end)) {
            bail!("cannot list the streams: {}", failure(response));
        }
    }
    for detail in items(&response["data"]["stream_detail"]) {
        let stream = streams.entry(string(&detail["name"])).or_default();
        stream.config = detail["config"].clone().into();
        let consumers = items(&detail["consumer_detail"]).map(|consumer| {
            let config = Consumer::from(consumer["config"].clone());
            (string(&consumer["name"]), config)
        });
        stream.consumers.extend(consumers);
    }
    Ok(())
}

fn failure(response: &Value) -> String {
    let description = response["error"]["description"].as_str();
    let description = description.unwrap_or("invalid response");
    format!(
        "broker {}: {description}",
        string(&response["server"]["name"])
    )
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn string(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}
