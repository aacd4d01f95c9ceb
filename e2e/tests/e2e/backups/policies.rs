//! Backups carry policies, and a restore respects their protection.

use e2e::until;
use e2e::upgrade::try_api;
use serde_json::{Value, json};

use super::{Site, assert_says};

#[tokio::test]
async fn a_restore_respects_protection_and_brings_the_policies_back() {
    let site = Site::start().await;
    let policy = json!({"streams": "S", "settings": {"weir.dev/deny-delete": "true"}});
    until("the feature level of policies", async || {
        try_api(&site.client, "POLICY.PUT.keep", &policy).await
    })
    .await;
    site.stream(json!({})).await;
    site.publish(0..3).await;
    let saved = site.call("POLICY.LIST", Value::Null).await;
    let replace = format!("--replace --backup {}", site.back_up("").await);

    let refusal = site.restore(&replace).await.unwrap_err();
    assert_says(&refusal, "nothing was restored");
    assert_says(&refusal, "policy keep forbids deleting or purging stream S");

    site.call("POLICY.PUT.keep", json!({"streams": "OTHER"}))
        .await;
    let output = site.restore(&replace).await.unwrap();
    assert_says(&output, "policy keep exists with other settings");

    site.call("POLICY.DELETE.keep", Value::Null).await;
    site.restore(&replace).await.unwrap();
    let restored = site.call("POLICY.LIST", Value::Null).await;
    assert_eq!(restored["policies"], saved["policies"]);
}

#[tokio::test]
async fn a_restore_replaces_a_protected_stream_that_was_never_written() {
    let site = Site::start().await;
    site.stream(json!({})).await;
    site.publish(0..3).await;
    let backup = site.back_up("").await;
    site.call("STREAM.DELETE.S", Value::Null).await;
    let settings = json!({"weir.dev/deny-delete": "true", "weir.dev/deny-purge": "true"});
    let policy = json!({"streams": "S", "settings": settings});
    until("the feature level of policies", async || {
        try_api(&site.client, "POLICY.PUT.keep", &policy).await
    })
    .await;
    site.stream(json!({})).await;

    site.restore(&format!("--backup {backup}")).await.unwrap();
    let restored = site.call("STREAM.INFO.S", Value::Null).await;
    assert_eq!(restored["state"]["messages"], 3);
    let deletion = try_api(&site.client, "STREAM.DELETE.S", &Value::Null).await;
    assert!(deletion.is_err());
}
