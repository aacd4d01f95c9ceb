//! `/debug/vars`: Go's expvar page, as far as it applies to this server.

use serde::Serialize;

use crate::process;

#[derive(Debug, Serialize)]
pub struct Expvarz {
    pub cmdline: Vec<String>,
    pub memstats: MemStats,
}

/// Go's memory statistics. This server has no garbage collector, so only some are meaningful, but all that tools read
/// are present. Values are in bytes unless noted.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct MemStats {
    /// The memory in use.
    pub alloc: u64,
    pub total_alloc: u64,
    /// The memory obtained from the operating system.
    pub sys: u64,
    /// Counters that this server does not track.
    pub lookups: u64,
    pub mallocs: u64,
    pub frees: u64,
    pub heap_alloc: u64,
    pub heap_sys: u64,
    pub heap_idle: u64,
    pub heap_inuse: u64,
    pub heap_released: u64,
    pub heap_objects: u64,
    pub stack_inuse: u64,
    pub stack_sys: u64,
    #[serde(rename = "MSpanInuse")]
    pub m_span_inuse: u64,
    #[serde(rename = "MSpanSys")]
    pub m_span_sys: u64,
    #[serde(rename = "MCacheInuse")]
    pub m_cache_inuse: u64,
    #[serde(rename = "MCacheSys")]
    pub m_cache_sys: u64,
    pub buck_hash_sys: u64,
    #[serde(rename = "GCSys")]
    pub gc_sys: u64,
    pub other_sys: u64,
    #[serde(rename = "NextGC")]
    pub next_gc: u64,
    #[serde(rename = "LastGC")]
    pub last_gc: u64,
    pub pause_total_ns: u64,
    pub pause_ns: Vec<u64>,
    pub pause_end: Vec<u64>,
    #[serde(rename = "NumGC")]
    pub num_gc: u32,
    #[serde(rename = "NumForcedGC")]
    pub num_forced_gc: u32,
    #[serde(rename = "GCCPUFraction")]
    pub gc_cpu_fraction: f64,
    #[serde(rename = "EnableGC")]
    pub enable_gc: bool,
    #[serde(rename = "DebugGC")]
    pub debug_gc: bool,
    pub by_size: Vec<BySize>,
}

/// Blocks of one size.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct BySize {
    pub size: u32,
    pub mallocs: u64,
    pub frees: u64,
}

pub fn expvarz() -> Expvarz {
    let memory = process::memory_bytes();
    Expvarz {
        cmdline: command_line(),
        memstats: MemStats {
            alloc: memory,
            total_alloc: memory,
            sys: memory,
            heap_alloc: memory,
            heap_sys: memory,
            heap_inuse: memory,
            // There are no GC pauses or size classes, so each list has one placeholder entry.
            pause_ns: vec![0],
            pause_end: vec![0],
            by_size: vec![BySize::default()],
            ..MemStats::default()
        },
    }
}

/// The command line, with secrets redacted.
pub(crate) fn command_line() -> Vec<String> {
    // A non-UTF-8 argument can only be a path, so a lossy conversion is fine.
    without_secrets(std::env::args_os().map(|argument| argument.to_string_lossy().into_owned()))
}

/// Flags whose values are credentials.
const SECRET_FLAGS: [&str; 3] = ["user", "pass", "auth"];
const HIDDEN: &str = "[REDACTED]";

fn without_secrets(arguments: impl Iterator<Item = String>) -> Vec<String> {
    let mut is_secret = false;
    let shown = arguments.map(|argument| {
        if std::mem::take(&mut is_secret) {
            return HIDDEN.to_owned();
        }
        let (flag, value) = match argument.split_once('=') {
            Some((flag, value)) => (flag, Some(value)),
            None => (argument.as_str(), None),
        };
        if flag.starts_with('-') && SECRET_FLAGS.contains(&flag.trim_start_matches('-')) {
            is_secret = value.is_none();
            return match value {
                Some(_) => format!("{flag}={HIDDEN}"),
                None => argument,
            };
        }
        without_users(&argument)
    });
    shown.collect()
}

/// Redacts the credentials before the `@` in URLs.
fn without_users(argument: &str) -> String {
    let urls = argument.split(',').map(|url| {
        let Some((scheme, rest)) = url.split_once("://") else {
            return url.to_owned();
        };
        match rest.rsplit_once('@') {
            Some((_, host)) => format!("{scheme}://{HIDDEN}@{host}"),
            None => url.to_owned(),
        }
    });
    urls.collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_not_shown() {
        let given = "weir-server -p 4222 --user ann --pass=b --auth c --routes nats://a:b@h:1,nats://i:2 -c x";
        let shown = without_secrets(given.split(' ').map(str::to_owned)).join(" ");
        let expected = "weir-server -p 4222 --user [REDACTED] --pass=[REDACTED] --auth [REDACTED] \
                        --routes nats://[REDACTED]@h:1,nats://i:2 -c x";
        assert_eq!(shown, expected);
    }
}
