//! MQTT connections: the I/O around [`::mqtt::connection::Machine`].
//!
//! - `listener`: a new connection, until its session starts.
//! - `session`: the [`crate::drive::Protocol`], with the login and the store's events.
//! - `host`: the state machine's access to routing and permissions.
//! - `reasons`: MQTT's reason codes and monitoring's close reasons.
//! - `relay`: the connection to an account's session store.
//! - `window`: the limit on the requests that wait for the stores.
//! - `capture`: writes to the streams that capture publishes.

mod capture;
mod host;
mod listener;
mod reasons;
mod relay;
mod session;
mod window;

use std::{
    net::SocketAddr,
    sync::{Arc, OnceLock},
    time::Duration,
};

use ::mqtt::capture::Streams;
use routing::protocol_log;
use wire::CloseReason;

use self::{relay::Relays, session::Session};
use arc_swap::ArcSwapOption;

use crate::{
    accept::Io,
    drive::Driver,
    leaf::Leaves,
    login::kind_of,
    options::MqttOptions,
    route::Routes,
    shared::{Phase, Shared},
};
use routing::{Router, rate::Rate};

/// Time for CONNECT where no authentication timeout applies.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The limit on connections beyond `max_connections` that are kept open until their CONNECT, so that they can be
/// refused in their own protocol version. Any more are closed at once.
const REFUSALS_MAX: usize = 1024;
const DISCONNECT_POLL: Duration = Duration::from_millis(10);

pub struct Mqtt {
    router: Arc<Router>,
    shared: Arc<Shared>,
    routes: Arc<Routes>,
    leaves: Arc<Leaves>,
    options: ArcSwapOption<MqttOptions>,
    relays: Relays,
    streams: OnceLock<Arc<dyn Streams>>,
    pub(crate) handshakes: Rate,
}

impl Mqtt {
    pub(crate) fn new(
        shared: &Arc<Shared>,
        routes: &Arc<Routes>,
        leaves: &Arc<Leaves>,
    ) -> Arc<Mqtt> {
        Arc::new(Mqtt {
            router: shared.router.clone(),
            shared: shared.clone(),
            routes: routes.clone(),
            leaves: leaves.clone(),
            options: ArcSwapOption::from(shared.options().mqtt.clone().map(Arc::new)),
            relays: Relays::default(),
            streams: OnceLock::new(),
            handshakes: Rate::new(),
        })
    }

    /// Provides the streams that may capture publishes, once.
    pub fn attach_streams(&self, streams: Arc<dyn Streams>) {
        self.streams.set(streams).ok();
    }

    /// The streams that acknowledgements wait for. A server without JetStream knows none.
    fn local_streams(&self) -> Option<Arc<dyn Streams>> {
        let has_jetstream = self.options.load().as_ref()?.has_jetstream;
        self.streams.get().filter(|_| has_jetstream).cloned()
    }

    /// Closes all MQTT connections for a shutdown. Resolves when their stores have committed that, and with it their wills.
    pub async fn disconnect_all(&self) {
        while self.relays.have_connections() {
            self.shared.advance(Phase::LameDuck);
            for client in self
                .router
                .clients
                .lock()
                .values()
                .filter(|it| it.is_mqtt() && !it.is_closed())
            {
                client.close(CloseReason::ServerShutdown);
            }
            tokio::time::sleep(DISCONNECT_POLL).await;
        }
    }
}

/// Starts the task of a connection whose TLS or WebSocket handshake is done.
pub(crate) fn serve(mqtt: Arc<Mqtt>, io: Io, cid: u64, peer: SocketAddr) {
    let Some(options) = mqtt.options() else {
        return;
    };
    let endpoint = io.into_endpoint(&mqtt.shared, cid, peer, Box::default());
    let connection = endpoint.connection.clone();
    connection.set_mqtt();
    let limits = mqtt.shared.limits();
    let timeout = match options.configured.authorization.timeout() {
        Some(timeout) => timeout,
        None if mqtt
            .shared
            .authenticator()
            .auth_required_of(kind_of(&connection)) =>
        {
            limits.auth_timeout
        }
        None => CONNECT_TIMEOUT,
    };
    connection.set_deadline_ms(timeout.as_millis() as u64);
    let excess = mqtt
        .router
        .add_client(&connection)
        .checked_sub(limits.max_connections);
    if excess.is_some_and(|excess| excess >= REFUSALS_MAX) {
        connection.close(CloseReason::MaxConnectionsExceeded);
    }
    if mqtt.shared.phase() == Phase::Stopped {
        connection.close(CloseReason::ServerShutdown);
    }
    tracing::debug!(
        "{} - Client connection created",
        protocol_log::name(&connection)
    );
    let session = Session::new(mqtt.clone(), connection, options, excess.is_some());
    task_cpu::spawn(
        "mqtt_client",
        Driver::new(endpoint, session, &mqtt.shared).run(),
    );
}
