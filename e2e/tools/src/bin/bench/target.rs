//! The server program that a row measures, and the timeout of its rounds.

use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::options::Conditions;
use crate::process::Process;
use crate::{Outcome, ensure};

const PAUSE_MIN: Duration = Duration::from_millis(1);
/// A poll pauses for the time waited so far divided by this, so it overshoots by about 3% at most.
const PAUSE_DIVISOR: u32 = 30;

pub struct Target {
    pub program: String,
    pub conditions: Conditions,
    processes: Mutex<Vec<Weak<Process>>>,
    has_timed_out: AtomicBool,
}

impl Target {
    pub fn new(program: &str, conditions: Conditions) -> Target {
        Target {
            program: program.to_owned(),
            conditions,
            processes: Mutex::default(),
            has_timed_out: AtomicBool::new(false),
        }
    }

    /// Applies `--shrink` to a size.
    pub fn size(&self, full: usize) -> usize {
        full.div_ceil(self.conditions.shrink.get())
    }

    pub fn spawn(&self, command: &mut Command) -> Outcome<Arc<Process>> {
        let mut processes = self.processes.lock();
        ensure(!self.has_timed_out(), || "not started".into())?;
        let process = Arc::new(Process::spawn(command)?);
        processes.push(Arc::downgrade(&process));
        Ok(process)
    }

    /// Kills the servers if `work` takes too long, which fails every client that waits for them.
    pub fn with_timeout<T>(&self, work: impl FnOnce() -> Outcome<T>) -> Outcome<T> {
        let timeout = self.conditions.timeout;
        let outcome = thread::scope(|scope| {
            let (_running, finished) = mpsc::channel::<()>();
            scope.spawn(move || {
                if finished.recv_timeout(timeout) == Err(RecvTimeoutError::Timeout) {
                    self.has_timed_out.store(true, Ordering::Relaxed);
                    for process in self.processes.lock().iter().filter_map(Weak::upgrade) {
                        process.kill();
                    }
                }
            });
            work()
        });
        match outcome {
            _ if !self.has_timed_out() => outcome,
            Ok(_) => Err(format!("timed out after {timeout:?}").into()),
            Err(error) => Err(format!("timed out after {timeout:?}: {error}").into()),
        }
    }

    /// Polls until `attempt` succeeds or the round times out.
    pub fn until<T>(&self, mut attempt: impl FnMut() -> Outcome<T>) -> Outcome<T> {
        let started = Instant::now();
        loop {
            let outcome = attempt();
            if outcome.is_err() {
                thread::sleep(PAUSE_MIN.max(started.elapsed() / PAUSE_DIVISOR));
            }
            if outcome.is_ok() || self.has_timed_out() {
                return outcome;
            }
        }
    }

    fn has_timed_out(&self) -> bool {
        self.has_timed_out.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_kills_the_servers_and_ends_polls() {
        let conditions = Conditions {
            timeout: Duration::ZERO,
            ..Conditions::default()
        };
        let target = Target::new("sleep", conditions);
        let process = target.spawn(Command::new("sleep").arg("600")).unwrap();
        let outcome = target.with_timeout(|| target.until(|| ensure(false, || "no leader".into())));
        assert_eq!(
            outcome.unwrap_err().to_string(),
            "timed out after 0ns: no leader"
        );
        assert!(process.exit_status().is_some());
    }
}
