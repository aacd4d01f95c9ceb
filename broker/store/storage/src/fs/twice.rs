//! Stores small, irreplaceable files as two copies in one file, so that they survive a flipped bit.
//!
//! ```text
//! copy | the same copy again
//!
//! copy: "weirtwin" | checksum of the content u32 | length of the content u64 | content
//! ```
//!
//! Integers are little-endian. An encrypted content is encrypted once. This is version 1; later ones start with
//! "weirtwi2" to "weirtwi9", which no single flipped bit produces.

use std::io;
use std::ops::Range;
use std::path::Path;

use super::{
    ENCRYPTED, FileSystem, OpenMode, decrypted, encryption_room, parent, read_exact_at, read_plain,
    replace_file, too_long,
};
use crate::failure::{Access, Remedy, classify};
use crate::format::Format;

const FORMAT: Format = Format::new("redundant file", 1);
const MAGIC: &[u8; 8] = b"weirtwin";
pub(super) const HEAD_BYTES: usize = MAGIC.len() + 4 + 8;

/// As [`write_file_atomic`](super::write_file_atomic), but with two copies of the content in the file, for
/// [`read_either_copy`]. It takes no more syncs.
pub fn write_file_twice(fs: &dyn FileSystem, path: &Path, bytes: &[u8]) -> io::Result<()> {
    write_parts_twice(fs, path, &[bytes])
}

/// As [`write_file_twice`], for a content in several parts. They are joined in memory only to be encrypted.
pub fn write_parts_twice(fs: &dyn FileSystem, path: &Path, parts: &[&[u8]]) -> io::Result<()> {
    replace_with_parts(fs, path, parts)?;
    fs.sync_dir(parent(path))
}

/// As [`write_file_twice`], but leaves the sync of the directory to a caller that writes several files.
pub fn replace_file_twice(fs: &dyn FileSystem, path: &Path, bytes: &[u8]) -> io::Result<()> {
    replace_with_parts(fs, path, &[bytes])
}

/// As [`write_parts_twice`], but leaves the sync of the directory to the caller.
pub fn replace_with_parts(fs: &dyn FileSystem, path: &Path, parts: &[&[u8]]) -> io::Result<()> {
    let sealed = fs.keys().map(|keys| {
        let mut out = ENCRYPTED.to_vec();
        keys.seal_parts(ENCRYPTED, parts, &mut out);
        out
    });
    let sealed = sealed.as_deref().map(|sealed| [sealed]);
    let content = sealed.as_ref().map_or(parts, |sealed| sealed);
    let mut crc = crc32fast::Hasher::new();
    content.iter().for_each(|part| crc.update(part));
    let len: usize = content.iter().map(|part| part.len()).sum();
    let mut head = MAGIC.to_vec();
    head.extend_from_slice(&crc.finalize().to_le_bytes());
    head.extend_from_slice(&(len as u64).to_le_bytes());
    let head = [head.as_slice()];
    replace_file(fs, path, &[&head, content, &head, content].concat())
}

/// Like [`read_file`](super::read_file), for a file with two copies of its content. Returns the first intact copy. Any
/// other file, or one with two corrupt copies, is returned unchanged.
pub fn read_either_copy(fs: &dyn FileSystem, path: &Path, limit_bytes: u64) -> io::Result<Vec<u8>> {
    let copy_bytes = limit_bytes.saturating_add(encryption_room(fs));
    let room_bytes = copy_bytes.saturating_add(HEAD_BYTES as u64);
    let copy =
        read_copy(fs, path, 0, room_bytes).or_else(|error| match classify(Access::Read, &error) {
            Some(Remedy::Repair) => read_copy(fs, path, 1, room_bytes)?.map(Some).ok_or(error),
            _ => Err(error),
        });
    if let Some(content) = copy? {
        return Ok(decrypted(fs, content));
    }
    let mut bytes = read_plain(fs, path, room_bytes.saturating_mul(2))?;
    if let Some([digit @ b'0'..=b'9', ..]) = bytes.strip_prefix(&MAGIC[..7]) {
        FORMAT.check(u32::from(digit - b'0'))?;
    }
    if let Some(content) = find_copy(&bytes) {
        if content.start > HEAD_BYTES {
            tracing::warn!(file = %path.display(), "one of the file's two copies is corrupt; using the other");
        }
        bytes.truncate(content.end);
        bytes.drain(..content.start);
    }
    match bytes.len() as u64 <= copy_bytes {
        true => Ok(decrypted(fs, bytes)),
        false => Err(too_long(path, bytes.len() as u64, limit_bytes)),
    }
}

/// The fast path, which needs half the memory: reads half 0 or half 1 of the file, if that is an intact copy of at most
/// `room_bytes`.
fn read_copy(
    fs: &dyn FileSystem,
    path: &Path,
    number: u64,
    room_bytes: u64,
) -> io::Result<Option<Vec<u8>>> {
    let file = fs.open(path, OpenMode::Read)?;
    let half = file.len()? / 2;
    if half > room_bytes {
        return Ok(None);
    }
    let mut bytes = vec![0; half as usize];
    read_exact_at(&*file, &mut bytes, number * half)?;
    Ok(copy_at(&bytes, 0).map(|content| {
        bytes.truncate(content.end);
        bytes.drain(..content.start);
        bytes
    }))
}

/// Whether a file that begins with these bytes has its content twice.
pub(super) fn is_twice(start: &[u8]) -> bool {
    start.starts_with(MAGIC)
}

/// The byte range of the first intact copy's content.
fn find_copy(bytes: &[u8]) -> Option<Range<usize>> {
    copy_at(bytes, 0).or_else(|| copy_at(bytes, bytes.len() / 2))
}

fn copy_at(bytes: &[u8], at: usize) -> Option<Range<usize>> {
    let (magic, rest) = bytes.get(at..)?.split_first_chunk()?;
    let (crc, rest) = rest.split_first_chunk()?;
    let (len, rest) = rest.split_first_chunk()?;
    let content = rest.get(..usize::try_from(u64::from_le_bytes(*len)).ok()?)?;
    let is_sound = magic == MAGIC && crc32fast::hash(content) == u32::from_le_bytes(*crc);
    let start = at + HEAD_BYTES;
    is_sound.then(|| start..start + content.len())
}
