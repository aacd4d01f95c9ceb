//! A store of nats-server becomes a backup, which a Restore brings into a Cluster.

use anyhow::{Context as _, ensure};
use e2e::upgrade::fixture::INVENTORY;
use e2e::upgrade::{content, inventory};
use serde_json::{Value, json};

use super::Outcome;
use super::backups::{create_audit, repository};
use crate::objects::{CLUSTER, LATER, RESTORE, SOON, USER};
use crate::place::Place;
use crate::programs::run;
use crate::s3::{self, S3};
use crate::world::{BROKERS, World};

/// Its `n0/jetstream` is the store of a stopped nats-server, and its inventory is that of an import in place.
const FIXTURE: &str = "e2e/compatibility/upgrade/fixtures/23aebeee/importing.tar.gz";
const PREFIX: &str = "imported";

pub async fn restored(world: &mut World) -> anyhow::Result<Outcome> {
    if !world.can_switch_nodes() {
        return Ok(Outcome::Skipped(
            "its S3 server needs the local cluster".to_owned(),
        ));
    }
    let _s3 = S3::start(world).await?;
    let place = Place::create(world, "imported-backup").await?;
    place.apply("cluster.yaml", &[]).await?;
    create_audit(&place).await?;
    let expected = import(world).await?;
    let expected = expected.as_object().context("the inventory is no object")?;
    place.objects(CLUSTER).ready(LATER, BROKERS).await;
    place.objects(USER).ready(SOON, "auditor").await;

    let spec = json!({"accountRef": {"name": "audit"}, "fromAccount": "default", "replicas": 3, "repository": repository(PREFIX)});
    place.objects(RESTORE).create("switch", spec).await?;
    let status = place.finished(RESTORE, "switch", "Completed").await?;
    ensure!(status["streams"] == expected.len(), "{status}");

    let credentials = place.credentials("auditor").await?;
    let session = place.session("auditor", &credentials).await?;
    for (name, stream) in expected {
        let found = inventory::of_stream(&session.client, name).await;
        for field in ["created", "messages"] {
            inventory::assert_preserved(&format!("{name}.{field}"), &stream[field], &found[field]);
        }
    }
    content::resume_restored(&session.client).await;
    place
        .kubectl("delete namespace imported-backup --wait=false")
        .await?;
    Ok(Outcome::Passed(format!(
        "{} streams have nats-server's messages and creation times; their consumers, mirror and source continue",
        expected.len()
    )))
}

/// Runs `weir import` as the manual says, and returns the inventory with nats-server's creation times.
async fn import(world: &World) -> anyhow::Result<Value> {
    let dir = tempfile::tempdir()?;
    let path = dir.path().display().to_string();
    run("tar", &["-xzf", &world.path(FIXTURE), "-C", &path]).await?;
    let (key_id, secret) = (
        format!("AWS_ACCESS_KEY_ID={}", s3::KEY_ID),
        format!("AWS_SECRET_ACCESS_KEY={}", s3::SECRET),
    );
    let (store, url) = (
        format!("{path}/n0"),
        format!("s3://{}/{PREFIX}", s3::BUCKET),
    );
    run(
        "env",
        &[
            "NO_PROXY=*",
            &key_id,
            &secret,
            "kubectl-weir",
            "import",
            &store,
            "--to",
            &url,
            "--s3-endpoint",
            s3::ENDPOINT,
        ],
    )
    .await?;
    let read = |file: &str| {
        anyhow::Ok(serde_json::from_slice::<Value>(&std::fs::read(
            dir.path().join(file),
        )?)?)
    };
    let mut streams = read(INVENTORY)?;
    for (name, stream) in streams.as_object_mut().into_iter().flatten() {
        stream["created"] =
            read(&format!("n0/jetstream/$G/streams/{name}/meta.inf"))?["Created"].take();
    }
    Ok(streams)
}
