//! Tells the reader of a connection which full queues its messages went to, so that their publishers wait.
//!
//! A client is paused with a [`Ticket`]. A link that carries the messages of many clients is never paused: the server at
//! its other end gets a [`Notice`], and pauses those of its publishers that send to that subscription.
//!
//! Only queues inside or between brokers issue tickets. A subscriber causes only the bounded stall for its [`Lag`].

use std::{
    cell::{Cell, RefCell},
    sync::{Arc, atomic::Ordering::Relaxed},
};

use budget::Ticket;

use crate::{
    batch,
    import_chain::{self, Crossing},
    model::{account::Account, delivery::OriginKind, message::Message, subscription::Sub},
};

/// Limit on the notices of one read. A subscription beyond the limit gets its notice with a later message.
const NOTICES_MAX: usize = 64;

/// How far behind the slowest subscriber of a read is.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Lag {
    #[default]
    None,
    /// The receiver is a client with more than one write queued.
    Backlog,
    /// The receiver's backlog is large enough to slow publishers down.
    Behind,
    /// The receiver is about to be closed, or to lose messages.
    Critical,
}

/// A subscription whose queue is full.
pub struct Notice {
    pub account: Arc<Account>,
    pub sub: Sub,
    pub ticket: Ticket,
}

/// The backpressure that the messages of one read have encountered.
#[derive(Default)]
pub struct Feedback {
    pub lag: Lag,
    /// The ticket of the longest queue. Urgent tickets take precedence.
    pub ticket: Option<Ticket>,
    /// Empty unless the messages came over a link.
    pub notices: Vec<Notice>,
}

thread_local! {
    static IS_WATCHED: Cell<bool> = const { Cell::new(false) };
    static IS_URGENT: Cell<bool> = const { Cell::new(false) };
    static FEEDBACK: RefCell<Feedback> = RefCell::default();
}

/// Runs `read` as one [batch](batch::run), and returns the backpressure that its messages encountered.
pub fn watch<R>(read: impl FnOnce() -> R) -> (R, Feedback) {
    /// Clears the thread's state even after a panic, so that its next connection inherits nothing.
    struct Watch;
    impl Drop for Watch {
        fn drop(&mut self) {
            IS_WATCHED.set(false);
            IS_URGENT.set(false);
            FEEDBACK.take();
        }
    }
    IS_WATCHED.set(true);
    let _watch = Watch;
    (batch::run(read), FEEDBACK.take())
}

/// Whether the reader must wait before it processes the next message in its buffer.
#[inline]
pub fn must_stop() -> bool {
    IS_URGENT.get() || batch::must_yield()
}

/// Whether a message must wait before it is published, because it would go to a paused link whose window is full.
/// Backpressure normally delays only the following messages, which would let every publisher send one large message
/// despite the pause.
#[cold]
pub fn must_wait_before(account: &Account, subject: &[u8], bytes: usize) -> bool {
    if !IS_WATCHED.get() || account.pauses.is_empty() {
        return false;
    }
    let matches = account.matches(subject);
    let paused = matches.plain().filter(|sub| sub.is_paused.load(Relaxed));
    let mut tickets = paused.filter_map(|sub| account.pauses.ticket(sub, bytes));
    if let Some(ticket) = tickets.find(|ticket| ticket.is_urgent && !ticket.is_ready()) {
        IS_URGENT.set(true);
        FEEDBACK.with_borrow_mut(|feedback| feedback.ticket = Some(ticket));
    }
    must_stop()
}

pub(crate) fn note_lag(lag: Lag) {
    if IS_WATCHED.get() {
        FEEDBACK.with_borrow_mut(|feedback| feedback.lag = feedback.lag.max(lag));
    }
}

/// Makes the publisher of a message wait, because the queue that `sub` leads to is full.
#[cold]
pub(crate) fn hold_back(message: &Message<'_>, sub: &Sub, ticket: Ticket) {
    if !is_foreign(message) {
        pause_publisher(message, Some(sub), ticket);
    } else if must_pause(message, &ticket) && message.account.share().is_congested() {
        // Before it has to drop messages, such a queue causes the same stall that the account's subscribers could.
        note_lag(Lag::Critical);
    }
}

/// A sender does not choose who imports its messages or calls its service, so the queues of those accounts must not stop it.
/// They may stop a consumer that delivers to a subject of their own.
pub(crate) fn is_foreign(message: &Message<'_>) -> bool {
    let is_delivery =
        |exported: &Sub| message.is_from_consumer() && subject::is_literal(exported.subject());
    (message.export).is_some_and(|(_, exported)| !is_delivery(exported))
        || import_chain::includes(message.chain, Crossing::Response)
}

fn must_pause(message: &Message<'_>, ticket: &Ticket) -> bool {
    message.origin.kind != OriginKind::System && IS_WATCHED.get() && !ticket.is_ready()
}

/// Makes the publisher of a message wait, whatever its account. One on another server is paused by a notice for `sub`.
#[cold]
pub(crate) fn pause_publisher(message: &Message<'_>, sub: Option<&Sub>, ticket: Ticket) {
    if !must_pause(message, &ticket) {
        return;
    }
    FEEDBACK.with_borrow_mut(|feedback| {
        let notices = &mut feedback.notices;
        if let Some((account, sub)) = message.export.or(sub.map(|sub| (message.account, sub)))
            && message.relayed.is_some()
            && notices.len() < NOTICES_MAX
            && notices.iter().all(|notice| notice.sub != *sub)
        {
            notices.push(Notice {
                account: account.clone(),
                sub: sub.clone(),
                ticket: ticket.clone(),
            });
        }
        // A consumer has its own flow control, whose requests and responses must not wait on a paused link.
        if message.is_from_consumer() && !message.account.share().is_congested() {
            return;
        }
        let rank = |ticket: &Ticket| (ticket.is_urgent, ticket.backlog);
        if feedback.ticket.as_ref().map(rank) <= Some(rank(&ticket)) {
            IS_URGENT.set(ticket.is_urgent);
            feedback.ticket = Some(ticket);
        }
    });
}
