//! Keys and JWTs from plain JSON, so that claims can be as malformed as a case needs.

use std::hash::{DefaultHasher, Hash, Hasher};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use nkeys::{KeyPair, KeyPairType};
use serde_json::{Value, json};

use crate::Outcome;

/// Unix times. Every JWT is issued at `PAST`.
pub const PAST: i64 = 1_600_000_000;
pub const FUTURE: i64 = 4_000_000_000;

/// A key pair that is derived from a label.
#[derive(Clone)]
pub struct Key(KeyPair);

impl Key {
    pub fn new(kind: KeyPairType, label: &str) -> Key {
        let mut hasher = DefaultHasher::new();
        label.hash(&mut hasher);
        let mut seed = [0; 32];
        seed[..8].copy_from_slice(&hasher.finish().to_le_bytes());
        Key(KeyPair::new_from_raw(kind, seed).expect("any seed is valid"))
    }

    pub fn account(label: &str) -> Key {
        Key::new(KeyPairType::Account, label)
    }

    pub fn user(label: &str) -> Key {
        Key::new(KeyPairType::User, label)
    }

    pub fn public(&self) -> String {
        self.0.public_key()
    }

    pub fn sign(&self, text: &str) -> String {
        URL_SAFE_NO_PAD.encode(self.0.sign(text.as_bytes()).expect("the key is private"))
    }

    /// Issues a JWT; of version 1 if the claims have their `type` at the top.
    pub fn issue(&self, kind: &str, subject: &str, claims: &Value) -> String {
        let encode = |part: Value| URL_SAFE_NO_PAD.encode(part.to_string());
        let claims = merged(
            json!({"iss": self.public(), "sub": subject, "iat": PAST}),
            claims,
        );
        if claims.get("type").is_some() {
            let header = encode(json!({"typ": "jwt", "alg": "ed25519"}));
            let payload = encode(claims);
            return format!("{header}.{payload}.{}", self.sign(&payload));
        }
        let header = encode(json!({"typ": "JWT", "alg": "ed25519-nkey"}));
        let payload = encode(merged(
            json!({"nats": {"type": kind, "version": 2}}),
            &claims,
        ));
        let signed = format!("{header}.{payload}");
        format!("{signed}.{}", self.sign(&signed))
    }
}

/// The claims of a JWT, unverified.
pub fn claims(jwt: &str) -> Outcome<Value> {
    let payload = jwt.split('.').nth(1).ok_or("not a JWT")?;
    Ok(serde_json::from_slice(&URL_SAFE_NO_PAD.decode(payload)?)?)
}

/// `base` with the fields of `patch`, recursively.
pub fn merged(mut base: Value, patch: &Value) -> Value {
    match patch {
        Value::Null => base,
        Value::Object(fields) if base.is_object() => {
            for (name, value) in fields.iter().filter(|(_, value)| !value.is_null()) {
                base[name] = merged(base[name].take(), value);
            }
            base
        }
        _ => patch.clone(),
    }
}
