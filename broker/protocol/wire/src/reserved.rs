//! Subjects that carry server metadata. Clients can neither publish to the first kind nor name the second as a reply
//! subject, which is why servers may trust them. `docs/internals/isolation.md` lists every such marker.

use crate::{headers::SERVICE_REPLY, mqtt};

/// Appended to the reply subject of an imported service by the server that reports a latency measurement.
pub const MEASUREMENT: &[u8] = b".T.M";
const JETSTREAM: &[u8] = b"$JS.";
/// The reply subject of every message that a JetStream consumer delivers.
pub const ACK: &[u8] = b"$JS.ACK.";
/// All ack subjects without an ID: those that begin with the stream, and those with a domain and an account hash before it.
const SHORT_ACKS: &[u8] = b"$JS.ACK.*.*.*.*.*.*.*";
const SCOPED_ACKS: &[u8] = b"$JS.ACK.*.*.*.*.*.*.*.*.*";
/// The numbers that follow the consumer's name in an ack subject.
const ACK_NUMBERS: usize = 5;
/// The reply subject of a consumer's flow control request.
const FLOW_CONTROL: &[u8] = b"$JS.FC.";
/// API requests that a follower relays to its leader, after permissions were checked on the public subject.
const RELAYED: &[u8] = b"$JS.LEADER.";
/// Messages between the clusters of a JetStream super-cluster.
const FEDERATION: &[u8] = b"$JS.FED.";
/// The audit trail of an account.
pub const AUDIT: &str = "$JS.EVENT.AUDIT";
/// Replies from other clusters.
pub const GATEWAY_REPLY: &[u8] = b"_GR_.";
const GATEWAY_REPLIES: [&[u8]; 2] = [GATEWAY_REPLY, b"$GR."];
/// Each account of a server with leafnodes subscribes to one such subject. If that interest comes back, the links form a loop.
pub const LOOP_MARKER: &[u8] = b"$LDS.";
/// The queue group that only servers may join.
pub const SYSTEM_QUEUE: &[u8] = b"_sys_";
/// nats-server's Raft subjects, which are open to the system account.
pub const CONSENSUS: &[u8] = b"$NRG.";
/// The prefix of nearly all reply subjects.
const INBOX: &[u8] = b"_INBOX.";

/// Whether only servers publish to this subject.
#[inline(always)]
pub fn is_subject(subject: &[u8]) -> bool {
    matches!(subject.first(), Some(b'$' | b'_'))
        && (is_gateway_reply(subject)
            || subject.starts_with(CONSENSUS)
            || subject.starts_with(RELAYED)
            || subject.starts_with(FEDERATION)
            || (subject.starts_with(SERVICE_REPLY.as_bytes()) && subject.ends_with(MEASUREMENT)))
}

/// Whether clients cannot publish to this subject. Leafnodes that use their hub's MQTT session store can to some of these.
#[inline(always)]
pub fn is_closed_to_clients(subject: &[u8]) -> bool {
    matches!(subject.first(), Some(b'$' | b'_'))
        && (is_subject(subject) || mqtt::is_internal(subject) || subject == AUDIT.as_bytes())
}

/// Whether a client must not choose this subject for the server to publish to, as a deliver or republish subject. The message
/// would be an instruction to a server, which the client may not be allowed to give.
pub fn is_destination(subject: &[u8]) -> bool {
    let prefixes = [
        ACK,
        FLOW_CONTROL,
        b"$JS.SNAPSHOT.",
        b"$JS.EVENT.",
        SERVICE_REPLY.as_bytes(),
    ];
    is_closed_to_clients(subject)
        || is_api_request(subject)
        || prefixes.iter().any(|prefix| subject.starts_with(prefix))
}

/// Whether only servers may join this queue group.
pub fn is_queue(queue: &[u8]) -> bool {
    queue == SYSTEM_QUEUE || mqtt::is_store_queue(queue)
}

/// Whether only servers use this reply subject.
#[inline]
pub fn is_reply(reply: &[u8]) -> bool {
    !reply.starts_with(INBOX)
        && (reply.starts_with(SERVICE_REPLY.as_bytes())
            || reply.starts_with(JETSTREAM)
            || is_gateway_reply(reply)
            || mqtt::is_internal(reply))
}

/// Whether a message with this reply subject was sent by a consumer, to wherever its user pointed it.
#[inline]
pub fn is_consumer_reply(reply: &[u8]) -> bool {
    reply.starts_with(ACK) || reply.starts_with(FLOW_CONTROL)
}

/// The filter for the same acks once they end with their consumer's ID, as a broker with a domain or leafnodes writes them.
/// `None` if `filter` matches no ack, or matches it with an ID too.
///
/// With an ID, a short subject becomes `$JS.ACK.<stream>.<consumer>.<stream>.<consumer>.<five numbers>.<id>`.
pub fn identified_acks(filter: &[u8]) -> Option<Vec<u8>> {
    let may_match = filter.starts_with(JETSTREAM) || filter.starts_with(b"*.");
    if !may_match || !subject::is_valid_subscribe(filter) {
        return None;
    }
    let acks = subject::intersection(filter, SHORT_ACKS)
        .or_else(|| subject::intersection(filter, SCOPED_ACKS))?;
    let tokens = Vec::from_iter(subject::tokens(acks.strip_prefix(ACK)?));
    let (names, numbers) = tokens.split_at(tokens.len() - ACK_NUMBERS);
    let is_number = |token: &&[u8]| *token == b"*" || token.iter().all(u8::is_ascii_digit);
    if !numbers.iter().all(is_number) {
        return None;
    }
    let repeated = match names.len() {
        2 => names,
        _ => &[],
    };
    let middle = [repeated, names, numbers].concat().join(&b'.');
    let identified = [ACK, middle.as_slice(), b".*".as_slice()].concat();
    (!subject::is_subset(&identified, filter)).then_some(identified)
}

/// Whether interest in this subject serves the links themselves, and so is exempt from permissions.
pub fn is_link_control(subject: &[u8]) -> bool {
    subject.starts_with(LOOP_MARKER) && subject::is_literal(subject) || is_gateway_reply(subject)
}

/// The part after `$JS.API.` or `$JS.<domain>.API.`.
fn api_call(subject: &[u8]) -> Option<&[u8]> {
    let rest = subject.strip_prefix(JETSTREAM)?;
    let in_domain = || {
        let (domain, rest) = rest.split_at(memchr::memchr(b'.', rest)?);
        // These go on with the name of a stream, which may be `API`.
        let is_domain = !matches!(domain, b"ACK" | b"FC" | b"SNAPSHOT" | b"EVENT");
        rest.strip_prefix(b".API.").filter(|_| is_domain)
    };
    rest.strip_prefix(b"API.").or_else(in_domain)
}

/// Whether a message to this subject is a request of the JetStream API, in any domain.
pub fn is_api_request(subject: &[u8]) -> bool {
    api_call(subject).is_some()
}

/// The same, except for pulls and direct gets.
pub fn is_management_request(subject: &[u8]) -> bool {
    api_call(subject).is_some_and(|call| {
        !call.starts_with(b"CONSUMER.MSG.NEXT.") && !call.starts_with(b"DIRECT.")
    })
}

/// Whether this is a request of the local JetStream API, or a chunk or acknowledgement of one of its snapshots.
pub fn is_local_jetstream(subject: &[u8]) -> bool {
    subject.starts_with(b"$JS.API.") || subject.starts_with(b"$JS.SNAPSHOT.")
}

/// Whether the server itself executes requests to this subject.
pub fn is_server_api(subject: &[u8]) -> bool {
    [b"$JS.API.", RELAYED, FEDERATION, b"$SYS."]
        .iter()
        .any(|prefix| subject.starts_with(prefix))
        || mqtt::is_internal(subject)
}

#[inline]
fn is_gateway_reply(subject: &[u8]) -> bool {
    GATEWAY_REPLIES
        .iter()
        .any(|prefix| subject.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_that_counts_the_tokens_of_acks_has_an_identified_form() {
        for (filter, identified) in [
            ("$JS.ACK.S.C.*.*.*.*.*", "$JS.ACK.S.C.S.C.*.*.*.*.*.*"),
            ("$JS.ACK.S.C.1.>", "$JS.ACK.S.C.S.C.1.*.*.*.*.*"),
            ("*.*.S.*.*.*.*.*.*", "$JS.ACK.S.*.S.*.*.*.*.*.*.*"),
            ("$JS.ACK.d.*.S.C.*.*.*.*.*", "$JS.ACK.d.*.S.C.*.*.*.*.*.*"),
        ] {
            let found = identified_acks(filter.as_bytes());
            assert_eq!(found.as_deref(), Some(identified.as_bytes()), "{filter}");
        }
        for other in [
            ">",
            "$JS.ACK.S.C.>",
            "$JS.ACK.*.*.S.C.>",
            "$JS.ACK.*.*.S.C.*.*.*.*.>",
            "$JS.ACK.S.C.S.C.*.*.*.*.*.*",
            "$JS.ACK.S.C.1.>.malformed",
            "$JS.FC.S.C.*.*.*.*.*",
        ] {
            assert_eq!(identified_acks(other.as_bytes()), None, "{other}");
        }
    }

    #[test]
    fn the_deliver_subjects_of_mirrors_and_inboxes_stay_open() {
        for open in ["_INBOX.a", "$JS.M.a", "$JS.S.a", "$KV.a.b", "API.$JS"] {
            assert!(!is_destination(open.as_bytes()), "{open}");
        }
        for reserved in [
            "$JS.API.INFO",
            "$JS.hub.API.INFO",
            "$JS.ACK.s.c",
            "$JS.FED.a",
            "_R_.a",
            "_GR_.a",
            "$MQTT.state",
        ] {
            assert!(is_destination(reserved.as_bytes()), "{reserved}");
        }
    }
}
