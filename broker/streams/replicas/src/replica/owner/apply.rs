//! Applies committed commands, as far as that needs no disk.

use std::iter::Peekable;

use bytes::Bytes;
use jetstream::codec::Damaged;
use jetstream::command::Action;
use jetstream::config::{Compression, Retention};
use jetstream::consumer::config::DeliverPolicy;
use jetstream::stream::ApplyError;
use jetstream::{Command, Effect, StreamMachine};
use messages::ColdRead;

use super::{LARGE_MESSAGES, Owner, State, is_large};
use crate::blocking;

/// Once the queued writes reach this size, they must finish before the next command is applied.
const BACKLOG_BYTES_MAX: usize = 512 << 10;

/// A command with its index, and with its bytes in the log if the store may borrow from them.
pub(in crate::replica) type Committed = (u64, Result<Command, Damaged>, Option<Bytes>);

/// The disk work that has to be done before more is applied.
pub(in crate::replica) enum Blocked {
    /// The next command depends on these messages.
    Reads(Vec<ColdRead>),
    /// The store's backlog is at its limit.
    Writes,
}

/// Why a command stops the replica.
pub(in crate::replica) enum Failure {
    /// The command cannot be decoded. Skipping it would make this replica diverge from those on a newer release, which
    /// read the same bytes.
    Undecodable(Damaged),
    Apply(ApplyError),
}

/// Observes a run of commands. No reader sees the state until [`Observer::end`] has returned.
pub(in crate::replica) trait Observer {
    fn begin(&mut self, machine: &StreamMachine);

    /// The limit of the store's write buffer.
    fn buffer_limit(&self) -> usize;

    /// Takes the effects of a command.
    fn applied(
        &mut self,
        index: u64,
        command: &Command,
        machine: &StreamMachine,
        effects: &mut Vec<Effect>,
    );

    /// Returns the reason to report.
    fn failed(&mut self, index: u64, failure: Failure) -> String;

    fn end(&mut self, machine: &StreamMachine);
}

impl Owner {
    /// Applies commands until none is left or the disk is needed. Without `may_defer_reads`, the first command does its
    /// disk reads synchronously.
    pub(in crate::replica) fn apply(
        &self,
        commands: &mut Peekable<impl Iterator<Item = Committed>>,
        mut may_defer_reads: bool,
        observer: &mut impl Observer,
    ) -> Option<Blocked> {
        let mut state = self.write();
        observer.begin(&state.machine);
        let store = state.machine.store_mut();
        store.limit_buffer(observer.buffer_limit());
        store.defer_writes(true);
        let (mut blocked, mut effects) = (None, Vec::new());
        while blocked.is_none()
            && let Some(committed) = commands.next_if(|next| {
                let reads = state.cold_reads(next).filter(|_| may_defer_reads);
                blocked = reads.map(Blocked::Reads);
                blocked.is_none()
            })
        {
            may_defer_reads = true;
            let index = committed.0;
            if state.skips(index) {
                continue;
            }
            match state.apply(committed, &mut effects) {
                Ok(command) => observer.applied(index, &command, &state.machine, &mut effects),
                Err(failure) => state.failed = Some(observer.failed(index, failure)),
            }
            let backlog = state.machine.store().backlog();
            blocked = backlog
                .filter(|it| it.bytes() >= BACKLOG_BYTES_MAX)
                .map(|_| Blocked::Writes);
        }
        state.machine.store_mut().defer_writes(false);
        observer.end(&state.machine);
        blocked
    }
}

impl State {
    /// Whether to skip a command: the replica has failed, or a snapshot has already moved the machine past this index.
    fn skips(&self, index: u64) -> bool {
        index <= self.machine.applied_index() || self.failed.is_some()
    }

    /// The disk reads that a command would wait for.
    fn cold_reads(&mut self, (index, command, _): &Committed) -> Option<Vec<ColdRead>> {
        let command = command.as_ref().ok().filter(|_| !self.skips(*index))?;
        messages::collect_cold(|| self.machine.prefetch(command)).err()
    }

    fn apply(
        &mut self,
        (index, command, logged): Committed,
        effects: &mut Vec<Effect>,
    ) -> Result<Command, Failure> {
        let command = command.map_err(Failure::Undecodable)?;
        if command.action.erased_seq().is_some() {
            self.erased_until = index;
        }
        let machine = &mut self.machine;
        let applied = blocking::run(may_visit_many(&command.action, machine), || {
            // Compressed streams do not borrow from the log. Only finished segments are compressed, and a segment that
            // borrows can stay open three times as long.
            let logged = logged.filter(|_| machine.config().compression == Compression::None);
            let logged = logged.map(|bytes| messages::LoggedCommand {
                index,
                bytes,
                message_count: message_count(&command.action),
            });
            machine.store_mut().set_command(logged);
            let applied = machine.apply(index, &command, effects);
            machine.store_mut().set_command(None);
            applied
        });
        applied.map(|()| command).map_err(Failure::Apply)
    }
}

/// How many messages an action carries, if it holds no other content of messages.
fn message_count(action: &Action) -> Option<usize> {
    match action {
        Action::PublishBatch(messages)
        | Action::ObjectBatch(messages)
        | Action::FastBatch { messages, .. }
        | Action::AtomicBatch { messages, .. } => Some(messages.len()),
        Action::Copy(copied) => Some(copied.messages.len()),
        Action::Transact(transaction) => Some(transaction.puts().count()),
        _ => None,
    }
}

/// Whether applying an action may take long.
fn may_visit_many(action: &Action, machine: &StreamMachine) -> bool {
    let may = match action {
        Action::Purge(purge) => {
            purge.filter.is_empty()
                || !subject::is_literal(&purge.filter)
                || machine.store().subject_count(&purge.filter) >= LARGE_MESSAGES
        }
        Action::UpdateConfig(_) | Action::RememberIds(_) | Action::CountDowntime(_) => true,
        Action::Transact(transaction) => machine.removal_count(transaction) >= LARGE_MESSAGES,
        Action::TransactPart(part) => part.is_last,
        Action::Archive(change) => matches!(change.step, jetstream::archive::Step::Abandon(_)),
        Action::CreateConsumer { config, .. } => {
            config.deliver_policy == DeliverPolicy::LastPerSubject && config.has_wildcards()
        }
        Action::UpdateConsumer { .. } | Action::DeleteConsumer { .. } => {
            machine.config().retention != Retention::Limits
        }
        _ => false,
    };
    may && is_large(machine)
}
