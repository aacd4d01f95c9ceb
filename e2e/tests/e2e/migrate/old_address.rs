//! Clients that still have the source's address after a cut-over.

use async_nats::jetstream::{self, kv};
use e2e::upgrade::{api, try_api};
use serde_json::{Value, json};

use super::{Pair, info};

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
