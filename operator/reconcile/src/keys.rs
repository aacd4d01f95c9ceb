//! The key store, which holds seeds, tokens and credentials.

mod directory;

use std::fmt;

use futures::future::BoxFuture;

pub use directory::Directory;

/// Identifies a secret. Names and namespaces are those of resources, so they are safe in paths.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Entry {
    /// Seed of the key that signs accounts.
    OperatorSeed,
    /// Seed of the system account.
    SystemAccountSeed,
    /// Seed of an account. Its key identifies the account on the servers and signs its users.
    AccountSeed { namespace: String, name: String },
    /// Seeds and creation times of the signing keys, which sign the account's users instead of the account key.
    SigningSeeds { namespace: String, name: String },
    /// A user-provided seed. It is never written or removed.
    Given {
        namespace: String,
        name: String,
        key: String,
    },
    /// The account's most recently signed JWT.
    AccountToken { namespace: String, name: String },
    /// The credentials issued and revoked in the account of this public key. Stored with the cluster's keys.
    Ledger { account: String },
    /// A copy of [`Entry::AccountSeed`], by the account's public key. Stored with the ledger.
    SeedCopy { account: String },
    /// A copy of [`Entry::SigningSeeds`], stored likewise.
    SigningCopy { account: String },
    /// A user's credentials file, with its seed and JWT.
    UserCreds { namespace: String, name: String },
    /// A user's JWT alone, for clients that have their own seed or need none.
    UserToken { namespace: String, name: String },
}

/// A string that is redacted in logs.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

/// Why a secret could not be read or stored.
#[derive(Debug, thiserror::Error)]
pub enum KeyStoreError {
    #[error("secret {entry}: {reason}")]
    Failed { entry: Entry, reason: String },
    /// The secret's location is occupied by an object with another owner. The message explains how to resolve that.
    #[error("{0}")]
    Taken(String),
}

/// Stores secrets: in files on a local machine, or in Secrets on Kubernetes.
///
/// A saved secret must survive a crash, because losing a seed means losing its account.
pub trait KeyStore: Send + Sync {
    fn load<'a>(&'a self, entry: &'a Entry)
    -> BoxFuture<'a, Result<Option<Secret>, KeyStoreError>>;

    fn save<'a>(
        &'a self,
        entry: &'a Entry,
        secret: &'a Secret,
    ) -> BoxFuture<'a, Result<(), KeyStoreError>>;

    /// Removing a missing entry succeeds.
    fn remove<'a>(&'a self, entry: &'a Entry) -> BoxFuture<'a, Result<(), KeyStoreError>>;

    /// The secret's location for display: a path, or the name of a Secret.
    fn place(&self, entry: &Entry) -> String;

    /// The Kubernetes namespace that holds the cluster's own entries.
    fn namespace(&self) -> Option<&str> {
        None
    }
}

impl Secret {
    pub fn new(text: impl Into<String>) -> Secret {
        Secret(text.into())
    }

    pub fn expose(&self) -> &str {
        &self.0
    }

    /// The text without the trailing line ending that `echo` and editors add.
    pub fn line(&self) -> &str {
        self.0.trim_end_matches(['\r', '\n'])
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Entry::OperatorSeed => f.write_str("operator.nk"),
            Entry::SystemAccountSeed => f.write_str("system.nk"),
            Entry::AccountSeed { namespace, name } => write!(f, "accounts/{namespace}/{name}.nk"),
            Entry::SigningSeeds { namespace, name } => {
                write!(f, "accounts/{namespace}/{name}.signing.nk")
            }
            Entry::Given {
                namespace,
                name,
                key,
            } => write!(f, "given/{namespace}/{name}/{key}"),
            Entry::AccountToken { namespace, name } => write!(f, "accounts/{namespace}/{name}.jwt"),
            Entry::Ledger { account } => write!(f, "ledgers/{account}.json"),
            Entry::SeedCopy { account } => write!(f, "ledgers/{account}.nk"),
            Entry::SigningCopy { account } => write!(f, "ledgers/{account}.signing.nk"),
            Entry::UserCreds { namespace, name } => write!(f, "users/{namespace}/{name}.creds"),
            Entry::UserToken { namespace, name } => write!(f, "users/{namespace}/{name}.jwt"),
        }
    }
}
