//! The fixtures are backups by the nats-server version in their name, of this history:
//!
//! A stream `S` with 32 kB blocks and two messages per subject gets 100 messages of 1,000 bytes. Message N
//! goes to `s.(N mod 40)`, with the header `N: N` if N is even. Its consumer `c` then fetches 21 to 25, acknowledges 21, 22
//! and 24, and gets 23 again. Message 50 is deleted, 60 erased and 100 deleted.

use std::collections::BTreeMap;

use super::*;
use crate::{BackupReader, Item, compress, decompress};

const FIXTURES: [&[u8]; 3] = [
    include_bytes!("../../fixtures/2.10.27.tar.s2"),
    include_bytes!("../../fixtures/2.11.17.tar.s2"),
    include_bytes!("../../fixtures/2.14.0.tar.s2"),
];

#[derive(Debug, Default, PartialEq)]
struct Read {
    messages: BTreeMap<u64, Entry>,
    last_seq: u64,
    consumers: Vec<(String, ConsumerState)>,
    is_complete: bool,
}

fn read(backup: &[u8], step: usize) -> Result<Read, Error> {
    let mut reader = BackupReader::new(1 << 20);
    let mut read = Read::default();
    for piece in backup.chunks(step) {
        reader.push(piece);
        while let Some(Item::Legacy(part)) = reader.next_item()? {
            match part {
                Part::Begin => {}
                Part::Message(entry) => drop(read.messages.insert(entry.seq, entry)),
                Part::Removed(ranges) => read
                    .messages
                    .retain(|seq, _| !ranges.iter().any(|range| range.contains(seq))),
                Part::LastSeq(seq) => read.last_seq = seq,
                Part::Consumer { name, state, .. } => read.consumers.push((name, state)),
            }
        }
    }
    read.is_complete = reader.is_complete();
    Ok(read)
}

fn files(fixture: &[u8]) -> Vec<(String, Vec<u8>)> {
    let mut input = BytesMut::from(&decompress(fixture, 1 << 20).unwrap()[..]);
    let (mut tar, mut files) = (Tar::default(), Vec::new());
    while let Some(piece) = tar.next_piece(&mut input).unwrap() {
        match piece {
            Piece::Begin(path) => files.push((path, Vec::new())),
            Piece::Content(bytes) => files.last_mut().unwrap().1.extend(bytes),
            Piece::End | Piece::EndOfArchive => {}
        }
    }
    files
}

/// Reads the first fixture after `edit` has seen each file. Files for which it returns false are left out.
fn edited(mut edit: impl FnMut(&str, &mut Vec<u8>) -> bool) -> Result<Read, Error> {
    let mut archive = ::tar::Builder::new(Vec::new());
    for (path, mut content) in files(FIXTURES[0]) {
        if edit(&path, &mut content) {
            let mut header = ::tar::Header::new_ustar();
            header.set_entry_type(::tar::EntryType::Regular);
            header.set_size(content.len() as u64);
            archive
                .append_data(&mut header, path, &content[..])
                .unwrap();
        }
    }
    read(&compress(&archive.into_inner().unwrap()), 1000)
}

fn sequences(read: &Read) -> Vec<u64> {
    read.messages.keys().copied().collect()
}

fn without_deleted(range: RangeInclusive<u64>) -> Vec<u64> {
    range.filter(|seq| ![50, 60, 100].contains(seq)).collect()
}

#[test]
fn each_version_gives_the_messages_and_the_consumer_that_were_left() {
    for (fixture, step) in FIXTURES.into_iter().zip([1, 100, 100_000]) {
        let read = read(fixture, step).unwrap();
        assert!(read.is_complete);
        assert_eq!(sequences(&read), without_deleted(21..=100));
        assert_eq!(read.last_seq, 100);
        let message = &read.messages[&42];
        assert_eq!(message.name, "s.2");
        assert_eq!(message.headers, "NATS/1.0\r\nN: 42\r\n\r\n");
        assert_eq!(message.payload.len(), 1000);
        let [(name, state)] = &read.consumers[..] else {
            panic!("{:?}", read.consumers);
        };
        assert_eq!(name, "c");
        assert_eq!(state.ack_floor.stream_seq, 22);
        assert_eq!(state.delivered.stream_seq, 25);
        assert_eq!(Vec::from_iter(state.pending.keys().copied()), [23, 25]);
        assert_eq!(state.redelivered, BTreeMap::from([(23, 1)]));
    }
}

#[test]
fn tombstones_delete_without_an_index() {
    let read = edited(|path, _| path != "msgs/index.db").unwrap();
    assert_eq!(sequences(&read), without_deleted(1..=100));
    assert_eq!(read.last_seq, 100);
}

#[test]
fn an_index_that_is_ahead_of_the_blocks_removes_no_replaced_value() {
    let read = edited(|path, _| path != "msgs/4.blk").unwrap();
    assert!(read.messages.contains_key(&1));
    assert_eq!(Some(&read.last_seq), read.messages.keys().last());
}

#[test]
fn compressed_blocks_are_read() {
    let compressed = edited(|path, content| {
        if path.ends_with(".blk") {
            let (records, checksum) = content.split_at(content.len() - CHECKSUM_BYTES);
            *content = [b"cmp\x01\x01", &compress(records)[..], checksum].concat();
        }
        true
    });
    assert_eq!(compressed.unwrap(), read(FIXTURES[0], 1000).unwrap());
}

#[test]
fn corrupt_and_missing_files_are_named() {
    let named = |result: Result<Read, Error>| match result {
        Err(Error::File { path, .. }) => path,
        other => panic!("{other:?}"),
    };
    for file in ["meta.inf", "msgs/2.blk", "msgs/index.db", "obs/c/o.dat"] {
        let result = edited(|path, content| {
            if path == file {
                content[if file.starts_with("msgs") { 40 } else { 0 }] ^= 1;
            }
            true
        });
        assert_eq!(named(result), file);
    }
    for file in ["msgs/2.blk", "obs/c/o.dat"] {
        assert_eq!(named(edited(|path, _| path != file)), file);
    }
}

#[test]
fn a_truncated_archive_is_never_complete() {
    let archive = decompress(FIXTURES[1], 1 << 20).unwrap();
    for length in (0..archive.len())
        .step_by(512 * 13)
        .chain([archive.len() - 1])
    {
        let read = read(&compress(&archive[..length]), 100_000).unwrap();
        assert!(!read.is_complete, "cut at {length}");
    }
}
