//! Values in `jetstream`.

use super::Reader;
use crate::options::{Cipher, SyncInterval};
use crate::value::{Entry, Value};

/// Reads and writes of files that may go on at the same time.
const CONCURRENT_IO_RANGE: std::ops::RangeInclusive<i64> = 4..=8192;

impl Reader<'_> {
    pub fn unique_tag(&mut self, entry: &Entry) -> Option<Option<String>> {
        Some(self.text(entry)?.map(|tag| tag.trim().to_lowercase()))
    }

    pub fn extension_hint(&mut self, entry: &Entry) -> Option<Option<String>> {
        Some(self.text(entry)?.map(|hint| hint.to_ascii_lowercase()))
    }

    pub fn meta_compact(&mut self, entry: &Entry) -> Option<Option<u64>> {
        Some(Some(self.number(entry)?).filter(|&entries| entries > 0))
    }

    /// Zero is the default, and negative no limit.
    pub fn default_max_consumers(&mut self, entry: &Entry) -> Option<Option<u64>> {
        self.limit(entry).filter(|max| *max != Some(0))
    }

    pub fn sync(&mut self, entry: &Entry) -> Option<SyncInterval> {
        match &entry.value.value {
            Value::String(text) if text.eq_ignore_ascii_case("always") => {
                Some(SyncInterval::Always)
            }
            _ => self.duration(entry).map(SyncInterval::Every),
        }
    }

    /// A size for which anything negative means that the server finds its own.
    pub fn size_limit(&mut self, entry: &Entry) -> Option<Option<u64>> {
        self.size(entry).map(|size| u64::try_from(size).ok())
    }

    pub fn nonzero_size(&mut self, entry: &Entry) -> Option<u64> {
        let size = self.size(entry)?;
        if size < 0 {
            let reason = format!("{:?} can not be negative: {size}", entry.key);
            self.problem(&entry.value.position, reason);
        }
        u64::try_from(size).ok().filter(|&size| size > 0)
    }

    pub fn concurrent_io(&mut self, entry: &Entry) -> Option<u32> {
        let count = self.integer(entry)?;
        if !CONCURRENT_IO_RANGE.contains(&count) {
            let reason = format!("{:?} must be between 4 and 8192, got {count}", entry.key);
            return self.invalid(entry, reason);
        }
        u32::try_from(count).ok()
    }

    pub fn cipher(&mut self, entry: &Entry) -> Option<Cipher> {
        let name = self.string(entry)?;
        match name.to_ascii_lowercase().as_str() {
            "chacha" | "chachapoly" => Some(Cipher::ChaCha),
            "aes" => Some(Cipher::Aes),
            _ => self.invalid(entry, format!("Unknown cipher type: {name:?}")),
        }
    }
}
