//! Replicas go where memory is free, and are admitted by the brokers that get them.

use std::collections::BTreeMap;

use e2e::raw::Client;
use e2e::{Cluster, until};
use serde_json::{Value, json};
use tempfile::TempDir;

const ACCOUNTS: &str = "accounts { A { jetstream: on, users: [{user: a, password: p}] }
    B { jetstream: on, users: [{user: b, password: p}] } }\nno_auth_user: b\n";

/// Brokers with the tags `s0`, `s1` and `s2` and these memory limits, and a client of each account.
async fn start(files: &TempDir, limits_mib: [u64; 3]) -> (Cluster, Client, Client) {
    let mut setups = Cluster::setups(3, files.path());
    for (number, setup) in setups.iter_mut().enumerate() {
        setup.extra = format!("{ACCOUNTS}server_tags: [s{number}]\n");
        setup.memory_bytes = Some(limits_mib[number] << 20);
    }
    let cluster = Cluster::start_with(setups).await;
    let port = cluster.broker(0).setup.client_port;
    let growing = Client::connect(port, "a").await;
    let neighbour = Client::connect(port, "b").await;
    (cluster, growing, neighbour)
}

fn bucket(tags: &[&str], replicas: usize) -> Value {
    json!({"name": "KEYS", "subjects": ["key.>"], "max_msgs_per_subject": 1,
        "num_replicas": replicas, "placement": {"tags": tags}})
}

/// Adds keys to a bucket on `s0` until they are refused.
async fn fill_first_broker(client: &Client) {
    client.create_stream(bucket(&["s0"], 1)).await;
    let name = "k".repeat(3000);
    for batch in 0..1000 {
        let lines = (0..100).map(|it| format!("PUB key.{batch}.{it}.{name} 0\r\n\r\n"));
        client.send(lines.collect::<String>()).await;
        let response = client.request(&format!("key.{batch}"), "", "").await;
        if response.json()["error"]["err_code"] == 10028 {
            return;
        }
    }
    panic!("there is no limit");
}

/// Creates streams, and counts them by the number of their broker.
async fn spread(cluster: &Cluster, client: &Client, prefix: &str) -> BTreeMap<usize, usize> {
    let mut counts = BTreeMap::new();
    for number in 0..6 {
        let name = format!("{prefix}{number}");
        let call = format!("STREAM.CREATE.{name}");
        let info = client.api(&call, json!({"name": name})).await;
        let leader = info["cluster"]["leader"].as_str().unwrap();
        *counts.entry(cluster.number(leader)).or_default() += 1;
    }
    counts
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_full_broker_gets_no_streams_and_does_not_block_the_others() {
    let files = TempDir::new().unwrap();
    let (cluster, growing, neighbour) = start(&files, [64; 3]).await;
    let even = spread(&cluster, &neighbour, "EARLY").await;
    assert_eq!(even, BTreeMap::from([(0, 2), (1, 2), (2, 2)]));
    fill_first_broker(&growing).await;
    until(
        "a stream that needs the full broker is refused",
        async || {
            let config = json!({"name": "ALL", "num_replicas": 3});
            let response = growing.try_api("STREAM.CREATE.ALL", config).await;
            if response["error"]["err_code"] == 10028 {
                return Ok(());
            }
            growing.api("STREAM.DELETE.ALL", Value::Null).await;
            Err(response)
        },
    )
    .await;
    for client in [&growing, &neighbour] {
        let elsewhere = spread(&cluster, client, "LATE").await;
        assert_eq!(elsewhere, BTreeMap::from([(1, 3), (2, 3)]));
    }
    let pinned = json!({"name": "PINNED", "placement": {"tags": ["s1"]}});
    growing.create_stream(pinned).await;
    let doubled = json!({"name": "LATE0", "num_replicas": 2});
    growing.api("STREAM.UPDATE.LATE0", doubled).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_full_bucket_is_copied_only_to_a_broker_with_the_memory_for_it() {
    let files = TempDir::new().unwrap();
    let (cluster, client, _) = start(&files, [64, 40, 64]).await;
    fill_first_broker(&client).await;
    for too_small in [bucket(&["s1"], 1), bucket(&[], 3)] {
        let response = client.try_api("STREAM.UPDATE.KEYS", too_small).await;
        assert_eq!(response["error"]["err_code"], 10028, "{response}");
    }
    client.api("STREAM.UPDATE.KEYS", bucket(&[], 2)).await;
    until("the larger broker has a replica", async || {
        let info = client.try_api("STREAM.INFO.KEYS", Value::Null).await;
        let replica = &info["cluster"]["replicas"][0];
        let has_it = replica["name"] == cluster.broker(2).setup.name && replica["current"] == true;
        has_it.then_some(()).ok_or(info)
    })
    .await;
}
