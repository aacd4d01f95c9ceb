//! The name under which a user owns something that outlives its credentials, such as an MQTT session.

use data_encoding::HEXLOWER;
use serde_json::json;
use sha2::{Digest, Sha256};

use super::Login;
use crate::jwt::namespace_of;

/// The bytes of a hash that an identity includes.
const HASH_BYTES: usize = 16;

impl Login {
    /// Tells the users of one account apart. It survives the rotation of keys, passwords, certificates and tokens, and holds
    /// no secret. It is empty for a client that is no particular user.
    ///
    /// Identities are stored, so their form must not change.
    pub fn identity(&self) -> String {
        if self.is_anonymous {
            return String::new();
        }
        if self.callout.is_some() {
            return self.callout_identity();
        }
        let name = match self.name_tag.is_empty() {
            true => &self.user,
            false => &self.name_tag,
        };
        let grant = self.token.as_ref().filter(|grant| grant.is_shared);
        let subject = grant.map(|grant| grant.token.full_subject());
        match (namespace_of(&self.tags), subject) {
            (None, None) => format!("user:{name}"),
            (Some(namespace), None) => format!("guest:{namespace}/{name}"),
            (namespace, Some(subject)) => format!("subject:{}", json!([namespace, name, subject])),
        }
    }

    /// The key of a callout's user is new at every login.
    fn callout_identity(&self) -> String {
        if !self.name_tag.is_empty() {
            return format!("user:{}", self.name_tag);
        }
        if let Some(grant) = &self.token {
            let token = &grant.token;
            return format!("token:{}", json!([token.issuer, token.full_subject()]));
        }
        // The service may have ignored the username, or taken it as a secret. So it matches no named user, and is not shown.
        let hash = Sha256::digest(self.user.as_bytes());
        format!("username:{}", HEXLOWER.encode(&hash[..HASH_BYTES]))
    }
}
