//! Decides where Weir's store is when nats-server has used the same `store_dir`.
//!
//! nats-server's files stay in `jetstream`. An import puts Weir's store into `weir/jetstream` beside it, so that either
//! can be deleted as one directory. The file `weir/import.json` records the import.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use nats_store::{Fingerprints, fingerprints};
use serde::{Deserialize, Serialize};
use storage::fs::{DiskFs, FileSystem as _, write_file_atomic};

const IMPORT_DIR: &str = "weir";
const RECORD_FILE: &str = "import.json";

/// How far this server's part of an import has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    Begun,
    /// The streams that are read from this server's files are complete. It never imports anything again.
    Copied,
    /// All servers have copied theirs, and clients are served.
    Done,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Record {
    pub stage: Stage,
    /// Of nats-server's streams when the import began.
    streams: Fingerprints,
}

/// A `store_dir` of the configuration.
#[derive(Clone)]
pub struct StoreLocation {
    /// `jetstream`, which holds nats-server's files or an ordinary store of Weir.
    pub original: PathBuf,
    /// `weir`, which exists after an import.
    pub imported: PathBuf,
}

impl StoreLocation {
    pub fn of(data_dir: &Path) -> StoreLocation {
        StoreLocation {
            original: data_dir.to_owned(),
            imported: data_dir.with_file_name(IMPORT_DIR),
        }
    }

    /// The directory of an imported store; `None` if the store is an ordinary one.
    ///
    /// # Errors
    /// Weir would start without some of nats-server's messages, or with an unfinished import that is not continued.
    pub fn resolve(&self, is_importing: bool) -> anyhow::Result<Option<PathBuf>> {
        let Some(record) = self.record()? else {
            if let Some(stream) = fingerprints(&self.original)?.keys().next() {
                bail!(
                    "{} contains streams in nats-server's storage format, such as {stream}. Start Weir with --import, or \
                     `import: true` in the jetstream block, to import them. If they are not needed, move them away",
                    self.original.display()
                );
            }
            return Ok(None);
        };
        ensure!(
            record.stage == Stage::Done || is_importing,
            "the import into {} is not finished. Start Weir with --import, or `import: true` in the jetstream block, to continue it",
            self.imported.display()
        );
        Ok(Some(self.imported.join("jetstream")))
    }

    /// `None` if no import has begun.
    ///
    /// # Errors
    /// nats-server has changed its streams since.
    pub fn record(&self) -> anyhow::Result<Option<Record>> {
        let path = self.imported.join(RECORD_FILE);
        let text = match std::fs::read(&path) {
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) =>
            {
                return Ok(None);
            }
            read => read.with_context(|| format!("cannot read {}", path.display()))?,
        };
        let record: Record = serde_json::from_slice(&text)
            .with_context(|| format!("{} is corrupt", path.display()))?;
        let now = fingerprints(&self.original)?;
        // Without any stream, nats-server's store has been removed.
        let mut names = now
            .keys()
            .chain(record.streams.keys().filter(|_| !now.is_empty()));
        if let Some(stream) = names.find(|name| record.streams.get(*name) != now.get(*name)) {
            bail!(
                "nats-server has changed {stream} since the import began, so there are two stores. To import again, delete \
                 {} on every server, and with it what Weir has stored. To keep Weir's store instead, move {} away",
                self.imported.display(),
                self.original.display()
            );
        }
        Ok(Some(record))
    }

    /// Whether `original` holds a store of Weir with streams, which an import would hide.
    pub fn has_own_streams(&self) -> bool {
        let streams = std::fs::read_dir(self.original.join("streams"));
        self.original.join("identity").is_file() && streams.is_ok_and(|mut it| it.next().is_some())
    }

    pub fn write(&self, stage: Stage, streams: &Fingerprints) -> anyhow::Result<()> {
        let streams = streams.clone();
        let text = serde_json::to_vec(&Record { stage, streams })?;
        let written = DiskFs
            .create_dir_all(&self.imported)
            .and_then(|()| write_file_atomic(&DiskFs, &self.imported.join(RECORD_FILE), &text))
            .and_then(|()| DiskFs.sync_dir(self.imported.parent().unwrap_or(&self.imported)));
        written.with_context(|| format!("cannot record the import in {}", self.imported.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_of_nats_server_are_refused_unless_they_were_imported_as_they_are() {
        let dir = tempfile::tempdir().unwrap();
        let location = StoreLocation::of(&dir.path().join("jetstream"));
        let refusal = |is_importing| location.resolve(is_importing).unwrap_err().to_string();
        let blocks = location.original.join("$G/streams/ORDERS/msgs");
        assert_eq!(location.resolve(false).unwrap(), None);
        std::fs::create_dir_all(&blocks).unwrap();
        assert!(refusal(false).contains("such as $G/ORDERS"));

        let streams = fingerprints(&location.original).unwrap();
        location.write(Stage::Copied, &streams).unwrap();
        assert!(refusal(false).contains("is not finished"));
        location.write(Stage::Done, &streams).unwrap();
        let imported = Some(dir.path().join("weir/jetstream"));
        assert_eq!(location.resolve(false).unwrap(), imported);

        let consumer = blocks.with_file_name("obs/worker");
        std::fs::create_dir_all(&consumer).unwrap();
        assert!(refusal(true).contains("has changed $G/ORDERS"));
        std::fs::create_dir_all(location.original.join("$G/streams/OLD")).unwrap();
        let streams = fingerprints(&location.original).unwrap();
        location.write(Stage::Done, &streams).unwrap();
        std::fs::remove_dir(location.original.join("$G/streams/OLD")).unwrap();
        assert!(refusal(true).contains("has changed $G/OLD"));
        location
            .write(Stage::Done, &fingerprints(&location.original).unwrap())
            .unwrap();

        std::fs::write(blocks.join("1.blk"), "newer").unwrap();
        assert!(refusal(true).contains("has changed $G/ORDERS"));
        std::fs::remove_dir_all(&location.original).unwrap();
        assert_eq!(location.resolve(false).unwrap(), imported);
    }
}
