//! One replica of a stream on this server.
//!
//! Only its `owner` changes its state. While the replica leads, a task proposes what clients send and delivers to consumers.

pub mod acks;
pub mod advisory;
pub mod archive;
mod assigned;
pub mod batch;
mod catch_up;
mod checkpoint;
mod clock;
mod directory;
mod epoch;
mod erasure;
mod error;
pub mod events;
mod files;
mod leases;
mod limits;
mod log;
mod log_gate;
mod machine;
mod outcome;
mod owner;
mod pages;
pub mod promotion;
pub mod proposals;
mod propose;
pub mod quota;
mod reads;
mod repack;
pub mod repair;
mod role;
pub mod set_aside;
mod snapshot;
pub mod traces;
pub mod ttls;
mod unproposed;
mod writes;

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use assigned::Assigned;
use consensus::{Group, Lease, NodeId, Role, Start};
use directory::Directory;
pub use directory::{groups_with_files, has_files, is_volatile, opening_bytes};
pub use error::OpenError;
use files::Files;
use jetstream::api::publish::PubAckWriter;
use jetstream::config::Storage;
use jetstream::stream::Restoration;
use jetstream::{StreamConfig, StreamMachine};
use limits::Admission;
pub use log::Propose;
use log::{Log, Sink};
use messages::StoredMessage;
use owner::Owner;
use parking_lot::Mutex;
pub use propose::Draft;
use role::RoleState;
use tokio::sync::watch;

use crate::activity::{Activity, Duty, Queues};
use crate::bus::Outgoing;
use crate::env::{Env, StorageEnv};
use crate::meta::allowance::{TierUsage, Usage, replicas_of};
use crate::meta::{Assignment, StreamKey};
pub use crate::replica::proposals::Undecided;

/// A stream replica, shared by its group, its leader's task and the API.
///
/// Its locks are taken in this order:
///
/// 1. those that are held during disk or network work: `files.{repairing, repacking, staging, writing}` and
///    `archiving.memory`, and that of a segment's download; also the index of a volatile log;
/// 2. the lock of the `owner`;
/// 3. all others, which are held briefly.
pub struct Replica {
    pub(crate) env: Arc<Env>,
    storage: Arc<StorageEnv>,
    this: Weak<Replica>,
    assignment: Assigned,
    owner: Owner,
    activity: Arc<Activity>,
    pub(crate) role: RoleState,
    pub(crate) log: Log,
    files: Files,
    archiving: archive::Archiving,
    pub(crate) admission: Admission,
    catch_up: catch_up::CatchUp,
    reopening: Mutex<Reopening>,
    /// Set when this replica stops permanently.
    ended: watch::Sender<bool>,
    /// Writes the acknowledgements of publishes.
    pub(crate) acks: PubAckWriter,
}

/// The information that a stopped replica passes to the attempt to reopen it.
#[derive(Default)]
struct Reopening {
    /// The corrupt message without which a command could not be applied.
    missing_seq: Option<u64>,
    /// The replica's voter sets, if they have lost their quorum and it is to continue as the only voter.
    lost_voters: Option<Vec<BTreeSet<NodeId>>>,
}

impl Replica {
    /// Opens what is stored for the assignment, or an empty stream. It is inactive until it has a group.
    pub fn open(env: Arc<StorageEnv>, assignment: Assignment) -> Result<Arc<Replica>, OpenError> {
        if let Some(reason) = assignment.unsupported() {
            return Err(OpenError::Unsupported(reason));
        }
        let directory = Directory::new(&env.options.store_dir, assignment.group_id());
        let machine = directory.load(&*env.fs, &env, &assignment)?;
        let activity = Arc::<Activity>::default();
        let replica = Arc::new_cyclic(|this| Replica {
            this: this.clone(),
            admission: Admission::new(&env, &assignment),
            acks: PubAckWriter::new(&assignment.config.name, &env.options.domain),
            assignment: Assigned::new(assignment),
            owner: Owner::new(machine, activity.clone()),
            activity,
            role: RoleState::new(&env.random),
            log: Log::new(env.node().0 ^ env.options.start_id),
            files: Files::new(directory),
            archiving: archive::Archiving::default(),
            catch_up: catch_up::CatchUp::default(),
            reopening: Mutex::default(),
            ended: watch::Sender::new(false),
            env: env.common.clone(),
            storage: env,
        });
        replica.update_memory();
        replica.read(|it| replica.load_live_bytes(it));
        Ok(replica)
    }

    /// Joins the replica to its group.
    pub fn attach(&self, group: Group) {
        if group.is_replicated() {
            self.log
                .recorder
                .get_or_init(|| self.env.executions.recorder(&group));
        }
        self.log.sink.set(Sink::Group(group)).ok();
        self.activity.note_change();
    }

    /// Makes a memory stream of a standalone server work without a log.
    pub fn attach_volatile(&self) {
        self.log.sink.set(Sink::Volatile(Mutex::new(0))).ok();
        self.role.publish(Role::Leader { term: 1 }, &self.activity);
    }

    /// Whether its log is open.
    pub fn is_attached(&self) -> bool {
        self.log.sink.get().is_some()
    }

    pub(crate) fn this(&self) -> Option<Arc<Replica>> {
        self.this.upgrade()
    }

    /// The number of its group.
    pub fn id(&self) -> u64 {
        self.assignment().group
    }

    pub fn key(&self) -> StreamKey {
        self.assignment.read().key()
    }

    /// The stream's name, which a staged stream shares with the live one.
    pub fn name(&self) -> String {
        self.assignment.read().config.name.clone()
    }

    pub fn is_staged(&self) -> bool {
        self.assignment.read().is_staged()
    }

    pub fn is_set_aside(&self) -> bool {
        self.assignment.read().is_set_aside()
    }

    /// Returns once the stream is not staged.
    pub async fn unstaged(&self) {
        let mut changes = self.assignment_changes();
        while self.is_staged() {
            // The sender lives as long as this replica.
            changes.changed().await.ok();
        }
    }

    /// Replaces the replica's copy of its assignment. An assignment of another group, or with an older version, stops
    /// the replica.
    pub fn reassign(&self, assignment: Assignment) {
        let before = self.assignment.replace(assignment.clone());
        if before.group != assignment.group || before.version > assignment.version {
            let describe =
                |it: &Assignment| format!("version {} of group {}", it.version, it.group);
            let (before, after) = (describe(&before), describe(&assignment));
            let reason = format!("invariant violated: assignment {after} follows {before}");
            self.take_out_of_service(reason);
        }
        self.activity.note_change();
        self.assignment.replaced.notify_one();
        self.request_convergence();
    }

    /// Whether the replica's state, which the caller has locked, has the assigned configuration and version.
    pub fn has_assigned_config(&self, machine: &StreamMachine) -> bool {
        let assignment = self.assignment();
        machine.assignment_version() == assignment.version && *machine.config() == assignment.config
    }

    pub fn account(&self) -> String {
        self.assignment.read().account.clone()
    }

    pub fn group(&self) -> Option<&Group> {
        match self.log.sink.get()? {
            Sink::Group(group) => Some(group),
            Sink::Volatile(_) => None,
        }
    }

    pub fn role_changes(&self) -> watch::Receiver<Role> {
        self.role.current.subscribe()
    }

    /// Waits until this replica has stopped permanently.
    pub async fn ended(&self) {
        // The sender lives as long as this replica.
        self.ended.subscribe().wait_for(|ended| *ended).await.ok();
    }

    pub fn has_ended(&self) -> bool {
        *self.ended.borrow()
    }

    pub fn is_leader(&self) -> bool {
        self.role.is_leader()
    }

    /// Whether this replica is confirmed as the leader, so that reads here are up to date; see [`Group::confirm_leader`].
    pub async fn confirm_leader(&self) -> bool {
        match self.group() {
            Some(group) => group.confirm_leader().await,
            None => true,
        }
    }

    /// The period in which no other replica can become the leader; see [`Group::lease`].
    pub fn lease(&self) -> Lease {
        self.group().map_or(Lease::Endless, Group::lease)
    }

    /// Extends the lease, if a quorum confirms that this replica leads.
    pub(crate) async fn renew_lease(&self) -> bool {
        match self.group() {
            Some(group) => group.renew_lease().await,
            None => true,
        }
    }

    /// The leader, if it is known.
    pub fn leader(&self) -> Option<NodeId> {
        match *self.role.current.borrow() {
            Role::Leader { .. } => Some(self.env.node()),
            Role::Follower { leader } => leader.or_else(|| self.group()?.leader()),
        }
    }

    /// The leader, if it is known and on another server.
    pub fn remote_leader(&self) -> Option<NodeId> {
        self.leader().filter(|leader| *leader != self.env.node())
    }

    /// Reads the replicated state.
    pub fn read<T>(&self, read: impl FnOnce(&StreamMachine) -> T) -> T {
        read(&self.owner.read().machine)
    }

    /// Reads the replicated state without waiting; `None` if it is being changed.
    pub fn try_read<T>(&self, read: impl FnOnce(&StreamMachine) -> T) -> Option<T> {
        Some(read(&self.owner.try_read()?.machine))
    }

    /// Whether work that visits much of the stream would hold up other tasks.
    pub fn is_large(&self) -> bool {
        self.read(owner::is_large)
    }

    pub fn is_merging(&self) -> bool {
        self.owner.read().is_merging
    }

    /// Frees the read buffers and files that were not used since the last call. False if more may be left to free.
    pub fn release_idle_buffers(&self) -> bool {
        self.owner
            .release_idle_buffers(|machine| self.charge_memory(machine))
    }

    /// An upper bound on the publishes that are proposed but not applied, not counting atomic batches.
    pub(crate) fn publishes_in_flight(&self) -> usize {
        self.log.proposals.lock().len() * jetstream::command::MAX_BATCH_MESSAGES
    }

    /// Whether at least `count` commands with publishes are proposed but not applied.
    pub(crate) fn has_publish_commands_in_flight(&self, count: usize) -> bool {
        self.log.proposals.lock().has_publish_commands(count)
    }

    /// Whether the stream is being restored from a backup that is still incomplete.
    pub fn awaits_backup(&self) -> bool {
        self.read(|machine| machine.restoration() != Restoration::Complete)
    }

    pub fn config(&self) -> StreamConfig {
        self.read(|machine| machine.config().clone())
    }

    /// Stops applying and serving, until the replica is reopened or gets a snapshot.
    pub fn take_out_of_service(&self, reason: String) {
        self.log_failure(&reason);
        self.owner.fail(reason);
    }

    fn log_failure(&self, reason: &str) {
        let (account, stream) = self.key();
        tracing::error!(account, stream, reason, "stream replica stopped");
    }

    /// Why the replica is out of service, if it is.
    pub fn failure(&self) -> Option<String> {
        self.owner.read().failure()
    }

    /// Whether there is a [`Replica::failure`], or an access under way that may still cause one. It neither waits, nor
    /// counts as activity.
    pub fn may_have_failed(&self) -> bool {
        if self.owner.is_locked() {
            return true;
        }
        let state = self.owner.try_read();
        state.is_none_or(|state| state.untracked().failure().is_some())
    }

    /// Why the state machine or its log has stopped, if either has. It does not wait for a busy state machine.
    pub fn stop_reason(&self) -> Option<String> {
        let of_log = || {
            let group = self.group().filter(|group| group.is_stopped())?;
            let reason = group.failure().unwrap_or("its group was shut down");
            Some(reason.to_owned())
        };
        let of_machine = self.owner.try_read().and_then(|state| state.failure());
        of_machine.or_else(of_log)
    }

    /// Whether a leader on another server has sent it entries since it was opened.
    pub fn has_followed(&self) -> bool {
        self.group().is_some_and(|group| group.taken() > 0)
    }

    /// Whether all that this replica has proposed or deferred has been completed.
    pub(crate) fn is_settled(&self) -> bool {
        self.log.unproposed.is_empty() && self.log.proposals.lock().is_empty()
    }

    /// The usage of the stream with all its replicas, and the number of its consumers.
    pub fn usage(&self) -> TierUsage {
        self.read(|machine| self.usage_in(machine))
    }

    /// [`Replica::usage`], for a caller that has locked the replica's state.
    pub fn usage_in(&self, machine: &StreamMachine) -> TierUsage {
        if self.is_set_aside() {
            return TierUsage::new();
        }
        let replicas = self.assignment.read().replicas.len().max(1) as u64;
        let credit_bytes = self.assignment.read().credit_bytes();
        let bytes = self.charged_bytes(machine).saturating_sub(credit_bytes) * replicas;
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
    }

    /// Replaces a corrupt message with another replica's copy.
    pub(crate) fn repair(&self, message: StoredMessage) -> Result<(), messages::Error> {
        self.owner.repair(message)
    }

    /// Whether new publishes must be refused because the disk is full, or for a [`Replica::write_error`].
    pub fn is_full(&self) -> bool {
        self.storage.wal.is_full() || self.read(|machine| machine.store().is_full())
    }

    /// Makes it the only voter when it is reopened, if it still has these voter sets.
    pub fn continue_alone(&self, voter_sets: Vec<BTreeSet<NodeId>>) {
        self.reopening.lock().lost_voters = Some(voter_sets);
    }

    /// Closes a failed replica. Returns the corrupt message that its successor needs, and how that must start.
    pub async fn close_to_reopen(&self) -> (Option<u64>, Option<Start>) {
        let next = std::mem::take(&mut *self.reopening.lock());
        self.close().await;
        (next.missing_seq, next.lost_voters.map(Start::Alone))
    }

    /// Joins the queues of periodic work.
    pub fn register(&self, queues: &Arc<Queues>) {
        self.activity.register(queues, self.id());
    }

    /// Called before a visit, so that a change during it queues the replica again.
    pub fn begin_visit(&self, duty: Duty) {
        self.activity.dequeue(duty);
    }

    /// Queues the replica again, for a duty that has more work on it.
    pub fn revisit(&self, duty: Duty) {
        self.activity.revisit(duty);
    }

    /// Runs the replica's task, whose every poll makes periodic work due.
    pub fn track(&self, task: impl Future<Output = ()>) -> impl Future<Output = ()> {
        self.activity.track(task)
    }

    /// Sends messages in the stream's account.
    pub fn send(&self, messages: &[Outgoing]) {
        self.env.bus.publish(&self.account(), messages);
    }

    /// Marks the replica as permanently stopped, which ends its tasks.
    pub fn end(&self) {
        self.ended.send_replace(true);
    }
}
