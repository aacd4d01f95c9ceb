//! Leadership of one replica by a Lease.
//!
//! The clocks of other machines are never compared with the own one: a Lease has run out when it
//! did not change for as long as it lasts, as seen from here. [`Candidate`] decides; [`Election`]
//! reads and writes the Lease. Two that write at the same time are told apart by the API server.

mod candidate;
#[cfg(test)]
mod tests;

use std::time::Duration;

use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ObjectMeta, PostParams};
use kube::{Api, Client};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use candidate::{Candidate, Step};

/// How long a Lease lasts without being renewed.
const LEASE: Duration = Duration::from_secs(15);
/// How long one lasts that was taken by force: replicas that lost it wait for so long to be stopped.
const FORCED_LEASE: Duration = Duration::from_secs(30);
/// A leader that could not renew for this long stops, well before another may begin.
pub const RENEW_DEADLINE: Duration = Duration::from_secs(10);
/// Between two looks at the Lease.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// How long one request to the API server may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// This replica's part in the election.
pub struct Election {
    leases: Api<Lease>,
    name: String,
    candidate: Candidate,
    started: Instant,
    /// When the Lease was asked for last of those times that it was granted: others may count from then.
    granted: Instant,
    renew_deadline: Duration,
}

impl Election {
    pub fn new(client: Client, namespace: &str, name: &str, identity: String) -> Election {
        Election::of(client, namespace, name, Candidate::new(identity, LEASE))
    }

    /// One that is won at once. Who led before stops within [`RENEW_DEADLINE`].
    pub fn forced(client: Client, namespace: &str, name: &str, identity: String) -> Election {
        let candidate = Candidate::forceful(identity, FORCED_LEASE);
        Election::of(client, namespace, name, candidate)
    }

    fn of(client: Client, namespace: &str, name: &str, candidate: Candidate) -> Election {
        Election {
            leases: Api::namespaced(client, namespace),
            name: name.to_owned(),
            candidate,
            started: Instant::now(),
            granted: Instant::now(),
            renew_deadline: RENEW_DEADLINE,
        }
    }

    /// Resolves when this replica leads.
    pub async fn win(&mut self) {
        loop {
            match self.attempt().await {
                Ok(true) => return,
                Ok(false) => {}
                Err(error) => {
                    tracing::warn!(%error, lease = self.name, "cannot acquire leader election Lease")
                }
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Resolves when this replica leads no longer: in time also if the API server does not answer.
    pub async fn lose(&mut self) {
        loop {
            let deadline = self.granted + self.renew_deadline;
            let renewing = async {
                sleep(RETRY_INTERVAL).await;
                self.attempt().await
            };
            match timeout_at(deadline, renewing).await {
                Ok(Ok(true)) => {}
                // Somebody else has it.
                Ok(Ok(false)) | Err(_) => return,
                Ok(Err(error)) => {
                    tracing::warn!(%error, lease = self.name, "cannot renew leader election Lease");
                }
            }
        }
    }

    /// Lets another replica begin at once.
    pub async fn release(self) {
        if let Err(error) = self.give_back().await {
            tracing::warn!(%error, lease = self.name, "cannot release leader election Lease; it will expire");
        }
    }

    /// One look at the Lease; whether this replica holds it afterwards.
    async fn attempt(&mut self) -> kube::Result<bool> {
        let started_at = Instant::now();
        match timeout(REQUEST_TIMEOUT, self.try_acquire()).await {
            Ok(Ok(true)) => {
                self.granted = started_at;
                Ok(true)
            }
            Ok(outcome) => outcome,
            Err(_) => Err(kube::Error::Service("request timed out".into())),
        }
    }

    async fn try_acquire(&mut self) -> kube::Result<bool> {
        let found = self.leases.get_opt(&self.name).await?;
        let spec = found.as_ref().and_then(|lease| lease.spec.as_ref());
        let step = self.candidate.step(spec, self.started.elapsed());
        let Step::Write(spec) = step.at(Timestamp::now()) else {
            return Ok(false);
        };
        match self.write(found, spec).await {
            Ok(()) => Ok(true),
            // Another replica was faster.
            Err(kube::Error::Api(status)) if status.is_conflict() || status.is_already_exists() => {
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    async fn write(&self, found: Option<Lease>, spec: LeaseSpec) -> kube::Result<()> {
        let params = PostParams::default();
        match found {
            // The resource version in it makes the API server refuse if it changed meanwhile.
            Some(mut lease) => {
                lease.spec = Some(spec);
                self.leases.replace(&self.name, &params, &lease).await?;
            }
            None => {
                let metadata = ObjectMeta {
                    name: Some(self.name.clone()),
                    ..ObjectMeta::default()
                };
                let spec = Some(spec);
                self.leases
                    .create(&params, &Lease { metadata, spec })
                    .await?;
            }
        }
        Ok(())
    }

    async fn give_back(&self) -> kube::Result<()> {
        let Some(mut lease) = self.leases.get_opt(&self.name).await? else {
            return Ok(());
        };
        let spec = lease.spec.get_or_insert_default();
        if !self.candidate.holds(spec) {
            return Ok(());
        }
        spec.holder_identity = Some(String::new());
        spec.renew_time = Some(MicroTime(Timestamp::now()));
        let params = PostParams::default();
        self.leases.replace(&self.name, &params, &lease).await?;
        Ok(())
    }
}
