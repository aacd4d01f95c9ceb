//! New client connections, up to the point where their driver takes over.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use super::{proxied, session::Session};
use routing::{batch, protocol_log};
use tokio::{
    io::AsyncWriteExt,
    net::{TcpListener, TcpStream},
    time::timeout,
};
use wire::{CloseReason, Error, ServerInfo, encode};

use super::Clients;
use crate::{
    accept::{Io, record_bound_port, speaks_tls, write_and_close},
    close,
    drive::Driver,
    login::{self, ListenerKind},
    options::{HandshakeFirst, TlsOptions},
    shared::Phase,
};

impl Clients {
    /// Accepts clients until lame duck mode or shutdown closes the listener.
    pub async fn serve(self: &Arc<Self>, listener: TcpListener) {
        record_bound_port(&self.shared.client_port, &listener);
        let clients = self.clone();
        self.shared
            .accept_until(Phase::LameDuck, listener, move |stream, peer| {
                clients.clone().accept(stream, peer);
            })
            .await;
    }

    fn accept(self: Arc<Self>, stream: TcpStream, peer: SocketAddr) {
        let greeting = Greeting::new(&self, ListenerKind::Clients, peer);
        if self.router.clients.lock().len() >= self.shared.limits().max_accepted() {
            let (shared, cid) = (&self.shared, greeting.cid);
            shared.record_rejected(cid, peer, CloseReason::MaxConnectionsExceeded);
            shared.log_handshake_error(peer, cid, Error::MaxConnections);
            tokio::spawn(refuse(stream, greeting));
            return;
        }
        if self.shared.limits().proxy_protocol {
            task_cpu::spawn("client", proxied::accept(self, stream, greeting));
            return;
        }
        match self.tls() {
            Some(tls) => {
                task_cpu::spawn("client", negotiate_tls(self, stream, greeting, tls, false));
            }
            None => {
                let driver = self.start(Io::Plain(stream), greeting, true);
                task_cpu::spawn("client", driver.run());
            }
        }
    }

    pub(crate) fn start(
        self: &Arc<Self>,
        io: Io,
        greeting: Greeting,
        greet: bool,
    ) -> Driver<Session> {
        let is_tls = matches!(io, Io::Tls(_));
        let endpoint = io.into_endpoint(
            &self.shared,
            greeting.cid,
            greeting.peer,
            greeting.nonce.into(),
        );
        let connection = endpoint.connection.clone();
        connection.facts.lock().tls_first = greet && is_tls;
        let limits = self.shared.limits();
        let listener = ListenerKind::of(&connection);
        if self.shared.authenticator().has_users(listener.kind()) {
            let limit_ms = self.auth_timeout(listener).as_millis() as u64;
            connection.set_deadline_ms(limit_ms);
        }
        // Other clients may have connected since this one was accepted.
        let others = self.router.add_client(&connection);
        if greet {
            let info = &greeting.info;
            batch::run(|| connection.send(0, |out| encode::info(out, info)));
        }
        if others >= limits.max_accepted() {
            self.shared
                .log_violation(&connection, &Error::MaxConnections);
            close::fail(&connection, Error::MaxConnections);
        }
        if self.shared.phase() == Phase::Stopped {
            connection.close(CloseReason::ServerShutdown);
        }
        tracing::debug!(
            "{} - Client connection created",
            protocol_log::name(&connection)
        );
        let is_excess = others >= limits.max_connections;
        let session = Session::new(self.clone(), connection.clone(), is_excess);
        Driver::new(endpoint, session, &self.shared)
    }

    /// Time for CONNECT when authentication is required.
    fn auth_timeout(&self, listener: ListenerKind) -> Duration {
        let websocket = self
            .shared
            .websocket()
            .filter(|_| listener == ListenerKind::WebSockets);
        let own = websocket.and_then(|websocket| websocket.configured.authorization.timeout());
        own.unwrap_or(self.shared.limits().auth_timeout)
    }
}

/// The initial INFO of a connection, with its ID, address and nonce.
pub(crate) struct Greeting {
    cid: u64,
    pub peer: SocketAddr,
    nonce: String,
    info: Box<ServerInfo>,
}

impl Greeting {
    pub fn new(clients: &Clients, listener: ListenerKind, peer: SocketAddr) -> Greeting {
        let cid = clients.router.next_id();
        let needs_nonce = clients.shared.authenticator().nonce_required();
        let nonce = if needs_nonce {
            login::nonce()
        } else {
            String::new()
        };
        let info = Box::new(clients.first_info(listener, cid, peer.ip().to_string(), &nonce));
        Greeting {
            cid,
            peer,
            nonce,
            info,
        }
    }

    /// Omits the client's address from INFO, because it is not known yet.
    pub fn clear_client_ip(&mut self) {
        self.info.client_ip.clear();
    }

    /// Sets the client's real address, as reported by a proxy.
    pub fn set_peer(&mut self, peer: SocketAddr) {
        self.peer = peer;
        self.info.client_ip = peer.ip().to_string();
    }

    pub fn line(&self) -> Vec<u8> {
        let mut line = Vec::new();
        encode::info(&mut line, &self.info);
        line
    }
}

async fn refuse(mut stream: TcpStream, greeting: Greeting) {
    let line = [greeting.line(), close::error_line(&Error::MaxConnections)].concat();
    write_and_close(&mut stream, &line).await;
}

/// Serves a client on a port with TLS: determines whether INFO or the handshake comes first, and whether the client
/// uses TLS. `is_greeted` means that INFO was already sent.
pub(crate) async fn negotiate_tls(
    clients: Arc<Clients>,
    mut stream: TcpStream,
    greeting: Greeting,
    tls: Arc<TlsOptions>,
    is_greeted: bool,
) {
    let _memory = clients.shared.charge_handshake_task();
    let handshake_first = match tls.handshake_first {
        _ if is_greeted => false,
        HandshakeFirst::No => false,
        HandshakeFirst::Always => true,
        HandshakeFirst::Fallback(pause) => {
            matches!(timeout(pause, speaks_tls(&stream)).await, Ok(true))
        }
    };
    if !handshake_first && !is_greeted && stream.write_all(&greeting.line()).await.is_err() {
        return;
    }
    let (shared, cid, peer) = (&clients.shared, greeting.cid, greeting.peer);
    let reject = || shared.record_rejected(cid, peer, CloseReason::TlsHandshakeError);
    let Ok(speaks_tls) = timeout(tls.timeout, speaks_tls(&stream)).await else {
        reject();
        return;
    };
    if !speaks_tls {
        if tls.allow_non_tls && !handshake_first {
            let driver = clients.start(Io::Plain(stream), greeting, false);
            task_cpu::spawn("client", driver.run());
        } else {
            reject();
            write_and_close(&mut stream, &close::error_line(&Error::TlsRequired)).await;
        }
        return;
    }
    if let Some(limit) = tls.connection_rate_limit
        && !clients.handshakes.allows(limit)
    {
        write_and_close(&mut stream, &close::error_line(&Error::ConnectionThrottled)).await;
        return;
    }
    match shared.accept_tls(stream, &tls, cid, peer).await {
        // Serve the client on a new task, so that the much larger handshake task can be freed.
        Some(io) => drop(task_cpu::spawn(
            "client",
            clients.start(io, greeting, handshake_first).run(),
        )),
        None => reject(),
    }
}
