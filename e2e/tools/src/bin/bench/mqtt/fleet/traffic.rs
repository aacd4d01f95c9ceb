//! Publishes numbered messages, and checks that exactly those arrive, in order.

use std::ops::Range;

use e2e::mqtt::{Client, Message, PUBACK, PUBCOMP, PUBREC, PUBREL, Packet, ack};
use futures::FutureExt as _;

use crate::{Outcome, ensure};

#[derive(Clone, Copy)]
pub struct Traffic<'a> {
    pub topic: &'a str,
    pub qos: u8,
    /// Of each payload, which begins with its number in eight bytes.
    pub bytes: usize,
}

impl Traffic<'_> {
    fn payload(&self, number: usize) -> Vec<u8> {
        let mut payload = vec![number as u8; self.bytes];
        payload[..8].copy_from_slice(&(number as u64).to_be_bytes());
        payload
    }

    /// Sends `batch` messages in one write, and the next when all of them are complete.
    pub async fn publish(
        &self,
        client: &mut Client,
        numbers: Range<usize>,
        batch: usize,
    ) -> Outcome<()> {
        for first in numbers.clone().step_by(batch) {
            let end = numbers.end.min(first + batch);
            let mut output = Vec::new();
            for number in first..end {
                let message = Message::new(self.topic, self.payload(number), self.qos);
                output.extend(
                    message
                        .numbered(client.new_packet_id())
                        .encode(client.version),
                );
            }
            let mut incomplete = if self.qos == 0 { 0 } else { end - first };
            while incomplete > 0 {
                match next(client, &mut output).await? {
                    Packet::Ack(PUBREC, id, 0) => output.extend(ack(PUBREL, id)),
                    Packet::Ack(PUBACK | PUBCOMP, _, 0) => incomplete -= 1,
                    other => return Err(format!("the publisher got {other:?}").into()),
                }
            }
            client.send(output).await;
        }
        Ok(())
    }

    pub async fn receive(&self, client: &mut Client, mut numbers: Range<usize>) -> Outcome<()> {
        let mut output = Vec::new();
        let mut unreleased = 0_usize;
        while !numbers.is_empty() || unreleased > 0 {
            match next(client, &mut output).await? {
                Packet::Publish(message) => {
                    self.check(&message, numbers.next())?;
                    match self.qos {
                        0 => {}
                        1 => output.extend(ack(PUBACK, message.packet_id)),
                        _ => {
                            unreleased += 1;
                            output.extend(ack(PUBREC, message.packet_id));
                        }
                    }
                }
                Packet::Ack(PUBREL, id, 0) if unreleased > 0 => {
                    unreleased -= 1;
                    output.extend(ack(PUBCOMP, id));
                }
                other => return Err(format!("the subscriber got {other:?}").into()),
            }
        }
        client.send(output).await;
        Ok(())
    }

    fn check(&self, message: &Message, number: Option<usize>) -> Outcome<()> {
        let has_payload = number.is_some_and(|it| message.payload == self.payload(it));
        let has_envelope = message.topic == self.topic && message.qos == self.qos;
        ensure(has_payload && has_envelope, || {
            let found = message
                .payload
                .first_chunk()
                .copied()
                .map(u64::from_be_bytes);
            format!(
                "expected message {number:?} of {}, but got {found:?} of {} with {} bytes at QoS {}",
                self.topic,
                message.topic,
                message.payload.len(),
                message.qos
            )
        })
    }
}

/// The next packet. The output is sent only if there is none yet, so that responses share their writes.
async fn next(client: &mut Client, output: &mut Vec<u8>) -> Outcome<Packet> {
    let ready = client.next().now_or_never();
    let packet = match ready {
        Some(packet) => packet,
        None => {
            client.send(std::mem::take(output)).await;
            client.next().await
        }
    };
    Ok(packet.ok_or("the broker closed the connection")?)
}
