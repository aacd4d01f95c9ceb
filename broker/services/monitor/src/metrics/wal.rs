//! The write-ahead log.

use storage::wal::Wal;

use super::definitions::*;
use super::histogram;
use super::sheet::Sheet;

pub(super) fn fill(wal: &Wal, sheet: &mut Sheet) {
    let stats = wal.stats();
    sheet.count(&WAL_COMMITS, &[], stats.commits);
    sheet.count(&WAL_RECORDS, &[], stats.records);
    sheet.count(&WAL_WRITTEN, &[], stats.bytes_written);
    histogram::fill(&WAL_COMMIT_LATENCY, &stats.commit_latency_us, sheet);
    histogram::fill(&WAL_SYNC, &stats.sync_duration_us, sheet);
    sheet.count(&WAL_SEGMENTS, &[], stats.segments);
    sheet.count(&WAL_SIZE, &[], stats.size_bytes);
    sheet.count(&WAL_QUEUED, &[], stats.queued_bytes);
    sheet.count(&WAL_GROUPS, &[], stats.groups);
    sheet.count(&WAL_DAMAGED, &[], wal.damaged().len() as u64);
    sheet.count(&WAL_ERASURES, &[], wal.erasures().len() as u64);
    sheet.count(&WAL_FULL, &[], u64::from(stats.full));
    sheet.count(&WAL_REFUSED, &["full"], stats.appends_refused_full);
    sheet.count(&WAL_REFUSED, &["busy"], stats.appends_refused_busy);
}
