//! The login of routes, gateways and JetStream peers, which belong to no account.

use identity::authenticator::{is_bcrypt, same_password};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::options::{Admission, RouteTls};

/// The servers that a listener admits.
pub(crate) struct Rules<'a> {
    pub tls: Option<&'a RouteTls>,
    /// Replaces `user`.
    pub admits: Option<&'a Admission>,
    pub user: Option<&'a (String, String)>,
}

/// Maximum number of peer passwords that are hashed concurrently, so that password guesses are serialized.
const HASHES_MAX: usize = 1;

/// Verifies the passwords of peers. The configured password may be a bcrypt hash.
pub(crate) struct Passwords {
    hashing: Semaphore,
    /// The last verified hash and its password. One entry suffices, because all members present the same password.
    verified: Mutex<Option<(String, String)>>,
}

impl Default for Passwords {
    fn default() -> Passwords {
        Passwords {
            hashing: Semaphore::new(HASHES_MAX),
            verified: Mutex::default(),
        }
    }
}

impl Passwords {
    /// Whether a server is authorized, by its certificates or by its credentials.
    pub async fn admit(
        &self,
        rules: Rules<'_>,
        certificates: &[Vec<u8>],
        user: &str,
        pass: &str,
    ) -> bool {
        rules.tls.is_none_or(|tls| (tls.accepts)(certificates))
            && match (rules.admits, rules.user) {
                (Some(admits), _) => admits(certificates),
                (None, Some((known, password))) => {
                    user == known && self.verify(password, pass).await
                }
                (None, None) => true,
            }
    }

    async fn verify(&self, configured: &str, given: &str) -> bool {
        if !is_bcrypt(configured) {
            return same_password(configured, given);
        }
        let is_cached = self
            .verified
            .lock()
            .as_ref()
            .is_some_and(|(hash, password)| hash == configured && same_password(password, given));
        if is_cached {
            return true;
        }
        // The semaphore is never closed.
        let _permit = self.hashing.acquire().await;
        let pair = (configured.to_owned(), given.to_owned());
        // Hashing must not block other connections.
        let compared =
            tokio::task::spawn_blocking(move || same_password(&pair.0, &pair.1).then_some(pair));
        let found = compared.await.ok().flatten();
        let is_valid = found.is_some();
        // A password that looks like a hash is not cached, because it could not be compared literally.
        if is_valid && !is_bcrypt(given) {
            *self.verified.lock() = found;
        }
        is_valid
    }
}
