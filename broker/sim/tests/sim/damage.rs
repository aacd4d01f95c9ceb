//! What becomes of streams when a bit on the disk of a broker is not what was written.

use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use consensus::{GroupId, NodeId};
use engine::Engine;
use engine::bus::Outgoing;
use serde_json::json;
use sim::broker::ACCOUNT;
use sim::client::Client;
use sim::cluster::Cluster;
use storage::fs::{FileSystem, OpenMode, SimFs, read_exact_at};
use storage::wal::Loss;

use sim::scenario::{client, perform, play, store, until_ready};

const LOOK: Duration = Duration::from_millis(500);
const LOOKS: usize = 240;
const STREAM: &str = "S";
const MAX_AGE: Duration = Duration::from_secs(600);

async fn until(what: &str, mut is_so: impl FnMut() -> bool) {
    for _ in 0..LOOKS {
        if is_so() {
            return;
        }
        tokio::time::sleep(LOOK).await;
    }
    panic!("not so in time: {what}");
}

async fn publish(client: &mut Client, subject: &str, headers: &'static str, payload: &[u8]) {
    let message = Outgoing {
        headers: Bytes::from_static(headers.as_bytes()),
        ..Outgoing::new(subject.to_owned(), payload.to_vec())
    };
    store(client, message).await;
}

fn engine(cluster: &Cluster, node: NodeId) -> &Engine {
    cluster.brokers[&node].engine().expect("it runs")
}

/// The number of the stream's group.
fn group_of(cluster: &Cluster) -> u64 {
    let engines = cluster
        .brokers
        .values()
        .filter_map(|broker| broker.engine());
    let mut assets = engines.filter_map(|engine| engine.replica(ACCOUNT, STREAM));
    let asset = assets.next().expect("somebody has the stream");
    asset.replica.id()
}

/// The brokers that hold the stream.
fn holders(cluster: &Cluster) -> Vec<NodeId> {
    let holds = |node: &NodeId| engine(cluster, *node).replica(ACCOUNT, STREAM).is_some();
    cluster.nodes().into_iter().filter(holds).collect()
}

fn files(fs: &SimFs, dir: &Path, end: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs.read_dir(dir).expect("listed") {
        let path = dir.join(&entry.name);
        match entry.is_dir {
            true => found.extend(files(fs, &path, end)),
            false if entry.name.ends_with(end) => found.push(path),
            false => {}
        }
    }
    found
}

/// Has a broker store the stream's messages in its files, crashes it and flips a bit in the middle of them.
async fn damage_messages(cluster: &mut Cluster, node: NodeId) {
    let asset = engine(cluster, node).replica(ACCOUNT, STREAM);
    assert!(
        asset
            .expect("it holds the stream")
            .replica
            .checkpoint()
            .await
    );
    let dir = format!("/store/streams/{:016x}", group_of(cluster));
    cluster.crash(node).await;
    let fs = &cluster.brokers[&node].fs;
    let segments = files(fs, Path::new(&dir), ".seg");
    assert!(!segments.is_empty());
    for path in segments {
        let len = fs.open(&path, OpenMode::Read).and_then(|file| file.len());
        fs.flip_bit(&path, len.expect("known") / 2, 0)
            .expect("flipped");
    }
}

/// The last message of each running broker's replica, `None` if one has none that works.
fn last_messages(cluster: &Cluster) -> Option<Vec<(u64, Bytes)>> {
    let engines = cluster
        .brokers
        .values()
        .filter_map(|broker| broker.engine());
    let last = engines.map(|engine| {
        let asset = engine.replica(ACCOUNT, STREAM)?;
        let is_working = engine.offline_replicas().is_empty() && asset.replica.failure().is_none();
        let message = asset
            .replica
            .read(|machine| machine.store().get(machine.store().last_seq()));
        let message = message.ok().flatten().filter(|_| is_working)?;
        Some((message.seq, message.payload))
    });
    last.collect()
}

#[test]
fn a_replica_comes_back_although_a_rule_needs_its_damaged_message() {
    // The others still have that message, or do not need it any more.
    for kept in [10, 1] {
        play(async |cluster| {
            let mut client = client(cluster, "one");
            let config = json!({
                "name": STREAM,
                "subjects": ["count"],
                "num_replicas": 3,
                "allow_msg_counter": true,
                "max_msgs_per_subject": kept,
            });
            perform(&mut client, "STREAM.CREATE.S", &config).await;
            let increment = "NATS/1.0\r\nNats-Incr: 1\r\n\r\n";
            publish(&mut client, "count", increment, b"").await;
            let leader = cluster.leader_of(STREAM);
            let mut others = cluster.nodes().into_iter();
            let node = others
                .find(|node| Some(*node) != leader)
                .expect("a follower");
            until("the follower has it", || {
                last_messages(cluster).is_some_and(|last| last.len() == 3)
            })
            .await;
            damage_messages(cluster, node).await;
            publish(&mut client, "count", increment, b"").await;
            cluster.start(node);
            publish(&mut client, "count", increment, b"").await;
            until("all count alike", || {
                let last = last_messages(cluster).unwrap_or_default();
                last.len() == 3 && last[0].0 >= 3 && last.iter().all(|it| *it == last[0])
            })
            .await;
        });
    }
}

#[test]
fn the_first_direct_get_of_a_corrupt_message_on_the_leader_returns_it() {
    play(async |cluster| {
        let mut client = client(cluster, "one");
        let config =
            json!({ "name": STREAM, "subjects": ["s"], "num_replicas": 3, "allow_direct": true });
        perform(&mut client, "STREAM.CREATE.S", &config).await;
        publish(&mut client, "s", "", &[7; 200]).await;
        let node = cluster.leader_of(STREAM).expect("it has a leader");
        damage_messages(cluster, node).await;
        cluster.start(node);
        until("the cluster is whole", || cluster.is_whole()).await;
        let body = json!({ "placement": { "preferred": sim::topology::name(node) } });
        if cluster.leader_of(STREAM) != Some(node) {
            perform(&mut client, "STREAM.LEADER.STEPDOWN.S", &body).await;
        }
        sim::scenario::until_serving(cluster, STREAM).await;
        while client.broker() != Some(node) {
            client.turn_away();
        }
        let get = Outgoing::new("$JS.API.DIRECT.GET.S", r#"{"seq":1}"#);
        let reply = client.request(get, Duration::from_secs(2)).await;
        assert_eq!(reply.expect("a reply").payload, [7; 200][..]);
    });
}

#[test]
#[ignore = "slow: .ci/full test-sim"]
fn a_stream_with_a_damaged_message_can_be_replicated() {
    play(async |cluster| {
        let mut client = client(cluster, "one");
        let config = |replicas: u64| {
            json!({
                "name": STREAM,
                "subjects": ["s.*"],
                "num_replicas": replicas,
                "max_age": MAX_AGE.as_nanos() as u64,
                "allow_msg_ttl": true,
                "allow_rollup_hdrs": true,
                "subject_delete_marker_ttl": 2 * MAX_AGE.as_nanos() as u64,
            })
        };
        perform(&mut client, "STREAM.CREATE.S", &config(1)).await;
        for subject in ["s.1", "s.2", "s.3"] {
            publish(&mut client, subject, "", b"content").await;
        }
        let node = holders(cluster)[0];
        damage_messages(cluster, node).await;
        cluster.start(node);
        until("it is open again", || last_seq(cluster, node) == 3).await;
        // Without a log that goes back to the damaged message, the others get a snapshot.
        let asset = engine(cluster, node).replica(ACCOUNT, STREAM);
        assert!(asset.expect("it is open").replica.checkpoint().await);
        tokio::time::sleep(LOOK).await;
        until_ready(cluster).await;
        perform(&mut client, "STREAM.UPDATE.S", &config(3)).await;
        let nodes = cluster.nodes();
        until("all have all of it", || {
            nodes.iter().all(|node| last_seq(cluster, *node) == 3)
        })
        .await;
        for node in &nodes {
            let node = *node;
            let asset = engine(cluster, node)
                .replica(ACCOUNT, STREAM)
                .expect("it is there");
            let is_readable = |seq| {
                asset
                    .replica
                    .read(|machine| machine.store().get(seq))
                    .is_ok()
            };
            assert_eq!([1, 2, 3].map(is_readable), [true, false, true]);
            assert_eq!(asset.replica.read(|machine| machine.store().damaged()), [2]);
        }
        // Each subject gets a marker when its message expires, whose content is needed for that elsewhere.
        tokio::time::sleep(MAX_AGE).await;
        until("all have the same markers", || {
            nodes.iter().all(|node| last_seq(cluster, *node) == 6)
        })
        .await;
        for node in nodes {
            let asset = engine(cluster, node)
                .replica(ACCOUNT, STREAM)
                .expect("it is there");
            let (marker, count) = asset.replica.read(|machine| {
                let store = machine.store();
                (store.last_for(b"s.2"), store.state().messages)
            });
            assert_eq!((marker, count), (Some(5), 3));
        }
    });
}

/// The last sequence of a broker's replica, 0 if it has none.
fn last_seq(cluster: &Cluster, node: NodeId) -> u64 {
    let asset = engine(cluster, node).replica(ACCOUNT, STREAM);
    asset.map_or(0, |asset| {
        asset.replica.read(|machine| machine.store().last_seq())
    })
}

/// Where a text is in the log of a broker.
fn find_in_log(fs: &SimFs, text: &[u8]) -> Option<(PathBuf, u64)> {
    files(fs, Path::new("/store/wal"), ".log")
        .into_iter()
        .find_map(|path| {
            let file = fs.open(&path, OpenMode::Read).expect("opened");
            let mut bytes = vec![0; file.len().expect("known") as usize];
            read_exact_at(&*file, &mut bytes, 0).expect("read");
            let at = bytes
                .windows(text.len())
                .position(|window| window == text)?;
            Some((path, at as u64))
        })
}

#[test]
fn a_stream_that_lost_a_part_of_its_log_does_not_keep_the_log_of_all() {
    play(async |cluster| {
        let mut client = client(cluster, "one");
        let config = json!({ "name": STREAM, "subjects": ["s"], "num_replicas": 1 });
        perform(&mut client, "STREAM.CREATE.S", &config).await;
        publish(&mut client, "s", "", b"a needle").await;
        // Damage to the very last record looks like a write that the crash tore.
        for _ in 0..5 {
            publish(&mut client, "s", "", b"something behind it").await;
            tokio::time::sleep(LOOK).await;
        }
        let (node, group) = (holders(cluster)[0], GroupId(group_of(cluster)));
        cluster.crash(node).await;
        let fs = cluster.brokers[&node].fs.clone();
        let (segment, at) = find_in_log(&fs, b"a needle").expect("it is in the log");
        fs.flip_bit(&segment, at, 0).expect("flipped");
        cluster.start(node);
        let is_offline = |cluster: &Cluster| engine(cluster, node).offline_replicas().len() == 1;
        until("the damage is noticed", || is_offline(cluster)).await;
        until_ready(cluster).await;
        let config = json!({ "name": "T", "subjects": ["t"], "num_replicas": 3 });
        perform(&mut client, "STREAM.CREATE.T", &config).await;
        for _ in 0..LOOKS {
            publish(&mut client, "t", "", &[7; 30_000]).await;
            tokio::time::sleep(LOOK).await;
            if !fs.exists(&segment).expect("known") {
                break;
            }
        }
        assert!(!fs.exists(&segment).expect("known"));
        cluster.crash(node).await;
        cluster.start(node);
        until("the damage is remembered", || is_offline(cluster)).await;
        assert_eq!(engine(cluster, node).env().wal.loss(group), Loss::Certain);
    });
}

/// The log is cut to before the stream was scaled up. Only a stream that never had other voters may continue from it.
#[test]
fn a_truncated_log_is_used_only_if_no_other_broker_has_voted() {
    for (replicas, is_outage) in [1, 3].into_iter().flat_map(|it| [(it, false), (it, true)]) {
        play(async |cluster| {
            let mut client = client(cluster, "one");
            let config =
                |replicas| json!({ "name": STREAM, "subjects": ["s"], "num_replicas": replicas });
            perform(&mut client, "STREAM.CREATE.S", &config(1)).await;
            publish(&mut client, "s", "", b"before").await;
            publish(&mut client, "s", "", b"a needle").await;
            let node = holders(cluster)[0];
            perform(&mut client, "STREAM.UPDATE.S", &config(replicas)).await;
            publish(&mut client, "s", "", b"after").await;
            let has_voters = |it: &consensus::Group| it.members().voters.len() == replicas;
            let local = engine(cluster, node)
                .replica(ACCOUNT, STREAM)
                .expect("open");
            until("all vote", || local.replica.group().is_some_and(has_voters)).await;
            let group = GroupId(local.replica.id());
            drop(local);
            tokio::time::sleep(LOOK).await;
            let mut stopped = cluster.nodes();
            stopped.retain(|it| is_outage || *it == node);
            for node in &stopped {
                cluster.crash(*node).await;
            }
            let fs = cluster.brokers[&node].fs.clone();
            let (segment, at) = find_in_log(&fs, b"a needle").expect("it is in the log");
            let file = fs.open(&segment, OpenMode::Write).expect("opened");
            file.set_len(at - 200).expect("cut");
            stopped.into_iter().for_each(|node| cluster.start(node));
            if is_outage {
                // As a replica does that has to wait for a silent broker.
                let wal = &engine(cluster, node).env().wal;
                wal.remember_loss(group).expect("recorded");
            }

            let has_led = sim::scenario::until("it has caught up or leads", || {
                let local = engine(cluster, node).replica(ACCOUNT, STREAM)?;
                let has_led =
                    local.replica.is_leader() || local.replica.leadership_ended().is_some();
                (has_led || last_seq(cluster, node) == 3).then_some(has_led)
            });
            assert_eq!(has_led.await, replicas == 1, "{replicas} {is_outage}");
            let loss = || engine(cluster, node).env().wal.loss(group);
            until("no loss is left", || loss() == Loss::Nothing).await;
        });
    }
}

#[test]
fn what_a_crash_left_of_a_removed_stream_is_deleted() {
    play(async |cluster| {
        let mut client = client(cluster, "one");
        let config = json!({ "name": STREAM, "subjects": ["s"], "num_replicas": 3 });
        perform(&mut client, "STREAM.CREATE.S", &config).await;
        until("all hold it", || holders(cluster).len() == 3).await;
        let (node, group) = (cluster.nodes()[0], group_of(cluster));
        perform(&mut client, "STREAM.DELETE.S", &json!({})).await;
        until("nobody holds it", || holders(cluster).is_empty()).await;
        let dir = PathBuf::from(format!("/store/streams/{group:016x}"));
        let fs = cluster.brokers[&node].fs.clone();
        until("its files are gone", || !fs.exists(&dir).expect("known")).await;
        // As if the broker had died before that.
        fs.create_dir_all(&dir.join("0")).expect("created");
        let log = engine(cluster, node).env().wal.log(GroupId(group));
        log.append(1, vec![Bytes::from_static(b"entry")], |_| {})
            .expect("appended");
        tokio::time::sleep(LOOK).await;
        cluster.crash(node).await;
        cluster.start(node);
        assert!(
            engine(cluster, node)
                .env()
                .wal
                .groups()
                .contains(&GroupId(group))
        );
        until("it is gone for good", || {
            let groups = engine(cluster, node).env().wal.groups();
            !groups.contains(&GroupId(group)) && !fs.exists(&dir).expect("known")
        })
        .await;
    });
}
