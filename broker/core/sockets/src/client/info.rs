//! The INFO lines sent to clients.

use std::sync::atomic::Ordering;

use routing::{
    batch,
    connection::{Connection, traits},
};
use wire::ServerInfo;

use super::Clients;
use crate::{
    login::{ListenerKind, max_payload},
    shared::Phase,
};

impl Clients {
    fn client_info_base(&self, listener: ListenerKind) -> ServerInfo {
        let mut info = self.shared.base_info();
        info.auth_required = self
            .shared
            .authenticator()
            .auth_required_of(listener.kind());
        match (listener, self.shared.websocket()) {
            (ListenerKind::WebSockets, Some(websocket)) => {
                info.host = websocket.configured.host().to_owned();
                info.port = self.shared.websocket_port.load(Ordering::Relaxed);
                info.tls_required = websocket.tls.is_some();
                info.tls_available = info.tls_required;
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
        info.cluster = self.shared.cluster_name();
        info.connect_urls = self.routes.connect_urls(listener);
        info.ldm = self.shared.phase() == Phase::LameDuck;
        info
    }

    /// The INFO a client sees first.
    pub(crate) fn first_info(
        &self,
        listener: ListenerKind,
        cid: u64,
        ip: String,
        nonce: &str,
    ) -> ServerInfo {
        let mut info = self.client_info_base(listener);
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
            let max = login.map(|login| max_payload(login, account, &self.shared.limits()));
            (facts.account.clone(), max)
        };
        let listener = ListenerKind::of(connection);
        let ip = connection.peer.ip().to_string();
        // The client has already signed its nonce, if that was required.
        let mut info = self.first_info(listener, connection.id, ip, "");
        if let Some(account) = account {
            info.connect_info = true;
            info.remote_account = account.name().to_owned();
            info.acc_is_sys = account.name() == self.shared.options().system_account;
            if let Some(max) = max_payload {
                info.max_payload = i32::try_from(max).unwrap_or(i32::MAX);
            }
        }
        info
    }

    /// Sends the new topology to every client that supports asynchronous INFO.
    pub(crate) fn announce(&self) {
        self.broadcast(false);
    }

    /// Sends clients a lame duck INFO, which asks them to reconnect elsewhere. Later updates omit the flag, because
    /// client libraries call their lame duck handler each time they see it.
    pub(crate) fn announce_lame_duck(&self) {
        self.broadcast(true);
    }

    fn broadcast(&self, is_lame_duck: bool) {
        match self.shared.phase() {
            Phase::Running if self.shared.advertised.load().no_advertise => return,
            // Routes close one by one during shutdown. That says nothing about the other servers, and the clients are
            // closed anyway.
            Phase::Stopped => return,
            _ => {}
        }
        let clients = self.router.live_clients();
        batch::run(|| {
            for client in clients
                .iter()
                .filter(|client| client.has_trait(traits::ASYNC_INFO))
            {
                let info = self.update_info(client, is_lame_duck);
                client.send(0, |out| wire::encode::info(out, &info));
            }
        });
    }

    /// The asynchronous INFO that announces a change in the cluster.
    fn update_info(&self, client: &Connection, is_lame_duck: bool) -> ServerInfo {
        ServerInfo {
            ldm: is_lame_duck,
            connect_info: false,
            remote_account: String::new(),
            acc_is_sys: false,
            ..self.connect_info(client)
        }
    }

    /// Sends a lame duck INFO to one client, which asks it to reconnect to another server.
    pub fn notify_lame_duck(&self, cid: u64) -> Result<(), LameDuckError> {
        let client = self.router.clients.lock().get(&cid).cloned();
        let client = client.ok_or(LameDuckError::UnknownClient)?;
        if !client.has_trait(traits::ASYNC_INFO) {
            return Err(LameDuckError::Unsupported);
        }
        let info = self.update_info(&client, true);
        batch::run(|| client.send(0, |out| wire::encode::info(out, &info)));
        Ok(())
    }
}

/// The reason a lame duck INFO was not sent. The texts are nats-server's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LameDuckError {
    #[error("no such client id")]
    UnknownClient,
    #[error("client does not support Lame Duck Mode or is not ready to receive the notification")]
    Unsupported,
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::{AllowAll, Hub, Options};

    #[tokio::test]
    async fn clients_are_asked_to_leave_in_lame_duck_mode_only() {
        let hub = Hub::new(Options::default(), Arc::new(AllowAll));
        let asks = || {
            hub.clients
                .first_info(ListenerKind::Clients, 1, String::new(), "")
                .ldm
        };
        assert!(!asks());
        hub.stop_accepting();
        assert!(asks());
        hub.shutdown();
        assert!(!asks(), "a server that stops is no lame duck");
    }
}
