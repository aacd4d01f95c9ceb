//! The headers that make each publish into a stream conditional on the one before it.

use async_nats::{HeaderMap, header};
use bytes::Bytes;
use client::StreamInfo;

use super::headers;
use crate::message::{Cause, Message};

#[derive(Clone)]
pub struct Chain {
    stream: String,
    size_limit: usize,
    expects_ids: bool,
    last_id: Option<String>,
    /// `None` unless the publishes are fenced.
    last_sequence: Option<u64>,
}

impl Chain {
    pub fn new(
        stream: &str,
        size_limit: usize,
        expects_ids: bool,
        last_sequence: Option<u64>,
    ) -> Chain {
        Chain {
            stream: stream.to_owned(),
            size_limit,
            expects_ids,
            last_id: None,
            last_sequence,
        }
    }

    /// The headers of the next message, or `None` after refusing one that the stream cannot take. That ends the chain.
    pub fn link(&mut self, message: &mut Message, info: &StreamInfo) -> Option<HeaderMap> {
        let mut map = headers::outgoing(message);
        let id = message.id();
        match self.last_id.take() {
            Some(previous) => map.insert(header::NATS_EXPECTED_LAST_MESSAGE_ID, previous),
            None => map.insert(header::NATS_EXPECTED_STREAM, self.stream.as_str()),
        }
        self.last_id = self.expects_ids.then(|| id.clone());
        map.insert(header::NATS_MESSAGE_ID, id);
        if let Some(sequence) = &mut self.last_sequence {
            map.insert(header::NATS_EXPECTED_LAST_SEQUENCE, sequence.to_string());
            *sequence += 1;
        }
        let size = headers::wire_size(&map) + message.payload.as_ref().map_or(0, Bytes::len);
        if size > self.size_limit {
            let detail = format!(
                "{size} bytes with headers; the limit is {}",
                self.size_limit
            );
            message.refuse(Cause::TooLarge, detail);
        } else if !info.captures(&message.outgoing.target) {
            let detail = format!(
                "stream {} does not capture {}",
                self.stream, message.outgoing.target
            );
            message.refuse(Cause::Refused, detail);
        }
        message.is_pending().then_some(map)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::State;

    fn link(chain: &mut Chain, id: &str, subject: &str, bytes: usize) -> Result<HeaderMap, State> {
        let mut message = Message {
            bridge: "b".into(),
            local_id: id.to_owned(),
            payload: Some(vec![0; bytes].into()),
            ..Message::default()
        };
        message.outgoing.target = subject.into();
        let info = StreamInfo {
            config: serde_json::json!({"subjects": ["in.*"]}).into(),
            ..StreamInfo::default()
        };
        chain.link(&mut message, &info).ok_or(message.state)
    }

    #[test]
    fn each_publish_expects_the_one_before_it() {
        let mut chain = Chain::new("S", 1024, true, Some(7));
        let conditions = ["1", "2"].map(|id| {
            let map = link(&mut chain, id, "in.a", 0).unwrap();
            ["Stream", "Last-Msg-Id", "Last-Sequence"].map(|name| {
                map.get(format!("Nats-Expected-{name}"))
                    .map_or(String::new(), ToString::to_string)
            })
        });
        assert_eq!(conditions, [["S", "", "7"], ["", "b:1", "8"]]);
    }

    #[test]
    fn what_the_stream_cannot_take_is_refused() {
        for (subject, bytes, cause) in [
            ("in.a", 1000, Cause::TooLarge),
            ("out.a", 0, Cause::Refused),
        ] {
            let state =
                link(&mut Chain::new("S", 1024, true, None), "1", subject, bytes).unwrap_err();
            assert!(matches!(state, State::Refused(refusal) if refusal.cause == cause));
        }
    }
}
