//! The interface between connections and the streams that capture their publishes.

use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use wire::headers::{self, Builder};
use wire::mqtt::CAPTURED;

use crate::session::Message;
pub use crate::session::Verdict;

/// What [`Stream::mark`] adds to a header block, at most.
const MARK_BYTES: usize = 40;
/// Memory of a [`Write`] besides its text.
const WRITE_BYTES: usize = 256;

/// The streams of this broker's cluster.
pub trait Streams: Send + Sync {
    /// Resolves once [`Streams::capturing`] knows the streams that were created before JetStream started here.
    fn ready(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>>;
    fn capturing(&self, account: &str, subject: &[u8]) -> Result<Option<Stream>, Unavailable>;
    /// Each stream gets its messages in order, at least once.
    fn write(&self, account: &str, writes: Vec<Write>);
}

/// JetStream is off or not [ready](Streams::ready), so any stream may capture a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unavailable;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stream {
    pub name: Arc<str>,
    /// Together these tell it from any stream of another cluster or account.
    pub group: u64,
    pub created_ns: i64,
}

impl Stream {
    /// The header block of a copy that this stream ignores. Under another subject it counts as a new message.
    pub(crate) fn mark(&self, subject: &[u8], block: &[u8]) -> Vec<u8> {
        Builder::extending_by(block, MARK_BYTES)
            .add_number(CAPTURED, self.mark_of(subject))
            .build()
    }

    #[inline]
    pub fn ignores(&self, subject: &[u8], block: &[u8]) -> bool {
        let mark = || headers::get_number::<u64>(block, CAPTURED);
        wire::mqtt::is_from_device(block)
            && mark().is_some_and(|mark| mark == self.mark_of(subject))
    }

    fn mark_of(&self, subject: &[u8]) -> u64 {
        (self.created_ns as u64).wrapping_add(self.group)
            ^ u64::from(wire::mqtt::subject_hash(subject)) << 32
    }
}

/// Called once for each [`Write`], with its number and [size](Write::size).
pub type Report = Arc<dyn Fn(u64, usize, Verdict) + Send + Sync>;

/// A message on its way to a stream. Dropping it reports its verdict.
pub struct Write {
    pub stream: Stream,
    pub message: Message<Bytes>,
    pub number: u64,
    pub verdict: Verdict,
    pub report: Report,
}

impl Write {
    pub fn size(&self) -> usize {
        WRITE_BYTES + self.message.size()
    }
}

impl Drop for Write {
    fn drop(&mut self) {
        (self.report)(self.number, self.size(), self.verdict);
    }
}
