//! Tokens as Kubernetes and OpenID Connect providers sign them, without the library that the broker verifies them with.

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::{self, KeySize, PublicKeyComponents};
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _, RSA_PKCS1_SHA256,
};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};

/// The audience of [`claims`].
pub const AUDIENCE: &str = "weir";

/// A new signing key of an issuer.
pub struct Key {
    id: String,
    pair: Pair,
}

enum Pair {
    Rsa(rsa::KeyPair),
    P256(EcdsaKeyPair),
}

impl Key {
    pub fn rsa(id: &str) -> Key {
        let pair = rsa::KeyPair::generate(KeySize::Rsa2048).expect("keys can be generated");
        Key {
            id: id.to_owned(),
            pair: Pair::Rsa(pair),
        }
    }

    pub fn p256(id: &str) -> Key {
        let pair = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING);
        Key {
            id: id.to_owned(),
            pair: Pair::P256(pair.expect("keys can be generated")),
        }
    }

    pub fn sign(&self, claims: &Value) -> String {
        let algorithm = match self.pair {
            Pair::Rsa(_) => "RS256",
            Pair::P256(_) => "ES256",
        };
        self.sign_as(algorithm, claims)
    }

    /// Names any algorithm in the header, but signs with the key's own.
    pub fn sign_as(&self, algorithm: &str, claims: &Value) -> String {
        let header = json!({"alg": algorithm, "kid": self.id});
        let message = format!(
            "{}.{}",
            encode(header.to_string()),
            encode(claims.to_string())
        );
        let random = SystemRandom::new();
        let signature = match &self.pair {
            Pair::Rsa(pair) => {
                let mut signature = vec![0; pair.public_modulus_len()];
                let signed = pair.sign(
                    &RSA_PKCS1_SHA256,
                    &random,
                    message.as_bytes(),
                    &mut signature,
                );
                signed.map(|()| encode(signature))
            }
            Pair::P256(pair) => pair.sign(&random, message.as_bytes()).map(encode),
        };
        format!("{message}.{}", signature.expect("the key signs"))
    }

    fn jwk(&self) -> Value {
        match &self.pair {
            Pair::Rsa(pair) => {
                let PublicKeyComponents::<Vec<u8>> { n, e } = pair.public_key().into();
                json!({"kid": self.id, "kty": "RSA", "n": encode(n), "e": encode(e)})
            }
            Pair::P256(pair) => {
                let (x, y) = pair.public_key().as_ref()[1..].split_at(32);
                json!({"kid": self.id, "kty": "EC", "crv": "P-256", "x": encode(x), "y": encode(y)})
            }
        }
    }
}

/// The JSON Web Key Set of these keys.
pub fn jwks(keys: &[&Key]) -> String {
    json!({"keys": Vec::from_iter(keys.iter().map(|key| key.jwk()))}).to_string()
}

/// The claims of a token that is valid for an hour, with the fields of `changes` in their place.
pub fn claims(issuer: &str, subject: &str, changes: Value) -> Value {
    let now_s = std::time::UNIX_EPOCH
        .elapsed()
        .unwrap_or_default()
        .as_secs();
    let mut claims =
        json!({"iss": issuer, "aud": AUDIENCE, "sub": subject, "iat": now_s, "exp": now_s + 3600});
    for (name, value) in changes.as_object().into_iter().flatten() {
        claims[name] = value.clone();
    }
    claims
}

fn encode(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}
