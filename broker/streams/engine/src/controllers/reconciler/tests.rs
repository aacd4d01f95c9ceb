use jetstream::StreamConfig;
use jetstream::config::Storage;
use replicas::meta::MetaCommand;

use super::*;
use crate::{Engine, testing};

fn stream(max_msgs: i64) -> Box<Assignment> {
    Box::new(testing::assignment(StreamConfig {
        name: "S".into(),
        storage: Storage::Memory,
        max_msgs,
        ..StreamConfig::default()
    }))
}

fn add() -> MetaCommand {
    let (stream, reply) = (stream(1), None);
    MetaCommand::AddStream { stream, reply }
}

fn remove(name: &str) -> MetaCommand {
    MetaCommand::RemoveStream {
        account: testing::ACCOUNT.into(),
        name: name.into(),
        reply: None,
    }
}

async fn started() -> (Engine, Reconciler) {
    let (engine, start) = testing::lone_server();
    let (api, quotas) = (engine.api.clone(), engine.quotas.clone());
    let reconciler = Reconciler::start(
        engine.env().clone(),
        api,
        quotas,
        Arc::default(),
        start.changes,
    )
    .await;
    (engine, reconciler)
}

async fn resync(reconciler: &mut Reconciler) {
    reconciler.resync().await;
    reconciler.settle().await;
}

#[tokio::test]
async fn events_of_an_earlier_stream_leave_its_namesake_alone() {
    let (engine, mut reconciler) = started().await;
    for (index, command) in (1..).zip([add(), remove("S"), add()]) {
        engine.meta().apply(index, command.encode());
    }
    resync(&mut reconciler).await;
    let local = engine.replica(testing::ACCOUNT, "S").unwrap();
    assert_eq!(reconciler.backlog.len(), 3);
    while let Some(change) = reconciler.backlog.pop_front() {
        reconciler.handle(change).await;
    }
    let after = engine.replica(testing::ACCOUNT, "S").unwrap();
    assert!(Arc::ptr_eq(&after, &local) && !local.replica.has_ended());
    assert!(reconciler.removals.is_empty());
}

#[tokio::test]
async fn an_open_replica_gets_an_update_that_came_without_an_event() {
    let (engine, mut reconciler) = started().await;
    engine.meta().apply(1, add().encode());
    resync(&mut reconciler).await;
    let (stream, reply) = (stream(2), None);
    let update = MetaCommand::UpdateStream { stream, reply };
    engine.meta().apply(2, update.encode());
    reconciler.handle(Change::Replaced).await;
    let local = engine.replica(testing::ACCOUNT, "S").unwrap();
    assert_eq!(local.replica.assignment().config.max_msgs, 2);
}

#[tokio::test]
async fn a_replica_that_moved_away_is_deleted_only_on_a_current_meta_state() {
    let (engine, mut reconciler) = started().await;
    engine.meta().apply(1, add().encode());
    resync(&mut reconciler).await;
    let (key, replicas) = (stream(1).key(), vec![consensus::NodeId(2)]);
    let stream = Box::new(stream(1).moved_to(replicas.clone(), 0, None));
    let finish = MetaCommand::FinishMove {
        account: key.0.clone(),
        name: key.1.clone(),
        group: stream.group,
        replicas,
    };
    let reply = None;
    let update = MetaCommand::UpdateStream { stream, reply };
    engine.meta().apply(2, update.encode());
    engine.meta().apply(3, finish.encode());
    resync(&mut reconciler).await;
    assert!(engine.replica(&key.0, &key.1).is_some());
    reconciler.reconcile(&key, Meta::Current).await;
    assert!(engine.replica(&key.0, &key.1).is_none());
}

#[tokio::test]
async fn a_stream_of_a_newer_server_is_offline_alone_and_can_be_deleted() {
    let (engine, mut reconciler) = started().await;
    engine.meta().apply(1, add().encode());
    engine.meta().apply(2, testing::add_newer_stream("NEWER"));
    resync(&mut reconciler).await;
    assert!(engine.replica(testing::ACCOUNT, "S").is_some());
    let offline = engine.offline_replicas();
    assert_eq!(offline.len(), 1);
    assert_eq!(
        (offline[0].stream.as_str(), offline[0].reason.as_str()),
        (
            "NEWER",
            r#"unsupported - config error: unknown field "colour""#
        )
    );
    let stored = engine
        .meta()
        .read(|meta| serde_json::to_value(meta).unwrap());
    let config = &stored["streams"][testing::ACCOUNT]["NEWER"]["config"];
    assert_eq!(config["colour"], "red", "a newer server will want it");

    engine.meta().apply(3, remove("NEWER").encode());
    resync(&mut reconciler).await;
    assert_eq!(engine.offline_replicas(), []);
}

#[tokio::test]
async fn a_slow_deletion_delays_only_its_own_stream() {
    let (engine, mut reconciler) = started().await;
    engine.meta().apply(1, add().encode());
    resync(&mut reconciler).await;
    let old = engine.replica(testing::ACCOUNT, "S").unwrap();
    let blocks_deletion = old.replica.pause_repacking().await;
    let (mut stream, reply) = (stream(1), None);
    stream.config.name = "OTHER".into();
    for (index, command) in
        (2..).zip([remove("S"), add(), MetaCommand::AddStream { stream, reply }])
    {
        engine.meta().apply(index, command.encode());
    }
    handle_all(&mut reconciler).await;
    reconciler.operations.next().await;
    let is_open = |name| engine.replica(testing::ACCOUNT, name).is_some();
    assert!(is_open("OTHER") && !is_open("S"));
    let waiting = reconciler.operations.waiting(&old.replica.key()).unwrap();
    assert!(
        matches!(
            waiting[..],
            [.., MetaEvent::Removed { .. }, MetaEvent::Added { .. }]
        ),
        "the responses wait in order"
    );
    drop(blocks_deletion);
    reconciler.settle().await;
    assert!(is_open("S") && reconciler.removals.is_empty());
}

async fn handle_all(reconciler: &mut Reconciler) {
    reconciler.receive_all();
    while let Some(change) = reconciler.backlog.pop_front() {
        reconciler.handle(change).await;
    }
}
