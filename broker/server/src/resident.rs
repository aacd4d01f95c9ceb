//! Charges the pool for resident memory that its holdings do not explain.
//!
//! Holdings count the bytes that were allocated. The allocator's fragmentation comes on top, and can exceed what
//! [`sizing::pool`](crate::sizing::pool) leaves for it. Growth is then refused earlier, instead of the process being killed.

use std::sync::Arc;
use std::time::Duration;

use procfs_core::FromRead as _;
use procfs_core::process::StatM;
use sockets::Hub;

const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// The check interval while less than a quarter of the limit is resident.
const SLOW_CHECK_INTERVAL: Duration = Duration::from_millis(500);

struct Excess {
    /// What may be resident besides the pool.
    slack_bytes: u64,
    /// The pool's highest use, as far as it is still resident. The allocator can reuse what was freed since.
    explained_bytes: u64,
}

impl Excess {
    fn update(&mut self, resident_bytes: u64, charged_bytes: u64) -> u64 {
        let bytes = resident_bytes.saturating_sub(self.slack_bytes);
        self.explained_bytes = self.explained_bytes.min(bytes).max(charged_bytes);
        bytes.saturating_sub(self.explained_bytes)
    }
}

/// Never ends. Nothing is charged while resident memory cannot be read.
pub async fn charge_excess(hub: Arc<Hub>, limit_bytes: u64) {
    let pool = hub.router.memory();
    let mut excess = Excess {
        // The rest is for the kernel, and for what grows between two checks.
        slack_bytes: limit_bytes.saturating_sub(pool.limit()) / 8 * 5,
        explained_bytes: 0,
    };
    let mut was_overrun = false;
    loop {
        // This fails while the process is out of descriptors.
        let Some(process_bytes) = anonymous_bytes() else {
            pool.charge_unexplained(|_| 0);
            tokio::time::sleep(SLOW_CHECK_INTERVAL).await;
            continue;
        };
        if !std::mem::replace(&mut was_overrun, pool.is_overrun()) && was_overrun {
            tracing::warn!(
                limit_bytes,
                "streams and sessions exceed the memory budget, so growth is refused; delete data or raise the memory limit"
            );
        }
        // The charges include the kernel's sockets, so the measurement must too.
        let socket_bytes = crate::socket_memory::bytes(&hub);
        let resident_bytes = process_bytes + socket_bytes;
        allocator::follow_resident(resident_bytes, limit_bytes);
        // The sessions that overflow the pool have to fit into the slack.
        pool.charge_unexplained(|used| excess.update(resident_bytes, used));
        // State can grow quickly into memory that idle backlogs hold.
        pool.reclaim();
        let is_small = resident_bytes < limit_bytes / 4;
        tokio::time::sleep(if is_small {
            SLOW_CHECK_INTERVAL
        } else {
            CHECK_INTERVAL
        })
        .await;
    }
}

/// Resident memory without the pages of files, which the kernel can drop.
fn anonymous_bytes() -> Option<u64> {
    let pages = StatM::from_file("/proc/self/statm").ok()?;
    Some(pages.resident.saturating_sub(pages.shared) * rustix::param::page_size() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn excess() -> Excess {
        Excess {
            slack_bytes: 50,
            explained_bytes: 0,
        }
    }

    #[test]
    fn only_what_exceeds_the_charges_and_the_slack_counts() {
        let mut excess = excess();
        assert_eq!([excess.update(150, 100), excess.update(190, 110)], [0, 30]);
        assert_eq!(excess.update(140, 110), 0);
    }

    #[test]
    fn deleted_state_can_be_replaced_although_its_pages_stay_resident() {
        let mut excess = excess();
        assert_eq!([excess.update(200, 140), excess.update(200, 70)], [10, 10]);
        // Once the allocator has returned those pages, they explain nothing.
        assert_eq!([excess.update(120, 70), excess.update(200, 70)], [0, 80]);
    }
}
