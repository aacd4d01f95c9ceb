//! The latest keys of each source, apart from its backups, so that restoring an earlier one undoes no revocation.
//!
//! A writer adds its update and only then deletes earlier ones, so concurrent writers never lose the latest.

use std::io::ErrorKind;

use anyhow::{Context as _, Result, bail};
use serde::{Deserialize, Serialize};

use crate::envelope::{Encrypted, Header, StoredManifest};
use crate::format::new_id;
use crate::keys::Bundle;
use crate::{PassphraseError, Repository};

const KEYS: &str = "keys";
/// The limit on attempts to read all updates while writers replace them.
const ATTEMPTS_MAX: usize = 10;

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyUpdate {
    /// As in the backups.
    pub source: String,
    pub collected_ns: i64,
    /// Whether it includes the keys of other namespaces. One without them makes none with them obsolete.
    #[serde(default)]
    pub has_tenants: bool,
    pub keys: Bundle,
}

impl Repository {
    /// Stores an update, and deletes those of its source and passphrase that it makes obsolete.
    pub async fn save_keys(&self, update: &KeyUpdate) -> Result<()> {
        let cipher = self.cipher().context("keys need a passphrase")?;
        let mut obsolete = Vec::new();
        for name in self.key_objects().await? {
            if let Ok(Some(found)) = self.key_update(&name).await
                && found.source == update.source
                && found.collected_ns <= update.collected_ns
                && (update.has_tenants || !found.has_tenants)
            {
                obsolete.push(name);
            }
        }
        let id = new_id();
        let name = format!("{KEYS}/{id}.json");
        let header = Header {
            id,
            series: String::new(),
            source: String::new(),
            objects: Vec::new(),
        };
        let stored = Encrypted::encode(header, update, cipher)?;
        let written = self.store.put(&name, stored.into()).await;
        written.with_context(|| format!("cannot write {name}"))?;
        for name in obsolete {
            // Readers use the later one, so a repository that forbids deletions only grows.
            self.store.delete(&name).await.ok();
        }
        Ok(())
    }

    /// All updates under this passphrase. A corrupt one is an error, because it may hold a revocation.
    pub async fn key_updates(&self) -> Result<Vec<KeyUpdate>> {
        'attempts: for _ in 0..ATTEMPTS_MAX {
            let mut updates = Vec::new();
            for name in self.key_objects().await? {
                match self.key_update(&name).await {
                    Ok(Some(update)) => updates.push(update),
                    Ok(None) => continue 'attempts,
                    Err(error) if error.is::<PassphraseError>() => {}
                    Err(error) => bail!(
                        "cannot read the latest keys in {name}: {error:#}; without that object, revoked credentials may work again"
                    ),
                }
            }
            return Ok(updates);
        }
        bail!("the latest keys keep changing while they are read")
    }

    async fn key_objects(&self) -> Result<Vec<String>> {
        let objects = self
            .store
            .list(KEYS)
            .await
            .context("cannot list the keys")?;
        let names = objects.into_iter().map(|object| object.name);
        Ok(names.filter(|name| name.ends_with(".json")).collect())
    }

    async fn key_update(&self, name: &str) -> Result<Option<KeyUpdate>> {
        let bytes = match self.store.get(name).await {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => read?,
        };
        match StoredManifest::decode(&bytes)? {
            StoredManifest::Encrypted(encrypted) => encrypted.open(self.cipher()).map(Some),
            StoredManifest::Plain(_) => bail!("it is not encrypted"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn update(source: &str, collected_ns: i64) -> KeyUpdate {
        KeyUpdate {
            source: source.to_owned(),
            collected_ns,
            has_tenants: false,
            keys: [("seed".to_owned(), "confidential".to_owned())].into(),
        }
    }

    #[tokio::test]
    async fn an_update_without_tenants_leaves_the_one_with_them() {
        let directory = tempfile::tempdir().unwrap();
        let options = cloud_storage::Options::new(format!("file://{}", directory.path().display()));
        let repository = Repository::open(&options, Some("a passphrase for the test")).unwrap();
        for (time, has_tenants, expected) in [
            (1, true, vec![1]),
            (2, false, vec![1, 2]),
            (3, false, vec![1, 3]),
            (4, true, vec![4]),
        ] {
            let next = KeyUpdate {
                has_tenants,
                ..update("a", time)
            };
            repository.save_keys(&next).await.unwrap();
            let saved = repository.key_updates().await.unwrap();
            let mut times = Vec::from_iter(saved.iter().map(|it| it.collected_ns));
            times.sort_unstable();
            assert_eq!(times, expected);
        }
    }

    #[tokio::test]
    async fn the_latest_update_of_each_source_stays_and_a_corrupt_one_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let options = cloud_storage::Options::new(format!("file://{}", directory.path().display()));
        let repository = Repository::open(&options, Some("a passphrase for the test")).unwrap();
        let saved = async || {
            let mut updates = repository.key_updates().await.unwrap();
            updates.sort_by_key(|it| it.collected_ns);
            updates
        };
        // The last one is from a Job that was delayed.
        for (source, time) in [("a", 1), ("b", 2), ("a", 4), ("a", 3)] {
            repository.save_keys(&update(source, time)).await.unwrap();
        }
        assert_eq!(
            saved().await,
            [update("b", 2), update("a", 3), update("a", 4)]
        );
        repository.save_keys(&update("a", 5)).await.unwrap();
        crate::prune(&repository, &crate::Expiry::default())
            .await
            .unwrap();
        assert_eq!(saved().await, [update("b", 2), update("a", 5)]);

        let stranger = Repository::open(&options, None).unwrap();
        assert_eq!(stranger.key_updates().await.unwrap(), []);

        let name = repository.key_objects().await.unwrap().remove(0);
        repository.store.put(&name, "{".into()).await.unwrap();
        let refusal = repository.key_updates().await.unwrap_err().to_string();
        assert!(refusal.contains(&name), "{refusal}");
    }
}
