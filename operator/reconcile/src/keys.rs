//! Where secrets are kept.

mod directory;

use std::fmt;

use futures::future::BoxFuture;

pub use directory::Directory;

/// Which secret. Names and namespaces are those of resources, so they are safe in paths.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Entry {
    /// Seed of the key that signs accounts.
    OperatorSeed,
    /// Seed of the account that servers talk in.
    SystemAccountSeed,
    /// Seed of an account: its name on the servers and the key that signs its users.
    AccountSeed { namespace: String, name: String },
    /// Seeds of keys that sign the account's users in place of its own key, with when they were made.
    SigningSeeds { namespace: String, name: String },
    /// A seed that a person has put there: never written, never removed.
    Given {
        namespace: String,
        name: String,
        key: String,
    },
    /// The account's claims as they were signed last.
    AccountToken { namespace: String, name: String },
    /// The credentials issued and revoked in the account of this public key. Stored with the cluster's keys.
    Ledger { account: String },
    /// A user's seed and claims, as clients read them.
    UserCreds { namespace: String, name: String },
    /// A user's claims alone, for clients that have the seed themselves or need none.
    UserToken { namespace: String, name: String },
}

/// A text that stays out of logs.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

/// Why a secret could not be read or kept.
#[derive(Debug, thiserror::Error)]
pub enum KeyStoreError {
    #[error("secret {entry}: {reason}")]
    Failed { entry: Entry, reason: String },
    /// Something of somebody else is where it belongs. The text says what to do.
    #[error("{0}")]
    Taken(String),
}

/// Keeps secrets: files for a person's machine, Secrets in Kubernetes.
///
/// What was saved must be there after a crash: a lost seed is a lost account.
pub trait KeyStore: Send + Sync {
    fn load<'a>(&'a self, entry: &'a Entry)
    -> BoxFuture<'a, Result<Option<Secret>, KeyStoreError>>;

    fn save<'a>(
        &'a self,
        entry: &'a Entry,
        secret: &'a Secret,
    ) -> BoxFuture<'a, Result<(), KeyStoreError>>;

    /// Removing what is not there is fine.
    fn remove<'a>(&'a self, entry: &'a Entry) -> BoxFuture<'a, Result<(), KeyStoreError>>;

    /// Where a person finds the secret: a path, or the name of a Secret.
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

    /// Without the line ending that `echo` and editors add.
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
            Entry::UserCreds { namespace, name } => write!(f, "users/{namespace}/{name}.creds"),
            Entry::UserToken { namespace, name } => write!(f, "users/{namespace}/{name}.jwt"),
        }
    }
}
