//! The access rules that a broker has in effect, at `$SYS.REQ.SERVER.PING.ACCESSZ`.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    pub server: String,
    /// Whether its accounts come from JWTs, not from its configuration.
    pub uses_jwts: bool,
    /// Whether it fetches JWTs from a URL, so that it may admit users of an account that it does not have yet.
    pub has_account_server: bool,
    /// The JWT against which it verifies logins to the requested account.
    pub jwt: Option<String>,
    /// `None` if it has not had the account since it started.
    pub installed: Option<Installed>,
    /// The accounts whose JWT or deletion is in effect but not stored yet.
    pub unsaved_accounts: u64,
    pub configuration: Configuration,
    /// Its JetStream domain, if any.
    pub domain: String,
    /// The names of the servers that it has routes to, and of all members of its JetStream cluster.
    pub peers: Vec<String>,
    /// The least number of servers that should respond, itself included.
    pub servers: usize,
    /// The clusters to which it has no gateway connection.
    pub gateways_down: Vec<String>,
}

/// The last change to an account that has reached its connections, imports and exports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct Installed {
    /// The issue time of the JWT, in Unix seconds.
    pub issued_at_s: i64,
    /// Whether the account was deleted after that JWT.
    pub is_deleted: bool,
}

/// How the configuration in effect compares with the broker's files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Configuration {
    /// Also without a configuration file.
    Current,
    /// The files have changed since the last successful reload.
    Outdated,
    /// The files cannot be read or are invalid.
    #[default]
    #[serde(other)]
    Unreadable,
}
