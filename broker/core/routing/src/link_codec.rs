//! Encodes and decodes messages on links, including two values that the protocols have no field for: the subject that a
//! consumer's delivery was stored under, and on routes how often it was passed on for a queue group.

pub(crate) mod mqtt;

use std::sync::LazyLock;

use wire::{
    Field, leaf,
    route::{self, FIELDS_BYTES_MAX, encode::Address},
};

use crate::{
    model::{
        link::{Dialect, Link},
        message::{Message, PASSES_MAX},
    },
    outbound::Outbound,
    policy::LinkKind,
    rate::Rate,
    reply_routes::ReplyPrefix,
    reserved,
};

/// How the stored subject follows an ack subject in the reply field.
#[derive(Clone, Copy)]
struct ShownMark {
    byte: u8,
    /// The mark counts only after this many dots; the names before them may contain it.
    after_dots: usize,
}

const ON_ROUTES: ShownMark = ShownMark {
    byte: 0x01,
    after_dots: 6,
};
/// nats-server's notation.
const ON_OTHER_LINKS: ShownMark = ShownMark {
    byte: b'@',
    after_dots: 8,
};
/// Separates the passes from the site in the origin field of a route.
const SITE_MARK: u8 = b':';

const WARNINGS_PER_SECOND: u64 = 1;
static WARNINGS: LazyLock<Rate> = LazyLock::new(Rate::new);

impl Link {
    fn shown_mark(&self) -> ShownMark {
        match self.dialect {
            Dialect::Route {
                is_nats_server: false,
                ..
            } => ON_ROUTES,
            _ => ON_OTHER_LINKS,
        }
    }
}

/// The decoded origin and reply fields of a message.
pub(crate) struct Fields<'a> {
    pub site: Option<&'a [u8]>,
    pub passes: u8,
    pub reply_prefix: Option<ReplyPrefix>,
    pub reply: Option<Field<'a>>,
    pub shown: Option<Field<'a>>,
}

#[inline]
pub(crate) fn decode<'a>(link: &'a Link, message: &route::Message<'a>) -> Fields<'a> {
    let (passes, site) = match (link.site(), message.origin.map(Field::as_bytes)) {
        (Some(site), _) => (0, Some(site.as_bytes())),
        (None, None) => (0, None),
        (None, site) if link.is_nats_server_route() => (0, site),
        (None, Some([digit])) => (digit.wrapping_sub(b'0').clamp(1, PASSES_MAX), None),
        (None, Some([digit, SITE_MARK, site @ ..])) => {
            (digit.wrapping_sub(b'0').min(PASSES_MAX), Some(site))
        }
        (None, Some(_)) => (PASSES_MAX, None),
    };
    let split = message
        .reply
        .and_then(|reply| ReplyPrefix::split(reply.as_bytes()));
    let reply = split.map_or(message.reply, |(_, reply)| Field::new(reply));
    let (reply, shown) = reply.map_or((None, None), |reply| split_shown(reply, link.shown_mark()));
    Fields {
        site,
        passes,
        reply_prefix: split.map(|(prefix, _)| prefix),
        reply,
        shown,
    }
}

/// Splits the reply field into reply subject and shown subject. Only an ack subject is followed by one: clients cannot
/// use those as reply subjects, so what they write is never split.
fn split_shown(field: Field<'_>, mark: ShownMark) -> (Option<Field<'_>>, Option<Field<'_>>) {
    let text = field.as_bytes();
    let is_ack = text.starts_with(reserved::ACK);
    let names_end = is_ack.then(|| memchr::memchr_iter(b'.', text).nth(mark.after_dots - 1));
    let at = names_end
        .flatten()
        .and_then(|end| Some(end + memchr::memchr(mark.byte, &text[end..])?));
    match at {
        None => (Some(field), None),
        Some(at) => (Field::new(&text[..at]), Field::new(&text[at + 1..])),
    }
}

/// Whether the other end of a route would read a stored subject out of this reply subject.
pub(crate) fn has_route_mark(reply: &[u8]) -> bool {
    reply.starts_with(reserved::ACK) && reply.contains(&ON_ROUTES.byte)
}

/// The prefix of the reply subject on this link; see [`crate::reply_routes`].
#[inline]
pub(crate) fn reply_prefix(link: &Link, message: &Message<'_>) -> Option<ReplyPrefix> {
    let reply = message.reply?;
    let arrived_with = message.relayed.and_then(|relayed| relayed.reply_prefix);
    let mesh = &message.account.mesh;
    match link.dialect {
        Dialect::Route { knows_sites, .. } => arrived_with.filter(|_| knows_sites),
        // Without gateways, a prefix of this cluster means nothing outside it.
        Dialect::Leaf { .. } => {
            arrived_with.filter(|prefix| mesh.has_gateways() || !mesh.is_own(prefix))
        }
        Dialect::Gateway { .. } => arrived_with.or_else(|| {
            let account = message.account;
            let own = account
                .has_new_interest(&reply)
                .then_some(mesh.reply_prefix);
            // Prefer a remembered prefix, because a service may relay a request with the unprefixed reply subject that
            // it received.
            account.reply_routes.get(&reply).or(own)
        }),
    }
}

/// Writes a message for another server, which serves `queues` for it.
///
/// A line that the other server refuses would close a link that others share. So a message whose subjects alone are too
/// long is dropped. Queue groups that do not fit one line follow in further ones on a route, and are left out elsewhere.
pub(crate) fn encode(
    out: &mut Outbound,
    line_size: usize,
    link: &Link,
    message: &Message<'_>,
    prefix: Option<ReplyPrefix>,
    mut queues: &[&[u8]],
) {
    let composed = composed_reply(link, message, prefix);
    let reply = composed.as_deref().map_or(message.reply, Field::new);
    let (mut passes, site) = match (&link.dialect, message.relayed) {
        (Dialect::Route { knows_sites, .. }, Some(relayed)) => {
            let is_passed_on = relayed.from == LinkKind::Route;
            (
                relayed.passes + u8::from(is_passed_on),
                relayed.site.filter(|_| *knows_sites),
            )
        }
        _ => (0, None),
    };
    let name = message.account.name();
    let len = |text: Option<&[u8]>| text.map_or(0, <[u8]>::len);
    let fixed_bytes = name.len() + message.subject.len() + len(reply.as_deref()) + len(site);
    let (Some(account), Some(spare_bytes)) = (
        Field::new(name.as_bytes()),
        FIELDS_BYTES_MAX.checked_sub(fixed_bytes),
    ) else {
        return warn_unroutable(name, "message");
    };
    let (headers, payload) = message.body.split_at(message.header_len);
    let restricted = match mqtt::is_request(link, &message.subject) {
        true => mqtt::restrict_outbound(link, headers, payload),
        false => None,
    };
    let (header_len, body) = match (link.has_headers, &restricted) {
        (true, Some((header_len, body))) => (*header_len, &body[..]),
        (true, None) => (message.header_len, message.body),
        (false, _) => (0, payload),
    };
    let has_passes = !link.is_nats_server_route();
    // Without a pass count, do not forward a message a second time: nats-server would deliver it to its plain
    // subscribers again.
    while has_passes || passes == 0 {
        let (now, later) = queues.split_at(fitting(queues, spare_bytes));
        let mut origin = smallvec::SmallVec::<u8, 64>::new();
        if has_passes && (passes > 0 || site.is_some()) {
            origin.push(b'0' + passes);
            origin.extend(site.map(|_| SITE_MARK));
        }
        origin.extend_from_slice_copy(site.unwrap_or_default());
        let to = Address {
            origin: Field::new(&origin),
            account: Some(account),
            subject: message.subject,
            reply,
            queues: now.iter().copied().filter_map(Field::new),
        };
        let line = |buf: &mut Vec<u8>| match link.dialect {
            Dialect::Leaf { .. } => leaf::msg_line(buf, to, header_len, body.len()),
            Dialect::Route { .. } | Dialect::Gateway { .. } => {
                route::encode::msg_line(buf, to, header_len, body.len())
            }
        };
        out.append_message(line_size, line, body, b"\r\n");
        queues = match later {
            [_, ..] if link.kind != LinkKind::Route => return warn_unroutable(name, "message"),
            [_too_long, rest @ ..] if now.is_empty() => {
                warn_unroutable(name, "message");
                rest
            }
            later => later,
        };
        if queues.is_empty() {
            return;
        }
        passes = passes.max(1);
    }
}

/// The reply field, if it is more than the reply subject.
#[inline]
fn composed_reply(
    link: &Link,
    message: &Message<'_>,
    prefix: Option<ReplyPrefix>,
) -> Option<Vec<u8>> {
    let reply = message.reply?;
    let shown = message.shown.filter(|_| reply.starts_with(reserved::ACK));
    let with_shown = shown.map(|shown| [&*reply, &*shown].join(&link.shown_mark().byte));
    match prefix {
        Some(prefix) => Some(prefix.prepend_to(with_shown.as_deref().unwrap_or(&reply))),
        None => with_shown,
    }
}

/// How many of the first queue groups fit, each with its separator.
fn fitting(queues: &[&[u8]], spare_bytes: usize) -> usize {
    let mut bytes = 0;
    let fits = |queue: &&&[u8]| {
        bytes += queue.len() + 1;
        bytes <= spare_bytes
    };
    queues.iter().take_while(fits).count()
}

#[cold]
pub(crate) fn warn_unroutable(account: &str, what: &str) {
    if WARNINGS.allows(WARNINGS_PER_SECOND) {
        tracing::warn!(
            account,
            "{what} not sent to other servers: its names contain whitespace or exceed {FIELDS_BYTES_MAX} bytes"
        );
    }
}

pub(crate) fn warn_oversized(link: &Link, message: &Message<'_>) {
    if WARNINGS.allows(WARNINGS_PER_SECOND) {
        tracing::warn!(
            account = message.account.name(),
            subject = ?String::from_utf8_lossy(&message.shown.unwrap_or(message.subject)),
            lid = link.connection.id,
            "message of {} bytes not sent on a leafnode link: the remote server's maximum payload allows {}",
            message.body.len(),
            link.max_message(),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_mark_after_an_ack_subject_is_one() {
        for (text, reply, shown) in [
            ("inbox\x01other", "inbox\x01other", ""),
            ("\x01other", "\x01other", ""),
            ("a.b.c.d.e\x01other", "a.b.c.d.e\x01other", ""),
            (
                "$JS.ACK._.H.S\x01.C\x01x.1.2.3.4.5\x01a",
                "$JS.ACK._.H.S\x01.C\x01x.1.2.3.4.5",
                "a",
            ),
            ("$JS.ACK.S.C.1.2.3.4.5", "$JS.ACK.S.C.1.2.3.4.5", ""),
            (
                "$JS.ACK.S.C.1.2.3.4.5\x01a\x01b",
                "$JS.ACK.S.C.1.2.3.4.5",
                "a\x01b",
            ),
            (
                "$JS.ACK.S\x01.C\x01x.1.2.3.4.5\x01a",
                "$JS.ACK.S\x01.C\x01x.1.2.3.4.5",
                "a",
            ),
        ] {
            let [text, reply, shown] = [text, reply, shown].map(|text| Field::new(text.as_bytes()));
            assert_eq!(split_shown(text.unwrap(), ON_ROUTES), (reply, shown));
        }
    }
}
