//! `kubectl weir`: what a person asks it.

use std::io::Write as _;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use async_nats::jetstream::stream::Config;
use serde_json::json;

use super::Outcome;
use crate::cli;
use crate::objects::{SOON, STREAM, wait};
use crate::programs::kubectl;
use crate::world::{BROKERS, NAMESPACE, World};

/// A stream that somebody made before there were resources.
const FOUND: &str = "LEGACY";
/// The resource that adopts it.
const NAME: &str = "legacy";
/// What somebody does to it.
const CHANGE: &str = "limits.maxAge: the server has 2h, the spec has 1h";
const HOUR: Duration = Duration::from_secs(3600);

pub async fn asked(world: &mut World) -> anyhow::Result<Outcome> {
    let context = world.publishing()?.context().clone();
    let mut config = Config {
        name: FOUND.to_owned(),
        subjects: vec!["legacy.>".to_owned()],
        max_age: HOUR,
        ..Config::default()
    };
    context.create_stream(config.clone()).await?;
    context.publish("legacy.order", "old".into()).await?.await?;

    let manifest = exported(world).await?;
    let mut file = tempfile::NamedTempFile::new()?;
    file.write_all(manifest.as_bytes())?;
    let path = file.path().display().to_string();
    kubectl(&["apply", "-n", NAMESPACE, "-f", &path]).await?;
    let streams = world.objects(STREAM);
    streams.ready(SOON, NAME).await;
    let status = plugin("status").await?;
    for part in [
        &format!("Cluster/{NAMESPACE}/{BROKERS}: 3/3 servers ready"),
        &format!("Stream/{NAMESPACE}/{NAME}"),
    ] {
        ensure!(status.contains(part), "no {part:?} in\n{status}");
    }

    examined().await?;

    let watch = json!({"spec": {"managementPolicy": "Observe"}});
    streams.patch(NAME, watch).await?;
    streams.ready(SOON, NAME).await;
    config.max_age = 2 * HOUR;
    context.update_stream(&config).await?;
    streams.touch(NAME).await?;
    let difference = wait(SOON, "kubectl weir diff tells of a change", async || {
        let told = plugin("diff").await?;
        // Others may have been corrected just now.
        let line = told.lines().find(|line| line.contains(CHANGE));
        Ok(line.context(told.clone())?.trim().to_owned())
    });
    let difference = difference.await;

    streams.delete(NAME).await?;
    streams.gone(NAME).await;
    let mut kept = context.get_stream(FOUND).await?;
    let messages = kept.info().await?.state.messages;
    ensure!(messages == 1, "the adopted stream has {messages} messages");
    context.delete_stream(FOUND).await?;
    Ok(Outcome::Passed(format!(
        "export words a stream that was there as a resource, which adopts it; status shows servers and streams; doctor sees all brokers; diff says: \
         {difference}"
    )))
}

/// `kubectl weir doctor` reaches every broker of the named context, and bundles their logs.
async fn examined() -> anyhow::Result<()> {
    let context = kubectl(&["config", "current-context"]).await?;
    let directory = tempfile::tempdir()?;
    let bundle = directory.path().join("bundle.tar.gz");
    let mut command = tokio::process::Command::new("kubectl");
    command.args([
        "weir",
        "doctor",
        BROKERS,
        "-n",
        NAMESPACE,
        "--context",
        context.trim(),
        "-o",
        "json",
        "--bundle",
    ]);
    // Earlier scenarios may have left findings, so the exit code is not checked.
    let output = command.arg(&bundle).output().await?;
    let result: serde_json::Value = serde_json::from_slice(&output.stdout)?;
    let has_seen_all =
        result["brokers"].as_array().map(Vec::len) == Some(3) && result["unseen"] == json!([]);
    ensure!(
        has_seen_all && !result["findings"].to_string().contains("critical"),
        "doctor says {result}"
    );
    let log = format!("weir-bundle/brokers/{BROKERS}-0/broker.log");
    let log = tokio::process::Command::new("tar")
        .arg("-xzOf")
        .arg(&bundle)
        .arg(log)
        .output()
        .await?;
    ensure!(
        String::from_utf8_lossy(&log.stdout).contains("[INF]"),
        "the bundle has no log"
    );
    Ok(())
}

async fn plugin(command: &str) -> anyhow::Result<String> {
    kubectl(&["weir", command, "-n", NAMESPACE]).await
}

/// The resource that `kubectl weir export` has for the stream.
async fn exported(world: &World) -> anyhow::Result<String> {
    let all = cli::run_as(world, NAMESPACE, "clerk", &["export", "--account", "shop"]).await?;
    let name = format!("name: {FOUND}");
    let mut resources = all.split("---\n");
    let resource = resources.find(|text| text.lines().any(|line| line.trim() == name));
    Ok(resource
        .with_context(|| format!("no {name:?} in\n{all}"))?
        .to_owned())
}
