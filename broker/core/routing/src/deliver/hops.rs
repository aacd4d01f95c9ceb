//! Forwards a message on links: once per link, with the queue groups that were chosen for it.

use std::sync::atomic::Ordering;

use budget::{Reason, Ticket};
use smallvec::SmallVec;
use wire::{Field, oversized::Oversized};

use super::{LINE_OVERHEAD_BYTES, MaybeTrace, line_size, receivers};
use crate::{
    backlog::{self, settle},
    backpressure,
    batch::{
        self,
        link_traffic::{self, Direction},
    },
    link_codec::{encode, reply_prefix, warn_oversized},
    model::{
        connection::traits, imports::StreamLink, link::Link, message::Message, subscription::Sub,
        trace,
    },
    outbound::CONGESTED_BYTES,
    policy::LinkKind,
    reserved,
};

/// One reason to send a message on a link.
#[derive(Clone, Copy)]
pub(super) struct Hop<'a> {
    pub link: &'a Link,
    /// The subscription that the hop serves. `None` for a reply that is routed by its prefix.
    sub: Option<&'a Sub>,
    queue: Option<&'a [u8]>,
    /// The link belongs to an account that imports the message.
    import: Option<&'a StreamLink>,
}

/// Few clusters need more than four hops per message, so this rarely allocates.
pub(super) type Hops<'a> = SmallVec<Hop<'a>, 4>;

impl<'a> Hop<'a> {
    pub fn on(link: &'a Link) -> Hop<'a> {
        Hop {
            link,
            sub: None,
            queue: None,
            import: None,
        }
    }

    /// The hop to a remote subscription, unless the message came from its site or may not reach it.
    #[inline]
    pub fn to(message: &Message<'_>, sub: &'a Sub) -> Option<Hop<'a>> {
        let (remote, import) = sub.remote()?;
        let link = &*remote.link;
        let from = message.relayed.and_then(|relayed| relayed.site);
        let is_echo = from.is_some() && from == remote.site.as_ref().map(|site| site.as_bytes());
        // A message may return to its spoke through an import, because it is then for another account there.
        let is_echo = is_echo && (import.is_none() || link.kind != LinkKind::Spoke);
        if is_echo || link.connection.is_closed() || sub.denies(&message.subject) {
            return None;
        }
        let queue = sub.queue();
        let allows = |subject: &[u8]| {
            let shown = message.shown.as_deref();
            link.filter.allows_outbound(subject, queue)
                && !shown.is_some_and(|shown| link.filter.permissions.denies_delivery(shown, queue))
        };
        let is_allowed = match import {
            None => allows(&message.subject) && !receivers::refuses(message, sub, &link.connection),
            Some(import) => import
                .imported(message)
                .is_some_and(|subject| allows(&subject)),
        };
        is_allowed.then_some(Hop {
            link,
            sub: Some(sub),
            queue,
            import,
        })
    }

    /// Makes the publisher wait if the other server has paused this interest.
    #[inline]
    fn follow_pause(&self, message: &Message<'_>) {
        if let Some(sub) = self.sub
            && sub.is_paused.load(Ordering::Relaxed)
            && let Some(ticket) =
                (message.account.pauses).ticket(sub, line_size(message, 0) + message.body.len())
        {
            backpressure::hold_back(message, sub, ticket);
        }
    }

    fn destination(&self) -> (u64, usize) {
        let import = self
            .import
            .map_or(0, |import| std::ptr::from_ref(import).addr());
        (self.link.connection.id, import)
    }
}

/// Returns whether the message was sent on any link.
pub(super) fn send<F: MaybeTrace>(message: &Message<'_>, hops: &mut [Hop<'_>], traced: F) -> bool {
    hops.iter().for_each(|hop| hop.follow_pause(message));
    if let [hop @ Hop { import: None, .. }] = hops {
        return send_on(message, hop, hop.queue.as_slice(), traced);
    }
    hops.sort_unstable_by_key(Hop::destination);
    let mut is_sent = false;
    for same in hops.chunk_by(|one, other| one.destination() == other.destination()) {
        let queues: SmallVec<&[u8], 2> = same.iter().filter_map(|hop| hop.queue).collect();
        is_sent |= match same[0].import {
            None => send_on(message, &same[0], &queues, traced),
            Some(import) => send_imported(message, &same[0], import, &queues, traced),
        };
    }
    is_sent
}

#[cold]
fn send_imported<F: MaybeTrace>(
    message: &Message<'_>,
    hop: &Hop<'_>,
    import: &StreamLink,
    queues: &[&[u8]],
    traced: F,
) -> bool {
    let (Some(importer), Some(subject)) = (import.importer.upgrade(), import.imported(message))
    else {
        return false;
    };
    let Some(subject) = Field::new(&subject) else {
        return false;
    };
    let message = Message {
        account: &importer,
        subject,
        export: hop.sub.map(|sub| (message.account, sub)),
        ..*message
    };
    if let Some(trace) = traced.trace() {
        trace.exported(&importer, &subject);
        if trace.is_dry_run() {
            return true;
        }
    }
    // Not traced: the peer would report to the importing account, which did not request a trace.
    send_on(&message, hop, queues, super::NoTrace)
}

fn send_on<F: MaybeTrace>(
    message: &Message<'_>,
    hop: &Hop<'_>,
    queues: &[&[u8]],
    traced: F,
) -> bool {
    let (link, connection) = (hop.link, &hop.link.connection);
    if connection.is_closed() {
        return false;
    }
    let marked = match traced.trace() {
        Some(trace) => Some(trace.next_hop(message)),
        None => trace::untraced_hop(message),
    };
    let marked = marked.as_ref().map(|(header_len, body)| Message {
        header_len: *header_len,
        body,
        ..*message
    });
    let message = marked.as_ref().unwrap_or(message);
    if message.body.len() > link.max_message() {
        return refuse_oversized(message, hop, queues);
    }
    if let (Some(reply), true) = (message.reply, connection.has_trait(traits::REPLIES)) {
        connection.grant_reply(&reply);
    }
    // Call these before locking the connection, because they may lock the account's interest. Announcements lock the
    // interest first and then the connection.
    link.note_pull(message, queues);
    let prefix = reply_prefix(link, message);
    let size = line_size(message, message.account.name().len() + LINE_OVERHEAD_BYTES)
        + queues.iter().map(|queue| queue.len() + 1).sum::<usize>();
    let mut out = connection.out.lock();
    let bytes = size + message.body.len();
    if out.pending() > CONGESTED_BYTES
        && !backlog::link::admit(&mut out, connection, message, bytes)
    {
        let ticket = backlog::link::ticket(&out, connection, message);
        drop(out);
        return refuse_overload(message, hop, ticket);
    }
    out.select(message.account.queue_key(), bytes);
    encode(&mut out, size, link, message, prefix, queues);
    out.consumer_deliveries += u64::from(
        message
            .reply
            .as_deref()
            .is_some_and(reserved::is_consumer_reply),
    );
    out.messages += 1;
    out.bytes += message.body.len() as u64;
    let must_flush = settle(&mut out, connection);
    let ticket = backlog::link::ticket_after_append(&mut out, connection, message, bytes);
    drop(out);
    // Exporters and services that flood wait too, because an overflow would lose the messages of every account.
    if let Some(ticket) = ticket {
        backpressure::pause_publisher(message, hop.sub, ticket);
    }
    if let Some(trace) = traced.trace() {
        trace.forwarded(connection);
    }
    if must_flush {
        batch::schedule_flush(connection);
    }
    link_traffic::count(
        message.account,
        link.kind,
        Direction::Outbound,
        message.body.len(),
    );
    true
}

/// Drops a message that an overloaded link does not take.
#[cold]
fn refuse_overload(message: &Message<'_>, hop: &Hop<'_>, ticket: Option<Ticket>) -> bool {
    message.account.share().refuse(Reason::LinkOverload, 1);
    if let Some(ticket) = ticket {
        backpressure::pause_publisher(message, hop.sub, ticket);
    }
    // It counts as lost in transit. Otherwise a requester would be told that there are no responders.
    true
}

/// Drops a message so large that the peer would close the link. If a consumer sent it, the receiver gets a notice
/// instead.
#[cold]
fn refuse_oversized(message: &Message<'_>, hop: &Hop<'_>, queues: &[&[u8]]) -> bool {
    let link = hop.link;
    message.account.share().refuse(Reason::MaxPayload, 1);
    warn_oversized(link, message);
    let Some(reply) = message.reply.filter(|_| message.is_from_consumer()) else {
        return false;
    };
    let oversized = Oversized {
        size: message.body.len(),
        limit: link.max_message(),
        ack_subject: &reply,
    };
    let headers = oversized.to_headers();
    let notice = Message {
        shown: None,
        reply: None,
        header_len: headers.len(),
        body: &headers,
        ..*message
    };
    if link.has_headers {
        send_on(&notice, hop, queues, super::NoTrace);
    }
    // It counts as a delivery, so that the consumer redelivers it on its normal schedule.
    true
}
