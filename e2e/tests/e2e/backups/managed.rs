//! Backups and restores of a cluster that `weir up` manages, whatever its account's settings and clients do.

use std::path::Path;

use async_nats::jetstream;
use e2e::upgrade::fixture::{self, MANIFEST, SHOP, Up};
use e2e::upgrade::{api, try_api};
use futures::StreamExt as _;
use serde_json::{Value, json};

use super::{assert_says, run_in};

const STREAM: &str = "---
apiVersion: weir.dev/v1alpha1
kind: Stream
metadata: {name: s}
spec: {accountRef: {name: shop}, name: S, subjects: [s]}
";

async fn start(dir: &Path, manifest: &str) -> (Up, async_nats::Client, String) {
    std::fs::write(dir.join(MANIFEST), format!("{manifest}{STREAM}")).unwrap();
    let up = Up::start(e2e::weir(), dir).await;
    let client = up.client(&fixture::credentials(dir, "clerk")).await;
    let site = format!("repo --keys data/keys --server {}", up.url());
    (up, client, site)
}

async fn publish(client: &async_nats::Client, count: usize) {
    let context = jetstream::new(client.clone());
    for _ in 0..count {
        let payload = rand::random::<[u8; 32]>().repeat(4);
        let sent = context.publish("s", payload.into()).await;
        sent.unwrap().await.unwrap();
    }
}

async fn state(client: &async_nats::Client) -> Value {
    api(client, "STREAM.INFO.S", Value::Null).await["state"].take()
}

#[tokio::test]
async fn an_account_at_its_limits_is_backed_up_and_restored() {
    let dir = tempfile::tempdir().unwrap();
    let limits = "limits: {connections: 1, subscriptions: 1, maxPayload: 200}, jetstreamLimits";
    let (_up, client, site) = start(dir.path(), &SHOP.replace("jetstreamLimits", limits)).await;
    publish(&client, 20).await;
    let weir = async |command: String| run_in(dir.path(), &command).await.unwrap();
    weir(format!("backup create {site}")).await;
    publish(&client, 1).await;
    weir(format!("restore {site} --replace")).await;
    assert_eq!(state(&client).await["messages"], 20);
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn mappings_imports_and_rates_do_not_block_a_backup() {
    const OTHER: &str = "---
apiVersion: weir.dev/v1alpha1
kind: Account
metadata: {name: other}
spec: {jetstreamLimits: {fileStore: 1Gi}, exports: [{subject: '$JS.API.>', type: Service}]}
";
    let cases = [
        "mappings: [{subject: '$JS.>', destinations: [{subject: nowhere}]}]",
        "imports: [{accountRef: {name: other}, subject: '$JS.API.>', type: Service}]",
        "rateLimits: {messages: 5, bytes: 200, apiRequests: 1}",
    ];
    for setting in cases {
        let dir = tempfile::tempdir().unwrap();
        let shop = SHOP.replace("jetstreamLimits", &format!("{setting}, jetstreamLimits"));
        let (_up, client, site) = start(dir.path(), &format!("{shop}{OTHER}")).await;
        publish(&client, 2).await;
        let weir = async |command: String| run_in(dir.path(), &command).await.expect(setting);
        let said = weir(format!("backup create {site}")).await;
        assert_says(&said, "1 streams, 2 messages");
        let said = weir(format!("restore {site} --replace")).await;
        assert_says(&said, "Restored 1 streams with 2 messages");
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn clients_that_hold_all_snapshot_slots_do_not_block_a_backup() {
    let dir = tempfile::tempdir().unwrap();
    let (_up, client, site) = start(dir.path(), SHOP).await;
    publish(&client, 2000).await;
    // Each snapshot lasts for as long as its chunks are acknowledged slowly.
    let inbox = client.new_inbox();
    let mut chunks = client.subscribe(inbox.clone()).await.unwrap();
    let hold = async {
        while let Some(chunk) = chunks.next().await {
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            if let Some(reply) = chunk.reply {
                client.publish(reply, "".into()).await.unwrap();
            }
        }
    };
    let request = json!({"deliver_subject": inbox, "chunk_size": 1024, "window_size": 1024});
    let is_admitted = async || {
        try_api(&client, "STREAM.SNAPSHOT.S", &request)
            .await
            .is_ok()
    };
    let back_up = async {
        while is_admitted().await {}
        let said = run_in(dir.path(), &format!("backup create {site}")).await;
        assert!(!is_admitted().await, "a slot was free");
        said.unwrap()
    };
    tokio::select! {
        () = hold => panic!("the subscription ended"),
        said = back_up => assert!(said.contains("2000 messages"), "{said}"),
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_stream_stays_if_the_cluster_cannot_place_its_replacement() {
    let dir = tempfile::tempdir().unwrap();
    let (_up, client, site) = start(dir.path(), &SHOP.replace("replicas: 1", "replicas: 3")).await;
    publish(&client, 5).await;
    let weir = async |command: String| run_in(dir.path(), &command).await;
    weir(format!("backup create {site}")).await.unwrap();
    publish(&client, 1).await;
    let refusal = weir(format!("restore {site} --replace --replicas 5")).await;
    let refusal = refusal.unwrap_err();
    assert!(refusal.contains("cannot be placed"), "{refusal}");
    assert_eq!(state(&client).await["messages"], 6);

    let restored = weir(format!("restore {site} --replace --replicas 3")).await;
    restored.unwrap();
    assert_eq!(state(&client).await["messages"], 5);
    let names = api(&client, "STREAM.NAMES", Value::Null).await;
    assert_eq!(names["streams"], json!(["S"]));
}
