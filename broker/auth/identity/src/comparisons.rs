//! Remembers a connection's bcrypt comparisons, so that verifying its login again computes no hash twice.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use sha2::{Digest, Sha256};

/// Whether a secret matched a hash, by the digest of both.
#[derive(Clone, Default)]
pub struct HashResults(Vec<([u8; 32], bool)>);

/// The digests stay out of logs, because they are quicker to guess than a bcrypt hash.
impl std::fmt::Debug for HashResults {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("HashResults")
    }
}

/// The bcrypt comparisons of one attempt to log in.
#[derive(Debug, Default)]
pub struct Comparisons {
    known: HashResults,
    may_hash: bool,
    used: Mutex<HashResults>,
    is_incomplete: AtomicBool,
}

impl Comparisons {
    /// Without `may_hash`, a comparison that is not `known` fails at once.
    pub fn new(known: HashResults, may_hash: bool) -> Comparisons {
        Comparisons {
            known,
            may_hash,
            ..Comparisons::default()
        }
    }

    /// The results that the attempt used. `None` if one was missing, in which case its verdict must be discarded.
    pub fn finish(self) -> Option<HashResults> {
        let is_complete = !self.is_incomplete.load(Ordering::Relaxed);
        is_complete.then(|| self.used().clone())
    }

    pub(crate) fn matches(&self, hash: &str, secret: &str) -> bool {
        let digest = Sha256::new_with_prefix(Sha256::digest(hash)).chain_update(secret);
        let key: [u8; 32] = digest.finalize().into();
        let is_match = match self.known.0.iter().find(|(known, _)| *known == key) {
            Some((_, is_match)) => *is_match,
            None if self.may_hash => bcrypt::verify(secret, hash).unwrap_or(false),
            None => {
                self.is_incomplete.store(true, Ordering::Relaxed);
                false
            }
        };
        self.used().0.push((key, is_match));
        is_match
    }

    fn used(&self) -> MutexGuard<'_, HashResults> {
        self.used.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
