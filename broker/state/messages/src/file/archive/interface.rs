//! The archive operations that a store offers to its owner.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use crate::{
    Compression, Download, Downloaded, Error, Excerpt, Reference, SegmentCopy, StoredMessage,
    Upload, Uploaded,
};

/// Where the content of a finished segment is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    Disk,
    /// In an object that is this store's segment file, and that no other store reads.
    OwnObject,
    /// In [objects](crate::ObjectWriter) that all replicas of the stream use. The store does not know which.
    SharedObjects,
}

/// Lets a store delete the files of old segments once they are in object storage. Its owner transfers the objects.
///
/// The index of an archived segment stays, with the times of its messages, so every query that reads no message works
/// as before. Reading one gives [`Error::Archived`] until the segment has been downloaded.
///
/// The default methods are those of a store that archives nothing.
pub trait Archival {
    /// The first finished segment in `place` that has messages in `seqs`. Returns the first and last sequence of those
    /// messages.
    fn next_segment(
        &self,
        _seqs: RangeInclusive<u64>,
        _place: Place,
    ) -> Option<RangeInclusive<u64>> {
        None
    }

    /// The next segment to become an [own object](Place::OwnObject): one that has this compression, and whose newest message
    /// is older than `before_ns`. `tag` becomes part of file names and must be unique.
    fn next_upload(&self, _compression: Compression, _before_ns: i64, _tag: u64) -> Option<Upload> {
        None
    }

    /// Plans the move of this message's segment to [`Place::SharedObjects`], for [`Upload::release`]. `None` while the
    /// segment is about to be synced, rewritten or repaired.
    fn plan_release(&self, _seq: u64, _tag: u64) -> Option<Upload> {
        None
    }

    /// Records that a segment is archived. The second checkpoint from now deletes its file. False if the segment has changed.
    fn uploaded(&mut self, _uploaded: Uploaded) -> bool {
        false
    }

    /// Describes the messages from `from_seq` to the end of their segment, if that is intact and in shared objects.
    fn reference(&self, _from_seq: u64) -> Option<Reference> {
        None
    }

    /// Appends the messages of a [`Reference`] that follow the last one here, as a segment in shared objects.
    fn append_reference(&mut self, _encoded: &[u8]) -> Result<(), Error> {
        Err(Error::InvalidReference)
    }

    /// What to download to read an archived message.
    fn download(&self, _seq: u64) -> Option<Download> {
        None
    }

    /// Identifies the archived segment with this message by the lowest sequence that it may have.
    fn archived_segment(&self, _seq: u64) -> Option<u64> {
        None
    }

    /// One message of each segment to download ahead of a reader at `seq`. Their number grows with the run of downloaded
    /// segments behind the reader, so there are none for scattered reads.
    fn read_ahead(&self, _seq: u64, _segments_max: usize) -> Vec<u64> {
        Vec::new()
    }

    /// Where a message is in an uncompressed shared object that begins at `first_seq`.
    fn excerpt(&self, _first_seq: u64, _seq: u64) -> Result<Option<Excerpt>, Error> {
        Ok(None)
    }

    /// Serves reads of an archived message from memory, for as long as the caller keeps it.
    fn keep_message(&self, _message: &Arc<StoredMessage>) {}

    /// Serves reads from a downloaded copy. If its segment has changed meanwhile, the copy is deleted instead.
    fn keep_copy(&self, _copy: SegmentCopy) -> Result<(), Error> {
        Ok(())
    }

    /// Deletes the downloaded copy that has this message.
    fn drop_copy(&self, _seq: u64) {}

    /// An archived segment that must be restored to the local disk. With `all`, any segment qualifies. Otherwise it
    /// must have corrupt messages, or an own object that needs erasure or encryption.
    fn next_return(&self, _all: bool) -> Option<Download> {
        None
    }

    /// Adopts a downloaded file as its segment's file. Returns false if the segment has changed.
    fn returned(&mut self, _downloaded: Downloaded) -> Result<bool, Error> {
        Ok(false)
    }

    /// Marks the messages of a segment as corrupt because its object is lost, and returns them. Each can be repaired with
    /// another replica's copy, or from the object if that is found again.
    fn object_lost(&self, _seq: u64) -> Vec<u64> {
        Vec::new()
    }

    /// The own objects that this store may still need, also after a crash.
    fn objects(&self) -> BTreeSet<String> {
        BTreeSet::new()
    }

    /// The mean size of the messages in the segments that overlap `seqs`, if one of those is archived and consists
    /// mostly of removed messages.
    fn sparse_message_bytes(&self, _seqs: RangeInclusive<u64>) -> Option<u64> {
        None
    }

    /// Whether the next two checkpoints delete the files of an archived segment, or at least half a segment of others.
    fn frees_segment(&self) -> bool {
        false
    }

    /// Whether a checkpoint would free files or objects, or let a segment be archived.
    fn awaits_checkpoint(&self) -> bool {
        false
    }

    /// Own objects that it no longer needs. Each is returned once.
    fn take_unused_objects(&mut self) -> Vec<String> {
        Vec::new()
    }

    /// The bytes and the number of its archived segments.
    fn archived(&self) -> (u64, u64) {
        (0, 0)
    }
}
