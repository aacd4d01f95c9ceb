//! The tar archives that Go writes, read as they arrive.

use bytes::{Buf, Bytes, BytesMut};

use crate::error::Error;

const RECORD_BYTES: usize = 512;
/// Most bytes of a PAX header, which holds a time and perhaps a long path.
const EXTENSION_BYTES_MAX: usize = 64 * 1024;

pub(super) enum Piece {
    /// A file with this path begins.
    Begin(String),
    Content(Bytes),
    End,
    EndOfArchive,
}

#[derive(Default)]
pub(super) struct Tar {
    /// Of the open file: bytes of content that are still to come, and of the padding after them.
    file: Option<(usize, usize)>,
    /// The path that a PAX header gave the next file.
    long_path: Option<String>,
    has_ended: bool,
}

impl Tar {
    pub(super) fn next_piece(&mut self, input: &mut BytesMut) -> Result<Option<Piece>, Error> {
        match &mut self.file {
            None => self.next_header(input),
            Some((0, padding)) if input.len() >= *padding => {
                input.advance(*padding);
                self.file = None;
                Ok(Some(Piece::End))
            }
            Some((left, _)) => {
                let length = input.len().min(*left);
                *left -= length;
                Ok((length > 0).then(|| Piece::Content(input.split_to(length).freeze())))
            }
        }
    }

    fn next_header(&mut self, input: &mut BytesMut) -> Result<Option<Piece>, Error> {
        if self.has_ended {
            return match input.is_empty() {
                true => Ok(None),
                false => Err(Error::Entry("end of archive")),
            };
        }
        // At least the two empty records of the end follow.
        while let Some(ahead) = input.first_chunk::<{ 2 * RECORD_BYTES }>() {
            if ahead.iter().all(|byte| *byte == 0) {
                input.advance(2 * RECORD_BYTES);
                self.has_ended = true;
                return Ok(Some(Piece::EndOfArchive));
            }
            let header = &ahead[..RECORD_BYTES];
            let size = checked_size(header).ok_or(Error::Entry("tar header"))?;
            let padding = size.wrapping_neg() % RECORD_BYTES;
            match header[156] {
                b'x' if size <= EXTENSION_BYTES_MAX => {
                    let Some(records) = input.get(RECORD_BYTES..RECORD_BYTES + size + padding)
                    else {
                        return Ok(None);
                    };
                    self.long_path = long_path(&records[..size]);
                    input.advance(RECORD_BYTES + size + padding);
                }
                b'0' => {
                    let path = self.long_path.take().unwrap_or_else(|| path(header));
                    input.advance(RECORD_BYTES);
                    self.file = Some((size, padding));
                    // Servers on Windows join the paths of consumers with backslashes.
                    return Ok(Some(Piece::Begin(path.replace('\\', "/"))));
                }
                _ => return Err(Error::Entry("tar header")),
            }
        }
        Ok(None)
    }
}

/// The size of the file, if the header's checksum is right.
fn checked_size(header: &[u8]) -> Option<usize> {
    let octal = |field: &[u8]| usize::from_str_radix(text(field).trim(), 8).ok();
    let summed = header[..148].iter().chain(&[b' '; 8]).chain(&header[156..]);
    let sum: usize = summed.map(|byte| usize::from(*byte)).sum();
    octal(&header[124..136]).filter(|_| octal(&header[148..156]) == Some(sum))
}

fn path(header: &[u8]) -> String {
    match (text(&header[345..500]), text(&header[..100])) {
        (prefix, name) if prefix.is_empty() => name,
        (prefix, name) => format!("{prefix}/{name}"),
    }
}

/// Records are lines of the form `LENGTH key=value`.
fn long_path(records: &[u8]) -> Option<String> {
    let records = String::from_utf8_lossy(records);
    let mut values = records.lines().filter_map(|line| line.split_once(' '));
    values.find_map(|(_, value)| value.strip_prefix("path=").map(str::to_owned))
}

fn text(field: &[u8]) -> String {
    let used = field.split(|byte| *byte == 0).next().unwrap_or_default();
    String::from_utf8_lossy(used).into_owned()
}
