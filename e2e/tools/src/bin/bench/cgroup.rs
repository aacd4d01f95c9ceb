//! A memory limit that the kernel enforces, with cgroup v1 or v2. It needs root or a delegated cgroup.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::Outcome;

const MOUNT: &str = "/sys/fs/cgroup";

/// A cgroup without swap. Dropping it removes it, so its processes must have ended before.
pub struct MemoryCgroup(PathBuf);

impl MemoryCgroup {
    pub fn create(name: &str, limit_bytes: u64) -> Outcome<MemoryCgroup> {
        let (parent, [limit_file, swap_file]) = parent()?;
        let path = parent.join(format!("weir-bench-{}-{name}", std::process::id()));
        fs::create_dir(&path).map_err(|error| format!("{}: {error}", path.display()))?;
        let cgroup = MemoryCgroup(path);
        fs::write(cgroup.0.join(limit_file), limit_bytes.to_string())?;
        if cgroup.0.join(swap_file).exists() {
            fs::write(cgroup.0.join(swap_file), "0")?;
        }
        Ok(cgroup)
    }

    /// Runs a command in the cgroup from its start, when a server reads its limit.
    pub fn wrap(&self, inner: &Command) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", r#"echo $$ >"$0" && exec "$@""#]);
        command.arg(self.0.join("cgroup.procs"));
        command.arg(inner.get_program()).args(inner.get_args());
        command
    }
}

impl Drop for MemoryCgroup {
    fn drop(&mut self) {
        fs::remove_dir(&self.0).ok();
    }
}

/// The cgroup in which to create children, with the names of their files for the limit and for swap.
fn parent() -> Outcome<(PathBuf, [&'static str; 2])> {
    let text = fs::read_to_string("/proc/self/cgroup")?;
    let own = |controller: &str| {
        text.lines().find_map(|line| {
            let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
            let is_meant = controllers.split(',').any(|it| it == controller);
            is_meant.then(|| Path::new(path.trim_start_matches('/')))
        })
    };
    if let Some(path) = own("memory") {
        // A container without a cgroup namespace sees its own cgroup at the root of the mount.
        let root = Path::new(MOUNT).join("memory");
        let parent = Some(root.join(path)).filter(|it| it.is_dir());
        let files = ["memory.limit_in_bytes", "memory.swappiness"];
        return Ok((parent.unwrap_or(root), files));
    }
    // In version 2, a cgroup that has processes cannot pass the controller on, so the parent is usually an ancestor.
    let passes_memory = |path: &PathBuf| {
        fs::read_to_string(path.join("cgroup.subtree_control"))
            .is_ok_and(|text| text.split_whitespace().any(|it| it == "memory"))
    };
    let ancestors = own("").into_iter().flat_map(Path::ancestors);
    let parent = ancestors
        .map(|path| Path::new(MOUNT).join(path))
        .find(passes_memory)
        .ok_or("no cgroup of this process passes on the memory controller")?;
    Ok((parent, ["memory.max", "memory.swap.max"]))
}
