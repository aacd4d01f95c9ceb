//! Whether the disk works.

use engine::disk::{Disk, DiskFault};

use super::definitions::*;
use super::sheet::Sheet;

const FAULTS: [(DiskFault, &str); 3] = [
    (DiskFault::Hung, "hung"),
    (DiskFault::Full, "full"),
    (DiskFault::Failing, "failing"),
];

pub(super) fn fill(disk: &Disk, sheet: &mut Sheet) {
    let present = disk.problem().map(|problem| problem.fault);
    for (fault, label) in FAULTS {
        sheet.count(&DISK_FAULT, &[label], u64::from(present == Some(fault)));
    }
    let stalled = disk.watch.symptoms().stalled;
    sheet.put(&DISK_STALLED, &[], stalled.as_secs_f64());
}
