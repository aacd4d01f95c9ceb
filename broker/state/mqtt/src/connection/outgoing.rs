//! Messages to a device: plain ones through a [`Feed`], on their publisher's thread, and stored ones as the store delivers them.

use std::cell::RefCell;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};

use wire::mqtt::{Marks, SOURCE, is_internal};

use super::pending::Pending;
use super::{Host, Machine};
use crate::packet::Version;
use crate::packet::encode::Publish;
use crate::session::{Delivery, Filter, QoS, Request, SubscriptionOptions};
use crate::{properties, sparkplug, topic};

/// The header block of a plain message without properties, which is most of them.
const BARE_BLOCK: &[u8] = b"NATS/1.0\r\nNmqtt-Pub:0\r\n\r\n";
/// Longer properties leave no buffer behind.
const KEEP_BYTES: usize = 64 * 1024;

thread_local! {
    static PARTS: RefCell<Parts> = RefCell::default();
}

#[derive(Default)]
struct Parts {
    topic: Vec<u8>,
    response_topic: Vec<u8>,
    properties: Vec<u8>,
}

/// A message as routing has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Routed<'a> {
    pub subject: &'a [u8],
    /// Empty if there is none.
    pub reply: &'a [u8],
    pub header_len: usize,
    /// The header block and the payload.
    pub body: &'a [u8],
}

/// How PUBLISH packets are written for one connection.
#[derive(Clone, Copy)]
pub(super) struct Format {
    pub version: Version,
    /// The client's Maximum Packet Size.
    pub max_size: usize,
    pub clock: fn() -> u64,
}

impl Format {
    /// Completes `publish`, which has the flags and the payload, and passes it to `write`. False if the message cannot be sent: its
    /// subject is internal or no topic name, or the packet is too large.
    fn render(
        &self,
        subject: &[u8],
        reply: &[u8],
        headers: &[u8],
        publish: Publish<'_>,
        write: impl FnOnce(&Publish<'_>),
    ) -> bool {
        PARTS.with_borrow_mut(|parts| {
            if is_internal(subject) || !topic::from_subject(subject, &mut parts.topic) {
                return false;
            }
            let stamped = sparkplug::is_in_namespace(subject)
                .then(|| sparkplug::stamp_death(subject, publish.payload, (self.clock)()))
                .flatten();
            let mut publish = Publish {
                topic: &parts.topic,
                payload: stamped.as_deref().unwrap_or(publish.payload),
                ..publish
            };
            if self.version == Version::V5 {
                if !reply.is_empty() && topic::from_subject(reply, &mut parts.response_topic) {
                    publish.response_topic = &parts.response_topic;
                }
                if has_properties(headers) {
                    properties::from_headers(headers, &mut parts.properties);
                    publish.properties = &parts.properties;
                }
            }
            let fits = publish.size(self.version) <= self.max_size;
            if fits {
                write(&publish);
            }
            if parts.properties.capacity() > KEEP_BYTES {
                parts.properties = Vec::new();
            }
            fits
        })
    }
}

fn has_properties(headers: &[u8]) -> bool {
    !headers.is_empty() && headers != BARE_BLOCK
}

/// The part of a subscription that takes plain messages from routing and writes them at QoS 0.
pub struct Feed {
    filter: Filter,
    format: Format,
    no_local: AtomicBool,
    identifier: AtomicU32,
    /// Requests to subscribe to its filter that the store has not answered.
    pub(super) unanswered: AtomicU32,
    /// The user may not subscribe to its filter. The session keeps the subscription, but nothing is routed to it.
    pub(super) is_forbidden: AtomicBool,
}

impl Feed {
    pub(super) fn new(filter: Filter, options: &SubscriptionOptions, format: Format) -> Feed {
        Feed {
            filter,
            format,
            no_local: AtomicBool::new(options.no_local),
            identifier: AtomicU32::new(options.identifier),
            unanswered: AtomicU32::new(0),
            is_forbidden: AtomicBool::new(false),
        }
    }

    pub(super) fn set_options(&self, options: &SubscriptionOptions) {
        self.no_local.store(options.no_local, Relaxed);
        self.identifier.store(options.identifier, Relaxed);
    }

    pub fn filter(&self) -> &Filter {
        &self.filter
    }

    pub(super) fn matches(&self, literal: &[u8]) -> bool {
        let mut filters = self.filter.subjects();
        filters.any(|filter| subject::matches(filter, literal)) && !self.filter.hides(literal)
    }

    /// The queue group of a shared subscription; empty for any other. Members with different filters are different groups.
    pub fn queue(filter: &Filter) -> Vec<u8> {
        match &*filter.share {
            [] => Vec::new(),
            share => [topic::SHARE_PREFIX.as_bytes(), share, b"/", &filter.subject].concat(),
        }
    }

    /// Whether it wants a message on a subject that [`Filter::subjects`] match. `is_own`: this connection published it.
    #[inline]
    pub fn wants(&self, subject: &[u8], is_own: bool) -> bool {
        !(self.filter.hides(subject) || is_own && self.no_local.load(Relaxed))
    }

    /// Whether a message with this header block reaches devices through feeds, and not through the store.
    #[inline]
    pub fn is_plain(headers: &[u8]) -> bool {
        !has_properties(headers) || !Marks::read(headers).is_stored()
    }

    /// Passes the message to `write` as a PUBLISH. False if the device cannot take it.
    pub fn render(&self, message: &Routed<'_>, write: impl FnOnce(&Publish<'_>, Version)) -> bool {
        let (headers, payload) = message.body.split_at(message.header_len);
        let has_marks = self.format.version == Version::V5 && has_properties(headers);
        let publish = Publish {
            expiry_seconds: has_marks
                .then(|| Marks::read(headers).expiry_seconds)
                .flatten(),
            identifiers: &[self.identifier.load(Relaxed)],
            payload,
            ..Publish::default()
        };
        let write = |publish: &Publish<'_>| write(publish, self.format.version);
        self.format
            .render(message.subject, message.reply, headers, publish, write)
    }
}

impl Machine {
    /// A message that the user may not receive stays in the store. One that can never be sent goes to another member of its
    /// group, or counts as delivered. So does a denied one at QoS 0, or from a store that cannot withhold it.
    pub(super) fn deliver(&mut self, delivery: &Delivery, host: &mut impl Host) {
        let message = delivery.message.borrowed();
        let is_permitted = host.may_receive(message.subject)
            && !self.is_of_forbidden_subscription(message.subject);
        if !is_permitted && message.qos > QoS::AtMostOnce && host.space().is_some() {
            self.has_withheld = true;
            return host.request(&Request::Withhold(delivery.packet_id));
        }
        let publish = Publish {
            qos: message.qos,
            // Sparkplug asks for the flag also on live deliveries.
            retain: message.retain || sparkplug::is_certificate(message.subject),
            duplicate: delivery.duplicate,
            packet_id: delivery.packet_id,
            expiry_seconds: message.expiry_seconds,
            identifiers: &delivery.identifiers,
            payload: message.payload,
            ..Publish::default()
        };
        let source = message
            .retain
            .then(|| wire::headers::get(message.headers, SOURCE));
        let is_disabled =
            message.retain && message.qos == QoS::ExactlyOnce && self.settings.reject_qos2_publish;
        let is_sent = !is_disabled
            && is_permitted
            && source
                .flatten()
                .is_none_or(|source| host.is_source_allowed(source, message.subject))
            && self.format.render(
                message.subject,
                message.reply,
                message.headers,
                publish,
                |publish| {
                    host.note_delivery(message.reply, publish.payload.len());
                    host.write_publish(publish, self.format.version);
                },
            );
        // An earlier connection may have received a duplicate.
        let may_repeat = !(delivery.duplicate && message.qos == QoS::ExactlyOnce);
        if delivery.packet_id != 0 && !is_sent && may_repeat {
            self.ask(
                &Request::decline(delivery.packet_id),
                Pending::Nothing,
                host,
            );
        }
        if delivery.packet_id != 0 && (!is_sent || message.qos == QoS::AtMostOnce) {
            host.request(&Request::Settle(delivery.packet_id));
        }
    }
}
