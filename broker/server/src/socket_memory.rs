//! The kernel's memory for sockets, as far as it counts towards the memory limit.

use std::path::Path;

use sockets::{Hub, SOCKET_BYTES};

use crate::memory;

/// An estimate for the clients' idle sockets, and all send and receive buffers if cgroup v2 counts them.
pub fn bytes(hub: &Hub) -> u64 {
    let idle_bytes = hub.router.clients.lock().len() as u64 * SOCKET_BYTES;
    idle_bytes
        + memory::limiting_cgroup()
            .and_then(buffer_bytes)
            .unwrap_or(0)
}

/// `None` on cgroup v1, which limits these buffers separately and does not list them.
fn buffer_bytes(cgroup: &Path) -> Option<u64> {
    let stat = std::fs::read_to_string(cgroup.join("memory.stat")).ok()?;
    let bytes = stat.lines().find_map(|line| line.strip_prefix("sock "))?;
    bytes.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_cgroup_v2_lists_socket_buffers() {
        let cgroup = tempfile::tempdir().unwrap();
        let read = |stat: &str| {
            std::fs::write(cgroup.path().join("memory.stat"), stat).unwrap();
            buffer_bytes(cgroup.path())
        };
        assert_eq!(
            read("anon 1\nsock_throttled 2\nsock 4096\nshmem 3\n"),
            Some(4096)
        );
        assert_eq!(read("cache 1\nrss 2\n"), None);
    }
}
