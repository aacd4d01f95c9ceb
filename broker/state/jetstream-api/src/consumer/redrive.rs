//! The request that gives the original of a dead letter back to one consumer.
//!
//! Its body is the original's header block, followed by its payload. Everything else is in the subject, so that a
//! message of `max_payload` fits.

use std::fmt;

/// The tokens that follow `$JS.API.CONSUMER.REDRIVE.<stream>.<consumer>.`, in their order. Times are nanoseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RedriveRequest<'a> {
    /// The dead letter's sequence and time in the dead-letter stream, by which a repeated request is recognized.
    pub letter_seq: u64,
    pub letter_time_ns: i64,
    /// The original's sequence and time.
    pub seq: u64,
    pub time_ns: i64,
    /// The length of the header block at the start of the body.
    pub header_bytes: usize,
    pub subject: &'a str,
}

impl<'a> RedriveRequest<'a> {
    pub fn parse(tokens: &'a str) -> Option<RedriveRequest<'a>> {
        let mut tokens = tokens.splitn(6, '.');
        Some(RedriveRequest {
            letter_seq: tokens.next()?.parse().ok()?,
            letter_time_ns: tokens.next()?.parse().ok()?,
            seq: tokens.next()?.parse().ok()?,
            time_ns: tokens.next()?.parse().ok()?,
            header_bytes: tokens.next()?.parse().ok()?,
            subject: tokens.next()?,
        })
    }
}

impl fmt::Display for RedriveRequest<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.", self.letter_seq, self.letter_time_ns)?;
        write!(f, "{}.{}.", self.seq, self.time_ns)?;
        write!(f, "{}.{}", self.header_bytes, self.subject)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_needs_all_of_its_tokens() {
        let text = "1.2.3.4.5.orders.new";
        let request = RedriveRequest::parse(text).unwrap();
        assert_eq!((request.seq, request.subject), (3, "orders.new"));
        assert_eq!(request.to_string(), text);
        for text in ["", "1.2.3.4.5", "1.2.x.4.5.a", "1.2.3.4.-5.a"] {
            assert_eq!(RedriveRequest::parse(text), None, "{text}");
        }
    }
}
