//! Whether this server's disk works, and what its peers report about theirs.

mod delays;
mod reservations;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

pub use consensus::DiskFault;
use consensus::NodeId;
pub use delays::Delays;
use parking_lot::Mutex;
pub(crate) use reservations::{Reservation, Shortfall};
pub use reservations::{Reservations, usable_bytes};
use storage::fs::{DiskWatch, Space, Symptoms};
use storage::wal::Wal;
use tokio::time::Instant;

/// A disk is hung when one operation has taken this long.
pub const HUNG_AFTER: Duration = Duration::from_secs(5);
/// A disk request is abandoned once it has waited this long and the disk is hung. It may take longer on a disk that
/// makes progress.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// A disk that has not synced anything for this long is probed.
pub const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// A fault lasts this long after its last symptom, so that a disk which works now and then gets no leadership.
const RECOVERY_TIME: Duration = Duration::from_secs(3);
/// A disk is known to work if it has finished a sync within this time. This is shorter than [`HUNG_AFTER`], so servers
/// whose disks stall at the same moment do not take over each other's leaderships.
const PROOF_LIFETIME: Duration = Duration::from_secs(3);
/// A peer's report holds for this long, unless it is repeated.
const REPORT_LIFETIME: Duration = Duration::from_secs(3);

/// Why a disk does not work.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DiskProblem {
    pub fault: DiskFault,
    /// The last error of a failing disk.
    error: String,
}

impl DiskProblem {
    pub const SLOW: DiskProblem = DiskProblem {
        fault: DiskFault::Slow,
        error: String::new(),
    };
}

impl fmt::Display for DiskProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.fault {
            DiskFault::Hung => write!(f, "the disk is hung: an operation took over {HUNG_AFTER:?}"),
            DiskFault::Slow => write!(f, "the disk is far slower than those of the other servers"),
            DiskFault::Full => write!(f, "the disk is full"),
            DiskFault::Failing => write!(f, "the disk is failing: {}", self.error),
        }
    }
}

/// Derives a disk's problem from its symptoms over time.
#[derive(Default)]
pub struct Diagnosis {
    /// The disk's problem, with the time of its last symptom.
    problem: Option<(DiskProblem, Instant)>,
    /// Whether the previous check also found an overdue operation. A pause of the whole process trips only a single check.
    was_stalled: bool,
}

impl Diagnosis {
    pub fn update(
        &mut self,
        now: Instant,
        symptoms: &Symptoms,
        is_wal_full: bool,
    ) -> Option<DiskProblem> {
        let is_stalled = symptoms.stalled >= HUNG_AFTER;
        let is_hung = std::mem::replace(&mut self.was_stalled, is_stalled) && is_stalled;
        let error = symptoms
            .error
            .as_ref()
            .filter(|(age, _)| *age < PROBE_INTERVAL);

        let faults = [
            (is_hung, DiskFault::Hung),
            (error.is_some(), DiskFault::Failing),
            (is_full(symptoms, is_wal_full), DiskFault::Full),
        ];
        if let Some((_, fault)) = faults.into_iter().find(|(is_so, _)| *is_so) {
            let error = error.map(|(_, text)| text.clone()).unwrap_or_default();
            self.problem = Some((DiskProblem { fault, error }, now));
        }
        let is_quick = symptoms.synced.is_some_and(|(_, took)| took < HUNG_AFTER);
        self.problem
            .take_if(|(_, seen)| now - *seen >= RECOVERY_TIME && is_quick && is_working(symptoms));
        self.problem.as_ref().map(|(problem, _)| problem.clone())
    }
}

fn is_full(symptoms: &Symptoms, is_wal_full: bool) -> bool {
    is_wal_full || symptoms.full.is_some_and(|age| age < PROBE_INTERVAL)
}

/// Whether a disk has shown lately that it makes progress.
pub fn is_working(symptoms: &Symptoms) -> bool {
    symptoms.stalled < PROOF_LIFETIME
        && symptoms.synced.is_some_and(|(age, _)| age < PROOF_LIFETIME)
}

/// A disk request timed out. Its thread stays blocked until the disk responds.
#[derive(Debug, thiserror::Error)]
#[error("the disk is hung: a request got no response for {REQUEST_TIMEOUT:?}")]
pub struct RequestTimeout;

impl From<RequestTimeout> for messages::Error {
    fn from(timeout: RequestTimeout) -> Self {
        io::Error::new(io::ErrorKind::TimedOut, timeout).into()
    }
}

pub struct Disk {
    /// Sees every operation of the server's file system.
    pub watch: Arc<DiskWatch>,
    /// The disk space at the last probe, so that monitoring need not access the disk. `None` if the file system does not
    /// report it.
    pub space: Mutex<Option<Space>>,
    pub delays: Mutex<Delays>,
    pub reservations: Reservations,
    wal: Wal,
    problem: Mutex<Option<DiskProblem>>,
    /// The faults of peers, and when each was last reported.
    reports: Mutex<BTreeMap<NodeId, (DiskFault, Instant)>>,
}

impl Disk {
    pub fn new(watch: Arc<DiskWatch>, wal: Wal) -> Disk {
        Disk {
            watch,
            wal,
            space: Mutex::default(),
            delays: Mutex::default(),
            reservations: Reservations::default(),
            problem: Mutex::default(),
            reports: Mutex::default(),
        }
    }

    pub fn is_full(&self) -> bool {
        is_full(&self.watch.symptoms(), self.is_wal_full())
    }

    pub fn is_wal_full(&self) -> bool {
        self.wal.is_full()
    }

    pub fn problem(&self) -> Option<DiskProblem> {
        self.problem.lock().clone()
    }

    /// The error of a failing disk. Unlike [`Disk::problem`], it is known at once.
    pub fn error(&self) -> Option<String> {
        let (age, text) = self.watch.symptoms().error?;
        (age < PROBE_INTERVAL).then_some(text)
    }

    /// Returns once the disk is hung. The watch is read directly, so this also works while the engine stops.
    pub fn hung(&self) -> impl Future<Output = ()> + use<> {
        let watch = self.watch.clone();
        async move {
            while let Some(left) = HUNG_AFTER.checked_sub(watch.symptoms().stalled) {
                tokio::time::sleep(left + Duration::from_millis(1)).await;
            }
        }
    }

    /// Awaits disk work that runs on another thread. The [`REQUEST_TIMEOUT`] includes the time that the work is queued.
    pub(crate) async fn request<T>(
        &self,
        work: impl Future<Output = T>,
    ) -> Result<T, RequestTimeout> {
        let timeout = async {
            tokio::time::sleep(REQUEST_TIMEOUT).await;
            self.hung().await;
        };
        tokio::select! {
            biased;
            result = work => Ok(result),
            () = timeout => Err(RequestTimeout),
        }
    }

    /// Returns the former problem.
    pub fn set_problem(&self, problem: Option<DiskProblem>) -> Option<DiskProblem> {
        std::mem::replace(&mut self.problem.lock(), problem)
    }

    pub fn set_report(&self, peer: NodeId, fault: Option<DiskFault>) {
        let mut reports = self.reports.lock();
        reports.remove(&peer);
        reports.extend(fault.map(|fault| (peer, (fault, Instant::now()))));
    }

    pub fn fault_of(&self, peer: NodeId) -> Option<DiskFault> {
        self.reports.lock().get(&peer).map(|(fault, _)| *fault)
    }

    /// The peers that report a fault, and those whose report has expired since the last call.
    pub fn faulty_peers(&self) -> (Vec<NodeId>, Vec<NodeId>) {
        let mut reports = self.reports.lock();
        let expired = reports.extract_if(.., |_, (_, at)| at.elapsed() >= REPORT_LIFETIME);
        let expired = expired.map(|(peer, _)| peer).collect();
        (reports.keys().copied().collect(), expired)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TICK: Duration = Duration::from_millis(250);

    /// The faults that are found in a minute on a disk that syncs without a pause.
    fn faults_with(sync_time: Duration) -> Vec<Option<DiskFault>> {
        let (mut diagnosis, start) = (Diagnosis::default(), Instant::now());
        let mut faults = Vec::from_iter((0..240).map(|tick| {
            let elapsed = TICK * tick;
            let stalled =
                Duration::from_millis((elapsed.as_millis() % sync_time.as_millis()) as u64);
            let symptoms = Symptoms {
                stalled,
                synced: (elapsed >= sync_time).then_some((stalled, sync_time)),
                ..Symptoms::default()
            };
            let problem = diagnosis.update(start + elapsed, &symptoms, false);
            problem.map(|it| it.fault)
        }));
        faults.dedup();
        faults
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_times_out_only_on_a_hung_disk() {
        let start = Instant::now();
        let disk = Disk::new(
            DiskWatch::new(Arc::new(move || start.elapsed())),
            crate::testing::env().wal.clone(),
        );
        let operations = async |count, each| {
            for _ in 0..count {
                let _running = disk.watch.begin();
                tokio::time::sleep(each).await;
            }
        };
        assert!(
            disk.request(operations(1, REQUEST_TIMEOUT - TICK))
                .await
                .is_ok()
        );
        assert!(
            disk.request(operations(100, HUNG_AFTER - TICK))
                .await
                .is_ok()
        );
        let began = Instant::now();
        assert!(
            disk.request(operations(1, 2 * REQUEST_TIMEOUT))
                .await
                .is_err()
        );
        assert_eq!(began.elapsed(), REQUEST_TIMEOUT);
    }

    #[test]
    fn a_slow_disk_has_no_fault_and_a_slower_one_keeps_its_fault() {
        assert_eq!(faults_with(Duration::from_millis(4900)), [None]);
        assert_eq!(
            faults_with(Duration::from_secs(8)),
            [None, Some(DiskFault::Hung)]
        );
    }

    #[test]
    fn a_fault_ends_some_time_after_its_symptom_if_a_sync_has_succeeded() {
        let (mut diagnosis, start) = (Diagnosis::default(), Instant::now());
        let failed = Symptoms {
            error: Some((Duration::ZERO, "Input/output error".into())),
            ..Symptoms::default()
        };
        let problem = diagnosis.update(start, &failed, false).unwrap();
        assert_eq!(
            problem.to_string(),
            "the disk is failing: Input/output error"
        );
        let synced = Symptoms {
            synced: Some((TICK, TICK)),
            ..Symptoms::default()
        };
        assert!(diagnosis.update(start + TICK, &synced, false).is_some());
        let later = start + RECOVERY_TIME;
        assert!(
            diagnosis
                .update(later, &Symptoms::default(), false)
                .is_some()
        );
        assert!(diagnosis.update(later, &synced, false).is_none());
    }
}
