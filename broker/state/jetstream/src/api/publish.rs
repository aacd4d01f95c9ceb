//! The reply to a publish.

use std::io::Write;

use serde::Serialize;

use crate::error::ApiError;

/// Confirms that a message, or all messages of an atomic batch, are stored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PubAck {
    /// The sequence of the stored message. For a batch it is that of the last message, and for a duplicate that of the
    /// original.
    pub seq: u64,
    /// The message id was seen within the duplicate window.
    pub duplicate: bool,
    /// On a counter stream, the counter's value after this message. Empty if the previous value was lost to corruption.
    pub value: Option<Box<str>>,
    /// The batch that was stored.
    pub batch: Option<Box<StoredBatch>>,
}

/// A reply to the publisher of a fast batch. All variants except `End` are serialized directly as JSON.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(tag = "type", rename_all = "lowercase")]
pub enum BatchReply {
    /// Acknowledges the batch's messages up to `seq`. The next ack follows after `msgs` more messages.
    Ack { seq: u64, msgs: u16 },
    /// Reports a gap: message `last_seq` was expected, but message `seq` arrived.
    Gap { last_seq: u64, seq: u64 },
    /// Message `seq` was refused.
    Err { seq: u64, error: ApiError },
    /// The batch has ended, or could not be started.
    #[serde(skip)]
    End(Result<PubAck, ApiError>),
}

/// A batch of messages that is stored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredBatch {
    /// The batch ID that the publisher chose.
    pub id: String,
    /// The number of messages in the batch.
    pub count: u64,
}

#[derive(Serialize)]
struct Refused<'a> {
    error: &'a ApiError,
    stream: &'a str,
    seq: u64,
}

/// Writes the publish acks of one stream. It serializes their common JSON prefix only once.
#[derive(Clone, Debug)]
pub struct PubAckWriter {
    stream: String,
    prefix: Vec<u8>,
}

impl PubAckWriter {
    /// `domain` is the server's JetStream domain, empty if it has none.
    pub fn new(stream: &str, domain: &str) -> PubAckWriter {
        let mut prefix = format!("{{\"stream\":{}", quoted(stream));
        if !domain.is_empty() {
            prefix.push_str(&format!(",\"domain\":{}", quoted(domain)));
        }
        prefix.push_str(",\"seq\":");
        PubAckWriter {
            stream: stream.to_owned(),
            prefix: prefix.into_bytes(),
        }
    }

    /// Appends the reply to `out`.
    pub fn write(&self, outcome: &Result<PubAck, ApiError>, out: &mut Vec<u8>) {
        match outcome {
            Ok(ack) => {
                out.extend_from_slice(&self.prefix);
                // Writing to a vector does not fail.
                let _ = write!(out, "{}", ack.seq);
                if ack.duplicate {
                    out.extend_from_slice(b",\"duplicate\": true");
                }
                if let Some(value) = &ack.value {
                    let _ = write!(out, ",\"val\":{}", quoted(value));
                }
                if let Some(batch) = &ack.batch {
                    let (id, count) = (quoted(&batch.id), batch.count);
                    let _ = write!(out, ",\"batch\":{id},\"count\":{count}");
                }
                out.push(b'}');
            }
            Err(error) => {
                let refused = Refused {
                    error,
                    stream: &self.stream,
                    seq: 0,
                };
                out.extend_from_slice(&crate::json::to_vec(&refused));
            }
        }
    }

    /// Appends the reply for the publisher of a fast batch to `out`.
    pub fn write_batch_reply(&self, reply: &BatchReply, out: &mut Vec<u8>) {
        match reply {
            BatchReply::End(outcome) => self.write(outcome, out),
            flow => out.extend_from_slice(&crate::json::to_vec(flow)),
        }
    }
}

fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reply(domain: &str, outcome: Result<PubAck, ApiError>) -> String {
        let mut out = Vec::new();
        PubAckWriter::new("T1", domain).write(&outcome, &mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn replies_have_the_form_clients_know() {
        let ack = PubAck {
            seq: 5,
            ..PubAck::default()
        };
        assert_eq!(reply("", Ok(ack.clone())), r#"{"stream":"T1","seq":5}"#);
        assert_eq!(
            reply("hub", Ok(ack.clone())),
            r#"{"stream":"T1","domain":"hub","seq":5}"#
        );
        let duplicate = PubAck {
            seq: 5,
            duplicate: true,
            ..PubAck::default()
        };
        assert_eq!(
            reply("", Ok(duplicate)),
            r#"{"stream":"T1","seq":5,"duplicate": true}"#
        );
        let counted = PubAck {
            value: Some("-7".into()),
            ..ack.clone()
        };
        assert_eq!(
            reply("", Ok(counted)),
            r#"{"stream":"T1","seq":5,"val":"-7"}"#
        );
        let id = "b1".to_owned();
        let batch = PubAck {
            batch: Some(Box::new(StoredBatch { id, count: 3 })),
            ..ack
        };
        assert_eq!(
            reply("", Ok(batch)),
            r#"{"stream":"T1","seq":5,"batch":"b1","count":3}"#
        );
        let expected = concat!(
            r#"{"error":{"code":400,"err_code":10060,"#,
            r#""description":"expected stream does not match"},"stream":"T1","seq":0}"#
        );
        assert_eq!(reply("", Err(ApiError::STREAM_NOT_MATCH)), expected);
    }

    #[test]
    fn publishers_of_fast_batches_are_told_in_the_form_they_know() {
        let text = |reply: BatchReply| {
            let mut out = Vec::new();
            PubAckWriter::new("T1", "").write_batch_reply(&reply, &mut out);
            String::from_utf8(out).unwrap()
        };
        let ack = BatchReply::Ack { seq: 3, msgs: 100 };
        assert_eq!(text(ack), r#"{"type":"ack","seq":3,"msgs":100}"#);
        let gap = BatchReply::Gap {
            last_seq: 2,
            seq: 5,
        };
        assert_eq!(text(gap), r#"{"type":"gap","last_seq":2,"seq":5}"#);
        let expected = concat!(
            r#"{"type":"err","seq":2,"error":{"code":400,"err_code":10060,"#,
            r#""description":"expected stream does not match"}}"#
        );
        let error = ApiError::STREAM_NOT_MATCH;
        assert_eq!(text(BatchReply::Err { seq: 2, error }), expected);
        let end = BatchReply::End(Ok(PubAck::default()));
        assert_eq!(text(end), r#"{"stream":"T1","seq":0}"#);
    }
}
