//! Streams find their cluster without naming it.

use std::time::Duration;

use e2e::{Ledger, Setup, read_stream};
use serde_json::{Value, json};

use super::regions::{Client, Regions};
use super::{EAST, NOTHING, WEST, with};

const STORE_BYTES: u64 = 64 << 20;

/// Each server is tagged with its own name and with its region's.
async fn start(sizes: &[usize]) -> (Regions, Client, Client) {
    let config = |setup: &Setup| {
        let (name, dir) = (&setup.name, &setup.store_dir);
        let region = name.trim_end_matches(char::is_numeric);
        format!(
            "server_tags: [{name}, {region}]\njetstream {{ store_dir: {dir:?}, max_file_store: {STORE_BYTES} }}\n"
        )
    };
    let regions = Regions::start_with(sizes, Duration::ZERO, &[], config).await;
    regions.met().await;
    let (east, west) = (regions.client(EAST).await, regions.client(WEST).await);
    (regions, east, west)
}

fn tagged(name: &str, tags: &[&str]) -> Value {
    json!({"name": name, "placement": {"tags": tags}})
}

#[tokio::test]
async fn tags_place_and_move_a_stream() {
    let (regions, east, west) = start(&[2, 1]).await;
    let created = east.create(&tagged("S", &["WEST"])).await;
    assert_eq!(created["cluster"]["name"], "west");
    assert_eq!(created["config"]["placement"], json!({"tags": ["WEST"]}));
    let refusal = east
        .ask("STREAM.CREATE.X", &tagged("X", &["east", "west"]))
        .await;
    assert_eq!(
        refusal.unwrap_err(),
        "no suitable peers for placement, tags not matched ['east', 'west']"
    );
    let ledger = Ledger::default();
    ledger.publish_all(&east.js, "S", 10).await;

    west.ask("STREAM.UPDATE.S", &tagged("S", &["east1"]))
        .await
        .unwrap();
    west.shows("S", "/cluster/leader", "east1").await;
    east.ask("STREAM.UPDATE.S", &tagged("S", &[]))
        .await
        .unwrap();

    let broker = regions.brokers[WEST][0].as_ref().unwrap();
    let system = Client::new(broker.system_client().await);
    system
        .succeeds("ACCOUNT.STREAM.MOVE.$G.S", &json!({"tags": ["west"]}))
        .await;
    east.shows("S", "/cluster/name", "west").await;
    ledger.check(&read_stream(&east.js, "S").await);
}

#[tokio::test]
async fn concurrent_creations_overflow_into_another_cluster() {
    let (_regions, east, _) = start(&[2, 2]).await;
    east.create(&with(tagged("READY", &["west"]), "num_replicas", 2))
        .await;
    let create = async |name: &str| {
        let config = json!({"name": name, "num_replicas": 2, "max_bytes": STORE_BYTES});
        let info = east.ask(&format!("STREAM.CREATE.{name}"), &config).await;
        info.map(|info| info["cluster"]["name"].clone())
    };
    let (first, second) = tokio::join!(create("A"), create("B"));
    assert_ne!(first.unwrap(), second.unwrap());
    assert_eq!(
        create("C").await.unwrap_err(),
        "no suitable peers for placement, insufficient storage"
    );
}

#[tokio::test]
async fn the_first_alternate_is_in_the_cluster_of_the_client() {
    let (_regions, east, west) = start(&[1, 1]).await;
    west.create(&tagged("S", &["east"])).await;
    east.create(&with(
        tagged("M", &["west"]),
        "mirror",
        json!({"name": "S"}),
    ))
    .await;
    east.shows("S", "/alternates/1/name", "M").await;
    let info = west.ask("STREAM.INFO.S", NOTHING).await.unwrap();
    assert_eq!(info["alternates"][0]["name"], "M");
}
