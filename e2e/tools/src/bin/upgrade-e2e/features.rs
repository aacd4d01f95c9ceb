//! Records the state of one feature, and proves that its fixture holds the feature's formats.

use std::fs;
use std::path::Path;

use async_nats::Client;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use e2e::Cluster;
use e2e::upgrade::fixture::{self, REPOSITORY};
use e2e::upgrade::{
    api, archive_claim, backlogs, bridges, complete_objects, dead_letters, epochs, files,
    inventory, lanes, level_is_raised, lost_object, message_ids, mqtt, mqtt_capture, mqtt_pieces,
    paged, pending_parts, rates, shared_archive, stream_backup, super_cluster,
};
use jetstream::archive::Step;
use jetstream::command::{Action, Restore};
use jetstream::consumer::Fact;
use serde_json::{Value, json};

use crate::released::{stop, vary_replicas};
use crate::stored;

/// The version of a stream's state in which a consumer has backlogs.
const STATE_WITH_BACKLOGS: u8 = 12;
/// The first byte of a piece of an MQTT journal record.
const JOURNAL_PIECE: u8 = 3;
/// The version of a manifest of `weir backup` that lacks messages.
const INCOMPLETE_BACKUP: u64 = 2;
const BACKUP_BYTES_MAX: usize = 1 << 20;

pub async fn record(name: &str, server: &Path, weir: &Path, dir: &Path) {
    let mut setups = fixture::setups(name, dir);
    let replicas = setups.len();
    let mqtt_ports = match name {
        "mqtt" | "mqtt-pieces" => mqtt::listen(&mut setups),
        "mqtt-capture" => mqtt_capture::listen(&mut setups),
        _ => Vec::new(),
    };
    if matches!(name, "shared-archive" | "lost-object") {
        fs::create_dir(dir.join(fixture::ARCHIVE)).expect("the directory can be made");
    }
    let mut cluster = crate::released::start_at_once(server, setups).await;
    level_is_raised(&cluster).await;
    let client = cluster.broker(0).client().await;
    match name {
        "message-ids" => message_ids::write(&client, replicas).await,
        "dead-letters" => dead_letters::write(&client, replicas).await,
        "mqtt" => mqtt::write(mqtt_ports[0], &client).await,
        "mqtt-capture" => mqtt_capture::write(mqtt_ports[0], &client, replicas).await,
        "lanes" => lanes::write(&client, replicas).await,
        "paged" => paged::write(&mut cluster, dir).await,
        "shared-archive" => shared_archive::write(&cluster).await,
        "rates" => rates::write(&client, replicas).await,
        "epochs" => epochs::write(&client).await,
        "super-cluster" => super_cluster::write(&client).await,
        "bridges" => bridges::write(cluster.broker(0), dir).await,
        "complete-objects" => complete_objects::write(&client, replicas).await,
        "pending-parts" => pending_parts::write(&client, replicas).await,
        "backlogs" => {
            backlogs::write(&client, replicas).await;
            let backup = stream_backup::take(&client, backlogs::STREAM).await;
            fs::write(dir.join(fixture::BACKUP), backup).expect("written");
        }
        "lost-object" => {
            lost_object::lose(&cluster, dir).await;
            back_up_incompletely(weir, &cluster, dir).await;
            lost_object::give_up(&mut cluster).await;
        }
        "mqtt-pieces" => {
            mqtt_pieces::write(mqtt_ports[0], &client).await;
            assert!(journal_has_piece(&client).await);
        }
        _ => unreachable!("{name} is not the fixture of a feature"),
    }
    inventory::save(&client, &dir.join(fixture::INVENTORY)).await;
    if replicas > 1 {
        vary_replicas(&mut cluster).await;
    }
    stop(cluster).await;
    prove(name, dir, replicas);
}

/// Checks the stopped stores. `n0` has written its checkpoints, and `n2` was killed.
fn prove(name: &str, dir: &Path, replicas: usize) {
    let replays = |is_it: fn(&Action) -> bool| {
        let is_found = stored::unreplayed(&dir.join("n2")).iter().any(is_it);
        assert!(is_found, "n2 has no such entry after its checkpoint");
    };
    match name {
        "message-ids" => assert_eq!(files(dir, ".page").len(), 2, "page files"),
        "paged" => assert!(paged::is_paged(dir)),
        "shared-archive" => {
            let mut objects = files(&dir.join(fixture::ARCHIVE), "");
            objects.retain(|it| !archive_claim::is_record(it));
            assert_eq!(objects.len(), 2, "objects");
            assert!(archive_claim::is_stored(dir, replicas));
        }
        "backlogs" => {
            let checkpoint = stored::only_checkpoint(&dir.join("n0"));
            assert_eq!(checkpoint.state_version, STATE_WITH_BACKLOGS);
            replays(has_backlog_fact);
            let backup = fs::read(dir.join(fixture::BACKUP)).expect("a backup");
            let content = stream_snapshot::decompress(&backup, BACKUP_BYTES_MAX).expect("S2");
            assert!(String::from_utf8_lossy(&content).contains("weir_backlogged"));
        }
        "lost-object" => replays(
            |action| matches!(action, Action::Archive(change) if change.step == Step::Abandon(lost_object::LOST)),
        ),
        "complete-objects" => replays(|action| matches!(action, Action::ObjectBatch(_))),
        "pending-parts" => {
            replays(|action| matches!(action, Action::Restore(Restore::Pending { .. })))
        }
        _ => {}
    }
}

fn has_backlog_fact(action: &Action) -> bool {
    let Action::ConsumerProgress(consumers) = action else {
        return false;
    };
    let mut facts = consumers.iter().flat_map(|it| it.progress.facts());
    facts.any(|fact| matches!(fact, Fact::Backlog { .. }))
}

/// Searches from the end, because a record's last piece is its smallest.
async fn journal_has_piece(client: &Client) -> bool {
    let stream = mqtt::STREAM;
    let info = api(client, &format!("STREAM.INFO.{stream}"), Value::Null).await;
    let [first, last] =
        ["first_seq", "last_seq"].map(|field| info["state"][field].as_u64().expect("a number"));
    let get = format!("STREAM.MSG.GET.{stream}");
    for seq in (first..=last).rev() {
        let response = api(client, &get, json!({"seq": seq})).await;
        let data = response["message"]["data"].as_str().expect("a payload");
        if STANDARD.decode(data).expect("base64")[0] == JOURNAL_PIECE {
            return true;
        }
    }
    false
}

/// `weir backup` saves what a stream has left after the loss of an object, and fails.
async fn back_up_incompletely(weir: &Path, cluster: &Cluster, dir: &Path) {
    let mut command = tokio::process::Command::new(weir);
    command
        .args(["backup", "create", REPOSITORY, "--server"])
        .arg(cluster.broker(0).setup.url())
        .current_dir(dir);
    let output = command.output().await.expect("weir can be started");
    assert!(!output.status.success(), "{output:?}");
    let manifests = files(&dir.join(REPOSITORY).join("backups"), ".json");
    assert_eq!(manifests.len(), 1, "{output:?}");
    let manifest = fs::read(&manifests[0]).expect("a manifest");
    let manifest: Value = serde_json::from_slice(&manifest).expect("JSON");
    assert_eq!(manifest["version"], INCOMPLETE_BACKUP);
}
