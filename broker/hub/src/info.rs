//! INFO lines: what clients and servers are told about this server.

use std::sync::{Arc, atomic::Ordering};

use identity::authenticator::ConnectionKind;
use rand::Rng;
use routing::{
    batch,
    connection::{Connection, traits},
};
use wire::ServerInfo;

use crate::{
    admission::max_payload,
    hub::{Hub, Phase},
    route::split,
};

/// Random bytes in a nonce; 15 characters in base64.
const NONCE_BYTES: usize = 11;
const BASE64_URL: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/// Through which listener a client came. It is told where others of this kind are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Door {
    Clients,
    WebSockets,
}

impl Door {
    /// The door that a connection came through.
    pub fn of(connection: &Connection) -> Door {
        match connection.has_trait(traits::WEBSOCKET) {
            true => Door::WebSockets,
            false => Door::Clients,
        }
    }

    pub fn kind(self) -> ConnectionKind {
        match self {
            Door::Clients => ConnectionKind::Standard,
            Door::WebSockets => ConnectionKind::WebSocket,
        }
    }
}

/// What a client connection is to permissions and authentication.
pub(crate) fn kind_of(connection: &Connection) -> ConnectionKind {
    match (connection.is_mqtt(), Door::of(connection)) {
        (true, Door::Clients) => ConnectionKind::Mqtt,
        (true, Door::WebSockets) => ConnectionKind::MqttWs,
        (false, door) => door.kind(),
    }
}

impl Hub {
    /// Host and port at which clients reach this server: those that are advertised, or else where it listens.
    pub fn client_place(&self) -> (String, u16) {
        let port = self.client_port.load(Ordering::Relaxed) as u16;
        match &self.advertised.load().address {
            Some(address) => split(address, port),
            None => (self.options().server.host.clone(), port),
        }
    }

    /// What every connection of this server is told.
    pub(crate) fn base_info(&self) -> ServerInfo {
        let options = self.options();
        let server = &options.server;
        let (limits, jetstream) = (self.limits(), self.jetstream());
        let (host, port) = self.client_place();
        ServerInfo {
            server_id: server.server_id.clone(),
            server_name: server.server_name.clone(),
            version: server.version.clone(),
            proto: 1,
            git_commit: server.git_commit.clone().unwrap_or_default(),
            go: server.go.clone(),
            host,
            port,
            headers: !limits.no_header_support,
            max_payload: i32::try_from(limits.max_payload).unwrap_or(i32::MAX),
            jetstream: jetstream.is_on,
            domain: jetstream.domain.clone(),
            xkey: server.xkey.clone().unwrap_or_default(),
            api_lvl: u64::from(server.api_level),
            ..ServerInfo::default()
        }
    }

    fn client_info_base(&self, door: Door) -> ServerInfo {
        let mut info = self.base_info();
        info.auth_required = self.authenticator().auth_required_of(door.kind());
        match (door, self.websocket()) {
            (Door::WebSockets, Some(websocket)) => {
                info.host = websocket.host.clone();
                info.port = self.websocket_port.load(Ordering::Relaxed) as u16;
                info.tls_required = websocket.tls.is_some();
                info.tls_verify = websocket.tls.as_ref().is_some_and(|tls| tls.verify);
            }
            _ => {
                if let Some(tls) = self.tls() {
                    info.tls_required = !tls.allow_non_tls;
                    info.tls_available = tls.allow_non_tls;
                    info.tls_verify = tls.verify;
                }
            }
        }
        if let Some(cluster) = self.routes.options() {
            info.cluster = cluster.name.clone();
        }
        info.connect_urls = self.connect_urls(door);
        info.ldm = self.phase() == Phase::LameDuck;
        info
    }

    /// The INFO a client sees first.
    pub(crate) fn first_info(&self, door: Door, cid: u64, ip: String, nonce: &str) -> ServerInfo {
        let mut info = self.client_info_base(door);
        info.client_id = cid;
        info.client_ip = ip;
        info.nonce = nonce.to_owned();
        info
    }

    /// The INFO a client sees after its first PING, and when the topology changes.
    pub(crate) fn connect_info(&self, connection: &Connection) -> ServerInfo {
        let (account, max_payload) = {
            let facts = connection.facts.lock();
            let login = facts.login.as_deref();
            let account = facts.account.as_deref();
            let max = login.map(|login| max_payload(login, account, &self.limits()));
            (facts.account.clone(), max)
        };
        let door = Door::of(connection);
        let ip = connection.peer.ip().to_string();
        // It has signed its nonce, if it had to.
        let mut info = self.first_info(door, connection.id, ip, "");
        if let Some(account) = account {
            info.connect_info = true;
            info.remote_account = account.name().to_owned();
            info.acc_is_sys = account.name() == self.options().system_account;
            if let Some(max) = max_payload {
                info.max_payload = i32::try_from(max).unwrap_or(i32::MAX);
            }
        }
        info
    }

    /// Tells every client that understands it about a new topology.
    pub(crate) fn announce_to_clients(self: &Arc<Self>) {
        match self.phase() {
            Phase::Running if self.advertised.load().nothing => return,
            // Its routes end one after the other. That says nothing about the other servers, and the clients go anyway.
            Phase::Stopped => return,
            _ => {}
        }
        let clients: Vec<_> = self.clients.lock().values().cloned().collect();
        batch::run(|| {
            for client in clients
                .iter()
                .filter(|client| client.has_trait(traits::ASYNC_INFO))
            {
                let info = self.news(client);
                client.send(0, |out| wire::encode::info(out, &info));
            }
        });
    }

    /// The INFO a client sees when something about the servers is new.
    fn news(&self, client: &Connection) -> ServerInfo {
        ServerInfo {
            connect_info: false,
            remote_account: String::new(),
            acc_is_sys: false,
            ..self.connect_info(client)
        }
    }

    /// Tells one client, as in lame duck mode, that it should go to another server.
    pub fn ask_to_leave(&self, cid: u64) -> Result<(), NotAsked> {
        let client = self.clients.lock().get(&cid).cloned();
        let client = client.ok_or(NotAsked::Unknown)?;
        if !client.has_trait(traits::ASYNC_INFO) {
            return Err(NotAsked::Deaf);
        }
        let info = ServerInfo {
            ldm: true,
            ..self.news(&client)
        };
        batch::run(|| client.send(0, |out| wire::encode::info(out, &info)));
        Ok(())
    }
}

/// Why a client was not asked to leave, as nats-server says it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotAsked {
    #[error("no such client id")]
    Unknown,
    #[error("client does not support Lame Duck Mode or is not ready to receive the notification")]
    Deaf,
}

/// A fresh nonce, base64url without padding.
pub(crate) fn nonce() -> String {
    let bytes: [u8; NONCE_BYTES] = rand::rng().random();
    let mut bits = 0u32;
    let mut count = 0;
    let mut text = String::with_capacity(NONCE_BYTES * 4 / 3 + 1);
    for byte in bytes {
        bits = bits << 8 | u32::from(byte);
        count += 8;
        while count >= 6 {
            count -= 6;
            text.push(char::from(BASE64_URL[(bits >> count & 63) as usize]));
        }
    }
    text.push(char::from(BASE64_URL[(bits << (6 - count) & 63) as usize]));
    text
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt, future::BoxFuture};
    use identity::Login;

    use super::*;
    use crate::{AuthFailure, Authenticator, ConnectRequest, Options};

    struct Nobody;

    impl Authenticator for Nobody {
        fn auth_required(&self) -> bool {
            true
        }

        fn nonce_required(&self) -> bool {
            false
        }

        fn authenticate(&self, _: ConnectRequest) -> BoxFuture<'_, Result<Login, AuthFailure>> {
            async { Err(AuthFailure::Violation) }.boxed()
        }
    }

    #[tokio::test]
    async fn clients_are_asked_to_leave_in_lame_duck_mode_only() {
        let hub = Hub::new(Options::default(), Arc::new(Nobody));
        let asks = || hub.first_info(Door::Clients, 1, String::new(), "").ldm;
        assert!(!asks());
        hub.stop_accepting();
        assert!(asks());
        hub.shutdown();
        assert!(!asks(), "a server that stops is no lame duck");
    }

    #[test]
    fn a_nonce_has_fifteen_characters_and_does_not_repeat() {
        let (one, two) = (nonce(), nonce());
        assert_eq!(one.len(), 15);
        assert_ne!(one, two);
    }
}
