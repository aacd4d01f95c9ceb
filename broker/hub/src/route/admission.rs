//! Which servers may be members of the cluster, and what this one says to be let in itself.

use identity::authenticator::{is_bcrypt, same_password};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::Routes;

/// Passwords of servers that are hashed at the same time. Strangers who guess have to wait for each other.
const HASHES_MAX: usize = 1;

/// Passwords that servers gave, where the configuration has only a hash.
pub(crate) struct Passwords {
    hashing: Semaphore,
    /// The last hash that a password was found for, with it: all members give the same.
    known: Mutex<Option<(String, String)>>,
}

impl Default for Passwords {
    fn default() -> Passwords {
        Passwords {
            hashing: Semaphore::new(HASHES_MAX),
            known: Mutex::default(),
        }
    }
}

impl Passwords {
    pub async fn is_right(&self, configured: &str, given: &str) -> bool {
        if !is_bcrypt(configured) {
            return same_password(configured, given);
        }
        let is_known =
            self.known.lock().as_ref().is_some_and(|(hash, password)| {
                hash == configured && same_password(password, given)
            });
        if is_known {
            return true;
        }
        // It is never closed.
        let _turn = self.hashing.acquire().await;
        let pair = (configured.to_owned(), given.to_owned());
        // Other connections do not wait for it.
        let compared =
            tokio::task::spawn_blocking(move || same_password(&pair.0, &pair.1).then_some(pair));
        let found = compared.await.ok().flatten();
        let is_right = found.is_some();
        // What looks like a hash itself could not be compared as it is.
        if is_right && !is_bcrypt(given) {
            *self.known.lock() = found;
        }
        is_right
    }
}

impl Routes {
    /// Whether a server that dialled this one may be a member, by its certificates or by what it says.
    pub(super) async fn admits(&self, certificates: &[Vec<u8>], user: &str, pass: &str) -> bool {
        let Some(cluster) = self.options() else {
            return false;
        };
        match (&cluster.admits, &cluster.user) {
            (Some(admits), _) => admits(certificates),
            (None, Some((known, password))) => {
                user == known && self.passwords.is_right(password, pass).await
            }
            (None, None) => true,
        }
    }

    /// Whether a server whose certificates were good when it came would still be accepted.
    pub(super) fn accepts_still(&self, certificates: &[Vec<u8>]) -> bool {
        let tls = self.options().and_then(|cluster| cluster.tls.clone());
        tls.is_none_or(|tls| (tls.accepts)(certificates))
    }

    /// The user and password for the server at this address: those of its URL, or else the cluster's own.
    /// Where only a hash of that password is known, any other URL has it.
    pub(super) fn credentials_for(&self, address: &str) -> (String, String) {
        let own = self.options().and_then(|cluster| cluster.user.clone());
        let own = own.filter(|(_, password)| !is_bcrypt(password));
        let table = self.table.lock();
        let of_url = table.dialled.get(address).and_then(|url| url.user.clone());
        let of_others = || table.dialled.values().find_map(|url| url.user.clone());
        of_url.or(own).or_else(of_others).unwrap_or_default()
    }
}
