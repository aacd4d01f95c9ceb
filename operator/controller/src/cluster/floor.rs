//! Keeps a rolling update from skipping a release. Pure.
//!
//! Brokers of this release serve nothing beside brokers below the floor, and once a quorum of them runs, they raise the feature
//! level for good. So the operator never starts that by itself. Hibernation stops all brokers, and lifts every restriction here.

use api::Reason;
use api::cluster::{Cluster, UPGRADING};
use k8s_openapi::api::core::v1::PodSpec;

use super::dereference::Found;
use super::fleet::{self, PodState};
use super::observe::Observed;
use super::route_tls::Rollout;
use crate::names;

#[cfg(test)]
mod tests;

/// The lowest feature level from which a rolling update may start. Release 0.4.0 is the first to support it.
pub const FLOOR: u32 = 5;

/// A broker's feature levels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Levels {
    pub active: u32,
    pub supported: u32,
}

impl Levels {
    /// Reads a broker's metrics. `None` until its JetStream has started.
    pub fn parse(metrics: &str) -> Option<Levels> {
        let value = |name: &str| {
            let mut samples = metrics.lines().filter_map(|line| line.split_once(' '));
            samples.find_map(|(found, value)| (found == name).then_some(value))
        };
        value("weir_jetstream_api_requests_total")?;
        // Brokers that support only level 1 have neither metric.
        let level = |name: &str| value(name).map_or(Some(1), |value| value.parse().ok());
        Some(Levels {
            active: level("weir_feature_level")?,
            supported: level("weir_feature_level_supported")?,
        })
    }
}

/// What the operator may do to a Cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    Proceed,
    /// Reconcile everything but the image. That lets the removal of a pin reach the brokers.
    KeepImage {
        image: String,
        message: String,
    },
    /// Change nothing, because the brokers might not accept this release's configuration.
    Refuse {
        message: String,
    },
}

/// Decides whether the brokers may get the configuration of this release, and `image`.
pub fn check(cluster: &Cluster, image: &str, found: &Found, observed: &Observed) -> Verdict {
    let reports: Vec<(&String, Levels)> = observed
        .servers
        .iter()
        .filter_map(|(broker, report)| Some((broker, report.levels?)))
        .collect();
    // A level never drops, so one broker's report is enough. A broker that has just joined reports a lower one.
    if cluster.spec.hibernated || reports.iter().any(|(_, levels)| levels.active >= FLOOR) {
        return Verdict::Proceed;
    }
    if let Some((broker, _)) = reports.iter().find(|(_, levels)| levels.supported < FLOOR) {
        return refuse(&format!("broker {broker} is older than 0.4.0"));
    }
    if reports.is_empty() {
        return without_reports(cluster, image, found);
    }
    let serving = reports.iter().find_map(|(broker, levels)| {
        let pod = found.pods.get(*broker)?;
        let running = image_of(pod.spec.as_ref()?)?;
        (fleet::state(pod) == PodState::Ready && running != image)
            .then_some((running, levels.active))
    });
    match serving {
        Some((running, level)) => Verdict::KeepImage {
            image: running.to_owned(),
            message: format!(
                "the update to {image} needs feature level {FLOOR}, and the brokers are at {level}; the level rises once \
                 all of them are online, run 0.4.0 and have no max_feature_level"
            ),
        },
        None => Verdict::Proceed,
    }
}

/// The verdict if no broker reports its level.
fn without_reports(cluster: &Cluster, image: &str, found: &Found) -> Verdict {
    // Old brokers that restart at the same time must not be upgraded by accident.
    if let Some(message) = earlier_refusal(cluster) {
        let message = message.to_owned();
        return Verdict::Refuse { message };
    }
    let mut pods = found.pods.values();
    if !pods.any(|pod| fleet::state(pod) == PodState::Ready) {
        // The brokers are down, and a new image may be what repairs them.
        return Verdict::Proceed;
    }
    let config = found.config.as_ref();
    if config.is_some_and(|config| Rollout::read(config).is_none()) {
        return refuse(
            "no broker reports its feature level, and their configuration has no route certificate",
        );
    }
    let sets = found.stateful_sets.values();
    let mut applied = sets.filter_map(|set| image_of(set.spec.as_ref()?.template.spec.as_ref()?));
    match applied.find(|applied| *applied != image) {
        Some(applied) => Verdict::KeepImage {
            image: applied.to_owned(),
            message: format!(
                "the update to {image} needs feature level {FLOOR}, and no broker reports its level; check that the \
                 operator can reach their port {}",
                names::MONITOR_PORT
            ),
        },
        None => Verdict::Proceed,
    }
}

fn refuse(cause: &str) -> Verdict {
    let message = format!(
        "{cause}, so this operator leaves the Cluster unchanged; upgrade the operator and the brokers release by release \
         up to 0.4.0, without max_feature_level; or stop all brokers with hibernated: true, which empties memory streams, \
         and once their pods are gone, unset hibernated and any old image"
    );
    Verdict::Refuse { message }
}

fn earlier_refusal(cluster: &Cluster) -> Option<&str> {
    let mut conditions = cluster.status.as_ref()?.conditions.iter();
    let upgrading = conditions.find(|condition| condition.type_ == UPGRADING)?;
    (upgrading.reason == Reason::BrokersTooOld).then_some(upgrading.message.as_str())
}

pub fn image_of(pod: &PodSpec) -> Option<&str> {
    let mut containers = pod.containers.iter();
    let broker = containers.find(|container| container.name == names::CONTAINER)?;
    broker.image.as_deref()
}
