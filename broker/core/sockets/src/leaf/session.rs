//! The protocol of one leafnode link.

use std::{sync::Arc, time::Duration};

use identity::Login;
use routing::{
    account::Account,
    batch,
    connection::{Connection, traits},
    delivery::OriginKind,
    ingress::Throttle,
    link::{Link, inbound::Inbound, subscriptions::RemoteSubscriptions},
    protocol_log,
    snapshot::{ClosedRecord, snapshot},
};
use wire::{
    CloseReason, ConnectOptions, Error, ServerInfo, encode, leaf,
    route::{self, CONTROL_LINE_FACTOR, Interest, Op, Parsed},
};

use super::{Identity, Negotiated, establish::version, loops::LoopWatch, remotes::Remote};

use super::Leaves;
use crate::{
    drive::{Driver, InboundBudget, Next, Protocol},
    link::{self, Handshake, LinkSession},
    login::max_payload,
    options::Limits,
    shared::{ClientEvent, Phase},
};

/// Time for a hub to answer `CONNECT`, which may include a callout.
pub(super) const ESTABLISH_TIMEOUT: Duration = Duration::from_secs(10);
/// Allowance for the headers that servers add to a message of the maximum size: for imports, traces and JetStream.
const PAYLOAD_SLACK_BYTES: usize = 64 * 1024;
/// Subscriptions of one accepted leafnode where no configured limit is lower.
const SUBSCRIPTIONS_MAX: usize = 1_000_000;
/// The first nats-server that is known to apply `max_payload` to leafnodes. Earlier ones announce it but may accept more.
const LIMITING_VERSION: [u64; 3] = [2, 15, 0];

/// The largest message that an accepted leafnode may send.
pub(super) fn message_limit(login: &Login, account: &Account, server: &Limits) -> usize {
    match max_payload(login, Some(account), server) {
        allowed if allowed == server.max_payload => allowed + PAYLOAD_SLACK_BYTES,
        allowed => allowed,
    }
}

/// The largest message that may be sent to a hub that announces only its `max_payload`, as nats-server and older
/// releases do.
pub(super) fn implied_message_limit(hub: &ServerInfo) -> usize {
    match usize::try_from(hub.max_payload) {
        Ok(0) | Err(_) => usize::MAX,
        Ok(bytes) if hub.weir_link > 0 => bytes + PAYLOAD_SLACK_BYTES,
        Ok(_) if version(&hub.version) < LIMITING_VERSION => usize::MAX,
        Ok(bytes) => bytes,
    }
}

pub(super) enum Role {
    Accepted,
    Solicited {
        remote: Arc<Remote>,
        /// The hub's `INFO` before `CONNECT`.
        info: Box<ServerInfo>,
    },
}

pub(super) struct LeafSession {
    pub leaves: Arc<Leaves>,
    pub connection: Arc<Connection>,
    pub role: Role,
    pub compression: Negotiated,
    pub bound: Option<Box<Bound>>,
    max_control_line: usize,
    /// 0 until the link is bound, so that an unauthenticated peer cannot make this server buffer anything.
    max_payload: usize,
    max_subscriptions: usize,
    error: Option<String>,
}

/// A link that is bound to its account.
pub(super) struct Bound {
    pub account: Arc<Account>,
    pub link: Arc<Link>,
    pub identity: Option<Identity>,
    /// The message limit that an accepted leafnode was last sent.
    pub announced_limit: Option<usize>,
    pub subscriptions: RemoteSubscriptions,
    pub inbound: Inbound,
    pub loops: LoopWatch,
    /// Present for a leafnode that dialled this server.
    pub throttle: Option<Throttle>,
}

impl LeafSession {
    pub fn start(
        leaves: &Arc<Leaves>,
        handshake: Handshake,
        id: u64,
        nonce: &str,
        role: Role,
        compression: Negotiated,
    ) -> Driver<LeafSession> {
        let (endpoint, unread) = handshake.finish(
            &leaves.shared,
            id,
            OriginKind::Leaf,
            leaves.shared.limits().max_pending,
            nonce,
        );
        let connection = endpoint.connection.clone();
        let limit = match role {
            Role::Accepted => leaves.options().configured.authentication_timeout(),
            _ => ESTABLISH_TIMEOUT,
        };
        connection.set_deadline_ms(limit.as_millis() as u64);
        leaves
            .router
            .leaf_connections
            .lock()
            .insert(id, connection.clone());
        if leaves.shared.phase() == Phase::Stopped {
            connection.close(CloseReason::ServerShutdown);
        }
        let mut session = LeafSession {
            leaves: leaves.clone(),
            connection,
            role,
            compression,
            bound: None,
            max_control_line: 0,
            max_payload: 0,
            max_subscriptions: 0,
            error: None,
        };
        session.refresh_limits();
        // Servers before 2.2.1 do not answer CONNECT.
        if let Role::Solicited { info, .. } = &session.role
            && !info.info_on_connect
            && let Err(error) = batch::run(|| session.establish_solicited(&ServerInfo::default()))
        {
            session.fail(&error);
        }
        Driver::new(endpoint, session, &leaves.shared).with_leftover(unread)
    }

    fn subscribe(&mut self, interest: &Interest<'_>) -> Result<(), Error> {
        let bound = self.bound.as_mut().ok_or(Error::AuthorizationViolation)?;
        if *interest.subject == *bound.account.loop_marker().as_bytes() {
            let peer = self.connection.facts.lock().name.to_string();
            let servers = [self.leaves.router.server_name(), &peer];
            return (bound.loops).marker_returned(&self.connection, bound.account.name(), servers);
        }
        // The interest of a hub that this server dialled is not limited.
        if bound.throttle.is_some() && !bound.subscriptions.contains(interest) {
            let is_at_limit = bound.subscriptions.len() >= self.max_subscriptions;
            bound
                .account
                .admit_subscription(bound.subscriptions.len(), is_at_limit)?;
        }
        bound.subscriptions.add(&bound.account, interest);
        Ok(())
    }

    fn receive(&mut self, message: &route::Message<'_>) -> Result<(), Error> {
        let bound = self.bound.as_mut().ok_or(Error::AuthorizationViolation)?;
        match (
            bound
                .inbound
                .receive(&self.leaves.router, &bound.link, message),
            &self.role,
        ) {
            (Err(refusal), Role::Accepted) => {
                let error = refusal.error();
                // The leafnode cannot apply these rules to its clients, so one of them must not close the link for all.
                if let (Some(error), breach @ Some(_)) = (&error, refusal.breach()) {
                    let shared = &self.leaves.shared;
                    shared.log_refusal(&self.connection, error, breach);
                    return Ok(());
                }
                if let Some(Error::PublishDenied { subject }) = &error {
                    self.record_error(format!(
                        "Publish Violation on {subject:?} - Check other side configuration"
                    ));
                }
                error.map_or(Ok(()), Err)
            }
            // A message that this side's own rules deny is not the hub's error.
            _ => Ok(()),
        }
    }

    /// Receives a message without its MQTT capture header, which would make streams ignore it. Only brokers of the
    /// stream's own cluster write that header, and their messages never return over a leafnode link. So a message that
    /// arrives with it was republished.
    fn receive_unmarked(&mut self, message: &route::Message<'_>) -> Result<(), Error> {
        match wire::mqtt::without_capture_mark(message.headers(), message.payload()) {
            None => self.receive(message),
            Some((header_len, body)) => self.receive(&route::Message {
                header_len,
                message: &body,
                ..*message
            }),
        }
    }

    fn info(&mut self, json: &[u8]) -> Result<(), Error> {
        let Role::Solicited { remote, .. } = &self.role else {
            return Ok(());
        };
        let info = link::parse_info(json)?;
        remote.discover(&info);
        if let (Some(bound), Some(limit)) = (&self.bound, info.weir_max_message) {
            bound.link.set_max_message(limit);
        }
        match info.connect_info && self.bound.is_none() {
            true => self.establish_solicited(&info),
            false => Ok(()),
        }
    }
}

impl LinkSession for LeafSession {
    fn connection(&self) -> &Arc<Connection> {
        &self.connection
    }

    #[inline]
    fn parse<'a>(&self, buf: &'a [u8]) -> Result<Parsed<'a>, Error> {
        leaf::parse(buf, self.max_control_line, self.max_payload).map_err(|error| match error {
            Error::MaxPayload if self.bound.is_none() => Error::AuthorizationViolation,
            error => error,
        })
    }

    #[inline]
    fn handle_op(&mut self, op: Op<'_>) -> Result<Option<Next>, Error> {
        match op {
            Op::Msg(message) if message.header_len > 0 => self.receive_unmarked(&message)?,
            Op::Msg(message) => self.receive(&message)?,
            Op::Sub(interest) => self.subscribe(&interest)?,
            Op::Unsub(interest) => {
                let bound = self.bound.as_mut().ok_or(Error::AuthorizationViolation)?;
                if *interest.subject == *bound.account.loop_marker().as_bytes() {
                    bound.loops.marker_withdrawn();
                }
                bound.subscriptions.remove(&interest);
            }
            Op::Pause(interest) | Op::Resume(interest) => {
                let bound = self.bound.as_mut().ok_or(Error::AuthorizationViolation)?;
                (bound.subscriptions).set_paused(&interest, matches!(op, Op::Pause(_)));
            }
            Op::Connect(json) if matches!(self.role, Role::Accepted) && self.bound.is_none() => {
                return Ok(Some(Next::Login(link::parse_connect(json)?)));
            }
            Op::Connect(_) => return Err(Error::Malformed { verb: "CONNECT" }),
            Op::Info(json) => self.info(json)?,
            Op::Err(text) => {
                let text = link::peer_error(text);
                // nats-server keeps the link after these two.
                if text.starts_with("maximum subscriptions") || text == "Invalid Subscription" {
                    self.leaves.shared.log_link_error(format_args!(
                        "{} - Leafnode Error '{text}'",
                        protocol_log::name(&self.connection)
                    ));
                } else {
                    self.record_error(text);
                    self.connection.close(CloseReason::ClientClosed);
                }
            }
            Op::Ping
            | Op::Pong
            | Op::Ok
            | Op::Invalid
            | Op::AccountSub(_)
            | Op::AccountUnsub(_) => {}
        }
        Ok(None)
    }

    #[inline]
    fn delay(&mut self, message: &route::Message<'_>) -> Option<Duration> {
        let throttle = self.bound.as_mut()?.throttle.as_mut()?;
        throttle.delay(&message.subject, message.message.len())
    }

    fn record_error(&mut self, text: String) {
        self.error.get_or_insert(text);
    }
}

impl Protocol for LeafSession {
    fn inbound_budget(&self) -> InboundBudget<'_> {
        match (&self.role, self.bound.as_deref()) {
            (Role::Solicited { .. }, _) => InboundBudget::Unmetered,
            (
                _,
                Some(Bound {
                    account,
                    throttle: Some(throttle),
                    ..
                }),
            ) => InboundBudget::of(account, throttle),
            _ => InboundBudget::Anonymous,
        }
    }

    fn process(&mut self, buf: &[u8]) -> (usize, Next) {
        self.process_operations(buf)
    }

    async fn login(&mut self, options: Option<Box<ConnectOptions>>) -> Result<(), Next> {
        // The leafnode has met its deadline. The authenticator has its own timeout.
        self.connection.set_deadline_ms(u64::MAX);
        let outcome = self.establish_accepted(options.unwrap_or_default()).await;
        outcome.map_err(|error| self.fail(&error))
    }

    async fn reauthenticate(&mut self) -> Result<(), Next> {
        self.try_reauthenticate()
            .await
            .map_err(|error| self.fail(&error))
    }

    fn refresh_limits(&mut self) {
        let server = self.leaves.shared.limits();
        self.max_control_line = server.max_control_line.saturating_mul(CONTROL_LINE_FACTOR);
        let Some(bound) = &mut self.bound else {
            return;
        };
        let facts = self.connection.facts.lock();
        let Some(login) = &facts.login else {
            // A hub that this server chose to dial has checked its publishers.
            self.max_payload = route::Limits::default().max_payload.min(server.max_pending);
            self.max_subscriptions = usize::MAX;
            return;
        };
        self.max_payload = message_limit(login, &bound.account, &server);
        let limits = [
            login.limits.max_subscriptions,
            u64::try_from(bound.account.limits().max_subscriptions).ok(),
            server.max_subscriptions,
        ];
        let lowest = limits.into_iter().flatten().min();
        self.max_subscriptions = lowest.map_or(SUBSCRIPTIONS_MAX, |max| max as usize);
        drop(facts);
        if bound.announced_limit.replace(self.max_payload) != Some(self.max_payload) {
            let info = ServerInfo {
                weir_max_message: Some(self.max_payload),
                ..self.leaves.info()
            };
            self.connection.send(0, |out| encode::info(out, &info));
        }
    }

    fn stalls_on_slow_consumers(&self) -> bool {
        // One slow client must not hold up every other client's messages.
        false
    }

    fn end(&mut self) {
        let (leaves, connection) = (&self.leaves, &self.connection);
        connection.close(CloseReason::ClientClosed);
        leaves.router.leaf_connections.lock().remove(&connection.id);
        let (label, reason) = (protocol_log::name(connection), connection.close_reason());
        let closed_record = ClosedRecord::of(connection);
        if self.error.is_none() {
            self.error = self.bound.as_ref().and_then(|bound| bound.loops.error());
        }
        if let Some(error) = &self.error {
            leaves
                .shared
                .log_link_error(format_args!("{label} - Leafnode Error '{error}'"));
        }
        if let Role::Solicited { remote, .. } = &self.role {
            remote.record_disconnect(
                self.error
                    .take()
                    .unwrap_or_else(|| reason.name().to_owned()),
            );
        }
        if let Some(mut bound) = self.bound.take() {
            bound.account.detach_leaf(&bound.link);
            bound.subscriptions.clear();
            let mut table = leaves.table.lock();
            table.links.remove(&connection.id);
            if let Some(identity) = bound
                .identity
                .filter(|identity| table.by_identity.get(identity) == Some(&connection.id))
            {
                table.by_identity.remove(&identity);
            }
            drop(table);
            let (account, server) = (bound.account.name(), snapshot(connection).name);
            tracing::info!(
                account,
                ?server,
                "{label} - Leafnode connection closed: {}",
                reason.name()
            );
            leaves.shared.notify_link_change();
        }
        leaves.shared.record_closed(connection, closed_record);
    }
}

impl LeafSession {
    /// Marks the link as established and reports it, once it is bound and the interest has been sent.
    pub fn announce_established(&mut self) {
        self.refresh_limits();
        let connection = &self.connection;
        connection.set_trait(traits::INTRODUCED, true);
        let connected = snapshot(connection);
        let (account, server) = (&connected.account, &connected.name);
        tracing::info!(
            account,
            ?server,
            "{} - Leafnode connection created",
            protocol_log::name(connection)
        );
        self.leaves
            .shared
            .notify_watcher(|| ClientEvent::Connected(connected));
        self.leaves.shared.notify_link_change();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_is_implied_only_for_hubs_that_apply_it() {
        for (version, weir_link, limit) in [
            ("2.10.29", 0, usize::MAX),
            ("2.15.3", 0, 1000),
            ("2.15.2", 1, 1000 + PAYLOAD_SLACK_BYTES),
        ] {
            let hub = ServerInfo {
                version: version.to_owned(),
                weir_link,
                max_payload: 1000,
                ..ServerInfo::default()
            };
            assert_eq!(implied_message_limit(&hub), limit, "{version}");
        }
    }
}
