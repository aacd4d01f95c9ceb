//! `weir release`: lets blocked keys of a consumer continue.

use anyhow::bail;
use clap::Args;
use client::{Endpoint, Flags, RequestError};
use serde::Deserialize;
use serde_json::json;

use crate::output::report;

#[derive(Args, Clone, Debug)]
pub struct Options {
    /// The stream's name on the server.
    #[arg(value_parser = name)]
    stream: String,
    /// The consumer's name on the server.
    #[arg(value_parser = name)]
    consumer: String,
    /// The blocked key: the subject, or the key's tokens joined by dots.
    #[arg(required_unless_present = "all")]
    key: Option<String>,
    /// Release all blocked keys of the consumer.
    #[arg(long, conflicts_with = "key")]
    all: bool,
    /// Deliver the failed message once more, instead of skipping it. Its key blocks again if that fails.
    #[arg(long)]
    retry: bool,
    #[command(flatten)]
    connection: Flags,
}

#[derive(Deserialize)]
struct Response {
    released: u64,
}

/// A name becomes one token of the request's subject.
pub fn name(text: &str) -> Result<String, &'static str> {
    let is_special = |it: char| it.is_whitespace() || it.is_control() || ".*>".contains(it);
    match text.is_empty() || text.contains(is_special) {
        true => Err("a name is not empty, and has no spaces, dots or wildcards"),
        false => Ok(text.to_owned()),
    }
}

pub async fn run(options: Options) -> anyhow::Result<()> {
    let named = async_nats::ConnectOptions::new().name("weir release");
    let endpoint = Endpoint::connect("server", &options.connection.resolve()?, named).await?;
    let mut request = match &options.key {
        Some(key) => json!({"key": key}),
        None => json!({"all": true}),
    };
    request["retry"] = options.retry.into();
    let call = format!("CONSUMER.RELEASE.{}.{}", options.stream, options.consumer);
    // Sent once: a repetition could skip the next message of a key that has blocked again.
    let released = match endpoint.call_once::<Response>(&call, &request).await {
        Ok(response) => response.released,
        Err(error) if matches!(error.downcast_ref(), Some(RequestError::NoAnswer { .. })) => bail!(
            "no response to {}.{call}. The user may lack permission for it, the stream may have no leader, or the server \
             is not Weir 0.2.0 or later. Check the blocked keys before you try again",
            endpoint.api
        ),
        Err(error) => return Err(error),
    };
    let outcome = match (released, options.retry) {
        (0, _) => "no key is blocked".to_owned(),
        (1, false) => "released 1 key and skipped its message".to_owned(),
        (1, true) => "released 1 key to retry its message".to_owned(),
        (_, false) => format!("released {released} keys and skipped a message of each"),
        (_, true) => format!("released {released} keys to retry a message of each"),
    };
    report(
        outcome + "\n",
        json!({"released": released, "retry": options.retry}),
    )
}
