//! Tokens of external issuers, such as Kubernetes and OpenID Connect providers, verified offline.
//!
//! A token names its [`Issuer`] by `iss` and `aud`. Once verified, its claims select a user by that user's [`Selector`].

mod keys;

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::{Algorithm, crypto};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use self::keys::Fingerprint;
pub use self::keys::{KeySet, KeySetError, SharedKeys};

/// The longest token that is parsed.
pub const TOKEN_BYTES_MAX: usize = 16 * 1024;
/// How far the issuer's clock may be ahead. Expiry has no such allowance.
const CLOCK_SKEW_S: i64 = 60;
/// How much of a claim or header field an error shows.
const SHOWN_CHARS_MAX: usize = 200;

/// A trusted issuer, for one audience.
#[derive(Clone, Debug)]
pub struct Issuer {
    /// The name that selectors refer to.
    pub name: String,
    /// The `iss` claim.
    pub issuer: String,
    /// The `aud` claim, or one of its values.
    pub audience: String,
    pub keys: SharedKeys,
    /// Tokens that are valid for longer are refused.
    pub max_lifetime_s: i64,
    /// Connections end at this age, or somewhat earlier, even if their token is still valid.
    pub max_session_s: Option<i64>,
}

/// The tokens that log in as one user.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct Selector {
    /// See [`Issuer::name`].
    pub issuer: String,
    /// Names and values. Not a map, because the field names of an account JWT lose their case.
    pub claims: Vec<(String, String)>,
}

/// A token that has passed every check.
#[derive(Clone, Debug)]
pub struct Verified {
    /// See [`Issuer::name`].
    pub issuer: String,
    /// The `exp` claim, Unix time in seconds.
    pub(crate) expires_at_s: i64,
    signed_by: Fingerprint,
    claims: Value,
}

/// Why a token was refused. No variant holds the token, and fields are shortened and escaped when shown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("token has {0} bytes, the maximum is {TOKEN_BYTES_MAX}")]
    TooLong(usize),
    #[error("token is malformed")]
    Malformed,
    #[error("issuer {0:?} is not trusted")]
    UnknownIssuer(String),
    #[error("audience {0} is not accepted for this issuer")]
    WrongAudience(String),
    #[error("algorithm {0:?} is not allowed")]
    Algorithm(String),
    #[error("algorithm {algorithm:?} is not allowed for the issuer's keys")]
    KeyAlgorithm { issuer: String, algorithm: String },
    #[error("token has critical header extensions")]
    CriticalHeader,
    #[error("issuer {issuer:?} has no key {key_id:?}")]
    UnknownKey { issuer: String, key_id: String },
    #[error("signature is invalid")]
    Signature { issuer: String },
    #[error("token has no expiry")]
    NoExpiry,
    #[error("token expired {0} s ago")]
    Expired(i64),
    #[error("token is not valid for another {0} s")]
    NotYetValid(i64),
    #[error("token lifetime of {lifetime_s} s exceeds the maximum of {max_s} s")]
    Lifetime { lifetime_s: i64, max_s: i64 },
    #[error("no user matches the token of subject {0:?}")]
    NoUser(String),
    #[error("audience {0} is ambiguous: it names several trusted audiences")]
    SeveralAudiences(String),
    #[error("token of subject {subject:?} is ambiguous: it matches the users {users:?}")]
    Ambiguous { subject: String, users: [String; 2] },
}

/// A token that is decoded, but not verified.
pub(crate) struct Presented<'a> {
    /// The encoded header and claims, which the signature covers.
    message: &'a str,
    signature: &'a str,
    header: Header,
    claims: Value,
}

/// Other fields are ignored, whatever their type (RFC 7515, section 4).
#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    crit: Option<IgnoredAny>,
}

/// Whether text looks like a JWT, and so may be a credential. It may be truncated, or copied from an HTTP header.
pub fn is_jwt(text: &str) -> bool {
    let text = text.trim_start();
    text.strip_prefix("Bearer ")
        .unwrap_or(text)
        .starts_with("eyJ")
        && text.contains('.')
}

impl<'a> Presented<'a> {
    pub(crate) fn decode(text: &'a str) -> Result<Presented<'a>, Error> {
        fn part<T: DeserializeOwned>(part: &str) -> Option<T> {
            serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).ok()?).ok()
        }
        if text.len() > TOKEN_BYTES_MAX {
            return Err(Error::TooLong(text.len()));
        }
        // Token files often end with a newline.
        let (message, signature) = text.trim().rsplit_once('.').ok_or(Error::Malformed)?;
        let (header, claims) = message.split_once('.').ok_or(Error::Malformed)?;
        Ok(Presented {
            message,
            signature,
            header: part(header).ok_or(Error::Malformed)?,
            claims: part(claims).ok_or(Error::Malformed)?,
        })
    }

    /// The trusted issuers that the token claims to be from. A token with the audiences of several is refused:
    /// those may belong to different tenants, and one could then claim or block the other's logins.
    pub(crate) fn issuers<'i>(&self, trusted: &'i [Issuer]) -> Result<Vec<&'i Issuer>, Error> {
        let claimed = self.claims["iss"].as_str().unwrap_or_default();
        let mut found: Vec<&Issuer> = trusted.iter().filter(|it| it.issuer == claimed).collect();
        if found.is_empty() {
            return Err(Error::UnknownIssuer(shown(claimed)));
        }
        found.retain(|issuer| has_value(&self.claims["aud"], &issuer.audience));
        let audience = || shown(&self.claims["aud"].to_string());
        match found.first() {
            None => Err(Error::WrongAudience(audience())),
            Some(first) if found.iter().any(|it| it.audience != first.audience) => {
                Err(Error::SeveralAudiences(audience()))
            }
            Some(_) => Ok(found),
        }
    }

    /// `issuer` is one of [`Presented::issuers`], which has compared `iss` and `aud`.
    pub(crate) fn verify(&self, issuer: &Issuer, now_s: i64) -> Result<Verified, Error> {
        if self.header.crit.is_some() {
            return Err(Error::CriticalHeader);
        }
        let signed_by = self.check_signature(issuer)?;
        if !is_text_or_list_of_texts(&self.claims["aud"]) {
            return Err(Error::Malformed);
        }
        let expires_at_s = check_times(&self.claims, issuer, now_s)?;
        Ok(Verified {
            issuer: issuer.name.clone(),
            expires_at_s,
            signed_by,
            claims: self.claims.clone(),
        })
    }

    /// Returns the key that signed. Only the issuer's keys are tried, never one that the header carries or points to.
    fn check_signature(&self, issuer: &Issuer) -> Result<Fingerprint, Error> {
        let algorithm = match self.header.alg.parse() {
            Ok(Algorithm::HS256 | Algorithm::HS384 | Algorithm::HS512) | Err(_) => {
                return Err(Error::Algorithm(shown(&self.header.alg)));
            }
            Ok(algorithm) => algorithm,
        };
        let (keys, key_id) = (issuer.keys.get(), self.header.kid.as_deref());
        let mut error = Error::UnknownKey {
            issuer: issuer.name.clone(),
            key_id: shown(key_id.unwrap_or_default()),
        };
        for key in keys.candidates(key_id) {
            if !key.algorithms.contains(&algorithm) {
                if matches!(error, Error::UnknownKey { .. }) {
                    error = Error::KeyAlgorithm {
                        issuer: issuer.name.clone(),
                        algorithm: shown(&self.header.alg),
                    };
                }
                continue;
            }
            // The library's `decode` would refuse header fields that are not strings.
            match crypto::verify(self.signature, self.message.as_bytes(), &key.key, algorithm) {
                Ok(true) => return Ok(key.fingerprint),
                Ok(false) => {
                    error = Error::Signature {
                        issuer: issuer.name.clone(),
                    }
                }
                Err(_) => return Err(Error::Malformed),
            }
        }
        Err(error)
    }
}

fn is_text_or_list_of_texts(claim: &Value) -> bool {
    match claim {
        Value::Array(values) => values.iter().all(Value::is_string),
        value => value.is_string(),
    }
}

/// Returns when the token expires.
fn check_times(claims: &Value, issuer: &Issuer, now_s: i64) -> Result<i64, Error> {
    let time = |name: &str| match &claims[name] {
        Value::Null => Ok(None),
        value => value
            .as_f64()
            .map(|seconds| Some(seconds as i64))
            .ok_or(Error::Malformed),
    };
    let expires_s = time("exp")?.ok_or(Error::NoExpiry)?;
    if expires_s <= now_s {
        return Err(Error::Expired(now_s.saturating_sub(expires_s)));
    }
    let issued_s = time("iat")?;
    let starts_s = issued_s.max(time("nbf")?).unwrap_or(now_s);
    if starts_s > now_s + CLOCK_SKEW_S {
        return Err(Error::NotYetValid(starts_s - now_s));
    }
    let lifetime_s = expires_s.saturating_sub(issued_s.unwrap_or(now_s));
    let max_s = issuer.max_lifetime_s;
    match lifetime_s > max_s.saturating_add(CLOCK_SKEW_S) {
        true => Err(Error::Lifetime { lifetime_s, max_s }),
        false => Ok(expires_s),
    }
}

impl Selector {
    pub fn new(issuer: String, claims: &BTreeMap<String, String>) -> Selector {
        let claims = claims.clone().into_iter().collect();
        Selector { issuer, claims }
    }

    /// A name that starts with `/` is a JSON pointer. A selector without claims matches nothing.
    pub fn matches(&self, token: &Verified) -> bool {
        let has_claim = |(name, wanted): &(String, String)| {
            let claim = match name.starts_with('/') {
                true => token.claims.pointer(name),
                false => token.claims.get(name),
            };
            claim.is_some_and(|claim| has_value(claim, wanted))
        };
        self.issuer == token.issuer && !self.claims.is_empty() && self.claims.iter().all(has_claim)
    }

    /// Whether it matches the tokens of only one subject.
    pub(crate) fn names_subject(&self) -> bool {
        let mut names = self.claims.iter().map(|(name, _)| name.as_str());
        names.any(|name| matches!(name, "sub" | "/sub"))
    }
}

impl Verified {
    /// The `sub` claim; empty if there is none.
    pub(crate) fn full_subject(&self) -> &str {
        self.claims["sub"].as_str().unwrap_or_default()
    }

    /// The `sub` claim, for errors.
    pub(crate) fn subject(&self) -> String {
        shown(self.full_subject())
    }
}

/// Whether a claim is this value, or a list that contains it. Numbers and booleans are compared as JSON text.
fn has_value(claim: &Value, wanted: &str) -> bool {
    let is_equal = |value: &Value| match value {
        Value::String(text) => text == wanted,
        Value::Bool(_) | Value::Number(_) => {
            serde_json::to_string(value).is_ok_and(|text| text == wanted)
        }
        _ => false,
    };
    match claim {
        Value::Array(values) => values.iter().any(is_equal),
        value => is_equal(value),
    }
}

fn shown(text: &str) -> String {
    text.chars().take(SHOWN_CHARS_MAX).collect()
}
