//! A backup as it arrives: compression, archive, and what the entries say of a stream.

use jetstream::StreamConfig;
use jetstream::consumer::CreateLimits;
use jetstream::snapshot::Restoring;
use stream_snapshot::{BackupReader, BackupWriter, Entry, Error, Item};

const ENTRY_BYTES_MAX: u64 = 2000;

pub fn check(input: &[u8]) {
    check_backup(input);
    // The same bytes inside a compression that is whole.
    check_backup(&wire::route::s2::snappy_stream(input));
}

fn check_backup(bytes: &[u8]) {
    let whole = read(bytes, bytes.len().max(1));
    for step in [1, 100] {
        assert_eq!(read(bytes, step), whole, "{step} bytes at a time");
    }
    let (entries, end) = whole;
    restore(&entries);
    if end != Ok(true) {
        return;
    }
    let mut writer = BackupWriter::default();
    for item in &entries {
        match item {
            Item::Entry(entry) => writer.add(entry),
            Item::Legacy(_) => return,
        }
    }
    writer.finish();
    let written = writer.take(usize::MAX);
    assert_eq!(read(&written, written.len()), (entries, Ok(true)));
}

/// The entries up to an error, and whether the backup is complete.
fn read(bytes: &[u8], step: usize) -> (Vec<Item>, Result<bool, Error>) {
    let mut reader = BackupReader::new(ENTRY_BYTES_MAX);
    let mut entries = Vec::new();
    for piece in bytes.chunks(step) {
        reader.push(piece);
        loop {
            match reader.next_item() {
                Ok(Some(item)) => {
                    if let Item::Entry(Entry {
                        headers, payload, ..
                    }) = &item
                    {
                        assert!((headers.len() + payload.len()) as u64 <= ENTRY_BYTES_MAX);
                    }
                    entries.push(item);
                }
                Ok(None) => break,
                Err(error) => return (entries, Err(error)),
            }
        }
    }
    (entries, Ok(reader.is_complete()))
}

fn restore(entries: &[Item]) {
    let config = StreamConfig {
        name: "S".to_owned(),
        subjects: vec![">".to_owned()],
        ..StreamConfig::default()
    };
    let mut restoring = Restoring::new(config, CreateLimits::default());
    for entry in entries {
        if restoring.item(entry.clone()).is_err() {
            return;
        }
    }
    restoring.end().ok();
}
