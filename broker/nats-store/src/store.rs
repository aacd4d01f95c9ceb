//! One server's directory: `ACCOUNT/streams/STREAM`, and in a cluster `SYSTEM_ACCOUNT/_js_/GROUP`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use stream_snapshot::legacy::FILE_BYTES_MAX;

use crate::catalog::{Assignment, Catalog};
use crate::encryption::Keys;
use crate::error::{AtPath as _, Error};
use crate::folder::{Folder, list, read_file};
use crate::inventory::{Inventory, StreamReplica};
use crate::messages::Messages;
use crate::raft::Log;
use crate::{consumer, stream};

const META_GROUP: &str = "_meta_";

/// For each `ACCOUNT/STREAM`, a checksum of the names and sizes of its blocks, and of its consumers' states.
pub type Fingerprints = BTreeMap<String, u32>;

/// The account, name and folder of each stream. nats-server renames a folder to `.NAME` before it deletes it.
fn stream_folders(dir: &Path) -> Result<Vec<(String, String, PathBuf)>, Error> {
    let mut found = Vec::new();
    for account in list(dir)? {
        let streams = dir.join(&account).join("streams");
        for name in list(&streams)? {
            let path = streams.join(&name);
            if !name.starts_with('.') && path.is_dir() {
                found.push((account.clone(), name, path));
            }
        }
    }
    Ok(found)
}

/// They change when nats-server stores a message, a deletion or a consumer's progress, and not when the directory is copied.
pub fn fingerprints(dir: &Path) -> Result<Fingerprints, Error> {
    let mut fingerprints = Fingerprints::new();
    for (account, name, folder) in stream_folders(dir)? {
        let (mut checksum, blocks) = (crc32fast::Hasher::new(), folder.join("msgs"));
        for file in list(&blocks)?.iter().filter(|file| file.ends_with(".blk")) {
            let path = blocks.join(file);
            checksum.update(format!("{file} {} ", path.metadata().at(&path)?.len()).as_bytes());
        }
        for consumer in list(&folder.join("obs"))? {
            checksum.update(consumer.as_bytes());
            let state = folder.join("obs").join(consumer).join("o.dat");
            checksum.update(&read_file(&state, FILE_BYTES_MAX)?.unwrap_or_default());
        }
        fingerprints.insert(format!("{account}/{name}"), checksum.finalize());
    }
    Ok(fingerprints)
}

pub struct Store {
    pub inventory: Inventory,
    messages: BTreeMap<(String, String), Arc<Messages>>,
}

impl Store {
    /// Surveys the directory that holds the accounts' folders, and calls `on_stream` with each `ACCOUNT/STREAM` before
    /// reading it. Unless `is_clustered`, Raft logs are ignored, as a standalone nats-server ignores them.
    ///
    /// # Errors
    /// The directory or the meta group cannot be read. The problems of single streams are in the inventory.
    pub fn open(
        dir: &Path,
        keys: &Keys,
        is_clustered: bool,
        mut on_stream: impl FnMut(&str),
    ) -> Result<Store, Error> {
        let groups = list(dir)?
            .into_iter()
            .map(|account| dir.join(account).join("_js_"));
        let groups = groups.filter(|groups| is_clustered && groups.join(META_GROUP).is_dir());
        let catalogs = groups.map(|groups| Ok((read_catalog(&groups, keys)?, groups)));
        let catalogs = catalogs.collect::<Result<Vec<_>, Error>>()?.into_iter();
        // A server whose system account was renamed has two.
        let (catalog, groups) = catalogs.max_by_key(|(catalog, _)| catalog.position).unzip();
        let survey = Survey {
            keys,
            catalog: catalog.as_ref(),
            groups: groups.unwrap_or_default(),
        };
        let (mut inventory, mut messages) = (Inventory::default(), BTreeMap::new());
        for (account, name, path) in stream_folders(dir)? {
            on_stream(&format!("{account}/{name}"));
            let replica = survey.stream(&account, &name, path).map(|(replica, own)| {
                messages.insert((account.clone(), name.clone()), Arc::new(own));
                replica
            });
            let streams = inventory.streams.entry(account).or_default();
            streams.insert(name, replica.map_err(|error| error.to_string()));
        }
        inventory.name = dir.display().to_string();
        inventory.catalog = catalog;
        Ok(Store {
            inventory,
            messages,
        })
    }

    /// `None` unless the stream has a readable replica here.
    pub fn messages(&self, account: &str, stream: &str) -> Option<Arc<Messages>> {
        self.messages
            .get(&(account.to_owned(), stream.to_owned()))
            .cloned()
    }

    /// Reads every message, and rejects the replicas that are corrupt.
    pub fn verify(&mut self, mut on_stream: impl FnMut(&str)) {
        for ((account, name), messages) in &self.messages {
            on_stream(&format!("{account}/{name}"));
            if let Err(error) = messages.verify() {
                self.inventory.reject(account, name, error);
            }
        }
    }
}

fn read_catalog(groups: &Path, keys: &Keys) -> Result<Catalog, Error> {
    let mut catalog = Catalog::default();
    if let Some(log) = Log::find(groups, META_GROUP, keys)? {
        catalog.position = log.replay(|item| catalog.apply(item))?;
        catalog.servers = log.size()?;
    }
    Ok(catalog)
}

struct Survey<'a> {
    keys: &'a Keys,
    catalog: Option<&'a Catalog>,
    /// The folder of the Raft groups.
    groups: PathBuf,
}

impl Survey<'_> {
    fn log(&self, assignment: Option<&Assignment>) -> Result<Option<Log>, Error> {
        match assignment {
            Some(assignment) => Log::find(&self.groups, &assignment.group.name, self.keys),
            None => Ok(None),
        }
    }

    fn stream(
        &self,
        account: &str,
        name: &str,
        path: PathBuf,
    ) -> Result<(StreamReplica, Messages), Error> {
        let assigned = self.catalog.and_then(|it| it.stream(account, name));
        let folder = Folder::new(path, account, name, self.keys)?;
        let log = self.log(assigned.map(|it| &it.assignment))?;
        let (mut replica, messages) = stream::read(&folder, log.as_ref())?;
        for name in list(&folder.path.join("obs"))? {
            let own = folder.consumer(&name)?;
            if name.starts_with('.') || list(&own.path)?.is_empty() {
                continue;
            }
            let log = self.log(assigned.and_then(|it| it.consumers.get(&name)));
            let consumer = log.and_then(|log| consumer::read(&own, log.as_ref()));
            replica
                .consumers
                .insert(name, consumer.map_err(|error| error.to_string()));
        }
        Ok((replica, messages))
    }
}
