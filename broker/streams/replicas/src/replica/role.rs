//! A replica's Raft role, and the state that belongs to its leaderships.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use consensus::Role;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use super::Replica;
use super::epoch::Epochs;
use super::events::Mailbox;
use crate::activity::Activity;
use crate::clock::StreamClock;
use crate::meta::ReplyTo;
use crate::random::Random;

pub(crate) struct RoleState {
    pub(super) current: watch::Sender<Role>,
    /// Counts the changes of the role.
    count: AtomicU64,
    pub(super) epochs: Epochs,
    /// The source of stream time while this replica leads.
    pub(super) clock: Mutex<StreamClock>,
    leadership: Mutex<Leadership>,
}

#[derive(Default)]
struct Leadership {
    /// When the latest leadership began.
    began: Option<Instant>,
    /// When a leadership last ended.
    ended: Option<Instant>,
    /// The requests that created the stream. Its first leader responds to them.
    creations: Vec<ReplyTo>,
    /// Present while the leader's task runs.
    mailbox: Option<Arc<Mailbox>>,
}

impl RoleState {
    pub(super) fn new(random: &Random) -> RoleState {
        RoleState {
            current: watch::Sender::new(Role::Follower { leader: None }),
            count: AtomicU64::new(0),
            epochs: Epochs::new(random),
            clock: Mutex::default(),
            leadership: Mutex::default(),
        }
    }

    pub(super) fn is_leader(&self) -> bool {
        matches!(*self.current.borrow(), Role::Leader { .. })
    }

    /// Changes the role. `prepare_to_lead` runs before other tasks can see a leadership.
    pub(super) fn set(&self, role: Role, activity: &Activity, prepare_to_lead: impl FnOnce()) {
        self.count.fetch_add(1, Ordering::AcqRel);
        match role {
            Role::Leader { .. } => {
                self.leadership.lock().began = Some(Instant::now());
                prepare_to_lead();
            }
            Role::Follower { .. } if self.is_leader() => {
                self.leadership.lock().ended = Some(Instant::now())
            }
            Role::Follower { .. } => {}
        }
        self.publish(role, activity);
    }

    /// Queues the replica under the role's lock, so that no task sees the new role before reports do.
    pub(super) fn publish(&self, role: Role, activity: &Activity) {
        self.current.send_modify(|current| {
            activity.note_change();
            *current = role;
        });
    }

    pub(super) fn mailbox(&self) -> Option<Arc<Mailbox>> {
        self.leadership.lock().mailbox.clone()
    }

    pub(crate) fn set_mailbox(&self, mailbox: Option<Arc<Mailbox>>) {
        self.leadership.lock().mailbox = mailbox;
    }
}

impl Replica {
    /// Identifies the current role for [`Replica::propose_as`]. Read it before the role.
    pub fn role_count(&self) -> u64 {
        self.role.count.load(Ordering::Acquire)
    }

    /// When the current leadership began, if this replica leads.
    pub fn leader_since(&self) -> Option<Instant> {
        self.is_leader()
            .then(|| self.role.leadership.lock().began)?
    }

    /// When this replica last stepped down; `None` if it never has.
    pub fn leadership_ended(&self) -> Option<Instant> {
        self.role.leadership.lock().ended
    }

    /// Keeps a request that created the stream, for the first leader to respond to.
    pub fn add_creation(&self, reply: ReplyTo) {
        self.role.leadership.lock().creations.push(reply);
    }

    pub fn take_creations(&self) -> Vec<ReplyTo> {
        std::mem::take(&mut self.role.leadership.lock().creations)
    }
}
