//! All groups of one server.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures::future::join_all;

use crate::kind::Kind;
use crate::local::Local;
use crate::raft::{self, Replica, Request};
use crate::registry::{Driver, Shared};
use crate::{
    BoxFuture, DiskFault, Group, GroupId, Limits, Machine, MachineError, NodeId, OpenError,
    Options, Start, StorageError, blocking, pacer,
};

/// The groups of one server: cheap to clone. Must be used inside a tokio runtime.
#[derive(Clone)]
pub struct Consensus {
    shared: Arc<Shared>,
}

impl Consensus {
    /// No groups yet.
    pub fn new(options: Options) -> Self {
        Self {
            shared: Arc::new(Shared::new(options)),
        }
    }

    /// What the groups take.
    pub fn limits(&self) -> &Limits {
        &self.shared.options.limits
    }

    /// The heartbeat, election and lease times of each group.
    pub fn timing(&self) -> &crate::Timing {
        &self.shared.options.timing
    }

    /// This server.
    pub fn node(&self) -> NodeId {
        self.shared.options.node
    }

    /// Runs a call that may take long where [`Options::blocking`] says, and waits for it.
    pub async fn blocking<T: Send + 'static>(
        &self,
        call: impl FnOnce() -> Result<T, MachineError> + Send + 'static,
    ) -> Result<T, MachineError> {
        blocking::run(self.shared.options.blocking, call).await
    }

    /// Opens a group that lives on this server alone: its commands commit when they are durable
    /// here. Returns when everything in the log has been applied again.
    ///
    /// A machine may come from a replicated group (its seal tells) and go on here under a new group
    /// id, after a checkpoint there.
    pub async fn local(
        &self,
        group: GroupId,
        machine: Arc<dyn Machine>,
    ) -> Result<Group, OpenError> {
        let opening = self.shared.begin(group)?;
        self.shared.check_loss(group)?;
        let local = Local::open(&self.shared.options, group, machine, opening.stop.clone());
        let local = opening.run(local).await??;
        let driver = Driver::Local(local);
        opening.finish(driver.clone());
        Ok(self.handle_of(group, driver))
    }

    /// Whether what is stored of a group is a replica that others may count on.
    pub fn is_replica(&self, group: GroupId) -> bool {
        Kind::Replicated.is_of(&self.shared.options.wal.log(group))
    }

    /// Whether only a tombstone is stored of a group; see [`Consensus::retire`].
    pub fn is_retired(&self, group: GroupId) -> bool {
        let log = self.shared.options.wal.log(group);
        raft::tombstone::exists(&log) && !self.is_replica(group) && !self.is_local(group)
    }

    /// Makes a local group of this server's [replica](Consensus::is_replica) of a group whose other members are lost for
    /// good. All that is in its log counts as committed. There is no way back: the replica is none of that group any more.
    ///
    /// The machine keeps what it was told in a checkpoint, and has to be opened anew for [`Consensus::local`].
    pub async fn leave_others(
        &self,
        group: GroupId,
        machine: Arc<dyn Machine>,
    ) -> Result<(), OpenError> {
        let opening = self.shared.begin(group)?;
        self.shared.check_loss(group)?;
        let converted = raft::convert_to_local(&self.shared.options, group, machine);
        Ok(opening.run(converted).await??)
    }

    /// Whether what is stored of a group belongs to this server alone.
    pub fn is_local(&self, group: GroupId) -> bool {
        Kind::Local.is_of(&self.shared.options.wal.log(group))
    }

    /// Makes a replicated group of a [local](Consensus::is_local) one. This server is its only member; others are added by
    /// [`Group::change_members`].
    ///
    /// The machine keeps what it was told in a checkpoint, and has to be opened anew for [`Consensus::replicated`].
    pub async fn admit_others(
        &self,
        group: GroupId,
        machine: Arc<dyn Machine>,
    ) -> Result<(), OpenError> {
        let opening = self.shared.begin(group)?;
        self.shared.check_loss(group)?;
        let converted = raft::convert_to_replicated(&self.shared.options, group, machine);
        Ok(opening.run(converted).await??)
    }

    /// Makes this and all earlier changes of kind ([`Consensus::leave_others`], [`Consensus::admit_others`]) durable.
    pub async fn sync_kind(&self, group: GroupId) -> Result<(), OpenError> {
        let synced = Kind::sync(&self.shared.options.wal.log(group)).await;
        let reason = |error: storage::wal::Error| error.to_string();
        Ok(synced
            .map_err(reason)
            .map_err(|reason| StorageError::Log { group, reason })?)
    }

    /// Opens this server's replica of a replicated group. Returns when the replica takes part;
    /// what was known to be committed before a restart has then been applied again.
    ///
    /// Fails with [`OpenError::Damaged`], and without having said anything to anybody, when damage
    /// may have taken entries or votes of the replica and others count on them; see
    /// [`Start::Rejoin`]. The machine may then be used for another try.
    ///
    /// A machine may come from a local group (its seal tells) and go on here under a new group id,
    /// after a checkpoint there: found the group with this server alone, take a checkpoint once it
    /// leads, then add the others by [`Group::change_members`]; they get a snapshot.
    pub fn replicated(
        &self,
        group: GroupId,
        start: Start,
        machine: Arc<dyn Machine>,
    ) -> BoxFuture<'_, Result<Group, OpenError>> {
        let shared = &self.shared;
        Box::pin(async move {
            let opening = shared.begin(group)?;
            let (options, resources) = (&shared.options, &shared.resources);
            let replica = Replica::open(
                options,
                resources,
                group,
                start,
                machine,
                opening.stop.clone(),
            );
            let replica = opening.run(replica).await??;
            shared.pacer.call_once(|| {
                let heartbeat = shared.options.timing.heartbeat();
                task_cpu::spawn("raft", pacer::run(Arc::downgrade(shared), heartbeat));
            });
            let driver = Driver::Replicated(replica);
            opening.finish(driver.clone());
            Ok(self.handle_of(group, driver))
        })
    }

    /// Says whether idle groups share their heartbeats, which every other server must understand. Off at first.
    pub fn coalesce_heartbeats(&self, is_on: bool) {
        self.shared
            .coalesces_heartbeats
            .store(is_on, Ordering::Relaxed);
    }

    /// Lets leaders that use no lease say so, which every other server must understand. Their successors need not wait
    /// then. There is no way back.
    pub fn allow_waiving_leases(&self) {
        let may_waive = &self.shared.resources.may_waive_leases;
        may_waive.store(true, Ordering::SeqCst);
    }

    /// Says whether a server is worth handing leaderships to: not when it is gone, nor when it said
    /// that it is about to stop. All are until told otherwise.
    pub fn set_reachable(&self, node: NodeId, is_reachable: bool) {
        self.shared.resources.reachable.set(node, is_reachable);
        if is_reachable {
            for replica in self.shared.led_by(self.node()) {
                replica.stop().spawn(replica.clone().retry_now(node));
            }
        }
    }

    /// Says that the process of a server seems to have ended, so that it is sent little until it is reachable again. No
    /// lease depends on this.
    pub fn set_ended(&self, node: NodeId) {
        self.shared.resources.reachable.end(node);
    }

    /// Says whether the disk of a server works, which may be this one; see [`Group::may_lead`].
    pub fn set_disk_fault(&self, node: NodeId, fault: Option<DiskFault>) {
        self.shared.resources.reachable.set_fault(node, fault);
    }

    /// As [`Consensus::take_over_from`], for the groups that a server [should not lead](Group::may_lead). It need not help.
    pub fn replace_faulty_leader(&self, node: NodeId) {
        for replica in self.shared.led_by(node) {
            replica.replace_faulty_leader(node);
        }
    }

    /// How often a follower of a group that this server led had lost entries which it had acknowledged.
    pub fn log_reversions(&self) -> u64 {
        self.shared.resources.log_reversions.load(Ordering::Relaxed)
    }

    /// The open group of this id.
    pub fn group(&self, group: GroupId) -> Option<Group> {
        Some(self.handle_of(group, self.shared.driver(group)?))
    }

    /// All open groups, in the order of their ids.
    pub fn groups(&self) -> Vec<Group> {
        let drivers = self.shared.drivers().into_iter();
        drivers
            .map(|(id, driver)| self.handle_of(id, driver))
            .collect()
    }

    fn handle_of(&self, id: GroupId, driver: Driver) -> Group {
        let home = Arc::downgrade(&self.shared);
        Group { id, driver, home }
    }

    /// Answers a request that another server sent with [`Transport::call`](crate::Transport::call).
    /// Never fails: what cannot be understood or served is answered so.
    ///
    /// The request is in the group's queue when this returns; the future only waits for the answer.
    /// Call it in the order in which the requests of a connection came in, or pipelined entries
    /// arrive out of order and have to be sent again.
    pub fn handle(&self, _from: NodeId, request: Bytes) -> BoxFuture<'static, Bytes> {
        let size = request.len();
        let answer = match raft::request_group(request) {
            Err(answer) => answer,
            Ok((_, Request::Idle(groups))) => pacer::answer(&self.shared, &groups),
            Ok((group, request)) => match self.shared.replica(group) {
                Some(replica) => return replica.answer(request, size),
                None => raft::refuse_unknown(),
            },
        };
        Box::pin(std::future::ready(answer))
    }

    /// Has other members elected in the groups that `lost` led, sooner than they would notice by themselves: as
    /// soon as its lease has expired, if it used one ([`Group::lease`]).
    /// To be called on each server when a majority of them agrees that `lost` is gone; whoever is
    /// wrong about that costs a group a change of its leader, never an entry.
    pub fn take_over_from(&self, lost: NodeId) {
        for replica in self.shared.led_by(lost) {
            replica.stop().spawn(replica.clone().take_over_from(lost));
        }
    }

    /// Deletes the log of a group that is not open here.
    pub fn remove(&self, group: GroupId) -> Result<(), OpenError> {
        if self.shared.contains(group) {
            return Err(OpenError::AlreadyOpen(group));
        }
        Ok(self.shared.remove(group)?)
    }

    /// The same for a group that goes on elsewhere. Its vote and the end of its log are kept until [`Consensus::remove`],
    /// which makes it safe to add this server to the group again.
    pub fn retire(&self, group: GroupId) -> Result<(), OpenError> {
        let _closed = self.shared.begin(group)?;
        let written = raft::tombstone::write(&self.shared.options.wal, group);
        let reason = written.map_err(|error| error.to_string());
        Ok(reason.map_err(|reason| StorageError::Log { group, reason })?)
    }

    /// Hands over every leadership, then stops all groups.
    pub async fn shutdown(&self) {
        let groups = self.groups();
        join_all(groups.iter().map(Group::shutdown)).await;
    }

    /// Stops all groups at once, without handing over, as if the server had died.
    pub async fn halt(&self) {
        let groups = self.groups();
        join_all(groups.iter().map(Group::halt)).await;
    }
}
