//! States that a kill leaves too rarely for tests with a real server, in files that are written here.

use std::path::Path;

use serde_json::json;
use stream_snapshot::legacy::Checksum;

use super::*;
use crate::Keys;

/// Later than the time of any file.
const TIME_NS: i64 = 1 << 62;

fn record(block: &str, seq: u64, subject: &[u8], payload: &[u8]) -> Vec<u8> {
    let position = [
        seq.to_le_bytes(),
        (TIME_NS + i64::from(seq as u32)).to_le_bytes(),
    ]
    .concat();
    let checksum = Checksum::new(block).of(&[&position, subject, payload].concat());
    let length = (30 + subject.len() + payload.len()) as u32;
    let subject_length = (subject.len() as u16).to_le_bytes();
    [
        &length.to_le_bytes()[..],
        &position,
        &subject_length,
        subject,
        payload,
        &checksum,
    ]
    .concat()
}

/// A publish in the log, as the proposal with this number. From 2.11 on it `has_flags`.
fn proposal(number: u64, headers: &[u8], has_flags: bool) -> Vec<u8> {
    let position = [
        (number - 1).to_le_bytes(),
        (TIME_NS + number as i64).to_le_bytes(),
    ]
    .concat();
    let lengths = [1, 0, b's', 0, 0, headers.len() as u8, 0];
    [
        &[4],
        &position[..],
        &lengths,
        headers,
        &[0; 4],
        &[0][..usize::from(has_flags)],
    ]
    .concat()
}

fn write(path: &Path, content: &[u8]) {
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    std::fs::write(path, content).unwrap();
}

/// The sequences of a stream with two stored messages, followed by `tail` in the block and `commands` in the log.
fn sequences(tail: &[u8], commands: &[Vec<u8>]) -> Result<Vec<u64>, String> {
    limited_sequences(-1, tail, commands)
}

fn limited_sequences(max_msgs: i64, tail: &[u8], commands: &[Vec<u8>]) -> Result<Vec<u64>, String> {
    let (dir, keys) = (tempfile::tempdir().unwrap(), Keys::default());
    let config = json!({"name": "S", "Created": "then", "max_msgs": max_msgs}).to_string();
    let checksum = data_encoding::HEXLOWER.encode(&Checksum::new("S").of(config.as_bytes()));
    write(&dir.path().join("S/meta.inf"), config.as_bytes());
    write(&dir.path().join("S/meta.sum"), checksum.as_bytes());
    let block = [
        record("S-1", 1, b"s", b"one"),
        record("S-1", 2, b"s", b"two"),
        tail.to_vec(),
    ];
    write(&dir.path().join("S/msgs/1.blk"), &block.concat());
    let entries = commands.iter().zip(1..).flat_map(|(command, index)| {
        let length = (command.len() as u32 + 1).to_le_bytes();
        record(
            "G-1",
            index,
            b"",
            &[&[0; 40][..], &[1, 0], &length, &[0], command].concat(),
        )
    });
    write(&dir.path().join("G/msgs/1.blk"), &Vec::from_iter(entries));
    let folder = Folder::new(dir.path().join("S"), "A", "S", &keys).unwrap();
    let log = Log::find(dir.path(), "G", &keys).unwrap();
    let (_, messages) = read(&folder, log.as_ref()).map_err(|error| error.reason)?;
    let mut found = Vec::new();
    for batch in 0..messages.batch_count() {
        messages
            .read(batch, |message| found.push(message.seq))
            .unwrap();
    }
    Ok(found)
}

#[test]
fn an_incomplete_last_write_is_ignored_and_a_corrupt_one_is_not() {
    let mut third = record("S-1", 3, b"s", b"three");
    for length in 0..third.len() {
        assert_eq!(sequences(&third[..length], &[]), Ok(vec![1, 2]));
    }
    assert_eq!(sequences(&[0; 100], &[]), Ok(vec![1, 2]));
    third[25] ^= 1;
    assert!(sequences(&third, &[]).unwrap_err().contains("checksum"));
}

#[test]
fn what_an_erased_message_displaced_stays_removed() {
    let erased = record("S-1", 1 << 63 | 3, b"", b"random");
    let tombstone = record("S-1", 1 << 62 | 3, b"", b"");
    assert_eq!(
        limited_sequences(2, &[&erased[..], &tombstone].concat(), &[]),
        Ok(vec![2])
    );
    // Without a tombstone it may have been erased before the next message came.
    let tail = [erased, record("S-1", 4, b"s", b"four")].concat();
    assert_eq!(limited_sequences(2, &tail, &[]), Ok(vec![2, 4]));
}

#[test]
fn the_log_adds_the_messages_and_deletions_that_the_blocks_lack() {
    let mut log = Vec::from_iter((1..=4).map(|number| proposal(number, b"", true)));
    log.push([&[6], &br#"{"seq": 1}"#[..]].concat());
    assert_eq!(sequences(&[], &log), Ok(vec![2, 3, 4]));
}

#[test]
fn publishes_that_were_logged_and_rejected_stay_rejected() {
    assert_eq!(sequences(&[], &[proposal(3, b"", false)]), Ok(vec![1, 2]));
    let conditional = proposal(
        3,
        b"NATS/1.0\r\nNats-Expected-Last-Sequence: 1\r\n\r\n",
        true,
    );
    assert_eq!(
        sequences(&[], &[conditional, proposal(4, b"", true)]),
        Ok(vec![1, 2, 3])
    );
}

#[test]
fn an_atomic_batch_counts_only_with_its_commit() {
    let part = |kind: u8, number: u8| {
        [
            &[kind, 1, 0, b'b', number],
            &proposal(2 + u64::from(number), b"", true)[..],
        ]
        .concat()
    };
    assert_eq!(sequences(&[], &[part(16, 1), part(16, 2)]), Ok(vec![1, 2]));
    assert_eq!(
        sequences(&[], &[part(16, 1), part(17, 2)]),
        Ok(vec![1, 2, 3, 4])
    );
}

#[test]
fn a_replica_that_is_behind_the_start_of_its_log_is_refused() {
    let refusal = sequences(&[], &[proposal(9, b"", true)]).unwrap_err();
    assert!(refusal.contains("far behind"), "{refusal}");
}
