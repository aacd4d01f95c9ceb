//! A commit prunes a Cluster and its namespace, and is reverted.

use anyhow::{Context as _, ensure};
use async_nats::jetstream;

use super::Outcome;
use super::install::STREAM_NAME;
use crate::objects::{CLUSTER, LATER};
use crate::place::Place;
use crate::programs::run;
use crate::world::{BROKERS, World};

const NAMESPACE: &str = "pruned";
const MESSAGES: usize = 50;

pub async fn reverted(world: &mut World) -> anyhow::Result<Outcome> {
    let place = Place::create(world, NAMESPACE).await?;
    let clusters = place.objects(CLUSTER);
    let delete = ["delete", "namespace", NAMESPACE, "--wait=false"];
    let refusal = async || {
        let refused = run("kubectl", &delete).await.err();
        refused.context("it is deleted").map(|it| it.to_string())
    };
    place.apply("cluster.yaml", &[]).await?;
    clusters.ready(LATER, BROKERS).await;
    run("kubectl", &[&delete[..], &["--dry-run=server"]].concat())
        .await
        .context("a Cluster without accounts holds nothing")?;

    place.apply("orders.yaml", &[]).await?;
    place.all_ready().await;
    let credentials = place.credentials("clerk").await?;
    let context = jetstream::new(place.session("clerk", &credentials).await?.client);
    let ledger = e2e::Ledger::default();
    ledger
        .publish_all(&context, "orders.placed", MESSAGES)
        .await;
    refusal().await?;
    clusters.delete(BROKERS).await?;
    place
        .kubectl("wait pods --all --for=delete --timeout=300s")
        .await?;
    let said = refusal().await?;
    let claims = place.kubectl("get pvc --output yaml").await?;
    ensure!(claims.contains("Prune=false,Delete=false"), "{claims}");

    place.apply("cluster.yaml", &[]).await?;
    clusters.ready(LATER, BROKERS).await;
    let context = jetstream::new(place.session("clerk", &credentials).await?.client);
    ledger.check(&e2e::read_stream(&context, STREAM_NAME).await);

    let (_, approval) = said.split_once("run: ").context("no approval")?;
    run("sh", &["-c", approval]).await?;
    run("kubectl", &delete).await?;
    Ok(Outcome::Passed(format!(
        "its namespace stays with and without the Cluster, until the command in the refusal is run; a revert has all \
         {MESSAGES} messages"
    )))
}
