//! The public keys of an issuer, read from a JSON Web Key Set (RFC 7517).

use std::sync::{Arc, PoisonError, RwLock};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::Algorithm::{self, *};
use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk};
use jsonwebtoken::{DecodingKey, DecodingKeyKind};
use serde::Deserialize;
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::Verified;

/// The most usable keys in one set. A token without a key id is tried against all of them.
const KEYS_MAX: usize = 128;

/// The keys of a set that can verify signatures.
#[derive(Debug, Default)]
pub struct KeySet(Vec<Key>);

#[derive(Debug)]
pub(super) struct Key {
    id: Option<String>,
    /// They follow from the key, so that a token cannot choose a weaker kind.
    pub algorithms: Vec<Algorithm>,
    pub key: DecodingKey,
    pub fingerprint: Fingerprint,
}

/// Identifies a public key by its value, because an issuer may change, reuse or omit key ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Fingerprint([u8; 32]);

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeySetError {
    #[error("not a JSON Web Key Set: {0}")]
    Malformed(String),
    #[error("the key set has {0} keys, the maximum is {KEYS_MAX}")]
    TooMany(usize),
    #[error("the key set has no RSA, P-256, P-384 or Ed25519 signing key")]
    Empty,
}

/// The current keys of an issuer. Clones see a replacement at once.
#[derive(Clone, Debug, Default)]
pub struct SharedKeys(Arc<RwLock<Arc<KeySet>>>);

impl KeySet {
    /// Skips symmetric keys, encryption keys and unsupported kinds. The result may be empty.
    pub fn parse(json: &[u8]) -> Result<KeySet, KeySetError> {
        #[derive(Deserialize)]
        struct Document {
            keys: Vec<Value>,
        }
        let document: Document = serde_json::from_slice(json)
            .map_err(|error| KeySetError::Malformed(error.to_string()))?;
        let keys: Vec<Key> = document.keys.iter().filter_map(Key::parse).collect();
        match keys.len() {
            count if count > KEYS_MAX => Err(KeySetError::TooMany(count)),
            _ => Ok(KeySet(keys)),
        }
    }

    /// The number of keys; an error if there are none.
    pub fn usable(&self) -> Result<usize, KeySetError> {
        match self.0.len() {
            0 => Err(KeySetError::Empty),
            count => Ok(count),
        }
    }

    /// Whether the issuer no longer publishes the key that signed this token. An empty set withdraws nothing: the keys
    /// have not been fetched yet, or the issuer has a fault.
    pub(crate) fn has_withdrawn_key_of(&self, token: &Verified) -> bool {
        !self.0.is_empty() && !self.contains(token.signed_by)
    }

    /// Whether this set may withdraw a key that `earlier` did not.
    pub fn withdraws_more_than(&self, earlier: &KeySet) -> bool {
        let is_dropped = |key: &Key| !self.contains(key.fingerprint);
        !self.0.is_empty() && (earlier.0.is_empty() || earlier.0.iter().any(is_dropped))
    }

    fn contains(&self, fingerprint: Fingerprint) -> bool {
        self.0.iter().any(|key| key.fingerprint == fingerprint)
    }

    /// The keys that may have signed a token with this key id.
    pub(super) fn candidates<'a>(&'a self, id: Option<&'a str>) -> impl Iterator<Item = &'a Key> {
        let fits = move |key: &&Key| id.is_none() || key.id.is_none() || key.id.as_deref() == id;
        self.0.iter().filter(fits)
    }
}

impl Key {
    fn parse(json: &Value) -> Option<Key> {
        let is_for_signatures = json.get("use").is_none_or(|usage| usage == "sig")
            && json["key_ops"]
                .as_array()
                .is_none_or(|operations| operations.iter().any(|it| it == "verify"));
        if !is_for_signatures {
            return None;
        }
        let jwk = Jwk::deserialize(json).ok()?;
        let mut algorithms = match &jwk.algorithm {
            AlgorithmParameters::RSA(_) => vec![RS256, RS384, RS512, PS256, PS384, PS512],
            AlgorithmParameters::EllipticCurve(key) if key.curve == EllipticCurve::P256 => {
                vec![ES256]
            }
            AlgorithmParameters::EllipticCurve(key) if key.curve == EllipticCurve::P384 => {
                vec![ES384]
            }
            AlgorithmParameters::OctetKeyPair(key) if key.curve == EllipticCurve::Ed25519 => {
                vec![EdDSA]
            }
            _ => return None,
        };
        if let Some(only) = json["alg"].as_str() {
            let only: Algorithm = only.parse().ok()?;
            algorithms.retain(|algorithm| *algorithm == only);
        }
        let key = match &jwk.algorithm {
            AlgorithmParameters::RSA(key) => {
                DecodingKey::from_rsa_raw_components(&integer(&key.n)?, &integer(&key.e)?)
            }
            _ => DecodingKey::from_jwk(&jwk).ok()?,
        };
        (!algorithms.is_empty()).then_some(Key {
            id: jwk.common.key_id,
            algorithms,
            fingerprint: Fingerprint::of(&key),
            key,
        })
    }
}

impl Fingerprint {
    fn of(key: &DecodingKey) -> Fingerprint {
        let digest = match key.kind() {
            DecodingKeyKind::SecretOrDer(bytes) => Sha256::digest(bytes),
            DecodingKeyKind::RsaModulusExponent { n, .. } => Sha256::digest(n),
        };
        Fingerprint(digest.into())
    }
}

/// The big-endian bytes of an RSA parameter. RFC 7518 allows neither base64 padding nor leading zeros, but some issuers
/// publish both.
fn integer(text: &str) -> Option<Vec<u8>> {
    let bytes = URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()?;
    let first = bytes.iter().position(|byte| *byte != 0)?;
    Some(bytes[first..].to_vec())
}

impl SharedKeys {
    pub fn get(&self) -> Arc<KeySet> {
        let keys = self.0.read().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(&keys)
    }

    pub fn set(&self, keys: impl Into<Arc<KeySet>>) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = keys.into();
    }
}
