//! One stream replica on this server: its state, its log, and who waits for what.
//!
//! The state changes only by committed commands ([`machine`]). While this replica leads, a task
//! proposes what clients send and delivers to consumers .

pub(crate) mod acks;
pub(crate) mod advisory;
pub(crate) mod archive;
pub(crate) mod batch;
mod checkpoint;
mod clock;
mod directory;
mod epoch;
mod error;
pub(crate) mod events;
mod limits;
mod log_gate;
mod machine;
mod pages;
pub(crate) mod promotion;
pub(crate) mod proposals;
mod propose;
pub(crate) mod quota;
mod reads;
mod repack;
pub(crate) mod repair;
mod snapshot;
pub(crate) mod traces;
pub(crate) mod ttls;
mod unproposed;
mod writes;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use bytes::Bytes;
use consensus::{Group, GroupId, Lease, Machine, MachineError, NodeId, ProposeError, Role};
use jetstream::api::publish::PubAckWriter;
use jetstream::config::Storage;
use jetstream::stream::Restoration;
use jetstream::{StreamConfig, StreamMachine};
use messages::StoredMessage;
use parking_lot::{Mutex, RwLock};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::activity::{Activity, Tracked};
use crate::archive::Folder;
use crate::batches::OpenBatches;
use crate::blocking;
use crate::clock::StreamClock;
use crate::env::Env;
use crate::executions::Recorder;
use crate::level::Level;
use crate::meta::allowance::{TierUsage, replicas_of};
use budget::{Holding, Purpose};

use crate::meta::allowance::Usage;
use crate::meta::{Assignment, ReplyTo, StreamKey};
use crate::replica::proposals::Proposals;
use crate::replica::quota::Share;

pub use crate::replica::proposals::Undecided;
pub use directory::{groups_with_files, has_files, is_volatile, opening_bytes};
pub use error::OpenError;

use directory::Directory;
use events::Mailbox;
use log_gate::LogGate;
use unproposed::Unproposed;

/// Messages from which a stream counts as large; a consumer counts as sixteen.
const LARGE_MESSAGES: u64 = 20_000;

fn is_large(machine: &StreamMachine) -> bool {
    machine.store().state().messages + 16 * machine.consumers().len() as u64 >= LARGE_MESSAGES
}

/// A stream replica. Shared by its group, its leader task and the API.
pub struct Replica {
    pub env: Arc<Env>,
    pub assignment: RwLock<Assignment>,
    assigned_at: Mutex<Instant>,
    state: RwLock<Tracked<State>>,
    pub(crate) activity: Arc<Activity>,
    proposals: Mutex<Proposals>,
    /// Only in a cluster.
    recorder: OnceLock<Recorder>,
    role: watch::Sender<Role>,
    /// Counts changes of the role.
    role_count: AtomicU64,
    epochs: epoch::Epochs,
    elected: Mutex<Option<Instant>>,
    leadership_ended: Mutex<Option<Instant>>,
    /// Locked after the state, if both are needed.
    clock: Mutex<StreamClock>,
    log: OnceLock<Log>,
    directory: Directory,
    /// What has been received of a snapshot.
    staging: Mutex<snapshot::Staging>,
    /// Its part of the server's memory for state.
    memory: Holding,
    log_gate: Mutex<LogGate>,
    /// Size of the machine's state in the last checkpoint.
    checkpoint_bytes: AtomicU64,
    /// The damaged message without which a rule could not be applied here, so that this replica stopped.
    missing: Mutex<Option<u64>>,
    /// Its voter sets, if they have no quorum any more and it is to be reopened as the only voter.
    pub(crate) lost_voters: Mutex<Option<Vec<BTreeSet<NodeId>>>>,
    /// Answers due when this replica first leads: the requests that created the stream.
    announcements: Mutex<Vec<ReplyTo>>,
    /// Present while this replica leads.
    mailbox: Mutex<Option<Arc<Mailbox>>>,
    /// Set when this replica stops for good.
    ended: watch::Sender<bool>,
    this: Weak<Replica>,
    /// Publishes that a leadership which ended here left over.
    pub unproposed: Unproposed,

    /// Held while a segment is stored anew, so that nobody else deletes or opens the files then.
    repacking: tokio::sync::Mutex<()>,
    /// Held while applied messages are written.
    writing: Mutex<()>,
    /// Held while its damaged messages are got back from other replicas.
    pub(crate) repairing: tokio::sync::Mutex<()>,
    /// Who carries its segments to the archive and back.
    archiving: archive::Archiving,
    /// What the account and this server may still store: publishes that do not fit are refused.
    share: RwLock<Share>,
    /// Writes the acknowledgements of publishes.
    pub acks: PubAckWriter,
    /// Its fast batches among those on this server.
    pub(crate) batches: OpenBatches,
    /// Something was applied: there is room for proposals again.
    pub applied: Notify,
    /// The assignment has changed.
    pub reassigned: Notify,
    assignment_changes: watch::Sender<()>,
}

/// Everything the log decides.
pub struct State {
    pub machine: StreamMachine,
    /// Why this replica stopped applying; it then serves nothing.
    failed: Option<String>,
    /// The store is taking the messages of a snapshot and is ahead of the machine.
    is_merging: bool,
    /// No command after this index has erased a message.
    erased_until: u64,
}

impl State {
    fn new(machine: StreamMachine) -> State {
        State {
            erased_until: machine.applied_index(),
            machine,
            failed: None,
            is_merging: false,
        }
    }
}

/// [`Group::propose`] or [`Group::propose_and_rest`].
pub(crate) type Propose = fn(&Group, Bytes) -> Result<(), ProposeError>;

/// Where proposals go.
enum Log {
    Group(Group),
    /// A memory stream on a server that stands alone: nothing survives a restart, so nothing is
    /// logged and a proposal is applied at once.
    Volatile(Mutex<u64>),
}

impl Replica {
    /// Opens what is stored for the assignment, or an empty stream. It takes no part in anything
    /// until it has a group.
    pub fn open(env: Arc<Env>, assignment: Assignment) -> Result<Arc<Replica>, OpenError> {
        if let Some(reason) = assignment.unsupported() {
            return Err(OpenError::Unsupported(reason));
        }
        let directory = Directory::new(&env.options.store_dir, assignment.group_id());
        let state = directory.load(&*env.fs, &env, &assignment)?;
        let node = env.node();
        let memory = env
            .memory
            .pool
            .share(&assignment.account)
            .holding(Purpose::State);
        let activity = Arc::<Activity>::default();
        let replica = Arc::new_cyclic(|this| Replica {
            this: this.clone(),
            unproposed: Unproposed::default(),

            repacking: tokio::sync::Mutex::default(),
            writing: Mutex::default(),
            repairing: tokio::sync::Mutex::default(),
            archiving: archive::Archiving::default(),
            share: RwLock::default(),
            batches: env.batches.fast(&assignment.account),
            acks: PubAckWriter::new(&assignment.config.name, &env.options.domain),
            proposals: Mutex::new(Proposals::new(node.0 ^ env.options.start_id)),
            memory,
            log_gate: Mutex::default(),
            assignment: RwLock::new(assignment),
            assigned_at: Mutex::new(Instant::now()),
            state: RwLock::new(Tracked::new(state, activity.clone())),
            activity,
            role: watch::Sender::new(Role::Follower { leader: None }),
            recorder: OnceLock::new(),
            role_count: AtomicU64::new(0),
            epochs: epoch::Epochs::new(&env.random),
            elected: Mutex::default(),
            leadership_ended: Mutex::default(),
            clock: Mutex::default(),
            log: OnceLock::new(),
            directory,
            staging: Mutex::default(),
            checkpoint_bytes: AtomicU64::new(0),
            missing: Mutex::default(),
            lost_voters: Mutex::default(),
            announcements: Mutex::default(),
            mailbox: Mutex::default(),
            ended: watch::Sender::new(false),
            applied: Notify::new(),
            reassigned: Notify::new(),
            assignment_changes: watch::Sender::new(()),
            env,
        });
        replica
            .memory
            .restore(replica.read(StreamMachine::memory_bytes));
        replica.update_memory();
        Ok(replica)
    }

    /// Joins the replica to its group.
    pub fn attach(&self, group: Group) {
        if group.is_replicated() {
            self.recorder
                .get_or_init(|| self.env.executions.recorder(&group));
        }
        self.log.set(Log::Group(group)).ok();
    }

    /// Makes a memory stream of a lone server work without a log.
    pub fn attach_volatile(&self) {
        self.log.set(Log::Volatile(Mutex::new(0))).ok();
        self.role.send_replace(Role::Leader { term: 1 });
    }

    /// Whether its log is open.
    pub(crate) fn is_attached(&self) -> bool {
        self.log.get().is_some()
    }

    pub(crate) fn this(&self) -> Option<Arc<Replica>> {
        self.this.upgrade()
    }

    pub fn key(&self) -> StreamKey {
        self.assignment.read().key()
    }

    /// Replaces the replica's copy of its assignment. One of another group, or an older one, stops the replica.
    pub(crate) fn reassign(&self, assignment: Assignment) {
        let before = std::mem::replace(&mut *self.assignment.write(), assignment.clone());
        if before.group != assignment.group || before.version > assignment.version {
            let describe =
                |it: &Assignment| format!("version {} of group {}", it.version, it.group);
            let (before, after) = (describe(&before), describe(&assignment));
            let reason = format!("invariant violated: assignment {after} follows {before}");
            self.fail(&mut blocking::write(&self.state), reason);
        }
        *self.assigned_at.lock() = Instant::now();
        self.reassigned.notify_one();
        self.wake_convergence();
    }

    /// When it got its present assignment.
    pub(crate) fn assigned_at(&self) -> Instant {
        *self.assigned_at.lock()
    }

    /// Has the leader, if it is here, compare the log with the assignment again.
    pub(crate) fn wake_convergence(&self) {
        self.assignment_changes.send_replace(());
    }

    /// Changes whenever the assignment may have.
    pub(crate) fn assignment_changes(&self) -> watch::Receiver<()> {
        self.assignment_changes.subscribe()
    }

    pub fn account(&self) -> String {
        self.assignment.read().account.clone()
    }

    pub fn group(&self) -> Option<&Group> {
        match self.log.get()? {
            Log::Group(group) => Some(group),
            Log::Volatile(_) => None,
        }
    }

    pub fn role_changes(&self) -> watch::Receiver<Role> {
        self.role.subscribe()
    }

    /// Returns when this replica has stopped for good.
    pub async fn ended(&self) {
        // The sender lives as long as this replica.
        self.ended.subscribe().wait_for(|ended| *ended).await.ok();
    }

    pub fn has_ended(&self) -> bool {
        *self.ended.borrow()
    }

    pub fn is_leader(&self) -> bool {
        matches!(*self.role.borrow(), Role::Leader { .. })
    }

    /// Whether what is read here is up to date; see [`Group::confirm_leader`].
    pub async fn confirm_leader(&self) -> bool {
        match self.group() {
            Some(group) => group.confirm_leader().await,
            None => true,
        }
    }

    /// How long nobody else leads; see [`Group::lease`].
    pub fn lease(&self) -> Lease {
        self.group().map_or(Lease::Endless, Group::lease)
    }

    /// Has others confirm that this replica leads, for another while.
    pub async fn renew_lease(&self) -> bool {
        match self.group() {
            Some(group) => group.renew_lease().await,
            None => true,
        }
    }

    /// Who leads, if known.
    pub fn leader(&self) -> Option<NodeId> {
        match *self.role.borrow() {
            Role::Leader { .. } => Some(self.env.node()),
            Role::Follower { leader } => leader.or_else(|| self.group()?.leader()),
        }
    }

    /// Reads the replicated state.
    pub fn read<T>(&self, read: impl FnOnce(&StreamMachine) -> T) -> T {
        read(&blocking::read(&self.state).machine)
    }

    /// `None` if the state is being changed.
    pub(crate) fn try_read<T>(&self, read: impl FnOnce(&StreamMachine) -> T) -> Option<T> {
        Some(read(&self.state.try_read()?.machine))
    }

    /// Whether work that visits much of the stream would hold up other tasks.
    pub fn is_large(&self) -> bool {
        self.read(is_large)
    }

    pub fn is_merging(&self) -> bool {
        blocking::read(&self.state).is_merging
    }

    /// Frees the read buffers and files that were not used since the last call. False if the stream is busy.
    pub fn release_idle_buffers(&self) -> bool {
        let Some(mut state) = self.state.try_write() else {
            return false;
        };
        let machine = &mut state.untracked_mut().machine;
        machine.store_mut().relax();
        self.charge_memory(machine);
        true
    }

    /// Disk space that the next checkpoints would free, besides the log.
    pub fn reclaimable_bytes(&self) -> u64 {
        let pages = self.directory.pages.count();
        self.read(|machine| {
            machine.store().reclaimable_bytes()
                + pages.saturating_sub(machine.page_count()) as u64 * pages::FILE_BYTES
        })
    }

    /// What a checkpoint writes whatever has changed.
    pub fn checkpoint_bytes(&self) -> u64 {
        self.checkpoint_bytes.load(Ordering::Relaxed)
    }

    /// At least as many as the publishes that are proposed and not applied, atomic batches aside.
    pub fn publishes_in_flight(&self) -> usize {
        self.proposals.lock().len() * jetstream::command::MAX_BATCH_MESSAGES
    }

    /// Whether the stream is to be made of a backup that has not come completely.
    pub fn awaits_backup(&self) -> bool {
        self.read(|machine| machine.restoration() != Restoration::Complete)
    }

    pub fn config(&self) -> StreamConfig {
        self.read(|machine| machine.config().clone())
    }

    /// Why the replica is out of service, if it is.
    pub fn failure(&self) -> Option<String> {
        blocking::read(&self.state).failure()
    }

    /// Why the state machine or its log has stopped, if either has. It does not wait for a busy state machine.
    pub(crate) fn stop_reason(&self) -> Option<String> {
        let of_log = || {
            let group = self.group().filter(|group| group.is_stopped())?;
            Some(
                group
                    .failure()
                    .unwrap_or("its group was shut down")
                    .to_owned(),
            )
        };
        let of_machine = self.state.try_read().and_then(|state| state.failure());
        of_machine.or_else(of_log)
    }

    fn mailbox(&self) -> Option<Arc<Mailbox>> {
        self.mailbox.lock().clone()
    }

    pub(crate) fn set_mailbox(&self, mailbox: Option<Arc<Mailbox>>) {
        *self.mailbox.lock() = mailbox;
    }

    /// Has the create request answered by whichever replica leads first.
    pub fn announce(&self, reply: ReplyTo) {
        self.announcements.lock().push(reply);
    }

    /// Whether a leader on another server has sent it entries since it was opened.
    pub(crate) fn has_followed(&self) -> bool {
        self.group().is_some_and(|group| group.taken() > 0)
    }

    pub(crate) fn take_announcements(&self) -> Vec<ReplyTo> {
        std::mem::take(&mut self.announcements.lock())
    }

    /// When this replica stopped to lead last; `None` if it never has.
    pub fn leadership_ended(&self) -> Option<Instant> {
        *self.leadership_ended.lock()
    }

    /// When the current leadership began, if it is here.
    pub fn leader_since(&self) -> Option<Instant> {
        self.is_leader().then(|| *self.elected.lock())?
    }

    /// Whether nobody waits here for what this replica has proposed or deferred.
    pub fn is_settled(&self) -> bool {
        self.unproposed.is_empty() && self.proposals.lock().is_empty()
    }

    /// What the stream uses, with all its replicas, and what its consumers do.
    pub fn usage(&self) -> TierUsage {
        let replicas = self.assignment.read().replicas.len().max(1) as u64;
        self.read(|machine| {
            let bytes = machine.store().bytes() * replicas;
            let (file_bytes, memory_bytes) = match machine.config().storage {
                Storage::File => (bytes, 0),
                Storage::Memory => (0, bytes),
            };
            let config = machine.config();
            let stream = Usage {
                memory_bytes,
                file_bytes,
                streams: 1,
                consumers: 0,
            };
            let mut usage = TierUsage::from([(replicas_of(config), stream)]);
            for (replicas, count) in machine.consumers().replica_counts(config) {
                usage.entry(replicas).or_default().consumers += count as u64;
            }
            usage
        })
    }

    /// What the account and this server may still store of streams like this.
    pub fn share(&self) -> Share {
        self.share.read().clone()
    }

    pub(crate) fn set_share(&self, share: Share) {
        *self.share.write() = share;
    }

    /// Puts back a damaged message with a replica's copy.
    pub fn repair(&self, message: StoredMessage) -> Result<(), messages::Error> {
        blocking::write(&self.state)
            .machine
            .store_mut()
            .repair(message)
    }

    /// The damaged message that stopped this replica, if one did.
    pub(crate) fn missing(&self) -> Option<u64> {
        *self.missing.lock()
    }

    /// Makes durable what was repaired in a replica that has applied nothing since it was opened.
    pub(crate) async fn store_as_opened(self: &Arc<Self>) -> Result<(), MachineError> {
        let Some(seal) = self.directory.seal_at_open() else {
            return Ok(());
        };
        let replica = self.clone();
        let store = move || Machine::checkpoint(&*replica, seal);
        self.env.consensus.blocking(store).await
    }

    /// Whether new publishes must be refused because the device is full.
    pub fn is_full(&self) -> bool {
        self.env.wal.is_full() || self.read(|machine| machine.store().is_full())
    }

    /// Makes everything applied durable and drops the log before it. False if that cannot be done now.
    pub async fn checkpoint(&self) -> bool {
        let Some(group) = self.group() else {
            return false;
        };
        let memory_bytes = self.checkpoint_memory_bytes();
        let _admitted = self
            .env
            .memory
            .admit_checkpoint(self.memory_share(), memory_bytes)
            .await;
        let mut done = group.checkpoint().await;
        let lacks_room = || self.read(|machine| machine.store().is_full());
        if done.is_err() && lacks_room() && self.take_room_of_log().await {
            done = group.checkpoint().await;
        }
        if let Err(error) = &done {
            let (account, stream) = self.key();
            tracing::warn!(account, stream, %error, "checkpoint failed; will retry");
        }
        done.is_ok()
    }

    /// Has the log give up what it holds ready for itself: without checkpoints it could only grow. False if that is
    /// nothing.
    async fn take_room_of_log(&self) -> bool {
        let wal = self.env.wal.clone();
        let give_up = move || wal.give_up_spare().map_err(MachineError::new);
        let given_up = self.env.consensus.blocking(give_up).await;
        given_up.unwrap_or(false)
    }

    /// Stops taking part. Data stay.
    pub async fn shutdown(&self) {
        if let Some(group) = self.group() {
            group.shutdown().await;
        }
    }

    /// Has everybody know that this replica works no more.
    pub(crate) fn end(&self) {
        self.ended.send_replace(true);
    }

    /// Waits for a segment that is being stored anew. No other is until the guard is dropped.
    pub(crate) async fn pause_repacking(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.repacking.lock().await
    }

    /// Ends the replica, and waits for the writes that could otherwise reach the files of its successor.
    async fn release_files(&self) {
        self.end();
        drop(self.repacking.lock().await);
        drop(blocking::lock(&self.writing));
    }

    /// Stops at once and for good. Data stay.
    pub async fn close(&self) {
        self.release_files().await;
        if let Some(group) = self.group() {
            group.halt().await;
        }
    }

    /// Stops and deletes this replica. `stream_remains` if the stream goes on elsewhere in the cluster.
    pub async fn remove(&self, stream_remains: bool) {
        self.release_files().await;
        let (share, bytes) = (self.share(), self.read(|machine| machine.store().bytes()));
        share.count_here(bytes, 0);
        if self.is_leader() {
            share.count(bytes, 0);
        }
        if let Some(group) = self.group() {
            group.halt().await;
            Self::discard_log(&self.env, group.id(), stream_remains).ok();
        }
        let assignment = self.assignment.read().clone();
        if let Err(error) = Self::discard(&self.env, &assignment).await {
            let (account, stream) = self.key();
            tracing::warn!(account, stream, %error, "cannot delete all stream files");
        }
    }

    /// Deletes the log of a replica that is not open. A stream that remains may move back, so a tombstone is kept for it.
    pub(crate) fn discard_log(
        env: &Env,
        group: GroupId,
        stream_remains: bool,
    ) -> Result<(), consensus::OpenError> {
        match stream_remains && env.level.get() >= Level::V3 {
            true => env.consensus.retire(group),
            false => env.consensus.remove(group),
        }
    }

    /// Deletes the files of a replica that is not open.
    pub async fn discard(env: &Arc<Env>, assignment: &Assignment) -> Result<(), MachineError> {
        Self::discard_group(env, assignment.group_id()).await
    }

    /// The same, of a stream that may be gone.
    pub(crate) async fn discard_group(env: &Arc<Env>, group: GroupId) -> Result<(), MachineError> {
        let files = env.clone();
        // A large stream has thousands of them.
        let delete = move || {
            let directory = Directory::new(&files.options.store_dir, group);
            directory.delete(&*files.fs).map_err(MachineError::new)
        };
        let deleted = env.consensus.blocking(delete).await;
        if let Some(archive) = &env.archive {
            archive.check_later(Folder::own(env.node(), group.0));
        }
        deleted
    }
}
