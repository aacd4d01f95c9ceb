//! The copy of a publish that NATS subscribers get.

use super::Routed;

pub(super) struct NatsCopy {
    /// The header block, the payload, the subject and the reply subject, in one allocation.
    bytes: Vec<u8>,
    header_len: usize,
    subject_len: usize,
    reply_len: usize,
}

impl NatsCopy {
    pub fn new(subject: &[u8], reply: &[u8], headers: Vec<u8>, payload: &[u8]) -> NatsCopy {
        let mut bytes = headers;
        let header_len = bytes.len();
        bytes.reserve_exact(payload.len() + subject.len() + reply.len());
        bytes.extend_from_slice(payload);
        bytes.extend_from_slice(subject);
        bytes.extend_from_slice(reply);
        NatsCopy {
            bytes,
            header_len,
            subject_len: subject.len(),
            reply_len: reply.len(),
        }
    }

    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    pub fn routed(&self) -> Routed<'_> {
        let body_len = self.bytes.len() - self.subject_len - self.reply_len;
        let (body, subjects) = self.bytes.split_at(body_len);
        let (subject, reply) = subjects.split_at(self.subject_len);
        Routed {
            subject,
            reply,
            header_len: self.header_len,
            body,
        }
    }
}
