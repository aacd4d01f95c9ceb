//! Retained messages between the MQTT session stores of one account. They travel on an internal subject, to which the
//! permissions and exports of the topic do not apply, so no other subscriber may receive them.

use subject::{Location, Matches};
use wire::mqtt::RETAINED_QUEUE;

use super::{NoTrace, hops, queue};
use crate::model::{
    message::Message,
    subscription::{Sub, Target},
};

/// `topic` is the subject of the retained message. The receiving store applies the inbound permissions of the links.
#[cold]
pub(super) fn to_stores(message: &Message<'_>, topic: &[u8], matches: &Matches<Sub>) -> bool {
    let (mut delivered, mut hops) = (false, hops::Hops::new());
    let chosen = message.relayed.and_then(|relayed| relayed.queues);
    for group in matches.queues() {
        let is_sender = message.relayed.is_none() && group.count(Location::Local) > 0;
        let mut members = group.members(Location::Local).chain(group.remote());
        if group.name().starts_with(RETAINED_QUEUE.as_bytes())
            && !is_sender
            && chosen.is_none_or(|chosen| chosen.iter().any(|name| *name == *group.name()))
            && !members.any(|sub| matches!(sub.target, Target::Shadow(_)))
        {
            delivered |= queue::to_one(message, &group, &mut hops, NoTrace);
        }
    }
    hops.retain(|hop| {
        let filter = &hop.link.filter;
        filter.allows_outbound(topic, None) && !filter.permissions.is_private_inbox(topic)
    });
    hops::send(message, &mut hops, NoTrace) || delivered
}
