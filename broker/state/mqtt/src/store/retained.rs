//! Sets and clears retained messages, here and in other domains.

use bytes::Bytes;
use wire::mqtt::{Marks, SOURCE};

use super::exchange::decode_retained;
use super::log::{Log, MESSAGES, RETAINED, prefixed};
use super::publish::{Publication, Refused};
use super::record::{NO_KEY, Stored, encode};
use super::writer::ttl_seconds;
use super::{Access, RetainedUpdate, Store};
use crate::binary::pack;
use crate::session::{Message, QoS};

/// The subject on which the stores of other domains get a retained message.
pub(super) fn forwarded_subject(subject: &[u8]) -> Vec<u8> {
    prefixed(wire::mqtt::RETAINED, subject)
}

/// The inverse of [`forwarded_subject`].
pub(super) fn original_subject(subject: &[u8]) -> Option<&[u8]> {
    subject.strip_prefix(wire::mqtt::RETAINED.as_bytes())
}

impl Store {
    /// Retains the message of one of the store's own devices, if there is space.
    pub(super) fn retain(
        &mut self,
        log: &dyn Log,
        publication: &Publication<'_>,
        stored: &Stored<'_>,
    ) {
        let message = publication.message;
        let is_certain = publication.is_admitted && message.qos > QoS::AtMostOnce;
        let Ok(packed) = self.set_retained(log, message, stored, is_certain) else {
            return;
        };
        if publication.is_local {
            return;
        }
        self.round.retained.push(RetainedUpdate(packed));
        // Other domains have other users.
        let headers = wire::headers::without(message.headers, |name| name == SOURCE.as_bytes());
        let subject = forwarded_subject(message.subject);
        let forwarded = Message {
            subject: &subject[..],
            headers: &headers,
            qos: QoS::AtLeastOnce,
            retain: false,
            ..*message
        };
        let forwarded = Publication {
            is_admitted: message.qos > QoS::AtMostOnce,
            ..Publication::new(&forwarded, publication.publisher)
        };
        let has_absent_peer = self.index.claims.backlogs(&subject) > 0;
        let next_seq = self.writer.next_seq();
        // Only a message with QoS 0 can be refused here.
        if self.publish(log, forwarded).is_ok() && has_absent_peer {
            // A peer needs only the last change. Keeping all would let any absent leafnode fill the store.
            self.writer.clear(prefixed(MESSAGES, &subject), next_seq);
        }
    }

    /// Returns the packed message, as a part of its record.
    fn set_retained(
        &mut self,
        log: &dyn Log,
        message: &Message<&[u8]>,
        stored: &Stored<'_>,
        is_certain: bool,
    ) -> Result<Bytes, Refused> {
        let record = Bytes::from(encode(stored));
        let packed = record.slice(record.len() - stored.packed.len()..);
        let subject = prefixed(RETAINED, message.subject);
        let next_seq = self.writer.next_seq();
        if message.payload.is_empty() {
            self.writer.clear(subject, next_seq);
        } else {
            match self.retained_growth(log, message.subject, message.size()) {
                Some(growth) => self.overwrite_bytes -= growth,
                None if is_certain => {}
                None => {
                    self.stats.refused_retained += 1;
                    return Err(Refused);
                }
            }
            let ttl = ttl_seconds(stored.expires_ms, self.now_ms);
            self.writer.put(subject, record, true, ttl);
        }
        self.retained_seq = next_seq;
        Ok(packed)
    }

    /// Retains a message of another domain. Its subscribers here get another copy.
    pub(super) fn retain_foreign(
        &mut self,
        log: &dyn Log,
        message: &Message<&[u8]>,
    ) -> Result<(), Refused> {
        let fits = self.fits(message.subject, message.size(), 1);
        if !fits || !subject::is_valid_publish(message.subject) {
            return Ok(());
        }
        // What lies beyond the share is left to the store's own devices.
        let is_new = || log.last(&prefixed(RETAINED, message.subject)).is_none();
        if self.is_full() && !message.payload.is_empty() && is_new() {
            self.stats.refused_retained += 1;
            return Err(Refused);
        }
        let lifetime_ms = message.expiry_seconds.map(|it| u64::from(it) * 1000);
        let stored = Stored {
            publisher: NO_KEY,
            expires_ms: lifetime_ms.map(|ms| self.now_ms + ms),
            packed: &pack(message),
        };
        self.set_retained(log, message, &stored, false).map(drop)
    }

    /// Takes a message that a peer publishes on a [`forwarded_subject`].
    pub(super) fn retain_forwarded(
        &mut self,
        log: &dyn Log,
        subject: &[u8],
        forwarded: &Message<&[u8]>,
    ) -> Result<(), Refused> {
        let message = Message {
            subject,
            qos: QoS::from_level(Marks::read(forwarded.headers).qos).unwrap_or_default(),
            retain: true,
            ..*forwarded
        };
        self.retain_foreign(log, &message)
    }

    /// Takes an encoded [`RetainedUpdate`].
    pub(super) fn receive_retained(
        &mut self,
        log: &dyn Log,
        subject: &[u8],
        payload: &[u8],
        access: &Access,
    ) {
        match decode_retained(subject, payload) {
            Some(message) if access.may_publish(message.subject) => {
                self.retain_foreign(log, &message).ok();
            }
            Some(_) => self.stats.denied_messages += 1,
            None => {}
        }
    }
}
