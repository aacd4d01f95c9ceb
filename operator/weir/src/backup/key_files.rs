//! A directory of keys as the bundle of a backup.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Component, Path};

use anyhow::{Context as _, Result, ensure};
use backups::keys::Bundle;

use super::places;

pub fn read(root: &Path) -> Result<Bundle> {
    let mut bundle = Bundle::new();
    let mut folders = vec![root.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in
            fs::read_dir(&folder).with_context(|| format!("cannot read {}", folder.display()))?
        {
            let entry = entry?;
            let path = entry.path();
            if entry.file_type()?.is_dir() {
                folders.push(path);
            } else if path.extension().is_none_or(|extension| extension != "tmp") {
                let name = path.strip_prefix(root)?.to_string_lossy().into_owned();
                bundle.insert(name, places::read(&path)?);
            }
        }
    }
    Ok(bundle)
}

/// Writes into a directory that is empty or absent, so no key is ever overwritten or mixed with others.
pub fn write(root: &Path, bundle: &Bundle) -> Result<()> {
    ensure!(
        !fs::read_dir(root).is_ok_and(|mut entries| entries.next().is_some()),
        "{} is not empty; keys are never overwritten. To restore streams, add --server",
        root.display()
    );
    for name in bundle.keys() {
        let is_inside = Path::new(name)
            .components()
            .all(|part| matches!(part, Component::Normal(_)));
        ensure!(
            is_inside,
            "the backup has a key with the invalid path {name:?}"
        );
    }
    for (name, content) in bundle {
        let path = root.join(name);
        let write = || {
            DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(path.parent().unwrap_or(root))?;
            let mut file = OpenOptions::new()
                .write(true)
                .create_new(true)
                .mode(0o600)
                .open(&path)?;
            file.write_all(content.as_bytes())?;
            file.sync_all()
        };
        write().with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(())
}

/// Names and seeds of the accounts of `weir up`. Those outside the default namespace are called `NAMESPACE/NAME`.
pub fn account_seeds(bundle: &Bundle) -> impl Iterator<Item = (String, &str)> {
    bundle.iter().filter_map(|(path, seed)| {
        let id = path.strip_prefix("accounts/")?.strip_suffix(".nk")?;
        let name = match id.split_once('/')? {
            (api::DEFAULT_NAMESPACE, name) => name,
            _ => id,
        };
        (!name.ends_with(".signing")).then(|| (name.to_owned(), seed.as_str()))
    })
}
