//! Authentication of cluster peers, and the credentials that this server presents to them.

use identity::authenticator::{is_bcrypt, same_password};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::Routes;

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
    pub async fn verify(&self, configured: &str, given: &str) -> bool {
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

impl Routes {
    /// Whether an inbound server is authorized, by its certificates or by its credentials.
    pub(super) async fn admits(&self, certificates: &[Vec<u8>], user: &str, pass: &str) -> bool {
        let Some(cluster) = self.options() else {
            return false;
        };
        match (&cluster.admits, &cluster.user) {
            (Some(admits), _) => admits(certificates),
            (None, Some((known, password))) => {
                user == known && self.passwords.verify(password, pass).await
            }
            (None, None) => true,
        }
    }

    /// Whether the certificates of a connected server are still accepted.
    pub(super) fn accepts_certificates(&self, certificates: &[Vec<u8>]) -> bool {
        let tls = self.options().and_then(|cluster| cluster.tls.clone());
        tls.is_none_or(|tls| (tls.accepts)(certificates))
    }

    /// The user and password for the server at this address: those of its URL, or else the cluster's own. If only a
    /// hash of that password is configured, those of any other URL are used.
    pub(super) fn credentials_for(&self, address: &str) -> (String, String) {
        let own = self.options().and_then(|cluster| cluster.user.clone());
        let own = own.filter(|(_, password)| !is_bcrypt(password));
        let table = self.table.lock();
        let from_url = table.dialled.get(address).and_then(|url| url.user.clone());
        let from_other_urls = || table.dialled.values().find_map(|url| url.user.clone());
        from_url
            .or(own)
            .or_else(from_other_urls)
            .unwrap_or_default()
    }
}
