//! Turns the actions of deliveries into outgoing messages.

use std::time::Duration;

use bytes::Bytes;
use jetstream::consumer::{Action, Delivery, status};
use wire::headers::Builder;

use super::Consumer;
use crate::bus::Outgoing;
use crate::replica::{Replica, advisory};

/// The usual length of the numbers in an ack subject.
const ACK_NUMBERS_BYTES: usize = 48;

impl Consumer {
    /// Turns its delivery's actions into messages.
    pub(super) fn perform(
        &self,
        replica: &Replica,
        name: &str,
        actions: Vec<Action>,
        out: &mut Vec<Outgoing>,
        confirmations: &mut Vec<Outgoing>,
    ) {
        let delivery = &self.delivery;
        record_latency(replica, delivery, &actions);
        // The run's ack subjects and rewritten header blocks share one buffer.
        let ack_bytes = delivery.ack_prefix().fixed_length() + ACK_NUMBERS_BYTES;
        let mut text = Vec::with_capacity(actions.len() * ack_bytes);
        let mut lengths = Vec::with_capacity(actions.len());
        for action in actions {
            match action {
                Action::Deliver {
                    to,
                    message,
                    ack,
                    headers_only,
                    pin_id,
                } => {
                    let start = text.len();
                    delivery.ack_prefix().write(&ack, &mut text);
                    let ack_end = text.len();
                    let (mut headers, mut payload) = (message.headers, message.payload);
                    if headers_only {
                        status::headers_only_block(&headers, payload.len(), &mut text);
                        payload = Bytes::new();
                    }
                    if let Some(id) = pin_id {
                        let block = if headers_only {
                            &text[ack_end..]
                        } else {
                            &headers[..]
                        };
                        headers = Builder::extending(block)
                            .add("Nats-Pin-Id", id)
                            .build()
                            .into();
                        text.truncate(ack_end);
                    }
                    lengths.push((out.len(), ack_end - start, text.len() - ack_end));
                    let shown = Some(message.subject);
                    out.push(Outgoing {
                        subject: to,
                        shown,
                        reply: None,
                        headers,
                        payload,
                    });
                }
                Action::Status { to, reply, headers } => {
                    let reply = (!reply.is_empty()).then_some(reply);
                    let status = Outgoing::status(to, headers);
                    out.push(Outgoing { reply, ..status });
                }
                Action::ConfirmAck { reply } => confirmations.push(Outgoing::new(reply, "")),
                Action::Refused { lacks_memory } => {
                    let reason = match lacks_memory {
                        true => replica.consumer_pressure().1,
                        false => budget::Reason::MaxWaiting,
                    };
                    replica.memory_share().refuse(reason, 1);
                }
                Action::Advisory(event) => out.push(advisory::of_consumer(replica, name, &event)),
            }
        }
        let mut text = Bytes::from(text);
        for (position, ack_bytes, header_bytes) in lengths {
            out[position].reply = Some(text.split_to(ack_bytes));
            if header_bytes > 0 {
                out[position].headers = text.split_to(header_bytes);
            }
        }
    }
}

/// Records the delivery latency of a run, using its middle action as the sample. Redeliveries and replays of older
/// messages are left out, because they do not show the latency of live traffic.
fn record_latency(replica: &Replica, delivery: &Delivery, actions: &[Action]) {
    let stored_ns = |action: &Action| match action {
        Action::Deliver { ack, .. } if ack.deliveries == 1 => Some(ack.time_ns),
        _ => None,
    };
    let (first, second) = actions.split_at(actions.len() / 2);
    if let Some(stored_ns) = second.iter().chain(first).find_map(stored_ns)
        && stored_ns >= delivery.opened_ns()
        && !delivery.config().direct
    {
        let waited_ns = replica.env.now_ns().saturating_sub(stored_ns).max(0);
        let count = actions
            .iter()
            .filter(|it| matches!(it, Action::Deliver { .. }))
            .count();
        let latency = Duration::from_nanos(waited_ns.unsigned_abs());
        replica.env.latencies.delivery.record(latency, count);
    }
}
