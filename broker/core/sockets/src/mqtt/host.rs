//! The [`Host`] of one MQTT connection's state machine: its socket, its account and its permissions.

use std::{sync::Arc, time::Duration};

use ::mqtt::{
    capture::{Stream, Unavailable},
    connection::{Feed, Host, JETSTREAM_PREFIX, Routed},
    packet::{Version, encode},
    session::{self, Exclusion, Filter, Request, Space},
};
use bytes::Bytes;
use rand::distr::{Alphanumeric, SampleString};
use routing::{
    connection::Connection,
    deliver::{Encoded, Encoder, Message},
    delivery::OriginKind,
    ingress::{Envelope, Sender},
    outbound::Outbound,
    subscription::{NewSub, Sub, Target},
};
use wire::{Error, Field, client::Publish};

use super::{capture::StreamWriter, relay::StoreHandle};

use super::Mqtt;

/// Characters of a client id that the server assigns.
const ASSIGNED_ID_LEN: usize = 22;
/// The sid suffix of the subscription to `a`, which the filter `a/#` needs besides `a.>`.
const PARENT_SID: &[u8] = b" parent";

pub(super) struct BrokerHost {
    pub mqtt: Arc<Mqtt>,
    pub connection: Arc<Connection>,
    /// Present after the login.
    pub membership: Option<Membership>,
}

/// A connection's state within its account.
pub(super) struct Membership {
    pub sender: Sender,
    pub store: StoreHandle,
    /// Present from the first publish at QoS 1 or 2 for which this server runs JetStream.
    pub writer: Option<Box<StreamWriter>>,
    /// The store is behind a leafnode link, where other users are configured.
    pub is_remote: bool,
    /// See [`Host::source`].
    pub source: Option<Box<str>>,
    /// It has had a shared subscription.
    pub has_shared: bool,
}

impl BrokerHost {
    /// Sends the store the requests of `work` together.
    pub fn batch_requests<T>(&mut self, work: impl FnOnce(&mut Self) -> T) -> T {
        if let Some(membership) = &mut self.membership {
            membership.store.begin_batch();
        }
        let result = work(self);
        if let Some(membership) = &mut self.membership {
            membership.store.end_batch();
        }
        self.flush_writes();
        result
    }

    /// Hands the publishes since the last call to their streams.
    pub fn flush_writes(&mut self) {
        if let Some(membership) = &mut self.membership
            && let Some(writer) = &mut membership.writer
        {
            writer.flush(membership.sender.account().name());
        }
    }

    /// See [`StoreHandle::set_held_bytes`].
    pub fn set_held_bytes(&mut self, bytes: usize) {
        if let Some(membership) = &mut self.membership {
            membership.store.set_held_bytes(bytes);
        }
    }

    /// Removes every routing subscription.
    pub fn drop_subscriptions(&self) {
        let subs = self.connection.subs.lock().take_all();
        subs.iter().for_each(|sub| self.remove(sub));
    }

    fn send(&self, append: impl FnOnce(&mut Outbound)) {
        let connection = &self.connection;
        connection.send_with(|out| {
            // A slow consumer's queue was dropped, perhaps in the middle of a packet.
            if !(connection.is_closed()
                && connection.close_reason() == wire::CloseReason::SlowConsumerPendingBytes)
            {
                append(out);
            }
        });
    }

    fn remove(&self, sub: &Sub) {
        if let (true, Some(membership)) = (sub.close(), &self.membership) {
            membership.sender.account().remove(sub);
        }
    }

    fn unsubscribe_sid(&self, sid: &[u8]) {
        let sub = self.connection.subs.lock().remove(sid);
        if let Some(sub) = sub {
            self.remove(&sub);
        }
    }

    #[cold]
    fn deny(&self, error: &Error) -> bool {
        self.mqtt.shared.log_violation(&self.connection, error);
        false
    }
}

impl Host for BrokerHost {
    fn write(&mut self, size: usize, encode: impl FnOnce(&mut Vec<u8>)) {
        self.send(|out| out.append(size, encode));
    }

    fn write_publish(&mut self, publish: &encode::Publish<'_>, version: Version) {
        let head_size = publish.size(version) - publish.payload.len();
        let head = |buf: &mut Vec<u8>| publish.encode_head(buf, version);
        self.send(|out| out.append_stored(head_size, head, publish.payload));
    }

    fn note_delivery(&mut self, reply: &[u8], payload_size: usize) {
        if !reply.is_empty() {
            self.connection.allow_reply(reply);
        }
        let mut out = self.connection.out.lock();
        out.messages += 1;
        out.bytes += payload_size as u64;
    }

    fn new_client_id(&mut self) -> String {
        Alphanumeric.sample_string(&mut rand::rng(), ASSIGNED_ID_LEN)
    }

    fn identity(&self) -> String {
        let facts = self.connection.facts.lock();
        let login = facts.login.as_deref();
        login.map(identity::Login::identity).unwrap_or_default()
    }

    fn request(&mut self, request: &Request<'_>) {
        if let Some(membership) = &mut self.membership {
            membership.store.send(request);
        }
    }

    fn capturing_stream(&mut self, subject: &[u8]) -> Result<Option<Stream>, Unavailable> {
        let Some(membership) = &mut self.membership else {
            return Ok(None);
        };
        if membership.writer.is_none() {
            let streams = self.mqtt.local_streams();
            let writer = streams.map(|it| StreamWriter::new(it, &membership.store));
            membership.writer = writer.map(Box::new);
        }
        match &mut membership.writer {
            Some(writer) => writer.capturing(membership.sender.account().name(), subject),
            None => Ok(None),
        }
    }

    fn write_to_stream(&mut self, stream: Stream, message: session::Message<Bytes>, number: u64) {
        if let Some(membership) = &mut self.membership
            && let Some(writer) = &mut membership.writer
        {
            writer.add(stream, message, number, &membership.store);
        }
    }

    fn is_congested(&self) -> bool {
        let membership = self.membership.as_ref();
        membership.is_some_and(|membership| membership.store.is_congested())
    }

    fn space(&self) -> Option<Space> {
        self.membership.as_ref()?.store.space()
    }

    fn delay(&mut self, bytes: usize) -> Option<Duration> {
        self.membership.as_mut()?.sender.throttle.delay(b"", bytes)
    }

    fn map(&self, subject: &[u8]) -> Option<Vec<u8>> {
        self.membership.as_ref()?.sender.account().mapped(subject)
    }

    #[inline]
    fn may_publish(
        &mut self,
        subject: &[u8],
        reply: &[u8],
        headers: impl FnOnce() -> Vec<u8>,
    ) -> bool {
        let Some(membership) = &self.membership else {
            return false;
        };
        // A mapping has dropped the message, which is no violation.
        if subject.is_empty() {
            return false;
        }
        // Routing refuses these subjects as the reply subject of any client.
        if subject.starts_with(JETSTREAM_PREFIX) {
            return self.deny(&Error::PublishDenied {
                subject: text(subject),
            });
        }
        let sender = &membership.sender;
        let headers = sender.permissions().is_confined().then(headers);
        let envelope = Envelope {
            headers: headers.as_deref().unwrap_or_default(),
            ..Envelope::of_subjects(subject, non_empty(reply))
        };
        let Err(refusal) = sender.authorize_envelope(envelope) else {
            return true;
        };
        if let Some(error) = refusal.error() {
            let shared = &self.mqtt.shared;
            shared.log_refusal(&self.connection, &error, refusal.breach());
        }
        false
    }

    fn may_subscribe(&mut self, filter: &Filter) -> bool {
        let Some(membership) = &self.membership else {
            return false;
        };
        let (subject, queue) = (&*filter.subject, Feed::queue(filter));
        let queue = non_empty(&queue);
        if !membership
            .sender
            .permissions()
            .can_subscribe(subject, queue)
        {
            return self.deny(&Error::SubscribeDenied {
                subject: text(subject),
                queue: queue.map(text),
            });
        }
        !self.mqtt.shared.limits().has_excess_tokens(subject)
            || self.deny(&Error::TooManyTokens {
                subject: text(subject),
            })
    }

    fn admits_subscription(&self, is_at_limit: bool) -> bool {
        // A device cannot empty the broker, so none of its subscriptions has priority.
        let membership = self.membership.as_ref();
        membership.is_some_and(|membership| {
            membership
                .sender
                .account()
                .admit_subscription(usize::MAX, is_at_limit)
                .is_ok()
        })
    }

    fn source(&self) -> Option<&str> {
        self.membership.as_ref()?.source.as_deref()
    }

    fn is_source_allowed(&self, source: &[u8], subject: &[u8]) -> bool {
        let authenticator = self.mqtt.shared.authenticator();
        let user = std::str::from_utf8(source)
            .ok()
            .and_then(|name| authenticator.configured_permissions(name));
        self.membership
            .as_ref()
            .is_some_and(|membership| membership.is_remote)
            || user.is_some_and(|it| it.can_publish_with_any_client_id(subject))
    }

    fn exclusions(&self, filter: &Filter) -> Vec<Exclusion> {
        let Some(membership) = &self.membership else {
            return Vec::new();
        };
        let queue = Feed::queue(filter);
        let permissions = membership.sender.permissions();
        let (allowed, denied) = permissions.delivery_rules(&filter.subject, non_empty(&queue));
        Exclusion::of(filter, allowed.as_deref(), &denied)
    }

    fn may_receive(&self, subject: &[u8]) -> bool {
        let Some(Membership {
            sender, has_shared, ..
        }) = &self.membership
        else {
            return false;
        };
        let permissions = sender.permissions();
        if permissions.rules().is_none() {
            return true;
        }
        if permissions.is_private_inbox(subject) {
            let names_it =
                |sub: &Sub| subject::matches(sub.subject(), subject) && !sub.denies(subject);
            if !self.connection.subs.lock().iter().any(names_it) {
                return false;
            }
        }
        // The store does not say which subscription matched, so a deny for any matching queue group counts.
        let is_denied_to = |sub: &Sub| {
            sub.queue().is_some() && subject::matches(sub.subject(), subject) && sub.denies(subject)
        };
        permissions.can_deliver(subject, None)
            && !(*has_shared && self.connection.subs.lock().iter().any(is_denied_to))
    }

    #[inline]
    fn publish(&mut self, routed: &Routed<'_>) -> bool {
        let (Some(membership), Some(subject)) = (&mut self.membership, Field::new(routed.subject))
        else {
            return false;
        };
        membership.sender.publish_deferred(&Publish {
            subject,
            reply: Field::new(routed.reply),
            header_len: routed.header_len,
            message: routed.body,
        })
    }

    fn subscribe(&mut self, feed: &Arc<Feed>) {
        let Some(Membership {
            sender, has_shared, ..
        }) = &mut self.membership
        else {
            return;
        };
        *has_shared |= !feed.filter().share.is_empty();
        let (account, permissions) = (sender.account().clone(), sender.permissions().clone());
        let queue = Feed::queue(feed.filter());
        for (subject, sid) in feed.filter().subjects().zip(sids(feed.filter())) {
            // `a/#` needs permission for `a.>`. Without permission for `a`, that subject is skipped.
            if !permissions.can_subscribe(subject, non_empty(&queue)) {
                self.unsubscribe_sid(&sid);
                continue;
            }
            let deny = permissions.delivery_filter(subject, non_empty(&queue));
            if let Some(sub) = self.connection.subs.lock().get(&sid) {
                sub.set_deny(deny);
                continue;
            }
            let encoder = Box::new(FeedEncoder {
                feed: feed.clone(),
                cid: self.connection.id,
            });
            let sub = Sub::new(NewSub {
                target: Target::Encoded(Box::new(Encoded {
                    connection: self.connection.clone(),
                    encoder,
                })),
                subject,
                queue: &queue,
                sid: &sid,
                deny,
                weight: 1,
                gossip: true,
            });
            self.connection.subs.lock().insert(sub.clone());
            account.insert(&sub);
        }
    }

    fn unsubscribe(&mut self, filter: &Filter) {
        for sid in sids(filter) {
            self.unsubscribe_sid(&sid);
        }
    }
}

struct FeedEncoder {
    feed: Arc<Feed>,
    cid: u64,
}

impl Encoder for FeedEncoder {
    fn accepts(&self, message: &Message<'_>) -> bool {
        let origin = message.origin;
        let is_own = origin.connection == self.cid && origin.kind == OriginKind::Client;
        // The store does not receive consumer deliveries, whatever MQTT markers they were stored with.
        self.feed.wants(&message.subject, is_own)
            && (Feed::is_plain(&message.body[..message.header_len]) || message.is_from_consumer())
    }

    fn encode(&self, message: &Message<'_>, out: &mut Outbound) -> bool {
        let routed = Routed {
            subject: message.shown.unwrap_or(message.subject).as_bytes(),
            reply: message.reply.map_or(b"", Field::as_bytes),
            header_len: message.header_len,
            body: message.body,
        };
        self.feed.render(&routed, |publish, version| {
            let head_size = publish.size(version) - publish.payload.len();
            let head = |buf: &mut Vec<u8>| publish.encode_head(buf, version);
            out.append_message(head_size, head, publish.payload, b"");
        })
    }
}

/// The sids of the subscriptions to [`Filter::subjects`].
fn sids(filter: &Filter) -> [Vec<u8>; 2] {
    let sid = match filter.share.is_empty() {
        true => filter.subject.to_vec(),
        false => Feed::queue(filter),
    };
    let parent = [&sid, PARENT_SID].concat();
    [sid, parent]
}

fn non_empty(bytes: &[u8]) -> Option<&[u8]> {
    (!bytes.is_empty()).then_some(bytes)
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
