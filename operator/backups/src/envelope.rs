//! How a manifest is stored: with a version and a checksum, and encrypted if there is a passphrase. Pure.

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::cipher::{Cipher, PassphraseError};
use crate::format::{Manifest, checksum};

const VERSION: u64 = 1;
/// The version of a manifest with missing parts. A release that reads only version 1 would treat it as complete.
const VERSION_INCOMPLETE: u64 = 2;
const VERSION_ENCRYPTED: u64 = 3;
const CORRUPT: &str = "its manifest is corrupt";

#[derive(Serialize, Deserialize)]
struct Envelope<'a> {
    version: u64,
    checksum: &'a str,
    #[serde(borrow)]
    manifest: &'a RawValue,
}

pub(crate) enum StoredManifest {
    Plain(Box<Manifest>),
    Encrypted(Encrypted),
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Encrypted {
    header: Header,
    /// In Base64.
    content: String,
}

/// What stays readable, so that series with other passphrases, or none, can share the repository.
#[derive(Serialize, Deserialize)]
pub(crate) struct Header {
    pub id: String,
    pub series: String,
    pub source: String,
    /// The names of the objects that must not be deleted.
    pub objects: Vec<String>,
}

impl StoredManifest {
    pub fn encode(manifest: &Manifest, cipher: Option<&Cipher>) -> Result<Vec<u8>> {
        let is_encrypted = cipher.is_some();
        ensure!(
            manifest.objects().all(|it| it.is_encrypted == is_encrypted),
            "a backup cannot mix encrypted and unencrypted objects"
        );
        let Some(cipher) = cipher else {
            return match manifest.missing.is_empty() {
                true => wrap(VERSION, manifest),
                false => wrap(VERSION_INCOMPLETE, manifest),
            };
        };
        Encrypted::encode(Header::of(manifest), manifest, cipher)
    }

    pub fn decode(bytes: &[u8]) -> Result<StoredManifest> {
        #[derive(Deserialize)]
        struct Versioned {
            version: u64,
        }
        let Versioned { version } = serde_json::from_slice(bytes).context(CORRUPT)?;
        ensure!(
            (VERSION..=VERSION_ENCRYPTED).contains(&version),
            "it has format version {version}, but this release reads up to version {VERSION_ENCRYPTED}; upgrade Weir"
        );
        let envelope: Envelope<'_> = serde_json::from_slice(bytes).context(CORRUPT)?;
        let text = envelope.manifest.get();
        ensure!(
            checksum(text.as_bytes()) == envelope.checksum,
            "{CORRUPT}: checksum mismatch"
        );
        let stored = match version {
            VERSION_ENCRYPTED => serde_json::from_str(text).map(StoredManifest::Encrypted),
            _ => serde_json::from_str(text).map(StoredManifest::Plain),
        };
        stored.context(CORRUPT)
    }

    pub fn id(&self) -> &str {
        match self {
            StoredManifest::Plain(manifest) => &manifest.id,
            StoredManifest::Encrypted(encrypted) => &encrypted.header.id,
        }
    }

    pub fn into_header(self) -> Header {
        match self {
            StoredManifest::Plain(manifest) => Header::of(&manifest),
            StoredManifest::Encrypted(encrypted) => encrypted.header,
        }
    }

    /// Fails with a [`PassphraseError`] if the cipher is not that of the manifest.
    pub fn open(self, cipher: Option<&Cipher>) -> Result<Manifest> {
        match self {
            StoredManifest::Plain(manifest) => {
                // Anyone can write such a manifest, so it must not have the objects of another backup decrypted.
                ensure!(
                    manifest.objects().all(|it| !it.is_encrypted),
                    "backup {} is unusable: its manifest is not encrypted, but names encrypted objects",
                    manifest.id
                );
                Ok(*manifest)
            }
            StoredManifest::Encrypted(encrypted) => Ok(Manifest {
                is_encrypted: true,
                ..encrypted.open(cipher)?
            }),
        }
    }
}

impl Encrypted {
    pub fn encode(header: Header, content: &impl Serialize, cipher: &Cipher) -> Result<Vec<u8>> {
        let content = cipher.encrypt(&serde_json::to_vec(&header)?, serde_json::to_vec(content)?);
        let content = STANDARD.encode(content?);
        wrap(VERSION_ENCRYPTED, &Encrypted { header, content })
    }

    pub fn open<T: DeserializeOwned>(self, cipher: Option<&Cipher>) -> Result<T> {
        let label = serde_json::to_vec(&self.header)?;
        let content = STANDARD.decode(self.content).context(CORRUPT)?;
        let plain = cipher.and_then(|cipher| cipher.decrypt(&label, content));
        let plain = plain.ok_or(PassphraseError {
            id: self.header.id,
            series: self.header.series,
            source: self.header.source,
            is_missing: cipher.is_none(),
        })?;
        serde_json::from_slice(&plain).context(CORRUPT)
    }
}

impl Header {
    fn of(manifest: &Manifest) -> Header {
        Header {
            id: manifest.id.clone(),
            series: manifest.series.clone(),
            source: manifest.source.clone(),
            objects: manifest.objects().map(|it| it.name.clone()).collect(),
        }
    }
}

fn wrap(version: u64, content: &impl Serialize) -> Result<Vec<u8>> {
    let manifest = serde_json::value::to_raw_value(content)?;
    Ok(serde_json::to_vec(&Envelope {
        version,
        checksum: &checksum(manifest.get().as_bytes()),
        manifest: &manifest,
    })?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unencrypted_manifest_cannot_name_an_encrypted_object() {
        for is_encrypted in [false, true] {
            let keys = serde_json::json!({"name": "data/id/1", "bytes": 1, "checksum": "", "is_encrypted": is_encrypted});
            let manifest = serde_json::json!({
                "id": "id", "series": "hourly", "source": "", "started_ns": 0, "finished_ns": 0, "written_bytes": 0,
                "keys": keys, "streams": [],
            });
            let stored = StoredManifest::decode(&wrap(VERSION, &manifest).unwrap()).unwrap();
            assert_eq!(stored.open(None).is_err(), is_encrypted);
        }
    }

    #[test]
    fn the_readable_part_is_authenticated() {
        let cipher = Cipher::new("a passphrase for the test").unwrap();
        let header = Header {
            id: "id".to_owned(),
            series: "hourly".to_owned(),
            source: String::new(),
            objects: vec!["data/id/1".to_owned()],
        };
        let bytes = Encrypted::encode(header, &7, &cipher).unwrap();
        let open = |change: fn(&mut Header)| {
            let Ok(StoredManifest::Encrypted(mut encrypted)) = StoredManifest::decode(&bytes)
            else {
                panic!("it is not encrypted");
            };
            change(&mut encrypted.header);
            encrypted.open::<u32>(Some(&cipher)).ok()
        };
        assert_eq!(open(|_| {}), Some(7));
        assert_eq!(open(|it| it.id.push('2')), None);
        assert_eq!(open(|it| it.series.clear()), None);
        assert_eq!(open(|it| it.objects.clear()), None);
    }
}
