//! The process's limit on file descriptors.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The soft limit to ask for under an unlimited hard limit. macOS may refuse more than its `OPEN_MAX`.
const UNLIMITED_SOFT_MAX: Option<u64> = if cfg!(target_os = "macos") {
    Some(10_240)
} else {
    None
};

/// Raises the limit as far as the system allows, and logs it. Warns if it is too low for `max_connections`.
pub fn raise_limit(max_connections: u64) {
    let mut limit = getrlimit(Resource::Nofile);
    let most = Rlimit {
        current: limit.maximum.or(UNLIMITED_SOFT_MAX),
        ..limit
    };
    let is_higher = most.current.unwrap_or(u64::MAX) > limit.current.unwrap_or(u64::MAX);
    if is_higher && setrlimit(Resource::Nofile, most).is_ok() {
        limit = most;
    }
    let Some(descriptors) = limit.current else {
        tracing::info!("  Files:    no limit");
        return;
    };
    tracing::info!("  Files:    {descriptors}");
    if is_short(descriptors, max_connections) {
        tracing::warn!(
            descriptors,
            max_connections,
            "file descriptor limit is too low for max_connections; raise the limit (ulimit -n, \
             LimitNOFILE) or lower max_connections"
        );
    }
}

fn is_short(descriptors: u64, max_connections: u64) -> bool {
    descriptors < max_connections.saturating_add(budget::reserved_descriptors(descriptors))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_are_not_all_that_needs_descriptors() {
        assert!(is_short(1024, 1024));
        assert!(is_short(65_536, 65_536));
        assert!(!is_short(1_048_576, 65_536));
        assert!(is_short(u64::MAX - 1, u64::MAX));
    }
}
