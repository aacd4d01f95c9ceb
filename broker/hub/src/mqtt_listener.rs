//! New MQTT connections, up to the point where their session takes over.

use std::{collections::BTreeMap, net::SocketAddr, sync::Arc, time::Duration};

use routing::account::Account;
use tokio::{
    net::{TcpListener, TcpStream},
    time::timeout,
};
use wire::CloseReason;

use crate::{
    hub::{Hub, Phase},
    listener::{Io, speaks_tls},
    mqtt,
    options::TlsOptions,
};

/// The MQTT listener and its sessions.
#[derive(Clone)]
pub struct MqttOptions {
    /// Over WebSocket, that listener's TLS applies instead.
    pub tls: Option<TlsOptions>,
    /// Time for CONNECT in place of that of the other clients.
    pub auth_timeout: Option<Duration>,
    /// Time after which an unacknowledged message is sent again to an MQTT 3.1.1 client.
    pub ack_wait: Duration,
    /// Unacknowledged QoS 1 and 2 messages of one session.
    pub max_ack_pending: u16,
    pub max_session_expiry: Option<Duration>,
    pub reject_qos2_publish: bool,
    pub downgrade_qos2_subscribe: bool,
    /// Replicas of a new session store; 0 = up to three.
    pub replicas: usize,
    /// How long a CONNECT waits for the session store.
    pub api_timeout: Duration,
    /// This server's JetStream domain, even if its JetStream is off; empty for none.
    pub own_domain: String,
    /// The domain that holds the sessions of accounts without an entry in `account_domains`.
    pub domain: Option<String>,
    pub account_domains: BTreeMap<String, String>,
}

impl Default for MqttOptions {
    fn default() -> MqttOptions {
        MqttOptions {
            tls: None,
            auth_timeout: None,
            ack_wait: Duration::from_secs(30),
            max_ack_pending: 1024,
            max_session_expiry: None,
            reject_qos2_publish: false,
            downgrade_qos2_subscribe: false,
            replicas: 0,
            api_timeout: Duration::from_secs(5),
            own_domain: String::new(),
            domain: None,
            account_domains: BTreeMap::new(),
        }
    }
}

impl Hub {
    /// The MQTT options for new connections; `None` = MQTT is not served.
    pub fn mqtt(&self) -> Option<Arc<MqttOptions>> {
        self.mqtt.load_full()
    }

    /// Replaces the MQTT options. Live connections keep what they have.
    pub fn set_mqtt(&self, options: Option<MqttOptions>) {
        self.mqtt.store(options.map(Arc::new));
    }

    /// The JetStream domain that holds an account's sessions, and whether it is behind a leafnode link. `None` while the link
    /// that would tell is down.
    pub(crate) fn mqtt_store(
        &self,
        options: &MqttOptions,
        account: &Account,
    ) -> Option<(String, bool)> {
        let of_account = options.account_domains.get(account.name());
        let named = of_account.filter(|domain| !domain.is_empty());
        let named = named.or(options.domain.as_ref());
        let own = &options.own_domain;
        let is_in_cluster = self.jetstream().is_on || self.routes.have_jetstream();
        let hub = || self.hub_domain(account);
        let has_hub = || !self.leafnodes().remotes.is_empty() || hub().is_some();
        // An account with a `default_js_domain` has no JetStream here.
        let uses_hub = (!is_in_cluster || of_account.is_some()) && has_hub();
        match named {
            Some(named) => Some((named.clone(), uses_hub || named != own)),
            None if uses_hub => Some((hub()?, true)),
            None => Some((own.clone(), false)),
        }
    }

    /// Accepts MQTT clients until lame duck mode or shutdown closes the listener.
    pub async fn serve_mqtt(self: &Arc<Self>, listener: TcpListener) {
        let hub = self.clone();
        self.accept_until(Phase::LameDuck, listener, move |stream, peer| {
            hub.clone().welcome_mqtt(stream, peer);
        })
        .await;
    }

    fn welcome_mqtt(self: Arc<Self>, stream: TcpStream, peer: SocketAddr) {
        let Some(options) = self.mqtt() else {
            return;
        };
        // Small messages must not wait for each other; a socket that refuses the option works too.
        let _ = stream.set_nodelay(true);
        let cid = self.next_id();
        let Some(tls) = options.tls.clone() else {
            mqtt::serve(self, Io::Plain(stream), cid, peer);
            return;
        };
        tokio::spawn(async move {
            if let Some(io) = self.secure_mqtt(stream, &tls, cid, peer).await {
                mqtt::serve(self, io, cid, peer);
            }
        });
    }

    async fn secure_mqtt(
        &self,
        stream: TcpStream,
        tls: &TlsOptions,
        cid: u64,
        peer: SocketAddr,
    ) -> Option<Io> {
        if tls.allow_non_tls && timeout(tls.timeout, speaks_tls(&stream)).await != Ok(true) {
            return Some(Io::Plain(stream));
        }
        let limit = tls.connection_rate_limit;
        if limit.is_some_and(|limit| !self.mqtt_handshakes.allows(limit)) {
            return None;
        }
        let io = self.accept_tls(stream, tls, cid, peer).await;
        if io.is_none() {
            self.turned_away(cid, peer, CloseReason::TlsHandshakeError);
        }
        io
    }
}
