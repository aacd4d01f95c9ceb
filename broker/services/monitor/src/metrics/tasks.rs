//! The CPU time of long-lived tasks, and of the WAL's threads.

use task_cpu::Usage;

use super::definitions::*;
use super::sheet::Sheet;
use crate::threads;

/// The label of the WAL's threads, and the prefix of their names.
const WAL: &str = "wal";

pub(super) fn fill(sheet: &mut Sheet) {
    for usage in task_cpu::usage().chain(wal_usage()) {
        let kind = [usage.kind];
        sheet.count(&TASKS, &kind, usage.tasks);
        sheet.put(&TASK_CPU, &kind, usage.total.as_secs_f64());
        sheet.put(&BUSIEST_TASK_CPU, &kind, usage.busiest.as_secs_f64());
    }
}

fn wal_usage() -> Option<Usage> {
    let mut threads = threads::all();
    threads.retain(|thread| thread.name.starts_with(WAL));
    let times = threads.iter().map(|thread| thread.used.0 + thread.used.1);
    Some(Usage {
        kind: WAL,
        tasks: threads.len() as u64,
        busiest: times.clone().max()?,
        total: times.sum(),
    })
}
