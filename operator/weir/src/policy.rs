//! `weir policy`: manages the policies of an account without Kubernetes.

use std::collections::BTreeMap;

use anyhow::{Context as _, bail};
use clap::{Args, Subcommand};
use client::{Endpoint, Flags};
use jetstream_api::keys::WEIR_PREFIX;
use jetstream_api::policy::Policy;
use serde_json::{Value, json};

use crate::output::report;
use crate::release::name;
use crate::table::table;

#[derive(Subcommand)]
pub enum Command {
    /// Create a policy, or replace all of its patterns and settings.
    Put(Put),
    /// List the policies of the account.
    List {
        #[command(flatten)]
        connection: Flags,
    },
    /// Delete a policy. Streams and consumers return to their own settings.
    Delete(Target),
}

#[derive(Args)]
pub struct Target {
    /// The policy's name.
    #[arg(value_parser = name)]
    name: String,
    /// Change it even if a Policy resource manages it. While that resource exists, it undoes the change or reports a conflict.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    connection: Flags,
}

#[derive(Args)]
pub struct Put {
    #[command(flatten)]
    target: Target,
    /// Name of the streams, in which * matches any characters.
    #[arg(long, value_name = "PATTERN")]
    streams: String,
    /// Name of their consumers, in which * matches any characters. Default: the policy applies to the streams themselves.
    #[arg(long, value_name = "PATTERN")]
    consumers: Option<String>,
    /// A metadata key and its value, such as dead-letter-stream=FAILED. The prefix weir.dev/ is optional. Can be repeated. A policy without settings exempts what it matches from more general ones.
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = setting)]
    settings: Vec<(String, String)>,
}

fn setting(text: &str) -> Result<(String, String), &'static str> {
    let pair = text.split_once('=');
    let pair = pair.filter(|(key, value)| !key.is_empty() && !value.is_empty());
    let (key, value) = pair.ok_or("expected KEY=VALUE, such as dead-letter-stream=FAILED")?;
    let key = match jetstream_api::keys::is_weir(key) {
        true => key.to_owned(),
        false => format!("{WEIR_PREFIX}{key}"),
    };
    Ok((key, value.to_owned()))
}

pub async fn run(command: Command) -> anyhow::Result<()> {
    match command {
        Command::Put(options) => put(options).await,
        Command::List { connection } => {
            let (_, policies) = connect(&connection).await?;
            report(listing(&policies), json!({"policies": policies}))
        }
        Command::Delete(target) => delete(&target).await,
    }
}

async fn connect(connection: &Flags) -> anyhow::Result<(Endpoint, Vec<Policy>)> {
    let named = async_nats::ConnectOptions::new().name("weir policy");
    let endpoint = Endpoint::connect("server", &connection.resolve()?, named).await?;
    let policies = endpoint.policies().await?.context(
        "no response to $JS.API.POLICY.LIST; policies need Weir 0.5.0 or later, and a user with permission for $JS.API.POLICY.>",
    )?;
    Ok((endpoint, policies))
}

/// Connects, and returns whether the policy exists. Fails if it is not the user's to change.
async fn open(target: &Target) -> anyhow::Result<(Endpoint, bool)> {
    let (endpoint, policies) = connect(&target.connection).await?;
    let found = policies.iter().find(|it| it.name == target.name);
    if let Some(found) = found.filter(|it| !it.owner.is_empty() && !target.force) {
        bail!(
            "policy {} is managed by {}; change that resource, or pass --force if it is gone",
            found.name,
            found.owner
        );
    }
    Ok((endpoint, found.is_some()))
}

async fn put(options: Put) -> anyhow::Result<()> {
    let (endpoint, exists) = open(&options.target).await?;
    let policy = Policy {
        name: options.target.name,
        streams: options.streams,
        consumers: options.consumers.unwrap_or_default(),
        settings: BTreeMap::from_iter(options.settings),
        owner: String::new(),
    };
    endpoint.put_policy(&policy).await?;
    let verb = if exists { "Replaced" } else { "Created" };
    report(
        format!("{verb} policy {}.\n", policy.name),
        json!({"policy": policy}),
    )
}

async fn delete(target: &Target) -> anyhow::Result<()> {
    let (endpoint, exists) = open(target).await?;
    let name = &target.name;
    if !exists {
        return report(
            format!("There is no policy {name}.\n"),
            json!({"deleted": false}),
        );
    }
    let request = client::policies::delete_request(name);
    endpoint.act(&request, &Value::Null).await?;
    report(
        format!("Deleted policy {name}.\n"),
        json!({"deleted": true}),
    )
}

fn listing(policies: &[Policy]) -> String {
    let or_dash = |text: &str| String::from(if text.is_empty() { "-" } else { text });
    let row = |policy: &Policy| {
        let settings = policy.settings.iter().map(|(key, value)| {
            let key = key.strip_prefix(WEIR_PREFIX).unwrap_or(key);
            format!("{key}={value}")
        });
        [
            policy.name.clone(),
            policy.streams.clone(),
            or_dash(&policy.consumers),
            or_dash(&policy.owner),
            Vec::from_iter(settings).join(" "),
        ]
    };
    let rows = Vec::from_iter(policies.iter().map(row));
    table(
        "",
        ["NAME", "STREAMS", "CONSUMERS", "OWNER", "SETTINGS"],
        &rows,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_needs_a_value_but_no_prefix() {
        for (text, key, value) in [
            ("priorities=a.>=8", "weir.dev/priorities", "a.>=8"),
            ("weir.dev/deny-purge=true", "weir.dev/deny-purge", "true"),
            ("weir.archive.after=1h", "weir.archive.after", "1h"),
        ] {
            assert_eq!(setting(text), Ok((key.to_owned(), value.to_owned())));
        }
        for text in ["deny-purge", "deny-purge=", "=true"] {
            assert!(setting(text).is_err(), "{text}");
        }
    }
}
