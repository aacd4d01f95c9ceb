//! The consumers' part in a leader change: reporting, suspending and resuming waiting pulls.

use std::collections::BTreeSet;
use std::sync::Arc;

use consensus::Role;
use jetstream::StreamConfig;
use jetstream::consumer::{Delivery, End};
use tokio::sync::Notify;

use super::Consumers;
use crate::bus::Outgoing;
use crate::leader::LocalStream;
use crate::peer::{PullReport, WaitingPulls};

/// The maximum number of one consumer's pull requests that are reported to the other replicas in case of a crash. Any
/// further ones are reported as lost by the servers that forwarded them.
const REPORTED_PULLS_MAX: usize = 1000;
/// The maximum number of one consumer's pull requests that a transfer carries over. If there are more, they are ended
/// with a status.
const TRANSFERRED_PULLS_MAX: usize = 10_000;

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    #[default]
    Serving,
    Suspended,
    /// Deliveries are suspended, and the waiting pull requests have been sent to the successor.
    HandedOver,
}

#[derive(Default)]
pub(super) struct Reports {
    /// Consumers whose last report may be outdated.
    changed: BTreeSet<String>,
    /// Consumers whose last report was not empty.
    reported: BTreeSet<String>,
    reporter: Option<Arc<Notify>>,
}

impl Reports {
    /// Schedules a report if the run has outdated the last one. Pulls that only wait for their messages to be read
    /// start no reports: if this leader served them and then failed, the next would end them although they are complete.
    pub(super) fn after_run(&mut self, name: &str, delivery: &mut Delivery, awaits_read: bool) {
        let is_worth_reporting = !awaits_read && delivery.has_pulls_or_pin();
        if (is_worth_reporting || self.reported.contains(name)) && delivery.take_pulls_changed() {
            self.pulls_changed(name);
        }
    }

    fn pulls_changed(&mut self, name: &str) {
        if self.changed.is_empty()
            && let Some(reporter) = &self.reporter
        {
            reporter.notify_one();
        }
        if !self.changed.contains(name) {
            self.changed.insert(name.to_owned());
        }
    }

    pub(super) fn consumer_deleted(&mut self, name: &str) {
        self.changed.remove(name);
        if self.reported.contains(name) {
            self.pulls_changed(name);
        }
    }
}

/// The status for pulls that cannot be carried over. On nats-server, only a replicated consumer changes its leader.
pub(super) fn interruption(delivery: &Delivery, stream: &StreamConfig) -> End {
    match delivery.config().replicas(stream) {
        1 => End::Interrupted,
        _ => End::LeadershipChange,
    }
}

impl Consumers {
    /// On a new leader: continues the reported pulls, and notifies `reporter` of changes from now on.
    pub fn resume_pulls(&mut self, local: &LocalStream, reporter: Arc<Notify>) -> Vec<Outgoing> {
        self.reports.reporter = Some(reporter);
        let (replica, mut out) = (&local.replica, Vec::new());
        let (stream, now_ns) = (replica.config(), replica.now_ns());
        for waiting in local.remote_pulls.take() {
            let Some(id) = self.wake(&waiting.consumer) else {
                continue;
            };
            let report = waiting.report;
            // A leader of a term in between may have used tokens for deliveries that it never committed.
            let is_successor = matches!(*replica.role_changes().borrow(), Role::Leader { term } if term <= report.version.0 + 1);
            let mut actions = Vec::new();
            self.with_source(replica, id, |delivery, _| {
                if let Some(rates) = report.rates.filter(|_| is_successor) {
                    delivery.resume_rates(now_ns, rates);
                }
                let otherwise = interruption(delivery, &stream);
                delivery.resume_pulls(
                    now_ns,
                    report.pulls,
                    report.is_final,
                    otherwise,
                    &mut actions,
                );
            });
            self.perform(replica, id, actions, &mut out);
            self.reports.reported.insert(waiting.consumer);
        }
        out
    }

    /// Reports for the consumers whose pulls have changed since the last call.
    pub(crate) fn take_reports(&mut self, local: &LocalStream) -> Vec<WaitingPulls> {
        if self.has_ended || self.is_suspended() || self.reports.changed.is_empty() {
            return Vec::new();
        }
        self.report_changed(local, REPORTED_PULLS_MAX)
    }

    /// Builds the reports for all consumers, while deliveries are suspended. If a replicated consumer was asked to step
    /// down, its pull requests are ended instead, as its clients expect.
    pub(crate) fn final_reports(
        &mut self,
        local: &LocalStream,
        stepping_down: Option<&str>,
        out: &mut Vec<Outgoing>,
    ) -> Vec<WaitingPulls> {
        let stream = local.replica.config();
        for id in Vec::from_iter(self.all.ids()) {
            let Some((name, consumer)) = self.all.get_mut(id) else {
                continue;
            };
            let (delivery, mut actions) = (&mut consumer.delivery, Vec::new());
            let end = interruption(delivery, &stream);
            let steps_down = end == End::LeadershipChange && stepping_down == Some(name.as_str());
            if steps_down || delivery.live_info().num_waiting > TRANSFERRED_PULLS_MAX as u64 {
                delivery.end(end, &mut actions);
            }
            self.reports.changed.insert(name.clone());
            self.perform(&local.replica, id, actions, out);
        }
        self.report_changed(local, TRANSFERRED_PULLS_MAX)
    }

    fn report_changed(&mut self, local: &LocalStream, limit: usize) -> Vec<WaitingPulls> {
        let Role::Leader { term } = *local.replica.role_changes().borrow() else {
            return Vec::new();
        };
        let version = local
            .remote_pulls
            .next_version(term, local.replica.env.now_ns());
        let group = local.replica.id();
        let mut reports = Vec::new();
        for consumer in std::mem::take(&mut self.reports.changed) {
            let delivery = self.delivery(&consumer);
            let waiting = WaitingPulls {
                group,
                readers: [],
                report: PullReport {
                    version,
                    is_final: self.is_suspended(),
                    pulls: delivery
                        .map(|it| it.snapshot_pulls(limit))
                        .unwrap_or_default(),
                    rates: delivery
                        .filter(|_| self.is_suspended())
                        .and_then(Delivery::snapshot_rates),
                },
                consumer,
            };
            if !waiting.is_empty() {
                self.reports.reported.insert(waiting.consumer.clone());
            } else if !self.reports.reported.remove(&waiting.consumer) {
                continue;
            }
            reports.push(waiting);
        }
        reports
    }

    pub(crate) fn suspend(&mut self) {
        self.phase = Phase::Suspended;
    }

    pub(crate) fn set_handed_over(&mut self) {
        self.phase = Phase::HandedOver;
    }

    /// Serves again after a failed transfer, and withdraws the final reports.
    pub(crate) fn cancel_suspension(&mut self) {
        self.phase = Phase::Serving;
        for name in self.reports.reported.clone() {
            self.reports.pulls_changed(&name);
        }
    }

    pub(super) fn is_suspended(&self) -> bool {
        self.phase != Phase::Serving
    }

    pub(crate) fn is_handed_over(&self) -> bool {
        self.phase == Phase::HandedOver
    }
}
