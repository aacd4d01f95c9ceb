//! Drives a machine from the committed log.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt};
use openraft::storage::{ApplyResponder, EntryResponder, RaftStateMachine, Snapshot};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};
use parking_lot::Mutex;
use storage::wal::Log;

use super::continuity::Continuity;
use super::invariants::{Invariants, Step};
use super::log_store::decode_at;
use super::missed::Missed;
use super::record::Seal;
use super::types::{Entry, LogId, SnapshotMeta, StoredMembership, Types};
use crate::blocking;
use crate::checkpoint::{Captured, Checkpointer};
use crate::checksum::{Checksum, Recent, STRIDE_MIN};
use crate::log_reads::{LogReads, Piece};
use crate::stop::Stop;
use crate::{
    Blocking, GroupId, Machine, MachineError, NodeId, Role, SnapshotReader, SnapshotWriter,
};

/// How often a received snapshot checks again for free disk space.
const ROOM_RETRY: Duration = Duration::from_millis(500);

/// The entries or bytes that are applied before other tasks get the thread.
const ENTRIES_PER_YIELD: usize = 256;
const BYTES_PER_YIELD: usize = 4 << 20;

/// A group's applied state, as seen from outside the apply task.
#[derive(Default)]
pub(crate) struct Applied {
    seal: Mutex<Seal>,
    pub(super) missed: Missed,
    pub(super) checksums: Mutex<Recent>,
    role: Mutex<Option<Role>>,
    /// The latest term and leader of which openraft may not know. Locked while the machine is told its role.
    superseded: Mutex<Option<(u64, NodeId)>>,
    /// Until openraft runs, it asks for snapshots only to see their position.
    running: AtomicBool,
}

impl Applied {
    /// Index of the last applied entry.
    pub(crate) fn index(&self) -> Option<u64> {
        self.position().map(|log_id| log_id.index)
    }

    pub(super) fn position(&self) -> Option<LogId> {
        self.seal.lock().applied
    }

    /// The role last told to the machine.
    pub(crate) fn role(&self) -> Role {
        self.role.lock().unwrap_or(Role::Follower { leader: None })
    }

    /// Reports the role to the machine, if it has changed.
    pub(crate) fn report(&self, machine: &dyn Machine, role: Role) {
        let superseded = self.superseded.lock();
        let role = match (role, *superseded) {
            (Role::Leader { term }, Some((later, leader))) if term < later => Role::Follower {
                leader: Some(leader),
            },
            _ => role,
        };
        let changed = self.role.lock().replace(role) != Some(role);
        if changed {
            machine.role(role);
        }
    }

    /// Tells the machine that another replica leads in this term, and that no leadership before it counts any more.
    pub(super) fn supersede(&self, machine: &dyn Machine, term: u64, leader: NodeId) {
        let mut superseded = self.superseded.lock();
        if *superseded < Some((term, leader)) {
            *superseded = Some((term, leader));
            drop(superseded);
            let leader = Some(leader);
            self.report(machine, Role::Follower { leader });
        }
    }

    /// Marks openraft as running. From now on it requests snapshots for their contents.
    pub(crate) fn run(&self) {
        self.running.store(true, Ordering::Release);
    }
}

/// The machine and its applied position. It is owned by openraft's state machine task.
pub(crate) struct State {
    group: GroupId,
    log: Log,
    reads: LogReads,
    machine: Arc<dyn Machine>,
    applied: Arc<Applied>,
    blocking: Blocking,
    /// The role according to openraft. It is reported to the machine once that has caught up.
    wanted: Role,
    continuity: Arc<Continuity>,
    checkpoint: Option<SnapshotMeta>,
    checkpointer: Checkpointer,
    stop: Stop,
    invariants: Invariants,
    commands: Vec<(u64, Bytes)>,
    /// Of the entries that have been taken, which the seal has only once they are applied.
    checksum: Option<u64>,
    /// Each with the index of its entry.
    responders: VecDeque<(u64, ApplyResponder<Types>)>,
    /// The last entry that has been taken but not applied.
    taken: Option<LogId>,
    /// The entries and bytes that have been applied since other tasks last had the thread.
    since_yield: (usize, usize),
}

/// The forms that snapshot data can take.
pub(crate) enum SnapshotData {
    /// On disk; only the position matters.
    Stored,
    /// An outgoing snapshot, or the error that prevented it, with the checksum at its position. Such an error does not
    /// stop the group.
    Out(Result<Box<dyn SnapshotReader>, MachineError>, Option<u64>),
    /// Received, with that checksum.
    In(Box<dyn SnapshotWriter>, Option<u64>),
}

impl State {
    /// Continues from the machine's last checkpoint.
    pub(crate) fn open(
        log: Log,
        reads: LogReads,
        machine: Arc<dyn Machine>,
        blocking: Blocking,
        invariants: Invariants,
    ) -> io::Result<Self> {
        let seal = match machine.seal() {
            Some(seal) => Some(Seal::decode(seal).map_err(io::Error::other)?)
                .filter(|seal| seal.applied.is_some()),
            None => None,
        };
        let applied = Applied::default();
        let checkpoint = seal.as_ref().map(meta);
        let seal = seal.unwrap_or_default();
        invariants.check(Step::Checkpointed(seal.applied))?;
        let checksum = seal.checksum;
        *applied.seal.lock() = seal;
        let state = Self {
            checksum,
            group: log.group(),
            log,
            reads,
            checkpointer: Checkpointer::new(&machine, blocking, invariants.stop().clone()),
            machine,
            applied: Arc::new(applied),
            blocking,
            wanted: Role::Follower { leader: None },
            continuity: Arc::default(),
            checkpoint,
            stop: invariants.stop().clone(),
            invariants,
            commands: Vec::new(),
            responders: VecDeque::new(),
            taken: None,
            since_yield: (0, 0),
        };
        state.record_checksum();
        Ok(state)
    }

    /// Keeps the checksum at the applied index, for comparison with other replicas.
    fn record_checksum(&self) {
        let Some(index) = self.applied.index() else {
            return;
        };
        let state = self.stop.guard(|| self.machine.digest(index));
        self.applied.checksums.lock().push(Checksum {
            index,
            log: self.checksum,
            state: state.ok().flatten(),
        });
    }

    /// The index after the last applied one.
    pub(super) fn next_index(&self) -> u64 {
        self.applied.index().map_or(0, |index| index + 1)
    }

    /// The voters as of the last checkpoint, if there is one that names any.
    pub(super) fn voters(&self) -> Option<BTreeSet<NodeId>> {
        let seal = self.applied.seal.lock();
        let voters: BTreeSet<NodeId> = seal.membership.voter_ids().collect();
        (!voters.is_empty()).then_some(voters)
    }

    /// Forgets the stored membership if the machine has not applied beyond this index.
    pub(super) fn forget_members_before(&mut self, index: u64) {
        if self.next_index() > index {
            return;
        }
        let mut seal = self.applied.seal.lock();
        seal.membership = StoredMembership::default();
        self.checkpoint = seal.applied.is_some().then(|| meta(&seal));
    }

    pub(crate) fn applied(&self) -> Arc<Applied> {
        self.applied.clone()
    }

    pub(super) fn continuity(&self) -> Arc<Continuity> {
        self.continuity.clone()
    }

    /// Records openraft's role. The machine is notified once it has caught up.
    pub(crate) fn want_role(&mut self, role: Role) {
        self.wanted = role;
        self.report_role();
    }

    /// Reports the role to the machine. Leadership counts only once an entry of the leader's own term is applied, which
    /// implies that all earlier entries are. It does not count while proposals are interrupted.
    pub(super) fn report_role(&mut self) {
        let role = match self.wanted {
            Role::Leader { term }
                if self.applied_term() != Some(term) || self.continuity.is_interrupted() =>
            {
                Role::Follower { leader: None }
            }
            role => role,
        };
        let report = || self.applied.report(&*self.machine, role);
        self.stop.guard(report).ok();
    }

    fn applied_term(&self) -> Option<u64> {
        self.applied
            .seal
            .lock()
            .applied
            .map(|log_id| log_id.leader_id.term)
    }

    pub(super) fn checkpointer(&self) -> Checkpointer {
        self.checkpointer.clone()
    }

    /// Captures a checkpoint of what is applied, if anything is.
    pub(super) async fn capture(
        &mut self,
    ) -> Result<Option<(SnapshotMeta, Captured)>, MachineError> {
        let seal = self.applied.seal.lock().clone();
        if seal.applied.is_none() {
            return Ok(None);
        }
        let captured = self.checkpointer.capture(seal.encode()).await?;
        Ok(Some((meta(&seal), captured)))
    }

    /// Records that a checkpoint is durable, unless a later snapshot has been installed since.
    pub(super) fn checkpointed(&mut self, meta: SnapshotMeta) -> Result<(), MachineError> {
        let index = |meta: &SnapshotMeta| meta.last_log_id.map(|log_id| log_id.index);
        if index(&meta) >= self.checkpoint.as_ref().and_then(index) {
            let step = Step::Checkpointed(meta.last_log_id);
            self.invariants.check(step).map_err(MachineError::new)?;
            self.checkpoint = Some(meta);
        }
        Ok(())
    }

    /// Writes a checkpoint while nothing is applied.
    async fn checkpoint(&mut self) -> Result<(), MachineError> {
        let Some((meta, captured)) = self.capture().await? else {
            return Ok(());
        };
        self.checkpointer.write(captured).await?;
        self.checkpointed(meta)
    }

    /// Installs a received snapshot as soon as there is disk space for it. Until then the replica makes no progress, as
    /// when its log is full.
    async fn finish(&self, mut writer: Box<dyn SnapshotWriter>, seal: Bytes) -> io::Result<()> {
        let _files = self.checkpointer.lock_files().await;
        if self.stop.is_raised() {
            return Err(io::Error::other("the group has stopped"));
        }
        let mut said = false;
        loop {
            let seal = seal.clone();
            let attempt = blocking::run_guarded(self.blocking, &self.stop, move || {
                let result = writer.finish(seal);
                Ok((writer, result))
            });
            let (back, result) = attempt.await.map_err(io::Error::other)?;
            writer = back;
            let error = match result {
                Ok(()) => return Ok(()),
                Err(error) if error.may_pass() => error,
                Err(error) => return Err(io::Error::other(error)),
            };
            if !said {
                tracing::warn!(group = %self.group, %error, "cannot install received snapshot yet; retrying");
                said = true;
            }
            tokio::select! {
                biased;
                () = self.stop.stopped() => return Err(io::Error::other(error)),
                () = tokio::time::sleep(ROOM_RETRY) => {}
            }
        }
    }

    /// Records why the task that applies is about to end, unless the group is being shut down.
    fn fail(&self, what: &str, error: &io::Error) {
        if !self.stop.is_raised() {
            self.stop.fail(&format!("{what}: {error}"));
        }
    }

    /// Applies the entries that this replica knew to be committed before it was opened. openraft would read them twice.
    /// A log that lacks some of them is left to its checks.
    pub(super) async fn replay(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let end = committed.map_or(0, |it| it.index + 1);
        match end <= self.log.next_index() && self.applied.position() < committed {
            true => self.apply_stored(self.next_index()..end).await,
            false => Ok(()),
        }
    }

    /// Reads and applies entries of the log, a piece at a time.
    async fn apply_stored(&mut self, mut range: Range<u64>) -> io::Result<()> {
        const UNREADABLE: &str = "cannot read the Raft log";
        while !range.is_empty() {
            let piece = self.reads.next(&self.log, range.clone()).await;
            let piece = piece.map_err(io::Error::other);
            let Piece { records, memory } = piece.inspect_err(|it| self.fail(UNREADABLE, it))?;
            for record in records {
                self.since_yield.0 += 1;
                self.since_yield.1 += record.len();
                let entry = decode_at(record, range.start);
                self.take(entry.inspect_err(|it| self.fail(UNREADABLE, it))?)?;
                if range.start.is_multiple_of(STRIDE_MIN) {
                    self.flush().await?;
                    self.pause_if_due().await;
                }
                range.start += 1;
            }
            self.flush().await?;
            drop(memory);
            if !range.is_empty() {
                self.pause_if_due().await;
            }
        }
        self.since_yield = (0, 0);
        Ok(())
    }

    /// A long replay must leave the thread to others now and then.
    async fn pause_if_due(&mut self) {
        let (entries, bytes) = self.since_yield;
        if entries >= ENTRIES_PER_YIELD || bytes >= BYTES_PER_YIELD {
            self.since_yield = (0, 0);
            task_cpu::yield_now().await;
        }
    }

    fn take(&mut self, entry: Entry) -> io::Result<()> {
        let previous = self.taken.or_else(|| self.applied.position());
        self.invariants.check(Step::Apply {
            previous,
            entry: entry.log_id,
        })?;
        self.taken = Some(entry.log_id);
        self.checksum = entry.extend_checksum(self.checksum);
        match entry.payload {
            EntryPayload::Normal(command) if !command.begins_checksum => {
                self.commands.push((entry.log_id.index, command.bytes))
            }
            EntryPayload::Normal(_) | EntryPayload::Blank => {}
            EntryPayload::Membership(membership) => {
                let mut seal = self.applied.seal.lock();
                seal.membership = StoredMembership::new(Some(entry.log_id), membership);
            }
        }
        Ok(())
    }

    /// Applies the entries that have been taken.
    async fn flush(&mut self) -> io::Result<()> {
        let Some(last) = self.taken.take() else {
            return Ok(());
        };
        if !self.commands.is_empty() {
            let applied = self.stop.apply(&*self.machine, &mut self.commands);
            applied.await.map_err(io::Error::other)?;
        }
        {
            let mut seal = self.applied.seal.lock();
            seal.applied = Some(last);
            seal.checksum = self.checksum;
        }
        self.applied.missed.release(Some(last.index));
        self.record_checksum();
        while let Some((_, responder)) = self.responders.pop_front_if(|it| it.0 <= last.index) {
            responder.send(());
        }
        if matches!(self.wanted, Role::Leader { .. }) {
            self.report_role();
        }
        Ok(())
    }
}

impl Drop for State {
    /// openraft ends the apply task when its log fails, but would keep running without it. So stop the replica.
    fn drop(&mut self) {
        if self.applied.running.load(Ordering::Acquire) && !self.stop.is_raised() {
            self.stop.fail("Raft log failed");
        }
        self.stop.raise();
        self.applied.missed.release(Some(u64::MAX));
    }
}

impl RaftStateMachine<Types> for State {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let seal = self.applied.seal.lock();
        Ok((seal.applied, seal.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        let mut stubs: Option<Range<u64>> = None;
        while let Some(item) = entries.next().await {
            let (entry, responder) =
                item.inspect_err(|error| self.fail("cannot read the Raft log", error))?;
            let index = entry.log_id.index;
            self.responders.extend(responder.map(|it| (index, it)));
            if entry.is_stub() {
                stubs.get_or_insert(index..index).end = index + 1;
                continue;
            }
            if let Some(stubs) = stubs.take() {
                Box::pin(self.apply_stored(stubs)).await?;
            }
            self.take(entry)?;
            if index.is_multiple_of(STRIDE_MIN) {
                self.flush().await?;
            }
        }
        self.apply_stored(stubs.unwrap_or_default()).await?;
        self.flush().await
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder> {
        if force && let Err(error) = self.checkpoint().await {
            tracing::error!(group = %self.group, %error, "required checkpoint failed");
        }
        Some(self.get_snapshot_builder().await)
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        let none = || meta(&Seal::default());
        Builder(self.checkpoint.clone().unwrap_or_else(none))
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        data: SnapshotData,
    ) -> io::Result<()> {
        let SnapshotData::In(writer, checksum) = data else {
            return Err(io::Error::other(
                "only a snapshot received from the leader can be installed",
            ));
        };
        let seal = Seal {
            applied: meta.last_log_id,
            membership: meta.last_membership.clone(),
            checksum,
        };
        let (applied, snapshot) = (self.applied.seal.lock().applied, seal.applied);
        self.invariants
            .check(Step::InstallSnapshot { applied, snapshot })?;
        let installed = self.finish(writer, seal.encode()).await;
        installed.inspect_err(|error| self.fail("cannot install a snapshot", error))?;
        self.invariants.check(Step::Checkpointed(snapshot))?;
        tracing::info!(group = %self.group, applied = ?seal.applied, "snapshot installed");
        *self.applied.seal.lock() = seal;
        self.applied.missed.release(self.applied.index());
        self.applied.missed.end();
        self.checksum = checksum;
        *self.applied.checksums.lock() = Recent::default();
        self.record_checksum();
        self.checkpoint = Some(meta.clone());
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf>> {
        if !self.applied.running.load(Ordering::Acquire) {
            let meta = self.checkpoint.clone();
            return Ok(meta.map(|meta| Snapshot {
                meta,
                snapshot: SnapshotData::Stored,
            }));
        }
        let seal = self.applied.seal.lock().clone();
        let machine = self.machine.clone();
        let reader =
            blocking::run_guarded(self.blocking, &self.stop, move || machine.snapshot()).await;
        Ok(Some(Snapshot {
            meta: meta(&seal),
            snapshot: SnapshotData::Out(reader, seal.checksum),
        }))
    }
}

pub(crate) type SnapshotOf = openraft::type_config::alias::SnapshotOf<Types, SnapshotData>;

fn meta(seal: &Seal) -> SnapshotMeta {
    SnapshotMeta {
        last_log_id: seal.applied,
        last_membership: seal.membership.clone(),
    }
}

/// Hands openraft the last checkpoint, which is already written. openraft never decides when to take one.
pub(crate) struct Builder(SnapshotMeta);

impl RaftSnapshotBuilder<Types> for Builder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf> {
        let meta = self.0.clone();
        Ok(Snapshot {
            meta,
            snapshot: SnapshotData::Stored,
        })
    }
}
