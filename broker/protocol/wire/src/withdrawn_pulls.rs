//! The notice that a consumer must stop sending to some subjects, because their receiver has lost its grant.
//!
//! It is sent to the consumer's pull subject, or to the ack subject of a delivery that was refused, with a reply subject
//! that clients cannot use. Its payload lists the exact subjects, one on each line. The first line is neither JSON nor
//! an ack, so a server that does not know the notice delivers and acknowledges nothing for it.

/// The reply subject of a notice.
pub const REPLY: &[u8] = b"$JS.WITHDRAWN";
/// The limit on the reply subjects in one notice.
pub const REPLIES_MAX: usize = 32;
const FIRST_LINE: &[u8] = b"{withdrawn}\n";

/// Whether a subject is that of a pull request, under any API prefix.
pub fn is_pull(subject: &[u8]) -> bool {
    memchr::memmem::find(subject, b".CONSUMER.MSG.NEXT.").is_some()
}

/// The payload of a notice.
pub fn encode(replies: &[Vec<u8>]) -> Vec<u8> {
    let mut payload = FIRST_LINE.to_vec();
    payload.extend(replies.join(&b'\n'));
    payload
}

/// The reply subjects that a notice lists; `None` for any other message.
pub fn decode<'a>(reply: &[u8], payload: &'a [u8]) -> Option<Vec<&'a [u8]>> {
    if reply != REPLY {
        return None;
    }
    let lines = payload.strip_prefix(FIRST_LINE)?.split(|it| *it == b'\n');
    Some(lines.take(REPLIES_MAX).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_server_can_send_a_notice() {
        let replies = [b"_INBOX.a.1".to_vec(), b"_R_.b.c".to_vec()];
        let payload = encode(&replies);
        assert_eq!(decode(REPLY, &payload).unwrap(), replies);
        assert_eq!(decode(b"_INBOX.a", &payload), None);
        assert!(crate::reserved::is_reply(REPLY));
    }

    #[test]
    fn a_notice_is_no_valid_pull() {
        let payload = encode(&[b"a".to_vec()]);
        assert!(payload.starts_with(b"{"));
        assert!(serde_json::from_slice::<serde_json::Value>(&payload).is_err());
    }
}
