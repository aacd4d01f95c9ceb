//! Rotating signing keys, which sign an account's users instead of the account key.
//!
//! A new key is stored before it is published to the servers, and signs users only after that.
//! The previous key stays valid for an overlap period, so that clients have time to read their new credentials.

#[cfg(test)]
mod tests;

use api::ResourceId;
use identity::jwt::{AccountClaims, SigningKey};
use identity::nkey::{KeyPair, Kind};

use super::Registry;
use crate::bootstrap::RootsError;
use crate::keys::{Entry, Secret};
use crate::validate::{Rotation, Signing};

/// The signing keys of one account, oldest first.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ring {
    keys: Vec<Signer>,
}

#[derive(Clone, Debug)]
struct Signer {
    key: KeyPair,
    /// The creation time, in Unix seconds.
    created_s: i64,
}

impl Ring {
    /// Takes keys with their creation times, oldest first.
    #[cfg(test)]
    pub(crate) fn of<const N: usize>(keys: [(KeyPair, i64); N]) -> Ring {
        let keys = keys.into_iter();
        Ring {
            keys: keys
                .map(|(key, created_s)| Signer { key, created_s })
                .collect(),
        }
    }

    /// The keys in the form of account claims.
    pub(crate) fn claims(&self) -> Vec<SigningKey> {
        let keys = self.keys.iter();
        keys.map(|signer| SigningKey::Plain(signer.key.public_key()))
            .collect()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// The newest key that the servers know.
    pub(crate) fn signer(&self, served: Option<&AccountClaims>) -> Option<&KeyPair> {
        let known = self.keys.iter().rev().map(|signer| &signer.key);
        known.into_iter().find(|key| names(served, key))
    }

    pub(crate) fn has(&self, public_key: &str) -> bool {
        let mut keys = self.keys.iter();
        keys.any(|signer| signer.key.public_key() == public_key)
    }

    /// Generates a key if the newest one is due for rotation. Drops keys whose overlap has ended, but only once the servers know
    /// their successor. Returns whether anything changed.
    fn rotate(
        &mut self,
        rotation: Option<Rotation>,
        served: Option<&AccountClaims>,
        now_s: i64,
        make: impl FnOnce() -> KeyPair,
    ) -> bool {
        let before = self.keys.len();
        let overlap_s = rotation.map(|rotation| rotation.overlap_s);
        let retired = self.keys.windows(2).take_while(|pair| {
            let [_, successor] = pair else { return false };
            let is_over =
                overlap_s.is_some_and(|overlap_s| now_s >= successor.created_s + overlap_s);
            is_over && names(served, &successor.key)
        });
        let retired = retired.count();
        self.keys.drain(..retired);
        let is_due = match (self.keys.last(), rotation) {
            (None, _) => true,
            (Some(last), Some(rotation)) => now_s >= last.created_s + rotation.every_s,
            (Some(_), None) => false,
        };
        if is_due {
            self.keys.push(Signer {
                key: make(),
                created_s: now_s,
            });
        }
        is_due || before != self.keys.len()
    }

    /// Encodes one line for each key, with its seed and creation time.
    fn to_text(&self) -> String {
        let lines = self.keys.iter();
        let lines = lines.map(|signer| format!("{} {}\n", signer.key.seed(), signer.created_s));
        lines.collect()
    }

    fn parse(text: &str) -> Result<Ring, identity::nkey::Error> {
        let keys = text.lines().map(|line| {
            let (seed, made) = line.split_once(' ').unwrap_or((line, ""));
            Ok(Signer {
                key: KeyPair::from_seed(seed)?,
                // A key of unknown age is due for rotation.
                created_s: made.trim().parse().unwrap_or_default(),
            })
        });
        Ok(Ring {
            keys: keys.collect::<Result<_, _>>()?,
        })
    }
}

fn names(served: Option<&AccountClaims>, key: &KeyPair) -> bool {
    let public_key = key.public_key();
    let mut named = served
        .into_iter()
        .flat_map(|claims| &claims.body.signing_keys);
    named.any(|named| matches!(named, SigningKey::Plain(named) if *named == public_key))
}

/// Rotates and stores the account's signing keys, and returns those that its claims should list.
/// An account whose spec no longer requests signing keys keeps the existing ones, because they have signed its users.
pub(crate) async fn keep(
    registry: Registry<'_>,
    account: &ResourceId,
    desired: Option<Signing>,
    served: Option<&AccountClaims>,
) -> Result<Ring, RootsError> {
    let mut ring = load(registry, account).await?;
    if ring.is_empty() && desired.is_none() {
        return Ok(ring);
    }
    let rotation = desired.and_then(|signing| signing.rotation);
    let now_s = registry.environment.now().as_second();
    let make = || KeyPair::from_entropy(Kind::Account, registry.environment.entropy());
    if ring.rotate(rotation, served, now_s, make) {
        let text = Secret::new(ring.to_text());
        registry.store.save(&entry(account), &text).await?;
    }
    Ok(ring)
}

/// Puts missing signing keys back from a copy. The copy may be outdated, so keys that the servers no longer list are left out.
pub(super) async fn restore(
    registry: Registry<'_>,
    account: &ResourceId,
    copy: Entry,
    served: Option<&AccountClaims>,
) -> Result<(), RootsError> {
    let mut ring = read(registry, copy).await?;
    ring.keys
        .retain(|signer| served.is_none() || names(served, &signer.key));
    if !ring.is_empty() && load(registry, account).await?.is_empty() {
        let text = Secret::new(ring.to_text());
        registry.store.save(&entry(account), &text).await?;
    }
    Ok(())
}

/// Loads the account's signing keys without changing them.
pub(crate) async fn load(registry: Registry<'_>, account: &ResourceId) -> Result<Ring, RootsError> {
    read(registry, entry(account)).await
}

async fn read(registry: Registry<'_>, entry: Entry) -> Result<Ring, RootsError> {
    let Some(text) = registry.store.load(&entry).await? else {
        return Ok(Ring::default());
    };
    Ring::parse(text.expose()).map_err(|reason| RootsError::Corrupt { entry, reason })
}

pub(crate) fn entry(account: &ResourceId) -> Entry {
    Entry::SigningSeeds {
        namespace: account.namespace.clone(),
        name: account.name.clone(),
    }
}
