//! The message bus of all brokers and their clients, in memory.
//!
//! A message published at one broker reaches the subscriptions there and on every broker it can
//! pass to, at most once and in order on each link, as with routes between servers. Interest takes the same
//! way: a broker that has not heard of a subscription yet sends nothing there.

mod socket;
mod subscriptions;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use consensus::NodeId;
use engine::bus::{Handler, Incoming, InterestWatcher, Outgoing, SubscriptionId};
use jetstream::consumer::ack::AckSubject;
use parking_lot::Mutex;
use tokio::time::Instant;

pub use self::socket::Socket;
use self::subscriptions::{Subscription, Subscriptions};
use crate::key_order::KeyOrder;
use crate::names::CONSUMER;
use crate::network::{Kind, Network, Way, digest_of};
use crate::topology;
use crate::trace::Trace;

/// Events of JetStream carry ids that are not drawn from the seed; clients here ignore them.
const EVENTS: &[u8] = b"$JS.EVENT.";

/// How often a message is sent on for members that have left, as by servers.
const PASSES_MAX: u8 = 4;

const WATCH_INTERVAL: Duration = Duration::from_millis(50);

struct Watch {
    node: NodeId,
    account: String,
    subject: String,
    watcher: InterestWatcher,
    /// The subscriptions that it was last told of.
    seen: Option<Vec<u64>>,
}

/// All subscriptions. A handle: clones mean the same bus.
#[derive(Clone)]
pub struct Switch(Arc<Shared>);

struct Shared {
    state: Mutex<State>,
    network: Network,
    trace: Trace,
    key_order: KeyOrder,
}

#[derive(Default)]
struct State {
    next_id: u64,
    watches: BTreeMap<u64, Watch>,
    subscriptions: BTreeMap<NodeId, Subscriptions>,
    /// Brokers that run, by the life they are in.
    lives: BTreeMap<NodeId, u64>,
    /// When a message of a stream was last sent to a reader, by stream and sequence.
    deliveries: Deliveries,
    /// When the last message of a link arrives: the next must not overtake it.
    last_arrival: BTreeMap<(NodeId, NodeId), Instant>,
    /// Larger payloads do not cross between sites.
    link_payload_max: Option<usize>,
}

/// By stream and sequence.
pub type Deliveries = BTreeMap<(String, u64), Instant>;

#[derive(Clone)]
struct Parcel {
    way: Way,
    /// The members of groups that get it.
    chosen: Chosen,
    /// How often it was sent on because a member had left; nobody but members gets it then.
    passes: u8,
    account: String,
    message: Outgoing,
}

/// A subscription, with its broker and id.
type Wanting<'a> = (NodeId, u64, &'a Subscription);

/// Members of groups, with their brokers and groups.
type Chosen = BTreeMap<u64, (NodeId, String)>;

impl Switch {
    pub fn new(network: Network, trace: Trace) -> Self {
        Switch(Arc::new(Shared {
            state: Mutex::default(),
            network,
            trace,
            key_order: KeyOrder::default(),
        }))
    }

    /// The bus as broker `node` uses it from now on, until it is unplugged.
    pub fn plug(&self, node: NodeId) -> Arc<Socket> {
        let mut state = self.0.state.lock();
        state.next_id += 1;
        let life = state.next_id;
        state.lives.insert(node, life);
        Arc::new(Socket {
            switch: self.clone(),
            node,
            life,
            listening: Mutex::new(Some(BTreeSet::new())),
        })
    }

    /// The broker is gone, with all subscriptions made there.
    pub fn unplug(&self, node: NodeId) {
        let mut state = self.0.state.lock();
        state.lives.remove(&node);
        state.watches.retain(|_, watch| watch.node != node);
        state.subscriptions.remove(&node);
    }

    /// The brokers that clients can connect to.
    pub fn brokers(&self) -> Vec<NodeId> {
        self.0.state.lock().lives.keys().copied().collect()
    }

    /// When brokers last sent messages of streams to readers.
    pub fn deliveries(&self) -> Deliveries {
        self.0.state.lock().deliveries.clone()
    }

    /// Drops larger messages between sites, as a leafnode does with those above its hub's `max_payload`.
    pub fn limit_link_payload(&self, bytes: usize) {
        self.0.state.lock().link_payload_max = Some(bytes);
    }

    /// The model that is told of deliveries and acknowledgements.
    pub fn key_order(&self) -> &KeyOrder {
        &self.0.key_order
    }

    fn note_settlement(&self, message: &Outgoing) {
        if let Some(ack) = AckSubject::parse(&message.subject)
            && ack.consumer == CONSUMER.as_bytes()
            && matches!(&message.payload[..], b"+ACK" | b"+TERM")
        {
            let stream = String::from_utf8_lossy(ack.stream);
            self.key_order().settled(&stream, ack.token.stream_seq);
        }
    }

    fn note_delivery(&self, message: &Outgoing) {
        let reply = message.reply.as_deref().unwrap_or_default();
        if let Some(ack) = AckSubject::parse(reply)
            && ack.consumer == CONSUMER.as_bytes()
        {
            let stream = String::from_utf8_lossy(ack.stream).into_owned();
            let subject = message.shown.as_ref().unwrap_or(&message.subject);
            let (subject, token) = (String::from_utf8_lossy(subject), ack.token);
            let key_order = self.key_order();
            key_order.delivered(&stream, token.stream_seq, &subject, token.deliveries);
            let mut state = self.0.state.lock();
            let delivery = (stream, ack.token.stream_seq);
            state.deliveries.insert(delivery, Instant::now());
        }
    }

    /// Subscribes a client that is connected to `node`.
    pub fn subscribe(
        &self,
        node: NodeId,
        account: &str,
        subject: &str,
        handler: Arc<dyn Handler>,
    ) -> SubscriptionId {
        self.subscribe_as(node, account, subject, None, handler)
    }

    fn subscribe_as(
        &self,
        node: NodeId,
        account: &str,
        subject: &str,
        group: Option<String>,
        handler: Arc<dyn Handler>,
    ) -> SubscriptionId {
        let state = &mut *self.0.state.lock();
        state.next_id += 1;
        let subscription = Subscription {
            account: account.to_owned(),
            subject: subject.to_owned(),
            group,
            handler,
            heard: self.announce(state, node, subject),
        };
        if state.lives.contains_key(&node) {
            let here = state.subscriptions.entry(node).or_default();
            here.insert(state.next_id, subscription);
        }
        SubscriptionId(state.next_id)
    }

    /// When each other broker hears of a new subscription at `node`: before whatever is published there later.
    fn announce(
        &self,
        state: &mut State,
        node: NodeId,
        subject: &str,
    ) -> BTreeMap<NodeId, Instant> {
        let others = state.lives.keys().filter(|other| **other != node);
        let ways = others.map(|to| Way {
            from: node,
            to: *to,
            kind: Kind::Bus,
        });
        let heard = ways.filter_map(|way| {
            let stamp = self.0.network.stamp(way, digest_of(&subject))?;
            let last = state.last_arrival.entry((node, way.to)).or_insert(stamp.at);
            *last = stamp.at.max(*last);
            Some((way.to, *last))
        });
        heard.collect()
    }

    pub fn unsubscribe(&self, id: SubscriptionId) {
        let mut state = self.0.state.lock();
        for here in state.subscriptions.values_mut() {
            here.remove(id.0);
        }
    }

    /// Publishes at `node`, for a client that is connected there or for the broker itself. False if nobody is
    /// known to want it.
    pub fn publish(&self, node: NodeId, account: &str, message: &Outgoing) -> bool {
        self.note_settlement(message);
        let state = &mut *self.0.state.lock();
        let digest = match message.subject.starts_with(EVENTS) {
            true => digest_of(&message.subject),
            false => digest_of(&(&message.subject, &message.reply, &message.payload)),
        };
        let wanting = state.wanting(node, account, &message.subject);
        let chosen = self.choose(&wanting, node);
        let mut brokers: Vec<NodeId> = wanting.iter().map(|(there, ..)| *there).collect();
        brokers.dedup();
        let is_wanted = !brokers.is_empty();
        if (state.link_payload_max).is_some_and(|max| message.payload.len() > max) {
            brokers.retain(|to| topology::site(*to) == topology::site(node));
        }
        for to in brokers {
            let way = Way {
                from: node,
                to,
                kind: Kind::Bus,
            };
            let parcel = Parcel {
                way,
                chosen: chosen.clone(),
                passes: 0,
                account: account.to_owned(),
                message: message.clone(),
            };
            self.send(state, parcel, digest);
        }
        is_wanted
    }

    fn send(&self, state: &mut State, parcel: Parcel, digest: u64) {
        let (network, way) = (&self.0.network, parcel.way);
        let Some(mut stamp) = network.stamp(way, digest) else {
            return;
        };
        stamp.at += network.transmit(way, parcel.message.size());
        if way.to == way.from {
            stamp.at = Instant::now();
        }
        let last = state
            .last_arrival
            .entry((way.from, way.to))
            .or_insert(stamp.at);
        *last = stamp.at.max(*last);
        state.next_id += 1;
        // In order on each link.
        (stamp.at, stamp.digest, stamp.copy) = (*last, 0, state.next_id);
        let switch = self.clone();
        let deliver = move || switch.deliver(parcel);
        network.post(stamp, Box::new(deliver));
    }

    /// Sends a message on to other members of the groups whose members here have left meanwhile.
    fn pass_on(&self, state: &mut State, parcel: &Parcel) {
        let here = parcel.way.to;
        let subscriptions = state.subscriptions.get(&here);
        let is_gone = |id: &u64| subscriptions.is_none_or(|there| !there.contains(*id));
        let left = parcel.chosen.iter();
        let left = left.filter(|(id, (node, _))| *node == here && is_gone(id));
        let left: BTreeSet<&str> = left.map(|(_, (_, group))| group.as_str()).collect();
        if left.is_empty() || parcel.passes == PASSES_MAX {
            return;
        }
        let wanting = state.wanting(here, &parcel.account, &parcel.message.subject);
        let others = self.choose(&wanting, here);
        for (id, (node, group)) in others {
            if left.contains(group.as_str()) {
                let way = Way {
                    from: here,
                    to: node,
                    kind: Kind::Bus,
                };
                let passed = Parcel {
                    way,
                    chosen: [(id, (node, group))].into(),
                    passes: parcel.passes + 1,
                    ..parcel.clone()
                };
                let digest = digest_of(&(&passed.message.subject, &passed.message.reply));
                self.send(state, passed, digest);
            }
        }
    }

    /// One member of each group among those that want a message: one at the same broker if there is any.
    fn choose(&self, wanting: &[Wanting<'_>], node: NodeId) -> Chosen {
        let here = wanting.iter().filter(|(there, ..)| *there == node);
        let elsewhere = wanting.iter().filter(|(there, ..)| *there != node);
        let mut chosen = BTreeMap::new();
        for (there, id, one) in here.chain(elsewhere) {
            if let Some(group) = &one.group
                && (*there == node || self.0.network.is_connected(node, *there))
            {
                chosen.entry(group).or_insert((*there, *id));
            }
        }
        let chosen = chosen.into_iter();
        chosen
            .map(|(group, (there, id))| (id, (there, group.clone())))
            .collect()
    }

    /// Whether a subscription that `node` can reach wants the subject and `fits`.
    fn any(
        &self,
        node: NodeId,
        account: &str,
        subject: &[u8],
        mut fits: impl FnMut(NodeId, &Subscription) -> bool,
    ) -> bool {
        let state = self.0.state.lock();
        state
            .wanting(node, account, subject)
            .into_iter()
            .any(|(there, _, one)| self.0.network.is_connected(node, there) && fits(there, one))
    }

    /// Calls the watchers whose subscribers have changed, for as long as the simulation lasts. That happens when interest
    /// arrives and when links break or heal, none of which is an event here.
    pub async fn run(self) {
        loop {
            tokio::time::sleep(WATCH_INTERVAL).await;
            let mut changed = Vec::new();
            {
                let state = &mut *self.0.state.lock();
                let mut watches = std::mem::take(&mut state.watches);
                for watch in watches.values_mut() {
                    let wanting = state
                        .wanting(watch.node, &watch.account, watch.subject.as_bytes())
                        .into_iter();
                    let seen: Vec<u64> = wanting
                        .filter(|(there, ..)| self.0.network.is_connected(watch.node, *there))
                        .map(|(_, id, _)| id)
                        .collect();
                    if watch.seen.as_ref() != Some(&seen) {
                        watch.seen = Some(seen);
                        changed.push(watch.watcher.clone());
                    }
                }
                state.watches = watches;
            }
            changed.iter().for_each(|watcher| watcher());
        }
    }

    fn deliver(&self, parcel: Parcel) {
        let handlers = {
            let state = &mut *self.0.state.lock();
            self.pass_on(state, &parcel);
            state.handlers(&parcel)
        };
        let message = &parcel.message;
        if handlers.is_empty() {
            return;
        }
        if !message.subject.starts_with(EVENTS) {
            let link = [parcel.way.from.0 as u8, parcel.way.to.0 as u8];
            let parts: [&[u8]; 4] = [
                &link,
                &message.subject,
                message.reply.as_deref().unwrap_or_default(),
                &message.payload,
            ];
            self.0.trace.event("message", &parts);
        }
        let incoming = Incoming {
            account: &parcel.account,
            subject: message.shown.as_ref().unwrap_or(&message.subject),
            reply: message.reply.as_deref(),
            headers: &message.headers,
            payload: &message.payload,
            connection: 0,
            trace: None,
        };
        for handler in handlers {
            handler.deliver(&incoming);
        }
    }
}

/// As with servers, each cluster handles management requests by itself. Pulls and direct gets cross.
fn crosses_gateways(subject: &[u8]) -> bool {
    match subject.strip_prefix(b"$JS.API.") {
        Some(call) => call.starts_with(b"CONSUMER.MSG.NEXT.") || call.starts_with(b"DIRECT."),
        None => !subject.starts_with(b"$JS.LEADER."),
    }
}

impl State {
    /// Who wants a message, as far as `node` has heard; by broker.
    fn wanting(&self, node: NodeId, account: &str, subject: &[u8]) -> Vec<Wanting<'_>> {
        let now = Instant::now();
        let crosses = crosses_gateways(subject);
        let reached = (self.subscriptions.iter())
            .filter(|(there, _)| crosses || topology::are_peers(node, **there));
        let everywhere = reached.flat_map(|(there, all)| {
            let wanting = all.wanting(account, subject);
            wanting.map(|(id, one)| (*there, id, one))
        });
        everywhere
            .filter(|(.., one)| one.is_known_to(node, now))
            .collect()
    }

    fn handlers(&self, parcel: &Parcel) -> Vec<Arc<dyn Handler>> {
        let here = self.subscriptions.get(&parcel.way.to).into_iter();
        here.flat_map(|all| all.wanting(&parcel.account, &parcel.message.subject))
            .filter(|(id, one)| {
                one.group.is_none() && parcel.passes == 0 || parcel.chosen.contains_key(id)
            })
            .map(|(_, one)| one.handler.clone())
            .collect()
    }
}
