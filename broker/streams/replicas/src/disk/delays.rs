//! Decides whether a disk is far slower than those of the other servers.

use std::collections::VecDeque;
use std::time::Duration;

use storage::fs::Symptoms;

/// Ten seconds of checks.
const SAMPLES: usize = 40;
/// A shorter delay is not worth an election.
const DELAY_MIN: Duration = Duration::from_millis(250);
const SLOWER_FACTOR: u32 = 4;

/// The age of the oldest running operation at each of the latest checks.
#[derive(Default, Clone)]
pub struct Delays(VecDeque<Duration>);

impl Delays {
    /// A long operation does not count while other syncs finish quickly, as they do beside the checkpoint of a bulk load.
    pub fn record(&mut self, symptoms: &Symptoms) {
        let by_syncs = symptoms
            .synced
            .map_or(Duration::MAX, |(age, took)| age.max(took));
        self.push(symptoms.stalled.min(by_syncs));
    }

    fn push(&mut self, delay: Duration) {
        if self.0.len() == SAMPLES {
            self.0.pop_front();
        }
        self.0.push_back(delay);
    }

    /// Whether an operation is overdue most of the time.
    pub fn is_mostly_waiting(&self) -> bool {
        self.percentile(50) >= Some(DELAY_MIN)
    }

    /// The delay that others compare with. It is near the maximum, so that a slow disk does not look fast while it has
    /// nothing to do but its probes.
    pub fn peak(&self) -> Option<Duration> {
        self.percentile(95)
    }

    /// Whether most peers are far faster, given the [peak](Delays::peak) of each that has reported one.
    pub fn is_slower_than(&self, peaks: &[Option<Duration>]) -> bool {
        let limit = self.percentile(50).unwrap_or_default() / SLOWER_FACTOR;
        let faster = peaks.iter().flatten().filter(|peak| **peak < limit);
        self.is_mostly_waiting() && 2 * faster.count() > peaks.len()
    }

    fn percentile(&self, percent: usize) -> Option<Duration> {
        let mut sorted = Vec::from(self.0.clone());
        sorted.sort_unstable();
        (sorted.len() == SAMPLES).then(|| sorted[SAMPLES * percent / 100])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delays(operation_ms: u64, pause_ms: u64) -> Delays {
        let mut delays = Delays::default();
        for check in 0..100 {
            let age = check * 251 % (operation_ms + pause_ms);
            delays.push(Duration::from_millis(if age < operation_ms {
                age
            } else {
                0
            }));
        }
        delays
    }

    #[test]
    fn long_operations_count_only_if_syncs_wait_too() {
        for (age_ms, took_ms, is_waiting) in [(20, 30, false), (2000, 1, true), (20, 2000, true)] {
            let symptoms = Symptoms {
                stalled: Duration::from_secs(2),
                synced: Some((
                    Duration::from_millis(age_ms),
                    Duration::from_millis(took_ms),
                )),
                ..Symptoms::default()
            };
            let mut delays = Delays::default();
            (0..SAMPLES).for_each(|_| delays.record(&symptoms));
            assert_eq!(delays.is_mostly_waiting(), is_waiting);
        }
    }

    #[test]
    fn a_busy_disk_is_not_slower_than_idle_ones_of_its_kind() {
        for operation_ms in (10..5000).step_by(10) {
            let idle = delays(operation_ms, 2000).peak();
            assert!(
                !delays(operation_ms, 0).is_slower_than(&[idle, idle]),
                "{operation_ms}"
            );
        }
    }

    #[test]
    fn a_disk_is_slow_if_it_mostly_waits_and_most_others_do_not() {
        let (slow, fast) = (delays(4000, 50), delays(20, 0).peak());
        assert!(slow.is_slower_than(&[fast, fast]));
        assert!(!slow.is_slower_than(&[fast, slow.peak()]));
        assert!(!slow.is_slower_than(&[fast, None]));
        assert!(!slow.is_slower_than(&[]));
        assert!(!delays(4000, 16_000).is_slower_than(&[fast, fast]));
    }
}
