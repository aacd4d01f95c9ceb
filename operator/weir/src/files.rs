//! Finds and reads the manifest files that the command line names.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, bail, ensure};

/// The files of a directory that kubectl reads.
const EXTENSIONS: [&str; 3] = ["yaml", "yml", "json"];
/// Emacs lock files and macOS resource forks, which have the extension of the file they belong to.
const SIDECAR_PREFIXES: [&str; 2] = [".#", "._"];
const FILE_BYTES_MAX: usize = 16 << 20;
const TOTAL_BYTES_MAX: usize = 64 << 20;
/// Entries of all directories together, whatever their extension.
const ENTRIES_MAX: usize = 100_000;

const DEFAULT_MANIFEST: &str = include_str!("default.yaml");

/// The files, directories and pipes to read.
pub struct Files {
    paths: Vec<PathBuf>,
    /// The content of inputs that can be read only once, such as pipes.
    fixed: Vec<Content>,
    recursive: bool,
    /// The data directory, which is never searched.
    data: PathBuf,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Content {
    pub name: String,
    pub bytes: Vec<u8>,
}

/// Changes whenever a file is written or replaced.
#[derive(Debug, PartialEq, Eq)]
pub struct Stamp {
    path: PathBuf,
    inode: (u64, u64),
    size: u64,
    changed: (i64, i64),
}

impl Files {
    /// Reads standard input and other pipes to their end. No arguments stand for the default manifest.
    pub fn open(arguments: &[PathBuf], recursive: bool, data: &Path) -> anyhow::Result<Files> {
        let (mut paths, mut fixed) = (Vec::new(), Vec::new());
        let mut seen = HashSet::new();
        for path in arguments.iter().filter(|path| seen.insert(*path)) {
            if path.as_os_str() == "-" {
                fixed.push(Content::read("<stdin>".to_owned(), io::stdin())?);
                continue;
            }
            let metadata = fs::metadata(path).map_err(|error| unreadable(path, &error))?;
            if metadata.is_file() || metadata.is_dir() {
                paths.push(path.clone());
            } else {
                fixed.push(Content::of_file(path)?);
            }
        }
        if arguments.is_empty() {
            fixed.push(Content::read(
                "<default>".to_owned(),
                DEFAULT_MANIFEST.as_bytes(),
            )?);
        }
        Ok(Files {
            paths,
            fixed,
            recursive,
            data: data.to_owned(),
        })
    }

    pub fn read(&self) -> anyhow::Result<Vec<Content>> {
        let mut contents = self.fixed.clone();
        let mut total: usize = contents.iter().map(|content| content.bytes.len()).sum();
        for stamp in self.stamps()? {
            let content = Content::of_file(&stamp.path)?;
            total += content.bytes.len();
            ensure!(
                total <= TOTAL_BYTES_MAX,
                "{}: the manifests are larger than {} MiB in total; name only those with Weir resources",
                content.name,
                TOTAL_BYTES_MAX >> 20
            );
            contents.push(content);
        }
        if let ([], [directory, ..]) = (contents.as_slice(), self.paths.as_slice()) {
            let remedy = if self.recursive {
                "name a file, or another directory"
            } else {
                "-R also reads subdirectories"
            };
            bail!(
                "{}: no .yaml, .yml or .json files; {remedy}",
                directory.display()
            );
        }
        Ok(contents)
    }

    /// The files as they are now: in the order of the arguments, sorted within directories, each once.
    pub fn stamps(&self) -> anyhow::Result<Vec<Stamp>> {
        let data = fs::metadata(&self.data)
            .map(|data| (data.dev(), data.ino()))
            .ok();
        let mut pending: Vec<PathBuf> = self.paths.iter().rev().cloned().collect();
        let (mut stamps, mut seen, mut entries) = (Vec::new(), HashSet::new(), 0);
        while let Some(path) = pending.pop() {
            let metadata = fs::metadata(&path).map_err(|error| unreadable(&path, &error))?;
            let inode = (metadata.dev(), metadata.ino());
            if !seen.insert(inode) {
                continue;
            }
            if metadata.is_file() {
                let (size, changed) = (metadata.len(), (metadata.ctime(), metadata.ctime_nsec()));
                stamps.push(Stamp {
                    path,
                    inode,
                    size,
                    changed,
                });
            } else if metadata.is_dir() && (Some(inode) != data || self.paths.contains(&path)) {
                pending.extend(self.list(&path, &mut entries)?.into_iter().rev());
            }
        }
        Ok(stamps)
    }

    /// Like kubectl, it does not follow symbolic links to directories.
    fn list(&self, directory: &Path, entries: &mut usize) -> anyhow::Result<Vec<PathBuf>> {
        let failed = |error: io::Error| unreadable(directory, &error);
        let mut paths = Vec::new();
        for entry in fs::read_dir(directory).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            *entries += 1;
            ensure!(
                *entries <= ENTRIES_MAX,
                "{}: more than {ENTRIES_MAX} directory entries; name the directories that hold manifests",
                directory.display()
            );
            let path = entry.path();
            let is_wanted = match entry.file_type().map_err(failed)?.is_dir() {
                true => self.recursive,
                false => is_manifest(&path) && !path.is_dir(),
            };
            if is_wanted {
                paths.push(path);
            }
        }
        paths.sort();
        Ok(paths)
    }
}

impl Content {
    fn of_file(path: &Path) -> anyhow::Result<Content> {
        let file = File::open(path).map_err(|error| unreadable(path, &error))?;
        Content::read(path.display().to_string(), file)
    }

    fn read(name: String, source: impl Read) -> anyhow::Result<Content> {
        let mut bytes = Vec::new();
        let read = source
            .take(FILE_BYTES_MAX as u64 + 1)
            .read_to_end(&mut bytes);
        read.with_context(|| format!("cannot read {name}"))?;
        ensure!(
            bytes.len() <= FILE_BYTES_MAX,
            "{name}: larger than {} MiB; split it into several files",
            FILE_BYTES_MAX >> 20
        );
        Ok(Content { name, bytes })
    }
}

fn is_manifest(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let extension = name.rsplit_once('.').map(|(_, extension)| extension);
    extension.is_some_and(|extension| EXTENSIONS.contains(&extension))
        && !SIDECAR_PREFIXES
            .iter()
            .any(|prefix| name.starts_with(prefix))
}

fn unreadable(path: &Path, error: &io::Error) -> anyhow::Error {
    let name = path.display().to_string();
    if name.starts_with("http://") || name.starts_with("https://") {
        return anyhow!("{name}: URLs are not fetched; run `curl -fsSL URL | weir up -`");
    }
    let is_pattern = error.kind() == io::ErrorKind::NotFound && name.contains(['*', '?']);
    let remedy = if is_pattern {
        "; leave patterns unquoted, for the shell to expand"
    } else {
        ""
    };
    anyhow!("cannot read {name}: {error}{remedy}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(dir: &Path, arguments: &[&str], recursive: bool) -> anyhow::Result<Vec<String>> {
        let arguments: Vec<PathBuf> = arguments.iter().map(|name| dir.join(name)).collect();
        let contents = Files::open(&arguments, recursive, &dir.join("data"))?.read()?;
        let prefix = format!("{}/", dir.display());
        Ok(contents
            .iter()
            .map(|content| content.name.replace(&prefix, ""))
            .collect())
    }

    #[test]
    fn directories_are_read_as_by_kubectl() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        for name in [
            "z.json",
            "b.yml",
            "a.yaml",
            "a.yaml~",
            "._a.yaml",
            "notes.txt",
            "sub/deep/c.yaml",
            "data/d.json",
        ] {
            fs::create_dir_all(dir.join(name).parent().unwrap()).unwrap();
            fs::write(dir.join(name), "").unwrap();
        }
        std::os::unix::fs::symlink("gone", dir.join(".#a.yaml")).unwrap();
        std::os::unix::fs::symlink(dir, dir.join("sub/loop.yaml")).unwrap();
        assert_eq!(
            names(dir, &[""], false).unwrap(),
            ["a.yaml", "b.yml", "z.json"]
        );
        assert_eq!(
            names(dir, &[""], true).unwrap(),
            ["a.yaml", "b.yml", "sub/deep/c.yaml", "z.json"]
        );
        assert_eq!(
            names(dir, &["notes.txt", "z.json", ""], false).unwrap(),
            ["notes.txt", "z.json", "a.yaml", "b.yml"]
        );
        let error = names(dir, &["sub"], false).unwrap_err().to_string();
        assert!(error.contains("-R also reads subdirectories"), "{error}");
    }

    #[test]
    fn what_cannot_be_read_is_named_with_a_remedy() {
        let dir = tempfile::tempdir().unwrap();
        let huge = dir.path().join("huge.yaml");
        File::create(&huge).unwrap().set_len(1 << 30).unwrap();
        for (argument, expected) in [
            ("no/such.yaml".into(), "cannot read no/such.yaml"),
            ("no/*.yaml".into(), "unquoted"),
            ("https://example.com/a.yaml".into(), "| weir up -"),
            (huge, "huge.yaml: larger than 16 MiB"),
        ] {
            let read = Files::open(&[argument], false, dir.path()).and_then(|files| files.read());
            let error = read.unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
