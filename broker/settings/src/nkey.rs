//! Whether a text is spelled as a public key. What the key is worth is for others to find out.

use crc::{CRC_16_XMODEM, Crc};
use data_encoding::BASE32_NOPAD;

/// The kinds of public keys, by their prefix byte.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Operator,
    Server,
    Cluster,
    Account,
    User,
    Curve,
}

impl Kind {
    fn prefix(self) -> u8 {
        // The upper five bits of the first byte are the letter the key starts with.
        let letter = match self {
            Kind::Operator => b'O',
            Kind::Server => b'N',
            Kind::Cluster => b'C',
            Kind::Account => b'A',
            Kind::User => b'U',
            Kind::Curve => b'X',
        };
        (letter - b'A') << 3
    }
}

const ALL: [Kind; 6] = [
    Kind::Operator,
    Kind::Server,
    Kind::Cluster,
    Kind::Account,
    Kind::User,
    Kind::Curve,
];

/// Prefix, key and checksum in base32.
const KEY_CHARACTERS: usize = (1 + 32 + 2) * 8 / 5;
static CHECKSUM: Crc<u16> = Crc::<u16>::new(&CRC_16_XMODEM);

pub fn is_public(text: &str, kind: Kind) -> bool {
    public_prefix(text) == Some(kind.prefix())
}

pub fn is_any_public(text: &str) -> bool {
    ALL.iter().any(|kind| is_public(text, *kind))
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
