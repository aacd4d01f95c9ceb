//! One copy of a message for all of its recipients in an account.

use std::{cell::RefCell, ops::Range, sync::Arc};

use budget::{Holding, Purpose, Share};

use crate::protocol_log;

/// Smaller bodies are always copied, because a reference to one takes nearly as much.
const SHARED_BYTES_MIN: usize = 512;
/// Larger ones are always shared. Those in between are shared only while the account's queues are congested, because a
/// chunk of many messages is written faster.
const LARGE_BYTES: usize = 64 * 1024;

/// A message's body with its line end.
struct SharedCopy {
    bytes: Box<[u8]>,
    memory: Holding,
}

/// What one recipient gets of that: with or without the headers, and with or without the line end.
pub(super) struct Payload {
    copy: Arc<SharedCopy>,
    range: Range<usize>,
}

impl Payload {
    pub fn bytes(&self) -> &[u8] {
        &self.copy.bytes[self.range.clone()]
    }

    pub fn without_line_end(mut self) -> Payload {
        self.range.end -= 2;
        self
    }
}

/// The message that this thread is delivering. Its body stays borrowed meanwhile, so an address in it identifies the bytes.
struct FanOut {
    addresses: Range<usize>,
    has_recipient: bool,
    latest: Option<Arc<SharedCopy>>,
}

thread_local! {
    static CURRENT: RefCell<Option<FanOut>> = const { RefCell::new(None) };
}

fn addresses(bytes: &[u8]) -> Range<usize> {
    bytes.as_ptr().addr()..bytes.as_ptr().addr() + bytes.len()
}

/// While this lives, the queues that get its body may share one copy.
pub(crate) struct SharedBody<'a> {
    /// An import delivers from inside another delivery.
    outer: Option<FanOut>,
    _body: &'a [u8],
}

impl<'a> SharedBody<'a> {
    #[inline]
    pub fn of(body: &'a [u8]) -> Option<SharedBody<'a>> {
        (body.len() >= SHARED_BYTES_MIN).then(|| SharedBody {
            outer: CURRENT.replace(Some(FanOut {
                addresses: addresses(body),
                has_recipient: false,
                latest: None,
            })),
            _body: body,
        })
    }
}

impl Drop for SharedBody<'_> {
    fn drop(&mut self) {
        CURRENT.set(self.outer.take());
    }
}

/// The shared copy of the current message's body, with or without its headers. `None` if the caller should copy it, as
/// the first recipient does, which is usually the only one.
#[inline]
pub(super) fn shared(body: &[u8], share: &Arc<Share>) -> Option<Payload> {
    (body.len() >= SHARED_BYTES_MIN).then(|| share_current(body, share))?
}

fn share_current(body: &[u8], share: &Arc<Share>) -> Option<Payload> {
    CURRENT.with_borrow_mut(|current| {
        let fan_out = current.as_mut()?;
        let (own, whole) = (addresses(body), &fan_out.addresses);
        let is_shared = own.start >= whole.start
            && own.end == whole.end
            && std::mem::replace(&mut fan_out.has_recipient, true)
            && (body.len() >= LARGE_BYTES || share.is_congested())
            // The log reads whole operations from one buffer.
            && !protocol_log::is_enabled();
        if !is_shared {
            return None;
        }
        let size = body.len() + 2;
        fan_out
            .latest
            .take_if(|it| it.bytes.len() < size || !Arc::ptr_eq(it.memory.share(), share));
        let copy = fan_out.latest.get_or_insert_with(|| {
            let memory = share.holding(Purpose::Queues);
            memory.set(size as u64);
            let bytes = [body, b"\r\n"].concat().into_boxed_slice();
            Arc::new(SharedCopy { bytes, memory })
        });
        let range = copy.bytes.len() - size..copy.bytes.len();
        let copy = copy.clone();
        Some(Payload { copy, range })
    })
}
