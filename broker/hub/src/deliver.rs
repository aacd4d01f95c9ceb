//! One message to everyone who wants it.
//!
//! - `deliver` (here): what becomes of each kind of interest.
//! - [`queue`]: which member of a queue group it is.

mod queue;

use std::{cell::RefCell, sync::Arc, time::Instant};

use smallvec::SmallVec;
use subject::Matches;
use wire::{Field, encode};

use crate::{
    account::Account,
    backlog::{is_critical, settle},
    batch,
    connection::{Connection, traits},
    delivery::{Delivery, Origin, OriginKind},
    reserved,
    sharing::{self, Way},
    subscription::{Counted, Sub, Target},
    trace::{self, Missed, Trace},
};

/// Room for verb, sizes and separators of one encoded message besides its variable parts.
const LINE_OVERHEAD_BYTES: usize = 48;
/// How often servers whose members of a queue group have left pass a message on to another one. Each time it takes that one's
/// last member to leave in the same moment, so more would only help messages in a circle.
pub(crate) const PASSES_MAX: u8 = 4;

/// A message on its way through an account.
#[derive(Clone, Copy)]
pub(crate) struct Message<'a> {
    pub account: &'a Arc<Account>,
    /// Decides who gets it.
    pub subject: Field<'a>,
    /// What receivers are shown instead: the subject that a consumer's delivery was stored under.
    pub shown: Option<Field<'a>>,
    pub reply: Option<Field<'a>>,
    pub header_len: usize,
    /// Header block and payload.
    pub body: &'a [u8],
    pub origin: Origin,
    /// By which services it has come from another account.
    pub way: Option<&'a Way<'a>>,
}

impl Message<'_> {
    #[inline]
    pub fn is_from_consumer(&self) -> bool {
        self.shown.is_some()
            || self
                .reply
                .as_deref()
                .is_some_and(reserved::is_consumer_reply)
    }
}

/// Whether a message is followed on its way. Nearly none is: for the others this is [`Unseen`], with which everything
/// about it is left out when the code is compiled.
pub(crate) trait Followed: Copy {
    fn trace(&self) -> Option<&Arc<Trace>>;
}

#[derive(Clone, Copy)]
pub(crate) struct Unseen;

impl Followed for Unseen {
    #[inline(always)]
    fn trace(&self) -> Option<&Arc<Trace>> {
        None
    }
}

impl Followed for Option<&Arc<Trace>> {
    fn trace(&self) -> Option<&Arc<Trace>> {
        *self
    }
}

thread_local! {
    static MATCHES: RefCell<Matches<Sub>> = RefCell::default();
}

/// Another server that gets the message, and for which of its queue groups.
struct Remote<'a> {
    route: &'a Arc<Connection>,
    queues: SmallVec<[&'a [u8]; 2]>,
}

/// Few clusters have more servers, so the list of those that get a message is rarely allocated.
type Remotes<'a> = SmallVec<[Remote<'a>; 4]>;

/// Delivers to all plain subscriptions and to one member of each queue group of `matches`.
/// Returns whether anybody got it.
pub(crate) fn deliver<F: Followed>(
    message: &Message<'_>,
    matches: &Matches<Sub>,
    followed: F,
) -> bool {
    let mut delivered = false;
    let mut remote = Remotes::new();
    for sub in matches.plain() {
        match &sub.target {
            Target::Client(target) => delivered |= to_client(message, sub, target, followed),
            Target::Handler(_) => delivered |= to_handler(message, sub, followed),
            Target::Route(_) if sub.denies(&message.subject) => {}
            Target::Route(route) => add_remote(&mut remote, route, None),
            Target::Service(_) | Target::Shadow(_) => {
                delivered |= to_other_account(message, sub, followed.trace());
            }
        }
    }
    for queue in matches.queues() {
        delivered |= queue::to_one(message, queue, &mut remote, followed);
    }
    if !remote.is_empty() && message.origin.kind != OriginKind::Route {
        delivered |= to_remotes(message, &remote, 0, followed);
    }
    delivered
}

/// [`deliver`] for publishers without a cache of matches.
pub(crate) fn deliver_uncached<F: Followed>(message: &Message<'_>, followed: F) -> bool {
    // Taken, not borrowed: a handler may publish from inside its delivery.
    let mut matches = MATCHES.take();
    message.account.match_into(&message.subject, &mut matches);
    let delivered = deliver(message, &matches, followed);
    matches.clear();
    MATCHES.set(matches);
    delivered
}

/// Delivers what another server sent: to the plain interest here, and to the queue groups that this server was chosen for.
/// If the last member of one has left meanwhile, another server gets the message for it, which is then told how many
/// `passes` there were. Everybody else has it already.
pub(crate) fn deliver_routed<'q, F: Followed>(
    message: &Message<'_>,
    matches: &Matches<Sub>,
    queues: impl Iterator<Item = &'q [u8]>,
    passes: u8,
    followed: F,
) {
    if passes == 0 {
        for sub in matches.plain() {
            to_local(message, sub, followed);
        }
    }
    let mut remote = Remotes::new();
    for name in queues {
        if let Some(queue) = matches.queues().iter().find(|queue| queue.name == name)
            && !queue::to_local_member(message, queue, followed)
        {
            queue::pass_on(message, queue, &mut remote);
        }
    }
    if !remote.is_empty() && passes < PASSES_MAX {
        to_remotes(message, &remote, passes + 1, followed);
    }
}

/// Gives the message to one subscription of this server.
pub(crate) fn to_local<F: Followed>(message: &Message<'_>, sub: &Sub, followed: F) -> bool {
    match &sub.target {
        Target::Client(target) => to_client(message, sub, target, followed),
        Target::Handler(_) => to_handler(message, sub, followed),
        Target::Service(_) | Target::Shadow(_) => to_other_account(message, sub, followed.trace()),
        Target::Route(_) => false,
    }
}

/// Out of line: few accounts import anything.
#[cold]
fn to_other_account(message: &Message<'_>, sub: &Sub, trace: Option<&Arc<Trace>>) -> bool {
    if sub.is_closed() {
        return false;
    }
    match &sub.target {
        Target::Service(link) => sharing::request(message, link, trace),
        Target::Shadow(shadow) => sharing::to_importer(message, shadow, sub.subject(), trace),
        Target::Client(_) | Target::Handler(_) | Target::Route(_) => false,
    }
}

fn to_handler<F: Followed>(message: &Message<'_>, sub: &Sub, followed: F) -> bool {
    let Target::Handler(handler) = &sub.target else {
        return false;
    };
    let reply = message.reply.as_deref().unwrap_or_default();
    if sub.is_closed() || (message.is_from_consumer() && !handler.reads_consumers()) {
        return false;
    }
    let delivery = Delivery {
        account: message.account,
        subject: message.shown.unwrap_or(message.subject).as_bytes(),
        routed: &message.subject,
        reply,
        body: message.body,
        header_len: message.header_len,
        origin: message.origin,
        trace: followed.trace(),
        way: message.way,
    };
    match followed.trace() {
        Some(trace) if trace.is_rehearsal() => handler.rehearse(&delivery),
        _ => handler.deliver(&delivery),
    }
    true
}

#[inline]
fn to_client<F: Followed>(
    message: &Message<'_>,
    sub: &Sub,
    target: &Arc<Connection>,
    followed: F,
) -> bool {
    let takes = target.is_open() || takes_still(message, target);
    if sub.is_closed() || !takes || !may_receive(message, sub, target) {
        if let Some(trace) = followed.trace() {
            trace.missed(target, sub, why_not(message, sub, target));
        }
        return false;
    }
    if let Some(trace) = followed.trace()
        && trace.is_rehearsal()
    {
        trace.reached(target, sub);
        return true;
    }
    let Some(sid) = sub.sid_field() else {
        return false;
    };
    let with_headers = message.header_len > 0 && target.has_trait(traits::HEADERS);
    let body = if with_headers {
        message.body
    } else {
        &message.body[message.header_len..]
    };
    let mut out = target.out.lock();
    let Some(counted) = sub.count_delivery() else {
        drop(out);
        if let Some(trace) = followed.trace() {
            let why = match sub.is_closed() {
                true => Missed::SubscriptionClosed,
                false => Missed::LimitReached,
            };
            trace.missed(target, sub, why);
        }
        return false;
    };
    // Before the request is queued: another thread may flush it, and the response arrive, at once.
    if let (Some(reply), true) = (message.reply, target.has_trait(traits::REPLIES)) {
        target.grant_reply(&reply);
    }
    let size = line_size(message, sid.len()) + body.len();
    out.append(size, |buf| {
        let subject = message.shown.unwrap_or(message.subject);
        if with_headers {
            encode::hmsg(buf, subject, sid, message.reply, message.header_len, body);
        } else {
            encode::msg(buf, subject, sid, message.reply, body);
        }
    });
    out.messages += 1;
    out.bytes += body.len() as u64;
    let promised = settle(&mut out, target);
    drop(out);
    if let Some(trace) = followed.trace() {
        trace.reached(target, sub);
    }
    if promised {
        batch::promise(target);
    }
    if counted == Counted::Last {
        finish(message.account, sub, target);
    }
    true
}

/// Whether a connection that is not simply open takes a message. One that is too far behind does not where its publisher
/// could only wait for it.
#[cold]
fn takes_still(message: &Message<'_>, target: &Connection) -> bool {
    if target.is_closed() {
        return false;
    }
    let is_full = target.has_trait(traits::MISSES) && is_critical(&target.out.lock(), target);
    target.set_full(is_full);
    !is_full || message.origin.kind != OriginKind::Client
}

/// `echo`, and denied subjects inside a wildcard subscription.
#[inline(always)]
fn may_receive(message: &Message<'_>, sub: &Sub, target: &Connection) -> bool {
    if message.origin.connection == target.id
        && message.origin.kind == OriginKind::Client
        && !target.has_trait(traits::ECHO)
    {
        return false;
    }
    !sub.denies_delivery(&message.subject, message.shown.as_deref())
}

/// Why [`to_client`] does not deliver, for who follows the message.
fn why_not(message: &Message<'_>, sub: &Sub, target: &Connection) -> Missed {
    if sub.denies(&message.subject) {
        Missed::Denied
    } else if sub.is_closed() {
        Missed::SubscriptionClosed
    } else if target.is_closed() {
        Missed::ClientClosed
    } else if !target.is_open() {
        Missed::Behind
    } else {
        Missed::NoEcho
    }
}

/// The subscription has had all the messages it asked for.
#[cold]
fn finish(account: &Account, sub: &Sub, target: &Connection) {
    if sub.close() {
        target.forget(sub);
        account.remove(sub);
    }
}

fn line_size(message: &Message<'_>, sid: usize) -> usize {
    LINE_OVERHEAD_BYTES
        + message.subject.len()
        + message.shown.map_or(0, |shown| shown.len())
        + message.reply.map_or(0, |reply| reply.len())
        + sid
}

fn add_remote<'a>(remote: &mut Remotes<'a>, route: &'a Arc<Connection>, queue: Option<&'a [u8]>) {
    match remote
        .iter_mut()
        .find(|known| Arc::ptr_eq(known.route, route))
    {
        Some(known) => known.queues.extend(queue),
        None => remote.push(Remote {
            route,
            queues: queue.into_iter().collect(),
        }),
    }
}

/// Sends the message to other servers; see [`deliver_routed`] for `passes`.
fn to_remotes<F: Followed>(
    message: &Message<'_>,
    remote: &Remotes<'_>,
    passes: u8,
    followed: F,
) -> bool {
    let mut sent = 0;
    for Remote { route, queues } in remote {
        if route.is_closed() {
            continue;
        }
        let marked = match followed.trace() {
            Some(trace) => Some(trace.next_hop(message)),
            None => trace::untraced_hop(message),
        };
        let marked = marked.as_ref().map(|(header_len, body)| Message {
            header_len: *header_len,
            body,
            ..*message
        });
        let message = marked.as_ref().unwrap_or(message);
        let mut out = route.out.lock();
        let size = line_size(message, message.account.name().len())
            + queues.iter().map(|queue| queue.len() + 1).sum::<usize>()
            + message.body.len();
        out.append(size, |buf| {
            crate::route::encode_message(buf, message, queues, passes)
        });
        out.messages += 1;
        out.bytes += message.body.len() as u64;
        let promised = settle(&mut out, route);
        drop(out);
        if let Some(trace) = followed.trace() {
            trace.forwarded(route);
        }
        if promised {
            batch::promise(route);
        }
        sent += 1;
    }
    let tally = &message.account.routed_out;
    tally.add(sent, sent * message.body.len() as u64);
    sent > 0
}

impl Connection {
    /// Appends control bytes (`+OK`, `PONG`, `-ERR`, `INFO` …) behind what already waits.
    pub fn send(self: &Arc<Connection>, size: usize, encode: impl FnOnce(&mut Vec<u8>)) {
        let mut out = self.out.lock();
        out.append(size, encode);
        let promised = settle(&mut out, self);
        drop(out);
        if promised {
            batch::promise(self);
        }
    }

    /// Whether this connection was asked for an answer on `subject`; if so it is counted.
    pub fn may_reply(&self, subject: &[u8]) -> bool {
        self.has_trait(traits::REPLIES)
            && self
                .replies
                .lock()
                .as_mut()
                .is_some_and(|grants| grants.take(subject, Instant::now()))
    }

    #[cold]
    fn grant_reply(&self, reply: &[u8]) {
        if let Some(grants) = self.replies.lock().as_mut() {
            grants.grant(reply, Instant::now());
        }
    }
}
