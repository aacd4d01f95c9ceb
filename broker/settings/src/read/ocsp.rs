//! `ocsp` and `ocsp_cache`.

use std::path::PathBuf;
use std::time::Duration;

use super::{Reader, set};
use crate::options::{Ocsp, OcspCache, OcspMode};
use crate::value::{Entry, Value};

const SAVE_INTERVAL_MIN: Duration = Duration::from_secs(1);

impl Reader<'_> {
    pub fn ocsp(&mut self, entry: &Entry) -> Option<Ocsp> {
        let mut ocsp = Ocsp::default();
        if let Value::Bool(is_on) = entry.value.value {
            if !is_on {
                ocsp.mode = OcspMode::Never;
            }
            return Some(ocsp);
        }
        for entry in &self.map(entry)?.entries {
            match entry.key.to_ascii_lowercase().as_str() {
                "mode" => set(&mut ocsp.mode, self.ocsp_mode(entry)),
                "allowed_clockskew" => ocsp.allowed_clock_skew = self.seconds(entry),
                "urls" => set(&mut ocsp.urls, self.string_array(entry)),
                "url" => set(&mut ocsp.urls, self.string(entry).map(|url| vec![url])),
                _ => self.unknown(entry),
            }
        }
        Some(ocsp)
    }

    fn ocsp_mode(&mut self, entry: &Entry) -> Option<OcspMode> {
        let mode = self.string(entry)?;
        match mode.to_ascii_lowercase().as_str() {
            "auto" => Some(OcspMode::Auto),
            "always" => Some(OcspMode::Always),
            "must" => Some(OcspMode::Must),
            "never" => Some(OcspMode::Never),
            _ => {
                let reason = format!(
                    "error parsing ocsp config: unsupported ocsp mode {mode:?}, should be auto, \
                     always, must or never"
                );
                self.invalid(entry, reason)
            }
        }
    }

    pub fn ocsp_cache(&mut self, entry: &Entry) -> Option<OcspCache> {
        let mut cache = OcspCache::default();
        if let Value::Bool(is_on) = entry.value.value {
            cache.store = cache.store.filter(|_| is_on);
            return Some(cache);
        }
        let mut is_kept = true;
        for entry in &self.map(entry)?.entries {
            match entry.key.to_ascii_lowercase().as_str() {
                "type" => set(&mut is_kept, self.ocsp_cache_type(entry)),
                "local_store" => {
                    let store = self.string(entry).filter(|store| !store.is_empty());
                    set(&mut cache.store, store.map(PathBuf::from));
                }
                "preserve_revoked" => set(&mut cache.preserve_revoked, self.boolean(entry)),
                "save_interval" => {
                    let interval = self.seconds(entry);
                    set(
                        &mut cache.save_interval,
                        interval.map(|interval| interval.max(SAVE_INTERVAL_MIN)),
                    );
                }
                _ => self.unknown(entry),
            }
        }
        cache.store = cache.store.filter(|_| is_kept);
        Some(cache)
    }

    fn ocsp_cache_type(&mut self, entry: &Entry) -> Option<bool> {
        let name = self.string(entry)?;
        match name.to_ascii_lowercase().as_str() {
            "local" => Some(true),
            "none" => Some(false),
            _ => {
                let reason = format!("unknown cache type {name:?}, should be local or none");
                self.invalid(entry, reason)
            }
        }
    }
}
