//! Curve keys: what is sealed with one can be opened by one other only.
//!
//! A sealed message is `xkv1`, a nonce, and a box as NaCl makes it (X25519, XSalsa20, Poly1305). Both
//! keys are needed to make and to open one, so opening tells who sealed it, too.

use nkeys::error::ErrorKind;

/// Random bytes that a box needs.
pub const NONCE_BYTES: usize = 24;

/// What is wrong with a key or a sealed message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    #[error("not a valid public curve key (xkey); expected 56 characters starting with X")]
    PublicKey,
    #[error("message is not xkey-encrypted or has an unknown format")]
    Form,
    #[error("cannot decrypt message: xkey mismatch")]
    Sealed,
}

/// A key that can seal and open. Its secret stays out of `Debug`.
#[derive(Clone)]
pub struct XKey(nkeys::XKey);

impl XKey {
    /// A new key out of 32 random bytes, which must come from a secure source.
    pub fn from_entropy(entropy: [u8; 32]) -> XKey {
        XKey(nkeys::XKey::new_from_raw(entropy))
    }

    /// The public key, such as `X…`.
    pub fn public_key(&self) -> String {
        self.0.public_key()
    }

    /// Seals a message for the owner of a public key. The nonce must never have been used before
    /// between the two.
    pub fn seal(
        &self,
        message: &[u8],
        recipient: &str,
        nonce: [u8; NONCE_BYTES],
    ) -> Result<Vec<u8>, Error> {
        self.0
            .seal_with_nonce(message, &public(recipient)?, nonce.into())
            .map_err(|_| Error::Sealed)
    }

    /// Opens a message that the owner of a public key sealed for this one.
    pub fn open(&self, sealed: &[u8], sender: &str) -> Result<Vec<u8>, Error> {
        self.0
            .open(sealed, &public(sender)?)
            .map_err(|error| match error.kind() {
                ErrorKind::InvalidPrefix => Error::Form,
                _ => Error::Sealed,
            })
    }
}

impl std::fmt::Debug for XKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("XKey").field(&self.public_key()).finish()
    }
}

/// Whether this is a well-formed public key, such as `X…`.
pub fn is_public_key(key: &str) -> bool {
    public(key).is_ok()
}

fn public(key: &str) -> Result<nkeys::XKey, Error> {
    nkeys::XKey::from_public_key(key).map_err(|_| Error::PublicKey)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_one_it_is_for_opens_it() {
        let (ann, bob, eve) = (
            XKey::from_entropy([1; 32]),
            XKey::from_entropy([2; 32]),
            XKey::from_entropy([3; 32]),
        );
        let sealed = ann
            .seal(b"hello", &bob.public_key(), [9; 24])
            .expect("sealed");
        assert!(sealed.starts_with(b"xkv1"));
        assert_eq!(
            bob.open(&sealed, &ann.public_key()).as_deref(),
            Ok(&b"hello"[..])
        );
        assert_eq!(bob.open(&sealed, &eve.public_key()), Err(Error::Sealed));
        assert_eq!(eve.open(&sealed, &ann.public_key()), Err(Error::Sealed));
        for end in 0..sealed.len() {
            assert!(bob.open(&sealed[..end], &ann.public_key()).is_err());
        }
        for at in 0..sealed.len() {
            let mut changed = sealed.clone();
            changed[at] ^= 1;
            assert!(bob.open(&changed, &ann.public_key()).is_err());
        }
    }

    #[test]
    fn keys_are_written_as_other_tools_write_them() {
        // Made with the nkeys library of Go, from the seed of 32 ones.
        let key = XKey::from_entropy([1; 32]).public_key();
        assert_eq!(
            key,
            "XCSOBEUSWZI4E6FZO4WFNH27VG5RHWIGWRVLNDE57HOCWRAJ7CRATSUK"
        );
        let mut other = key.clone();
        other.replace_range(10..11, if &key[10..11] == "A" { "B" } else { "A" });
        for wrong in ["", "X", &key[1..], &other, "ÄÖ"] {
            let sealed = XKey::from_entropy([1; 32]).seal(b"", wrong, [0; 24]);
            assert_eq!(sealed, Err(Error::PublicKey));
        }
    }
}
