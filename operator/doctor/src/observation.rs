//! What the checks are given.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use diagnostics::{Report, Usage};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The time between two reports of a broker. Rates are computed over it, and a shorter condition, such as an election,
/// is not reported.
pub const SAMPLE_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, Default)]
pub struct Observation {
    pub samples: Vec<Sample>,
    pub unreachable: Vec<Unreachable>,
    pub crash_loops: Vec<CrashLoop>,
    pub listing: Listing,
    pub resources: Vec<Resource>,
    /// Only a Cluster has them.
    pub safeguards: Option<Safeguards>,
    pub lacks_operator: bool,
    /// The watched namespaces that the operator does not reconcile, each with the cause.
    pub unreconciled: BTreeMap<String, String>,
    /// The last error in the log of each broker that has exited.
    pub last_errors: BTreeMap<String, String>,
    /// The resources whose last change the operator has not looked at, each with the seconds since that change.
    pub unobserved: Vec<(String, f64)>,
    /// JWTs are renewed automatically. A connected client keeps its old one until that expires, and then reconnects
    /// with the new one.
    pub renews_credentials: bool,
    pub unseen: Vec<String>,
    /// In seconds since 1970.
    pub now: f64,
}

/// The reports of one broker.
#[derive(Clone, Debug, Default)]
pub struct Sample {
    pub latest: Report,
    pub earlier: Option<Report>,
}

/// A broker that was asked directly and has not answered.
#[derive(Clone, Debug)]
pub struct Unreachable {
    /// Its name, or else its address.
    pub name: String,
    pub error: String,
}

/// A broker that has failed at least [`CrashLoop::FAILURES_MIN`] times, the last of them within the [`CrashLoop::WINDOW`].
#[derive(Clone, Debug)]
pub struct CrashLoop {
    pub broker: String,
    pub failures: usize,
    /// The cause of the last failure.
    pub cause: String,
}

impl CrashLoop {
    pub const FAILURES_MIN: usize = 3;
    pub const WINDOW: Duration = Duration::from_mins(10);
}

/// What the JetStream API shows of one account. It stands in for the reports that nats-server does not make.
#[derive(Clone, Debug, Default)]
pub struct Listing {
    pub streams: Vec<client::StreamInfo>,
    pub consumers: Vec<client::ConsumerInfo>,
    pub quotas: Vec<Usage>,
    /// Streams on which no leader reported.
    pub missing_streams: Vec<String>,
    /// The API says that it has no leader.
    pub is_unavailable: bool,
}

/// A Weir resource, without its spec.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Resource {
    pub kind: String,
    pub namespace: String,
    pub name: String,
    pub status: Value,
}

/// What the owner of a Cluster has set up around it.
#[derive(Clone, Debug)]
pub struct Safeguards {
    pub namespace: String,
    pub cluster: String,
    /// The specs of the ScheduledBackups in that namespace. `None` if they cannot be listed.
    pub schedules: Option<Vec<Value>>,
    pub alerts: Alerts,
}

/// What the PrometheusRules of all namespaces show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Alerts {
    /// One of them has an alert on Weir's metrics.
    Defined,
    Undefined,
    /// Kubernetes does not have the kind.
    KindAbsent,
    /// The request was refused or has failed.
    Unlisted,
}

impl Observation {
    /// Adds a report. The previous one of the same broker becomes the earlier sample, unless the broker has restarted.
    pub fn add(&mut self, report: Report) {
        match self
            .samples
            .iter_mut()
            .find(|it| it.latest.server == report.server)
        {
            Some(sample) => {
                let earlier = std::mem::replace(&mut sample.latest, report);
                sample.earlier = Some(earlier).filter(|it| it.uptime < sample.latest.uptime);
            }
            None => self.samples.push(Sample {
                latest: report,
                earlier: None,
            }),
        }
    }

    /// Adds to `unseen` the members that other brokers see as online, but that have sent no report.
    pub fn note_silent_members(&mut self) {
        let members = self
            .reports()
            .flat_map(|it| &it.cluster)
            .flat_map(|it| &it.members);
        let online =
            BTreeSet::from_iter(members.filter(|it| it.is_online).map(|it| it.name.as_str()));
        let silent = &online - &self.answering();
        let silent = silent
            .iter()
            .map(|name| format!("broker {name}, which runs but is too busy or too old to report"));
        self.unseen.extend(Vec::from_iter(silent));
    }

    pub(crate) fn reports(&self) -> impl Iterator<Item = &Report> {
        self.samples.iter().map(|sample| &sample.latest)
    }

    pub(crate) fn answering(&self) -> BTreeSet<&str> {
        self.reports()
            .map(|report| report.server.as_str())
            .collect()
    }

    pub(crate) fn account_names(&self) -> BTreeMap<&str, &str> {
        let names = self.reports().flat_map(|report| &report.account_names);
        names
            .map(|(key, name)| (key.as_str(), name.as_str()))
            .collect()
    }
}

impl Sample {
    /// Whether the earlier report also satisfies `shows`. True if there is no earlier report.
    pub(crate) fn confirms(&self, shows: impl Fn(&Report) -> bool) -> bool {
        self.earlier.as_ref().is_none_or(shows)
    }

    /// The growth of a counter per second. One that the earlier report lacks has no rate.
    pub(crate) fn rate(&self, counter: impl Fn(&Report) -> Option<f64>) -> Option<f64> {
        let earlier = self.earlier.as_ref()?;
        Some((counter(&self.latest)? - counter(earlier)?) / (self.latest.uptime - earlier.uptime))
    }

    /// Whether the broker is still expected to be joining and catching up.
    pub(crate) fn is_starting(&self) -> bool {
        const START_SECONDS_MAX: f64 = 30.0;
        self.latest.uptime < START_SECONDS_MAX
    }
}
