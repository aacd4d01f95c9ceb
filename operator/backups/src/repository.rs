//! Reads and writes the objects of a repository. It checks them, and encrypts them if there is a passphrase.

use std::collections::{HashMap, HashSet};
use std::io::ErrorKind;
use std::path::Path;
use std::sync::{Arc, PoisonError, RwLock};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use bytes::Bytes;
use client::progress::Progress;
use futures::{StreamExt as _, TryStreamExt as _};
use stream_snapshot::Entry;
use tokio::sync::Mutex;
use tokio::task::JoinSet;

use crate::checks::{Finding, record_success};
use crate::cipher::{Cipher, PassphraseError};
use crate::envelope::StoredManifest;
use crate::format::{Index, Manifest, Object, Segment, Stream, checksum};
use crate::interruption::Interruption;
use crate::lock::Lock;
use crate::segment::Messages;
use crate::storage::Storage;

const MANIFESTS: &str = "backups";
const DATA: &str = "data";
/// Objects that are uploaded or downloaded at once. With the segment size, this bounds memory.
const TRANSFERS_MAX: usize = 3;
/// An object up to this size needs little memory, and its upload mostly waits for the storage.
const SMALL_OBJECT_BYTES: usize = 64 * 1024;
/// The limit on running uploads when a small one begins.
const SMALL_UPLOADS_MAX: usize = 16;

#[derive(Clone)]
pub struct Repository {
    pub(crate) store: Storage,
    cipher: Option<Arc<Cipher>>,
    lock: Arc<Mutex<Option<Lock>>>,
    /// The names of the objects that this process knows to be unreadable.
    distrusted: Arc<RwLock<HashSet<String>>>,
    pub(crate) interruption: Arc<Interruption>,
}

impl Repository {
    /// With a passphrase, everything that is written is encrypted. Unencrypted backups can be read either way.
    pub fn open(options: &cloud_storage::Options, passphrase: Option<&str>) -> Result<Repository> {
        let cipher = passphrase.map(Cipher::new).transpose()?;
        let store = Storage::open(options);
        Ok(Repository {
            store: store.with_context(|| format!("cannot open {}", options.url))?,
            cipher: cipher.map(Arc::new),
            lock: Arc::default(),
            distrusted: Arc::default(),
            interruption: Arc::default(),
        })
    }

    pub(crate) fn encrypts(&self) -> bool {
        self.cipher.is_some()
    }

    pub(crate) fn cipher(&self) -> Option<&Cipher> {
        self.cipher.as_deref()
    }

    /// For a dry run: from now on the repository is only read, and whatever is written goes to this directory.
    pub fn divert_changes(&mut self, directory: &Path) -> Result<()> {
        Ok(self.store.divert_changes(directory)?)
    }

    /// Runs a backup or restore until it ends or the process gets SIGINT or SIGTERM, and then releases its lock.
    pub async fn session<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let outcome = self.interruption.watch(work).await;
        self.unlock().await;
        outcome
    }

    /// Keeps data from being deleted until [`Repository::unlock`].
    pub(crate) async fn lock(&self) -> Result<()> {
        let mut lock = self.lock.lock().await;
        let lock = lock.get_or_insert_with(|| Lock::new(&self.store));
        lock.write().await
    }

    pub(crate) async fn unlock(&self) {
        if let Some(lock) = self.lock.lock().await.take() {
            lock.release().await;
        }
    }

    /// The IDs of all backups with a manifest, oldest first.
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
        let stored = self.stored_manifest(id).await?;
        stored.map(|it| it.open(self.cipher.as_deref())).transpose()
    }

    /// Needs no passphrase.
    pub(crate) async fn stored_manifest(&self, id: &str) -> Result<Option<StoredManifest>> {
        let bytes = match self.store.get(&manifest_name(id)).await {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => read.with_context(|| format!("cannot read backup {id}"))?,
        };
        let manifest = StoredManifest::decode(&bytes).with_context(|| refused(id))?;
        ensure!(
            manifest.id() == id,
            "{}: its manifest is that of {}",
            refused(id),
            manifest.id()
        );
        Ok(Some(manifest))
    }

    /// Fails if the latest backup of this series and source is encrypted, but not with this passphrase. Otherwise a
    /// forgotten flag would store plaintext, and a typo would store backups that cannot be restored.
    async fn check_passphrase(&self, series: &str, source: &str) -> Result<()> {
        let is_own = |it: &PassphraseError| it.series == series && it.source == source;
        for id in self.ids().await?.iter().rev() {
            match self.find_manifest(id).await {
                Ok(Some(found)) if found.series == series && found.source == source => break,
                Err(error) if error.downcast_ref().is_some_and(is_own) => {
                    return Err(error.context("a series keeps its passphrase, and only a new one can have another or none"));
                }
                _ => {}
            }
        }
        Ok(())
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

    pub(crate) async fn commit(&self, manifest: &mut Manifest) -> Result<()> {
        manifest.is_encrypted = self.encrypts();
        let name = manifest_name(&manifest.id);
        let stored = StoredManifest::encode(manifest, self.cipher.as_deref())?;
        let written = self.store.put(&name, stored.into()).await;
        written.with_context(|| format!("cannot write {name}"))
    }

    /// Deletes a manifest. The data go with the next [`prune`](crate::prune()).
    pub(crate) async fn forget(&self, id: &str) -> Result<()> {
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

    /// Keeps this process from building a backup on an object.
    pub(crate) fn distrust(&self, object: &Object) {
        let names = self.distrusted.write();
        let mut names = names.unwrap_or_else(PoisonError::into_inner);
        names.insert(object.name.clone());
    }

    /// Keeps all later backups from building on an object.
    pub(crate) async fn record_corrupt(&self, object: &Object) {
        self.distrust(object);
        Finding::Corrupt.record(&self.store, &object.name).await;
    }

    /// The segments of a stream before the first one that is known to be unreadable.
    pub(crate) fn trusted_segments<'a>(&self, stream: &'a Stream) -> &'a [Segment] {
        let names = self.distrusted.read();
        let names = names.unwrap_or_else(PoisonError::into_inner);
        let segments = stream.segments.iter();
        let trusted = segments.take_while(|it| !names.contains(&it.object.name));
        &stream.segments[..trusted.count()]
    }

    /// Reads and checks an object. Whoever finds it unreadable thereby keeps backups from reusing it.
    pub(crate) async fn read(&self, object: &Object) -> Result<Bytes> {
        let read = self.read_checked(object).await;
        match &read {
            Ok(_) => {}
            // The storage service may recover.
            Err(error) if error.is::<std::io::Error>() => self.distrust(object),
            Err(_) => self.record_corrupt(object).await,
        }
        read
    }

    async fn read_checked(&self, object: &Object) -> Result<Bytes> {
        let name = &object.name;
        let bytes = match self.store.get(name).await {
            Err(error) if error.kind() == ErrorKind::NotFound => bail!("object {name} is missing"),
            read => read.with_context(|| format!("cannot read object {name}"))?,
        };
        ensure!(
            bytes.len() as u64 == object.bytes && checksum(&bytes) == object.checksum,
            "object {name} is corrupt: checksum mismatch"
        );
        if !object.is_encrypted {
            return Ok(bytes);
        }
        let cipher = self.cipher.as_ref();
        let plain = cipher.and_then(|cipher| cipher.decrypt(name.as_bytes(), bytes.into()));
        let plain = plain.with_context(|| format!("object {name} fails authentication"))?;
        Ok(plain.into())
    }

    /// Reads objects in order, and reads ahead while the caller works.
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

    /// The stored message with this sequence, even if it was deleted since.
    pub(crate) async fn message(&self, segments: &[Segment], seq: u64) -> Result<Option<Entry>> {
        let Some(segment) = segment_of(segments, seq) else {
            return Ok(None);
        };
        let mut messages = Messages::of(&self.read(&segment.object).await?);
        while let Some(message) = messages.read()? {
            if message.seq == seq {
                return Ok(Some(message));
            }
        }
        Ok(None)
    }

    pub(crate) async fn verify_streams(
        &self,
        id: &str,
        streams: &[(&Stream, Depth)],
    ) -> Result<()> {
        let objects = streams.iter().flat_map(|(stream, _)| stream.objects());
        let total = objects.map(|object| object.bytes).sum();
        let mut progress = Progress::new(id, "verifying", total, "bytes");
        let mut done = 0;
        for &(stream, depth) in streams {
            let verified = self.verify_stream(stream, depth, |bytes| {
                done += bytes;
                progress.set(done);
            });
            let context = || format!("{}: stream {}", refused(id), stream.label());
            verified.await.with_context(context)?;
        }
        Ok(())
    }

    async fn verify_stream(
        &self,
        stream: &Stream,
        depth: Depth,
        mut on_read: impl FnMut(u64),
    ) -> Result<()> {
        let index = self.index(stream).await?;
        on_read(stream.index.bytes);
        let objects = stream.segments.iter().map(|it| it.object.clone());
        let mut reads = self.read_all(objects.collect());
        let (mut is_live, mut found) = (index.live.cursor(), 0);
        while let Some(bytes) = reads.try_next().await? {
            on_read(bytes.len() as u64);
            if depth == Depth::Messages {
                let mut messages = Messages::of(&bytes);
                while let Some(message) = messages.read()? {
                    found += u64::from(is_live(message.seq..=message.seq));
                }
            }
        }
        let count = index.live.count();
        ensure!(
            depth == Depth::Checksums || found == count,
            "it holds {found} of its {count} messages"
        );
        Ok(())
    }
}

/// How far a stream's backup is verified.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Depth {
    Checksums,
    /// Also decodes and counts the messages.
    Messages,
}

/// Reads every object of a backup, compares its checksum, and counts the messages.
pub async fn verify(repository: &Repository, manifest: &Manifest) -> Result<()> {
    if manifest.keys.is_some() {
        repository.keys(manifest).await?;
    }
    let streams: Vec<_> = manifest
        .streams
        .iter()
        .map(|it| (it, Depth::Messages))
        .collect();
    repository.verify_streams(&manifest.id, &streams).await?;
    record_success(&repository.store, manifest, Finding::Verified).await;
    Ok(())
}

fn segment_of(segments: &[Segment], seq: u64) -> Option<&Segment> {
    let mut segments = segments.iter();
    segments.rfind(|segment| (segment.first_seq..=segment.last_seq).contains(&seq))
}

fn manifest_name(id: &str) -> String {
    format!("{MANIFESTS}/{id}.json")
}

fn refused(id: &str) -> String {
    format!("backup {id} is unusable")
}

/// Writes the objects of one backup in the background. Streams that are read concurrently share its limits.
pub(crate) struct Uploads {
    repository: Repository,
    id: String,
    state: Mutex<UploadState>,
}

#[derive(Default)]
struct UploadState {
    count: u64,
    bytes: u64,
    running: JoinSet<Result<()>>,
    /// The error of the upload that has failed. Every later wait repeats it, because the caller that got it first may
    /// not be the one whose object is missing.
    failure: Option<String>,
}

impl UploadState {
    /// Waits until at most `running_max` uploads are running.
    async fn wait_until(&mut self, running_max: usize) -> Result<()> {
        if let Some(failure) = &self.failure {
            bail!("{failure}");
        }
        while self.running.len() > running_max
            && let Some(joined) = self.running.join_next().await
        {
            if let Err(error) = joined.unwrap_or_else(|error| Err(error.into())) {
                self.failure = Some(format!("{error:#}"));
                return Err(error);
            }
        }
        Ok(())
    }
}

impl Uploads {
    /// Fails if the passphrase is not that of the series.
    pub async fn begin(
        repository: &Repository,
        id: &str,
        series: &str,
        source: &str,
    ) -> Result<Uploads> {
        repository.check_passphrase(series, source).await?;
        Ok(Uploads {
            repository: repository.clone(),
            id: id.to_owned(),
            state: Mutex::default(),
        })
    }

    pub async fn add(&self, content: Bytes) -> Result<Object> {
        let uploads_max = match content.len() <= SMALL_OBJECT_BYTES {
            true => SMALL_UPLOADS_MAX,
            false => TRANSFERS_MAX,
        };
        let mut state = self.state.lock().await;
        state.wait_until(uploads_max - 1).await?;
        state.count += 1;
        let name = format!("{DATA}/{}/{:08}", self.id, state.count);
        let content: Bytes = match &self.repository.cipher {
            Some(cipher) => cipher.encrypt(name.as_bytes(), content.into())?.into(),
            None => content,
        };
        state.bytes += content.len() as u64;
        let object = Object {
            name,
            bytes: content.len() as u64,
            checksum: checksum(&content),
            is_encrypted: self.repository.encrypts(),
        };
        let (store, name) = (self.repository.store.clone(), object.name.clone());
        state.running.spawn(async move {
            let written = store.put(&name, content).await;
            written.with_context(|| format!("cannot write {name}"))
        });
        Ok(object)
    }

    /// Like [`Repository::message`], but the segment may still be uploading, and an unreadable one has no messages.
    pub async fn message(&self, segments: &[Segment], seq: u64) -> Result<Option<Entry>> {
        if segment_of(segments, seq).is_some_and(|it| it.object.name.contains(&self.id)) {
            self.flush().await?;
        }
        Ok(self.repository.message(segments, seq).await.unwrap_or(None))
    }

    /// Waits for all uploads. Returns the number of bytes that were written so far.
    pub async fn flush(&self) -> Result<u64> {
        let mut state = self.state.lock().await;
        state.wait_until(0).await?;
        Ok(state.bytes)
    }

    /// Whether an upload has failed, so that no stream of this backup is safe.
    pub async fn has_failed(&self) -> bool {
        self.state.lock().await.failure.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_small_objects_are_uploaded_beyond_the_limit_on_transfers() {
        let directory = tempfile::tempdir().unwrap();
        let options = cloud_storage::Options::new(format!("file://{}", directory.path().display()));
        let repository = Repository::open(&options, None).unwrap();
        let uploads = Uploads::begin(&repository, "id", "", "").await.unwrap();
        for (bytes, expected) in [
            (SMALL_OBJECT_BYTES, SMALL_UPLOADS_MAX),
            (SMALL_OBJECT_BYTES + 1, TRANSFERS_MAX),
        ] {
            for _ in 0..=expected {
                uploads.add(vec![0_u8; bytes].into()).await.unwrap();
            }
            assert_eq!(uploads.state.lock().await.running.len(), expected);
        }
        uploads.flush().await.unwrap();
        let written = repository.sizes().await.unwrap();
        assert_eq!(written.len() as u64, uploads.state.lock().await.count);
    }

    #[tokio::test]
    async fn concurrent_uploads_keep_their_own_objects() {
        let directory = tempfile::tempdir().unwrap();
        let options = cloud_storage::Options::new(format!("file://{}", directory.path().display()));
        let repository = Repository::open(&options, None).unwrap();
        let uploads = Uploads::begin(&repository, "id", "", "").await.unwrap();
        let count = 2 * SMALL_UPLOADS_MAX;
        let additions = (0..count).map(|number| uploads.add(vec![number as u8].into()));
        let objects = futures::future::try_join_all(additions).await.unwrap();
        assert_eq!(uploads.flush().await.unwrap(), count as u64);
        for (number, object) in objects.iter().enumerate() {
            assert_eq!(repository.read(object).await.unwrap(), vec![number as u8]);
        }
    }

    #[tokio::test]
    async fn a_failed_upload_fails_every_later_caller() {
        let directory = tempfile::tempdir().unwrap();
        let options = cloud_storage::Options::new(format!("file://{}", directory.path().display()));
        let repository = Repository::open(&options, None).unwrap();
        let uploads = Uploads::begin(&repository, "id", "", "").await.unwrap();
        // A file is in the way of the objects' directory.
        std::fs::write(directory.path().join(DATA), "").unwrap();
        uploads.add("first".into()).await.unwrap();
        let first = uploads.flush().await.unwrap_err();
        assert!(uploads.has_failed().await);
        let repeated = uploads.flush().await.unwrap_err();
        assert_eq!(format!("{repeated:#}"), format!("{first:#}"));
        assert!(uploads.add("second".into()).await.is_err());
    }
}
