//! Records the stores that a release leaves when it imports that of nats-server.

use std::fs;
use std::path::Path;

use e2e::upgrade::{api, content, files, fixture, inventory};
use e2e::{Broker, Setup, until};
use serde_json::{Value, json};

/// The stream `BULK` takes so long to import that the broker can be killed in the middle of it.
const BULK_MESSAGES: u8 = 40;
const BULK_PAYLOAD_BYTES: usize = 900_000;
/// A part of its third message.
const BULK_SAMPLE: [u8; 4096] = [3; 4096];

/// Has nats-server write a store, and returns the setup with which the release imports it.
async fn prepare(server: &Path, dir: &Path, bulk_messages: u8) -> Setup {
    let program = std::env::var_os("NATS_SERVER").expect("NATS_SERVER is set");
    let mut setup = Setup::alone("n0", dir);
    setup.program = Some(program.into());
    let nats = Broker::start(setup).await;
    let client = nats.client().await;
    content::write(&client, 1).await;
    let config = json!({"name": "BULK", "subjects": ["bulk"]});
    api(&client, "STREAM.CREATE.BULK", config).await;
    for number in 1..=bulk_messages {
        content::publish(&client, "bulk", &[], vec![number; BULK_PAYLOAD_BYTES]).await;
    }
    let mut setup = nats.stop().await;
    setup.program = Some(server.to_owned());
    setup.set_jetstream_options(fixture::IMPORT_OPTION);
    setup
}

/// Since the import, a client has deleted one stream and created another.
pub async fn finished(server: &Path, dir: &Path) {
    let broker = Broker::start(prepare(server, dir, 1).await).await;
    let client = broker.client().await;
    api(&client, "STREAM.DELETE.BULK", Value::Null).await;
    let config = json!({"name": "LATER", "subjects": ["later"]});
    api(&client, "STREAM.CREATE.LATER", config).await;
    content::publish(&client, "later", &[], "after the import").await;
    inventory::save(&client, &dir.join(fixture::INVENTORY)).await;
    broker.stop().await;
}

/// Some streams are complete, one is partly copied, and the mirror is not begun. The inventory is that of an uninterrupted import.
pub async fn interrupted(server: &Path, dir: &Path) {
    let broker = Broker::start(prepare(server, dir, BULK_MESSAGES).await).await;
    inventory::save(&broker.client().await, &dir.join(fixture::INVENTORY)).await;
    let setup = broker.stop().await;
    let imported = setup.store_dir.join("weir");
    fs::remove_dir_all(&imported).expect("removed");

    let mut broker = Broker::spawn(setup);
    broker.logs("EVENTS is complete").await;
    until("the WAL has a part of BULK", async || {
        let mut segments = files(&imported, ".log").into_iter().flat_map(fs::read);
        let is_begun = segments.any(|it| it.chunks(BULK_SAMPLE.len()).any(|it| it == BULK_SAMPLE));
        is_begun.then_some(()).ok_or(())
    })
    .await;
    broker.signal(rustix::process::Signal::KILL);
    broker.exited().await;
    assert!(
        !broker.log().contains("BULK is complete"),
        "killed too late"
    );
}
