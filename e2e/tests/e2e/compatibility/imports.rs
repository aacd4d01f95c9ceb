//! A release's import of nats-server's store stays finished, or is continued.

use e2e::Broker;
use e2e::upgrade::fixture::{self, IMPORT_OPTION, INVENTORY};
use e2e::upgrade::{content, inventory};
use serde_json::Value;

use super::backups::as_restored;
use super::{of_each_release, read_inventory};

/// The broker has these streams and no others, and they take more.
async fn verify(broker: &Broker, expected: &Value) {
    let client = broker.client().await;
    let found = inventory::take(&client).await;
    let names = |streams: &Value| Vec::from_iter(streams.as_object().unwrap().keys().cloned());
    assert_eq!(names(&found), names(expected));
    inventory::assert_preserved("streams", expected, &found);
    content::resume_restored(&client).await;
}

#[tokio::test]
async fn finished() {
    for options in ["", IMPORT_OPTION] {
        for (_, dir) in of_each_release("imported") {
            let mut setup = fixture::setups("imported", dir.path()).remove(0);
            setup.set_jetstream_options(options);
            let broker = Broker::start(setup).await;
            verify(&broker, &read_inventory(&dir, INVENTORY)).await;
        }
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn interrupted() {
    for (_, dir) in of_each_release("importing") {
        let mut setup = fixture::setups("importing", dir.path()).remove(0);
        let mut refused = Broker::spawn(setup.clone());
        assert!(!refused.exited().await.success());
        refused.logs("is not finished").await;

        setup.set_jetstream_options(IMPORT_OPTION);
        let broker = Broker::start(setup).await;
        verify(&broker, &as_restored(read_inventory(&dir, INVENTORY))).await;
    }
}
