//! Routes to the other servers of a cluster.

use std::time::Duration;

use super::{Compression, LinkTimeouts, Permissions, Port, Tls};

#[derive(Debug, Clone, PartialEq, Default)]
pub struct Cluster {
    pub name: Option<String>,
    /// Where routes are accepted; the server is not clustered if `port` is absent.
    pub host: Option<String>,
    pub port: Option<Port>,
    /// URLs of servers to connect to: `nats://user:password@host:port`.
    pub routes: Vec<String>,
    pub authorization: ClusterAuthorization,
    pub tls: Option<Tls>,
    pub advertise: Option<String>,
    /// Do not tell clients about the other servers.
    pub no_advertise: bool,
    pub connect_retries: u32,
    /// Wait longer after each failed attempt.
    pub connect_backoff: bool,
    pub pool: RoutePool,
    /// Accounts with a route of their own, if there is a pool. The system account always has one.
    pub accounts: Vec<String>,
    pub compression: Compression,
    /// Without ping options, a dead path is detected within seconds.
    pub timeouts: LinkTimeouts,
}

impl Cluster {
    /// How long a peer has to authenticate.
    pub fn auth_timeout(&self) -> Duration {
        self.authorization.timeout.unwrap_or(Duration::from_secs(5))
    }
}

#[derive(Debug, Clone, PartialEq, Default)]
pub struct ClusterAuthorization {
    pub user: Option<String>,
    pub password: Option<String>,
    pub timeout: Option<Duration>,
    pub permissions: Option<Permissions>,
}

/// Connections to each of the other servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, smart_default::SmartDefault)]
pub enum RoutePool {
    /// One connection, as servers before pooling had it.
    Disabled,
    #[default]
    Connections(#[default(3)] u32),
}
