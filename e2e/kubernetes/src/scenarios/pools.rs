//! Servers of two kinds in one Cluster, and objects that live on one of them.

use anyhow::{Context as _, ensure};
use async_nats::jetstream;
use serde_json::{Value, json};
use tokio::io::AsyncReadExt as _;

use super::{Outcome, full_volume};
use crate::lab::{Lab, NAMESPACE};
use crate::objects::{OBJECT_STORE, SOON};
use crate::programs::kubectl;
use crate::world::World;

const OBJECT_BYTES: usize = 300_000;
const TAG: &str = "tier:archive";
/// The size of a volume in the pool.
const SIZE: &str = "300Mi";
const LARGER: &str = "600Mi";
/// The files of a volume of class `memory` count against the pod's limit.
const MEMORY_LIMIT: &str = "1Gi";
/// The default limit would refuse messages before the volume is full.
const FILE_STORE: &str = "900Mi";
const ADVICE: &str = "a pool must be empty before it is removed: set its replicas to 0";

pub async fn with_objects(world: &mut World) -> anyhow::Result<Outcome> {
    let lab = Lab::new(world).await?;
    // Where sizes of volumes are enforced, one can be filled.
    let class = world.can_switch_nodes().then_some("memory");
    let pool = |replicas, size| pool(replicas, size, class);
    let jetstream = json!({"fileStore": FILE_STORE});
    lab.change(json!({"pools": [pool(2, SIZE)], "jetstream": jetstream}))
        .await?;
    lab.has_brokers(3).await;
    lab.ready().await;
    for (claim, size) in [("data-bench-0", "1Gi"), ("data-bench-archive-0", SIZE)] {
        let output = "jsonpath={.spec.resources.requests.storage}";
        let found = kubectl(&["get", "pvc", claim, "-n", NAMESPACE, "-o", output]).await?;
        ensure!(found == size, "{claim} has {found}");
    }

    let manifest = world.path("e2e/kubernetes/manifests/files.yaml");
    kubectl(&["apply", "-f", &manifest]).await?;
    let stores = lab.objects(OBJECT_STORE);
    stores.ready(SOON, "files").await;
    let context = jetstream::new(lab.connect().await);
    let store = context.get_object_store("files").await?;
    let object = vec![7; OBJECT_BYTES];
    store.put("parts", &mut object.as_slice()).await?;
    let mut read = Vec::new();
    store.get("parts").await?.read_to_end(&mut read).await?;
    ensure!(read == object, "{} bytes were read", read.len());
    let info = context.get_stream("OBJ_files").await?.cached_info().clone();
    let holder = info.cluster.and_then(|cluster| cluster.leader);
    let holder = holder.context("the store has no leader")?;
    ensure!(
        holder.starts_with("bench-archive-"),
        "{holder} has the store"
    );

    let refused = lab.change(json!({"pools": []})).await;
    let refusal = format!(
        "{:#}",
        refused.err().context("a pool with servers was removed")?
    );
    ensure!(refusal.contains(ADVICE), "{refusal}");

    let mut filled = String::new();
    let mut size = SIZE;
    if class.is_some() {
        size = LARGER;
        let grow = async || lab.change(json!({"pools": [pool(2, size)]})).await;
        filled = format!("; {}", full_volume::fills(&lab, &[TAG], grow).await?);
    }

    lab.change(json!({"pools": [pool(0, size)]})).await?;
    let kept = lab.says("Resizing", "ScaleDownRefused").await;
    store
        .get("parts")
        .await?
        .read_to_end(&mut Vec::new())
        .await?;
    stores.delete("files").await?;
    stores.gone("files").await;
    lab.has_brokers(1).await;
    lab.ready().await;
    lab.publish(1).await?;
    lab.change(json!({"pools": []})).await?;
    lab.ready().await;
    Ok(Outcome::Passed(format!(
        "a pool of two has volumes and a tag of its own, and {holder} the objects that ask for it; \
         it can not be removed while it has servers, and no server may leave with the only objects: \
         {kept}; without them both leave, and the first server goes on alone{filled}"
    )))
}

fn pool(replicas: u16, size: &str, class: Option<&str>) -> Value {
    json!({
        "name": "archive",
        "replicas": replicas,
        "tags": [TAG],
        "resources": {"requests": {"memory": "256Mi"}, "limits": {"memory": MEMORY_LIMIT}},
        "storage": {
            "size": size, "className": class, "retention": {"whenDeleted": "Delete", "whenScaled": "Delete"},
        },
    })
}
