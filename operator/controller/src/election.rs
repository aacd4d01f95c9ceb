//! Leader election among the operator's replicas, through a Lease.
//!
//! Clocks of different machines are never compared: a Lease has expired when this replica has seen it unchanged for its whole
//! duration. [`Candidate`] decides; [`Election`] reads and writes the Lease. The API server rejects one of two concurrent writes.

mod candidate;
#[cfg(test)]
mod tests;

use std::time::Duration;

use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ObjectMeta, PostParams};
use kube::{Api, Client};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use candidate::{Candidate, Step};

/// How long a Lease lasts without being renewed.
const LEASE: Duration = Duration::from_secs(15);
/// The duration of a Lease that was taken by force. The replicas that lost it stay idle that long, until they are stopped.
const FORCED_LEASE: Duration = Duration::from_secs(30);
/// A leader that could not renew for this long stops, well before another replica may take over.
pub const RENEW_DEADLINE: Duration = Duration::from_secs(10);
/// The interval between attempts to acquire or renew the Lease.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// How long one request to the API server may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// This replica's part in the election.
pub struct Election {
    leases: Api<Lease>,
    name: String,
    candidate: Candidate,
    /// The Lease as this replica last wrote it.
    written: Option<Lease>,
    started: Instant,
    /// The start of the last successful attempt. Other replicas may count the Lease's duration from that time.
    granted: Instant,
    renew_deadline: Duration,
}

impl Election {
    pub fn new(client: Client, namespace: &str, name: &str, identity: String) -> Election {
        Election::of(client, namespace, name, Candidate::new(identity, LEASE))
    }

    /// An election that takes the Lease by force. The previous leader stops within [`RENEW_DEADLINE`].
    pub fn forced(client: Client, namespace: &str, name: &str, identity: String) -> Election {
        let candidate = Candidate::forceful(identity, FORCED_LEASE);
        Election::of(client, namespace, name, candidate)
    }

    fn of(client: Client, namespace: &str, name: &str, candidate: Candidate) -> Election {
        Election {
            leases: Api::namespaced(client, namespace),
            name: name.to_owned(),
            candidate,
            written: None,
            started: Instant::now(),
            granted: Instant::now(),
            renew_deadline: RENEW_DEADLINE,
        }
    }

    /// Resolves when this replica becomes the leader.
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

    /// Runs `work` while this replica leads. If leadership is lost, it drops the work and returns `None`.
    ///
    /// The Lease is renewed in its own task, because on a busy node one poll of all controllers can take seconds.
    pub async fn lead<T>(mut self, work: impl Future<Output = T>) -> Option<(Election, T)> {
        let (working, finished) = oneshot::channel::<()>();
        let mut renewal = tokio::spawn(async move {
            tokio::select! {
                () = self.lose() => None,
                _ = finished => Some(self),
            }
        });
        let output = tokio::select! {
            biased;
            _ = &mut renewal => return None,
            output = work => output,
        };
        drop(working);
        Some((renewal.await.ok()??, output))
    }

    /// Renews the Lease, and resolves when leadership is lost. It meets the renew deadline even if the API
    /// server does not respond.
    async fn lose(&mut self) {
        loop {
            let deadline = self.granted + self.renew_deadline;
            let renewing = async {
                sleep(RETRY_INTERVAL).await;
                self.attempt().await
            };
            match timeout_at(deadline, renewing).await {
                Ok(Ok(true)) => {}
                // Another replica holds the Lease, or the renew deadline has passed.
                Ok(Ok(false)) | Err(_) => return,
                Ok(Err(error)) => {
                    tracing::warn!(%error, lease = self.name, "cannot renew leader election Lease");
                }
            }
        }
    }

    /// Releases the Lease, so that another replica can take over at once.
    pub async fn release(self) {
        if let Err(error) = self.give_back().await {
            tracing::warn!(%error, lease = self.name, "cannot release leader election Lease; it will expire");
        }
    }

    /// Tries once to acquire or renew the Lease. Returns whether this replica holds it.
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
        // A renewal needs no read, unless the Lease has changed since the last one.
        if let Some(written) = self.written.take()
            && self.acquire(Some(written)).await?
        {
            return Ok(true);
        }
        let found = self.leases.get_opt(&self.name).await?;
        self.acquire(found).await
    }

    async fn acquire(&mut self, found: Option<Lease>) -> kube::Result<bool> {
        let spec = found.as_ref().and_then(|lease| lease.spec.as_ref());
        let step = self.candidate.step(spec, self.started.elapsed());
        let Step::Write(spec) = step.at(Timestamp::now()) else {
            return Ok(false);
        };
        match self.write(found, spec).await {
            Ok(lease) => {
                self.written = Some(lease);
                Ok(true)
            }
            // The Lease was written or deleted in the meantime.
            Err(kube::Error::Api(status))
                if status.is_conflict() || status.is_already_exists() || status.is_not_found() =>
            {
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    async fn write(&self, found: Option<Lease>, spec: LeaseSpec) -> kube::Result<Lease> {
        let params = PostParams::default();
        match found {
            // The Lease's resource version makes the API server reject the write after a concurrent change.
            Some(mut lease) => {
                lease.spec = Some(spec);
                self.leases.replace(&self.name, &params, &lease).await
            }
            None => {
                let metadata = ObjectMeta {
                    name: Some(self.name.clone()),
                    ..ObjectMeta::default()
                };
                let spec = Some(spec);
                self.leases.create(&params, &Lease { metadata, spec }).await
            }
        }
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
