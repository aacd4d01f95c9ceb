//! Most messages are settled within moments, so they stay in the frames that brought them. The others are copied out.

use bytes::Bytes;

use super::Store;
use super::state::MessageId;

/// The frames are released when they have so many bytes, and at each tick.
pub(super) const MAX_PINNED_BYTES: usize = 1 << 20;

/// The frames that stored messages may point into.
pub(super) struct Pinned {
    pub bytes: usize,
    /// Messages up to this one have memory of their own.
    pub after: MessageId,
}

impl Store {
    pub(super) fn pin_frame(&mut self, bytes: usize) {
        self.pinned.bytes += bytes;
        if self.pinned.bytes >= MAX_PINNED_BYTES {
            self.release_frames();
        }
    }

    pub(super) fn release_frames(&mut self) {
        let mut last = std::mem::replace(&mut self.pinned.after, self.last_message);
        if std::mem::take(&mut self.pinned.bytes) == 0 {
            return;
        }
        while let Some((id, _)) = self.state.messages.after(last)
            && let Some(stored) = self.state.messages.get_mut(&id)
        {
            stored.packed = Bytes::copy_from_slice(&stored.packed);
            last = id;
        }
    }
}
