//! The messages in which servers exchange JWTs: lines of `<account>|<JWT>`.

use pki::now_s;

use crate::Resolver;
use crate::version::{TokenHash, Version, hash_of};

/// A longer line is sent alone.
const MAX_PACK_BYTES: usize = 512 * 1024;

/// Splits versions into messages of bounded size.
pub fn packs_of(versions: &[Version]) -> Vec<String> {
    let mut packs: Vec<String> = Vec::new();
    for version in versions {
        let line = format!("{}|{}\n", version.account, version.text);
        match packs.last_mut() {
            Some(pack) if pack.len() + line.len() <= MAX_PACK_BYTES => pack.push_str(&line),
            _ => packs.push(line),
        }
    }
    packs
}

impl Resolver {
    /// A hash of all versions in effect, equal on servers that agree.
    pub(crate) fn hash(&self) -> TokenHash {
        hash_of(self.select(|it| !it.is_deletion()).iter())
    }

    pub(crate) fn packs(&self) -> Vec<String> {
        packs_of(&self.select(|it| !it.is_deletion()))
    }

    /// Merges a pack from another server.
    pub(crate) fn merge(&self, pack: &str) {
        for (_, token) in pack.lines().filter_map(|line| line.split_once('|')) {
            let merged = Version::of_jwt(token, &self.rules.load(), now_s())
                .and_then(|version| self.accept(version));
            if let Err(error) = merged {
                tracing::debug!("ignoring an account version from another server: {error:#}");
            }
        }
        self.save_pending();
    }
}
