//! The keys in a backup: named files, encrypted with AES-256-GCM under a key derived from a passphrase.
//!
//! Stored as salt, nonce and ciphertext of the compressed JSON.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, anyhow, ensure};
use aws_lc_rs::aead::{Aad, NONCE_LEN, Nonce};

use crate::cipher::{SALT_BYTES, check_length, derive};

const PLAIN_BYTES_MAX: usize = 32 * 1024 * 1024;
/// In Base64, this fits into one file of a container's log, through which a Restore returns the keys.
pub const SEALED_BYTES_MAX: usize = 6 * 1024 * 1024;

/// Contents by relative path.
pub type Bundle = BTreeMap<String, String>;

pub fn seal(bundle: &Bundle, passphrase: &str) -> Result<Vec<u8>> {
    check_length(passphrase)?;
    let plain = serde_json::to_vec(bundle)?;
    let mut content = stream_snapshot::compress(&plain).to_vec();
    ensure!(
        plain.len() <= PLAIN_BYTES_MAX && content.len() <= SEALED_BYTES_MAX,
        "the keys exceed {PLAIN_BYTES_MAX} bytes, or {SEALED_BYTES_MAX} when compressed; back accounts up separately"
    );
    let (salt, nonce): ([u8; SALT_BYTES], [u8; NONCE_LEN]) = rand::random();
    derive(passphrase, &salt)?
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
    let plain = derive(passphrase, salt)?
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
