//! What clients send to consumers, and what does not reach them.

use bytes::Bytes;
use jetstream::consumer::ack::AckSubject;
use jetstream::consumer::{AckPolicy, Delivery, status};
use wire::headers::Builder;

use super::Consumers;
use crate::asset::Asset;
use crate::bus::Outgoing;
use crate::inbox::{Request, RequestKind};

impl Consumers {
    /// Hands a client's request to its consumer.
    pub fn request(&mut self, asset: &Asset, request: Request, out: &mut Vec<Outgoing>) {
        if self.has_ended {
            return;
        }
        match request.kind {
            RequestKind::Pull => self.pull(asset, request, out),
            RequestKind::Ack => self.ack(asset, request, out),
            RequestKind::FlowControl => self.flow_control(asset, &request),
            RequestKind::DirectGet => crate::api::direct_get(asset, &request, out),
        }
    }

    fn pull(&mut self, asset: &Asset, request: Request, out: &mut Vec<Outgoing>) {
        let Some(reply) = request.reply else { return };
        if jetstream::api::demands_higher_level(&request.headers) {
            let headers = status::line(status::REQUIRED_API_LEVEL);
            out.push(Outgoing {
                headers,
                ..Outgoing::new(reply, "")
            });
            return;
        }
        let name = last_token(&request.subject).to_owned();
        let now_ns = asset.now_ns();
        let mut actions = Vec::new();
        let found = self.with_source(asset, &name, |consumer, source| {
            let payload = &request.payload;
            consumer
                .delivery
                .pull(now_ns, payload, reply.clone(), source, &mut actions);
        });
        if found.is_none() {
            out.push(nobody_listens(&request.subject, reply));
            return;
        }
        self.perform(asset, &name, actions, out);
        if !self.asked.contains(&name) {
            self.asked.insert(name.clone());
        }
        self.ready.insert(name);
    }

    fn ack(&mut self, asset: &Asset, request: Request, out: &mut Vec<Outgoing>) {
        let Some(ack) = AckSubject::parse(&request.subject) else {
            return;
        };
        let Ok(name) = std::str::from_utf8(ack.consumer) else {
            return;
        };
        let name = name.to_owned();
        let takes_acks = |delivery: &Delivery| delivery.config().ack_policy != AckPolicy::None;
        if !self.delivery(&name).is_some_and(takes_acks) {
            let reply = request.reply;
            out.extend(reply.map(|reply| nobody_listens(&request.subject, reply)));
            return;
        }
        let now_ns = asset.now_ns();
        let mut actions = Vec::new();
        self.with_source(asset, &name, |consumer, source| {
            let reply = request.reply.clone().unwrap_or_default();
            let (token, payload) = (&ack.token, &request.payload);
            consumer
                .delivery
                .ack(now_ns, token, payload, reply, source, &mut actions);
        });
        self.perform(asset, &name, actions, out);
        self.ready.insert(name);
    }

    /// Takes note that nobody was there for a message.
    pub fn undelivered(&mut self, asset: &Asset, message: &Outgoing) {
        let reply = message.reply.as_deref().unwrap_or_default();
        let Some(ack) = AckSubject::parse(reply) else {
            return;
        };
        let Ok(name) = std::str::from_utf8(ack.consumer) else {
            return;
        };
        let (now_ns, stream_seq) = (asset.now_ns(), ack.token.stream_seq);
        self.with_source(asset, name, |consumer, _| {
            let delivery = &mut consumer.delivery;
            delivery.undelivered(now_ns, &message.subject, stream_seq);
        });
        // A push consumer now counts as unbound. If its subscription still exists, no watch fires.
        self.polled.insert(name.to_owned());
        self.ready.insert(name.to_owned());
    }

    fn flow_control(&mut self, asset: &Asset, request: &Request) {
        let mut tokens = request.subject.split(|byte| *byte == b'.').skip(3);
        let name = tokens
            .next()
            .and_then(|token| std::str::from_utf8(token).ok());
        if let Some(name) = name
            && let Some(consumer) = self.by_name.get_mut(name)
        {
            let now_ns = asset.now_ns();
            let (subject, headers) = (&request.subject, &request.headers);
            consumer
                .delivery
                .flow_control_reply(now_ns, subject, headers);
            self.ready.insert(name.to_owned());
        }
    }
}

/// What clients are told of a subject without responders, so that they do not wait.
pub(in crate::lead) fn nobody_listens(subject: &[u8], reply: Bytes) -> Outgoing {
    let headers = Builder::with_status(503, "").add("Nats-Subject", subject);
    Outgoing {
        headers: headers.build().into(),
        ..Outgoing::new(reply, "")
    }
}

fn last_token(subject: &[u8]) -> &str {
    let token = subject
        .rsplit(|byte| *byte == b'.')
        .next()
        .unwrap_or_default();
    std::str::from_utf8(token).unwrap_or_default()
}
