use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use consensus::{Machine, MachineError, SnapshotReader, SnapshotWriter};
use jetstream::StreamConfig;
use jetstream::command::{Action, Command, Publish};
use storage::failure::Cause;
use storage::fs::{SimFs, WatchedFs};

use super::record::{VERSION, put_record};
use super::*;
use crate::level::Level;
use crate::replica::Replica;
use crate::testing;

mod memory;

const PRECIOUS: &[u8] = b"precious";

/// A replica with one precious message, in a segment that is finished.
fn replica(env: &Arc<crate::env::StorageEnv>) -> Arc<Replica> {
    let publish = |payload: &[u8]| Publish {
        subject: "a".into(),
        payload: Bytes::copy_from_slice(payload),
        ..Publish::default()
    };
    let replica = open(env);
    let fill = vec![0; messages::FileOptions::default().segment_size_bytes as usize];
    for (index, payload) in [PRECIOUS, &fill, b"last"].into_iter().enumerate() {
        let command = Command {
            time_ns: 1,
            proposal: None,
            action: Action::PublishBatch(vec![publish(payload)]),
        };
        replica.apply(index as u64 + 1, command.encode());
    }
    Machine::checkpoint(&*replica, Bytes::new()).expect("durable");
    replica
}

fn open(env: &Arc<crate::env::StorageEnv>) -> Arc<Replica> {
    let assignment = testing::assignment(StreamConfig::default());
    Replica::open(env.clone(), assignment).expect("it opens")
}

/// A replica that has lost its precious message.
fn broken(env: &Arc<crate::env::StorageEnv>) -> Arc<Replica> {
    drop(replica(env));
    let streams = env.options.store_dir.join("streams");
    assert!(testing::corrupt(&*env.fs, &streams, PRECIOUS));
    open(env)
}

fn transfer(from: &Arc<Replica>, to: &Arc<Replica>) -> Result<(), MachineError> {
    let mut sent = Reader::new(from.clone());
    let mut received = Writer::new(to.clone());
    while let Some(chunk) = sent.next_chunk()? {
        received.chunk(chunk)?;
    }
    received.finish(Bytes::new())
}

fn precious(replica: &Replica) -> Result<Bytes, messages::Error> {
    let message = replica.read(|machine| machine.store().get(1))?;
    Ok(message.expect("there").payload)
}

#[tokio::test]
async fn a_replica_keeps_its_copy_of_what_the_sender_has_lost() {
    let first = testing::env();
    let second = testing::env();
    let (broken, whole) = (broken(&first), replica(&second));
    transfer(&broken, &whole).expect("all is sent");
    assert_eq!(precious(&whole).expect("readable"), PRECIOUS);
}

#[tokio::test]
async fn it_gets_that_copy_from_its_archive() {
    let first = testing::env();
    let second = testing::env_with_archive();
    let broken = broken(&first);
    let whole = replica(&second);
    // A replica that lacks space uploads its own objects. They need no log, which this replica lacks.
    let archive = second.archive.as_ref().expect("there is one");
    archive
        .failed_snapshots
        .lock()
        .insert(whole.id(), tokio::time::Instant::now());
    crate::replica::archive::maintain(
        &whole,
        crate::archive::Owners {
            current: 1,
            founder: None,
        },
    )
    .await
    .expect("there is an archive");
    // The first names what is archived, the second lets the file go.
    for _ in 0..2 {
        Machine::checkpoint(&*whole, Bytes::new()).expect("durable");
    }
    assert!(matches!(
        precious(&whole),
        Err(messages::Error::Archived { seq: 1 })
    ));
    let refused = transfer(&broken, &whole).expect_err("it is not here");
    assert!(refused.may_pass());
    while precious(&whole).is_err() {
        tokio::task::yield_now().await;
    }
    transfer(&broken, &whole).expect("all is sent");
    assert_eq!(precious(&whole).expect("readable"), PRECIOUS);
}

#[tokio::test]
async fn a_newer_snapshot_is_refused_and_the_replica_kept() {
    let env = testing::env();
    let replica = replica(&env);
    let mut chunk = BytesMut::new();
    put_record(&mut chunk, VERSION, &[2]);
    let refused = Writer::new(replica.clone()).chunk(chunk.freeze());
    let refused = refused.unwrap_err().to_string();
    assert!(refused.contains("snapshot format version 2"), "{refused}");
    drop(replica);
    assert_eq!(precious(&open(&env)).unwrap(), PRECIOUS);
}

fn apply(replicas: &[&Arc<Replica>], action: Action) {
    let command = Command {
        time_ns: 1,
        proposal: None,
        action,
    }
    .encode();
    for replica in replicas {
        replica.apply(
            replica.read(|machine| machine.applied_index()) + 1,
            command.clone(),
        );
    }
}

const SIZE: usize = 32 * 1024;

fn fill(replicas: &[&Arc<Replica>], count: u8) {
    let publish = |n| Publish {
        subject: format!("a.{n}").into(),
        payload: vec![n; SIZE].into(),
        ..Publish::default()
    };
    apply(
        replicas,
        Action::PublishBatch((0..count).map(publish).collect()),
    );
}

/// Sends at most `chunks` of what is missing; returns how many messages' worth that was.
fn resume(from: &Arc<Replica>, to: &Arc<Replica>, chunks: usize) -> Result<usize, MachineError> {
    let (mut reader, mut writer, mut bytes) = (from.snapshot()?, to.receive()?, 0);
    reader.resume(to.resume_point());
    for _ in 0..chunks {
        let Some(chunk) = reader.next_chunk()? else {
            writer.finish(Bytes::new())?;
            break;
        };
        bytes += chunk.len();
        writer.chunk(chunk)?;
    }
    Ok(bytes / SIZE)
}

fn content(replica: &Replica) -> impl PartialEq + use<> {
    replica.read(|machine| {
        let limits = messages::ReadLimits {
            messages_max: usize::MAX,
            bytes_max: usize::MAX,
        };
        (
            machine.encode_state(),
            machine.store().state(),
            machine.store().read_batch(0, limits).unwrap(),
        )
    })
}

fn delete(seq: u64, no_erase: bool) -> Action {
    Action::DeleteMsg { seq, no_erase }
}

#[tokio::test]
async fn a_replica_with_other_messages_takes_no_increment_and_keeps_them() {
    // The sender may have removed the receiver's last messages.
    for removed in 0..3 {
        let (first, second) = (testing::env(), testing::env());
        let (leader, follower) = (open(&first), open(&second));
        fill(&[&leader, &follower], 2);
        fill(&[&follower], 3);
        let later = Command {
            time_ns: 2,
            proposal: None,
            action: Action::PublishBatch(vec![Publish::default(); 6]),
        };
        leader.apply(2, later.encode());
        (0..removed).for_each(|n| apply(&[&leader], delete(5 - n, true)));
        let before = content(&follower);
        let error = resume(&leader, &follower, usize::MAX).unwrap_err();
        let expected = consensus::MachineError::diverged();
        assert_eq!(error.to_string(), expected.to_string(), "{removed}");
        assert!(content(&follower) == before);
    }
}

#[tokio::test]
async fn only_what_is_missing_is_sent_also_after_an_interruption() {
    let (first, second) = (testing::env(), testing::env());
    let (leader, follower) = (open(&first), open(&second));
    fill(&[&leader, &follower], 100);
    fill(&[&leader], 60);
    let before = content(&follower);
    let begun = resume(&leader, &follower, 2).unwrap();
    assert!((1..60).contains(&begun) && content(&follower) == before);
    for seq in [1, 50, 100, 103, 160] {
        apply(&[&leader], delete(seq, true));
    }
    assert_eq!(begun + resume(&leader, &follower, usize::MAX).unwrap(), 59);
    assert!(content(&follower) == content(&leader));
    drop(follower);
    assert!(content(&open(&second)) == content(&leader));
}

#[tokio::test]
async fn a_replica_that_has_diverged_gets_everything() {
    let (first, second) = (testing::env(), testing::env());
    let (leader, follower) = (open(&first), open(&second));
    fill(&[&leader, &follower], 10);
    apply(&[&follower], delete(5, true));
    fill(&[&leader], 1);
    assert!(resume(&leader, &follower, usize::MAX).is_err());
    assert_eq!(resume(&leader, &follower, usize::MAX).unwrap(), 11);
    assert!(content(&follower) == content(&leader));
}

#[tokio::test]
async fn a_message_erased_meanwhile_is_erased_on_the_receiver() {
    let (first, second) = (testing::env(), testing::env());
    let (leader, follower) = (replica(&first), replica(&second));
    apply(&[&leader], delete(1, false));
    assert_eq!(resume(&leader, &follower, usize::MAX).unwrap(), 0);
    let env = &second;
    assert!(!testing::corrupt(
        &*env.fs,
        &env.options.store_dir.join("streams"),
        PRECIOUS
    ));
}

#[tokio::test]
async fn a_message_erased_after_it_was_sent_is_erased_on_the_receiver() {
    let first = testing::env();
    let second = testing::env();
    let (leader, follower) = (open(&first), open(&second));
    let precious = Publish {
        subject: "a".into(),
        payload: Bytes::from_static(PRECIOUS),
        ..Publish::default()
    };
    apply(&[&leader], Action::PublishBatch(vec![precious]));
    fill(&[&leader], 100);
    let sent = resume(&leader, &follower, 1).unwrap();
    assert!((1..100).contains(&sent), "{sent}");
    apply(&[&leader], delete(1, false));
    assert!(resume(&leader, &follower, usize::MAX).unwrap() < 100);
    assert!(content(&follower) == content(&leader));
    let streams = second.options.store_dir.join("streams");
    assert!(!testing::corrupt(&*second.fs, &streams, PRECIOUS));
}

#[tokio::test]
async fn a_catch_up_that_outgrows_the_replica_becomes_a_full_one_early() {
    let first = testing::env();
    let second = testing::env();
    let (ahead, behind) = (open(&first), open(&second));
    let keys = |numbers: std::ops::Range<u32>| {
        let key = |number| Publish {
            subject: format!("{number:04000}").into(),
            ..Publish::default()
        };
        Action::PublishBatch(numbers.map(key).collect())
    };
    apply(&[&ahead, &behind], keys(0..1));
    (0..24).for_each(|n| apply(&[&ahead], keys(1 + n * 500..501 + n * 500)));
    let mut sent = Reader::new(ahead.clone());
    sent.resume(behind.resume_point());
    let (mut received, mut received_bytes) = (Writer::new(behind.clone()), 0);
    let refusal = loop {
        let chunk = sent
            .next_chunk()
            .expect("readable")
            .expect("refused before the end");
        received_bytes += chunk.len() as u64;
        if let Err(refusal) = received.chunk(chunk) {
            break refusal;
        }
    };
    assert!(refusal.to_string().contains("full snapshot"), "{refusal}");
    assert!(received_bytes < ahead.read(|it| it.store().bytes()) * 2 / 3);
    transfer(&ahead, &behind).expect("all is sent");
    assert_eq!(behind.read(|it| it.store().state().messages), 12_001);
}

#[tokio::test]
async fn every_replica_of_an_mqtt_journal_is_charged_for_its_live_state() {
    use wire::mqtt::{LIVE_BYTES, STATE};
    type Charge = fn(u64) -> u64;
    // The stream's subject, its records of 1 MiB, the size that the last one claims, and the charge by the stream's size.
    let cases: [(&str, u64, &str, Charge); 6] = [
        (STATE, 2, "1000", |_| 1000),
        (STATE, 19, "1000000", |_| 1_000_000),
        (STATE, 19, "0", |bytes| (bytes - (16 << 20)) / 4),
        (STATE, 2, "9000000", |bytes| bytes),
        (STATE, 2, "", |bytes| bytes),
        ("$MQTT.*", 2, "1000", |bytes| bytes),
    ];
    for (subject, records, claim, charge) in cases {
        let assignment = testing::assignment(StreamConfig {
            name: mqtt::limits::STREAM.into(),
            subjects: vec![subject.into()],
            ..StreamConfig::default()
        });
        let envs = [testing::env(), testing::env()];
        let open = |at: usize| Replica::open(envs[at].clone(), assignment.clone()).unwrap();
        let (first, second) = (open(0), open(1));
        first.quotas().server.set(Some(0));
        for index in 1..=records {
            let claim = if index == records { claim } else { "5" };
            let record = Publish {
                subject: STATE.into(),
                headers: wire::headers::with(b"", LIVE_BYTES, claim).into(),
                payload: vec![0; 1 << 20].into(),
            };
            let command = Command {
                time_ns: 1,
                proposal: None,
                action: Action::PublishBatch(vec![record]),
            };
            first.apply(index, command.encode());
        }
        let bytes = first.read(|it| it.store().bytes());
        assert!(bytes > records << 20);
        assert_eq!(first.quotas().server.left(), Some(-(charge(bytes) as i64)));
        Machine::checkpoint(&*first, Bytes::new()).unwrap();
        transfer(&first, &second).unwrap();
        drop(first);
        for replica in [open(0), second] {
            assert_eq!(replica.read(|it| replica.charged_bytes(it)), charge(bytes));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_of_unknown_size_that_never_fits_is_deleted_and_rarely_repeated() {
    const CAPACITY_BYTES: u64 = 1 << 30;
    // With one message, the space runs out in the install. With several chunks of them, it runs out in the transfer.
    for (has_archive, count) in [(true, 1), (true, 2000), (false, 2000)] {
        let sender = open(&testing::env());
        sender.env.level.set(Level::FLOOR);
        publish_many(&sender, count);
        let (disk, archive) = (SimFs::new(1), testing::env_with_archive().archive.clone());
        let mut env = testing::custom_env(
            Arc::new(testing::Unconnected),
            disk.clone(),
            archive.filter(|_| has_archive),
        );
        env.fs = Arc::new(WatchedFs::new(env.fs.clone(), env.disk.watch.clone()));
        let env = Arc::new(env);
        disk.set_capacity_bytes(Some(CAPACITY_BYTES));
        disk.set_capacity_bytes(Some(CAPACITY_BYTES - env.free_bytes() + 2100));
        let mut transfers = 0;
        for _ in 0..30 {
            let receiver = open(&env);
            if Machine::receive(&*receiver).is_ok() {
                transfer(&sender, &receiver).expect_err("it does not fit");
                transfers += 1;
            }
            assert_eq!(env.free_bytes(), 2100, "{has_archive}, {count}");
            tokio::time::advance(Duration::from_secs(10)).await;
        }
        assert_eq!(transfers, 5, "{has_archive}, {count}");
        disk.set_capacity_bytes(Some(CAPACITY_BYTES));
        let receiver = open(&env);
        assert!(Machine::receive(&*receiver).is_ok());
        transfer(&sender, &receiver).expect("it fits");
    }
}

/// Publishes messages of 2 kB.
fn publish_many(replica: &Arc<Replica>, count: usize) {
    let message = Publish {
        subject: "a".into(),
        payload: vec![1; 2000].into(),
        ..Publish::default()
    };
    for _ in 0..count {
        apply(&[replica], Action::PublishBatch(vec![message.clone()]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_receiver_reserves_what_it_lacks_or_refuses_the_snapshot() {
    const CAPACITY_BYTES: u64 = 1 << 30;
    let sender = open(&testing::env());
    sender.env.level.set(Level::NEWEST);
    publish_many(&sender, 2000);
    let disk = SimFs::new(1);
    let mut env = testing::custom_env(Arc::new(testing::Unconnected), disk.clone(), None);
    env.fs = Arc::new(WatchedFs::new(env.fs.clone(), env.disk.watch.clone()));
    let env = Arc::new(env);
    let receiver = open(&env);
    let leave_free = |bytes| {
        disk.set_capacity_bytes(Some(CAPACITY_BYTES));
        disk.set_capacity_bytes(Some(CAPACITY_BYTES - env.free_bytes() + bytes));
    };
    let resume = || {
        let mut sent = Reader::new(sender.clone());
        sent.resume(Machine::resume_point(&*receiver));
        let mut received = Machine::receive(&*receiver)?;
        while let Some(chunk) = sent.next_chunk()? {
            received.chunk(chunk)?;
        }
        received.finish(Bytes::new())
    };

    leave_free(3_000_000);
    let refused = resume().expect_err("it does not fit");
    assert!(
        refused.to_string().contains("needs 4062000 bytes"),
        "{refused}"
    );
    assert_eq!(env.free_bytes(), 3_000_000);
    assert_eq!(env.disk.watch.error_count(Cause::NoSpace), 0);

    leave_free(6_000_000);
    let mut other = env.disk.reservations.open();
    other.reserve(3_000_000, u64::MAX).expect("it is the first");
    resume().expect_err("another transfer has reserved the space");
    drop(other);
    tokio::time::advance(Duration::from_secs(5)).await;
    resume().expect("it fits");
    assert_eq!(env.disk.reservations.received_bytes(), 0);

    publish_many(&sender, 100);
    leave_free(1_500_000);
    resume().expect("only the new messages need space");
    assert_eq!(receiver.read(|it| it.store().last_seq()), 2100);
}
