//! Encryption under a passphrase: AES-256-GCM with random nonces, and a key from PBKDF2-SHA256.
//!
//! An object is stored as ciphertext, tag, nonce and salt. Deriving a key is slow on purpose, so new objects take the
//! salt of one that the passphrase has decrypted.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::fmt;
use std::num::NonZeroU32;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use anyhow::{Result, anyhow, ensure};
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::pbkdf2::{self, PBKDF2_HMAC_SHA256};

pub(crate) const SALT_BYTES: usize = 16;
const ITERATIONS: NonZeroU32 = NonZeroU32::new(600_000).unwrap();
const PASSPHRASE_BYTES_MIN: usize = 12;

type Salt = [u8; SALT_BYTES];

pub(crate) struct Cipher {
    passphrase: String,
    keys: Mutex<HashMap<Salt, Arc<LessSafeKey>>>,
    /// The salt of new objects.
    salt: OnceLock<Salt>,
}

/// A backup is encrypted, and the passphrase is missing or another one.
#[derive(Debug)]
pub struct PassphraseError {
    pub(crate) id: String,
    pub(crate) series: String,
    pub(crate) source: String,
    pub(crate) is_missing: bool,
}

impl Cipher {
    pub fn new(passphrase: &str) -> Result<Cipher> {
        check_length(passphrase)?;
        Ok(Cipher {
            passphrase: passphrase.to_owned(),
            keys: Mutex::default(),
            salt: OnceLock::new(),
        })
    }

    /// `label` is authenticated with the content, so that no object can take the place of another.
    pub fn encrypt(&self, label: &[u8], mut content: Vec<u8>) -> Result<Vec<u8>> {
        let salt = self.salt.get_or_init(rand::random);
        let nonce: [u8; NONCE_LEN] = rand::random();
        content.reserve_exact(AES_256_GCM.tag_len() + NONCE_LEN + SALT_BYTES);
        self.key(salt)?
            .seal_in_place_append_tag(
                Nonce::assume_unique_for_key(nonce),
                Aad::from(label),
                &mut content,
            )
            .map_err(|_| anyhow!("cannot encrypt {} bytes", content.len()))?;
        content.extend(nonce.iter().chain(salt));
        Ok(content)
    }

    /// `None` if the passphrase or the label is another one, or if the object was changed.
    pub fn decrypt(&self, label: &[u8], mut stored: Vec<u8>) -> Option<Vec<u8>> {
        let (rest, salt) = stored.split_last_chunk_mut::<SALT_BYTES>()?;
        let (content, nonce) = rest.split_last_chunk_mut::<NONCE_LEN>()?;
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let key = self.key(salt).ok()?;
        let plain = key.open_in_place(nonce, Aad::from(label), content).ok()?;
        let length = plain.len();
        self.salt.get_or_init(|| *salt);
        stored.truncate(length);
        Some(stored)
    }

    fn key(&self, salt: &Salt) -> Result<Arc<LessSafeKey>> {
        let mut keys = self.keys.lock().unwrap_or_else(PoisonError::into_inner);
        Ok(Arc::clone(match keys.entry(*salt) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(Arc::new(derive(&self.passphrase, salt)?)),
        }))
    }
}

pub(crate) fn check_length(passphrase: &str) -> Result<()> {
    ensure!(
        passphrase.trim().len() >= PASSPHRASE_BYTES_MIN,
        "the passphrase must have at least {PASSPHRASE_BYTES_MIN} bytes"
    );
    Ok(())
}

/// Whitespace around the passphrase, such as the line break of a file, does not count.
pub(crate) fn derive(passphrase: &str, salt: &[u8]) -> Result<LessSafeKey> {
    let mut key = [0; 32];
    pbkdf2::derive(
        PBKDF2_HMAC_SHA256,
        ITERATIONS,
        salt,
        passphrase.trim().as_bytes(),
        &mut key,
    );
    let key = UnboundKey::new(&AES_256_GCM, &key).map_err(|_| anyhow!("invalid key length"))?;
    Ok(LessSafeKey::new(key))
}

impl fmt::Display for PassphraseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PassphraseError { id, series, .. } = self;
        match self.is_missing {
            true => write!(
                f,
                "backup {id} of series {series} is encrypted; give its passphrase with --passphrase-file or passphraseSecretRef"
            ),
            false => write!(f, "wrong passphrase for backup {id} of series {series}"),
        }
    }
}

impl std::error::Error for PassphraseError {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_unchanged_object_decrypts_under_its_label() {
        let cipher = Cipher::new("a passphrase for the test").unwrap();
        let stored = cipher.encrypt(b"one", b"content".to_vec()).unwrap();
        assert_ne!(stored, cipher.encrypt(b"one", b"content".to_vec()).unwrap());
        assert_eq!(cipher.decrypt(b"one", stored.clone()).unwrap(), b"content");
        assert_eq!(cipher.decrypt(b"other", stored.clone()), None);
        for at in 0..=stored.len() - SALT_BYTES {
            let mut changed = stored.clone();
            changed[at] ^= 1;
            assert_eq!(cipher.decrypt(b"one", changed), None, "{at}");
        }
        for length in 0..=NONCE_LEN + SALT_BYTES {
            let end = stored[stored.len() - length..].to_vec();
            assert_eq!(cipher.decrypt(b"one", end), None, "{length}");
        }
    }

    #[test]
    fn a_later_run_needs_no_further_key() {
        let first = Cipher::new("a passphrase for the test").unwrap();
        let stored = first.encrypt(b"", Vec::new()).unwrap();
        let later = Cipher::new("a passphrase for the test\n").unwrap();
        later.decrypt(b"", stored).unwrap();
        later.encrypt(b"", Vec::new()).unwrap();
        assert_eq!(later.salt, first.salt);
    }
}
