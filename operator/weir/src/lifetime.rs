//! The process lifetime of `weir up`: the lock on its data directory, and its termination signals.

use std::fs::{File, TryLockError};
use std::path::Path;

use anyhow::{Context, bail};
use tokio::signal::unix::{SignalKind, signal};

/// Locks the data directory against other processes for as long as the returned file is open.
pub fn alone_on(data: &Path) -> anyhow::Result<File> {
    let path = data.join("lock");
    let lock = File::create(&path).with_context(|| format!("cannot lock {}", path.display()))?;
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(TryLockError::WouldBlock) => bail!(
            "another weir up is using {}; stop it, or choose another directory with --data",
            data.display()
        ),
        Err(TryLockError::Error(error)) => {
            Err(error).with_context(|| format!("cannot lock {}", path.display()))
        }
    }
}

/// Waits for a termination signal: Ctrl-C, `kill`, or the closing of the terminal.
pub async fn told_to_stop() -> std::io::Result<()> {
    let mut terminated = signal(SignalKind::terminate())?;
    let mut hung_up = signal(SignalKind::hangup())?;
    tokio::select! {
        interrupted = tokio::signal::ctrl_c() => interrupted,
        _ = terminated.recv() => Ok(()),
        _ = hung_up.recv() => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_data_directory_has_one_at_a_time() {
        let dir = tempfile::tempdir().unwrap();
        let first = alone_on(dir.path()).unwrap();
        let refused = alone_on(dir.path()).unwrap_err().to_string();
        assert!(refused.starts_with("another weir up is using"), "{refused}");
        drop(first);
        alone_on(dir.path()).unwrap();
    }
}
