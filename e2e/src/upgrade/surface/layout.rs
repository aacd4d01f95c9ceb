//! Finds a source file in this tree, or in that of an earlier release.

use std::path::{Path, PathBuf};

/// The current names of renamed crates, and their names up to 0.3.0.
const RENAMED: &[(&str, &str)] = &[("coordination", "cluster"), ("sockets", "hub")];

/// Where the tree `source` has the file that is now at `path`. Up to 0.3.0, all crates were directly in `broker/`.
pub fn locate(source: &Path, path: &str) -> PathBuf {
    let is_flat = !source.join("broker/base").is_dir();
    let parts = Vec::from_iter(path.split('/'));
    match parts[..] {
        ["broker", _layer, name, "src", ..] if is_flat => {
            let renamed = RENAMED.iter().find(|it| it.0 == name);
            let name = renamed.map_or(name, |it| it.1);
            source.join("broker").join(name).join(parts[3..].join("/"))
        }
        _ => source.join(path),
    }
}
