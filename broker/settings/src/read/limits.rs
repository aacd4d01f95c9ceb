//! Values of the limits on clients.

use std::time::Duration;

use super::Reader;
use crate::options::Limits;
use crate::value::Entry;

/// A lame duck server closes its clients over this time at least.
const LAME_DUCK_DURATION_MIN: Duration = Duration::from_secs(30);

impl Reader<'_> {
    /// Unlike other limits, zero and less do not mean that there is none.
    pub fn max_connections(&mut self, entry: &Entry) -> Option<usize> {
        self.limit(entry).map(|max| max.unwrap_or(0) as usize)
    }

    pub fn max_payload(&mut self, entry: &Entry) -> Option<usize> {
        match self.nonzero::<i32>(entry)? {
            -1 => Some(Limits::NO_PAYLOAD_LIMIT),
            size => usize::try_from(size).ok().or_else(|| {
                let reason = "\"max_payload\" can not be negative, except -1 for no limit";
                self.invalid(entry, reason)
            }),
        }
    }

    pub fn max_control_line(&mut self, entry: &Entry) -> Option<usize> {
        usize::try_from(self.nonzero::<i32>(entry)?).ok()
    }

    pub fn max_connect_line(&mut self, entry: &Entry) -> Option<i32> {
        match self.nonzero(entry)? {
            ..0 => self.invalid(entry, "max_connect_line value cannot be negative"),
            bytes => Some(bytes),
        }
    }

    pub fn max_subscription_tokens(&mut self, entry: &Entry) -> Option<u8> {
        match self.number(entry)? {
            0 => self.invalid(entry, format!("{:?} can not be zero", entry.key)),
            tokens => Some(tokens),
        }
    }

    pub fn max_traced_length(&mut self, entry: &Entry) -> Option<Option<usize>> {
        let length = self.positive_limit(entry)?;
        Some(length.and_then(|length| usize::try_from(length).ok()))
    }

    pub fn lame_duck_duration(&mut self, entry: &Entry) -> Option<Duration> {
        let duration = self.duration_string(entry)?;
        if duration < LAME_DUCK_DURATION_MIN {
            return self.invalid(entry, "invalid lame_duck_duration, minimum is 30 seconds");
        }
        Some(duration)
    }
}
