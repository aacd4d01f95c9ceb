//! Gateways to the other clusters of a super-cluster.

use std::time::Duration;

use super::{LinkTimeouts, Port, Tls};

#[derive(Debug, Clone, PartialEq, Default)]
pub struct Gateway {
    /// The name of this server's cluster. Valid options have both a name and a port, or neither.
    pub name: Option<String>,
    pub host: Option<String>,
    pub port: Option<Port>,
    pub user: Option<String>,
    pub password: Option<String>,
    pub auth_timeout: Option<Duration>,
    /// `authorization` has permissions, which do not apply to gateways.
    pub has_permissions: bool,
    pub tls: Option<Tls>,
    /// `host:port` advertised to other clusters in place of the listen address.
    pub advertise: Option<String>,
    /// Further attempts to reach a cluster that was only discovered.
    pub connect_retries: u32,
    /// The pause between attempts doubles up to 30 s.
    pub connect_backoff: bool,
    /// Only the clusters in `remotes` are connected.
    pub reject_unknown: bool,
    pub timeouts: LinkTimeouts,
    /// May include this server's own cluster.
    pub remotes: Vec<GatewayRemote>,
}

impl Gateway {
    /// How long a peer has to authenticate.
    pub fn authentication_timeout(&self) -> Duration {
        super::authentication_timeout(self.auth_timeout, self.tls.as_ref())
    }
}

#[derive(Debug, Clone, PartialEq, Default)]
pub struct GatewayRemote {
    pub name: String,
    pub urls: Vec<String>,
    /// For dialling this cluster, in place of [`Gateway::tls`].
    pub tls: Option<Tls>,
}
