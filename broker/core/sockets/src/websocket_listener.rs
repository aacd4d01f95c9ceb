//! New WebSocket clients, up to the point where their driver takes over.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use routing::claimed::CookieLogin;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    time::timeout,
};
use websocket::{
    Origins, Refusal, Upgrade,
    upgrade::{self, Granted, Parsed},
};

use crate::{
    accept::{Io, record_bound_port, speaks_tls, write_and_close},
    client::{Clients, Greeting},
    drive::Driver,
    encrypted::Encrypted,
    leaf::Leaves,
    linger,
    link::Handshake,
    login::ListenerKind,
    mqtt::{self, Mqtt},
    options::WebSocketOptions,
    shared::{Phase, Shared},
    stream::{AsyncStream, Tcp},
    websocket::{Masking, Parameters, Upgraded, WebSocket},
};
use routing::{Router, rate::Rate};

/// Largest frame payload for browsers, which perform better with short frames.
const BROWSER_FRAME_BYTES: usize = 4096;
/// The path suffix that leafnodes request.
const LEAFNODE_PATH: &str = "/leafnode";
/// The path suffix that MQTT clients request.
const MQTT_PATH: &str = "/mqtt";
const MQTT_SUBPROTOCOLS: [&str; 2] = ["mqtt", "mqttv3.1"];
/// Bytes of a request that are read at once.
const REQUEST_BYTES: usize = 2048;
/// The default timeout for the TLS handshake and the HTTP request.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

fn cookie_login(names: &settings::options::WebSocket, upgrade: &Upgrade) -> CookieLogin {
    let value = |name: &Option<String>| {
        let found = name.as_deref().and_then(|name| upgrade.cookie(name));
        found.unwrap_or_default().to_owned()
    };
    CookieLogin {
        jwt: value(&names.jwt_cookie),
        user: value(&names.user_cookie),
        pass: value(&names.pass_cookie),
        token: value(&names.token_cookie),
    }
}

/// The WebSocket listener, which hands each connection to the protocol that its path names.
pub struct WebSockets {
    pub(crate) router: Arc<Router>,
    pub(crate) shared: Arc<Shared>,
    pub(crate) clients: Arc<Clients>,
    pub(crate) leaves: Arc<Leaves>,
    pub(crate) mqtt: Arc<Mqtt>,
    pub(crate) handshakes: Rate,
}

/// The protocol that a request selects by its path.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Service {
    Client,
    Leafnode,
    Mqtt,
}

impl Service {
    fn of(upgrade: &Upgrade) -> Service {
        match &upgrade.path {
            path if path.ends_with(LEAFNODE_PATH) => Service::Leafnode,
            path if path.ends_with(MQTT_PATH) => Service::Mqtt,
            _ => Service::Client,
        }
    }
}

/// A failed WebSocket upgrade.
#[derive(Debug, thiserror::Error)]
enum HandshakeError {
    #[error("{0}")]
    Refused(#[from] Refusal),
    #[error("{0}")]
    Io(#[from] std::io::Error),
}

impl WebSockets {
    /// Accepts WebSocket clients until lame duck mode or shutdown closes the listener.
    pub async fn serve(self: &Arc<Self>, listener: TcpListener) {
        record_bound_port(&self.shared.websocket_port, &listener);
        let websockets = self.clone();
        self.shared
            .accept_until(Phase::LameDuck, listener, move |stream, peer| {
                task_cpu::spawn("websocket", websockets.clone().accept(stream, peer));
            })
            .await;
    }

    async fn accept(self: Arc<Self>, stream: TcpStream, peer: SocketAddr) {
        let Some(options) = self.shared.websocket() else {
            return;
        };
        let limit = options
            .tls
            .as_ref()
            .and_then(|tls| tls.connection_rate_limit);
        if limit.is_some_and(|limit| !self.handshakes.allows(limit)) {
            return;
        }
        let handshake = perform_handshake(&self, &options, stream);
        let limit = options.configured.handshake_timeout;
        let outcome = timeout(limit.unwrap_or(HANDSHAKE_TIMEOUT), Box::pin(handshake)).await;
        let (service, upgraded) = match outcome {
            Ok(Ok(upgraded)) => upgraded,
            Ok(Err(error)) => {
                return tracing::error!("{peer} - websocket handshake error: {error}");
            }
            Err(_) => return tracing::debug!(%peer, "websocket handshake timed out"),
        };
        match service {
            Service::Mqtt => {
                let cid = self.router.next_id();
                mqtt::serve(self.mqtt.clone(), Io::WebSocket(upgraded), cid, peer);
            }
            Service::Leafnode => {
                let handshake = Handshake::over_websocket(upgraded, peer);
                Box::pin(self.leaves.clone().accept(handshake)).await;
            }
            Service::Client => {
                let greeting = Greeting::new(&self.clients, ListenerKind::WebSockets, peer);
                let driver = self.clients.start(Io::WebSocket(upgraded), greeting, true);
                Box::pin(Driver::run(driver)).await;
            }
        }
    }
}

/// Performs the TLS handshake, if configured, and the HTTP upgrade. Returns the selected protocol and the connection.
async fn perform_handshake(
    websockets: &WebSockets,
    options: &WebSocketOptions,
    mut stream: TcpStream,
) -> Result<(Service, Upgraded), HandshakeError> {
    let _memory = websockets.shared.charge_handshake_task();
    let (mut stream, tls): (Box<dyn AsyncStream>, _) = match &options.tls {
        None => (Box::new(Tcp::new(stream)), None),
        Some(tls) => {
            // A port probe sends nothing.
            if stream.peek(&mut [0]).await? > 0 && !speaks_tls(&stream).await {
                write_and_close(&mut stream, upgrade::refuse(Refusal::NotTls).as_bytes()).await;
                return Err(Refusal::NotTls.into());
            }
            let stream =
                Encrypted::accept(stream, &tls.config, &websockets.shared.server_share).await?;
            let peer_tls = Box::new(stream.peer());
            (Box::new(stream), Some(peer_tls))
        }
    };
    let (upgrade, rest) = match read_request(websockets, &mut stream, options).await {
        Ok(request) => request,
        Err(error) => {
            if let HandshakeError::Refused(refusal) = &error {
                stream
                    .write_all(upgrade::refuse(*refusal).as_bytes())
                    .await?;
                linger::close_gracefully(&mut stream).await;
            }
            return Err(error);
        }
    };
    let service = Service::of(&upgrade);
    let headers = Vec::from_iter(options.configured.headers.clone());
    let granted = Granted {
        subprotocol: MQTT_SUBPROTOCOLS.into_iter().find(|name| {
            service == Service::Mqtt && upgrade.subprotocols.iter().any(|it| it == name)
        }),
        no_masking: service == Service::Leafnode && upgrade.no_masking,
        compression: options.configured.compression && upgrade.compression,
        headers: &headers,
    };
    let response = upgrade::accept(&upgrade, &granted);
    stream.write_all(response.as_bytes()).await?;
    stream.flush().await?;
    let is_browser = upgrade.origin.is_some();
    let masking = if granted.no_masking {
        Masking::None
    } else {
        Masking::Inbound
    };
    let mut parameters = Parameters::new(
        granted.compression,
        masking,
        websockets.shared.limits().max_payload,
    );
    // MQTT-6.0.0-1.
    parameters.refuses_text = service == Service::Mqtt;
    if is_browser && !(granted.compression && upgrade.is_safari) {
        parameters.max_frame = BROWSER_FRAME_BYTES;
    }
    Ok((
        service,
        Upgraded {
            websocket: Box::new(WebSocket::new(stream, parameters, rest)),
            tls,
            cookies: Box::new(cookie_login(&options.configured, &upgrade)),
        },
    ))
}

/// Reads the upgrade request. Also returns the bytes that followed it.
async fn read_request(
    websockets: &WebSockets,
    stream: &mut Box<dyn AsyncStream>,
    options: &WebSocketOptions,
) -> Result<(Upgrade, Vec<u8>), HandshakeError> {
    let mut bytes = Vec::with_capacity(REQUEST_BYTES);
    loop {
        bytes.reserve(REQUEST_BYTES);
        if stream.read_buf(&mut bytes).await? == 0 {
            return Err(std::io::Error::from(std::io::ErrorKind::UnexpectedEof).into());
        }
        let Parsed::Complete { upgrade, consumed } = Upgrade::parse(&bytes)? else {
            continue;
        };
        match Service::of(&upgrade) {
            Service::Leafnode if websockets.leaves.options().listener.is_none() => {
                return Err(Refusal::NotServed("leafnode").into());
            }
            Service::Mqtt if websockets.mqtt.options().is_none() => {
                return Err(Refusal::NotServed("mqtt").into());
            }
            _ => {}
        }
        let origins = Origins {
            same: options.configured.same_origin,
            allowed: options.configured.allowed_origins.clone(),
        };
        upgrade.check_origin(&origins, options.tls.is_some())?;
        return Ok((upgrade, bytes.split_off(consumed)));
    }
}
