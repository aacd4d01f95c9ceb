//! A stream grows while a broker with less memory is away.

use e2e::until;

use super::*;

const SMALL: usize = 2;
/// The pool of the small broker, which has twice as much memory.
const POOL: u64 = 24 * MIB;
/// The memory of the others. With less, they would write checkpoints and drop the log that the small one is to be offered.
const LARGE: u64 = 8192 * MIB;

/// Returns a client of the growing account. The other has 3 MB on the small broker, which is stopped.
async fn start_without_small_broker(files: &TempDir) -> (Cluster, Client) {
    let mut setups = Cluster::setups(3, files.path());
    for (setup, bytes) in setups.iter_mut().zip([LARGE, LARGE, 2 * POOL]) {
        let tags = format!("server_tags: [{}]\n", setup.name);
        setup.extra = accounts("jetstream: on") + "no_auth_user: b\n" + &tags;
        setup.memory_bytes = Some(bytes);
    }
    let mut cluster = Cluster::start_with(setups).await;
    let port = cluster.broker(0).setup.client_port;
    let growing = Client::connect(port, "a").await;
    growing.create_stream(bucket(3)).await;
    assert!(stores(&growing, "key.first").await);
    let neighbour = Client::connect(port, "b").await;
    let mut own = bucket(1);
    own["placement"] = json!({"tags": [cluster.broker(SMALL).setup.name]});
    neighbour.create_stream(own).await;
    assert_eq!(add_keys(&neighbour, 10).await, None);
    is_caught_up(&growing).await;
    cluster.stop(SMALL).await;
    (cluster, growing)
}

async fn is_caught_up(client: &Client) {
    until("all replicas are current", async || {
        let info = client.try_api("STREAM.INFO.KEYS", json!(null)).await;
        let is_current = |replica: &Value| replica["current"] == true;
        let followers = info["cluster"]["replicas"].as_array();
        match followers.is_some_and(|all| all.len() == 2 && all.iter().all(is_current)) {
            true => Ok(()),
            false => Err(info),
        }
    })
    .await;
}

/// Starts the small broker twice. Each time it refuses the stream, and serves the other account.
async fn stays_behind(cluster: &mut Cluster) {
    for start in 0..2 {
        if start > 0 {
            cluster.kill(SMALL).await;
        }
        cluster.restart(SMALL).await;
        let small = cluster.broker(SMALL);
        small.logs("has outgrown this broker's memory").await;
        assert!(start > 0 || small.log().contains("asking for a snapshot"));
        assert!(refusals(small, "A", "catch_up_memory").await > Some(0));
        assert!(state_bytes(small, "A").await + state_bytes(small, "B").await < POOL);
        let neighbour = Client::connect(small.setup.client_port, "b").await;
        until("the neighbour's stream has a leader", async || {
            let info = neighbour.try_api("STREAM.INFO.KEYS", json!(null)).await;
            info["cluster"]["leader"].as_str().map(drop).ok_or(info)
        })
        .await;
        assert!(stores(&neighbour, "key.0").await);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_replica_with_too_many_keys_stays_behind_until_they_are_purged() {
    let files = TempDir::new().unwrap();
    let (mut cluster, growing) = start_without_small_broker(&files).await;
    assert_eq!(add_keys(&growing, 150).await, None);
    stays_behind(&mut cluster).await;
    let purged = growing.try_api("STREAM.PURGE.KEYS", json!(null)).await;
    assert_eq!(purged["success"], true);
    is_caught_up(&growing).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_replica_with_too_many_consumers_stays_behind_until_they_are_deleted() {
    let files = TempDir::new().unwrap();
    let (mut cluster, growing) = start_without_small_broker(&files).await;
    let names = || (0..400).map(|number| format!("C{number}"));
    for name in names() {
        let metadata = json!({"text": "x".repeat(16_000)});
        let config = json!({"durable_name": name, "ack_policy": "explicit", "metadata": metadata});
        let request = json!({"stream_name": "KEYS", "config": config});
        let call = format!("CONSUMER.CREATE.KEYS.{name}");
        assert_eq!(growing.try_api(&call, request).await["name"], name);
    }
    stays_behind(&mut cluster).await;
    for name in names() {
        let call = format!("CONSUMER.DELETE.KEYS.{name}");
        assert_eq!(growing.try_api(&call, json!(null)).await["success"], true);
    }
    is_caught_up(&growing).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_replica_catches_up_although_its_log_has_a_peak_that_does_not_fit() {
    let files = TempDir::new().unwrap();
    let (mut cluster, growing) = start_without_small_broker(&files).await;
    assert_eq!(add_keys(&growing, 100).await, None);
    let purge = json!({"keep": 1000});
    let purged = growing.try_api("STREAM.PURGE.KEYS", purge).await;
    assert_eq!(purged["success"], true);
    cluster.restart(SMALL).await;
    is_caught_up(&growing).await;
    let small = cluster.broker(SMALL);
    assert_eq!(refusals(small, "A", "catch_up_memory").await, None);
    assert!(small.log().contains("asking for a snapshot"));
}
