//! nats-server's encryption at rest.
//!
//! Each block, and each folder's small files, have a random seed. A key file holds a nonce and that seed, sealed under the
//! HMAC of the file's names. Nothing records the cipher, so both are tried.

use aes::Aes256;
use aes::cipher::consts::U16;
use aes::cipher::{KeyIvInit as _, StreamCipher as _};
use aes_gcm::AesGcm;
use aes_gcm::aead::{Aead as _, KeyInit as _};
use aws_lc_rs::hmac;
use chacha20::XChaCha20;
use chacha20poly1305::XChaCha20Poly1305;

/// The values of `key` and `prev_key` in nats-server's configuration; none for a store that is not encrypted.
#[derive(Clone, Default)]
pub struct Keys(pub Vec<String>);

#[derive(Clone, Copy)]
enum Cipher {
    ChaCha,
    Aes,
}

impl Cipher {
    fn nonce_bytes(self) -> usize {
        match self {
            Cipher::ChaCha => 24,
            Cipher::Aes => 16,
        }
    }

    /// `sealed` begins with its nonce.
    fn open(self, key: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        let (nonce, rest) = sealed.split_at_checked(self.nonce_bytes())?;
        match self {
            Cipher::ChaCha => {
                let cipher = XChaCha20Poly1305::new_from_slice(key).ok()?;
                cipher.decrypt(nonce.try_into().ok()?, rest).ok()
            }
            Cipher::Aes => {
                let cipher = AesGcm::<Aes256, U16>::new_from_slice(key).ok()?;
                cipher.decrypt(nonce.try_into().ok()?, rest).ok()
            }
        }
    }
}

/// The content of a key file.
pub(crate) struct FileKey {
    cipher: Cipher,
    seed: [u8; 32],
    nonce: Vec<u8>,
}

impl Keys {
    pub(crate) fn unlock(&self, context: &str, key_file: &[u8]) -> Result<FileKey, &'static str> {
        if self.0.is_empty() {
            return Err("the store is encrypted, and no key was given");
        }
        let mut unlocked = self.0.iter().flat_map(|key| {
            let key = hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes());
            let derived = hmac::sign(&key, context.as_bytes());
            let ciphers = [Cipher::ChaCha, Cipher::Aes].into_iter();
            ciphers.filter_map(move |cipher| {
                Some(FileKey {
                    cipher,
                    seed: cipher.open(derived.as_ref(), key_file)?.try_into().ok()?,
                    nonce: key_file[..cipher.nonce_bytes()].to_vec(),
                })
            })
        });
        unlocked
            .next()
            .ok_or("the encryption key is wrong, or this file is corrupt")
    }
}

impl FileKey {
    /// Decrypts a small file.
    pub(crate) fn open(&self, sealed: &[u8]) -> Result<Vec<u8>, &'static str> {
        let opened = self.cipher.open(&self.seed, sealed);
        opened.ok_or("file is corrupt: it cannot be decrypted")
    }

    /// Decrypts a block. Only its records' checksums authenticate it.
    pub(crate) fn decrypt(&self, content: &mut [u8]) {
        let sizes = "the seed and the nonce have the sizes of their cipher";
        match self.cipher {
            Cipher::ChaCha => XChaCha20::new_from_slices(&self.seed, &self.nonce)
                .expect(sizes)
                .apply_keystream(content),
            Cipher::Aes => ctr::Ctr128BE::<Aes256>::new_from_slices(&self.seed, &self.nonce)
                .expect(sizes)
                .apply_keystream(content),
        }
    }
}
