//! The notice that replaces a consumer's delivery which is too large for a leafnode link.

use crate::headers::{self, Builder};

/// Receivers that do not know the notice take this status for a control message, not for data.
const STATUS: u16 = 100;
const SIZE: &str = "Weir-Message-Size";
const LIMIT: &str = "Weir-Link-Limit";
const ACK_SUBJECT: &str = "Weir-Ack-Subject";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Oversized<'a> {
    /// Bytes of headers and payload.
    pub size: usize,
    pub limit: usize,
    /// The delivery's reply subject, which has its sequence.
    pub ack_subject: &'a [u8],
}

impl<'a> Oversized<'a> {
    pub fn to_headers(self) -> Vec<u8> {
        Builder::with_status(STATUS, "Message Exceeds Leafnode Max Payload")
            // Receivers that take this for a heartbeat see that they lack a message, and back off.
            .add("Nats-Last-Consumer", self.consumer_seq())
            .add_number(SIZE, self.size as u64)
            .add_number(LIMIT, self.limit as u64)
            .add(ACK_SUBJECT, self.ack_subject)
            .build()
    }

    /// The longer form of an ack subject has a domain and an account hash before the names.
    fn consumer_seq(self) -> &'a [u8] {
        let mut tokens = self.ack_subject.split(|byte| *byte == b'.');
        let position = if tokens.clone().count() > 9 { 8 } else { 6 };
        tokens.nth(position).unwrap_or_default()
    }

    pub fn from_headers(block: &'a [u8]) -> Option<Oversized<'a>> {
        Some(Oversized {
            size: headers::get_number(block, SIZE)?,
            limit: headers::get_number(block, LIMIT)?,
            ack_subject: headers::get(block, ACK_SUBJECT)?,
        })
    }
}
