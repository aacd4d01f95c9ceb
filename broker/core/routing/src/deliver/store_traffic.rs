//! Messages to and from MQTT session stores. Frames contain the messages of any topic, so they reach only the stores and edges
//! that subscribe to exactly their subject: no client, no importing account, and no link with only a wildcard's interest.

use subject::Matches;
use wire::mqtt::{ANNOUNCE, RETAINED, link_rules};

use super::hops::{self, Hop, Hops};
use super::{NoTrace, retained, to_handler};
use crate::model::{message::Message, subscription::Sub};
use crate::policy::{self, LinkKind};

#[inline(never)]
pub(super) fn deliver(message: &Message<'_>, matches: &Matches<Sub>) -> bool {
    let subject: &[u8] = &message.subject;
    if let Some(topic) = subject.strip_prefix(RETAINED.as_bytes()) {
        return retained::to_stores(message, topic, matches);
    }
    if message.relayed.is_some_and(|relayed| relayed.passes != 0) {
        return false;
    }
    // Each leafnode link that a message has crossed has added its rules.
    let headers = &message.body[..message.header_len];
    let stays_in_site = subject == ANNOUNCE.as_bytes() && link_rules(headers).next().is_some();
    let mut delivered = false;
    let mut hops = Hops::new();
    for sub in matches.plain() {
        let is_exact = sub.subject() == subject;
        match sub.remote() {
            None => delivered |= is_exact && to_handler(message, sub, NoTrace),
            Some((remote, None)) => {
                let kind = remote.link.kind;
                let is_meant = match kind {
                    // A gateway may not state its interest subject by subject.
                    LinkKind::Gateway => true,
                    LinkKind::Route => is_exact,
                    LinkKind::Spoke | LinkKind::Hub => is_exact && !stays_in_site,
                };
                if is_meant && policy::rule(message.source(), kind).forwards {
                    hops.extend(Hop::to(message, sub));
                }
            }
            Some((_, Some(_))) => {}
        }
    }
    hops::send(message, &mut hops, NoTrace) || delivered
}
