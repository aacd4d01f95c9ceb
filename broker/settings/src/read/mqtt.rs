//! Values in `mqtt`.

use std::time::Duration;

use super::{Reader, duration};
use crate::value::{Entry, Value};

impl Reader<'_> {
    pub fn mqtt_consumer_replicas(&mut self, entry: &Entry) {
        let reason = format!(
            "invalid use of field {:?}: consumer replicas setting ignored in this server version",
            entry.key
        );
        self.warning(&entry.position, reason);
    }

    pub fn mqtt_count(&mut self, entry: &Entry) -> Option<usize> {
        let count = self.integer(entry)?;
        self.positive(entry, count)
    }

    pub fn mqtt_size(&mut self, entry: &Entry) -> Option<usize> {
        let size = self.size(entry)?;
        self.positive(entry, size)
    }

    /// A bare number has no unit and zero could mean "never". Either misreading would end sessions early, so both are errors.
    pub fn mqtt_absence(&mut self, entry: &Entry) -> Option<Duration> {
        let absence = self.duration_string(entry)?;
        if absence.is_zero() {
            return self.invalid(entry, format!("{:?} must be positive", entry.key));
        }
        Some(absence)
    }

    fn positive(&mut self, entry: &Entry, value: i64) -> Option<usize> {
        match usize::try_from(value) {
            Ok(limit) if limit > 0 => Some(limit),
            _ => self.invalid(
                entry,
                format!("{:?} must be positive, got {value}", entry.key),
            ),
        }
    }

    /// Zero is the default.
    pub fn mqtt_timeout(&mut self, entry: &Entry, what: &str) -> Option<Duration> {
        let is_negative = match &entry.value.value {
            Value::Integer(seconds) => *seconds < 0,
            Value::String(text) => duration::parse(text).is_ok_and(|nanos| nanos < 0),
            _ => false,
        };
        if is_negative {
            return self.invalid(entry, format!("{what} must be a positive value"));
        }
        self.nonzero_duration(entry)
    }

    /// Zero is the default.
    pub fn mqtt_window(&mut self, entry: &Entry) -> Option<u16> {
        let value = self.integer(entry)?;
        let window = u16::try_from(value).ok();
        if window.is_none() {
            let reason = format!("invalid value {value}, should in [0..{}] range", u16::MAX);
            self.problem(&entry.position, reason);
        }
        window.filter(|window| *window > 0)
    }
}
