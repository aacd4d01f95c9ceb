//! Segments whose bytes are kept elsewhere.

use std::collections::BTreeSet;

use crate::store::{Records, Store};
use crate::{
    Compression, Download, Downloaded, Error, MessageStore, SegmentCopy, Upload, Uploaded,
};

/// Keeps old segments of a store in an archive: in object storage, say. The store knows the names of
/// its objects and what is in them, but not where they are; its owner carries them there and back.
///
/// The index of an archived segment stays, with the times of its messages. So all that a store
/// answers without reading a message goes on as before; reading one gives [`Error::Archived`] until
/// the object has been brought back.
pub trait Archival {
    /// The next segment to be archived: one that takes no more messages, has its final form, and
    /// whose newest message is older than `before_ns`. `tag` becomes part of the object's name and
    /// must be another one each time.
    fn next_upload(&self, compression: Compression, before_ns: i64, tag: u64) -> Option<Upload>;

    /// Takes note that a segment is archived. The second checkpoint from now gives its file up. False
    /// if the segment has changed; then nobody will ever ask for the object.
    fn uploaded(&mut self, uploaded: Uploaded) -> bool;

    /// What to bring back to read a message that is archived.
    fn download(&self, seq: u64) -> Option<Download>;

    /// Has a copy read from as long as its segment is archived. It may come too late, and is deleted then.
    fn keep_copy(&self, copy: SegmentCopy) -> Result<(), Error>;

    /// Gives up what was brought back for this message.
    fn drop_copy(&self, seq: u64);

    /// A segment that should not be archived as it is, because something has to be erased from it, or
    /// everything is encrypted by now, or its index is damaged; any archived one if `all`.
    fn next_return(&self, all: bool) -> Option<Download>;

    /// Makes a segment that was brought back durably a part of the store again. False if it changed.
    fn returned(&mut self, downloaded: Downloaded) -> Result<bool, Error>;

    /// Has the messages of a segment count as damaged whose object is lost, and returns those that now do:
    /// each can be repaired with a replica's copy. Should the object be found again, it makes them good.
    fn object_lost(&self, seq: u64) -> Vec<u64>;

    /// The objects that this store may still need, also after a crash.
    fn objects(&self) -> BTreeSet<String>;

    /// Whether a checkpoint would let go of files or objects.
    fn awaits_checkpoint(&self) -> bool;

    /// Objects that it does not need any more. Each is told once.
    fn take_unused_objects(&mut self) -> Vec<String>;

    /// Size of everything that is archived, in bytes, and the number of its segments.
    fn archived(&self) -> (u64, u64);
}

impl<R: Records> Archival for Store<R> {
    fn next_upload(&self, compression: Compression, before_ns: i64, tag: u64) -> Option<Upload> {
        self.records
            .next_upload(&self.index, compression, before_ns, tag)
    }

    fn uploaded(&mut self, uploaded: Uploaded) -> bool {
        self.records.uploaded(&mut self.index, uploaded)
    }

    fn download(&self, seq: u64) -> Option<Download> {
        let at = self.index.block_of(seq)?;
        self.records.download(&self.index.blocks[at])
    }

    fn keep_copy(&self, copy: SegmentCopy) -> Result<(), Error> {
        self.records.keep_copy(&self.index, copy)
    }

    fn drop_copy(&self, seq: u64) {
        if let Some(at) = self.index.block_of(seq) {
            self.records.drop_copy(&self.index.blocks[at]);
        }
    }

    fn next_return(&self, all: bool) -> Option<Download> {
        self.records.next_return(&self.index, all)
    }

    fn returned(&mut self, downloaded: Downloaded) -> Result<bool, Error> {
        let Some(lost) = self.records.returned(&mut self.index, downloaded)? else {
            return Ok(false);
        };
        for message in lost {
            match self.repair(message) {
                // Removed, or repaired with a replica's copy in the meantime.
                Ok(()) | Err(Error::NotDamaged { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(true)
    }

    fn object_lost(&self, seq: u64) -> Vec<u64> {
        let at = self.index.block_of(seq);
        at.map_or_else(Vec::new, |at| {
            self.records
                .object_lost(&self.index, &self.index.blocks[at])
        })
    }

    fn objects(&self) -> BTreeSet<String> {
        self.records.objects(&self.index)
    }

    fn awaits_checkpoint(&self) -> bool {
        self.records.awaits_checkpoint(&self.index)
    }

    fn take_unused_objects(&mut self) -> Vec<String> {
        self.records.take_unused_objects()
    }

    fn archived(&self) -> (u64, u64) {
        self.records.archived(&self.index)
    }
}
