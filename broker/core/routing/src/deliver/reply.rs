//! Routes replies to the server that their request's prefix names; see [`crate::reply_routes`].

use subject::Matches;
use wire::Field;

use super::{
    NoTrace, fan_out,
    hops::{self, Hop},
};
use crate::{
    model::{message::Message, subscription::Sub},
    policy::{LinkKind, Source},
    reply_routes::ReplyPrefix,
    reserved,
};

/// Whether a reply must follow its prefix. In a clustered spoke, the detour through another server is skipped once this
/// server can reach the requester through its own hub link.
#[cold]
pub(super) fn needs_redirect(
    message: &Message<'_>,
    prefix: &ReplyPrefix,
    matches: &Matches<Sub>,
) -> bool {
    let is_behind_hub = |sub: &Sub| {
        sub.remote()
            .is_some_and(|(remote, _)| remote.link.kind == LinkKind::Hub)
    };
    !(message.account.mesh.is_own(prefix) && matches.plain().any(is_behind_hub))
}

/// Sends a reply that was published here to the server that its request named.
#[cold]
pub(super) fn redirect(message: &Message<'_>, prefix: ReplyPrefix) -> bool {
    let subject = prefix.prepend_to(&message.subject);
    let Some(subject) = Field::new(&subject) else {
        return false;
    };
    let prefixed = Message {
        subject,
        ..*message
    };
    let mesh = &message.account.mesh;
    match mesh.has_gateways() || mesh.is_own(&prefix) {
        true => to_requester(&prefixed),
        // A hub with gateways subscribes to all such subjects. Without one the prefix leads nowhere.
        false => to_subscribers(&prefixed, true) || to_subscribers(message, false),
    }
}

/// Forwards a message with a prefixed subject one hop towards the server that it names, which republishes it.
#[cold]
pub(crate) fn to_requester(message: &Message<'_>) -> bool {
    let mesh = &message.account.mesh;
    let own = mesh.reply_prefix;
    let Some((to, plain)) = ReplyPrefix::split(&message.subject) else {
        return false;
    };
    let may_leave = !matches!(message.source(), Source::Link(kind) if !kind.is_ingress());
    let link = if to.cluster != own.cluster {
        let Some(gateway) = mesh.gateway_to(&to.cluster).filter(|_| may_leave) else {
            return false;
        };
        Some(gateway)
    } else if to.server != own.server && message.source() != Source::Link(LinkKind::Route) {
        mesh.route_to(&to.server, message.account)
    } else {
        None
    };
    if let Some(link) = link {
        return link.filter.allows_outbound(&message.subject, None)
            && hops::send(message, &mut [Hop::on(&link)], NoTrace);
    }
    let is_plain = |subject: &Field<'_>| !subject.starts_with(reserved::GATEWAY_REPLY);
    let Some(subject) = Field::new(plain).filter(is_plain) else {
        return false;
    };
    let published = Message {
        subject,
        relayed: None,
        ..*message
    };
    to_subscribers(&published, false)
}

fn to_subscribers(message: &Message<'_>, only_hubs: bool) -> bool {
    let matches = message.account.matches(&message.subject);
    if !only_hubs {
        return fan_out(message, &matches, NoTrace);
    }
    let hops = matches
        .plain()
        .filter(|sub| sub.subject().starts_with(reserved::GATEWAY_REPLY));
    let mut hops: Vec<Hop<'_>> = hops.filter_map(|sub| Hop::to(message, sub)).collect();
    hops.retain(|hop| hop.link.kind == LinkKind::Hub);
    hops::send(message, &mut hops, NoTrace)
}
