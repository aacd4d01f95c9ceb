//! The single-server driver: a command is committed when it is durable here.

use std::collections::VecDeque;
use std::ops::Range;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use bytes::{BufMut, Bytes, BytesMut};
use futures::future::OptionFuture;
use parking_lot::Mutex;
use storage::wal::{self, Log};
use task_cpu::when_woken;
use tokio::sync::{Notify, oneshot};

use crate::checkpoint::{Captured, Checkpointer};
use crate::codec::{Malformed, expect_end, put_varint, take_u8, take_varint};
use crate::in_flight::{InFlight, Permit};
use crate::kind::{CHECKSUMMED_SEAL, Kind, LOCAL_SEAL, REPLICATED_SEAL};
use crate::log_reads::{LogReads, Piece};
use crate::stop::Stop;
use crate::{
    ChangeError, GroupId, Machine, MachineError, OpenError, Options, PendingApply, Progress,
    ProposeError, Role, StorageError,
};

/// Most commands given to the machine in one call.
const APPLY_BATCH_MAX: usize = 256;

/// A single server is its own leader for ever.
const TERM: u64 = 1;

/// A request to the apply task for a captured checkpoint and its index.
type CaptureRequest = oneshot::Sender<(u64, Result<Captured, MachineError>)>;

/// Log and machine of one group.
pub(crate) struct Local {
    group: GroupId,
    options: Options,
    log: Log,
    queue: Mutex<Queue>,
    in_flight: Arc<InFlight>,
    durable: Arc<Durable>,
    applied: AtomicU64,
    machine: Weak<dyn Machine>,
    is_always_synced: bool,
    /// Held during calls into the machine. It has the rest of a command that its proposer could not finish applying.
    applying: tokio::sync::Mutex<Option<(u64, PendingApply)>>,
    checkpointer: Checkpointer,
    capture: Mutex<Option<CaptureRequest>>,
    stop: Stop,
    stopped: Stop,
}

/// Commands in the log that are not applied yet, in order.
struct Queue {
    next: u64,
    commands: VecDeque<(u64, Bytes, Permit)>,
}

/// How far the log is durable; written by the log's writer.
struct Durable {
    /// One past the last durable index.
    next: AtomicU64,
    failed: AtomicBool,
    /// A proposer is writing the log and checks `next` afterwards, so the apply task need not be woken.
    is_attended: AtomicBool,
    wake: Notify,
}

impl Local {
    /// Opens what is stored, applies again what is in the log after the machine's last checkpoint,
    /// and takes the lead.
    pub(crate) async fn open(
        options: &Options,
        reads: &LogReads,
        group: GroupId,
        machine: Arc<dyn Machine>,
        stop: Stop,
    ) -> Result<Arc<Self>, OpenError> {
        let log = options.wal.log(group);
        Kind::Local.claim(group, &log)?;
        let next = apply_all(reads, &log, &*machine).await? + 1;
        let limits = &options.limits;
        let local = Arc::new(Self {
            group,
            options: options.clone(),
            log,
            queue: Mutex::new(Queue {
                next,
                commands: VecDeque::new(),
            }),
            in_flight: InFlight::new(limits.in_flight_count_max, limits.in_flight_bytes_max),
            durable: Arc::new(Durable {
                next: AtomicU64::new(next),
                failed: AtomicBool::new(false),
                is_attended: AtomicBool::new(false),
                wake: Notify::new(),
            }),
            applied: AtomicU64::new(next - 1),
            machine: Arc::downgrade(&machine),
            is_always_synced: machine.is_always_synced(),
            applying: tokio::sync::Mutex::default(),
            checkpointer: Checkpointer::new(&machine, options.blocking, stop.clone()),
            capture: Mutex::default(),
            stop,
            stopped: Stop::new(group),
        });
        machine.role(Role::Leader { term: TERM });
        task_cpu::spawn("applier", local.clone().run(machine));
        Ok(local)
    }

    pub(crate) fn stop(&self) -> &Stop {
        &self.stop
    }

    /// Proposes a command. If the caller is idle until it is applied (`rests`), its thread may write and apply it.
    pub(crate) fn propose(&self, command: Bytes, rests: bool) -> Result<(), ProposeError> {
        let size = command.len();
        let limit = self.options.limits.command_bytes_max;
        if size > limit {
            return Err(ProposeError::TooLarge { size, limit });
        }
        let permit = self.in_flight.enter(size).ok_or(ProposeError::Busy)?;
        let is_only = self.append(command, permit)?;
        if !(rests && is_only) {
            self.log.write(false);
            return Ok(());
        }
        self.durable.is_attended.store(true, Ordering::SeqCst);
        self.log.write(true);
        self.durable.is_attended.store(false, Ordering::SeqCst);
        let durable = self.durable.next.load(Ordering::SeqCst);
        if self.applied_index() + 1 < durable && self.apply_here(durable - 1).is_none() {
            self.durable.wake.notify_one();
        }
        Ok(())
    }

    /// Applies the last durable command if it is the next one. `None` if that leaves work for the apply task.
    fn apply_here(&self, index: u64) -> Option<()> {
        let (mut unfinished, machine) = (self.applying.try_lock().ok()?, self.machine.upgrade()?);
        if self.applied_index() + 1 != index || self.stop.is_raised() {
            return None;
        }
        let (_, command, _permit) =
            (self.queue.lock().commands).pop_front_if(|it| it.0 == index)?;
        let apply = || machine.apply_batch(&mut vec![(index, command)]);
        *unfinished = self.stop.guard(apply).ok()?.map(|rest| (index, rest));
        unfinished.is_none().then(|| self.set_applied(index))
    }

    /// No other replica will ask for the applied commands, so the log need not cache them.
    fn set_applied(&self, index: u64) {
        self.applied.store(index, Ordering::Release);
        self.log.evict_to(index);
    }

    /// Queues a command for the log. Returns whether it is the only unapplied command.
    fn append(&self, command: Bytes, permit: Permit) -> Result<bool, ProposeError> {
        let durable = self.durable.clone();
        // Holding the lock keeps the queue in log order.
        let mut queue = self.queue.lock();
        if self.stop.is_raised() {
            return Err(ProposeError::Closed);
        }
        let index = queue.next;
        let done = move |result: Result<(), wal::Error>| durable.report(index, result);
        self.log
            .append_lazy(index, vec![command.clone()], self.is_always_synced, done)
            .map_err(propose_error)?;
        queue.next += 1;
        queue.commands.push_back((index, command, permit));
        Ok(queue.commands.len() == 1)
    }

    async fn run(self: Arc<Self>, machine: Arc<dyn Machine>) {
        let _end = End(&self);
        self.stop.contain_task(self.serve(&machine)).await.ok();
        let mut unfinished = self.applying.lock().await;
        *unfinished = None;
        let step_down = || machine.role(Role::Follower { leader: None });
        self.stop.contain(step_down).ok();
    }

    /// Applies commands and captures checkpoints until the group stops.
    async fn serve(&self, machine: &Arc<dyn Machine>) {
        let mut batch = Vec::new();
        let mut stopped = pin!(when_woken(self.stop.stopped()));
        loop {
            tokio::select! {
                biased;
                () = self.durable.wake.notified() => {}
                () = &mut stopped => break,
            }
            let mut unfinished = self.applying.lock().await;
            if let Some((index, rest)) = unfinished.take() {
                match self.stop.finish_apply(rest).await {
                    Ok(()) => self.set_applied(index),
                    Err(_) => return,
                }
            }
            let request = self.capture.lock().take();
            if let Some(response) = request {
                let applied = self.applied_index();
                let captured = self.checkpointer.capture(encode_seal(applied)).await;
                let _ = response.send((applied, captured));
            }
            loop {
                match self.apply_some(&**machine, &mut batch).await {
                    Some(true) => task_cpu::yield_now().await,
                    Some(false) => break,
                    None => return,
                }
            }
            if self.durable.failed.load(Ordering::Acquire) {
                self.stop.fail("Raft log failed");
                break;
            }
        }
    }

    /// Applies durable commands, up to one batch. `true` if there may be more; `None` if the group has stopped, so that the
    /// batch is incomplete and nothing may follow it.
    async fn apply_some(
        &self,
        machine: &dyn Machine,
        batch: &mut Vec<(u64, Bytes)>,
    ) -> Option<bool> {
        let durable = self.durable.next.load(Ordering::Acquire);
        let mut permits = Vec::new();
        {
            let mut queue = self.queue.lock();
            while batch.len() < APPLY_BATCH_MAX
                && let Some((index, command, permit)) =
                    queue.commands.pop_front_if(|it| it.0 < durable)
            {
                batch.push((index, command));
                permits.push(permit);
            }
        }
        let Some((last, _)) = batch.last() else {
            return Some(false);
        };
        let last = *last;
        let applied = self.applied_index();
        if last != applied + batch.len() as u64 {
            self.stop.fail(&format!(
                "Raft invariant violated: applied entries must be contiguous ({} entries up to {last} after {applied})",
                batch.len()
            ));
        }
        let outcome = self.stop.apply(machine, batch).await;
        batch.clear();
        outcome.ok()?;
        self.set_applied(last);
        Some(permits.len() == APPLY_BATCH_MAX)
    }

    pub(crate) async fn checkpoint(&self) -> Result<(), ChangeError> {
        let failed = |error: MachineError| StorageError::machine(self.group, error);
        let _turn = self.checkpointer.prepare().await.map_err(failed)?;
        if self.applied_index() == 0 {
            return Ok(());
        }
        let (request, answer) = oneshot::channel();
        *self.capture.lock() = Some(request);
        self.durable.wake.notify_one();
        let (index, captured) = tokio::select! {
            biased;
            Ok(captured) = answer => captured,
            () = self.stopped.stopped() => return Err(ChangeError::Closed),
        };
        let written = self.checkpointer.write(captured.map_err(failed)?);
        // A purge after the group was removed would create its log again.
        let _files = written.await.map_err(failed)?;
        let purged = self.log.purge_to(index);
        Ok(purged.map_err(|error| StorageError::log(self.group, error))?)
    }

    pub(crate) fn role(&self) -> Role {
        if self.stop.is_raised() {
            Role::Follower { leader: None }
        } else {
            Role::Leader { term: TERM }
        }
    }

    pub(crate) fn node(&self) -> crate::NodeId {
        self.options.node
    }

    pub(crate) fn term(&self) -> u64 {
        TERM
    }

    pub(crate) fn applied_index(&self) -> u64 {
        self.applied.load(Ordering::Acquire)
    }

    pub(crate) fn commit_lag(&self) -> u64 {
        self.queue.lock().commands.len() as u64
    }

    pub(crate) fn progress(&self) -> Progress {
        let next = self.durable.next.load(Ordering::Acquire);
        Progress {
            committed: next.saturating_sub(1),
            applied: self.applied_index(),
            first_index: self.log.first_index(),
            last_index: self.log.next_index().saturating_sub(1),
            last_term: TERM,
            log_bytes: self.log.size_bytes(),
            proposed: self.in_flight.count(),
            ..Progress::default()
        }
    }

    /// Stops; what is in the log and not applied yet will be applied at the next start.
    pub(crate) async fn shutdown(&self) {
        {
            let _order = self.queue.lock();
            self.stop.raise();
        }
        self.stopped.stopped().await;
        drop(self.checkpointer.lock_files().await);
    }
}

/// Marks the group as stopped on drop, whatever the cause.
struct End<'a>(&'a Local);

impl Drop for End<'_> {
    fn drop(&mut self) {
        self.0.stop.raise();
        self.0.stopped.raise();
    }
}

impl Durable {
    fn report(&self, index: u64, result: Result<(), wal::Error>) {
        match result {
            Ok(()) => self.next.fetch_max(index + 1, Ordering::SeqCst),
            Err(_) => u64::from(self.failed.swap(true, Ordering::Release)),
        };
        if result.is_err() || !self.is_attended.load(Ordering::SeqCst) {
            self.wake.notify_one();
        }
    }
}

/// Applies what the log holds after the machine's last checkpoint. Returns the index of the last command, 0 if there never
/// was any.
pub(crate) async fn apply_all(
    reads: &LogReads,
    log: &Log,
    machine: &dyn Machine,
) -> Result<u64, StorageError> {
    let group = log.group();
    let sealed = match machine.seal() {
        Some(seal) => decode_seal(seal).map_err(|error| StorageError::machine(group, error))?,
        None => 0,
    };
    Ok(replay(reads, log, machine, sealed).await? - 1)
}

/// Applies the log after `sealed` again. Returns the next index.
async fn replay(
    reads: &LogReads,
    log: &Log,
    machine: &dyn Machine,
    sealed: u64,
) -> Result<u64, StorageError> {
    let group = log.group();
    let stored: Range<u64> = log.first_index()..log.next_index();
    if stored.end <= sealed + 1 {
        // Nothing is newer than the checkpoint, which may have outlived the log.
        if stored.end != 0 {
            log.purge_to(sealed)
                .map_err(|error| StorageError::log(group, error))?;
        }
        return Ok(sealed + 1);
    }
    if stored.start > sealed + 1 {
        let reason = format!(
            "log starts at index {}, but the last checkpoint is at index {sealed}",
            stored.start
        );
        return Err(StorageError::Inconsistent { group, reason });
    }
    let mut next = sealed + 1;
    while next < stored.end {
        let piece = reads.next(log, next..stored.end).await;
        let Piece { records, memory } = piece.map_err(|error| StorageError::log(group, error))?;
        let count = records.len() as u64;
        let mut batch: Vec<(u64, Bytes)> = (next..).zip(records).collect();
        OptionFuture::from(machine.apply_batch(&mut batch)).await;
        drop((batch, memory));
        next += count;
        task_cpu::yield_now().await;
    }
    Ok(next)
}

pub(crate) fn encode_seal(applied: u64) -> Bytes {
    let mut to = BytesMut::new();
    to.put_u8(LOCAL_SEAL);
    put_varint(&mut to, applied);
    to.freeze()
}

/// Decodes a seal. A machine from a replicated group restarts its indexes, so its log must start from the beginning.
fn decode_seal(mut from: Bytes) -> Result<u64, Malformed> {
    if matches!(from.first(), Some(&(REPLICATED_SEAL | CHECKSUMMED_SEAL))) {
        return Ok(0);
    }
    if take_u8(&mut from)? != LOCAL_SEAL {
        return Err(Malformed("checkpoint metadata of an unreplicated group"));
    }
    let applied = take_varint(&mut from)?;
    expect_end(&from)?;
    if applied == u64::MAX {
        return Err(Malformed("checkpoint metadata of an unreplicated group"));
    }
    Ok(applied)
}

fn propose_error(error: wal::Error) -> ProposeError {
    match error {
        wal::Error::Full => ProposeError::Full,
        wal::Error::Busy { .. } => ProposeError::Busy,
        wal::Error::TooLarge { bytes, limit_bytes } => ProposeError::TooLarge {
            size: bytes as usize,
            limit: limit_bytes as usize,
        },
        error => {
            if !matches!(error, wal::Error::Closed) {
                tracing::error!(%error, "cannot append command to the WAL");
            }
            ProposeError::Closed
        }
    }
}
