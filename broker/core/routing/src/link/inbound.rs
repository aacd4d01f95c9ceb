//! Messages that arrive on a link.

use std::{collections::HashMap, sync::Arc, time::Instant};

use subject::{MatchCache, Matches};
use wire::{Field, headers, route, withdrawn_pulls};

use crate::{
    batch::link_traffic::{self, Direction},
    deliver::{self, NoTrace},
    ingress::{Envelope, Principal, Reach, Refusal, authorize, with_owner},
    link_codec::{self, mqtt},
    model::{
        account::Account,
        delivery::Origin,
        latency::is_measured,
        link::Link,
        message::{Message, Relayed},
        subscription::Sub,
        trace,
    },
    policy::{LinkKind, Source},
    reply_routes::{self, ReplyPrefix},
    request_info, reserved,
    router::Router,
    trace::{Arrival, TraceDecision},
};

/// The size of the match cache per link and account.
const MATCHES_CACHED: u16 = 1024;

/// Receives the messages of one link in one account.
pub struct Inbound {
    account: Arc<Account>,
    cache: MatchCache<Sub>,
}

/// Receives the messages of a link that carries many accounts.
#[derive(Default)]
pub struct InboundByAccount {
    accounts: Vec<Inbound>,
    positions: HashMap<Box<[u8]>, usize>,
    /// The position of the last message's account, which is usually that of the next.
    last: usize,
}

impl InboundByAccount {
    /// A message for an unknown account is dropped.
    pub fn receive(&mut self, router: &Arc<Router>, link: &Link, message: &route::Message<'_>) {
        let Some(name) = message.account.as_deref() else {
            return;
        };
        let last = self.accounts.get(self.last);
        if last.is_none_or(|it| it.account.name().as_bytes() != name) {
            let Some(position) = self.position(router, name) else {
                return;
            };
            self.last = position;
        }
        // Routes and gateways have no permissions to violate, and filtered messages are dropped silently.
        let _ = self.accounts[self.last].receive(router, link, message);
    }

    fn position(&mut self, router: &Router, name: &[u8]) -> Option<usize> {
        self.positions.get(name).copied().or_else(|| {
            let account = router.existing_account(std::str::from_utf8(name).ok()?)?;
            self.positions.insert(name.into(), self.accounts.len());
            self.accounts.push(Inbound::new(router, account));
            Some(self.accounts.len() - 1)
        })
    }
}

impl Inbound {
    pub fn new(router: &Router, account: Arc<Account>) -> Inbound {
        Inbound {
            cache: router.match_cache(&account, MATCHES_CACHED),
            account,
        }
    }

    pub fn receive(
        &mut self,
        router: &Arc<Router>,
        link: &Link,
        received: &route::Message<'_>,
    ) -> Result<(), Refusal> {
        let Inbound { account, cache } = self;
        link_traffic::count(
            account,
            link.kind,
            Direction::Inbound,
            received.message.len(),
        );
        let fields = link_codec::decode(link, received);
        let plain_subject = reply_routes::without_gateway_prefix(&received.subject);
        let envelope = Envelope {
            subject: plain_subject,
            reply: fields.reply.as_deref(),
            shown: fields.shown.as_deref(),
            headers: received.headers(),
            payload: Some(received.payload()),
        };
        let reach = authorize(Principal::Link(link), envelope)?;
        if is_forged_notice(link, account, envelope.reply, received) {
            return Err(Refusal::Filtered);
        }
        // Ignore the prefix from an untrusted link, because a spoke could use it to divert any subject.
        let reply_prefix = fields.reply_prefix.filter(|_| link.is_trusted());
        if let Some(reply) = fields.reply.as_deref() {
            if let Some(prefix) = reply_prefix {
                account.reply_routes.remember(reply, prefix, Instant::now());
                account.expiry.set();
            }
            if is_measured(reply) && !link.kind.is_ingress() {
                router.begin_measurement(account, reply);
            }
        }
        let group = link.ingress_group();
        let is_chosen =
            group.is_none_or(|group| received.queues.iter().any(|name| *name == *group));
        let relayed = Relayed {
            from: link.kind,
            site: fields.site,
            reply_prefix,
            queues: Some(received.queues),
            passes: fields.passes,
            uses_imports: link.kind.is_ingress() && is_chosen,
        };
        let mut attributed = match mqtt::is_request(link, plain_subject) {
            true => mqtt::restrict_inbound(link, received),
            false => attribute_to_spoke(link, account, received, fields.reply),
        };
        if reach == Reach::OwnConsumers {
            let block = match &attributed {
                Some((header_len, body)) => &body[..*header_len],
                None => received.headers(),
            };
            attributed = Some(with_owner(&link.connection, block, received.payload()));
        }
        let (header_len, body) = match &attributed {
            Some((header_len, body)) => (*header_len, &body[..]),
            None => (received.header_len, received.message),
        };
        let message = Message {
            account,
            subject: received.subject,
            shown: fields.shown,
            reply: fields.reply,
            header_len,
            body,
            origin: Origin {
                kind: link.connection.kind,
                connection: link.connection.id,
            },
            chain: None,
            export: None,
            relayed: Some(&relayed),
        };
        let is_for_mesh = |(to, _): (ReplyPrefix, _)| {
            account.mesh.has_gateways() || link.kind == LinkKind::Route && account.mesh.is_own(&to)
        };
        if ReplyPrefix::split(&received.subject).is_some_and(is_for_mesh) {
            deliver::to_requester(&message);
        } else {
            match &account.cached_matches(cache, &message.subject, link.kind.is_ingress()) {
                Ok(matches) => deliver_traced(router, link, &message, matches, None),
                Err(mapped) if is_chosen => deliver_mapped(router, link, &message, relayed, mapped),
                Err(_) => {}
            }
        }
        Ok(())
    }
}

/// A leafnode that dialled this server may stop only the deliveries to its own side.
#[inline]
fn is_forged_notice(
    link: &Link,
    account: &Account,
    reply: Option<&[u8]>,
    received: &route::Message<'_>,
) -> bool {
    !link.is_trusted()
        && reply == Some(withdrawn_pulls::REPLY)
        && deliver::is_forged_notice(account, link, received.payload())
}

/// Services trust the header that names the sender of an imported request, so a spoke may name only its own account
/// there.
#[inline]
fn attribute_to_spoke(
    link: &Link,
    account: &Account,
    received: &route::Message<'_>,
    reply: Option<Field<'_>>,
) -> Option<(usize, Vec<u8>)> {
    if received.header_len == 0 || link.is_trusted() {
        return None;
    }
    if !reply?.starts_with(headers::SERVICE_REPLY.as_bytes()) {
        return None;
    }
    // A client library may take other spellings for this header.
    let name = headers::REQUEST_INFO.as_bytes();
    let mut texts = received.headers().windows(name.len());
    texts.find(|text| text.eq_ignore_ascii_case(name))?;
    let claimed = headers::get(received.headers(), headers::REQUEST_INFO).unwrap_or_default();
    let info = request_info::confine_to_account(account, claimed);
    let block = headers::with_trusted(received.headers(), headers::REQUEST_INFO, info);
    Some(trace::with_block(block, received.payload()))
}

#[cold]
fn deliver_mapped(
    router: &Router,
    link: &Link,
    message: &Message<'_>,
    mut relayed: Relayed<'_>,
    mapped: &[u8],
) {
    let Some(subject) =
        Field::new(mapped).filter(|subject| !reserved::is_closed_to_clients(subject))
    else {
        return;
    };
    if link.ingress_group().is_some() {
        // The hub sent the message to only this server of the cluster. Treat it as coming from a spoke, so that it is
        // forwarded to the others.
        relayed.from = LinkKind::Spoke;
        relayed
            .reply_prefix
            .get_or_insert(message.account.mesh.reply_prefix);
    }
    if link.ingress_group().is_some() || subject != message.subject {
        // The sender chose its queue groups for another subject.
        relayed.queues = None;
    }
    let matches = message.account.matches(&subject);
    let message = Message {
        relayed: Some(&relayed),
        ..*message
    };
    deliver_traced(router, link, &message, &matches, Some(subject));
}

#[inline]
fn deliver_traced(
    router: &Router,
    link: &Link,
    arrived: &Message<'_>,
    matches: &Matches<Sub>,
    mapped: Option<Field<'_>>,
) {
    let message = Message {
        subject: mapped.unwrap_or(arrived.subject),
        ..*arrived
    };
    let block = &message.body[..message.header_len];
    if block.is_empty() || !trace::request::is_possible(block, message.account) {
        deliver::deliver(&message, matches, NoTrace);
        return;
    }
    let arrival = Arrival {
        router,
        connection: &link.connection,
        message: arrived,
        size: message.body.len(),
    };
    // In a mesh, the server where it was published has checked the destination.
    let is_checked = matches!(arrived.source(), Source::Link(kind) if !kind.is_ingress());
    let may_publish = |destination: &[u8]| {
        is_checked
            || !reserved::is_closed_to_clients(destination)
                && !link.filter.is_blocked(destination)
                && (link.is_trusted()
                    || authorize(
                        Principal::Link(link),
                        Envelope::of_subjects(destination, None),
                    )
                    .is_ok())
    };
    match arrival.decide(may_publish) {
        TraceDecision::NotTraced | TraceDecision::Disabled(_) => {
            deliver::deliver(&message, matches, NoTrace);
        }
        TraceDecision::Traced(trace) => {
            if message.subject != arrived.subject {
                trace.mapped(&message.subject);
            }
            deliver::deliver(&message, matches, Some(&trace));
        }
        TraceDecision::Dropped => {}
        TraceDecision::Denied(destination) => {
            let subject = String::from_utf8_lossy(&destination);
            arrival.log_error(format_args!("Publish Violation - Subject {subject:?}"));
        }
    }
}
