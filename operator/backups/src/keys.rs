//! The keys in a backup: named files, encrypted with AES-256-GCM under a key derived from a passphrase.
//!
//! Stored as salt, nonce and ciphertext of the compressed JSON.

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use anyhow::{Context as _, Result, anyhow, ensure};
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::pbkdf2::{self, PBKDF2_HMAC_SHA256};

const SALT_BYTES: usize = 16;
const ITERATIONS: NonZeroU32 = NonZeroU32::new(600_000).unwrap();
const PASSPHRASE_BYTES_MIN: usize = 12;
const PLAIN_BYTES_MAX: usize = 32 * 1024 * 1024;
/// In Base64, this fits into one file of a container's log, through which a Restore returns the keys.
const SEALED_BYTES_MAX: usize = 6 * 1024 * 1024;

/// Contents by relative path.
pub type Bundle = BTreeMap<String, String>;

/// Whitespace around the passphrase, such as the line break of a file, does not count.
pub fn seal(bundle: &Bundle, passphrase: &str) -> Result<Vec<u8>> {
    ensure!(
        passphrase.trim().len() >= PASSPHRASE_BYTES_MIN,
        "the passphrase must have at least {PASSPHRASE_BYTES_MIN} bytes"
    );
    let plain = serde_json::to_vec(bundle)?;
    let mut content = stream_snapshot::compress(&plain).to_vec();
    ensure!(
        plain.len() <= PLAIN_BYTES_MAX && content.len() <= SEALED_BYTES_MAX,
        "the keys exceed {PLAIN_BYTES_MAX} bytes, or {SEALED_BYTES_MAX} when compressed; back accounts up separately"
    );
    let (salt, nonce): ([u8; SALT_BYTES], [u8; NONCE_LEN]) = rand::random();
    key(passphrase, &salt)?
        .seal_in_place_append_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::empty(),
            &mut content,
        )
        .map_err(|_| anyhow!("cannot encrypt the keys"))?;
    Ok([&salt[..], &nonce, &content].concat())
}

pub fn open(sealed: &[u8], passphrase: &str) -> Result<Bundle> {
    const TRUNCATED: &str = "the keys are truncated";
    let (salt, rest) = sealed
        .split_first_chunk::<SALT_BYTES>()
        .context(TRUNCATED)?;
    let (nonce, content) = rest.split_first_chunk::<NONCE_LEN>().context(TRUNCATED)?;
    let mut content = content.to_vec();
    let plain = key(passphrase, salt)?
        .open_in_place(
            Nonce::assume_unique_for_key(*nonce),
            Aad::empty(),
            &mut content,
        )
        .map_err(|_| anyhow!("cannot decrypt the keys: wrong passphrase"))?;
    Ok(serde_json::from_slice(&stream_snapshot::decompress(
        plain,
        PLAIN_BYTES_MAX,
    )?)?)
}

fn key(passphrase: &str, salt: &[u8]) -> Result<LessSafeKey> {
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
