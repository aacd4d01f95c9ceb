//! Clients that still have the source's address after a cut-over.

use async_nats::jetstream::{self, kv};
use e2e::upgrade::{api, try_api};
use e2e::{Broker, Setup, until};
use serde_json::{Value, json};

use super::{Pair, info, next_message};

/// A stream `S`, and a bucket `locks` whose key `k` is `old`.
async fn with_stream_and_bucket() -> (Pair, kv::Store) {
    let pair = Pair::start(true, 1).await;
    pair.stream("S", json!({})).await;
    let config = kv::Config {
        bucket: "locks".to_owned(),
        ..Default::default()
    };
    let context = jetstream::new(pair.old.clone());
    let bucket = context.create_key_value(config).await.unwrap();
    bucket.put("k", "old".into()).await.unwrap();
    pair.await_link().await;
    (pair, bucket)
}

#[tokio::test]
async fn no_declaration_reopens_the_source() {
    for flags in [&["--cut-over"][..], &["--cut-over", "--offline"][..]] {
        let (pair, bucket) = with_stream_and_bucket().await;
        let mut declared = Vec::new();
        for name in ["S", "KV_locks"] {
            declared.push((name, info(&pair.old, name).await["config"].take()));
        }
        pair.migrate(flags).await.unwrap();
        for (name, config) in declared {
            for verb in ["CREATE", "UPDATE"] {
                let call = format!("STREAM.{verb}.{name}");
                assert!(try_api(&pair.old, &call, &config).await.is_err(), "{call}");
                api(&pair.new, &call, config.clone()).await;
            }
            let moved = info(&pair.new, name).await;
            assert_eq!(moved["config"]["metadata"]["weir.dev/migration"], "done");
        }
        assert!(bucket.put("k", "lost".into()).await.is_err());
        assert!(bucket.get("k").await.is_err());
        assert_eq!(info(&pair.old, "S").await["state"]["messages"], 10);
        let output = pair.migrate(flags).await.unwrap();
        assert_eq!(output.matches("  done  ").count(), 2, "{output}");
    }
}

#[tokio::test]
async fn a_migration_is_not_finished_while_the_source_serves_reads() {
    let pair = Pair::start(false, 1).await;
    pair.stream("S", json!({})).await;
    let early = pair.migrate(&["--finish", "--offline"]).await.unwrap_err();
    assert!(early.contains("not cut over: S"), "{early}");
    assert_eq!(api(&pair.new, "INFO", Value::Null).await["streams"], 0);

    let flags = ["--cut-over", "--offline", "-o", "json"];
    let moved = pair.migrate(&flags).await.unwrap();
    assert!(moved.contains(r#""source_serves_reads": true"#), "{moved}");
    api(&pair.old, "STREAM.MSG.GET.S", json!({"seq": 1})).await;
    let open = pair.migrate(&["--finish"]).await.unwrap_err();
    assert!(open.contains("still serves outdated reads of S"), "{open}");
    assert!(open.contains("On the source:"), "{open}");
}

/// Adds the mappings that `output` prints under `heading`.
fn add_mappings(setup: &mut Setup, output: &str, heading: &str) {
    let (_, rest) = output.split_once(heading).unwrap();
    let (_, rest) = rest.split_once("mappings {").unwrap();
    let (lines, _) = rest.split_once("\n  }").unwrap();
    if !setup.extra.contains("mappings {") {
        setup.extra += "mappings { }\n";
    }
    let block = format!("mappings {{{lines}\n");
    setup.extra = setup.extra.replace("mappings {", &block);
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn the_printed_mappings_stop_reads_and_then_lead_to_the_target() {
    let (mut pair, _) = with_stream_and_bucket().await;
    let printed = pair.migrate(&["--cut-over"]).await.unwrap();
    pair.new.request("$KV.locks.k", "new".into()).await.unwrap();
    let mut setup = pair.source.stop().await;
    add_mappings(&mut setup, &printed, "On the source:");
    pair.source = Broker::start(setup).await;
    let old = pair.source.client().await;
    info(&old, "KV_locks").await;
    let context = jetstream::new(old.clone());
    let bucket = context.get_key_value("locks").await.unwrap();
    assert!(bucket.get("k").await.is_err());
    let output = pair.migrate(&["--plan"]).await.unwrap();
    assert_eq!(output.matches("get errors").count(), 2, "{output}");

    pair.target.stop(0).await;
    add_mappings(pair.target.setup_mut(0), &printed, "On the target:");
    pair.target.restart(0).await;
    until("the target responds over the link", async || {
        try_api(&old, "CONSUMER.INFO.S.c", &Value::Null).await
    })
    .await;
    assert_eq!(bucket.get("k").await.unwrap().unwrap(), "new");
    assert_eq!(bucket.put("k", "newer".into()).await.unwrap(), 3);
    assert_eq!(next_message(&old, "S").await.payload, "4");

    let watcher = json!({"stream_name": "S", "config": {"ack_policy": "none", "inactive_threshold": 600_000_000_000u64}});
    let create = "$JS.old.API.CONSUMER.CREATE.S.watcher";
    let request = old.request(create, watcher.to_string().into());
    request.await.unwrap();
    let output = pair.migrate(&["--finish"]).await.unwrap();
    assert!(output.contains("Migration finished"), "{output}");
    assert_eq!(output.matches("reach the target").count(), 2, "{output}");
    assert!(output.contains("ended watcher watcher"), "{output}");
    let kept = info(&old, "S").await["state"].take();
    assert_eq!(kept["consumer_count"], 1);
    assert_eq!(kept["messages"], 10);
    assert_eq!(info(&old, "KV_locks").await["state"]["last_seq"], 1);
}

#[tokio::test]
async fn the_way_back_removes_the_placeholder() {
    let pair = Pair::start(false, 1).await;
    pair.stream("S", json!({})).await;
    pair.migrate(&["--cut-over", "--offline"]).await.unwrap();
    pair.new.request("s", "newer".into()).await.unwrap();
    api(&pair.old, "STREAM.DELETE.S", Value::Null).await;
    let output = tokio::process::Command::new(e2e::weir())
        .args(["migrate", "--cut-over", "--offline"])
        .args(["--from", &pair.target.urls().join(",")])
        .args(["--to", &pair.source.setup.url()])
        .output()
        .await
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    pair.old.request("s", "back".into()).await.unwrap();
    assert_eq!(info(&pair.old, "S").await["state"]["messages"], 12);
    assert_eq!(api(&pair.old, "INFO", Value::Null).await["streams"], 1);
}
