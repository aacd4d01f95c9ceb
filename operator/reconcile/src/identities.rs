//! Accounts and users: claims that are signed here and checked by the servers.

mod access;
pub(crate) mod accounts;
mod authorization;
mod capacity;
mod claims;
mod deletion_login;
pub(crate) mod enforce;
mod escrow;
mod former;
mod imports;
mod ledger;
mod ledgers;
pub(crate) mod mqtt;
mod passwords;
mod permissions;
mod quota;
mod reclaim;
mod reservation;
mod resolver;
mod retained;
mod revocations;
mod rotation;
mod saved_ledger;
mod signing;
mod targets;
mod tokens;
pub(crate) mod usage;
pub(crate) mod users;

use api::Reason;

use crate::bootstrap::{Roots, RootsError};
use crate::broker::{Broker, RequestError};
use crate::environment::Environment;
use crate::keys::{KeyStore, KeyStoreError};
use crate::owner::OwnerId;
use crate::set::Lookup;
use crate::status::Verdict;

pub(crate) use deletion_login::deletion_login;
pub(crate) use former::AccountTagCache;
pub use ledgers::Ledgers;
pub use passwords::Password;
pub use saved_ledger::SavedLedger;

/// The dependencies for signing and publishing claims.
#[derive(Clone, Copy)]
pub(crate) struct Registry<'a> {
    pub(crate) broker: &'a dyn Broker,
    pub(crate) store: &'a dyn KeyStore,
    pub(crate) environment: &'a Environment,
    pub(crate) roots: &'a Roots,
    pub(crate) ledgers: &'a Ledgers,
    pub(crate) resources: &'a dyn Lookup,
    pub(crate) owner: &'a OwnerId,
    pub(crate) account_tags: &'a AccountTagCache,
}

impl Verdict {
    /// The verdict for a key error. An unavailable key store is retried; a corrupt or lost key stalls the resource.
    pub(crate) fn of_keys(error: &RootsError) -> Verdict {
        match error {
            RootsError::KeyStore(KeyStoreError::Taken(message)) => {
                Verdict::Conflict(message.clone())
            }
            RootsError::KeyStore(KeyStoreError::Failed { .. }) => {
                Verdict::retrying(Reason::KeyStoreNotReady, error)
            }
            RootsError::NotGiven { .. } => Verdict::retrying(Reason::KeyMissing, error),
            RootsError::Corrupt { .. } => Verdict::stalled(Reason::KeyDamaged, error),
            RootsError::Lost { .. } => Verdict::stalled(Reason::KeyLost, error),
            RootsError::Signing(_) => Verdict::stalled(Reason::NotSigned, error),
        }
    }
}

impl Registry<'_> {
    fn now_s(&self) -> i64 {
        self.environment.now().as_second()
    }
}

/// Why claims could not be published to the servers.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    Keys(#[from] RootsError),
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error("a broker still has the account's previous JWT; check the broker logs")]
    Unconfirmed,
}

impl Error {
    pub(crate) fn verdict(&self) -> Verdict {
        match self {
            Error::Keys(error) => Verdict::of_keys(error),
            Error::Request(error) => Verdict::of_request(error),
            Error::Unconfirmed => Verdict::retrying(Reason::BrokerNotReady, self),
        }
    }
}
