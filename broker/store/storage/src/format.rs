//! Format versions. Intact data from a newer release is refused; it is never handled as corruption.

use std::io;

/// A stored or transferred format, and the newest version of it that this build reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Format {
    name: &'static str,
    newest: u32,
}

/// Data written by a newer release. Callers must not delete, rebuild or bypass it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "unsupported {} format version {version}: this release reads up to version {}, run a newer one",
    format.name, format.newest
)]
pub struct NewerFormat {
    format: Format,
    version: u32,
}

impl Format {
    pub const fn new(name: &'static str, newest: u32) -> Format {
        Format { name, newest }
    }

    /// Refuses a newer version. Verify the checksum first, or corruption could be mistaken for a newer version.
    pub fn check(self, version: u32) -> Result<(), NewerFormat> {
        match version <= self.newest {
            true => Ok(()),
            false => Err(NewerFormat {
                format: self,
                version,
            }),
        }
    }
}

/// Refuses `content` that starts with a later version of `magic`, whose last byte is a base-36 digit.
pub fn check_magic(name: &'static str, magic: &[u8; 8], content: &[u8]) -> Result<(), NewerFormat> {
    let version =
        |bytes: &[u8]| char::from(*bytes.strip_prefix(&magic[..7])?.first()?).to_digit(36);
    match version(magic).zip(version(content)) {
        Some((newest, found)) => Format::new(name, newest).check(found),
        None => Ok(()),
    }
}

impl NewerFormat {
    /// Extracts this error from an I/O error that wraps it.
    pub fn of(error: &io::Error) -> Option<NewerFormat> {
        error.get_ref()?.downcast_ref().copied()
    }
}

impl From<NewerFormat> for io::Error {
    fn from(newer: NewerFormat) -> Self {
        io::Error::new(io::ErrorKind::Unsupported, newer)
    }
}
