//! The replica as its group's state machine. This is the driver: it hands commands to the [owner](super::owner), and
//! waits for the disk in between.

#[cfg(test)]
mod tests;

use std::iter::Peekable;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use consensus::{
    Deferral, Machine, MachineError, PendingApply, Reservation, Role, SnapshotReader,
    SnapshotWriter, WriteCheckpoint,
};
use jetstream::command::Action;
use jetstream::{ApiError, Command};

use super::batch::PublishBatch;
use super::events::ChangeEvent;
use super::log_gate::LogGate;
use super::outcome::Outcome;
use super::owner::{Blocked, Committed};
use super::proposals::{Undecided, Waiter};
use super::reads::Preload;
use super::{Replica, archive, snapshot};
use crate::blocking;
use crate::level::Feature;

/// How late followers may apply a command whose effect clients see only through the leader or its read index.
const HIDDEN_LAG_MAX: Duration = Duration::from_millis(100);
/// The same for other commands.
const VISIBLE_LAG_MAX: Duration = Duration::from_millis(2);

impl Machine for Replica {
    fn apply_batch(&self, commands: &mut Vec<(u64, Bytes)>) -> Option<PendingApply> {
        let decoded = commands.drain(..).map(|(index, bytes)| {
            let may_borrow = bytes.len() >= self.env.options.files.borrow_bytes_min;
            let logged = may_borrow.then(|| bytes.clone());
            (index, Command::decode(bytes), logged)
        });
        let mut commands = decoded.peekable();
        let blocked = self.apply_in_memory(&mut commands, true)?;
        let rest = self.this()?.apply_after(blocked, commands.collect());
        Some(Box::pin(rest))
    }

    fn role(&self, role: Role) {
        self.role.set(role, &self.activity, || {
            // Every earlier proposal of this server that reached the log has been applied.
            self.log.proposals.lock().forget_all();
            self.read(|machine| {
                let mut clock = self.role.clock.lock();
                clock.take_over(machine, self.env.clock.read());
            });
        });
    }

    fn refused(&self, command: Bytes) {
        if let Ok(command) = Command::decode(command) {
            let waiter = command
                .proposal
                .and_then(|id| self.log.proposals.lock().take(id));
            match (command.action, waiter) {
                (
                    Action::PublishBatch(publishes)
                    | Action::ObjectBatch(publishes)
                    | Action::FastBatch {
                        messages: publishes,
                        ..
                    },
                    Some(Waiter::Publishers(replies, unanswered, traces)),
                ) => {
                    self.defer(PublishBatch {
                        publishes,
                        encoded: None,
                        replies,
                        unanswered,
                        traces,
                    });
                }
                (_, Some(Waiter::Request(_, requester))) => {
                    requester.send(Err(Undecided::Refused)).ok();
                }
                (Action::Copy(copied), _) => {
                    if let Some(mailbox) = self.role.mailbox() {
                        let (source, stalled) = (copied.source, Some(ApiError::CLUSTER_NOT_AVAIL));
                        mailbox.post(ChangeEvent::Copied { source, stalled });
                    }
                }
                _ => {}
            }
        }
        self.log.applied.notify_waiters();
    }

    fn digest(&self, index: u64) -> Option<u64> {
        let state = self.owner.read();
        let machine = &state.machine;
        // A snapshot may be ahead of its position in the log.
        let is_exact = machine.applied_index() <= index && state.failure().is_none();
        is_exact.then(|| {
            let store = machine.store().state();
            let consumers = machine.consumers().len() as u64;
            consensus::digest(&[store.last_seq, store.messages, store.bytes, consumers])
        })
    }

    fn diverged(&self) {
        self.take_out_of_service(consensus::DIVERGED.to_owned());
    }

    fn takes_space(&self, command: &Bytes) -> bool {
        Command::decode(command.clone()).is_ok_and(|it| LogGate::applies_to(&it.action))
    }

    fn admit_missed(
        &self,
        commands: &mut dyn Iterator<Item = &Bytes>,
        is_first: bool,
    ) -> Result<Reservation, Deferral> {
        self.admit_missed_commands(commands, is_first)
    }

    fn follower_lag_max(&self, command: &Bytes) -> Duration {
        match Command::is_traffic(command) && !self.assignment.read().config.allows_stale_reads() {
            true => HIDDEN_LAG_MAX,
            false => VISIBLE_LAG_MAX,
        }
    }

    fn may_share_notices(&self) -> bool {
        self.env.level.has(Feature::SharedNotices)
    }

    fn checkpoint(&self, seal: Bytes) -> Result<(), MachineError> {
        self.compact();
        self.write_checkpoint(self.capture(seal)?)
    }

    fn prepare_checkpoint(&self) {
        self.compact();
    }

    fn capture_checkpoint(self: Arc<Self>, seal: Bytes) -> Result<WriteCheckpoint, MachineError> {
        let captured = self.capture(seal)?;
        Ok(Box::new(move || self.write_checkpoint(captured)))
    }

    fn seal(&self) -> Option<Bytes> {
        self.files.directory.seal_at_open()
    }

    fn snapshot(&self) -> Result<Box<dyn SnapshotReader>, MachineError> {
        let replica = self.this().ok_or_else(closing)?;
        if let Some(reason) = self.failure() {
            return Err(MachineError::new(reason));
        }
        Ok(Box::new(snapshot::Reader::new(replica)))
    }

    fn receive(&self) -> Result<Box<dyn SnapshotWriter>, MachineError> {
        let replica = self.this().ok_or_else(closing)?;
        if self.env.memory.is_loading() {
            return Err(MachineError::passing("the server is loading its replicas"));
        }
        archive::admit_snapshot(self)?;
        Ok(Box::new(snapshot::Writer::new(replica)))
    }

    fn resume_point(&self) -> Bytes {
        snapshot::resume_point(self)
    }
}

impl Replica {
    /// Applies commands until the disk is needed, and delivers their effects. See [`super::owner::Owner::apply`].
    pub(super) fn apply_in_memory(
        &self,
        commands: &mut Peekable<impl Iterator<Item = Committed>>,
        may_defer_reads: bool,
    ) -> Option<Blocked> {
        let mut outcome = Outcome::new(self);
        let blocked = self.owner.apply(commands, may_defer_reads, &mut outcome);
        let has_backlog = outcome.has_backlog();
        outcome.deliver();
        if has_backlog && !matches!(blocked, Some(Blocked::Writes)) {
            self.write_backlog_in_background();
        }
        blocked
    }

    /// Alternates between disk work and applying the remaining commands. The disk requests have no timeout, because a
    /// committed command cannot be skipped. The group drops this future when it stops.
    async fn apply_after(self: Arc<Self>, first: Blocked, commands: Vec<Committed>) {
        let (mut commands, mut next) = (commands.into_iter().peekable(), Some(first));
        let mut preload = Preload::default();
        while let Some(blocked) = next {
            let replica = self.clone();
            preload = blocking::spawn(move || {
                match blocked {
                    Blocked::Reads(reads) => preload.load(&replica.env.memory, reads),
                    Blocked::Writes => _ = replica.write_backlog(),
                }
                preload
            })
            .await;
            let remaining = commands.len();
            if remaining == 0 {
                return;
            }
            next = self.apply_in_memory(&mut commands, preload.may_continue());
            if commands.len() < remaining {
                preload = Preload::default();
            }
        }
    }
}

fn closing() -> MachineError {
    MachineError::new("replica is closing")
}
