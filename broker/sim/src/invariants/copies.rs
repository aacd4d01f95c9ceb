//! Streams that copy others have all of it, once and in order.

use bytes::Bytes;
use consensus::NodeId;

use super::{Evidence, one_order};
use crate::history::History;
use crate::names::{ALBUM, COPIES, EVENTS, LETTERS, TWIN};
use crate::observer::StreamView;

/// Payloads with their sequences at the origin, in the order in which they are stored.
type Payloads<'a> = Vec<(u64, &'a Bytes)>;

pub fn check(evidence: &Evidence) -> Vec<String> {
    let mut violations = Vec::new();
    let Some(albums) = evidence.copying.get(ALBUM) else {
        return violations;
    };
    for node in albums.keys() {
        let found = look(evidence, *node).unwrap_or_else(|| vec!["a stream is missing".to_owned()]);
        violations.extend(
            found
                .iter()
                .map(|what| format!("broker {}: {what}", node.0)),
        );
    }
    violations
}

/// What is wrong on one broker; `None` if it lacks a stream.
fn look(evidence: &Evidence, node: NodeId) -> Option<Vec<String>> {
    let copy = |stream| evidence.copying.get(stream)?.get(&node);
    let (copies, twin, album) = (copy(COPIES)?, copy(TWIN)?, copy(ALBUM)?);
    let (events, keys) = (evidence.events.get(&node)?, evidence.keys.get(&node)?);
    let mirrored = one_order::difference(keys, twin);
    let mirrored = mirrored.map(|what| format!("{TWIN} is not like its origin: {what}"));
    // Of the letters nothing is left but the copies.
    let sourced = [(EVENTS, events), (LETTERS, copies)].map(|(origin, view)| {
        let what = difference(&sourced(album, origin), &all(view))?;
        Some(format!("{ALBUM} is not like {origin}: {what}"))
    });
    let found = mirrored.into_iter().chain(sourced.into_iter().flatten());
    Some(found.chain(lost(&evidence.history, copies)).collect())
}

fn all(view: &StreamView) -> Payloads<'_> {
    let messages = view.messages.values();
    messages.map(|one| (one.seq, &one.payload)).collect()
}

/// What a stream has of one of its sources.
fn sourced<'a>(view: &'a StreamView, origin: &str) -> Payloads<'a> {
    let of_origin = view.messages.values().filter_map(|message| {
        let source = wire::headers::get(&message.headers, "Nats-Stream-Source")?;
        let mut words = std::str::from_utf8(source).ok()?.split(' ');
        let is_of_origin = words.next()? == origin;
        let seq = words.next()?.parse().ok()?;
        is_of_origin.then_some((seq, &message.payload))
    });
    of_origin.collect()
}

fn difference(copied: &[(u64, &Bytes)], origin: &[(u64, &Bytes)]) -> Option<String> {
    let longest = copied.len().max(origin.len());
    let place = (0..longest).find(|at| copied.get(*at) != origin.get(*at))?;
    let [found, expected] = [copied, origin].map(|messages| {
        messages
            .get(place)
            .map_or("nothing".to_owned(), |(seq, payload)| {
                let text = String::from_utf8_lossy(&payload[..payload.len().min(30)]);
                format!("{text} as {seq}")
            })
    });
    Some(format!(
        "it has {} of {} messages, and {found} where {expected} is expected",
        copied.len(),
        origin.len()
    ))
}

/// Acknowledged letters that nobody has.
fn lost(history: &History, copies: &StreamView) -> Vec<String> {
    let sent = history.work.get(LETTERS).into_iter().flatten();
    let lost = sent.filter_map(|(id, sent)| {
        let seq = sent.acked_seq?;
        let copy = copies.messages.get(&seq);
        let is_kept = copy.is_some_and(|copy| copy.payload == sent.payload);
        (!is_kept)
            .then(|| format!("{id} was acknowledged as {seq}, and is neither there nor copied"))
    });
    lost.collect()
}

#[cfg(test)]
mod tests {
    use messages::StoredMessage;

    use super::*;
    use crate::history::Sent;
    use crate::names::KEYS;

    const NODE: NodeId = NodeId(1);

    /// A stream with one message for each of these origins and sequences there.
    fn stream(messages: &[(&str, u64)]) -> StreamView {
        let messages = (1..).zip(messages).map(|(seq, (origin, origin_seq))| {
            let source = format!("{origin} {origin_seq} > >");
            let headers = wire::headers::Builder::new().add("Nats-Stream-Source", source);
            let message = StoredMessage {
                seq,
                time_ns: 0,
                subject: Bytes::new(),
                headers: Bytes::from(headers.build()),
                payload: payload(origin, *origin_seq),
            };
            (seq, message)
        });
        StreamView {
            messages: messages.collect(),
            ..StreamView::default()
        }
    }

    fn payload(origin: &str, seq: u64) -> Bytes {
        Bytes::from(format!("{origin} {seq}"))
    }

    /// What is wrong when two events, one letter and one key were acknowledged, and this is what copies have.
    fn violations(copies: &[(&str, u64)], twin: &[(&str, u64)], album: &[(&str, u64)]) -> usize {
        let on_one = |messages: &[(&str, u64)]| [(NODE, stream(messages))].into();
        let mut evidence = Evidence {
            events: on_one(&[(EVENTS, 1), (EVENTS, 2)]),
            keys: on_one(&[(KEYS, 1)]),
            copying: [(COPIES, copies), (TWIN, twin), (ALBUM, album)]
                .map(|(name, messages)| (name, on_one(messages)))
                .into(),
            ..Evidence::default()
        };
        let letter = Sent {
            subject: String::new(),
            payload: payload(LETTERS, 1),
            acked_seq: Some(1),
            expected_seq: None,
        };
        let letters = evidence.history.published(LETTERS);
        letters.insert("letter".to_owned(), letter);
        check(&evidence).len()
    }

    #[test]
    fn what_is_lost_doubled_or_out_of_order_is_found() {
        let (copies, twin) = ([(LETTERS, 1)], [(KEYS, 1)]);
        let album = [(EVENTS, 1), (LETTERS, 1), (EVENTS, 2)];
        assert_eq!(violations(&copies, &twin, &album), 0);
        assert_eq!(violations(&copies, &[], &album), 1);
        assert_eq!(violations(&[], &twin, &[album[0], album[2]]), 1);
        for wrong in [
            &album[..2],
            &[album[0], album[0], album[1], album[2]],
            &[album[2], album[1], album[0]],
        ] {
            assert_eq!(violations(&copies, &twin, wrong), 1, "{wrong:?}");
        }
    }
}
