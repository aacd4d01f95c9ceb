//! Requests that a connection encodes on its own, so that the link, which all connections share, only appends them.

use smallvec::SmallVec;

use crate::frame;
use crate::session::Request;

/// The size of a full batch. A message of half that size is not worth the extra copy.
const BATCH_BYTES: usize = 8 << 10;

/// Consecutive requests of one connection, for [`super::Link::send_all`].
pub struct Requests {
    pub(super) connection: u64,
    pub(super) ops: Vec<u8>,
    /// For each op.
    pub(super) is_answered: SmallVec<bool, 16>,
}

impl Requests {
    pub fn new(connection: u64) -> Requests {
        Requests {
            connection,
            ops: Vec::new(),
            is_answered: SmallVec::new(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.ops.is_empty()
    }

    /// False if the request has to be [sent](super::Link::send) on its own, after this batch.
    pub fn add(&mut self, request: &Request<'_>) -> bool {
        let size = match request {
            Request::Publish { message, .. } | Request::PublishAdmitted { message, .. } => {
                message.size()
            }
            Request::Admit { subject, .. } => subject.len(),
            Request::Release(_)
            | Request::Received(_)
            | Request::Settle(_)
            | Request::Withhold(_)
            | Request::Committed(..) => 0,
            _ => return false,
        };
        if self.ops.len() + 2 * size >= BATCH_BYTES {
            return false;
        }
        if self.ops.is_empty() {
            self.ops.reserve(BATCH_BYTES);
        }
        frame::put_request(self.connection, request, &mut self.ops);
        self.is_answered.push(request.is_answered());
        true
    }
}
