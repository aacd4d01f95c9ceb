//! Brings all of a replica's segments back to the disk before an update that depends on them.
//!
//! Delete markers and schedules read old messages while a command is applied. They are enabled only after a recall, so
//! that no fault of the archive can stop the log.

use std::time::Duration;

use messages::Uploaded;
use tokio::time::{Instant, sleep, timeout};

use super::{space, spare_bytes};
use crate::archive::reads_content;
use crate::replica::Replica;

/// How long an update waits for the segments. Clients usually give up after five seconds.
pub const WAIT_MAX: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(20);
/// How long a recall lasts after its last request or download, so that the update can be repeated.
const LIFETIME: Duration = Duration::from_secs(600);
/// The same on a volume that is short of space: long enough to commit the update.
const SHORT_LIFETIME: Duration = Duration::from_secs(10);

/// Starts or extends a recall. True once all segments are durably on the disk.
pub async fn request(replica: &Replica) -> bool {
    *replica.archiving.recalled_at.lock() = Some(Instant::now());
    if !replica.read(space::uses_archive) {
        return true;
    }
    if let Some(archive) = &replica.storage.archive {
        archive.request_pass(replica.id());
    }
    let returned = async {
        while replica.read(|machine| machine.store().archived().1) > 0 {
            sleep(POLL).await;
        }
        replica.checkpoint().await
    };
    timeout(WAIT_MAX, returned).await == Ok(true)
}

/// Whether the segments must stay on the disk for an update that may not be in the stream's log yet.
pub(super) fn is_active(replica: &Replica) -> bool {
    let is_assigned = reads_content(&replica.assignment.read().config);
    let mut recalled_at = replica.archiving.recalled_at.lock();
    recalled_at.take_if(|at| {
        let age = at.elapsed();
        age > LIFETIME
            || age > SHORT_LIFETIME && (is_assigned || spare_bytes(&replica.storage) == 0)
    });
    is_assigned || recalled_at.is_some()
}

pub(super) fn note_progress(replica: &Replica) {
    if let Some(at) = &mut *replica.archiving.recalled_at.lock() {
        *at = Instant::now();
    }
}

/// Records that a segment is archived, unless a recall has begun during its transfer.
pub(super) fn finish_upload(replica: &Replica, done: Uploaded) -> bool {
    let recalled_at = replica.archiving.recalled_at.lock();
    recalled_at.is_none() && replica.owner.uploaded(done)
}
