//! The protocol of one route.

use std::sync::{Arc, atomic::Ordering};

use routing::{
    batch,
    connection::{Connection, signal, traits},
    link::{
        Dialect, Link, filter::Filter, inbound::InboundByAccount, pulls::ForwardedPulls,
        subscriptions::RemoteSubscriptions,
    },
    policy::LinkKind,
    protocol_log,
    reply_routes::digest,
};
use wire::{
    CloseReason, ConnectOptions, Error, encode,
    route::{self, Interest, Op, Parsed},
};

use super::{
    ClusterChange, Routes,
    info::PeerInfo,
    lost_pulls, nats_server,
    pool::Assignment,
    table::{Peer, Registration, Route},
};

use crate::{
    compressed::CurrentLevel,
    drive::{InboundBudget, Next, Protocol},
    link::{VERSION_WITH_PAUSES, parse_connect, peer_error},
    shared::Phase,
};

/// Interest that may arrive before the INFO with which the peer registers the route, in bytes.
const EARLY_BYTES_MAX: usize = 16 << 20;

/// This server's side of a route.
#[derive(Clone, Debug)]
pub(super) enum Role {
    Dialled {
        is_configured: bool,
        assignment: Arc<Assignment>,
    },
    Accepted,
}

pub(super) struct RouteSession {
    routes: Arc<Routes>,
    connection: Arc<Connection>,
    role: Role,
    limits: route::Limits,
    /// The peer may register: this server dialled it, or it presented valid credentials.
    authorized: bool,
    /// The user and password that the peer presented.
    credentials: Option<(String, String)>,
    level: Option<Arc<CurrentLevel>>,
    /// The peer and the connection's assignment, once the route is registered.
    peer: Option<(PeerInfo, Arc<Assignment>)>,
    /// A nats-server that has not shown yet that it keeps this connection.
    unconfirmed: Option<Box<PeerInfo>>,
    is_dialled_by_nats_server: bool,
    /// It is about to be closed, and what it sends is ignored.
    is_refused: bool,
    /// Present once the route is registered.
    link: Option<(Arc<Link>, RemoteSubscriptions)>,
    /// Operations received before the registration.
    early: Vec<u8>,
    inbound: InboundByAccount,
    in_messages: u64,
    in_bytes: u64,
}

impl Protocol for RouteSession {
    fn inbound_budget(&self) -> InboundBudget<'_> {
        match self.authorized {
            true => InboundBudget::Unmetered,
            false => InboundBudget::Anonymous,
        }
    }

    fn process(&mut self, buf: &[u8]) -> (usize, Next) {
        let mut done = 0;
        let next = loop {
            match route::parse(&buf[done..], &self.limits) {
                Ok(Parsed::Complete { op, consumed }) => {
                    let bytes = &buf[done..done + consumed];
                    done += consumed;
                    match self.handle_op(op, bytes) {
                        Ok(None) => {}
                        Ok(Some(next)) => break next,
                        Err(error) => break self.fail(&error),
                    }
                    if self.connection.is_closed() {
                        break Next::Close;
                    }
                }
                Ok(Parsed::Incomplete { needed }) => break Next::Read { needed },
                Err(Error::MaxPayload) if !self.authorized => {
                    break self.fail(&Error::AuthorizationViolation);
                }
                Err(error) => break self.fail(&error),
            }
        };
        self.connection
            .in_messages
            .store(self.in_messages, Ordering::Relaxed);
        self.connection
            .in_bytes
            .store(self.in_bytes, Ordering::Relaxed);
        protocol_log::received(&self.connection, &buf[..done]);
        (done, next)
    }

    async fn login(&mut self, options: Option<Box<ConnectOptions>>) -> Result<(), Next> {
        let options = options.unwrap_or_default();
        self.is_dialled_by_nats_server = nats_server::has_sent(&options);
        let ConnectOptions { user, pass, .. } = *options;
        self.credentials = Some((user, pass));
        self.authorize().await
    }

    /// Passwords, pinned certificates and permissions may have changed.
    async fn reauthenticate(&mut self) -> Result<(), Next> {
        if !self
            .routes
            .accepts_certificates(&self.connection.certificates())
        {
            self.connection.close(CloseReason::TlsHandshakeError);
            return Err(Next::Close);
        }
        self.authorize().await?;
        if let (Some((_, interest)), Some(cluster)) = (&mut self.link, self.routes.options()) {
            batch::run(|| interest.set_permissions(cluster.permissions.clone()));
        }
        Ok(())
    }

    // Client limits do not apply to routes.
    fn refresh_limits(&mut self) {}

    fn stalls_on_slow_consumers(&self) -> bool {
        // One slow client must not hold up every other client's messages.
        false
    }

    fn end(&mut self) {
        self.connection.close(CloseReason::ClientClosed);
        if let Some((link, mut interest)) = self.link.take() {
            interest.clear();
            if self.routes.shared.phase() != Phase::Stopped {
                lost_pulls::report(link);
            }
        }
        let Some((info, assignment)) = self.peer.take() else {
            return;
        };
        let reason = self.connection.close_reason();
        self.routes.shared.add_to_totals(&self.connection, reason);
        let routes = self.routes.clone();
        if !assignment.is_first() {
            tracing::debug!(peer = %info.server_name, reason = reason.name(), "route connection closed");
            routes.detach(&info.server_id, &self.connection);
            return;
        }
        if let Some(peer) = routes.unregister(&self.connection, &info.server_id) {
            let (label, reason) = (protocol_log::name(&self.connection), reason.name());
            tracing::info!(server = %info.server_name, "{label} - Router connection closed: {reason}");
            routes.notify(&peer.info, false);
            self.routes.announce();
            self.routes.notify_observers(ClusterChange::ClientUrls);
            self.routes.notify_observers(ClusterChange::LinkUrls);
        }
    }
}

impl RouteSession {
    pub fn new(
        routes: Arc<Routes>,
        connection: Arc<Connection>,
        role: Role,
        level: Option<Arc<CurrentLevel>>,
    ) -> RouteSession {
        let authorized = matches!(role, Role::Dialled { .. });
        let mut limits = route::Limits::default();
        if !authorized {
            limits.max_payload = 0;
            level.iter().for_each(|level| level.set_anonymous(true));
        }
        RouteSession {
            routes,
            connection,
            limits,
            authorized,
            credentials: None,
            role,
            level,
            peer: None,
            unconfirmed: None,
            is_dialled_by_nats_server: false,
            is_refused: false,
            link: None,
            early: Vec::new(),
            inbound: InboundByAccount::default(),
            in_messages: 0,
            in_bytes: 0,
        }
    }

    /// Checks the credentials that the peer presented. A peer that this server dialled has presented none.
    async fn authorize(&mut self) -> Result<(), Next> {
        let Some((user, pass)) = &self.credentials else {
            return Ok(());
        };
        let certificates = self.connection.certificates();
        if !self.routes.admits(&certificates, user, pass).await {
            if self.is_dialled_by_nats_server && self.peer.is_none() {
                tokio::time::sleep(nats_server::REFUSAL_DELAY).await;
            }
            return Err(self.fail(&Error::AuthorizationViolation));
        }
        (self.authorized, self.limits) = (true, route::Limits::default());
        self.level
            .iter()
            .for_each(|level| level.set_anonymous(false));
        Ok(())
    }

    fn handle_op(&mut self, op: Op<'_>, bytes: &[u8]) -> Result<Option<Next>, Error> {
        if let Some(info) = self
            .unconfirmed
            .take_if(|_| matches!(op, Op::Pong | Op::Sub(_) | Op::Msg(_)))
        {
            self.register(*info);
        }
        match op {
            _ if self.is_refused => {}
            Op::Msg(_) | Op::Sub(_) | Op::Unsub(_) | Op::Invalid if !self.authorized => {
                return Err(Error::AuthorizationViolation);
            }
            // The other side's interest may overtake the INFO with which it registers the route.
            Op::Msg(_) | Op::Sub(_) | Op::Unsub(_) if self.link.is_none() => {
                if self.early.len() > EARLY_BYTES_MAX {
                    return Err(Error::Malformed { verb: "INFO" });
                }
                self.early.extend_from_slice(bytes);
            }
            Op::Msg(message) => self.message(&message),
            Op::Sub(interest) => self.subscribe(&interest)?,
            Op::Unsub(interest) => {
                if let Some((_, subscriptions)) = &mut self.link {
                    subscriptions.remove(&interest);
                }
            }
            Op::Pause(interest) | Op::Resume(interest) => {
                if let Some((_, subscriptions)) = &mut self.link {
                    subscriptions.set_paused(&interest, matches!(op, Op::Pause(_)));
                }
            }
            Op::Ping => {
                self.connection.note_ping();
                self.connection.send(0, encode::pong);
            }
            Op::Pong => self.connection.note_pong(),
            Op::Connect(json) => return Ok(Some(Next::Login(connect(json)?))),
            Op::Info(json) => self.info(json)?,
            Op::Ok | Op::Invalid | Op::AccountSub(_) | Op::AccountUnsub(_) => {}
            Op::Err(text) => {
                let (label, text) = (protocol_log::name(&self.connection), peer_error(text));
                if !text.starts_with(nats_server::NO_DEDICATED_ROUTE) {
                    self.routes
                        .shared
                        .log_link_error(format_args!("{label} - Route Error '{text}'"));
                }
                self.connection.close(CloseReason::ClientClosed);
            }
        }
        Ok(None)
    }

    fn fail(&self, error: &Error) -> Next {
        if let Some(text) = error.text() {
            self.connection
                .send(text.len(), |out| encode::err(out, &text));
        }
        tracing::warn!(peer = %self.connection.peer, %error, "closing route after an error");
        self.connection.close(error.close_reason());
        Next::Close
    }

    fn info(&mut self, json: &[u8]) -> Result<(), Error> {
        let malformed = |_| Error::Malformed { verb: "INFO" };
        let info = PeerInfo::parse(json, self.connection.peer).map_err(malformed)?;
        if !self.authorized {
            return Err(Error::AuthorizationViolation);
        }
        if info.is_irrelevant {
            return Ok(());
        }
        let known = self
            .peer
            .as_ref()
            .map(|(known, _)| known)
            .or(self.unconfirmed.as_deref());
        if known.is_some_and(|known| known.is_nats_server && known.server_id != info.server_id) {
            self.dial_if_unknown(&info.server_id, &info.address);
            return Ok(());
        }
        if self.routes.refuses_jetstream_of(&info) {
            self.refuse_jetstream();
            return Ok(());
        }
        if !self.routes.admit_to_cluster(&info) {
            tracing::warn!(peer = %self.connection.peer, cluster = %info.cluster, "route rejected: cluster name mismatch");
            self.connection.close(CloseReason::ClusterNameConflict);
            return Ok(());
        }
        if info.server_id == self.routes.shared.options().server.server_id {
            self.connection.close(CloseReason::DuplicateRoute);
            return Ok(());
        }
        match &self.peer {
            None if self.unconfirmed.is_some() => {}
            None if info.is_nats_server => self.request_confirmation(info),
            None => {
                self.register(info);
                self.replay_early()?;
            }
            Some((known, _)) if known.server_id == info.server_id => self.update(info),
            Some(_) => return Err(Error::AuthorizationViolation),
        }
        Ok(())
    }

    fn refuse_jetstream(&mut self) {
        self.is_refused = true;
        let connection = self.connection.clone();
        tokio::spawn(async move {
            tokio::time::sleep(nats_server::REFUSAL_DELAY).await;
            let text = nats_server::JETSTREAM_REFUSAL;
            connection.send(text.len(), |out| encode::err(out, text));
            connection.close(CloseReason::RouteRemoved);
        });
    }

    /// See [`nats_server`].
    fn request_confirmation(&mut self, info: PeerInfo) {
        if self.level.is_some() && matches!(self.role, Role::Dialled { .. }) {
            self.routes.send_info(&self.connection);
        }
        self.connection.send(0, encode::ping);
        self.unconfirmed = Some(Box::new(info));
    }

    fn register(&mut self, info: PeerInfo) {
        let server = &self.routes.shared.options().server;
        if info.server_name == server.server_name {
            tracing::error!("Remote server has a duplicate name: {:?}", info.server_name);
            self.connection.close(CloseReason::DuplicateServerName);
            return;
        }
        let own_id = server.server_id.clone();
        let (dialler, is_configured, assignment) = match &self.role {
            Role::Dialled {
                is_configured,
                assignment,
            } => (own_id.clone(), *is_configured, assignment.clone()),
            Role::Accepted => {
                let assignment = Arc::new(info.assignment.clone());
                (info.server_id.clone(), false, assignment)
            }
        };
        let carried = assignment.clone();
        let link = Arc::new(Link {
            connection: self.connection.clone(),
            kind: LinkKind::Route,
            dialect: Dialect::Route {
                carries: Box::new(move |account, hash| carried.carries(account, hash)),
                knows_sites: info.knows_sites,
                is_nats_server: info.is_nats_server,
                pulls: ForwardedPulls::default(),
            },
            filter: Filter::default(),
            has_headers: true,
            reply_hash: digest(info.server_id.as_bytes()),
        });
        let route = Route {
            connection: self.connection.clone(),
            link: link.clone(),
            assignment: assignment.clone(),
            level: self.level.clone(),
        };
        if !assignment.is_first() {
            self.attach(info, &dialler, &route);
            return;
        }
        let peer = Peer {
            info: info.clone(),
            dialler,
            is_configured,
            first: route,
            others: Vec::new(),
        };
        let registration = self.routes.register(&own_id, peer);
        if registration == Registration::Duplicate {
            self.connection.close(CloseReason::DuplicateRoute);
            return;
        }
        self.activate(&info, assignment, link);
        if registration == Registration::New {
            let label = protocol_log::name(&self.connection);
            tracing::info!(server = %info.server_name, "{label} - Route connection created");
            self.routes.notify(&info, true);
            self.routes.gossip_to_nats_servers(&info);
        }
        // This is also the reply on which the peer registers the route.
        self.routes.announce();
        self.send_interest();
        self.routes.notify_observers(ClusterChange::ClientUrls);
        self.routes.notify_observers(ClusterChange::LinkUrls);
        self.routes.notify_observers(ClusterChange::Gateways);
        self.dial_unknown(&info);
    }

    /// Registers an additional connection to a connected server.
    fn attach(&mut self, info: PeerInfo, dialler: &str, route: &Route) {
        let routes = &self.routes;
        if !routes.attach(&info.server_id, dialler, route) {
            self.connection.close(CloseReason::DuplicateRoute);
            return;
        }
        self.activate(&info, route.assignment.clone(), route.link.clone());
        if matches!(self.role, Role::Accepted) {
            // The peer registers the connection when it receives this INFO.
            self.routes.send_info(&self.connection);
        }
        self.send_interest();
    }

    fn activate(&mut self, info: &PeerInfo, assignment: Arc<Assignment>, link: Arc<Link>) {
        let mut subscriptions = RemoteSubscriptions::new(link.clone());
        if let Some(cluster) = self.routes.options() {
            subscriptions.set_permissions(cluster.permissions.clone());
        }
        self.link = Some((link, subscriptions));
        self.connection.set_trait(traits::INTRODUCED, true);
        self.connection
            .set_trait(traits::NOTICES, info.link_version >= VERSION_WITH_PAUSES);
        if let Some(level) = &self.level {
            level.set_peer_version(info.link_version);
        }
        // A reload during the handshake did not see this connection.
        self.connection.signal(signal::REAUTHENTICATE);
        self.connection.facts.lock().name = info.server_name.as_str().into();
        if self.routes.shared.phase() == Phase::Stopped {
            self.connection.close(CloseReason::ServerShutdown);
        }
        self.peer = Some((info.clone(), assignment));
    }

    /// Sends this server's whole interest, as far as the connection carries it.
    fn send_interest(&self) {
        if let Some((link, _)) = &self.link {
            self.routes
                .router
                .mesh()
                .announce_all(link, &self.routes.router.accounts());
        }
    }

    fn replay_early(&mut self) -> Result<(), Error> {
        let early = std::mem::take(&mut self.early);
        let mut rest = &early[..];
        while self.link.is_some()
            && let Parsed::Complete { op, consumed } = route::parse(rest, &self.limits)?
        {
            self.handle_op(op, &[])?;
            rest = &rest[consumed..];
        }
        Ok(())
    }

    fn subscribe(&mut self, interest: &Interest<'_>) -> Result<(), Error> {
        let name = std::str::from_utf8(interest.account.as_deref().unwrap_or_default());
        let name = name.map_err(|_| Error::Malformed { verb: "RS+" })?;
        if let Some((_, subscriptions)) = &mut self.link {
            subscriptions.add(&self.routes.router.account(name), interest);
        }
        Ok(())
    }

    fn update(&mut self, mut info: PeerInfo) {
        if let Some(identity) = &info.new_leaf {
            for observer in self.routes.observers() {
                observer.leaf_connected(identity);
            }
            return;
        }
        let Some((known, _)) = &mut self.peer else {
            return;
        };
        if info.is_nats_server {
            // Only its first INFO names the mode.
            info.compression.clone_from(&known.compression);
        }
        let known = std::mem::replace(known, info.clone());
        let routes = &self.routes;
        if !routes.update(&self.connection, &info) {
            return;
        }
        if known.extra != info.extra {
            routes.notify(&info, true);
        }
        if known.compression != info.compression {
            routes.renegotiate_compression();
        }
        if known.links != info.links {
            self.routes.notify_observers(ClusterChange::Gateways);
        }
        let has_other_websockets = known.ws_connect_urls != info.ws_connect_urls;
        if has_other_websockets
            || known.links.leaf_urls != info.links.leaf_urls
            || known.links.gateway_urls != info.links.gateway_urls
        {
            self.routes.notify_observers(ClusterChange::LinkUrls);
        }
        if has_other_websockets || known.connect_urls != info.connect_urls {
            self.routes.notify_observers(ClusterChange::ClientUrls);
        }
        self.dial_unknown(&info);
    }

    /// Dials the gossiped servers that are not connected yet.
    fn dial_unknown(&self, info: &PeerInfo) {
        for peer in &info.peers {
            self.dial_if_unknown(&peer.id, &peer.address);
        }
    }

    fn dial_if_unknown(&self, server_id: &str, address: &str) {
        let is_known = server_id == self.routes.shared.options().server.server_id
            || self.routes.is_connected(server_id);
        if !is_known && !address.is_empty() {
            self.routes
                .dial_in_background(address.to_owned(), None, false);
        }
    }

    fn message(&mut self, message: &route::Message<'_>) {
        self.in_messages += 1;
        self.in_bytes += message.message.len() as u64;
        if let Some((link, _)) = &self.link {
            self.inbound.receive(&self.routes.router, link, message);
        }
    }
}

/// Parses a server's CONNECT. That of a client or a gateway is rejected, because it is on the wrong port.
fn connect(json: &[u8]) -> Result<Box<ConnectOptions>, Error> {
    let options = parse_connect(json)?;
    if !options.gateway.is_empty() {
        return Err(Error::LinkRefused {
            text: format!(
                "Rejecting connection from gateway {:?} on the Route port",
                options.gateway
            ),
            reason: CloseReason::WrongGateway,
        });
    }
    match options.lang.is_empty() {
        true => Ok(options),
        false => Err(Error::WrongPortRoute),
    }
}
