//! The files of one stream, consumer or Raft log: finds, decrypts and verifies them.

use std::fs::File;
use std::io::{ErrorKind, Read as _};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use stream_snapshot::legacy::{
    Block, CHECKSUM_BYTES, Checksum, FILE_BYTES_MAX, Index, Record, TRUNCATED,
};

use crate::encryption::Keys;
use crate::error::{AtPath as _, Error};

/// The index lists every subject, so it can be far larger than a block.
const INDEX_BYTES_MAX: usize = 4 << 30;

/// `None` if the file does not exist.
pub(crate) fn read_file(path: &Path, bytes_max: usize) -> Result<Option<Vec<u8>>, Error> {
    let mut file = match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        opened => opened.at(path)?,
    };
    if file.metadata().at(path)?.len() > bytes_max as u64 {
        return Err(Error::new(path, "file is too large"));
    }
    let mut content = Vec::new();
    file.read_to_end(&mut content).at(path)?;
    Ok(Some(content))
}

/// The sorted names in a directory; none if there is no such directory.
pub(crate) fn list(path: &Path) -> Result<Vec<String>, Error> {
    let is_absent = |kind| matches!(kind, ErrorKind::NotFound | ErrorKind::NotADirectory);
    let entries = match std::fs::read_dir(path) {
        Err(error) if is_absent(error.kind()) => return Ok(Vec::new()),
        entries => entries.at(path)?,
    };
    let names = entries.map(|entry| Ok(entry.at(path)?.file_name().to_string_lossy().into_owned()));
    let mut names = names.collect::<Result<Vec<_>, Error>>()?;
    names.sort_unstable();
    Ok(names)
}

/// The content of a file that ends with its checksum.
pub(crate) fn verified<'a>(content: &'a [u8], name: &str) -> Result<&'a [u8], &'static str> {
    match content.split_last_chunk::<CHECKSUM_BYTES>() {
        Some((content, stored)) if Checksum::new(name).of(content) == *stored => Ok(content),
        _ => Err("file is corrupt: checksum mismatch"),
    }
}

#[derive(Clone)]
pub(crate) struct Folder {
    pub(crate) path: PathBuf,
    /// The account, or the Raft group. Encryption keys are derived from it and the name.
    scope: String,
    name: String,
    keys: Keys,
    blocks: PathBuf,
}

impl Folder {
    pub(crate) fn new(
        path: PathBuf,
        scope: &str,
        name: &str,
        keys: &Keys,
    ) -> Result<Folder, Error> {
        // A purge is committed once its new folder has a block, and only then renames that folder.
        let purged = path.join("__new_msgs__");
        let is_purged = list(&purged)?.iter().any(|file| file.ends_with(".blk"));
        Ok(Folder {
            blocks: if is_purged { purged } else { path.join("msgs") },
            path,
            scope: scope.to_owned(),
            name: name.to_owned(),
            keys: keys.clone(),
        })
    }

    pub(crate) fn consumer(&self, name: &str) -> Result<Folder, Error> {
        let path = self.path.join("obs").join(name);
        let name = format!("{}/{name}", self.name);
        Folder::new(path, &self.scope, &name, &self.keys)
    }

    /// The JSON of the configuration.
    pub(crate) fn configuration(&self) -> Result<Vec<u8>, Error> {
        let required = |file: &str| {
            let path = self.path.join(file);
            read_file(&path, FILE_BYTES_MAX)?.ok_or_else(|| Error::new(&path, "file is missing"))
        };
        let (content, path) = (required("meta.inf")?, self.path.join("meta.inf"));
        let checksum = data_encoding::HEXLOWER.encode(&Checksum::new(&self.name).of(&content));
        if required("meta.sum")? != checksum.as_bytes() {
            return Err(Error::new(&path, "file is corrupt: checksum mismatch"));
        }
        self.decrypted(&path, content)
    }

    /// Decrypts one of the small files, if the folder has a key.
    pub(crate) fn decrypted(&self, path: &Path, content: Vec<u8>) -> Result<Vec<u8>, Error> {
        let key_path = self.path.join("meta.key");
        let Some(key_file) = read_file(&key_path, FILE_BYTES_MAX)? else {
            return Ok(content);
        };
        // A consumer's name is `STREAM/CONSUMER` for its checksum, and `STREAM.CONSUMER` for its key.
        let context = format!("{}{}", self.scope, self.name.replace('/', "."));
        let key = self.keys.unlock(&context, &key_file).at(&key_path)?;
        key.open(&content).at(path)
    }

    pub(crate) fn index(&self) -> Result<Option<Index>, Error> {
        let path = self.blocks.join("index.db");
        let Some(mut content) = read_file(&path, INDEX_BYTES_MAX)? else {
            return Ok(None);
        };
        let length = verified(&content, &self.name).map(<[u8]>::len);
        content.truncate(length.map_err(|problem| Error::needs_recovery(&path, problem))?);
        let index = Index::parse(&self.decrypted(&path, content)?);
        let versions = "Weir reads the stores of nats-server 2.10 to 2.15";
        let index = index.map_err(|problem| format!("{problem}; {versions}"));
        index.at(&path).map(Some)
    }

    /// In ascending order.
    pub(crate) fn block_numbers(&self) -> Result<Vec<u32>, Error> {
        let files = list(&self.blocks)?;
        if files.iter().any(|file| file.ends_with(".idx")) {
            let problem = "written by nats-server 2.9 or earlier; start a later nats-server on this store and stop it cleanly";
            return Err(Error::new(&self.blocks, problem));
        }
        let numbers = files.iter();
        let numbers = numbers.filter_map(|file| file.strip_suffix(".blk")?.parse().ok());
        let mut numbers: Vec<u32> = numbers.collect();
        numbers.sort_unstable();
        Ok(numbers)
    }

    pub(crate) fn block_path(&self, number: u32) -> PathBuf {
        self.blocks.join(format!("{number}.blk"))
    }

    /// Decrypted, but possibly compressed.
    pub(crate) fn block_content(&self, number: u32) -> Result<Bytes, Error> {
        let path = self.block_path(number);
        let content = read_file(&path, FILE_BYTES_MAX)?;
        let mut content = content.ok_or_else(|| Error::new(&path, "file is missing"))?;
        let key_path = path.with_extension("key");
        let key_file = read_file(&key_path, FILE_BYTES_MAX)?.filter(|_| !content.is_empty());
        if let Some(key_file) = key_file {
            let context = format!("{}{}:{number}", self.scope, self.name);
            let key = self.keys.unlock(&context, &key_file).at(&key_path)?;
            key.decrypt(&mut content);
        }
        Ok(content.into())
    }

    /// Visits a block's records. If it `may_be_torn`, it can end with an incomplete write, whose size is returned.
    pub(crate) fn read_block(
        &self,
        number: u32,
        may_be_torn: bool,
        mut visit: impl FnMut(Record) -> Result<(), Error>,
    ) -> Result<usize, Error> {
        let checksum = Checksum::new(&format!("{}-{number}", self.name));
        let mut block = Block::new(self.block_content(number)?, checksum);
        loop {
            match block.next_record() {
                Ok(Some(record)) => visit(record)?,
                Ok(None) => return Ok(0),
                Err(problem) => {
                    // After a power failure, the unwritten end of a file can read as zeros.
                    let rest = block.rest();
                    let is_blank = !rest.is_empty() && rest.iter().all(|byte| *byte == 0);
                    return match may_be_torn && (problem == TRUNCATED || is_blank) {
                        true => Ok(rest.len()),
                        false => {
                            Err(format!("file is corrupt: {problem}")).at(&self.block_path(number))
                        }
                    };
                }
            }
        }
    }
}
