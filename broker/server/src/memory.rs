//! How much memory this process may use: the least of the machine's, its cgroups' limits and `GOMEMLIMIT`.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use procfs_core::{FromRead as _, ProcessCGroups};

/// The lowest limit of a cgroup, and that cgroup's directory.
static CGROUP: LazyLock<Option<(u64, PathBuf)>> =
    LazyLock::new(|| cgroup_limit(|path| std::fs::read_to_string(path).ok()));

/// The directory of the cgroup with the lowest limit, if any has one.
pub fn limiting_cgroup() -> Option<&'static Path> {
    CGROUP.as_ref().map(|(_, directory)| directory.as_path())
}

/// The limit in bytes, read once at the first call.
pub fn limit_bytes() -> u64 {
    static LIMIT: LazyLock<u64> = LazyLock::new(|| {
        let machine = machine_bytes();
        let cgroup = CGROUP.as_ref().map(|(bytes, _)| *bytes);
        cgroup
            .into_iter()
            .chain(configured_bytes())
            .fold(machine, u64::min)
    });
    *LIMIT
}

fn configured_bytes() -> Option<u64> {
    let text = std::env::var("GOMEMLIMIT").ok()?;
    let bytes = parse_size(&text);
    if bytes.is_none() && !matches!(text.as_str(), "" | "off") {
        tracing::warn!(value = ?text, "ignoring GOMEMLIMIT: expected a size such as 512MiB");
    }
    bytes
}

#[cfg(target_os = "linux")]
fn machine_bytes() -> u64 {
    let info = rustix::system::sysinfo();
    info.totalram as u64 * u64::from(info.mem_unit)
}

/// `sysinfo` is Linux-only, and calling `sysctl` directly needs `unsafe`.
#[cfg(not(target_os = "linux"))]
fn machine_bytes() -> u64 {
    /// Assumed where the system does not report its memory.
    const FALLBACK_BYTES: u64 = 4 << 30;
    let mut sysctl = std::process::Command::new("/usr/sbin/sysctl");
    let output = sysctl.args(["-n", "hw.memsize"]).output().ok();
    output
        .and_then(|output| String::from_utf8(output.stdout).ok())
        .and_then(|text| text.trim().parse().ok())
        .unwrap_or(FALLBACK_BYTES)
}

/// A size as the Go runtime reads it: digits, then optionally `B`, `KiB`, `MiB`, `GiB` or `TiB`.
fn parse_size(text: &str) -> Option<u64> {
    let (digits, unit) = text.split_at(
        text.find(|letter: char| !letter.is_ascii_digit())
            .unwrap_or(text.len()),
    );
    let shift = match unit {
        "" | "B" => 0,
        "KiB" => 10,
        "MiB" => 20,
        "GiB" => 30,
        "TiB" => 40,
        _ => return None,
    };
    digits
        .parse::<u64>()
        .ok()?
        .checked_mul(1 << shift)
        .filter(|bytes| *bytes > 0)
}

/// The lowest limit of the process's cgroup and its ancestors. A container without a cgroup namespace sees its own
/// cgroup at the root of the mount, which is the last of them.
fn cgroup_limit(read: impl Fn(&Path) -> Option<String>) -> Option<(u64, PathBuf)> {
    let memberships = read(Path::new("/proc/self/cgroup"))?;
    let memberships = ProcessCGroups::from_read(memberships.as_bytes()).ok()?;
    let limits = memberships.into_iter().filter_map(|membership| {
        let path = membership.pathname.strip_prefix('/')?;
        let (mount, file) = match membership.controllers.as_slice() {
            [] => ("/sys/fs/cgroup", "memory.max"),
            controllers if controllers.iter().any(|name| name == "memory") => {
                ("/sys/fs/cgroup/memory", "memory.limit_in_bytes")
            }
            _ => return None,
        };
        let limit = |cgroup: &Path| {
            let directory = Path::new(mount).join(cgroup);
            let bytes = read(&directory.join(file))?.trim().parse::<u64>().ok()?;
            Some((bytes, directory))
        };
        Path::new(path).ancestors().filter_map(limit).min()
    });
    limits.min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(memberships: &str, files: &[(&str, &str)]) -> Option<u64> {
        cgroup_limit(|path| match path.strip_prefix("/sys/fs/cgroup") {
            Ok(path) => files
                .iter()
                .find(|(name, _)| path == Path::new(name))
                .map(|(_, text)| format!("{text}\n")),
            Err(_) => Some(memberships.to_owned()),
        })
        .map(|(bytes, _)| bytes)
    }

    #[test]
    fn finds_the_lowest_limit_in_both_cgroup_versions() {
        assert_eq!(limit("0::/", &[("memory.max", "100")]), Some(100));
        assert_eq!(limit("0::/", &[("memory.max", "max")]), None);
        assert_eq!(
            limit(
                "0::/pod/app",
                &[
                    ("pod/app/memory.max", "max"),
                    ("pod/memory.max", "70"),
                    ("memory.max", "90")
                ]
            ),
            Some(70)
        );
        assert_eq!(
            limit(
                "3:cpu:/x\n2:memory:/docker/1\n0::/",
                &[("memory/memory.limit_in_bytes", "50")]
            ),
            Some(50)
        );
    }

    #[test]
    fn reads_sizes_as_go_does() {
        assert_eq!(
            ["7", "7B", "2MiB"].map(parse_size),
            [7, 7, 2 << 20].map(Some)
        );
        assert_eq!(
            ["2MB", "1.5GiB", "-1", "0", "99999999999TiB"].map(parse_size),
            [None; 5]
        );
    }
}
