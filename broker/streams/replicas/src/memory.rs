//! JetStream's use of the server's memory, and what the other servers of the cluster report about theirs.

pub(crate) mod readers;
pub(crate) mod unsaved;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use budget::{Holding, Pool, Pressure, Purpose, Reason, Share};
use consensus::NodeId;
use jetstream::ApiError;
pub use messages::ReadCache;
use parking_lot::{Mutex, RwLock};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, SemaphorePermit};
use tokio::time::Instant;

use crate::peer::PressureReport;

/// The limit on concurrent segment reads that wait for the disk. Each takes a buffer and a thread.
const DISK_READS_MAX: usize = 128;
/// The limit on streams that write a short backlog concurrently. Each takes a thread.
const DISK_WRITES_MAX: usize = 32;
/// A read that is larger than this takes several slots.
const DISK_READ_BYTES: usize = 256 << 10;
/// Concurrent checkpoints use at most the pool size divided by this, unless a single one needs more.
const POOL_PER_CHECKPOINTS: u64 = 16;
/// The memory for checkpoints is divided into this many semaphore permits.
const CHECKPOINT_UNITS: u32 = 1024;
/// The memory of one transfer to or from the archive, which holds a segment in two encodings.
const TRANSFER_BYTES: u64 = 16 << 20;
/// Uploads and downloads each use at most the free memory divided by these, unless a single transfer needs more.
const FREE_PER_UPLOADS: u64 = 8;
const FREE_PER_DOWNLOADS: u64 = 3;
/// A transfer is charged at most the pool size divided by this. So in a tiny pool, two transfers fit in the reserve and
/// leave memory for state.
const POOL_PER_TRANSFER_CHARGE: u64 = 11;
const TRANSFERS_MAX: u64 = 16;
/// The memory for each direction is divided into this many semaphore permits.
const TRANSFER_UNITS: u64 = 1024;
/// The pseudo-account to which transfers are charged, so that slow object storage does not make a tenant's publishers wait.
const ARCHIVE_ACCOUNT: &str = "(archive)";
/// A peer's report holds for this long, unless another replaces it.
pub const REPORT_LIFETIME: Duration = Duration::from_secs(5);

/// The accounts of one server that are short of memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Shortages {
    pub state: PressureReport,
    pub consumers: PressureReport,
}

impl Shortages {
    pub fn is_empty(&self) -> bool {
        self.state.is_empty() && self.consumers.is_empty()
    }
}

fn is_short(share: &Share) -> bool {
    share.headroom() == 0 || share.consumer_headroom() == 0
}

pub struct Memory {
    pub pool: Arc<Pool>,
    /// Caches decoded frames of encrypted and compressed streams, and regions of plain streams on a slow disk.
    pub read_cache: Arc<ReadCache>,
    cache_charge: Holding,
    /// Counts the part of each account's state that consumers use for lanes.
    pub(crate) lanes: Arc<Pool>,
    /// Counts the memory that entries can add which replicas have stored to catch up, but not applied yet.
    pub(crate) unapplied: Arc<Share>,
    pub unsaved: Arc<unsaved::Unsaved>,
    is_loading: AtomicBool,
    pub(crate) readers: readers::Lines,
    disk_reads: Arc<Semaphore>,
    disk_writes: Arc<Semaphore>,
    checkpoints: Semaphore,
    /// Held by the thread that installs a large snapshot.
    pub(crate) large_installs: Mutex<()>,
    /// Separate from the permits for downloads, because an upload may have to wait for a download.
    uploads: Arc<Semaphore>,
    downloads: Arc<Semaphore>,
    /// The accounts that were short of memory on this server at the last check.
    watched: Mutex<BTreeMap<String, Arc<Share>>>,
    pub has_watched: Notify,
    /// The latest report of each peer, if it is not empty, and when it arrived.
    reports: RwLock<BTreeMap<NodeId, (Instant, Shortages)>>,
}

impl Memory {
    /// The read cache is charged to `cache_account`.
    pub fn new(pool: Arc<Pool>, cache_account: &str, read_cache: ReadCache) -> Memory {
        let slots = || Arc::new(Semaphore::new(TRANSFER_UNITS as usize));
        Memory {
            uploads: slots(),
            downloads: slots(),
            unsaved: unsaved::Unsaved::new(&pool.share(cache_account)),
            cache_charge: pool.share(cache_account).holding(Purpose::Caches),
            pool,
            read_cache: Arc::new(read_cache),
            lanes: Pool::unlimited(),
            unapplied: Pool::unlimited().share(""),
            is_loading: AtomicBool::new(false),
            readers: readers::Lines::default(),
            disk_reads: Arc::new(Semaphore::new(DISK_READS_MAX)),
            disk_writes: Arc::new(Semaphore::new(DISK_WRITES_MAX)),
            checkpoints: Semaphore::new(CHECKPOINT_UNITS as usize),
            large_installs: Mutex::default(),
            watched: Mutex::default(),
            has_watched: Notify::new(),
            reports: RwLock::default(),
        }
    }

    pub fn server_share(&self) -> &Arc<Share> {
        self.cache_charge.share()
    }

    /// Runs the start of a server. A replica is charged only once it has loaded, so none may catch up meanwhile.
    pub async fn while_loading<T>(&self, load: impl Future<Output = T>) -> T {
        self.is_loading.store(true, Ordering::SeqCst);
        let loaded = load.await;
        self.is_loading.store(false, Ordering::SeqCst);
        loaded
    }

    pub(crate) fn is_loading(&self) -> bool {
        self.is_loading.load(Ordering::SeqCst)
    }

    /// Charges the read cache, and shrinks it if its memory is needed elsewhere.
    pub fn fit_read_cache(&self) {
        let ceiling = usize::try_from(self.cache_charge.ceiling()).unwrap_or(usize::MAX);
        self.cache_charge
            .set(self.read_cache.fit_into(ceiling) as u64);
    }

    /// Includes the account in this server's reports whenever it is short of memory.
    pub(crate) fn watch(&self, share: &Arc<Share>) {
        if is_short(share) {
            let account = share.account().to_owned();
            self.watched.lock().insert(account, share.clone());
            self.has_watched.notify_one();
        }
    }

    /// This server's report of memory pressure, for its peers.
    pub fn own_report(&self) -> Shortages {
        let mut watched = self.watched.lock();
        watched.retain(|_, share| is_short(share));
        let report = |pressure_of: fn(&Share) -> Pressure| {
            let all = watched
                .iter()
                .map(|(name, it)| (name.clone(), pressure_of(it)));
            all.filter(|(_, it)| *it > Pressure::None).collect()
        };
        Shortages {
            state: report(Share::pressure),
            consumers: report(Share::consumer_pressure),
        }
    }

    pub fn set_report(&self, peer: NodeId, report: Shortages) {
        let mut reports = self.reports.write();
        match report.is_empty() {
            true => reports.remove(&peer),
            false => reports.insert(peer, (Instant::now(), report)),
        };
    }

    /// The highest pressure on an account's state, here and on the peers that `counts` selects, and the limit that causes
    /// it.
    pub fn pressure(&self, share: &Share, counts: impl Fn(NodeId) -> bool) -> (Pressure, Reason) {
        let here = share.pressure();
        match self.reported(share, counts, |it| &it.state) {
            elsewhere if elsewhere > here => (elsewhere, Reason::ReplicaMemory),
            _ => (here, share.state_limit()),
        }
    }

    /// Like [`Memory::pressure`], for the account's consumers.
    pub(crate) fn consumer_pressure(
        &self,
        share: &Share,
        counts: impl Fn(NodeId) -> bool,
    ) -> (Pressure, Reason) {
        let here = share.consumer_pressure();
        match self.reported(share, counts, |it| &it.consumers) {
            elsewhere if elsewhere > here => (elsewhere, Reason::ReplicaMemory),
            _ if here == Pressure::None => (here, Reason::Memory),
            _ => (here, share.consumer_limit()),
        }
    }

    fn reported(
        &self,
        share: &Share,
        counts: impl Fn(NodeId) -> bool,
        part: impl Fn(&Shortages) -> &PressureReport,
    ) -> Pressure {
        let reports = self.reports.read();
        let pressures = reports.iter().filter_map(|(peer, (at, report))| {
            let pressure = *part(report).get(share.account())?;
            (at.elapsed() < REPORT_LIFETIME && counts(*peer)).then_some(pressure)
        });
        pressures.max().unwrap_or_default()
    }

    /// Checks the memory for a restored or moved stream, or for its next part. Its state was admitted before, but in
    /// another order and with what was in flight at the threshold. So it is refused only where existing state stops too.
    pub fn check_restore(
        &self,
        share: &Share,
        counts: impl Fn(NodeId) -> bool,
    ) -> Result<(), Reason> {
        match self.pressure(share, counts) {
            (pressure, limit) if pressure > Pressure::Exhausted => Err(limit),
            _ if share.has_overrun_pool() => Err(Reason::Memory),
            _ => Ok(()),
        }
    }

    /// Waits until a checkpoint that needs this much memory may be written or read. A small one never waits. The wait
    /// counts as the account's backpressure.
    pub async fn admit_checkpoint(
        &self,
        share: &Share,
        memory_bytes: u64,
    ) -> Option<SemaphorePermit<'_>> {
        let unit_bytes = self.pool.limit() / POOL_PER_CHECKPOINTS / u64::from(CHECKPOINT_UNITS);
        let units = (memory_bytes / unit_bytes.max(1)).min(CHECKPOINT_UNITS.into());
        if units == 0 {
            return None;
        }
        let since = Instant::now();
        let permit = self.checkpoints.acquire_many(units as u32).await;
        share.add_paused(since.elapsed());
        permit.ok()
    }

    /// Waits until an object may be written or verified. Its memory is charged until the result is dropped.
    pub(crate) async fn admit_upload(&self) -> (OwnedSemaphorePermit, Holding) {
        self.admit_transfer(&self.uploads, FREE_PER_UPLOADS, TRANSFER_BYTES)
            .await
    }

    /// Waits until a segment may be downloaded.
    pub(crate) async fn admit_download(&self) -> (OwnedSemaphorePermit, Holding) {
        self.admit_transfer(&self.downloads, FREE_PER_DOWNLOADS, TRANSFER_BYTES)
            .await
    }

    /// Waits until a part of an object may be downloaded and decoded.
    pub(crate) async fn admit_excerpt(&self, bytes: u64) -> (OwnedSemaphorePermit, Holding) {
        let bytes = (2 * bytes).min(TRANSFER_BYTES);
        self.admit_transfer(&self.downloads, FREE_PER_DOWNLOADS, bytes)
            .await
    }

    /// The wait for a slot counts as backpressure on [`ARCHIVE_ACCOUNT`].
    async fn admit_transfer(
        &self,
        slots: &Arc<Semaphore>,
        divisor: u64,
        bytes: u64,
    ) -> (OwnedSemaphorePermit, Holding) {
        let (share, since) = (self.pool.share(ARCHIVE_ACCOUNT), Instant::now());
        let others = self.pool.used().saturating_sub(share.used(Purpose::Queues));
        let budget_bytes = (self.pool.limit().saturating_sub(others) / divisor)
            .clamp(TRANSFER_BYTES, TRANSFERS_MAX * TRANSFER_BYTES);
        let units = (bytes * TRANSFER_UNITS).div_ceil(budget_bytes);
        let permit = match slots.clone().try_acquire_many_owned(units as u32) {
            Ok(permit) => permit,
            Err(_) => {
                let permit = slots.clone().acquire_many_owned(units as u32).await;
                share.add_paused(since.elapsed());
                permit.expect("the semaphore is never closed")
            }
        };
        let memory = share.holding(Purpose::Queues);
        let whole_bytes = TRANSFER_BYTES.min(self.pool.limit() / POOL_PER_TRANSFER_CHARGE);
        memory.set(whole_bytes * bytes / TRANSFER_BYTES);
        (permit, memory)
    }

    pub(crate) fn try_admit_disk_write(&self) -> Option<OwnedSemaphorePermit> {
        self.disk_writes.clone().try_acquire_owned().ok()
    }

    /// Waits until a disk read of this size may begin.
    pub(crate) async fn admit_disk_read(&self, size_bytes: usize) -> OwnedSemaphorePermit {
        let permit = self
            .disk_reads
            .clone()
            .acquire_many_owned(slots(size_bytes));
        permit.await.expect("the semaphore is never closed")
    }

    /// Admits a disk read if it may begin now.
    pub(crate) fn try_admit_disk_read(&self, size_bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.disk_reads
            .clone()
            .try_acquire_many_owned(slots(size_bytes))
            .ok()
    }
}

fn slots(size_bytes: usize) -> u32 {
    size_bytes
        .div_ceil(DISK_READ_BYTES)
        .clamp(1, DISK_READS_MAX) as u32
}

impl Default for Memory {
    fn default() -> Memory {
        Memory::new(Pool::unlimited(), "", ReadCache::default())
    }
}

/// The memory of an idle replica's buffers, as measured on streams that had been written to. In a cluster, the Raft
/// group uses most of it.
pub fn idle_stream_bytes(is_clustered: bool) -> u64 {
    match is_clustered {
        true => 128 << 10,
        false => 48 << 10,
    }
}

/// Records that a limit has refused `count` operations of an account, and returns the error for their senders.
#[cold]
pub fn refuse(share: &Share, reason: Reason, count: usize) -> ApiError {
    share.refuse(reason, count);
    error_for(reason)
}

/// The error that a client gets for a limit.
pub(crate) fn error_for(reason: Reason) -> ApiError {
    match reason {
        // nats-server has no such limits, so its error text does not identify the limit. Append the cause.
        Reason::Memory | Reason::ReplicaMemory | Reason::StateQuota => {
            let error = ApiError::MEMORY_RESOURCES_EXCEEDED;
            let description = format!("{}: {}", error.description, reason.cause()).into();
            ApiError {
                description,
                ..error
            }
        }
        Reason::AccountStorage => ApiError::ACCOUNT_RESOURCES_EXCEEDED,
        Reason::ServerStorage => ApiError::INSUFFICIENT_RESOURCES,
        Reason::DiskFull => ApiError::STORAGE_RESOURCES_EXCEEDED,
        Reason::MessageSize => {
            ApiError::stream_store_failed("message too large for this broker's volume or memory")
        }
        Reason::MessageIds => {
            ApiError::stream_store_failed("too many message ids in the duplicate window")
        }
        _ => ApiError::STREAM_TOO_MANY_REQUESTS,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_large_checkpoint_runs_alone_and_small_ones_together() {
        let memory = Memory::new(Pool::new(256 << 20), "", ReadCache::default());
        let share = memory.pool.share("A");
        let admit =
            |bytes| futures::FutureExt::now_or_never(memory.admit_checkpoint(&share, bytes));
        let small = [admit(4 << 20), admit(4 << 20)];
        assert!(small.iter().all(Option::is_some) && admit(1 << 30).is_none());
        drop(small);
        let large = admit(1 << 30);
        assert!(large.is_some() && admit(4 << 20).is_none() && admit(1000).is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_current_report_of_a_replicas_server_counts() {
        let memory = Memory::default();
        let [full, other] = ["full", "other"].map(|account| memory.pool.share(account));
        let report = Shortages {
            state: [("full".to_owned(), Pressure::Exhausted)].into(),
            consumers: [("other".to_owned(), Pressure::Critical)].into(),
        };
        memory.set_report(NodeId(2), report);
        let of_consumers = [&full, &other].map(|it| memory.consumer_pressure(it, |_| true).0);
        assert_eq!(of_consumers, [Pressure::None, Pressure::Critical]);
        let on = |share, node| memory.pressure(share, |peer| peer == NodeId(node));
        assert_eq!(on(&full, 2), (Pressure::Exhausted, Reason::ReplicaMemory));
        assert_eq!([on(&full, 3).0, on(&other, 2).0], [Pressure::None; 2]);
        tokio::time::advance(REPORT_LIFETIME).await;
        assert_eq!(on(&full, 2).0, Pressure::None);
    }

    #[tokio::test]
    async fn archive_transfers_fit_beside_any_amount_of_state() {
        use futures::FutureExt;
        use std::iter::from_fn;

        for (pool_mib, tenths) in [176, 752, 4000]
            .into_iter()
            .flat_map(|mib| (0..=10).map(move |it| (mib, it)))
        {
            let memory = Memory::new(Pool::new(pool_mib << 20), "", ReadCache::default());
            let state_bytes = memory.pool.state_capacity() / 10 * tenths;
            let _state = memory.pool.share("A").hold(Purpose::State, state_bytes);
            let downloads = Vec::from_iter(from_fn(|| memory.admit_download().now_or_never()));
            let uploads = Vec::from_iter(from_fn(|| memory.admit_upload().now_or_never()));
            assert!(!downloads.is_empty() && !uploads.is_empty());
            assert!(
                memory.pool.used() <= memory.pool.limit(),
                "{pool_mib} MiB, {tenths}"
            );
            assert!(memory.pool.free() < 1 << 30 || downloads.len() as u64 == TRANSFERS_MAX);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn archive_transfers_are_charged_and_wait_for_one_another() {
        use futures::FutureExt;

        let memory = Memory::new(Pool::new(176 << 20), "", ReadCache::default());
        let first = [(); 3].map(|()| memory.admit_download().now_or_never().unwrap());
        assert!(memory.admit_download().now_or_never().is_none());
        let _upload = memory.admit_upload().await;
        assert_eq!(memory.pool.used(), 4 * TRANSFER_BYTES);
        let (share, second) = (memory.pool.share(ARCHIVE_ACCOUNT), Duration::from_secs(1));
        let finish = async {
            tokio::time::advance(second).await;
            drop(first);
        };
        let _next = futures::join!(memory.admit_download(), finish);
        assert_eq!(share.paused(), second);
    }
}
