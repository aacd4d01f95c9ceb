//! Failing object operations, and lost objects.

use messages::Compression;
use sim::archive::{Fault, Operation};
use storage::failure::Cause;
use storage::fs::{FileSystem, OpenMode};
use tokio::time::{sleep, timeout};

use super::ownership::{approve, start, until_owner};
use super::*;

/// EIO, EMFILE, ENOSPC and EROFS come first.
const FAULTS: [Fault; 7] = [
    Fault::Refused(5),
    Fault::Refused(24),
    Fault::Refused(28),
    Fault::Refused(30),
    Fault::Unconfirmed,
    Fault::Hang,
    Fault::Panic,
];

/// Creates, changes and deletes streams while one kind of operation fails.
fn survives(operation: Operation) {
    play(plan(), 3, async |cluster| {
        let (archive, mut last) = (cluster.world.archive.clone(), MESSAGES);
        let failures = |cluster: &Cluster| -> u64 {
            let archives = cluster.engines_at(0).flat_map(|it| &it.env().archive);
            archives
                .map(|it| it.numbers(std::iter::empty()).failures)
                .sum()
        };
        for fault in FAULTS {
            println!("{fault:?}");
            let (faulted, failed) = (archive.faulted(), failures(cluster));
            archive.set_fault(Some((operation, fault)));
            let other =
                |replicas: u64| json!({"name": "T", "subjects": ["t"], "num_replicas": replicas});
            request(cluster, "STREAM.CREATE.T", other(1)).await;
            let mut publisher = client(cluster, "other");
            for seq in 1..=40 {
                store(&mut publisher, Outgoing::new("t", payload(seq))).await;
            }
            publish(cluster, last + 1..=last + 40).await;
            last += 40;
            for (call, body) in [
                ("STREAM.PURGE.S", json!({"keep": MESSAGES})),
                ("STREAM.UPDATE.T", other(3)),
                ("STREAM.DELETE.T", Value::Null),
            ] {
                request(cluster, call, body).await;
                sleep(Duration::from_secs(3)).await;
            }
            assert!(archive.faulted() > faulted);
            // The real client ends a hang with an error.
            assert!(fault == Fault::Hang || failures(cluster) > failed);
            assert!(losses(cluster).is_empty());
            archive.set_fault(None);
            until_owner(cluster).await;
            until_all_in(cluster, Place::SharedObjects, 3).await;
            until_tidy(cluster).await;
        }
        assert_readable(cluster, last - MESSAGES + 1..=last).await;
    });
}

#[test]
#[ignore = "needs optimisation: .ci/full test-sim"]
fn streams_survive_each_fault_of_each_operation() {
    use Operation::*;
    for operation in [Put, Get, Delete, List, PutRecord, GetRecord] {
        println!("{operation:?}");
        survives(operation);
    }
}

/// What each replica that has lost objects reports: their number and sequences, and the approval.
fn losses(cluster: &Cluster) -> Vec<(u64, std::ops::RangeInclusive<u64>, String)> {
    let locals = cluster
        .engines_at(0)
        .filter_map(|it| it.replica(ACCOUNT, "S"));
    let losses = locals.filter_map(|it| engine::archive_loss(&it.replica));
    losses
        .map(|it| (it.objects, it.seqs, it.approval))
        .collect()
}

#[test]
#[ignore = "slow: .ci/full test-sim"]
fn a_lost_object_is_reported_until_it_is_back_or_given_up() {
    for (is_corrupt, is_given_up) in [(false, true), (true, true), (false, false)] {
        play(plan(), 3, async |cluster| {
            let mut sealed = config(3, "2s");
            sealed["sealed"] = true.into();
            request(cluster, "STREAM.UPDATE.S", sealed).await;
            let archive = cluster.world.archive.clone();
            let (name, content) = archive
                .objects()
                .into_iter()
                .nth(3)
                .expect("there are more");
            archive.edit(|all| match is_corrupt {
                true => all.insert(name.clone(), content.slice(1..)),
                false => all.remove(&name),
            });
            cluster.power_failure().await;
            cluster.heal().await;
            until_serving(cluster, "S").await;
            until_owner(cluster).await;
            let (objects, seqs, approval) = until("all report the loss", || {
                // Only a read finds corruption.
                for local in cluster
                    .engines_at(0)
                    .filter_map(|it| it.replica(ACCOUNT, "S"))
                    .filter(|_| is_corrupt)
                {
                    observer::is_here(&local.replica, &mut 0);
                }
                losses(cluster).into_iter().nth(2)
            })
            .await;
            assert_eq!(objects, 1);

            approve(cluster, "archive-loss-00000000");
            sleep(Duration::from_secs(5)).await;
            assert_eq!(losses(cluster).len(), 3);
            match is_given_up {
                true => approve(cluster, &approval),
                false => drop(archive.edit(|all| all.insert(name, content))),
            }
            until("nothing is lost", || {
                losses(cluster).is_empty().then_some(())
            })
            .await;
            let left = (1..=MESSAGES).filter(|seq| !(is_given_up && seqs.contains(seq)));
            assert_readable(cluster, left).await;
        });
    }
}

#[test]
fn an_approved_loss_waits_for_an_offline_replica() {
    play(plan(), 3, async |cluster| {
        let away = follower(cluster);
        cluster.crash(away).await;
        let archive = cluster.world.archive.clone();
        let (name, _) = archive.objects().pop_first().expect("there are some");
        archive.edit(|all| all.remove(&name));
        let get = json!({"seq": 1});
        ask(&mut client(cluster, "reader"), "STREAM.MSG.GET.S", &get).await;
        let (_, seqs, approval) = until("the loss is reported", || losses(cluster).pop()).await;
        approve(cluster, &approval);
        sleep(Duration::from_secs(5)).await;
        let info = ask(&mut client(cluster, "admin"), "STREAM.INFO.S", &json!({})).await;
        assert_eq!(info["state"]["messages"], MESSAGES);

        // Nor does a replica that cannot reach its archive confirm the loss.
        let failing = archive.connect();
        failing.set_fault(Some((Operation::Get, Fault::Refused(5))));
        cluster.broker(away).expect("it exists").archive = failing.clone();
        cluster.start(away);
        sleep(Duration::from_secs(10)).await;
        let info = ask(&mut client(cluster, "admin"), "STREAM.INFO.S", &json!({})).await;
        assert_eq!(info["state"]["messages"], MESSAGES);

        failing.set_fault(None);
        until("all three have removed the messages", || {
            let locals = cluster
                .engines_at(0)
                .filter_map(|it| it.replica(ACCOUNT, "S"));
            let done = locals.filter(|it| {
                it.replica.read(|machine| machine.store().state().first_seq) == seqs.end() + 1
            });
            (done.count() == 3).then_some(())
        })
        .await;
    });
}

#[test]
#[ignore = "slow: .ci/full test-sim"]
fn no_fault_of_the_archive_stops_a_stream_that_gets_delete_markers() {
    // Without a fault of the requests, an object is corrupt.
    for (fault, after) in [
        (Some(Fault::Refused(5)), "never"),
        (Some(Fault::Hang), "2s"),
        (None, "2s"),
    ] {
        play(plan(), 3, async |cluster| {
            let archive = cluster.world.archive.clone();
            archive.set_fault(fault.map(|it| (Operation::Get, it)));
            if fault.is_none() {
                let (name, content) = archive.objects().pop_first().expect("there are some");
                archive.edit(|all| all.insert(name, content.slice(1..)));
            }
            let (mut admin, mut marked) = (client(cluster, "updater"), config(3, after));
            perform(&mut admin, "STREAM.UPDATE.S", &marked).await;
            marked["subject_delete_marker_ttl"] = 3_600_000_000_000_u64.into();
            let answer = ask(&mut admin, "STREAM.UPDATE.S", &marked).await;
            assert_eq!(answer["error"]["err_code"], 10051, "{fault:?}: {answer}");
            publish(cluster, MESSAGES + 1..=MESSAGES + 1).await;

            archive.set_fault(None);
            if fault.is_none() {
                let (.., approval) = until("the loss is reported", || losses(cluster).pop()).await;
                approve(cluster, &approval);
            }
            until_all_in(cluster, Place::Disk, 3).await;
            archive.set_fault(Some((Operation::Get, Fault::Refused(5))));
            marked["max_age"] = 1_000_000_000.into();
            marked["duplicate_window"] = 1_000_000_000.into();
            sleep(Duration::from_secs(2)).await;
            let info = perform(&mut admin, "STREAM.UPDATE.S", &marked).await;
            assert_eq!(info["state"]["last_seq"], MESSAGES + 1 + 7);
            cluster.power_failure().await;
            cluster.heal().await;
            until_serving(cluster, "S").await;
            store(&mut client(cluster, "late"), Outgoing::new("s.0", "x")).await;
        });
    }
}

#[test]
fn only_a_stream_with_archived_messages_needs_all_replicas_to_leave_the_archive() {
    play(plan(), 3, async |cluster| {
        let mut other = json!({"name": "T", "num_replicas": 3});
        request(cluster, "STREAM.CREATE.T", other.clone()).await;
        cluster.crash(follower(cluster)).await;
        sleep(Duration::from_secs(15)).await;
        let mut admin = client(cluster, "updater");
        let answer = ask(&mut admin, "STREAM.UPDATE.S", &config(3, "never")).await;
        assert_eq!(answer["error"]["err_code"], 10051, "{answer}");
        other["allow_msg_schedules"] = true.into();
        perform(&mut admin, "STREAM.UPDATE.T", &other).await;
    });
}

#[test]
fn only_an_erasure_of_its_messages_shortens_the_grace_period_of_an_object() {
    play(plan(), 1, async |cluster| {
        let archive = cluster.world.archive.clone();
        let (mut stray, content) = archive.objects().pop_first().expect("there are some");
        // Another upload of the same messages differs only in its tag.
        let digit = if stray.pop() == Some('0') { '1' } else { '0' };
        stray.push(digit);
        archive.edit(|all| all.insert(stray.clone(), content));
        cluster.power_failure().await;
        cluster.heal().await;
        until_serving(cluster, "S").await;
        until_owner(cluster).await;
        for (call, body, is_kept) in [
            ("STREAM.MSG.DELETE.S", json!({"seq": 200}), true),
            (
                "STREAM.MSG.DELETE.S",
                json!({"seq": 4, "no_erase": true}),
                true,
            ),
            ("STREAM.PURGE.S", json!({"seq": 3}), true),
            ("STREAM.MSG.DELETE.S", json!({"seq": 5}), false),
        ] {
            request(cluster, call, body.clone()).await;
            sleep(Duration::from_secs(5)).await;
            assert_eq!(archive.objects().contains_key(&stray), is_kept, "{body}");
        }
    });
}

#[test]
#[ignore = "slow: .ci/full test-sim"]
fn a_full_volume_is_emptied_although_few_indexes_fit() {
    for (brokers, streams) in [(1, 4), (3, 1)] {
        for free_bytes in [20_000, 140_000] {
            with_full_volumes(brokers, streams, free_bytes, async |_| {});
        }
    }
}

#[test]
#[ignore = "slow: .ci/full test-sim"]
fn a_full_volume_is_emptied_although_few_manifests_fit() {
    for streams in [1, 4, 9] {
        for has_outage in [false, true] {
            with_full_volumes(1, streams, 0, async |cluster| {
                if has_outage {
                    exhaust_during_outage(cluster, streams, Fault::Refused(5)).await;
                    cluster.world.archive.set_fault(None);
                }
            });
        }
    }
}

#[test]
fn the_own_objects_of_a_full_volume_are_shared_once_there_is_space() {
    with_full_volumes(3, 1, 0, async |cluster| {
        exhaust_during_outage(cluster, 1, Fault::Refused(5)).await;
        cluster.world.archive.set_fault(None);
        let locals = Vec::from_iter(
            cluster
                .engines_at(0)
                .filter_map(|it| it.replica(ACCOUNT, "S0")),
        );
        let count_in = |place| {
            let has_segment = |machine: &jetstream::StreamMachine| {
                machine.store().next_segment(0..=u64::MAX, place).is_some()
            };
            locals
                .iter()
                .filter(|it| it.replica.read(has_segment))
                .count()
        };
        until("a replica has an own object", || {
            (count_in(Place::OwnObject) > 0).then_some(())
        })
        .await;

        limit_volumes(cluster, 10 * VOLUME_BYTES);
        until("no replica is full", || {
            locals.iter().all(|it| !it.replica.is_full()).then_some(())
        })
        .await;
        request(cluster, "STREAM.UPDATE.S0", named_config("S0", 3, "2s")).await;
        until("all objects are shared", || {
            (count_in(Place::OwnObject) == 0 && count_in(Place::SharedObjects) == 3).then_some(())
        })
        .await;
    });
}

#[test]
fn a_full_volume_is_emptied_although_a_manifest_exceeds_a_segment() {
    for (brokers, consumers) in [(1, 1), (1, 3), (3, 2)] {
        let plan = Plan { brokers, ..plan() };
        play_with_full_volumes(plan, 1, consumers, 0, async |cluster| {
            exhaust_during_outage(cluster, 1, Fault::Refused(5)).await;
            cluster.world.archive.set_fault(None);
        });
    }
}

#[test]
fn a_purge_frees_a_full_volume_while_the_archive_is_down() {
    for fault in [Fault::Refused(5), Fault::Hang] {
        with_full_volumes(1, 2, 0, async |cluster| {
            exhaust_during_outage(cluster, 2, fault).await;
            for call in ["STREAM.PURGE.S0", "STREAM.PURGE.S1"] {
                request(cluster, call, json!({"keep": 1})).await;
            }
        });
    }
}

#[test]
fn a_full_volume_is_emptied_although_its_segments_await_compression() {
    with_full_volumes(1, 2, 20_000, async |cluster| {
        for name in ["S0", "S1"] {
            compress(cluster, name, "24h").await;
        }
        exhaust_during_outage(cluster, 2, Fault::Refused(5)).await;
        cluster.world.archive.set_fault(None);
    });
}

#[test]
fn a_full_volume_is_emptied_although_its_key_changes() {
    for streams in [1, 4] {
        let plan = Plan {
            brokers: 1,
            is_encrypted: true,
            ..plan()
        };
        play_with_full_volumes(plan, streams, 0, 0, async |cluster| {
            // Move the indexes out of the manifests, which would otherwise be too large for the reserve.
            for broker in cluster.brokers.values() {
                broker
                    .fs
                    .remove_file("/filler".as_ref())
                    .expect("it exists");
            }
            for stream in 0..streams {
                checkpoint_all(cluster, &format!("S{stream}")).await;
            }
            fill_volumes(cluster, 0);
            exhaust_during_outage(cluster, streams, Fault::Refused(5)).await;
            cluster.power_failure().await;
            fill_volumes(cluster, 0);
            cluster.world.archive.set_fault(None);
            // Each start rotates the key.
            start(cluster).await;
        });
    }
}

#[test]
#[ignore = "slow: .ci/full test-sim"]
fn a_follower_archives_its_segments_to_fit_a_snapshot() {
    // The space runs out in the transfer, in the merge, and at the first and the second page of message IDs.
    for free_bytes in [200_000, 600_000, 1_500_000, 3_500_000] {
        println!("{free_bytes} bytes free");
        play_plan(&plan(), async |cluster| {
            for broker in cluster.brokers.values_mut() {
                broker.files.segment_size_bytes = 128 << 10;
            }
            start(cluster).await;
            let mut config = config(3, "24h");
            config["duplicate_window"] = json!(3_600_000_000_000u64);
            request(cluster, "STREAM.CREATE.S", config).await;
            let mut publisher = client(cluster, "publisher");
            for seq in 1..=178 {
                let mut message = Outgoing::new(format!("s.{}", seq % 7), payload(seq));
                message.headers = format!(
                    "NATS/1.0\r\nNats-Msg-Id: {seq:012000}\r\nPadding: {seq:020000}\r\n\r\n"
                )
                .into();
                store(&mut publisher, message).await;
            }
            checkpoint_all(cluster, "S").await;
            let away = follower(cluster);
            cluster.crash(away).await;
            publish(cluster, 179..=650).await;
            until("the follower's entries are purged", || {
                let engine = cluster.brokers[&cluster.leader_of("S")?].engine()?;
                let group = engine
                    .replica(ACCOUNT, "S")?
                    .replica
                    .assignment()
                    .group_id();
                (engine.env().wal.log(group).first_index() > 200).then_some(())
            })
            .await;
            let capacity_bytes = cluster.used_bytes(away) + free_bytes;
            cluster.brokers[&away]
                .fs
                .set_capacity_bytes(Some(capacity_bytes));
            cluster.start(away);
            let engine = cluster.brokers[&away].engine().expect("it runs");
            until("the snapshot is refused, or fills the volume", || {
                let disk = &engine.env().disk;
                let is_refused = disk.reservations.refused_bytes() > 0;
                (is_refused || disk.watch.error_count(Cause::NoSpace) > 0).then_some(())
            })
            .await;
            until("the snapshot is installed", || {
                let replica = engine.replica(ACCOUNT, "S")?.replica.clone();
                let is_working = !replica.is_full() && replica.stop_reason().is_none();
                (is_working && replica.read(|it| it.store().last_seq()) == 650).then_some(())
            })
            .await;
            cluster.brokers[&away].fs.set_capacity_bytes(None);
            publish(cluster, 651..=651).await;
            assert_readable(cluster, 1..=651).await;
        });
    }
}

async fn checkpoint_all(cluster: &Cluster, stream: &str) {
    for engine in cluster.engines_at(0) {
        let local = engine.replica(ACCOUNT, stream).expect("it is open");
        for _ in 0..2 {
            assert!(local.replica.checkpoint().await);
        }
    }
}

#[test]
fn repacking_more_than_the_free_space_does_not_fill_the_volume() {
    for streams in [1, 8] {
        let plan = Plan {
            brokers: 1,
            is_founded: false,
            ..plan()
        };
        play_plan(&plan, async |cluster| {
            start(cluster).await;
            let engine = cluster.engines_at(0).next().expect("it runs");
            let mut publisher = client(cluster, "publisher");
            let names = Vec::from_iter((0..streams).map(|it| format!("S{it}")));
            for name in &names {
                let config = named_config(name, 1, "never");
                request(cluster, &format!("STREAM.CREATE.{name}"), config).await;
                for _ in 0..480 / streams {
                    let noise = (0..512).flat_map(|_| engine.env().random.draw().to_le_bytes());
                    let message = Outgoing::new(format!("{name}.0"), Vec::from_iter(noise));
                    store(&mut publisher, message).await;
                }
            }
            limit_volumes(cluster, VOLUME_BYTES);
            fill_volumes(cluster, 700_000);
            for name in &names {
                compress(cluster, name, "never").await;
            }
            for name in &names {
                let local = engine.replica(ACCOUNT, name).expect("it is open");
                until("every segment is repacked", || {
                    let work = local.replica.read(|it| it.store().repack(Compression::S2));
                    work.is_none().then_some(())
                })
                .await;
            }
            assert_eq!(engine.env().disk.watch.error_count(Cause::NoSpace), 0);
        });
    }
}

fn named_config(name: &str, replicas: u64, after: &str) -> Value {
    let mut config = config(replicas, after);
    (config["name"], config["subjects"]) = (json!(name), json!([format!("{name}.*")]));
    config
}

async fn compress(cluster: &Cluster, name: &str, after: &str) {
    let mut config = named_config(name, 1, after);
    config["compression"] = json!("s2");
    request(cluster, &format!("STREAM.UPDATE.{name}"), config).await;
}

/// Lets uploads fail, takes the space of the WAL's spare, and has a checkpoint of every stream fail.
async fn exhaust_during_outage(cluster: &Cluster, streams: usize, fault: Fault) {
    println!("{fault:?}");
    cluster
        .world
        .archive
        .set_fault(Some((Operation::Put, fault)));
    for engine in cluster.engines_at(0) {
        assert!(engine.env().release_log_spare().await);
        fill_volumes(cluster, 0);
        for stream in 0..streams {
            let local = engine.replica(ACCOUNT, &format!("S{stream}"));
            assert!(!local.expect("it is open").replica.checkpoint().await);
        }
    }
}

/// A leader with a full disk sends no heartbeats, so its followers may be about to replace it when the disk works again.
async fn until_confirmed_leader(cluster: &Cluster, stream: &str) {
    let is_confirmed = async || {
        let engine = cluster.brokers[&cluster.leader_of(stream)?].engine()?;
        let local = engine.replica(ACCOUNT, stream)?;
        let group = local.replica.group()?;
        group.confirm_leader().await.then_some(())
    };
    let confirmed = timeout(Duration::from_secs(15), async {
        while is_confirmed().await.is_none() {
            sleep(Duration::from_millis(20)).await;
        }
    });
    confirmed.await.expect("a quorum confirms a leader");
}

const VOLUME_BYTES: u64 = 12 << 20;

fn limit_volumes(cluster: &Cluster, bytes: u64) {
    for broker in cluster.brokers.values() {
        broker.fs.set_capacity_bytes(Some(bytes));
    }
}

fn free_space(cluster: &Cluster, node: &NodeId) -> u64 {
    let space = cluster.brokers[node].fs.space("/".as_ref());
    space.expect("the disk works").free
}

fn fill_volumes(cluster: &Cluster, free_bytes: u64) {
    for (node, broker) in &cluster.brokers {
        let growth = free_space(cluster, node) - free_bytes;
        let file = broker.fs.open("/filler".as_ref(), OpenMode::Write);
        file.and_then(|it| it.allocate(it.len()? + growth))
            .expect("it fits");
    }
}

/// Fills the volumes, runs `scenario`, and waits until every stream accepts messages again. Each index and each
/// manifest takes up to a quarter of the space that the WAL can release.
fn with_full_volumes(
    brokers: u64,
    streams: usize,
    free_bytes: u64,
    scenario: impl AsyncFnOnce(&mut Cluster),
) {
    play_with_full_volumes(Plan { brokers, ..plan() }, streams, 0, free_bytes, scenario);
}

/// Each consumer adds half a segment to the state of its stream. With any, the volumes are larger, and fill in two
/// steps during an outage of the archive.
fn play_with_full_volumes(
    plan: Plan,
    streams: usize,
    consumers: usize,
    free_bytes: u64,
    scenario: impl AsyncFnOnce(&mut Cluster),
) {
    let brokers = plan.brokers;
    println!("{brokers} brokers, {streams} streams, {free_bytes} bytes free");
    let plan = Plan {
        is_founded: brokers > 1,
        ..plan
    };
    play_plan(&plan, async |cluster| {
        for broker in cluster.brokers.values_mut() {
            broker.files.segment_size_bytes = 64 << 10;
        }
        start(cluster).await;
        let names = Vec::from_iter((0..streams).map(|it| format!("S{it}")));
        let mut publisher = client(cluster, "publisher");
        for name in &names {
            let config = named_config(name, brokers, "24h");
            request(cluster, &format!("STREAM.CREATE.{name}"), config).await;
            for consumer in (0..consumers).map(|it| format!("C{it}")) {
                let config =
                    json!({"durable_name": consumer, "metadata": {"a": "x".repeat(32 << 10)}});
                let body = json!({"stream_name": name, "config": config});
                request(cluster, &format!("CONSUMER.CREATE.{name}.{consumer}"), body).await;
            }
            for seq in 0..260 {
                let message = Outgoing::new(format!("{name}.{:x<500}", seq % 30), "x".repeat(2000));
                store(&mut publisher, message).await;
            }
        }
        // Emptying the WAL takes two sweeps, which is longer than `until` waits.
        let emptied = timeout(Duration::from_secs(60), async {
            while cluster
                .engines_at(0)
                .any(|it| it.env().wal.stats().segments > 1)
            {
                sleep(Duration::from_millis(100)).await;
            }
        });
        emptied.await.expect("the WAL has no segment to free");
        cluster
            .world
            .archive
            .set_latency(Duration::from_millis(100));
        limit_volumes(cluster, VOLUME_BYTES * (1 + consumers as u64));
        if consumers > 0 {
            let outage = (Operation::Put, Fault::Refused(5));
            cluster.world.archive.set_fault(Some(outage));
            fill_volumes(cluster, 2_000_000);
            until("the reserves have grown", || {
                let has_grown = |node: &NodeId| free_space(cluster, node) < 1_850_000;
                cluster.nodes().iter().all(has_grown).then_some(())
            })
            .await;
        }
        fill_volumes(cluster, free_bytes);
        scenario(cluster).await;
        let locals = Vec::from_iter(cluster.engines_at(0).flat_map(|engine| {
            names
                .iter()
                .map(|name| engine.replica(ACCOUNT, name).expect("it is open"))
        }));
        until("space is free", || {
            let is_freed = |node: &NodeId| free_space(cluster, node) > free_bytes + 200_000;
            (cluster.nodes().iter().all(is_freed) && locals.iter().all(|it| !it.replica.is_full()))
                .then_some(())
        })
        .await;
        until("no disk is reported as full", || {
            let nodes = cluster.nodes();
            let mut disks = cluster.engines_at(0).map(|it| &it.env().disk);
            disks
                .all(|it| {
                    it.problem().is_none() && nodes.iter().all(|node| it.fault_of(*node).is_none())
                })
                .then_some(())
        })
        .await;
        for name in names {
            if brokers > 1 {
                until_confirmed_leader(cluster, &name).await;
                until_serving(cluster, &name).await;
            }
            store(&mut publisher, Outgoing::new(format!("{name}.0"), "x")).await;
        }
    });
}
