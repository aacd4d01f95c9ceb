//! The threads of this process, which are shown in place of goroutines. A thread cannot read another's stack, so each
//! is described by its name, the kernel function that it waits in, and its CPU time.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::time::Duration;

use procfs_core::FromRead as _;
use procfs_core::process::Stat;

/// The unit of CPU time in `/proc`, on every Linux that this runs on.
pub(crate) const TICK: Duration = Duration::from_millis(10);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Thread {
    pub id: u32,
    pub name: String,
    /// `running`, `sleeping` and so on.
    pub state: &'static str,
    /// The kernel function that the thread waits in. Empty if it is not waiting, or if the system does not report it.
    pub waits_in: String,
    /// Processor time in user mode, and in the kernel.
    pub used: (Duration, Duration),
}

/// Every thread, ordered by ID. Empty if the system does not report threads.
pub(crate) fn all() -> Vec<Thread> {
    let Ok(entries) = fs::read_dir("/proc/self/task") else {
        return Vec::new();
    };
    // A thread may exit while it is being read.
    let threads = entries.filter_map(|entry| look_at(&entry.ok()?.path()));
    let mut threads: Vec<Thread> = threads.collect();
    threads.sort_unstable_by_key(|thread| thread.id);
    threads
}

fn look_at(dir: &Path) -> Option<Thread> {
    let stat = Stat::from_file(dir.join("stat")).ok()?;
    let waits_in = fs::read_to_string(dir.join("wchan")).unwrap_or_default();
    describe(stat, waits_in.trim())
}

fn describe(stat: Stat, waits_in: &str) -> Option<Thread> {
    let time = |ticks: u64| TICK.saturating_mul(u32::try_from(ticks).unwrap_or(u32::MAX));
    Some(Thread {
        id: stat.pid.try_into().ok()?,
        name: stat.comm,
        state: match stat.state {
            'R' => "running",
            'S' => "sleeping",
            'D' => "disk sleep",
            'T' | 't' => "stopped",
            _ => "ending",
        },
        waits_in: match waits_in {
            "0" => String::new(),
            function => function.to_owned(),
        },
        used: (time(stat.utime), time(stat.stime)),
    })
}

/// Formats the threads as text.
pub(crate) fn text(threads: &[Thread]) -> String {
    let mut text = format!("{} threads\n", threads.len());
    for thread in threads {
        let Thread { id, name, .. } = thread;
        let separator = if thread.waits_in.is_empty() {
            ""
        } else {
            " in "
        };
        let (user, system) = thread.used;
        // Writing to a string cannot fail.
        let _ = write!(
            text,
            "\nthread {id} [{}{separator}{}]:\n{name}\n\t{:.2}s in user mode, {:.2}s in kernel mode\n",
            thread.state,
            thread.waits_in,
            user.as_secs_f64(),
            system.as_secs_f64(),
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_is_read_whatever_its_name() {
        let stat = "42 (we (i) r) S 1 42 42 0 -1 4194560 5 0 0 0 17 4 0 0 20 0 9 0 100 1000 200";
        let stat = format!("{stat}{}", " 0".repeat(28));
        let stat = Stat::from_read(stat.as_bytes()).unwrap();
        let thread = describe(stat, "futex_do_wait").unwrap();
        assert_eq!(
            (thread.name.as_str(), thread.state),
            ("we (i) r", "sleeping")
        );
        let used = (Duration::from_millis(170), Duration::from_millis(40));
        assert_eq!(thread.used, used);
        let wanted = "1 threads\n\nthread 42 [sleeping in futex_do_wait]:\nwe (i) r\n\
                      \t0.17s in user mode, 0.04s in kernel mode\n";
        assert_eq!(text(&[thread]), wanted);
    }

    #[test]
    fn this_thread_is_among_them() {
        let named = std::thread::Builder::new().name("searched".to_owned());
        let found = named.spawn(|| all().iter().any(|thread| thread.name == "searched"));
        assert!(found.unwrap().join().unwrap());
    }
}
