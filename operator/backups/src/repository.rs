//! Reads and writes the objects of a repository, and checks them.

use std::collections::{BTreeSet, HashMap};
use std::io::ErrorKind;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _};
use migrate::progress::Progress;
use objects::Store;
use tokio::task::JoinSet;

use crate::format::{Index, Manifest, Object, Stream, checksum};

const MANIFESTS: &str = "backups";
const DATA: &str = "data";
/// Objects that are uploaded or downloaded at once. With the segment size, this bounds memory.
const TRANSFERS_MAX: usize = 3;

#[derive(Clone)]
pub struct Repository {
    pub(crate) store: Store,
}

/// Which backup to use.
#[derive(Clone, Debug, Default)]
pub struct Selector {
    pub id: Option<String>,
    /// Needed if there is no ID and the repository has several series.
    pub series: Option<String>,
    /// Without an ID: the first backup that started at or after this time, instead of the latest.
    pub covering_ns: Option<i64>,
}

impl Repository {
    pub fn open(options: &objects::Options) -> Result<Repository> {
        let store = Store::open(options).with_context(|| format!("cannot open {}", options.url))?;
        Ok(Repository { store })
    }

    /// Of all complete backups, the oldest first.
    pub async fn ids(&self) -> Result<Vec<String>> {
        let objects = self
            .store
            .list(MANIFESTS)
            .await
            .context("cannot list the backups")?;
        let ids = objects.iter().filter_map(|object| {
            let (_, file) = object.name.split_once('/')?;
            Some(file.strip_suffix(".json")?.to_owned())
        });
        Ok(ids.collect())
    }

    pub async fn manifest(&self, id: &str) -> Result<Manifest> {
        let found = self.find_manifest(id).await?;
        found.with_context(|| {
            format!("backup {id} has no manifest: it is incomplete, has expired or never existed")
        })
    }

    pub(crate) async fn find_manifest(&self, id: &str) -> Result<Option<Manifest>> {
        let bytes = match self.store.get(&manifest_name(id)).await {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => read.with_context(|| format!("cannot read backup {id}"))?,
        };
        let manifest = Manifest::decode(&bytes).with_context(|| refused(id))?;
        ensure!(
            manifest.id == id,
            "{}: its manifest is that of {}",
            refused(id),
            manifest.id
        );
        Ok(Some(manifest))
    }

    /// An unreadable manifest that may be the wanted one is an error: an older backup is never chosen in its place.
    pub async fn select(&self, selector: &Selector) -> Result<Manifest> {
        if let Some(id) = &selector.id {
            return self.manifest(id).await;
        }
        let mut chosen = None;
        let mut is_final = false;
        let mut series = BTreeSet::new();
        for id in self.ids().await?.iter().rev() {
            let manifest = match self.find_manifest(id).await {
                Ok(Some(manifest)) => manifest,
                Err(error) if !is_final => return Err(error),
                _ => continue,
            };
            if selector
                .series
                .as_ref()
                .is_some_and(|wanted| *wanted != manifest.series)
            {
                continue;
            }
            series.insert(manifest.series.clone());
            let covers = selector
                .covering_ns
                .is_some_and(|time_ns| manifest.started_ns >= time_ns);
            if chosen.is_none() || covers {
                chosen = Some(manifest);
            }
            is_final = !covers;
            if is_final && selector.series.is_some() {
                break;
            }
        }
        ensure!(
            series.len() <= 1,
            "the repository has the series {series:?}; name a series or a backup ID"
        );
        chosen.with_context(|| match &selector.series {
            Some(series) => format!("the repository has no complete backup of series {series}"),
            None => "the repository has no complete backup".to_owned(),
        })
    }

    /// The encrypted keys of a backup.
    pub async fn keys(&self, manifest: &Manifest) -> Result<Bytes> {
        let id = &manifest.id;
        let object = manifest
            .keys
            .as_ref()
            .with_context(|| format!("backup {id} has no keys"))?;
        self.read(object).await.with_context(|| refused(id))
    }

    pub(crate) async fn commit(&self, manifest: &Manifest) -> Result<()> {
        let name = manifest_name(&manifest.id);
        let written = self.store.put(&name, manifest.encode()?.into()).await;
        written.with_context(|| format!("cannot write {name}"))
    }

    /// Deletes a manifest. The data go with the next [`prune`](crate::prune).
    pub async fn forget(&self, id: &str) -> Result<()> {
        let deleted = self.store.delete(&manifest_name(id)).await;
        deleted.with_context(|| format!("cannot delete backup {id}"))
    }

    /// The size of every data object.
    pub(crate) async fn sizes(&self) -> Result<HashMap<String, u64>> {
        let objects = self
            .store
            .list(DATA)
            .await
            .context("cannot list the repository")?;
        Ok(objects
            .into_iter()
            .map(|object| (object.name, object.size))
            .collect())
    }

    pub(crate) async fn read(&self, object: &Object) -> Result<Bytes> {
        let name = &object.name;
        let bytes = match self.store.get(name).await {
            Err(error) if error.kind() == ErrorKind::NotFound => bail!("object {name} is missing"),
            read => read.with_context(|| format!("cannot read object {name}"))?,
        };
        ensure!(
            bytes.len() as u64 == object.bytes && checksum(&bytes) == object.checksum,
            "object {name} is corrupt: checksum mismatch"
        );
        Ok(bytes)
    }

    /// In order, reading ahead while the caller works.
    pub(crate) fn read_all(
        &self,
        objects: Vec<Object>,
    ) -> impl futures::Stream<Item = Result<Bytes>> + Unpin + use<> {
        let repository = self.clone();
        let reads = futures::stream::iter(objects).map(move |object| {
            let repository = repository.clone();
            tokio::spawn(async move { repository.read(&object).await })
        });
        reads.buffered(TRANSFERS_MAX).map(|read| read?)
    }

    pub(crate) async fn index(&self, stream: &Stream) -> Result<Index> {
        let parsed = serde_json::from_slice(&self.read(&stream.index).await?);
        parsed.map_err(|error| anyhow!("object {} is corrupt: {error}", stream.index.name))
    }

    pub(crate) async fn verify_streams(&self, id: &str, streams: &[&Stream]) -> Result<()> {
        let objects = streams.iter().flat_map(|stream| stream.objects());
        let total = objects.map(|object| object.bytes).sum();
        let mut progress = Progress::new(id, "verifying", total, "bytes");
        let mut done = 0;
        for stream in streams {
            let mut reads = self.read_all(stream.objects().cloned().collect());
            let context = || format!("{}: stream {}", refused(id), stream.label());
            while let Some(bytes) = reads.try_next().await.with_context(context)? {
                done += bytes.len() as u64;
                progress.set(done);
            }
        }
        Ok(())
    }
}

/// Reads every object of a backup and compares its checksum.
pub async fn verify(repository: &Repository, manifest: &Manifest) -> Result<()> {
    if manifest.keys.is_some() {
        repository.keys(manifest).await?;
    }
    let streams: Vec<_> = manifest.streams.iter().collect();
    repository.verify_streams(&manifest.id, &streams).await
}

fn manifest_name(id: &str) -> String {
    format!("{MANIFESTS}/{id}.json")
}

fn refused(id: &str) -> String {
    format!("backup {id} is unusable")
}

/// Writes the objects of one backup in the background.
pub(crate) struct Uploads {
    store: Store,
    id: String,
    count: u64,
    running: JoinSet<Result<()>>,
    pub bytes: u64,
}

impl Uploads {
    pub fn new(repository: &Repository, id: &str) -> Uploads {
        Uploads {
            store: repository.store.clone(),
            id: id.to_owned(),
            count: 0,
            running: JoinSet::new(),
            bytes: 0,
        }
    }

    pub async fn add(&mut self, content: Bytes) -> Result<Object> {
        self.wait_until(TRANSFERS_MAX - 1).await?;
        self.count += 1;
        self.bytes += content.len() as u64;
        let object = Object {
            name: format!("{DATA}/{}/{:08}", self.id, self.count),
            bytes: content.len() as u64,
            checksum: checksum(&content),
        };
        let (store, name) = (self.store.clone(), object.name.clone());
        self.running.spawn(async move {
            let written = store.put(&name, content).await;
            written.with_context(|| format!("cannot write {name}"))
        });
        Ok(object)
    }

    /// Until no more than this many are running.
    pub async fn wait_until(&mut self, running_max: usize) -> Result<()> {
        while self.running.len() > running_max
            && let Some(outcome) = self.running.join_next().await
        {
            outcome??;
        }
        Ok(())
    }
}
