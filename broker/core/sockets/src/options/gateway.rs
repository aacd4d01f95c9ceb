//! The gateway listener and the other clusters of the super-cluster.

use settings::options::Gateway;

use super::{Admission, ClientTls, RouteTls, RouteUrl};

#[derive(Clone)]
pub struct GatewayOptions {
    pub configured: Gateway,
    /// The name of this server's cluster. Fixed at the start, like the address.
    pub name: String,
    pub host: String,
    /// If it is 0, [`crate::Gateways::serve`] uses the listener's.
    pub port: u16,
    /// User and password that peers must present, and that this server presents if a URL has none. The password may be
    /// a bcrypt hash.
    pub user: Option<(String, String)>,
    pub tls: Option<RouteTls>,
    /// Authorizes inbound servers by their certificates, in place of user and password.
    pub admits: Option<Admission>,
    /// An entry with this cluster's own name is ignored.
    pub remotes: Vec<GatewayRemote>,
    /// The first failed attempt is logged, and then every nth: before the first link, and after it.
    pub connect_error_reports: u64,
    pub reconnect_error_reports: u64,
}

impl GatewayOptions {
    pub fn new(name: &str) -> GatewayOptions {
        GatewayOptions {
            configured: Gateway::default(),
            name: name.to_owned(),
            host: "0.0.0.0".to_owned(),
            port: 0,
            user: None,
            tls: None,
            admits: None,
            remotes: Vec::new(),
            connect_error_reports: 3600,
            reconnect_error_reports: 1,
        }
    }
}

#[derive(Clone)]
pub struct GatewayRemote {
    pub name: String,
    pub urls: Vec<RouteUrl>,
    /// In place of the client side of [`GatewayOptions::tls`].
    pub tls: Option<ClientTls>,
}
