//! A follower's copy of the pull requests that wait at the stream's leader.

use std::collections::BTreeMap;

use consensus::NodeId;
use parking_lot::Mutex;

use crate::peer::WaitingPulls;

#[derive(Default)]
pub struct RemotePulls(Mutex<Known>);

#[derive(Default)]
struct Known {
    leader: Option<NodeId>,
    /// The serial number of the last reports that this replica sent.
    serial: u64,
    /// Reports with a lower version are ignored, because a new term or the final reports have superseded them.
    oldest_version: (u64, u64),
    by_consumer: BTreeMap<String, WaitingPulls>,
}

impl RemotePulls {
    /// The version of the next reports that this replica sends. It follows the clock, because a term can outlast a restart.
    pub(crate) fn next_version(&self, term: u64, now_ns: i64) -> (u64, u64) {
        let mut known = self.0.lock();
        known.serial = now_ns.unsigned_abs().max(known.serial + 1);
        (term, known.serial)
    }

    pub fn note(&self, leader: NodeId, waiting: WaitingPulls) {
        let mut known = self.0.lock();
        let report = &waiting.report;
        let last = known.by_consumer.get(&waiting.consumer);
        if report.version < last.map_or(known.oldest_version, |it| it.report.version) {
            return;
        }
        let oldest = if report.is_final {
            report.version
        } else {
            (report.version.0, 0)
        };
        if oldest > known.oldest_version {
            known.oldest_version = oldest;
            known
                .by_consumer
                .retain(|_, it| it.report.version >= oldest);
        }
        known.leader = Some(leader);
        match waiting.is_empty() {
            true => known.by_consumer.remove(&waiting.consumer),
            false => known.by_consumer.insert(waiting.consumer.clone(), waiting),
        };
    }

    /// Forgets the pulls that this leader has reported.
    pub fn clear(&self, leader: NodeId) {
        let mut known = self.0.lock();
        if known.leader == Some(leader) {
            known.by_consumer.clear();
        }
    }

    pub fn take(&self) -> Vec<WaitingPulls> {
        let taken = std::mem::take(&mut self.0.lock().by_consumer);
        taken.into_values().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::PullReport;

    fn waiting(consumer: &str, version: (u64, u64), is_final: bool) -> WaitingPulls {
        let pin = serde_json::json!({"id": "abcd", "since_ns": 0, "until_ns": 0});
        let pulls = serde_json::json!({"consumer_seq": 0, "waiting": [], "pin": pin});
        WaitingPulls {
            group: 1,
            consumer: consumer.to_owned(),
            readers: [],
            report: PullReport {
                version,
                is_final,
                pulls: serde_json::from_value(pulls).unwrap(),
                rates: None,
            },
        }
    }

    #[test]
    fn only_current_reports_are_kept_and_taken_once() {
        let mut served = waiting("a", (2, 6), false);
        served.report.pulls = Default::default();
        for (next, expected) in [
            (waiting("b", (2, 6), false), "ab"),
            (waiting("b", (2, 4), false), "ab"),
            (waiting("b", (1, 9), false), "a"),
            (waiting("b", (2, 6), true), "b"),
            (waiting("b", (3, 1), false), "b"),
            (served, ""),
        ] {
            let pulls = RemotePulls::default();
            pulls.note(NodeId(1), waiting("a", (2, 5), false));
            pulls.note(NodeId(1), next);
            pulls.clear(NodeId(2));
            let names: String = pulls.take().into_iter().map(|it| it.consumer).collect();
            assert_eq!(names, expected);
            assert_eq!(pulls.take(), []);
        }
    }
}
