//! What MQTT allows in a string.

/// Of a string or of binary data.
pub const MAX_LENGTH: usize = u16::MAX as usize;

/// `bytes`, if a packet may carry them as a string.
pub fn string(bytes: &[u8]) -> Option<&str> {
    let is_allowed = bytes.len() <= MAX_LENGTH && !bytes.contains(&0);
    std::str::from_utf8(bytes).ok().filter(|_| is_allowed)
}
