//! Connects this server's MQTT connections with their accounts' session stores: one [`Link`] and one task for each account.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use mqtt::capture::Report;
use mqtt::frame::{self, Assembler};
use mqtt::limits::{DEFAULT_REPLICAS, STREAM};
use mqtt::link::{Events, Link, RETRY_MS, Requests};
use mqtt::session::{Event, Request, Space};
use parking_lot::Mutex;
use routing::Router;
use routing::account::Account;
use routing::delivery::{Delivery, Publish};
use serde_json::{Value, json};
use tokio::sync::Notify;
use tokio::time::{Instant, MissedTickBehavior};

use super::window::Window;

/// Time between two attempts to create the stream.
const CREATE_MS: u64 = 1000;
/// The range of queued frame bytes in which dispatching is handed to the relay's task, which frees the task of the
/// store or route. Fewer bytes are not worth a wake-up. With more, the sender dispatches them itself, which slows it
/// down.
const HANDOFF_BYTES: Range<usize> = 4 << 10..1 << 20;
/// Once this many bytes of publishes wait for streams, each connection may have only one such publish in flight. A
/// stream without a leader then does not stop the devices that publish to other streams.
const THROTTLE_WRITE_BYTES: usize = 8 << 20;
/// Once this many bytes of publishes wait for streams, all connections stop reading.
const MAX_WRITE_BYTES: usize = 32 << 20;

/// Error codes of the JetStream API.
const NO_PEERS: u64 = 10005;
const UNAVAILABLE: u64 = 10008;
const NAME_IN_USE: u64 = 10058;
const NOT_CLUSTERED: u64 = 10074;

pub(crate) struct RelayOptions {
    /// Empty if there is none.
    pub domain: String,
    /// The store is behind a leafnode link, and reached through the tenant's account.
    pub is_remote: bool,
    /// Replicas of the store's stream, if it has to be created; 0 = as many as the cluster has servers, up to three.
    pub replicas: usize,
    /// How long a connection waits for an unresponsive store.
    pub timeout: Duration,
    /// Longer frames are sent in pieces.
    pub max_payload: usize,
}

#[derive(Default)]
pub(crate) struct Relays {
    by_account: Mutex<HashMap<String, Weak<Relay>>>,
    /// Shared by their [`Window`]s.
    window_bytes: Arc<AtomicUsize>,
}

/// One connection's handle to its session store.
pub(crate) struct StoreHandle {
    relay: Arc<Relay>,
    connection: u64,
    mailbox: Arc<Mailbox>,
    /// Present from [`StoreHandle::begin_batch`] to [`StoreHandle::end_batch`].
    batch: Option<Requests>,
    /// Its part of [`Relay::held_bytes`].
    held_bytes: usize,
}

struct Mailbox {
    events: Mutex<Vec<Events>>,
    /// The connection's publishes that wait for streams.
    writes: AtomicUsize,
    wake: Box<dyn Fn() + Send + Sync>,
}

struct Relay {
    started: Instant,
    state: Mutex<State>,
    /// The last result of [`Window::update`], which connections read for each packet.
    is_congested: AtomicBool,
    /// The size of the publishes that wait for streams.
    write_bytes: AtomicUsize,
    /// The size of the publishes that connections hold back, including most of those.
    held_bytes: AtomicUsize,
    /// Whether the link last reported [`Space::Ample`], which connections read for each captured publish.
    is_ample: AtomicBool,
    arrivals: Mutex<Arrivals>,
    /// Notified when there are frames to send or to dispatch.
    has_work: Notify,
}

/// Frames from the store that have not been dispatched.
#[derive(Default)]
struct Arrivals {
    assembler: Assembler,
    frames: Vec<Bytes>,
    bytes: usize,
}

struct State {
    link: Link,
    window: Window,
    mailboxes: Mailboxes,
    /// The replica count for creating the stream, and whether it may be reduced.
    replicas: usize,
    may_reduce: bool,
    /// Time of the next attempt to create the stream.
    create_ms: u64,
}

#[derive(Default)]
struct Mailboxes(HashMap<u64, Arc<Mailbox>, ahash::RandomState>);

impl Mailboxes {
    fn dispatcher(&self) -> impl FnMut(u64, Events) {
        |connection, events| {
            if let Some(mailbox) = self.0.get(&connection) {
                mailbox.post(events);
            }
        }
    }
}

impl Mailbox {
    fn post(&self, new: Events) {
        let mut events = self.events.lock();
        events.push(new);
        if events.len() == 1 {
            drop(events);
            (self.wake)();
        }
    }
}

impl Relays {
    /// See [`Link::has_connections`].
    pub fn have_connections(&self) -> bool {
        let relays = self.by_account.lock();
        let mut relays = relays.values().filter_map(Weak::upgrade);
        relays.any(|relay| relay.state.lock().link.has_connections())
    }

    /// `wake` is called, from any thread, when events are pending.
    pub fn open(
        &self,
        router: &Arc<Router>,
        account: &Arc<Account>,
        options: &RelayOptions,
        wake: Box<dyn Fn() + Send + Sync>,
    ) -> StoreHandle {
        let mut relays = self.by_account.lock();
        let known = relays.get(account.name()).and_then(Weak::upgrade);
        let usable = known.filter(|it| !it.state.lock().link.has_ended(it.now_ms()));
        let relay = usable.unwrap_or_else(|| {
            let window = Window::new(&self.window_bytes, account.share().pool().limit());
            let relay = start(router, account, options, window);
            relays.insert(account.name().to_owned(), Arc::downgrade(&relay));
            relay
        });
        drop(relays);
        let events = Mutex::default();
        let mailbox = Arc::new(Mailbox {
            events,
            writes: AtomicUsize::new(0),
            wake,
        });
        let mut state = relay.state.lock();
        let connection = state.link.new_connection();
        state.mailboxes.0.insert(connection, mailbox.clone());
        drop(state);
        StoreHandle {
            relay,
            connection,
            mailbox,
            batch: None,
            held_bytes: 0,
        }
    }
}

impl StoreHandle {
    /// Holds requests back, so that the packets of one read take the link's lock only once.
    pub fn begin_batch(&mut self) {
        self.batch.get_or_insert(Requests::new(self.connection));
    }

    pub fn end_batch(&mut self) {
        if let Some(batch) = self.batch.take().filter(|it| !it.is_empty()) {
            self.relay.update(|state| state.link.send_all(&batch));
        }
    }

    pub fn send(&mut self, request: &Request<'_>) {
        if let Some(batch) = &mut self.batch {
            if batch.add(request) {
                return;
            }
            self.end_batch();
            self.begin_batch();
        }
        let refusal = self
            .relay
            .update(|state| state.link.send(self.connection, request));
        if let Some(event) = refusal {
            self.mailbox.post(event.into());
        }
    }

    pub fn take_events(&self) -> Vec<Event> {
        let posted = std::mem::take(&mut *self.mailbox.events.lock());
        let mut events = Vec::new();
        posted.into_iter().for_each(|it| it.decode(&mut events));
        events
    }

    /// Whether the account's connections on this server have too many outstanding requests.
    pub fn is_congested(&self) -> bool {
        let relay = &self.relay;
        let waiting = (relay.write_bytes.load(Relaxed)).max(relay.held_bytes.load(Relaxed));
        let has_waiting = || self.held_bytes > 0 || self.mailbox.writes.load(Relaxed) > 0;
        relay.is_congested.load(Relaxed)
            || waiting >= MAX_WRITE_BYTES
            || waiting >= THROTTLE_WRITE_BYTES && has_waiting()
    }

    /// See [`Link::space`]. The lock waits for the end of a frame whose first events have been posted already.
    pub fn space(&self) -> Option<Space> {
        match self.relay.is_ample.load(Relaxed) {
            true => Some(Space::Ample),
            false => self.relay.state.lock().link.space(),
        }
    }

    /// Reports the size of the publishes that the connection holds back.
    pub fn set_held_bytes(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.held_bytes, bytes);
        if bytes > before {
            self.relay.held_bytes.fetch_add(bytes - before, Relaxed);
        } else if bytes < before {
            self.relay.held_bytes.fetch_sub(before - bytes, Relaxed);
        }
    }

    /// Counts a write to a stream until it is [reported](StoreHandle::report).
    pub fn count_write(&self, size: usize) {
        self.relay.write_bytes.fetch_add(size, Relaxed);
        self.mailbox.writes.fetch_add(1, Relaxed);
    }

    /// Posts the verdicts of streams among this connection's events.
    pub fn report(&self) -> Report {
        let (relay, mailbox) = (self.relay.clone(), self.mailbox.clone());
        Arc::new(move |number, size, verdict| {
            relay.write_bytes.fetch_sub(size, Relaxed);
            mailbox.writes.fetch_sub(1, Relaxed);
            mailbox.post(Event::Written(number, verdict).into());
        })
    }
}

impl Drop for StoreHandle {
    fn drop(&mut self) {
        self.set_held_bytes(0);
        // The link ignores this if a disconnect was already sent.
        self.send(&Request::Disconnect {
            publish_will: true,
            expiry_seconds: None,
        });
        self.relay.state.lock().mailboxes.0.remove(&self.connection);
    }
}

impl Relay {
    fn now_ms(&self) -> u64 {
        self.started.elapsed().as_millis() as u64
    }

    /// Wakes the task if the change left something to send.
    fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock();
        let had_unsent = state.link.has_unsent();
        let result = change(&mut state);
        self.note_congestion(&mut state);
        if !had_unsent && state.link.has_unsent() {
            drop(state);
            self.has_work.notify_one();
        }
        result
    }

    fn note_congestion(&self, state: &mut State) {
        let is_congested = state.window.update(state.link.unanswered_bytes());
        self.is_congested.store(is_congested, Relaxed);
    }

    fn receive(&self, delivery: &Delivery<'_>) {
        // No client can set such a reply subject, or make the server set it.
        if !delivery.reply.starts_with(wire::mqtt::STORE.as_bytes()) {
            return;
        }
        let mut arrivals = self.arrivals.lock();
        let Some(frame) = arrivals
            .assembler
            .add(delivery.headers(), delivery.payload())
        else {
            return;
        };
        arrivals.bytes += frame.len();
        arrivals.frames.push(frame);
        let hands_off = HANDOFF_BYTES.contains(&arrivals.bytes);
        drop(arrivals);
        match hands_off {
            true => self.has_work.notify_one(),
            false => self.update(|state| self.dispatch(state)),
        }
    }

    /// Posts the events of the waiting frames. The lock on the state keeps them in order.
    fn dispatch(&self, state: &mut State) {
        let mut arrivals = self.arrivals.lock();
        let frames = std::mem::take(&mut arrivals.frames);
        arrivals.bytes = 0;
        drop(arrivals);
        for frame in frames {
            (state.link).receive(&frame, self.now_ms(), &mut state.mailboxes.dispatcher());
            let is_ample = state.link.space() == Some(Space::Ample);
            self.is_ample.store(is_ample, Relaxed);
        }
    }

    /// Handles the response to a request to create the stream.
    fn handle_create_response(&self, delivery: &Delivery<'_>) {
        let response: Value = serde_json::from_slice(delivery.payload()).unwrap_or_default();
        let code = response["error"]["err_code"].as_u64();
        let cause = response["error"]["description"]
            .as_str()
            .unwrap_or_default();
        // If a server is only offline, wait for it instead of reducing the replicas.
        let lacks_servers =
            code == Some(NOT_CLUSTERED) || code == Some(NO_PEERS) && !cause.contains("offline");
        self.update(|state| {
            if lacks_servers && state.may_reduce && state.replicas > 1 {
                state.replicas -= 1;
                state.create_ms = 0;
            } else if code.is_some_and(|code| code != NAME_IN_USE && code != UNAVAILABLE) {
                let account = delivery.account.name();
                tracing::warn!(
                    account,
                    stream = STREAM,
                    cause,
                    "cannot create the stream for MQTT sessions"
                );
                state.link.refuse_waiting(&mut state.mailboxes.dispatcher());
            }
            state.link.probe();
        });
    }
}

fn start(
    router: &Arc<Router>,
    account: &Arc<Account>,
    options: &RelayOptions,
    window: Window,
) -> Arc<Relay> {
    let edge = rand::random();
    let relay = Arc::new(Relay {
        started: Instant::now(),
        state: Mutex::new(State {
            link: Link::new(edge, options.timeout.as_millis() as u64, 0),
            window,
            mailboxes: Mailboxes::default(),
            replicas: match options.replicas {
                0 => DEFAULT_REPLICAS,
                configured => configured,
            },
            may_reduce: options.replicas == 0,
            create_ms: 0,
        }),
        is_congested: AtomicBool::new(false),
        write_bytes: AtomicUsize::new(0),
        held_bytes: AtomicUsize::new(0),
        is_ample: AtomicBool::new(false),
        arrivals: Mutex::default(),
        has_work: Notify::new(),
    });
    let (carrier, store) = match options.is_remote {
        true => (account.clone(), frame::account_subject(&options.domain)),
        false => (
            router.account(router.system_account()),
            frame::system_subject(&options.domain, account.name()),
        ),
    };
    let api = match options.is_remote && !options.domain.is_empty() {
        true => format!("$JS.{}.API", options.domain),
        false => "$JS.API".to_owned(),
    };
    let task = Task {
        relay: relay.clone(),
        router: router.clone(),
        account: account.clone(),
        carrier,
        store,
        inbox: frame::edge_subject(edge),
        create: format!("{api}.STREAM.CREATE.{STREAM}"),
        create_inbox: format!("{}.created", frame::edge_subject(edge)),
        max_payload: options.max_payload,
        frames_sent: 0,
    };
    task_cpu::spawn("mqtt_relay", task.run());
    relay
}

struct Task {
    relay: Arc<Relay>,
    router: Arc<Router>,
    account: Arc<Account>,
    /// The account that frames travel in.
    carrier: Arc<Account>,
    store: String,
    inbox: String,
    create: String,
    /// A reserved subject, so that no device receives the response and no client can forge it.
    create_inbox: String,
    max_payload: usize,
    frames_sent: u64,
}

impl Task {
    async fn run(mut self) {
        let listen = |account: &Account, subject: &str, take: fn(&Relay, &Delivery<'_>)| {
            let relay = self.relay.clone();
            let handler = Arc::new(move |delivery: &Delivery<'_>| take(&relay, delivery));
            (self.router).subscribe(account.name(), subject, None, handler)
        };
        let listening = [
            listen(&self.carrier, &self.inbox, Relay::receive),
            listen(
                &self.account,
                &self.create_inbox,
                Relay::handle_create_response,
            ),
        ];
        let mut ticks = tokio::time::interval(Duration::from_millis(RETRY_MS));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let is_tick = tokio::select! {
                _ = ticks.tick() => true,
                () = self.relay.has_work.notified() => false,
            };
            // Tokio runs a woken task next. Without the yield, each ready connection would get a frame and a round of its own.
            let has_unsent = self.relay.state.lock().link.has_unsent();
            if has_unsent {
                task_cpu::yield_now().await;
            }
            let now_ms = self.relay.now_ms();
            let (frames, misses_store) = {
                let state = &mut *self.relay.state.lock();
                self.relay.dispatch(state);
                if state.link.has_ended(now_ms) {
                    state.link.end(&mut state.mailboxes.dispatcher());
                    break;
                }
                if is_tick {
                    state.link.tick(now_ms, &mut state.mailboxes.dispatcher());
                }
                self.relay.note_congestion(state);
                (
                    state.link.take_frames(now_ms),
                    state.link.misses_store(now_ms),
                )
            };
            // With gateways a subject may appear to have interest when it has none, so a timeout counts too.
            let lacks_interest = !self.send(frames) || now_ms >= CREATE_MS;
            if misses_store && lacks_interest {
                self.create_stream(now_ms);
            }
        }
        for id in listening {
            self.router.unsubscribe(id);
        }
    }

    /// Returns `false` if the store's subject has no interest.
    fn send(&mut self, frames: Vec<Bytes>) -> bool {
        let mut has_interest = true;
        for frame in frames {
            self.frames_sent += 1;
            for (headers, payload) in frame::split(frame, self.frames_sent, self.max_payload) {
                let piece = Publish {
                    subject: self.store.as_bytes(),
                    reply: self.inbox.as_bytes(),
                    headers: &headers,
                    payload: &payload,
                    ..Publish::default()
                };
                has_interest &= self.router.publish(&self.carrier, &piece);
            }
        }
        has_interest
    }

    fn create_stream(&self, now_ms: u64) {
        let replicas = {
            let mut state = self.relay.state.lock();
            if now_ms < state.create_ms {
                return;
            }
            state.create_ms = now_ms + CREATE_MS;
            state.replicas
        };
        let config = json!({
            "name": STREAM,
            "description": "MQTT sessions and retained messages",
            "subjects": [wire::mqtt::STATE],
            "num_replicas": replicas,
        });
        let payload = config.to_string();
        let request = Publish {
            subject: self.create.as_bytes(),
            reply: self.create_inbox.as_bytes(),
            payload: payload.as_bytes(),
            ..Publish::default()
        };
        self.router.publish(&self.account, &request);
    }
}
