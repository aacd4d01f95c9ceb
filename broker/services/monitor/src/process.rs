//! What the operating system says about this process.

use std::time::Instant;

use cpu_time::ProcessTime;
use parking_lot::Mutex;
use procfs_core::FromRead as _;
use procfs_core::process::StatM;

/// Measures CPU usage between two samples.
pub(crate) struct CpuMeter {
    last: Mutex<Look>,
}

struct Look {
    at: Instant,
    cpu_seconds: f64,
    percent: f64,
}

/// The shortest interval over which CPU usage is meaningful, in seconds.
const MIN_SPAN_SECONDS: f64 = 0.5;

impl CpuMeter {
    pub fn new() -> CpuMeter {
        CpuMeter {
            last: Mutex::new(Look {
                at: Instant::now(),
                cpu_seconds: cpu_seconds(),
                percent: 0.0,
            }),
        }
    }

    /// The percentage of one CPU used since the last sample.
    pub fn percent(&self) -> f64 {
        let mut last = self.last.lock();
        let span = last.at.elapsed().as_secs_f64();
        if span >= MIN_SPAN_SECONDS {
            let now = cpu_seconds();
            last.percent = (now - last.cpu_seconds) / span * 100.0;
            last.cpu_seconds = now;
            last.at = Instant::now();
        }
        // One decimal is all that its precision supports.
        (last.percent * 10.0).round() / 10.0
    }
}

/// Processor time of this process so far, user and system; 0 where it cannot be read.
pub fn cpu_seconds() -> f64 {
    ProcessTime::try_now().map_or(0.0, |time| time.as_duration().as_secs_f64())
}

/// Resident memory of this process in bytes; 0 where it cannot be read.
pub fn memory_bytes() -> u64 {
    let pages = StatM::from_file("/proc/self/statm").map_or(0, |statm| statm.resident);
    pages * rustix::param::page_size() as u64
}

/// File descriptors in use; 0 where they cannot be counted.
pub fn open_files() -> u64 {
    std::fs::read_dir("/proc/self/fd").map_or(0, |files| files.count() as u64)
}

/// File descriptors that the system allows; `None` if it does not limit them.
pub fn max_files() -> Option<u64> {
    rustix::process::getrlimit(rustix::process::Resource::Nofile).current
}

pub fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_process_uses_memory_and_processor_time() {
        assert!(cpu_seconds() > 0.0);
        assert!(memory_bytes() > 100_000);
        assert!(cores() >= 1);
        assert!(open_files() > 0 && max_files().is_none_or(|max| max >= open_files()));
    }
}
