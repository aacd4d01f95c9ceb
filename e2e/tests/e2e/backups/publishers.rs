//! A restore loses no write that is acknowledged while it runs.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use async_nats::{Client, Request};
use e2e::until;
use e2e::upgrade::fixture::{self, MANIFEST, SHOP, Up};
use e2e::upgrade::{api, try_api};
use serde_json::{Value, json};

use super::{Site, assert_says, run_in};

/// A publish that has no response by then counts as refused.
const ACK_WAIT: Duration = Duration::from_millis(500);
/// How many publishes are acknowledged before the restore, and again after it.
const ACKS_MIN: usize = 20;

/// Whether a stream acknowledged the publish.
pub(super) async fn is_acknowledged(client: &Client, subject: &str) -> bool {
    let request = Request::new().timeout(Some(ACK_WAIT));
    let response = client.send_request(subject.to_owned(), request).await;
    response.is_ok_and(|it| {
        let ack: Value = serde_json::from_slice(&it.payload).unwrap();
        ack.get("error").is_none()
    })
}

/// The ID of the safety backup that a restore has named.
pub(super) fn safety_backup(said: &str) -> &str {
    let (_, rest) = said.split_once("restoring backup ").unwrap();
    rest.split(' ').next().unwrap()
}

async fn subjects(client: &Client) -> BTreeSet<String> {
    let info = api(client, "STREAM.INFO.S", json!({"subjects_filter": ">"})).await;
    let subjects = info["state"]["subjects"].as_object().into_iter().flatten();
    subjects.map(|(subject, _)| subject.clone()).collect()
}

/// Replaces `S` while a publisher writes to a new subject each time. `site` is the repository and the login.
async fn replace_under_load(dir: &Path, client: &Client, site: &str) {
    let weir = async |command: String| run_in(dir, &command).await.unwrap();
    until("the stream accepts publishes", async || {
        let is_stored = is_acknowledged(client, "s.first").await;
        is_stored.then_some(()).ok_or("refused")
    })
    .await;
    let acknowledged = RefCell::new(BTreeSet::new());
    let is_over = Cell::new(false);
    let publish = async {
        for number in (0u64..).take_while(|_| !is_over.get()) {
            let subject = format!("s.{number}");
            if is_acknowledged(client, &subject).await {
                acknowledged.borrow_mut().insert(subject);
            }
        }
    };
    let more_acks = async || {
        let wanted = acknowledged.borrow().len() + ACKS_MIN;
        until("publishes are acknowledged", async || {
            let count = acknowledged.borrow().len();
            (count >= wanted).then_some(()).ok_or(count)
        })
        .await;
    };
    let restore = async {
        more_acks().await;
        weir(format!("backup create {site} --stream S")).await;
        let said = weir(format!("restore {site} --replace")).await;
        more_acks().await;
        is_over.set(true);
        said
    };
    let ((), said) = tokio::join!(publish, restore);

    // Without its origin, a stream cannot copy a lost message again.
    let names = api(client, "STREAM.NAMES", Value::Null).await;
    if names["total"] != 1 {
        until("the origin is drained", async || {
            let info = try_api(client, "STREAM.INFO.ORIGIN", &Value::Null).await?;
            let is_drained = info["state"]["messages"] == 0;
            is_drained.then_some(()).ok_or(info.to_string())
        })
        .await;
        api(client, "STREAM.DELETE.ORIGIN", Value::Null).await;
    }
    let mut kept = subjects(client).await;
    let safety = safety_backup(&said);
    weir(format!("restore {site} --replace --backup {safety}")).await;
    kept.extend(subjects(client).await);
    let acknowledged = acknowledged.take();
    let lost = Vec::from_iter(acknowledged.difference(&kept));
    assert!(lost.is_empty(), "lost {lost:?}\n{said}");
}

impl Site {
    async fn replace_under_load(&self) {
        let site = format!("repo -s {}", self.broker.setup.url());
        replace_under_load(self.dir.path(), &self.client, &site).await;
    }
}

#[tokio::test]
async fn every_acknowledged_publish_is_in_the_restored_stream_or_the_safety_backup() {
    let kinds = [
        json!({}),
        json!({"storage": "memory"}),
        json!({"max_msgs_per_subject": 1}),
    ];
    for config in kinds {
        let site = Site::start().await;
        site.stream(config).await;
        site.replace_under_load().await;
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn what_a_source_takes_from_a_work_queue_during_a_restore_is_kept() {
    let site = Site::start().await;
    let origin = json!({"name": "ORIGIN", "subjects": ["s.*"], "retention": "workqueue"});
    site.call("STREAM.CREATE.ORIGIN", origin).await;
    let copy = json!({"name": "S", "sources": [{"name": "ORIGIN"}]});
    site.call("STREAM.CREATE.S", copy).await;
    site.replace_under_load().await;
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_replicated_stream_loses_no_publish_to_a_restore() {
    let dir = tempfile::tempdir().unwrap();
    let manifest = SHOP.replace("replicas: 1", "replicas: 3");
    std::fs::write(dir.path().join(MANIFEST), manifest).unwrap();
    let up = Up::start(e2e::weir(), dir.path()).await;
    let client = up.client(&fixture::credentials(dir.path(), "clerk")).await;
    let config = json!({"name": "S", "subjects": ["s.*"], "num_replicas": 3});
    api(&client, "STREAM.CREATE.S", config).await;
    let site = format!("repo --keys data/keys --server {}", up.url());
    replace_under_load(dir.path(), &client, &site).await;
}

#[tokio::test]
async fn a_broker_that_cannot_freeze_a_stream_replaces_it_only_without_a_safety_backup() {
    let dir = tempfile::tempdir().unwrap();
    let mut setup = e2e::Setup::alone("backups", dir.path());
    setup.set_jetstream_options("max_feature_level: 5");
    let broker = e2e::Broker::start(setup).await;
    let client = broker.client().await;
    let site = Site {
        broker,
        client,
        dir,
    };
    site.stream(json!({})).await;
    site.publish(1..=5).await;
    site.back_up("").await;
    site.publish([6]).await;
    let refusal = site.restore("--replace").await.unwrap_err();
    assert_says(&refusal, "nothing was restored");
    assert_says(&refusal, "needs feature level 6");
    assert_eq!(site.contents().await["last_seq"], 6);
    site.restore("--replace --no-safety-backup").await.unwrap();
    assert_eq!(site.contents().await["last_seq"], 5);
}

#[tokio::test]
async fn an_object_store_is_not_replaced_in_the_middle_of_an_upload() {
    let site = Site::start().await;
    let store = json!({"name": "OBJ_b", "subjects": ["$O.b.C.>", "$O.b.M.>"]});
    site.call("STREAM.CREATE.OBJ_b", store).await;
    let complete = async |upload: &str| {
        let metadata = json!({"nuid": upload, "chunks": 1}).to_string();
        let response = site
            .client
            .request(format!("$O.b.M.{upload}"), metadata.into());
        let ack: Value = serde_json::from_slice(&response.await.unwrap().payload).unwrap();
        assert_eq!(ack["error"], Value::Null);
    };
    assert!(is_acknowledged(&site.client, "$O.b.C.first").await);
    complete("first").await;
    site.back_up("").await;
    assert!(is_acknowledged(&site.client, "$O.b.C.paused").await);
    let refusal = site.restore("--replace").await.unwrap_err();
    assert_says(&refusal, "an object is being uploaded");
    // An upload that completes later does not hide the paused one.
    assert!(is_acknowledged(&site.client, "$O.b.C.later").await);
    complete("later").await;
    let refusal = site.restore("--replace").await.unwrap_err();
    assert_says(&refusal, "an object is being uploaded");
    complete("paused").await;
    site.restore("--replace").await.unwrap();
}
