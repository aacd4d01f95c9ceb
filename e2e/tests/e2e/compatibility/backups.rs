//! Backups of every release restore, and later backups build on them.

use std::fs;

use e2e::Cluster;
use e2e::upgrade::fixture::{
    self, FIRST_INVENTORY, INVENTORY, PASSPHRASE, REPOSITORY, Up, run_weir,
};
use e2e::upgrade::inventory::{self, assert_streams};
use e2e::upgrade::{api, content, files};
use serde_json::{Value, json};

use super::{of_each_release, read_inventory};

/// A backup holds no creation times.
pub(super) fn as_restored(mut inventory: Value) -> Value {
    for stream in inventory.as_object_mut().unwrap().values_mut() {
        stream.as_object_mut().unwrap().remove("created");
        for consumer in stream["consumers"].as_object_mut().unwrap().values_mut() {
            consumer.as_object_mut().unwrap().remove("created");
        }
    }
    inventory
}

#[tokio::test]
async fn stream_backup() {
    for (_, dir) in of_each_release("backup") {
        let cluster = Cluster::start_with(fixture::setups("backup", dir.path())).await;
        let client = cluster.client().await;
        let expected = read_inventory(&dir, INVENTORY)["EVENTS"].take();
        let request = json!({"config": expected["config"], "state": expected["state"]});
        let restore = api(&client, "STREAM.RESTORE.EVENTS", request).await;
        let subject = restore["deliver_subject"].as_str().unwrap();
        for chunk in [
            fs::read(dir.path().join(fixture::BACKUP)).unwrap(),
            Vec::new(),
        ] {
            client
                .request(subject.to_owned(), chunk.into())
                .await
                .unwrap();
        }
        assert_streams(&client, &as_restored(json!({"EVENTS": expected}))).await;
        content::resume_events(&client).await;
    }
}

#[tokio::test]
async fn replaced_streams() {
    for (_, dir) in of_each_release("replaced") {
        let up = Up::start(e2e::weir(), dir.path()).await;
        let client = up.client(&fixture::credentials(dir.path(), "clerk")).await;
        assert_streams(&client, &read_inventory(&dir, INVENTORY)).await;
        content::resume_restored(&client).await;
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn repository() {
    for (_, dir) in of_each_release("repository") {
        let weir = async |command: String| run_weir(e2e::weir(), dir.path(), &command).await;
        // Read first: this is the copy that an application still holds.
        let clerk = fixture::credentials(dir.path(), "clerk");
        let manifests = files(&dir.path().join(REPOSITORY).join("backups"), ".json");
        let ids: Vec<_> = manifests.iter().flat_map(|it| it.file_stem()).collect();
        assert_eq!(ids.len(), 2);

        let keys = format!("{REPOSITORY} --keys data/keys");
        weir(format!("restore {keys} --passphrase-file {PASSPHRASE}")).await;
        let up = Up::start(e2e::weir(), dir.path()).await;
        let (client, site) = (
            up.client(&clerk).await,
            format!("{keys} --server {}", up.url()),
        );
        for (id, inventory) in ids.iter().zip([FIRST_INVENTORY, INVENTORY]) {
            weir(format!(
                "backup verify {REPOSITORY} --backup {}",
                id.display()
            ))
            .await;
            weir(format!(
                "restore {site} --replace --backup {}",
                id.display()
            ))
            .await;
            assert_streams(&client, &as_restored(read_inventory(&dir, inventory))).await;
        }

        content::resume_events(&client).await;
        let expected = as_restored(inventory::take(&client).await);
        weir(format!(
            "backup create {site} --passphrase-file {PASSPHRASE} --keep-last 2"
        ))
        .await;
        weir(format!("restore {site} --replace")).await;
        assert_streams(&client, &expected).await;
        // Retention has kept what the incremental backup needs of the expired one.
        assert!(!manifests[0].exists());
        weir(format!(
            "backup verify {REPOSITORY} --backup {}",
            ids[1].display()
        ))
        .await;
    }
}
