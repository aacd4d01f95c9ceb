//! Decides whether a replica may acquire or renew the Lease that it observes. Pure.

use std::time::Duration;

use k8s_openapi::api::coordination::v1::LeaseSpec;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;

/// A replica that competes for leadership.
pub struct Candidate {
    identity: String,
    lease: Duration,
    /// Whether it takes the Lease even from another holder.
    is_forceful: bool,
    /// Another replica's Lease as it was last observed, and when that version was first observed.
    seen: Option<(LeaseSpec, Duration)>,
}

/// The action to take on a Lease.
#[derive(Debug, PartialEq)]
pub enum Step {
    /// Another replica holds the Lease.
    Wait,
    /// Write this spec. The Lease is acquired or renewed if the write succeeds.
    Write(LeaseSpec),
}

impl Candidate {
    pub fn new(identity: String, lease: Duration) -> Candidate {
        Candidate {
            identity,
            lease,
            is_forceful: false,
            seen: None,
        }
    }

    /// A candidate that takes the Lease without waiting for it to expire.
    pub fn forceful(identity: String, lease: Duration) -> Candidate {
        Candidate {
            is_forceful: true,
            ..Candidate::new(identity, lease)
        }
    }

    pub fn holds(&self, spec: &LeaseSpec) -> bool {
        spec.holder_identity.as_deref() == Some(self.identity.as_str())
    }

    /// Decides the next action. `now` is the time since the candidate started.
    pub fn step(&mut self, found: Option<&LeaseSpec>, now: Duration) -> Step {
        let Some(found) = found else {
            return Step::Write(self.taken(None));
        };
        if self.holds(found) {
            self.seen = None;
            let mut renewed = found.clone();
            renewed.lease_duration_seconds = Some(self.lease_seconds());
            return Step::Write(renewed);
        }
        let is_free = found.holder_identity.as_deref().is_none_or(str::is_empty);
        if is_free || self.is_forceful || self.has_expired(found, now) {
            self.seen = None;
            return Step::Write(self.taken(Some(found)));
        }
        Step::Wait
    }

    /// Whether another replica's Lease has stayed unchanged for its whole duration.
    fn has_expired(&mut self, found: &LeaseSpec, now: Duration) -> bool {
        let lasts = found.lease_duration_seconds.and_then(|s| s.try_into().ok());
        let lasts = lasts.map_or(self.lease, Duration::from_secs);
        match &self.seen {
            Some((seen, since)) if seen == found => now.saturating_sub(*since) >= lasts,
            _ => {
                self.seen = Some((found.clone(), now));
                false
            }
        }
    }

    fn taken(&self, former: Option<&LeaseSpec>) -> LeaseSpec {
        let mut spec = former.cloned().unwrap_or_default();
        spec.holder_identity = Some(self.identity.clone());
        spec.lease_duration_seconds = Some(self.lease_seconds());
        spec.lease_transitions = Some(match former {
            None => 0,
            Some(former) => former.lease_transitions.unwrap_or(0).saturating_add(1),
        });
        spec.acquire_time = None;
        spec
    }

    fn lease_seconds(&self) -> i32 {
        i32::try_from(self.lease.as_secs()).unwrap_or(i32::MAX)
    }
}

impl Step {
    /// Adds the wall-clock times, which only users and other tools read.
    pub fn at(self, now: Timestamp) -> Step {
        let Step::Write(mut spec) = self else {
            return self;
        };
        spec.acquire_time.get_or_insert(MicroTime(now));
        spec.renew_time = Some(MicroTime(now));
        Step::Write(spec)
    }
}
