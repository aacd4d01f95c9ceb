//! The configuration that servers need before they start: the trusted operator and the system account.

use std::time::Duration;

use identity::Creds;
use identity::jwt::{self, AccountClaims, OperatorClaims, UserClaims};
use identity::nkey::{KeyPair, Kind};
use sha2::{Digest, Sha256};

use crate::broker::Caller;
use crate::environment::Environment;
use crate::keys::{Entry, KeyStore, KeyStoreError, Secret};

const OPERATOR_NAME: &str = "weir";
const SYSTEM_ACCOUNT_NAME: &str = "SYS";

/// The root keys of a cluster: those of the operator and of the system account.
#[derive(Clone, Debug)]
pub struct Roots {
    pub(crate) operator: KeyPair,
    pub(crate) system_account: KeyPair,
}

/// The values that go into the server configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bootstrap {
    /// The value of the `operator` option.
    pub operator_token: String,
    /// The value of the `system_account` option.
    pub system_account: String,
    /// The `resolver_preload` entry for the system account's key.
    pub system_account_token: String,
}

/// Why a key could not be loaded, created or used.
#[derive(Debug, thiserror::Error)]
pub enum RootsError {
    #[error(transparent)]
    KeyStore(#[from] KeyStoreError),
    #[error(
        "secret {entry} is corrupt: {reason}; restore it from a backup, because no other key can replace it"
    )]
    Corrupt {
        entry: Entry,
        reason: identity::nkey::Error,
    },
    #[error(
        "secret {entry} does not exist; create it, or omit keySecretRef to have a key generated"
    )]
    NotGiven { entry: Entry },
    /// The account's key is missing. A new key would identify a different, empty account.
    #[error(
        "secret {place} no longer holds the key of account {public_key}: restore it from a backup or correct keySecretRef; or, to \
         start over without the account's streams, delete the Account with deletionPolicy: Delete and \
         recreate it"
    )]
    Lost { place: String, public_key: String },
    #[error("cannot sign JWT: {0}")]
    Signing(#[from] jwt::Error),
}

impl Roots {
    /// Loads the keys, and generates those that do not exist yet.
    ///
    /// # Errors
    /// If they cannot be loaded or stored. A corrupt key is never replaced.
    pub async fn load(
        store: &dyn KeyStore,
        environment: &Environment,
    ) -> Result<Roots, RootsError> {
        let operator = Entry::OperatorSeed;
        let system = Entry::SystemAccountSeed;
        Ok(Roots {
            operator: load_or_make(store, environment, &operator, Kind::Operator).await?,
            system_account: load_or_make(store, environment, &system, Kind::Account).await?,
        })
    }

    /// Loads the keys if they exist, without generating any.
    ///
    /// # Errors
    /// If they cannot be loaded.
    pub async fn find(store: &dyn KeyStore) -> Result<Option<Roots>, RootsError> {
        Roots::find_at(store, &Entry::OperatorSeed, &Entry::SystemAccountSeed).await
    }

    /// Stores the keys for another cluster.
    ///
    /// # Errors
    /// If they cannot be stored.
    pub async fn save(&self, store: &dyn KeyStore) -> Result<(), RootsError> {
        for (entry, key) in [
            (Entry::OperatorSeed, &self.operator),
            (Entry::SystemAccountSeed, &self.system_account),
        ] {
            store.save(&entry, &Secret::new(key.seed())).await?;
        }
        Ok(())
    }

    /// Loads the keys from these entries, if both exist.
    ///
    /// # Errors
    /// If they cannot be loaded.
    pub async fn find_at(
        store: &dyn KeyStore,
        operator: &Entry,
        system_account: &Entry,
    ) -> Result<Option<Roots>, RootsError> {
        let operator = load(store, operator).await?;
        let system_account = load(store, system_account).await?;
        let both = operator.zip(system_account);
        Ok(both.map(|(operator, system_account)| Roots {
            operator,
            system_account,
        }))
    }

    /// A password that only the clusters with these keys know. Clusters of different releases must derive the same one.
    pub fn gateway_password(&self) -> Secret {
        let (operator, system) = (self.operator.seed(), self.system_account.seed());
        let digest = Sha256::digest(format!("weir gateway password {operator} {system}"));
        Secret::new(data_encoding::HEXLOWER.encode(&digest))
    }

    /// The private key of the CA with this name. Clusters of different releases must derive the same one.
    pub fn ca_seed(&self, name: &str) -> [u8; 32] {
        let operator = self.operator.seed();
        let system = self.system_account.seed();
        Sha256::digest(format!("weir CA {operator} {system} {name}")).into()
    }

    /// The operator's login on the brokers' monitoring port. Operators of different releases must derive the same one.
    pub fn monitor_token(&self) -> Secret {
        let digest = Sha256::digest(format!("weir monitor token {}", self.operator.seed()));
        Secret::new(data_encoding::HEXLOWER.encode(&digest))
    }

    /// The operator's public key, with which servers verify account JWTs.
    pub fn operator_key(&self) -> String {
        self.operator.public_key()
    }

    /// Signs the operator and system account JWTs. The same keys and issue time give the same result.
    ///
    /// # Errors
    /// If signing fails.
    pub fn bootstrap(&self, now_s: i64) -> Result<Bootstrap, RootsError> {
        let system_account = self.system_account.public_key();
        let mut operator = OperatorClaims::new(&self.operator.public_key());
        operator.name = OPERATOR_NAME.to_owned();
        operator.body.system_account = system_account.clone();
        let mut account = AccountClaims::new(&system_account);
        account.name = SYSTEM_ACCOUNT_NAME.to_owned();
        account.body.limits = jwt::OperatorLimits::unlimited();
        Ok(Bootstrap {
            operator_token: operator.encode(&self.operator, now_s)?,
            system_account_token: account.encode(&self.operator, now_s)?,
            system_account,
        })
    }

    /// The caller for requests in the system account.
    pub fn system_caller(&self) -> Caller {
        Caller::Account(Box::new(self.system_account.clone()))
    }

    /// The key of the system account, in which servers publish events and receive administrative requests.
    pub fn system_account(&self) -> &KeyPair {
        &self.system_account
    }
}

/// Issues credentials for an administrator, with full access to the system account. They expire after `lifetime`.
///
/// # Errors
/// If signing fails.
pub fn system_creds(
    account: &KeyPair,
    lifetime: Option<Duration>,
    environment: &Environment,
) -> Result<Creds, jwt::Error> {
    let key = KeyPair::from_entropy(Kind::User, environment.entropy());
    let now_s = environment.now().as_second();
    let mut claims = UserClaims::new(&key.public_key());
    claims.name = "person".to_owned();
    claims.body.limits = jwt::UserLimits::unlimited();
    claims.expires_at_s =
        lifetime.map(|lifetime| now_s.saturating_add_unsigned(lifetime.as_secs()));
    let jwt = claims.encode(account, now_s)?;
    Ok(Creds { jwt, key })
}

/// The text of a credentials file for backing up or restoring the account of this seed. It is for the operator's own
/// user, which an auth callout does not apply to.
///
/// # Errors
/// If the seed is not an account's.
pub fn backup_creds(
    seed: &str,
    lifetime: Duration,
    environment: &Environment,
) -> Result<String, String> {
    let account = KeyPair::from_seed(seed.trim()).map_err(|error| error.to_string())?;
    let key = crate::broker::own_user(&account);
    let now_s = environment.now().as_second();
    let mut claims = UserClaims::new(&key.public_key());
    claims.name = "backup".to_owned();
    claims.body.limits = crate::broker::own_limits();
    claims.expires_at_s = Some(now_s.saturating_add_unsigned(lifetime.as_secs()));
    let jwt = claims
        .encode(&account, now_s)
        .map_err(|error| error.to_string())?;
    Ok(Creds { jwt, key }.to_text())
}

/// Loads a key, or generates it if it does not exist yet.
pub(crate) async fn load_or_make(
    store: &dyn KeyStore,
    environment: &Environment,
    entry: &Entry,
    kind: Kind,
) -> Result<KeyPair, RootsError> {
    if let Some(key) = load(store, entry).await? {
        return Ok(key);
    }
    if matches!(entry, Entry::Given { .. }) {
        let entry = entry.clone();
        return Err(RootsError::NotGiven { entry });
    }
    let key = KeyPair::from_entropy(kind, environment.entropy());
    // The key must be stored before anything is signed with it.
    store.save(entry, &Secret::new(key.seed())).await?;
    Ok(key)
}

/// Loads a key if there is one.
pub(crate) async fn load(
    store: &dyn KeyStore,
    entry: &Entry,
) -> Result<Option<KeyPair>, RootsError> {
    let Some(seed) = store.load(entry).await? else {
        return Ok(None);
    };
    let key = KeyPair::from_seed(seed.expose().trim());
    key.map(Some).map_err(|reason| RootsError::Corrupt {
        entry: entry.clone(),
        reason,
    })
}
