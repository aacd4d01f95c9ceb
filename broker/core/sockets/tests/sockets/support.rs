//! Hubs on free ports.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use futures::future::{BoxFuture, FutureExt};
use identity::{Login, PermissionRules, Permissions};
use sockets::{AuthFailure, Authenticator, ClusterOptions, ConnectRequest, Hub, Options, RouteUrl};
use tokio::net::{TcpListener, TcpStream};

pub use e2e::{Connection as Client, DEADLINE};

/// CONNECT of a modern client library.
pub const MODERN: &str = concat!(
    r#"CONNECT {"verbose":false,"pedantic":false,"headers":true,"no_responders":true,"protocol":1}"#,
    "\r\n"
);

/// Lets everybody in, or only the users it was given.
#[derive(Default)]
pub struct Users {
    pub users: Vec<(&'static str, &'static str, PermissionRules)>,
}

impl Authenticator for Users {
    fn auth_required(&self) -> bool {
        !self.users.is_empty()
    }

    fn nonce_required(&self) -> bool {
        false
    }

    fn authenticate(&self, request: ConnectRequest) -> BoxFuture<'_, Result<Login, AuthFailure>> {
        let login = self.find(&request);
        async move { login.ok_or(AuthFailure::Violation) }.boxed()
    }
}

impl Users {
    fn find(&self, request: &ConnectRequest) -> Option<Login> {
        if self.users.is_empty() {
            return Some(Login::unrestricted("$G", ""));
        }
        let (user, account, rules) = self
            .users
            .iter()
            .find(|(user, _, _)| *user == request.options.user)?;
        let mut login = Login::unrestricted(account, user);
        login.permissions = Permissions::new(rules.clone());
        Some(login)
    }
}

pub struct Server {
    pub hub: Arc<Hub>,
    pub clients: SocketAddr,
    pub routes: Option<SocketAddr>,
}

impl Server {
    pub async fn start() -> Server {
        Server::with(options("NTEST"), Users::default()).await
    }

    pub async fn with(options: Options, users: impl Authenticator) -> Server {
        let clustered = options.cluster.is_some();
        let hub = Hub::new(options, Arc::new(users));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let clients = listener.local_addr().unwrap();
        let serving = hub.clone();
        tokio::spawn(async move { serving.clients.serve(listener).await });
        let mut routes = None;
        if clustered {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            routes = Some(listener.local_addr().unwrap());
            let serving = hub.clone();
            tokio::spawn(async move { serving.routes.serve(listener).await });
        }
        Server {
            hub,
            clients,
            routes,
        }
    }

    pub async fn member(id: &str, seeds: &[&Server]) -> Server {
        let mut options = options(id);
        options.cluster = Some(cluster());
        let server = Server::with(options, Users::default()).await;
        server.join(seeds);
        server
    }

    pub fn join(&self, seeds: &[&Server]) {
        let urls: Vec<RouteUrl> = seeds.iter().map(|seed| seed.route_url()).collect();
        self.hub.routes.set_routes(&urls);
    }

    pub fn route_url(&self) -> RouteUrl {
        let address = self.routes.expect("a server with a cluster port");
        RouteUrl {
            host: address.ip().to_string(),
            port: address.port(),
            user: None,
        }
    }

    /// Why the first connection ended. Its client may see the end before it is recorded.
    pub async fn first_close_reason(&self) -> Option<&'static str> {
        let closed = || self.hub.shared.closed_connections();
        eventually("a connection is closed", || !closed().is_empty()).await;
        closed()[0].reason.map(|reason| reason.name())
    }

    pub async fn connect(&self) -> Client<TcpStream> {
        let stream = TcpStream::connect(self.clients).await.unwrap();
        let mut client = Client::new(stream);
        client.info().await;
        client
    }

    /// A client that has said hello, with everything a modern library negotiates.
    pub async fn modern(&self) -> Client<TcpStream> {
        let mut client = self.connect().await;
        client.send(MODERN).await;
        client.send("PING\r\n").await;
        client.expect("PONG\r\n").await;
        client.info().await;
        client
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.hub.shutdown();
    }
}

pub fn options(id: &str) -> Options {
    let mut options = Options::default();
    options.server.server_id = id.to_owned();
    options.server.server_name = id.to_lowercase();
    options.server.host = "127.0.0.1".to_owned();
    options.limits.auth_timeout = DEADLINE;
    options.limits.configured.write_deadline = DEADLINE;
    options
}

pub fn cluster() -> ClusterOptions {
    cluster_with(|_| ())
}

pub fn cluster_with(change: impl FnOnce(&mut settings::options::Cluster)) -> ClusterOptions {
    let mut cluster = ClusterOptions {
        name: "test".to_owned(),
        host: "127.0.0.1".to_owned(),
        ..ClusterOptions::default()
    };
    cluster.configured.authorization.timeout = Some(DEADLINE);
    change(&mut cluster.configured);
    cluster
}

/// Waits until `condition` holds.
pub async fn eventually(what: &str, condition: impl Fn() -> bool) {
    let until = tokio::time::Instant::now() + DEADLINE;
    while !condition() {
        assert!(tokio::time::Instant::now() < until, "not in time: {what}");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}
