//! Whether a text is spelled as a public key. What the key is worth is for others to find out.

use crc::{CRC_16_XMODEM, Crc};
use data_encoding::BASE32_NOPAD;

/// The kinds of public keys, by their first letter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Kind {
    Operator = b'O',
    Account = b'A',
    User = b'U',
    Curve = b'X',
}

/// The upper five bits of a key's first byte are the letter that it starts with.
fn prefix(letter: u8) -> u8 {
    (letter - b'A') << 3
}

/// Prefix, key and checksum in base32.
const KEY_CHARACTERS: usize = (1 + 32 + 2) * 8 / 5;
static CHECKSUM: Crc<u16> = Crc::<u16>::new(&CRC_16_XMODEM);

pub fn is_public(text: &str, kind: Kind) -> bool {
    public_prefix(text) == Some(prefix(kind as u8))
}

/// Also of a server (`N`) or a cluster (`C`).
pub fn is_any_public(text: &str) -> bool {
    public_prefix(text).is_some_and(|found| b"ONCAUX".map(prefix).contains(&found))
}

fn public_prefix(text: &str) -> Option<u8> {
    // One more character completes no byte, and nats-server ignores it.
    let (key, [] | [b'A'..=b'Z' | b'2'..=b'7']) =
        text.as_bytes().split_at_checked(KEY_CHARACTERS)?
    else {
        return None;
    };
    let bytes = BASE32_NOPAD.decode(key).ok()?;
    let (body, checksum) = bytes.split_last_chunk()?;
    (*checksum == CHECKSUM.checksum(body).to_le_bytes()).then(|| body.first().copied())?
}

pub fn is_account_key(text: &str) -> bool {
    is_public(text, Kind::Account)
}
