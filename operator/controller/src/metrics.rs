//! The operator's Prometheus metrics.

use std::collections::BTreeMap;
use std::time::Instant;

use parking_lot::Mutex;
use prometheus::{
    Encoder, Gauge, HistogramOpts, HistogramVec, IntCounterVec, IntGauge, IntGaugeVec, Opts,
    Registry, TextEncoder,
};

/// The histogram buckets, in seconds. A reconciliation makes a few requests to brokers and to the API server.
const DURATIONS: &[f64] = &[0.005, 0.025, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 15.0, 60.0];

/// All metrics. Each Bridge, Cluster and unreadable namespace has one series and each ScheduledBackup four. Stalled resources have one for each kind,
/// namespace and reason. The number of the others is fixed.
pub struct Metrics {
    registry: Registry,
    leader: IntGauge,
    reconciliations: IntCounterVec,
    durations: HistogramVec,
    longest: Gauge,
    /// The number of reconciliations in progress, by start time.
    running: Mutex<BTreeMap<Instant, usize>>,
    stalled: IntGaugeVec,
    unreconciled: IntGaugeVec,
    requests: IntCounterVec,
    watch_errors: IntCounterVec,
    bridges: IntGaugeVec,
    clusters: IntGaugeVec,
    /// The backup gauges, in the order of the fields of [`BackupTimes`].
    backups: [IntGaugeVec; 4],
}

/// The times of a ScheduledBackup, in seconds since 1970. `None` removes a series.
#[derive(Clone, Copy, Default)]
pub struct BackupTimes {
    pub good_s: Option<i64>,
    pub overdue_s: Option<i64>,
    pub verified_s: Option<i64>,
    pub verification_overdue_s: Option<i64>,
}

/// A reconciliation in progress.
pub struct Running<'a> {
    metrics: &'a Metrics,
    kind: &'a str,
    started: Instant,
}

impl Running<'_> {
    pub fn finish(self, result: &str) {
        let Running {
            metrics,
            kind,
            started,
        } = self;
        metrics
            .reconciliations
            .with_label_values(&[kind, result])
            .inc();
        metrics
            .durations
            .with_label_values(&[kind])
            .observe(started.elapsed().as_secs_f64());
        let mut running = metrics.running.lock();
        if let Some(count) = running.remove(&started).filter(|count| *count > 1) {
            running.insert(started, count - 1);
        }
    }
}

impl Metrics {
    /// Creates and registers the metrics.
    ///
    /// # Errors
    /// If two metrics have the same name, which a test rules out.
    pub fn new() -> prometheus::Result<Self> {
        let registry = Registry::new();
        let leader = IntGauge::new(
            "weir_operator_leader",
            "1 if this operator replica is the leader",
        )?;
        let reconciliations = IntCounterVec::new(
            Opts::new(
                "weir_operator_reconciliations_total",
                "Completed reconciliations, by kind and result",
            ),
            &["kind", "result"],
        )?;
        let durations = HistogramVec::new(
            HistogramOpts::new(
                "weir_operator_reconciliation_duration_seconds",
                "Duration of reconciliations in seconds, by kind",
            )
            .buckets(DURATIONS.to_vec()),
            &["kind"],
        )?;
        let longest = Gauge::new(
            "weir_operator_longest_running_reconciliation_seconds",
            "Age of the oldest reconciliation in progress, or 0",
        )?;
        registry.register(Box::new(longest.clone()))?;
        let stalled = IntGaugeVec::new(
            Opts::new(
                "weir_operator_stalled_resources",
                "Resources that wait for a manual action",
            ),
            &["kind", "resource_namespace", "reason"],
        )?;
        registry.register(Box::new(stalled.clone()))?;
        let requests = IntCounterVec::new(
            Opts::new(
                "weir_operator_kubernetes_requests_total",
                "Requests sent to the Kubernetes API server",
            ),
            &["method"],
        )?;
        registry.register(Box::new(requests.clone()))?;
        let watch_errors = IntCounterVec::new(
            Opts::new(
                "weir_operator_watch_errors_total",
                "Kubernetes API watches that failed and were retried, by kind",
            ),
            &["kind"],
        )?;
        let bridges = IntGaugeVec::new(
            Opts::new(
                "weir_operator_bridge_ready",
                "1 if the Bridge is Ready; absent while it is paused or its Cluster is hibernated",
            ),
            &["bridge"],
        )?;
        registry.register(Box::new(bridges.clone()))?;
        let unreconciled = namespace_gauge()?;
        registry.register(Box::new(unreconciled.clone()))?;
        let clusters = cluster_gauge()?;
        registry.register(Box::new(clusters.clone()))?;
        let backups = backup_gauges()?;
        for gauges in &backups {
            registry.register(Box::new(gauges.clone()))?;
        }
        registry.register(Box::new(leader.clone()))?;
        registry.register(Box::new(reconciliations.clone()))?;
        registry.register(Box::new(durations.clone()))?;
        registry.register(Box::new(watch_errors.clone()))?;
        Ok(Metrics {
            registry,
            leader,
            reconciliations,
            durations,
            longest,
            running: Mutex::default(),
            stalled,
            unreconciled,
            requests,
            watch_errors,
            bridges,
            clusters,
            backups,
        })
    }

    pub fn kubernetes_requests(&self) -> IntCounterVec {
        self.requests.clone()
    }

    pub fn set_leader(&self, leads: bool) {
        self.leader.set(i64::from(leads));
    }

    pub fn reconciling<'a>(&'a self, kind: &'a str) -> Running<'a> {
        let started = Instant::now();
        *self.running.lock().entry(started).or_default() += 1;
        Running {
            metrics: self,
            kind,
            started,
        }
    }

    /// A count of 0 removes the series.
    pub fn set_stalled(&self, labels: [&str; 3], count: i64) {
        match count {
            0 => drop(self.stalled.remove_label_values(&labels)),
            _ => self.stalled.with_label_values(&labels).set(count),
        }
    }

    /// Sets a Bridge's readiness. `None` removes the series, for a Bridge that is not expected to run.
    pub fn set_bridge(&self, id: &str, is_ready: Option<bool>) {
        match is_ready {
            Some(is_ready) => self.bridges.with_label_values(&[id]).set(is_ready.into()),
            // The removal fails only if there is no such series.
            None => drop(self.bridges.remove_label_values(&[id])),
        }
    }

    /// Sets a Cluster's availability. `None` removes the series.
    pub fn set_cluster(&self, namespace_and_name: [&str; 2], is_available: Option<bool>) {
        match is_available {
            Some(is_available) => self
                .clusters
                .with_label_values(&namespace_and_name)
                .set(is_available.into()),
            None => drop(self.clusters.remove_label_values(&namespace_and_name)),
        }
    }

    pub fn set_unreconciled(&self, namespace_and_cause: [&str; 2], applies: bool) {
        match applies {
            true => self
                .unreconciled
                .with_label_values(&namespace_and_cause)
                .set(1),
            false => drop(self.unreconciled.remove_label_values(&namespace_and_cause)),
        }
    }

    pub fn watch_failed(&self, kind: &str) {
        self.watch_errors.with_label_values(&[kind]).inc();
    }

    pub fn set_backup(&self, namespace_and_name: [&str; 2], times: BackupTimes) {
        let values = [
            times.good_s,
            times.overdue_s,
            times.verified_s,
            times.verification_overdue_s,
        ];
        for (gauges, value) in self.backups.iter().zip(values) {
            match value {
                Some(value) => gauges.with_label_values(&namespace_and_name).set(value),
                None => drop(gauges.remove_label_values(&namespace_and_name)),
            }
        }
    }

    /// Renders all metrics in Prometheus' text format.
    ///
    /// # Errors
    /// If encoding fails.
    pub fn render(&self) -> prometheus::Result<Vec<u8>> {
        let oldest = self.running.lock().keys().next().map(Instant::elapsed);
        self.longest.set(oldest.unwrap_or_default().as_secs_f64());
        let mut text = Vec::new();
        TextEncoder::new().encode(&self.registry.gather(), &mut text)?;
        Ok(text)
    }
}

fn namespace_gauge() -> prometheus::Result<IntGaugeVec> {
    let unreconciled = IntGaugeVec::new(
        Opts::new(
            "weir_operator_namespace_unreconciled",
            "1 for a watched namespace that is deleted or unreadable; absent otherwise",
        ),
        &["watched_namespace", "cause"],
    )?;
    Ok(unreconciled)
}

fn cluster_gauge() -> prometheus::Result<IntGaugeVec> {
    let available = IntGaugeVec::new(
        Opts::new(
            "weir_operator_cluster_available",
            "1 if the Cluster is Available; absent while it is hibernated or being deleted",
        ),
        &["cluster_namespace", "cluster"],
    )?;
    Ok(available)
}

fn backup_gauges() -> prometheus::Result<[IntGaugeVec; 4]> {
    let succeeded = IntGaugeVec::new(
        Opts::new(
            "weir_operator_backup_last_success_timestamp_seconds",
            "Start time of a ScheduledBackup's last good backup, or 0 if it has none",
        ),
        &["backup_namespace", "scheduled_backup"],
    )?;
    let overdue = IntGaugeVec::new(
        Opts::new(
            "weir_operator_backup_overdue_timestamp_seconds",
            "Time at which a ScheduledBackup's last good backup is too old; absent while it is suspended",
        ),
        &["backup_namespace", "scheduled_backup"],
    )?;
    let verified = IntGaugeVec::new(
        Opts::new(
            "weir_operator_backup_last_verified_timestamp_seconds",
            "Start time of a ScheduledBackup's last backup that was proved by restoring it, or 0 if it has none",
        ),
        &["backup_namespace", "scheduled_backup"],
    )?;
    let verification_overdue = IntGaugeVec::new(
        Opts::new(
            "weir_operator_backup_verification_overdue_timestamp_seconds",
            "Time at which a ScheduledBackup's last proved backup is too old; absent unless it proves backups",
        ),
        &["backup_namespace", "scheduled_backup"],
    )?;
    Ok([succeeded, overdue, verified, verification_overdue])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recorded_metrics_are_rendered() {
        let metrics = Metrics::new().expect("names differ");
        metrics.set_leader(true);
        metrics.reconciling("Cluster").finish("ok");
        metrics.set_stalled(["Stream", "shop", "Conflict"], 2);
        metrics.watch_failed("Cluster");
        let text = String::from_utf8(metrics.render().expect("it encodes")).expect("it is text");
        for line in [
            "weir_operator_leader 1",
            "weir_operator_reconciliations_total{kind=\"Cluster\",result=\"ok\"} 1",
            "weir_operator_reconciliation_duration_seconds_bucket{kind=\"Cluster\",le=\"+Inf\"} 1",
            "weir_operator_longest_running_reconciliation_seconds 0",
            "weir_operator_stalled_resources{kind=\"Stream\",reason=\"Conflict\",resource_namespace=\"shop\"} 2",
            "weir_operator_watch_errors_total{kind=\"Cluster\"} 1",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} in\n{text}");
        }
    }
}
