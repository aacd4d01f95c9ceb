//! Decodes a stored segment.

use anyhow::{Context as _, Result, bail};
use stream_snapshot::{BackupReader, Entry, Item};

use crate::format::ENTRY_BYTES_MAX;

/// The messages of a segment.
pub(crate) struct Messages(BackupReader);

impl Messages {
    pub fn of(segment: &[u8]) -> Messages {
        let mut reader = BackupReader::new(ENTRY_BYTES_MAX);
        reader.push(segment);
        Messages(reader)
    }

    pub fn read(&mut self) -> Result<Option<Entry>> {
        match self.0.next_item().context("invalid segment")? {
            Some(Item::Entry(entry)) => Ok(Some(entry)),
            None if self.0.is_complete() => Ok(None),
            _ => bail!("invalid segment"),
        }
    }
}
