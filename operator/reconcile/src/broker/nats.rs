//! Connections to real brokers, one for each caller.

mod known;
mod pool;

use std::sync::Arc;
use std::time::Duration;

use async_nats::connection::State;
use async_nats::rustls::pki_types::pem::PemObject;
use async_nats::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use async_nats::rustls::{self, ClientConfig, RootCertStore};
use async_nats::{Auth, Client, ConnectErrorKind, ConnectOptions};
use client::Login;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use identity::Creds;
use identity::jwt::{self, UserClaims, pieces};
use identity::nkey::KeyPair;

use super::{Broker, CLAIMS_UPDATE, Caller, RequestError, own_inbox_prefix, own_user};
use crate::environment::Environment;
use pool::{Failure, Pool};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// A network error that takes this long counts as a timeout.
const SLOW_FAILURE: Duration = Duration::from_secs(1);
/// A server on a lost node does not close its connections. The client disconnects after three unanswered pings.
const PING_EVERY: Duration = Duration::from_secs(5);
/// The longest delay between reconnect attempts. A pooled connection keeps reconnecting, although it is mostly idle.
const RECONNECT_DELAY_MAX: Duration = Duration::from_secs(5);
/// A new JWT is signed for every connection, so its lifetime can be short.
const TOKEN_LIFE_S: i64 = 24 * 3600;
const USER_NAME: &str = "weir";
/// How long to wait for the response of a server that is known to be active.
const EXPECTED_RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long to wait for a further response, from a server that may have just joined.
const EXTRA_RESPONSE_TIMEOUT: Duration = Duration::from_millis(100);
/// An upper bound on the number of servers in a cluster.
const RESPONSES_MAX: usize = 256;

/// The servers of a broker cluster, and the open connections to them.
pub struct Servers {
    /// The connection settings. Credentials come from each caller instead.
    login: Login,
    tls: Option<ClientConfig>,
    tls_fallbacks: Vec<ClientConfig>,
    environment: Environment,
    pool: Pool<Client>,
    /// Held while a JWT is sent in pieces, because a server assembles one at a time.
    transfer: tokio::sync::Mutex<()>,
}

/// The TLS settings with which servers and client authenticate each other. Certificates and keys are in PEM.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tls {
    /// The CAs that sign the servers' certificates.
    pub authorities: String,
    /// The certificates that the operator gave to the servers. They are accepted even after they expire, because the operator
    /// must still reach the servers to renew them.
    pub presented: String,
    /// The client's certificate and key, for servers that require one.
    pub identity: Option<(String, crate::Secret)>,
    /// The name to verify instead of the host in the URL, as behind a port forward.
    pub server_name: Option<String>,
    /// The settings to try next, in order, if a connection fails with these.
    pub fallbacks: Vec<Tls>,
}

impl Servers {
    /// Takes URLs such as `nats://127.0.0.1:4222` or `tls://broker:4222`. Does not connect yet.
    pub fn new(urls: Vec<String>, environment: Environment) -> Servers {
        Servers::with_login(
            Login {
                urls,
                ..Login::default()
            },
            environment,
        )
        .0
    }

    /// Splits the login of a CLI command into the servers and the caller.
    pub fn with_login(mut login: Login, environment: Environment) -> (Servers, Caller) {
        let caller = match std::mem::take(&mut login.credentials) {
            credentials if credentials.is_empty() => Caller::Anonymous,
            credentials => Caller::Given(credentials),
        };
        let servers = Servers {
            login,
            tls: None,
            tls_fallbacks: Vec::new(),
            environment,
            pool: Pool::default(),
            transfer: tokio::sync::Mutex::default(),
        };
        (servers, caller)
    }

    /// Uses these certificates instead of the system's.
    ///
    /// # Errors
    /// If a certificate or key is invalid.
    pub fn with_tls(mut self, tls: &Tls) -> Result<Servers, String> {
        self.tls = Some(client_config(tls)?);
        // An invalid fallback must not keep corrected settings from being used.
        self.tls_fallbacks = tls.fallbacks.iter().flat_map(client_config).collect();
        Ok(self)
    }

    async fn client(&self, caller: &Caller) -> Result<Client, RequestError> {
        let is_open = |client: &Client| client.connection_state() == State::Connected;
        self.pool
            .get(&caller.id(), is_open, self.connect(caller))
            .await
    }

    pub fn urls(&self) -> &[String] {
        &self.login.urls
    }

    pub fn login(&self) -> &Login {
        &self.login
    }

    /// The credentials and TLS settings for a connection outside the pool.
    pub fn options(&self, caller: &Caller) -> ConnectOptions {
        let options = match caller {
            Caller::Account(account) => self.signing(account),
            Caller::Creds(creds) => with_creds(creds),
            Caller::Password(name, password) => {
                ConnectOptions::with_user_and_password(name.clone(), password.expose().to_owned())
            }
            Caller::Token(token) => ConnectOptions::with_token(token.expose().to_owned()),
            Caller::NKey(key) => ConnectOptions::with_nkey(key.seed()),
            Caller::Given(credentials) => credentials.apply(ConnectOptions::new()),
            Caller::Anonymous => ConnectOptions::new(),
        };
        let options = match &self.tls {
            Some(config) if self.login.requires_tls() => options.tls_client_config(config.clone()),
            // The URL or the server decides, because brokers turn TLS on and off only when they restart.
            Some(config) => options.tls_client_config(config.clone()).tls_optional(),
            None => options,
        };
        self.login
            .apply(options)
            .connection_timeout(CONNECT_TIMEOUT)
            .ping_interval(PING_EVERY)
            .reconnect_delay_callback(|attempts| {
                let delay = Duration::from_millis(100).saturating_mul(attempts.min(50) as u32);
                delay.min(RECONNECT_DELAY_MAX)
            })
    }

    async fn connect(&self, caller: &Caller) -> Result<Client, Failure> {
        let failure = match self.connect_with(self.options(caller)).await {
            Err(failure) if !failure.is_timeout => failure,
            outcome => return outcome,
        };
        for config in &self.tls_fallbacks {
            let options = self.options(caller).tls_client_config(config.clone());
            match self.connect_with(options).await {
                Err(next) if !next.is_timeout => {}
                outcome => return outcome,
            }
        }
        Err(failure)
    }

    async fn connect_with(&self, options: ConnectOptions) -> Result<Client, Failure> {
        let started = tokio::time::Instant::now();
        options
            .name(self.login.name.as_deref().unwrap_or("weir reconcile"))
            // Limit reconnects, or an unused connection would retry forever. The next request replaces a lost
            // connection anyway.
            .max_reconnects(self.urls().len())
            .connect(self.urls())
            .await
            .map_err(|error| Failure {
                is_timeout: is_timeout(error.kind(), started.elapsed()),
                error: RequestError::NotReachable(error.to_string()),
            })
    }

    /// Sends an account's JWT in pieces, and returns the response to the last one.
    async fn send_pieces(
        &self,
        client: &Client,
        token: &[u8],
        timeout: Duration,
    ) -> Result<Vec<u8>, RequestError> {
        let _transfer = self.transfer.lock().await;
        let mut response = Vec::new();
        for piece in pieces::split(token, client.max_payload()) {
            let request = async_nats::Request::new()
                .payload(piece.into())
                .timeout(Some(timeout));
            response = client::request(client, pieces::SUBJECT, request)
                .await?
                .to_vec();
        }
        Ok(response)
    }

    fn signing(&self, account: &KeyPair) -> ConnectOptions {
        let signer = Arc::new(Signer {
            account: account.clone(),
            user: own_user(account),
            environment: self.environment.clone(),
        });
        let options = ConnectOptions::with_auth_callback(move |nonce| {
            let signer = Arc::clone(&signer);
            async move { signer.sign(&nonce).map_err(async_nats::AuthError::new) }
        });
        match own_inbox_prefix(&self.login) {
            Some(prefix) => options.custom_inbox_prefix(prefix),
            None => options,
        }
    }
}

impl Broker for Servers {
    fn request<'a>(
        &'a self,
        caller: &'a Caller,
        subject: &'a str,
        payload: Vec<u8>,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Vec<u8>, RequestError>> {
        async move {
            let client = self.client(caller).await?;
            if payload.len() > client.max_payload() {
                if subject == CLAIMS_UPDATE {
                    match self.send_pieces(&client, &payload, timeout).await {
                        Ok(response) => return Ok(response),
                        Err(error) => tracing::warn!(%error, "cannot send a JWT in pieces"),
                    }
                }
                // A connection keeps the limit that it started with, so a retry needs a new one in case the limit was raised.
                self.pool.remove(&caller.id());
            }
            let request = async_nats::Request::new()
                .payload(payload.into())
                .timeout(Some(self.login.timeout.unwrap_or(timeout)));
            let subject = match subject.strip_prefix("$JS.API.") {
                Some(call) => &format!("{}.{call}", self.login.api()),
                None => subject,
            };
            Ok(client::request(&client, subject, request).await?.to_vec())
        }
        .boxed()
    }

    fn gather<'a>(
        &'a self,
        caller: &'a Caller,
        subject: &'a str,
        payload: Vec<u8>,
    ) -> BoxFuture<'a, Result<Vec<Vec<u8>>, RequestError>> {
        async move {
            let client = self.client(caller).await?;
            let lost = |error: String| RequestError::NotReachable(error);
            let inbox = client.new_inbox();
            let responses = client.subscribe(inbox.clone()).await;
            let mut responses = responses.map_err(|error| lost(error.to_string()))?;
            client
                .publish_with_reply(subject.to_owned(), inbox, payload.into())
                .await
                .map_err(|error| lost(error.to_string()))?;
            let (expected, mut found) = (active_servers(&client).await, Vec::new());
            let timeout = |count| {
                if count < expected {
                    EXPECTED_RESPONSE_TIMEOUT
                } else {
                    EXTRA_RESPONSE_TIMEOUT
                }
            };
            while found.len() < RESPONSES_MAX
                && let Ok(Some(response)) =
                    tokio::time::timeout(timeout(found.len()), responses.next()).await
                && response.status.is_none()
            {
                found.push(response.payload.to_vec());
            }
            match found.is_empty() {
                true => Err(RequestError::NoAnswer {
                    subject: subject.to_owned(),
                }),
                false => Ok(found),
            }
        }
        .boxed()
    }

    fn is_silent(&self) -> bool {
        self.pool.is_silent()
    }

    fn forget<'a>(&'a self, caller: &'a Caller) -> BoxFuture<'a, ()> {
        // The connection closes when its last handle is dropped.
        self.pool.remove(&caller.id());
        futures::future::ready(()).boxed()
    }
}

/// Whether a connection failed because the servers did not respond. A proxy, router or resolver may give up before the client does.
fn is_timeout(kind: ConnectErrorKind, elapsed: Duration) -> bool {
    match kind {
        ConnectErrorKind::TimedOut => true,
        ConnectErrorKind::Io | ConnectErrorKind::Dns => elapsed >= SLOW_FAILURE,
        _ => false,
    }
}

/// The number of active servers according to the connected one, itself included. 1 if it does not report a number.
async fn active_servers(client: &Client) -> usize {
    let subject = format!("$SYS.REQ.SERVER.{}.STATSZ", client.server_info().server_id);
    let count = async {
        let response = tokio::time::timeout(
            EXPECTED_RESPONSE_TIMEOUT,
            client.request(subject, "".into()),
        )
        .await;
        let response: serde_json::Value =
            serde_json::from_slice(&response.ok()?.ok()?.payload).ok()?;
        usize::try_from(response["statsz"]["active_servers"].as_u64()?).ok()
    };
    count.await.unwrap_or(1).max(1)
}

fn with_creds(creds: &Arc<Creds>) -> ConnectOptions {
    let creds = Arc::clone(creds);
    ConnectOptions::with_auth_callback(move |nonce| {
        let mut auth = Auth::new();
        auth.jwt = Some(creds.jwt.clone());
        auth.signature = Some(creds.key.sign(&nonce));
        async move { Ok(auth) }
    })
}

fn client_config(tls: &Tls) -> Result<ClientConfig, String> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(&tls.authorities)? {
        roots.add(certificate).map_err(|error| error.to_string())?;
    }
    if roots.is_empty() {
        return Err("ca.crt contains no certificate".to_owned());
    }
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let verifier = known::verifier(
        roots,
        certificates(&tls.presented)?,
        tls.server_name.clone(),
        &provider,
    )?;
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    let Some((certificate, key)) = &tls.identity else {
        return Ok(builder.with_no_client_auth());
    };
    let key = PrivateKeyDer::from_pem_slice(key.expose().as_bytes())
        .map_err(|error| format!("tls.key: {error}"))?;
    builder
        .with_client_auth_cert(certificates(certificate)?, key)
        .map_err(|error| error.to_string())
}

fn certificates(pem: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    CertificateDer::pem_slice_iter(pem.as_bytes())
        .collect::<Result<_, _>>()
        .map_err(|error| format!("certificate: {error}"))
}

/// Authenticates a connection as a user of an account.
struct Signer {
    account: KeyPair,
    user: KeyPair,
    environment: Environment,
}

impl Signer {
    fn sign(&self, nonce: &[u8]) -> Result<Auth, jwt::Error> {
        let now_s = self.environment.now().as_second();
        let mut claims = UserClaims::new(&self.user.public_key());
        claims.name = USER_NAME.to_owned();
        claims.expires_at_s = Some(now_s + TOKEN_LIFE_S);
        claims.body.limits = super::own_limits();
        let mut auth = Auth::new();
        auth.jwt = Some(claims.encode(&self.account, now_s)?);
        auth.signature = Some(self.user.sign(nonce));
        Ok(auth)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_request_that_is_too_large_makes_the_next_one_learn_the_current_limit() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let url = format!("nats://{}", listener.local_addr().expect("an address"));
        let server = tokio::spawn(async move {
            let mut open = Vec::new();
            for limit in [100, 200] {
                let (mut socket, _) = listener.accept().await?;
                let info = format!("INFO {{\"max_payload\":{limit}}}\r\n");
                socket.write_all(info.as_bytes()).await?;
                let mut lines = BufReader::new(&mut socket).lines();
                while lines.next_line().await?.is_some_and(|line| line != "PING") {}
                socket.write_all(b"PONG\r\n").await?;
                open.push(socket);
            }
            std::io::Result::Ok(open)
        });
        let servers = Servers::new(vec![url], Environment::system());
        let caller = Caller::Anonymous;
        for limit in ["limit of 100", "limit of 200"] {
            let request = servers.request(&caller, "a", vec![0; 300], CONNECT_TIMEOUT);
            let error = request.await.expect_err("it is too large");
            assert!(error.to_string().contains(limit), "{error}");
        }
        server.await.expect("it ends").expect("it served both");
    }

    /// Serves one client after a TLS handshake, until it has logged in.
    fn greet(
        mut socket: &std::net::TcpStream,
        config: Arc<rustls::ServerConfig>,
    ) -> std::io::Result<()> {
        use std::io::{BufRead, Write};
        socket.write_all(b"INFO {\"tls_required\":true}\r\n")?;
        let connection = rustls::ServerConnection::new(config).expect("a connection");
        let mut stream = rustls::StreamOwned::new(connection, socket);
        let mut lines = std::io::BufReader::new(&mut stream).lines();
        while lines.next().transpose()?.is_some_and(|line| line != "PING") {}
        stream.write_all(b"PONG\r\n")?;
        stream.flush()
    }

    #[tokio::test]
    async fn tls_settings_are_tried_in_order_until_one_works() {
        let made = [(); 3].map(|()| {
            rcgen::generate_simple_self_signed(vec!["127.0.0.1".to_owned()]).expect("it is made")
        });
        let [mut tls, second, third] = made.each_ref().map(|it| Tls {
            authorities: it.cert.pem(),
            ..Tls::default()
        });
        tls.fallbacks = vec![second, Tls::default(), third];
        for (failures, served) in made.iter().enumerate() {
            let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
            let key = PrivateKeyDer::Pkcs8(served.signing_key.serialize_der().into());
            let config = rustls::ServerConfig::builder_with_provider(provider)
                .with_safe_default_protocol_versions()
                .expect("they are supported")
                .with_no_client_auth()
                .with_single_cert(vec![served.cert.der().clone()], key);
            let config = Arc::new(config.expect("the key matches"));
            let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
            let url = format!("tls://{}", listener.local_addr().expect("an address"));
            let server = std::thread::spawn(move || {
                let mut sockets = listener.incoming().map_while(Result::ok).enumerate();
                sockets.find(|(_, socket)| greet(socket, Arc::clone(&config)).is_ok())
            });
            let servers = Servers::new(vec![url], Environment::system()).with_tls(&tls);
            let servers = servers.expect("the settings are valid");
            servers
                .client(&Caller::Anonymous)
                .await
                .expect("it connects");
            assert_eq!(
                server.join().expect("it ends").expect("a client").0,
                failures
            );
        }
    }

    #[test]
    fn only_slow_network_errors_count_as_timeouts() {
        let slow = CONNECT_TIMEOUT / 2;
        assert!(is_timeout(ConnectErrorKind::Io, slow));
        assert!(!is_timeout(ConnectErrorKind::Io, Duration::ZERO));
        assert!(!is_timeout(ConnectErrorKind::AuthorizationViolation, slow));
    }
}
