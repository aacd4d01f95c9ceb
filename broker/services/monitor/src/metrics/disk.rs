//! Whether the disks work.

use engine::disk::DiskFault;
use engine::env::Env;
use storage::failure::Cause;

use super::definitions::*;
use super::sheet::Sheet;

const FAULTS: [(DiskFault, &str); 4] = [
    (DiskFault::Hung, "hung"),
    (DiskFault::Full, "full"),
    (DiskFault::Failing, "failing"),
    (DiskFault::Slow, "slow"),
];

pub(super) fn fill(env: &Env, sheet: &mut Sheet) {
    let disk = &env.disk;
    sheet.count(&LOG_REVERSIONS, &[], env.consensus.log_reversions());
    let present = disk.problem().map(|problem| problem.fault);
    for (fault, label) in FAULTS {
        sheet.count(&DISK_FAULT, &[label], u64::from(present == Some(fault)));
    }
    for cause in Cause::ALL {
        sheet.count(
            &DISK_ERRORS,
            &[cause.label()],
            disk.watch.error_count(cause),
        );
    }
    if let Some(space) = *disk.space.lock() {
        sheet.count(&DISK_FREE, &[], space.free);
        sheet.count(&DISK_SIZE, &[], space.total);
    }
    let stalled = disk.watch.symptoms().stalled;
    sheet.put(&DISK_STALLED, &[], stalled.as_secs_f64());
}
