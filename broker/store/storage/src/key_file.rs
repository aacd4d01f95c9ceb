//! The file with the data keys of a store, encrypted with the key that a person configured.
//!
//! ```text
//! "weirkey1" | rounds u32 | salt [16] | content, encrypted | tag [16] | crc u32
//!
//! content: store u64 | for each data key: number u32, cipher u8, key [32]
//! ```
//!
//! Two files hold the same, because without them nothing can be read any more. They are replaced
//! one after the other, and only then is anything encrypted with what is new in them. So whichever
//! is found after a crash, and whichever key opens it, all data can be read.

use std::collections::BTreeMap;
use std::io;
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, UnboundKey};
use aws_lc_rs::{hmac, pbkdf2};

use crate::encryption::{
    Cipher, DataKey, KEY_FILE_MAGIC, KEY_SIZE_BYTES, Keys, SALT_SIZE_BYTES, nonce,
};
use crate::format::check_magic;
use crate::fs::{FileSystem, read_plain, write_plain_atomic};

const NAMES: [&str; 2] = ["keys.0", "keys.1"];
const FILE_SIZE_BYTES_MAX: u64 = 1 << 20;
const ENTRY_SIZE_BYTES: usize = 4 + 1 + KEY_SIZE_BYTES;
const CHACHA: u8 = 0;
const AES: u8 = 1;

/// Once there are this many data keys, rotating the configured key adds no new one.
const DATA_KEYS_MAX: usize = 4096;

/// How often a configured key is hashed, so that guessing a short one takes long. A tenth of a
/// second or so.
pub const STRETCHING_ROUNDS: NonZeroU32 = NonZeroU32::new(600_000).unwrap();
/// A corrupt file must not keep the server busy for ever.
const ROUNDS_MAX: u32 = 10_000_000;

/// The configured encryption settings.
#[derive(Clone)]
pub struct Secrets {
    pub key: String,
    /// The previous key, for stores that may still be encrypted with it.
    pub previous: Option<String>,
    pub cipher: Cipher,
    /// For new key files; [`STRETCHING_ROUNDS`] outside of tests.
    pub rounds: NonZeroU32,
}

/// A store cannot be opened with the configured key. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(
        "{} is encrypted: set its encryption key (jetstream: key)", .0.display()
    )]
    NoKey(PathBuf),
    #[error(
        "{} is encrypted with a different key: set the correct one (jetstream: key); for a key \
         rotation, set the old key as prev_key", .0.display()
    )]
    WrongKey(PathBuf),
    #[error(
        "both key files of {} are corrupt ({}, {}): restore one of them from a backup",
        .0.display(), NAMES[0], NAMES[1]
    )]
    Damaged(PathBuf),
    #[error("cannot read or write the encryption keys of {}: {}", .0.display(), .1)]
    Io(PathBuf, io::Error),
}

/// The decoded content of a key file.
#[derive(Clone, PartialEq, Eq)]
struct KeyFile {
    store: u64,
    data: BTreeMap<u32, DataKey>,
}

/// The state of one of the two key files.
#[derive(PartialEq, Eq)]
enum Found {
    Absent,
    Damaged,
    /// The file's content, without its checksum.
    Whole(Vec<u8>),
}

/// Reads the keys of the store in `dir` without creating or rotating any. Returns `None` if the store is unencrypted.
/// `entropy` is as for [`open`].
pub fn read(
    fs: &dyn FileSystem,
    dir: &Path,
    secrets: Option<&Secrets>,
    entropy: [u8; 32],
) -> Result<Option<Keys>, Error> {
    let found = find_both(fs, dir)?;
    if found.iter().all(|found| *found == Found::Absent) {
        return Ok(None);
    }
    let secrets = secrets.ok_or_else(|| Error::NoKey(dir.to_owned()))?;
    let (file, _) = unlock(dir, &found, secrets)?;
    let salt = first_bytes(&random(&entropy, "start"));
    Ok(Some(Keys::new(file.store, file.data, salt)))
}

/// Opens the keys of the store in `dir`. Creates them if there are none, and rotates them if the configured key is new.
/// Returns `None` if the store is unencrypted and no key is configured. `entropy` must be random, and different for
/// each call.
pub fn open(
    fs: &dyn FileSystem,
    dir: &Path,
    secrets: Option<&Secrets>,
    entropy: [u8; 32],
) -> Result<Option<Keys>, Error> {
    let io = |error| Error::Io(dir.to_owned(), error);
    let found = find_both(fs, dir)?;
    let is_new = found.iter().all(|found| *found == Found::Absent);
    let Some(secrets) = secrets else {
        return match is_new {
            true => Ok(None),
            false => Err(Error::NoKey(dir.to_owned())),
        };
    };
    let random = |purpose: &str| random(&entropy, purpose);
    let (mut file, is_in_force) = match is_new {
        true => (KeyFile::new(&random("store")), false),
        false => unlock(dir, &found, secrets)?,
    };
    let newest = file.data.last_key_value();
    let has_cipher = newest.is_some_and(|(_, data)| data.cipher == secrets.cipher);
    let is_complete = is_in_force && has_cipher;
    if !is_complete && file.data.len() < DATA_KEYS_MAX {
        let number = newest.map_or(1, |(number, _)| number + 1);
        let (cipher, bytes) = (secrets.cipher, random("data key"));
        file.data.insert(number, DataKey { cipher, bytes });
    }
    if !is_complete || found[0] != found[1] {
        let bytes = file.encode(secrets, &random("file"));
        for name in NAMES {
            write_plain_atomic(fs, &dir.join(name), &bytes).map_err(io)?;
        }
    }
    let salt = first_bytes(&random("start"));
    Ok(Some(Keys::new(file.store, file.data, salt)))
}

fn find_both(fs: &dyn FileSystem, dir: &Path) -> Result<[Found; 2], Error> {
    let io = |error| Error::Io(dir.to_owned(), error);
    let [first, second] = NAMES.map(|name| find(fs, &dir.join(name)));
    Ok([first.map_err(io)?, second.map_err(io)?])
}

fn find(fs: &dyn FileSystem, path: &Path) -> io::Result<Found> {
    let mut bytes = match read_plain(fs, path, FILE_SIZE_BYTES_MAX) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Found::Absent),
        Err(error) if error.kind() == io::ErrorKind::InvalidData => return Ok(Found::Damaged),
        bytes => bytes?,
    };
    let Some((content, crc)) = bytes.split_last_chunk() else {
        return Ok(Found::Damaged);
    };
    if crc32fast::hash(content) != u32::from_le_bytes(*crc) {
        return Ok(Found::Damaged);
    }
    check_magic("key file", KEY_FILE_MAGIC, content)?;
    bytes.truncate(content.len());
    Ok(Found::Whole(bytes))
}

/// Decrypts one of the key files. Also returns whether the current key opened it, rather than the previous one. A crash
/// during rotation leaves one file for each key, and the new key's file has all data keys.
fn unlock(dir: &Path, found: &[Found], secrets: &Secrets) -> Result<(KeyFile, bool), Error> {
    let mut whole: Vec<&Vec<u8>> = found
        .iter()
        .filter_map(|found| match found {
            Found::Whole(bytes) => Some(bytes),
            _ => None,
        })
        .collect();
    // Trying a key takes a while.
    whole.dedup();
    if whole.is_empty() {
        return Err(Error::Damaged(dir.to_owned()));
    }
    let keys = [
        (Some(&secrets.key), true),
        (secrets.previous.as_ref(), false),
    ];
    for (key, is_in_force) in keys {
        let Some(key) = key else { continue };
        if let Some(file) = whole.iter().find_map(|bytes| KeyFile::decode(bytes, key)) {
            return Ok((file, is_in_force));
        }
    }
    Err(Error::WrongKey(dir.to_owned()))
}

impl KeyFile {
    fn new(random: &[u8; 32]) -> KeyFile {
        KeyFile {
            store: u64::from_le_bytes(first_bytes(random)),
            data: BTreeMap::new(),
        }
    }

    fn encode(&self, secrets: &Secrets, random: &[u8; 32]) -> Vec<u8> {
        let salt: [u8; SALT_SIZE_BYTES] = first_bytes(random);
        let mut out = KEY_FILE_MAGIC.to_vec();
        out.extend_from_slice(&secrets.rounds.get().to_le_bytes());
        out.extend_from_slice(&salt);
        let start = out.len();
        out.extend_from_slice(&self.store.to_le_bytes());
        for (number, data) in &self.data {
            out.extend_from_slice(&number.to_le_bytes());
            out.push(match data.cipher {
                Cipher::ChaCha20Poly1305 => CHACHA,
                Cipher::Aes256Gcm => AES,
            });
            out.extend_from_slice(&data.bytes);
        }
        let key = stretch(&secrets.key, &salt, secrets.rounds);
        let tag =
            key.seal_in_place_separate_tag(nonce(0), Aad::from(KEY_FILE_MAGIC), &mut out[start..]);
        out.extend_from_slice(tag.expect("a small file").as_ref());
        let crc = crc32fast::hash(&out);
        out.extend_from_slice(&crc.to_le_bytes());
        out
    }

    /// `None` if it was encrypted with another key.
    fn decode(bytes: &[u8], key: &str) -> Option<KeyFile> {
        let rest = bytes.strip_prefix(KEY_FILE_MAGIC)?;
        let (rounds, rest) = rest.split_first_chunk()?;
        let (salt, rest) = rest.split_first_chunk()?;
        let rounds = NonZeroU32::new(u32::from_le_bytes(*rounds).min(ROUNDS_MAX))?;
        let mut content = rest.to_vec();
        let key = stretch(key, salt, rounds);
        let content = key.open_in_place(nonce(0), Aad::from(KEY_FILE_MAGIC), &mut content);
        let (store, entries) = content.ok()?.split_first_chunk()?;
        let mut file = KeyFile {
            store: u64::from_le_bytes(*store),
            data: BTreeMap::new(),
        };
        for entry in entries.chunks(ENTRY_SIZE_BYTES) {
            let (number, entry) = entry.split_first_chunk()?;
            let (cipher, bytes) = entry.split_first()?;
            let cipher = match *cipher {
                CHACHA => Cipher::ChaCha20Poly1305,
                AES => Cipher::Aes256Gcm,
                _ => return None,
            };
            let bytes = bytes.try_into().ok()?;
            let data = DataKey { cipher, bytes };
            file.data.insert(u32::from_le_bytes(*number), data);
        }
        (!file.data.is_empty()).then_some(file)
    }
}

/// Derives an encryption key from a configured key. Each salt is used for one file only, so the nonce can be constant.
fn stretch(key: &str, salt: &[u8; SALT_SIZE_BYTES], rounds: NonZeroU32) -> LessSafeKey {
    let mut bytes = [0; KEY_SIZE_BYTES];
    pbkdf2::derive(
        pbkdf2::PBKDF2_HMAC_SHA256,
        rounds,
        salt,
        key.as_bytes(),
        &mut bytes,
    );
    LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &bytes).expect("the length of a key"))
}

/// Random bytes for one purpose.
fn random(entropy: &[u8; 32], purpose: &str) -> [u8; 32] {
    let key = hmac::Key::new(hmac::HMAC_SHA256, entropy);
    first_bytes(hmac::sign(&key, purpose.as_bytes()).as_ref())
}

/// The first `N` bytes of a longer slice.
fn first_bytes<const N: usize>(bytes: &[u8]) -> [u8; N] {
    *bytes.first_chunk().expect("no more than 32 are needed")
}

#[cfg(test)]
mod tests;
