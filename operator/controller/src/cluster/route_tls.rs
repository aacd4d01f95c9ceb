//! Mutual TLS between brokers, for routes and Raft peers. No I/O.
//!
//! The desired certificate comes from `listeners.cluster.tls` or from the managed CA (`authority`). Brokers reach it
//! in steps (`rollout`). The current step is stored in the configuration Secret, so a broker gets its configuration
//! and certificates atomically and without a restart, and the operator keeps nothing in memory.

mod rollout;

#[cfg(test)]
mod tests;

use api::Reason;
use api::cluster::{Cluster, ROTATE_CA_ANNOTATION, ROUTES_AUTHENTICATED};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

use super::authority::{Authority, Purpose};
use super::certificates::{Listener, TlsSecret};
use super::dereference::Found;
use super::observe::Observed;
use super::validate::ValidCluster;
use super::x509;
use crate::conditions::ConditionState;
use crate::names;

pub use rollout::{CA_FILE, CERTIFICATE_FILE, KEY_FILE, Rollout};

/// The decision of one reconciliation.
#[derive(Clone, Debug)]
pub struct RouteTls {
    /// The certificate that brokers should end up with.
    pub desired: TlsSecret,
    /// The managed CA, unless the Cluster brings its own certificate.
    pub authority: Option<Authority>,
    /// The brokers' current certificates.
    pub rollout: Rollout,
    /// Why `desired` is not rolled out.
    pub rejected: Option<String>,
    /// Brokers that have yet to load `rollout`.
    pub pending: Vec<String>,
    /// Every broker that responds requires a pinned certificate.
    pub is_enforced: bool,
}

/// Everything that the decision depends on.
pub struct Inputs<'a> {
    pub cluster: &'a Cluster,
    pub valid: &'a ValidCluster,
    pub found: &'a Found,
    pub observed: &'a Observed,
    pub now: Timestamp,
}

/// Decides the next step. Deterministic except for newly generated keys.
///
/// # Errors
/// A key or certificate could not be generated.
pub fn plan(inputs: &Inputs<'_>) -> Result<RouteTls, rcgen::Error> {
    let (desired, authority) = match inputs.valid.certificates.of(Listener::Cluster) {
        Some(supplied) => (supplied.clone(), None),
        None => {
            let stored = inputs.found.route_ca.as_ref();
            let authority =
                Authority::renew(stored, &purpose(inputs.valid), inputs.request(), inputs.now)?;
            (authority.leaf.clone(), Some(authority))
        }
    };
    let problem = inputs.verify(&desired).err();
    let rollout = inputs.next(&desired, problem.is_none());
    let is_presented = rollout.presents(&desired);
    let mut reports = inputs.observed.servers.values();
    Ok(RouteTls {
        rejected: problem.filter(|_| !is_presented),
        pending: inputs.pending(&rollout),
        is_enforced: !rollout.is_migrating()
            && reports.all(|one| one.route_tls.as_deref().is_some_and(rollout::is_pinned)),
        desired,
        authority,
        rollout,
    })
}

fn purpose(cluster: &ValidCluster) -> Purpose<'_> {
    Purpose {
        role: "route",
        cluster: &cluster.name,
        secret: names::route_ca_secret(&cluster.name),
        hosts: [names::server_host(&cluster.name, &cluster.namespace, "*")].into(),
        roots: None,
    }
}

impl Inputs<'_> {
    fn next(&self, desired: &TlsSecret, is_usable: bool) -> Rollout {
        let request = self.request();
        if self.brokers().next().is_none() {
            return Rollout::new(desired, request);
        }
        let Some(mut rollout) = self.found.config.as_ref().and_then(Rollout::read) else {
            return self.first(desired);
        };
        if !rollout.presents(desired) && self.verify(&rollout.presented()).is_err() {
            // Brokers cannot connect with their current certificate, so there is no compatibility to preserve.
            rollout.cut_over(desired, request);
        } else if self.pending(&rollout).is_empty() {
            rollout.advance(is_usable.then_some(desired), request);
        }
        rollout
    }

    /// The first step for running brokers whose configuration Secret has no stored rollout.
    fn first(&self, desired: &TlsSecret) -> Rollout {
        let request = self.request();
        let kept = self.found.kept_tls.get(&Listener::Cluster);
        let kept = kept.filter(|kept| kept.check(true).is_ok());
        match kept.or(self.valid.certificates.of(Listener::Cluster)) {
            // A supplied certificate's issuer may be shared, so it is never trusted without pins.
            Some(supplied) => Rollout::adopt(supplied, request),
            None => Rollout::unpinned(desired, request),
        }
    }

    /// Pods that may have read a configuration. An unscheduled one will start with the latest.
    fn brokers(&self) -> impl Iterator<Item = &String> {
        let pods = self.found.pods.iter();
        pods.filter_map(|(name, pod)| pod.spec.as_ref()?.node_name.as_ref().map(|_| name))
    }

    fn pending(&self, rollout: &Rollout) -> Vec<String> {
        let revision = Some(rollout.revision());
        let is_pending = |broker: &&String| {
            let reports = self.observed.servers.get(*broker);
            reports.is_none_or(|reports| reports.route_tls != revision)
        };
        self.brokers().filter(is_pending).cloned().collect()
    }

    fn verify(&self, tls: &TlsSecret) -> Result<(), String> {
        let (cluster, namespace) = (&self.valid.name, &self.valid.namespace);
        let brokers = self.brokers();
        let hosts = brokers.map(|broker| names::server_host(cluster, namespace, broker));
        x509::verify(tls, &hosts.collect::<Vec<_>>(), self.now)
    }

    fn request(&self) -> Option<&str> {
        let request = self.cluster.annotations().get(ROTATE_CA_ANNOTATION);
        request.map(String::as_str)
    }
}

impl RouteTls {
    /// Whether all brokers should reload at once, because they cannot open new connections to those that have not.
    pub fn is_cutover(&self) -> bool {
        self.rollout.is_cutover()
    }

    /// Whether no step is left.
    pub fn is_settled(&self) -> bool {
        self.is_enforced && self.rejected.is_none() && self.rollout.activity().is_none()
    }

    /// The `RoutesAuthenticated` condition.
    pub fn condition(&self) -> ConditionState {
        let secret = &self.desired.name;
        let pending = self.pending.join(", ");
        let waiting = |step: &str| format!("{step}; waiting for {pending}");
        let (reason, message) = match &self.rejected {
            Some(why) => (
                Reason::CertificateUnusable,
                format!(
                    "brokers would reject the route certificate in Secret {secret} ({why}); they keep their current settings until it is replaced"
                ),
            ),
            None if self.rollout.pins().is_none() => (
                Reason::EnablingTLS,
                waiting("requiring mutual TLS for new connections"),
            ),
            None if !self.is_enforced => (
                Reason::Enforcing,
                waiting("closing connections without a pinned certificate"),
            ),
            None => match self.rollout.activity() {
                Some(step) => (Reason::Rotating, waiting(step)),
                None => (
                    Reason::MutualTLS,
                    format!("routes and Raft peers require the certificate in Secret {secret}"),
                ),
            },
        };
        ConditionState::new(ROUTES_AUTHENTICATED, self.is_enforced, reason, message)
    }
}
