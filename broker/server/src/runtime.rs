//! Builds the tokio runtime, with as many threads as the memory limit allows.
//!
//! A thread that has been a worker keeps several MiB of allocator pages and buffers, which the pool does not count. Workers
//! move to another thread whenever they block, so that holds for all threads of the runtime.

use std::io;
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};

/// One worker may be stuck in a small write to the WAL.
const WORKERS_MIN: usize = 2;
/// Without a CPU limit, a small container sees all cores of its node.
const LIMIT_PER_WORKER_BYTES: u64 = 64 << 20;
/// Idle threads take work in turn. With tokio's keep-alive of 10 s, a few disk calls a second would therefore keep all the
/// threads that one slow fsync has started. Each millisecond takes this much of the memory limit: 128 ms at 256 MiB.
const LIMIT_PER_KEEP_ALIVE_MS_BYTES: u64 = 2 << 20;
const KEEP_ALIVE_MAX: Duration = Duration::from_secs(10);

pub fn build(limit_bytes: u64) -> io::Result<Runtime> {
    let mut builder = Builder::new_multi_thread();
    if std::env::var_os("TOKIO_WORKER_THREADS").is_none() {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let workers = workers(cores, limit_bytes);
        if workers < cores {
            tracing::info!(
                cores,
                workers,
                "the memory limit allows fewer worker threads than there are cores"
            );
        }
        builder.worker_threads(workers);
    }
    let keep_alive = Duration::from_millis(limit_bytes / LIMIT_PER_KEEP_ALIVE_MS_BYTES);
    builder.thread_keep_alive(keep_alive.min(KEEP_ALIVE_MAX));
    builder.enable_all().build()
}

fn workers(cores: usize, limit_bytes: u64) -> usize {
    let by_memory = (limit_bytes / LIMIT_PER_WORKER_BYTES) as usize;
    cores.min(by_memory).max(WORKERS_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_core_gets_a_worker_if_the_memory_suffices() {
        let machines = [(1, 1024), (64, 64), (64, 256), (16, 1024), (64, 4096)];
        let counts = machines.map(|(cores, mib)| workers(cores, mib << 20));
        assert_eq!(counts, [2, 2, 4, 16, 64]);
    }
}
