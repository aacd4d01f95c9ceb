//! The session of one MQTT connection: the login, the store's events, and closing.

use std::{
    collections::VecDeque,
    future::poll_fn,
    sync::{Arc, atomic::Ordering},
    task::Poll,
    time::{Duration, SystemTime},
};

use ::mqtt::{
    connection::{Credentials, Limits, Machine, Received, Settings, Step},
    packet::{Error, Reason},
    session::{Event, NEVER, QoS},
};
use identity::Login;
use routing::{
    batch,
    connection::{Connection, signal, traits},
    ingress::Sender,
    protocol_log,
};
use wire::{CloseReason, ConnectOptions};

use super::{
    host::{BrokerHost, Membership},
    reasons,
    relay::RelayOptions,
};

use super::Mqtt;
use crate::{
    drive::{InboundBudget, Next, Protocol},
    login::{self, ReauthFailure},
    options::MqttOptions,
    shared::ClientEvent,
};
use routing::snapshot::{ClosedRecord, snapshot};

/// How long a connection is not read when its store is congested.
const CONGESTION_PAUSE: Duration = Duration::from_millis(5);
/// Deliveries written in one turn; then the socket must take them first.
const TURN_BYTES: usize = 256 * 1024;
/// How long a closed connection waits for the store and the streams to decide on its publishes.
const RESPONSES_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Session {
    machine: Machine,
    host: BrokerHost,
    options: Arc<MqttOptions>,
    /// The server was at `max_connections` when this connection arrived.
    is_excess: bool,
    /// The error with which the state machine closed the connection.
    error: Option<Error>,
    /// Events that wait for the socket to be writable. The window limits deliveries at QoS 1 and 2.
    backlog: VecDeque<Event>,
    /// The size of the QoS 0 deliveries in the backlog, which `max_pending` limits.
    backlog_bytes: usize,
}

impl Protocol for Session {
    fn inbound_budget(&self) -> InboundBudget<'_> {
        let sender = self
            .host
            .membership
            .as_ref()
            .map(|membership| &membership.sender);
        sender.map_or(InboundBudget::Anonymous, |it| {
            InboundBudget::of(it.account(), &it.throttle)
        })
    }

    fn process(&mut self, buf: &[u8]) -> (usize, Next) {
        let before = self.machine.received();
        let (done, step) = (self.host).batch_requests(|host| self.machine.receive(buf, host));
        self.host.set_held_bytes(self.machine.held_bytes());
        self.flush_counters(before);
        self.update_keep_alive();
        protocol_log::received(&self.host.connection, &buf[..done]);
        let next = match step {
            Step::Read(needed) => Next::Read { needed },
            Step::Login(credentials) => Next::Login(self.record_credentials(*credentials)),
            Step::Pause => Next::Pause,
            Step::Congested => {
                (self.host.connection.out.lock().share()).add_paused(CONGESTION_PAUSE);
                Next::Wait(CONGESTION_PAUSE)
            }
            Step::Throttled(pause) => Next::Wait(pause),
            Step::Disconnected => self.close(CloseReason::ClientClosed),
            Step::Failed(error) => self.fail(error),
        };
        (done, next)
    }

    async fn login(&mut self, options: Option<Box<ConnectOptions>>) -> Result<(), Next> {
        let BrokerHost {
            mqtt, connection, ..
        } = &self.host;
        let (mqtt, connection) = (mqtt.clone(), connection.clone());
        // From here on the authenticator and the store have deadlines of their own.
        connection.set_deadline_ms(u64::MAX);
        if self.is_excess {
            return Err(self.refuse(&wire::Error::MaxConnections));
        }
        let options = options.unwrap_or_default();
        let login = match login::authenticate(&mqtt.shared, &connection, &options, None).await {
            Ok(login) => login,
            Err(failure) => return Err(self.refuse(&failure.into())),
        };
        let ready = self.await_streams().await;
        if let Err(next) = ready.and_then(|()| self.join_account(&login)) {
            login::record_rejected_login(&mqtt.shared, &connection, login);
            return Err(next);
        }
        let account = self
            .host
            .membership
            .as_ref()
            .map(|it| it.sender.account().clone());
        login::record_login(&connection, account, options, login);
        mqtt.shared
            .notify_watcher(|| ClientEvent::Connected(snapshot(&connection)));
        Ok(())
    }

    async fn reauthenticate(&mut self) -> Result<(), Next> {
        let Some(account) = self
            .host
            .membership
            .as_ref()
            .map(|it| it.sender.account().clone())
        else {
            return Ok(());
        };
        match login::reauthenticate(&self.host.mqtt.shared, &self.host.connection, &account).await {
            Ok(login) => {
                self.apply_login(&login);
                batch::run(|| self.machine.recheck(&mut self.host));
                self.update_keep_alive();
                Ok(())
            }
            Err(refusal) => {
                self.machine.drop_will(&mut self.host);
                Err(match refusal {
                    ReauthFailure::WithError(error) => self.refuse(&error),
                    ReauthFailure::Silent => self.close(CloseReason::AuthenticationFailure),
                })
            }
        }
    }

    fn refresh_limits(&mut self) {
        let connection = &self.host.connection;
        connection.set_trait(traits::DROPS_WHEN_SLOW, !self.stalls_on_slow_consumers());
        let login = connection.facts.lock().login.clone();
        if let Some(login) = login {
            self.apply_limits(&login);
        }
    }

    fn stalls_on_slow_consumers(&self) -> bool {
        !self.host.mqtt.shared.limits().no_fast_producer_stall
    }

    fn events(&mut self) -> bool {
        self.collect_events();
        let is_blocked = self.host.connection.is_blocked();
        if let Err(error) = self.handle_backlog(if is_blocked { 0 } else { TURN_BYTES }) {
            self.fail(error);
        }
        let connection = &self.host.connection;
        if self.backlog.is_empty() {
            self.backlog = VecDeque::new();
        } else if !is_blocked {
            connection.signal(signal::EVENTS);
        } else if self.backlog_bytes > connection.max_pending {
            connection.close(CloseReason::SlowConsumerPendingBytes);
        }
        self.update_keep_alive();
        self.machine.is_paused()
    }

    fn has_events(&self) -> bool {
        !self.backlog.is_empty() && !self.host.connection.is_blocked()
    }

    fn deferred_bytes(&self) -> usize {
        self.backlog_bytes
    }

    fn write_final_output(&mut self) {
        let reason = self.host.connection.close_reason();
        // No will is published for a user that has expired or been revoked. A device that only needs a new token keeps its
        // will, or it would appear online forever if it got none.
        let has_lost_login = match reason {
            CloseReason::AuthenticationExpired => !login::needs_new_token(&self.host.connection),
            reason => reason == CloseReason::Revocation,
        };
        if has_lost_login {
            self.machine.drop_will(&mut self.host);
        }
        // Feeds write nothing from now on.
        self.host.connection.close(reason);
        let error = self.error.or_else(|| reasons::for_device(reason));
        self.machine.close(error, &mut self.host);
    }

    fn end(&mut self) {
        let BrokerHost {
            mqtt, connection, ..
        } = &self.host;
        let closed_record = ClosedRecord::of(connection);
        self.host.drop_subscriptions();
        if let Some(membership) = &self.host.membership {
            membership.sender.account().leave();
        }
        mqtt.shared.record_closed_client(connection, closed_record);
        let mut closed = Session::new(
            mqtt.clone(),
            connection.clone(),
            self.options.clone(),
            false,
        );
        std::mem::swap(self, &mut closed);
        if closed.machine.holds_messages() {
            tokio::spawn(tokio::time::timeout(
                RESPONSES_TIMEOUT,
                closed.await_responses(),
            ));
        }
    }
}

impl Session {
    pub fn new(
        mqtt: Arc<Mqtt>,
        connection: Arc<Connection>,
        options: Arc<MqttOptions>,
        is_excess: bool,
    ) -> Session {
        let configured = &options.configured;
        let max_expiry = configured.consumer_inactive_threshold;
        let resend_ms = configured.ack_wait().as_millis();
        let settings = Settings {
            window: configured.max_ack_pending().max(1),
            resend_ms: resend_ms.try_into().unwrap_or(u32::MAX),
            max_expiry_seconds: max_expiry.map_or(NEVER, |max| {
                max.as_millis().div_ceil(1000).try_into().unwrap_or(NEVER)
            }),
            reject_qos2_publish: configured.reject_qos2_publish,
            downgrade_qos2_subscribe: configured.downgrade_qos2_subscribe,
            clock: unix_ms,
        };
        Session {
            machine: Machine::new(settings),
            host: BrokerHost {
                mqtt,
                connection,
                membership: None,
            },
            options,
            is_excess,
            error: None,
            backlog: VecDeque::new(),
            backlog_bytes: 0,
        }
    }

    fn record_credentials(&self, credentials: Credentials) -> Box<ConnectOptions> {
        let options = Box::new(ConnectOptions {
            user: credentials.username,
            pass: String::from_utf8_lossy(&credentials.password).into_owned(),
            ..ConnectOptions::default()
        });
        let connection = &self.host.connection;
        connection.facts.lock().mqtt_client = credentials.client_id.into();
        login::record_connect_options(connection, &options);
        options
    }

    /// A broker that has just started would acknowledge publishes for streams that it does not know yet.
    async fn await_streams(&mut self) -> Result<(), Next> {
        let Some(streams) = self.host.mqtt.local_streams() else {
            return Ok(());
        };
        let ready =
            tokio::time::timeout(self.options.configured.js_api_timeout(), streams.ready()).await;
        ready.map_err(|_| {
            self.fail(Error::new(
                Reason::ServerUnavailable,
                "JetStream is not ready",
            ))
        })
    }

    /// Joins the login's account and opens a handle to its session store.
    fn join_account(&mut self, login: &Login) -> Result<(), Next> {
        let mqtt = self.host.mqtt.clone();
        let account = mqtt.router.account(&login.account);
        let Some((domain, is_remote)) = mqtt.store_domain(&self.options, &account) else {
            let detail = "the leafnode link to the session store is down";
            mqtt.shared.log_client_error(
                &self.host.connection,
                format_args!("unable to connect: {detail}"),
            );
            self.error = Some(Error::new(Reason::ServerUnavailable, detail));
            return Err(self.close(CloseReason::SessionStoreUnavailable));
        };
        if !is_remote && !mqtt.shared.authenticator().has_jetstream(account.name()) {
            let message = format_args!(
                "unable to connect: JetStream is not enabled for account {:?}; MQTT needs that, or js_domain",
                account.tag()
            );
            mqtt.shared.log_client_error(&self.host.connection, message);
            let detail = "JetStream is not enabled for this account";
            self.error = Some(Error::new(Reason::ServerUnavailable, detail));
            return Err(self.close(CloseReason::SessionStoreUnavailable));
        }
        account.join().map_err(|error| self.refuse(&error))?;
        let relay = RelayOptions {
            domain,
            is_remote,
            replicas: match self.options.configured.stream_replicas.unwrap_or(0) {
                0 if !is_remote && mqtt.shared.options().cluster.is_none() => 1,
                configured => configured as usize,
            },
            timeout: self.options.configured.js_api_timeout(),
            max_payload: mqtt.shared.limits().max_payload,
        };
        let connection = self.host.connection.clone();
        let wake = Box::new(move || connection.signal(signal::EVENTS));
        let is_configured = mqtt
            .shared
            .authenticator()
            .configured_permissions(&login.user)
            .is_some();
        let store = mqtt.relays.open(&mqtt.router, &account, &relay, wake);
        self.host.membership = Some(Membership {
            is_remote,
            has_shared: false,
            source: (is_configured && !is_remote).then(|| login.user.as_str().into()),
            writer: None,
            store,
            sender: Sender::new(&mqtt.router, account, self.host.connection.clone(), login),
        });
        self.apply_login(login);
        Ok(())
    }

    fn apply_login(&mut self, login: &Login) {
        if let Some(membership) = &mut self.host.membership {
            membership.sender.set_login(login);
        }
        self.apply_limits(login);
        login::grant_responses(&self.host.connection, login);
        login::set_expiry(&self.host.connection, login);
    }

    fn apply_limits(&mut self, login: &Login) {
        let Some(Membership { sender, .. }) = &self.host.membership else {
            return;
        };
        let account = sender.account();
        let server = self.host.mqtt.shared.limits();
        let account_limit =
            usize::try_from(account.limits().max_subscriptions).unwrap_or(usize::MAX);
        self.machine.set_limits(Limits {
            max_payload: login::max_payload(login, Some(account), &server),
            max_subject: server.max_control_line,
            max_subscriptions: login::max_subscriptions(login, server.max_subscriptions)
                .min(account_limit),
        });
    }

    /// Publishes the counters, once per buffer.
    fn flush_counters(&self, before: Received) {
        let now = self.machine.received();
        let Some(membership) = self.host.membership.as_ref().filter(|_| now != before) else {
            return;
        };
        let (connection, account) = (&self.host.connection, membership.sender.account());
        connection
            .in_messages
            .store(now.messages, Ordering::Relaxed);
        connection
            .in_bytes
            .store(now.payload_bytes, Ordering::Relaxed);
        let bytes = now.payload_bytes - before.payload_bytes;
        account
            .in_messages
            .fetch_add(now.messages - before.messages, Ordering::Relaxed);
        account.in_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Updates the keep-alive limit that the sweeper enforces. Time during which the client was not read does not
    /// count.
    fn update_keep_alive(&self) {
        let (connection, limit_ms) = (&self.host.connection, self.machine.silence_limit_ms());
        if connection.silence_limit_ms() != limit_ms {
            connection
                .last_in_ms
                .store(connection.age_ms(), Ordering::Relaxed);
            connection.set_silence_limit_ms(limit_ms);
        }
    }

    /// Moves the store's events to the backlog.
    fn collect_events(&mut self) {
        let Some(membership) = &self.host.membership else {
            return;
        };
        let events = membership.store.take_events();
        let last_of_store = events.iter().rfind(|it| !matches!(it, Event::Written(..)));
        let is_closed = matches!(last_of_store, Some(Event::Closed(_)));
        self.backlog_bytes += events.iter().map(unwindowed_bytes).sum::<usize>();
        if self.backlog.is_empty() {
            self.backlog = events.into();
        } else {
            self.backlog.extend(events);
        }
        // Drop the deliveries if the socket is full: a device whose session was taken over is often gone.
        if is_closed && self.host.connection.is_blocked() {
            self.backlog
                .retain(|event| !matches!(event, Event::Deliver(_)));
            self.backlog_bytes = 0;
        }
    }

    /// Handles events until deliveries of `remaining` bytes have been written.
    fn handle_backlog(&mut self, mut remaining: usize) -> Result<(), Error> {
        let result = self.host.batch_requests(|host| -> Result<(), Error> {
            while let Some(event) = self.backlog.pop_front() {
                if let Event::Deliver(delivery) = &event {
                    if remaining == 0 {
                        self.backlog.push_front(event);
                        break;
                    }
                    remaining = remaining.saturating_sub(delivery.message.size());
                }
                self.backlog_bytes -= unwindowed_bytes(&event);
                self.machine.handle(event, host)?;
            }
            Ok(())
        });
        self.host.set_held_bytes(self.machine.held_bytes());
        result
    }

    /// See [`Machine::holds_messages`].
    async fn await_responses(mut self) {
        poll_fn(|cx| {
            self.host.connection.register(cx.waker());
            self.collect_events();
            batch::run(|| {
                for event in self.backlog.drain(..) {
                    // The connection has ended already.
                    self.machine.handle(event, &mut self.host).ok();
                }
            });
            self.host.flush_writes();
            self.host.set_held_bytes(self.machine.held_bytes());
            match self.machine.holds_messages() {
                true => Poll::Pending,
                false => Poll::Ready(()),
            }
        })
        .await;
    }

    fn fail(&mut self, error: Error) -> Next {
        self.host
            .mqtt
            .shared
            .log_client_error(&self.host.connection, error);
        self.error = Some(error);
        self.close(reasons::for_monitoring(error))
    }

    fn refuse(&self, error: &wire::Error) -> Next {
        self.host
            .mqtt
            .shared
            .log_violation(&self.host.connection, error);
        self.close(error.close_reason())
    }

    fn close(&self, reason: CloseReason) -> Next {
        self.host.connection.close(reason);
        Next::Close
    }
}

fn unwindowed_bytes(event: &Event) -> usize {
    match event {
        Event::Deliver(delivery) if delivery.message.qos == QoS::AtMostOnce => {
            size_of::<Event>() + delivery.message.size()
        }
        _ => 0,
    }
}

fn unix_ms() -> u64 {
    let since_epoch = SystemTime::UNIX_EPOCH.elapsed();
    since_epoch.map_or(0, |elapsed| elapsed.as_millis() as u64)
}
