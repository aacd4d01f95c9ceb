//! New MQTT connections, up to the point where their session takes over.

use std::{net::SocketAddr, sync::Arc};

use routing::account::Account;
use tokio::{
    net::{TcpListener, TcpStream},
    time::timeout,
};
use wire::CloseReason;

use super::Mqtt;
use crate::{
    accept::{Io, speaks_tls},
    options::{MqttOptions, TlsOptions},
    shared::Phase,
};

impl Mqtt {
    /// The MQTT options for new connections; `None` = MQTT is not served.
    pub fn options(&self) -> Option<Arc<MqttOptions>> {
        self.options.load_full()
    }

    /// Replaces the MQTT options. Live connections are not affected.
    pub fn set_options(&self, options: Option<MqttOptions>) {
        self.options.store(options.map(Arc::new));
    }

    /// The JetStream domain that holds an account's sessions, and whether it is behind a leafnode link. `None` while
    /// the link that determines the domain is down.
    pub(crate) fn store_domain(
        &self,
        options: &MqttOptions,
        account: &Account,
    ) -> Option<(String, bool)> {
        let account_domain = options.account_domains.get(account.name());
        let named = account_domain.filter(|domain| !domain.is_empty());
        let named = named.or(options.configured.js_domain.as_ref());
        let own = &options.own_domain;
        let is_in_cluster = self.shared.jetstream().is_on || self.routes.have_jetstream();
        let hub = || self.leaves.hub_domain(account);
        let has_hub = || !self.leaves.options().remotes.is_empty() || hub().is_some();
        // An account with a `default_js_domain` has no JetStream here.
        let uses_hub = (!is_in_cluster || account_domain.is_some()) && has_hub();
        match named {
            Some(named) => Some((named.clone(), uses_hub || named != own)),
            None if uses_hub => Some((hub()?, true)),
            None => Some((own.clone(), false)),
        }
    }

    /// Accepts MQTT clients until lame duck mode or shutdown closes the listener.
    pub async fn serve(self: &Arc<Self>, listener: TcpListener) {
        let mqtt = self.clone();
        self.shared
            .accept_until(Phase::LameDuck, listener, move |stream, peer| {
                mqtt.clone().accept(stream, peer);
            })
            .await;
    }

    fn accept(self: Arc<Self>, stream: TcpStream, peer: SocketAddr) {
        let Some(options) = self.options() else {
            return;
        };
        let cid = self.router.next_id();
        let Some(tls) = options.tls.clone() else {
            super::serve(self, Io::Plain(stream), cid, peer);
            return;
        };
        tokio::spawn(async move {
            if let Some(io) = self.negotiate_tls(stream, &tls, cid, peer).await {
                super::serve(self, io, cid, peer);
            }
        });
    }

    async fn negotiate_tls(
        &self,
        stream: TcpStream,
        tls: &TlsOptions,
        cid: u64,
        peer: SocketAddr,
    ) -> Option<Io> {
        let _memory = self.shared.charge_handshake_task();
        if tls.allow_non_tls && timeout(tls.timeout, speaks_tls(&stream)).await != Ok(true) {
            return Some(Io::Plain(stream));
        }
        let limit = tls.connection_rate_limit;
        if limit.is_some_and(|limit| !self.handshakes.allows(limit)) {
            return None;
        }
        let io = self.shared.accept_tls(stream, tls, cid, peer).await;
        if io.is_none() {
            self.shared
                .record_rejected(cid, peer, CloseReason::TlsHandshakeError);
        }
        io
    }
}
