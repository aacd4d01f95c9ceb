//! One connection's writes to the streams that capture its publishes.

use std::sync::Arc;

use ::mqtt::capture::{Report, Stream, Streams, Unavailable, Verdict, Write};
use ::mqtt::session::Message;
use bytes::Bytes;

use super::relay::StoreHandle;

pub(super) struct StreamWriter {
    streams: Arc<dyn Streams>,
    report: Report,
    /// The last subject since the last flush, and its stream. Empty if there was none.
    subject: Vec<u8>,
    stream: Option<Stream>,
    writes: Vec<Write>,
}

impl StreamWriter {
    pub fn new(streams: Arc<dyn Streams>, store: &StoreHandle) -> StreamWriter {
        StreamWriter {
            streams,
            report: store.report(),
            subject: Vec::new(),
            stream: None,
            writes: Vec::new(),
        }
    }

    pub fn capturing(
        &mut self,
        account: &str,
        subject: &[u8],
    ) -> Result<Option<Stream>, Unavailable> {
        if self.subject != subject {
            self.stream = self.streams.capturing(account, subject)?;
            self.subject.clear();
            self.subject.extend_from_slice(subject);
        }
        Ok(self.stream.clone())
    }

    pub fn add(
        &mut self,
        stream: Stream,
        message: Message<Bytes>,
        number: u64,
        store: &StoreHandle,
    ) {
        let write = Write {
            stream,
            message,
            number,
            verdict: Verdict::Unknown,
            report: self.report.clone(),
        };
        store.count_write(write.size());
        self.writes.push(write);
    }

    pub fn flush(&mut self, account: &str) {
        self.subject.clear();
        if !self.writes.is_empty() {
            self.streams
                .write(account, std::mem::take(&mut self.writes));
        }
    }
}
