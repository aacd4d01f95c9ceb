//! The protocol of one gateway connection, outbound or inbound.

use std::{io, sync::Arc};

use routing::{
    connection::{Connection, traits},
    delivery::OriginKind,
    link::{Dialect, Link, inbound::InboundByAccount, subscriptions::RemoteSubscriptions},
    policy::LinkKind,
    protocol_log,
    reply_routes::digest,
};
use wire::{
    CloseReason, ConnectOptions, Error, ServerInfo,
    route::{self, Interest, Op, Parsed},
};

use super::{Entry, GatewayOptions, Gateways};
use crate::{
    drive::{Driver, InboundBudget, Next, Protocol},
    link::{self, Handshake, LinkSession, RemoteServer, jetstream},
    login::servers::Rules,
    shared::Phase,
};

/// Pending bytes for another cluster at which the connection is overloaded.
const PENDING_BYTES_MAX: usize = 256 * 1024 * 1024;

pub(super) struct GatewaySession {
    gateways: Arc<Gateways>,
    connection: Arc<Connection>,
    limits: route::Limits,
    /// The other cluster; empty until an inbound connection names it.
    cluster: String,
    state: State,
    error: Option<String>,
    has_warned_of_foreign_jetstream: bool,
}

enum State {
    Unauthenticated,
    /// Inbound, after `CONNECT` and before `INFO`.
    Authorized(Box<ConnectOptions>),
    Inbound {
        options: Box<ConnectOptions>,
        link: Arc<Link>,
        messages: InboundByAccount,
    },
    Outbound(RemoteSubscriptions),
}

/// Serves an inbound connection on the gateway port.
pub(super) async fn accept(gateways: Arc<Gateways>, handshake: Handshake) {
    let Some(options) = gateways.options() else {
        return;
    };
    let peer = handshake.peer;
    match Box::pin(greet(&gateways, &options, handshake)).await {
        Ok(handshake) => {
            let driver = GatewaySession::start(&gateways, handshake, false, |_| {});
            let limit_ms = options.configured.authentication_timeout().as_millis() as u64;
            driver.connection().set_deadline_ms(limit_ms);
            driver.run().await;
        }
        // A port probe is not an error.
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {}
        Err(error) => gateways
            .shared
            .log_link_error(format_args!("{peer} - Gateway handshake failed: {error}")),
    }
}

async fn greet(
    gateways: &Gateways,
    options: &GatewayOptions,
    mut handshake: Handshake,
) -> io::Result<Handshake> {
    if let Some(tls) = &options.tls {
        handshake = handshake
            .accept_tls(&gateways.shared, &tls.server, tls.timeout)
            .await?;
    }
    handshake.write_info(&gateways.info(options)).await?;
    Ok(handshake)
}

impl GatewaySession {
    /// Starts the session of a connection on which `CONNECT` and `INFO` have been sent.
    pub fn outbound(
        gateways: &Arc<Gateways>,
        handshake: Handshake,
        info: &ServerInfo,
    ) -> Driver<GatewaySession> {
        GatewaySession::start(gateways, handshake, true, |session| {
            let link = session.establish(info);
            gateways.router.mesh().add_outbound_gateway(link.clone());
            session.state = State::Outbound(RemoteSubscriptions::new(link));
            session.update_addresses(info);
            gateways.record_error(&info.gateway, String::new());
            let label = protocol_log::name(&session.connection);
            tracing::info!(
                "{label} - Outbound gateway connection to {:?} ({:?}) registered",
                info.gateway,
                info.server_id
            );
            gateways.routes.announce();
            gateways.announce();
            gateways.shared.notify_link_change();
        })
    }

    fn start(
        gateways: &Arc<Gateways>,
        handshake: Handshake,
        is_outbound: bool,
        prepare: impl FnOnce(&mut GatewaySession),
    ) -> Driver<GatewaySession> {
        let (endpoint, unread) = handshake.finish(
            &gateways.shared,
            gateways.router.next_id(),
            OriginKind::Gateway,
            PENDING_BYTES_MAX,
            "",
        );
        let connection = endpoint.connection.clone();
        let entry = Entry {
            connection: connection.clone(),
            is_outbound,
            remote: None,
        };
        gateways
            .table
            .lock()
            .connections
            .insert(connection.id, entry);
        if gateways.shared.phase() == Phase::Stopped {
            connection.close(CloseReason::ServerShutdown);
        }
        let mut session = GatewaySession {
            gateways: gateways.clone(),
            connection,
            // An unauthenticated peer cannot make this server buffer a message.
            limits: route::Limits {
                max_payload: 0,
                ..route::Limits::default()
            },
            cluster: String::new(),
            state: State::Unauthenticated,
            error: None,
            has_warned_of_foreign_jetstream: false,
        };
        prepare(&mut session);
        Driver::new(endpoint, session, &gateways.shared).with_leftover(unread)
    }

    fn establish(&mut self, info: &ServerInfo) -> Arc<Link> {
        let remote = RemoteServer::of(info, &info.gateway);
        let link = Arc::new(Link {
            connection: self.connection.clone(),
            kind: LinkKind::Gateway,
            dialect: Dialect::Gateway {
                local_name: self
                    .gateways
                    .options()
                    .map_or(String::new(), |options| options.name.clone()),
                switched: Default::default(),
            },
            filter: jetstream::gateway_filter(&remote),
            has_headers: info.headers,
            reply_hash: digest(info.gateway.as_bytes()),
        });
        self.cluster.clone_from(&info.gateway);
        self.limits.max_payload = PENDING_BYTES_MAX;
        self.connection.facts.lock().name = info.server_name.as_str().into();
        self.connection.set_deadline_ms(u64::MAX);
        self.connection.set_trait(traits::INTRODUCED, true);
        self.connection
            .set_trait(traits::NOTICES, info.weir_link >= link::VERSION_WITH_PAUSES);
        if let Some(entry) = self
            .gateways
            .table
            .lock()
            .connections
            .get_mut(&self.connection.id)
        {
            entry.remote = Some(remote);
        }
        link
    }

    /// Replaces a cluster's gossiped addresses with those that it advertises itself.
    fn update_addresses(&self, info: &ServerInfo) {
        if let Some(cluster) = self.gateways.table.lock().clusters.get_mut(&self.cluster)
            && !info.gateway_urls.is_empty()
        {
            cluster.discovered = link::discovered(&info.gateway_urls).collect();
        }
    }

    fn info(&mut self, info: &ServerInfo) -> Result<(), Error> {
        match &mut self.state {
            State::Unauthenticated => return Err(Error::AuthorizationViolation),
            State::Authorized(options) if options.gateway != info.gateway => {
                return Err(Error::Malformed { verb: "INFO" });
            }
            State::Authorized(options) => {
                let options = std::mem::take(options);
                self.gateways.check_server_name(&info.server_name)?;
                self.register_inbound(options, info);
            }
            State::Inbound { .. } => {}
            State::Outbound(_) if info.gateway == self.cluster => self.update_addresses(info),
            State::Outbound(_) if info.gateway_cmd == wire::gateway::GOSSIP => {
                self.gateways.discover(&info.gateway, &info.gateway_urls);
            }
            State::Outbound(_) => {}
        }
        Ok(())
    }

    fn register_inbound(&mut self, options: Box<ConnectOptions>, info: &ServerInfo) {
        let link = self.establish(info);
        let gateways = &self.gateways;
        let mesh = gateways.router.mesh();
        let label = protocol_log::name(&self.connection);
        tracing::info!(
            "{label} - Inbound gateway connection from {:?} ({:?}) registered",
            info.gateway,
            info.server_id
        );
        mesh.add_listener(link.clone());
        mesh.announce_all(&link, &gateways.router.accounts());
        gateways.discover(&info.gateway, &info.gateway_urls);
        let table = gateways.table.lock();
        let entry = table.connections.get(&self.connection.id).cloned();
        drop(table);
        gateways.announce_to(entry.as_slice());
        gateways.shared.notify_link_change();
        self.state = State::Inbound {
            options,
            link,
            messages: InboundByAccount::default(),
        };
    }

    fn subscribe(&mut self, interest: &Interest<'_>) -> Result<(), Error> {
        let name = std::str::from_utf8(interest.account.as_deref().unwrap_or_default());
        let (State::Outbound(subscriptions), Ok(name), None) =
            (&mut self.state, name, interest.origin)
        else {
            return Err(Error::Malformed { verb: "RS+" });
        };
        if jetstream::is_foreign_clustering(&interest.subject)
            && self.gateways.shared.jetstream().is_on
            && !std::mem::replace(&mut self.has_warned_of_foreign_jetstream, true)
        {
            tracing::error!(
                "Gateway {:?} runs nats-server's JetStream, which cannot form one system with Weir's. Only core NATS crosses this gateway; use a leafnode and domains to share streams",
                self.cluster
            );
        }
        subscriptions.add(&self.gateways.router.known_account(name), interest);
        Ok(())
    }

    async fn authorize(&self, connect: &ConnectOptions) -> Result<(), Error> {
        let options = self.gateways.options().ok_or(Error::WrongPort)?;
        if connect.gateway.is_empty() {
            return Err(Error::WrongPortGateway);
        }
        let certificates = self.connection.certificates();
        let rules = Rules {
            tls: options.tls.as_ref(),
            admits: options.admits.as_ref(),
            user: options.user.as_ref(),
        };
        let passwords = &self.gateways.passwords;
        if !passwords
            .admit(rules, &certificates, &connect.user, &connect.pass)
            .await
        {
            return Err(Error::AuthorizationViolation);
        }
        match options.allows(&connect.gateway) {
            true => Ok(()),
            false => Err(Error::LinkRefused {
                text: format!("Connection to gateway {:?} rejected", options.name),
                reason: CloseReason::WrongGateway,
            }),
        }
    }
}

impl LinkSession for GatewaySession {
    fn connection(&self) -> &Arc<Connection> {
        &self.connection
    }

    #[inline]
    fn parse<'a>(&self, buf: &'a [u8]) -> Result<Parsed<'a>, Error> {
        route::parse(buf, &self.limits)
    }

    #[inline]
    fn handle_op(&mut self, op: Op<'_>) -> Result<Option<Next>, Error> {
        match (op, &mut self.state) {
            (Op::Msg(message), State::Inbound { link, messages, .. })
                if message.origin.is_none() =>
            {
                messages.receive(&self.gateways.router, link, &message);
            }
            (Op::Err(text), _) => {
                self.record_error(link::peer_error(text));
                self.connection.close(CloseReason::ClientClosed);
            }
            (Op::Connect(json), State::Unauthenticated) => {
                return Ok(Some(Next::Login(link::parse_connect(json)?)));
            }
            (_, State::Unauthenticated) => return Err(Error::AuthorizationViolation),
            (Op::Info(json), _) => self.info(&link::parse_info(json)?)?,
            (Op::Sub(interest), _) => self.subscribe(&interest)?,
            (Op::Unsub(interest), State::Outbound(subscriptions)) => {
                subscriptions.remove(&interest)
            }
            (Op::Pause(interest) | Op::Resume(interest), State::Outbound(subscriptions)) => {
                subscriptions.set_paused(&interest, matches!(op, Op::Pause(_)));
            }
            (Op::Msg(_) | Op::Unsub(_) | Op::Pause(_) | Op::Resume(_) | Op::Connect(_), _) => {
                return Err(Error::UnknownOperation);
            }
            // Whole accounts are switched off only in optimistic mode.
            (
                Op::AccountSub(_)
                | Op::AccountUnsub(_)
                | Op::Ping
                | Op::Pong
                | Op::Ok
                | Op::Invalid,
                _,
            ) => {}
        }
        Ok(None)
    }

    fn record_error(&mut self, text: String) {
        self.error.get_or_insert(text);
    }
}

impl Protocol for GatewaySession {
    fn inbound_budget(&self) -> InboundBudget<'_> {
        match self.state {
            State::Unauthenticated => InboundBudget::Anonymous,
            _ => InboundBudget::Unmetered,
        }
    }

    fn process(&mut self, buf: &[u8]) -> (usize, Next) {
        self.process_operations(buf)
    }

    async fn login(&mut self, options: Option<Box<ConnectOptions>>) -> Result<(), Next> {
        let options = options.unwrap_or_default();
        self.authorize(&options)
            .await
            .map_err(|error| self.fail(&error))?;
        self.state = State::Authorized(options);
        Ok(())
    }

    /// Passwords, pinned certificates and the allowed clusters may have changed.
    async fn reauthenticate(&mut self) -> Result<(), Next> {
        let (State::Authorized(options) | State::Inbound { options, .. }) = &self.state else {
            return Ok(());
        };
        self.authorize(options)
            .await
            .map_err(|error| self.fail(&error))
    }

    // Client limits do not apply to gateways.
    fn refresh_limits(&mut self) {}

    fn stalls_on_slow_consumers(&self) -> bool {
        // One slow client must not hold up every other client's messages.
        false
    }

    fn end(&mut self) {
        let (gateways, connection) = (&self.gateways, &self.connection);
        connection.close(CloseReason::ClientClosed);
        gateways.router.mesh().forget(connection);
        gateways.table.lock().connections.remove(&connection.id);
        let (label, reason) = (protocol_log::name(connection), connection.close_reason());
        if let Some(error) = &self.error {
            gateways
                .shared
                .log_link_error(format_args!("{label} - Gateway Error '{error}'"));
        }
        gateways.shared.add_to_totals(connection, reason);
        if let State::Outbound(subscriptions) = &mut self.state {
            subscriptions.clear();
            gateways.record_error(
                &self.cluster,
                self.error
                    .take()
                    .unwrap_or_else(|| reason.name().to_owned()),
            );
            gateways.routes.announce();
        }
        if connection.has_trait(traits::INTRODUCED) {
            tracing::info!(gateway = ?self.cluster, "{label} - Gateway connection closed: {}", reason.name());
            gateways.shared.notify_link_change();
        }
    }
}
