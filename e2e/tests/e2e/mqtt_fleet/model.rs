//! What the devices did and saw, and what the brokers owe them for it.

use std::collections::{BTreeMap, HashMap};

use e2e::mqtt::Message;

use super::history::{History, Report, Tick, Violation};

/// Both sites subscribe to the topics below this one throughout, so their messages must cross the link.
pub const WIDE: &str = "wide/";
/// The receiver of whatever a member of the shared subscription gets. Its messages have no order.
pub const GROUP: &str = "the group";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Site {
    Hub,
    Edge,
}

/// The index of a publish, with which its payload begins.
pub type Id = usize;

struct Publish {
    publisher: String,
    site: Site,
    topic: String,
    qos: u8,
    is_retained: bool,
    padding: usize,
    started: Tick,
    /// How often it was sent. An attempt whose connection broke may have been stored.
    attempts: usize,
    acknowledged: Option<Tick>,
    is_refused: bool,
}

impl Publish {
    fn must_reach(&self, site: Site) -> bool {
        self.site == site || self.topic.starts_with(WIDE)
    }

    fn must_have_no_effect(&self) -> bool {
        self.is_refused && self.attempts == 1
    }
}

struct Subscription {
    receiver: String,
    site: Site,
    filter: String,
    qos: u8,
    requested: Tick,
    is_confirmed: bool,
    /// When UNSUBSCRIBE was first sent, and when it was confirmed.
    ending: Option<Tick>,
    ended: Option<Tick>,
    /// The publishes that began between SUBACK and UNSUBSCRIBE.
    owed: Vec<Id>,
}

impl Subscription {
    /// Whether it may cause this delivery. A message from the other site may be older than the subscription.
    fn explains(&self, publish: &Publish, qos: u8) -> bool {
        let is_older = publish.acknowledged.is_some_and(|at| at < self.requested);
        let is_too_old = is_older && publish.site == self.site;
        let is_too_new = self.ended.is_some_and(|at| at < publish.started);
        let has_wrong_qos = publish.must_reach(self.site) && qos != publish.qos.min(self.qos);
        !(is_too_old || is_too_new || has_wrong_qos) && is_match(&self.filter, &publish.topic)
    }
}

#[derive(Default)]
pub struct Model {
    pub history: History,
    publishes: Vec<Publish>,
    subscriptions: Vec<Subscription>,
    /// For each receiver, when each message first arrived through a subscription.
    received: HashMap<String, HashMap<Id, Tick>>,
    /// Who first got each message in any way.
    witnesses: BTreeMap<Id, String>,
    /// Those that were evident when they happened.
    violations: Vec<Violation>,
}

impl Model {
    pub fn note(&mut self, actor: &str, text: impl Into<String>) -> Tick {
        self.history.add(actor, None, text.into())
    }

    pub fn violate(&mut self, actor: &str, id: Option<Id>, text: &str) {
        self.history.add(actor, id, format!("VIOLATION: {text}"));
        self.violations.push(Violation::new(actor, id, text));
    }

    /// Returns the subscription's index.
    pub fn subscribe(&mut self, receiver: &str, site: Site, filter: &str, qos: u8) -> usize {
        let requested = self.note(receiver, format!("subscribes to {filter} at QoS {qos}"));
        self.subscriptions.push(Subscription {
            receiver: receiver.to_owned(),
            site,
            filter: filter.to_owned(),
            qos,
            requested,
            is_confirmed: false,
            ending: None,
            ended: None,
            owed: Vec::new(),
        });
        self.subscriptions.len() - 1
    }

    pub fn unsubscribe(&mut self, index: usize) {
        let it = &mut self.subscriptions[index];
        let text = format!("unsubscribes from {}", it.filter);
        it.ending = Some(self.history.add(&it.receiver, None, text));
    }

    /// The SUBACK or UNSUBACK has arrived.
    pub fn confirm(&mut self, index: usize) {
        let it = &mut self.subscriptions[index];
        let text = format!("has the confirmation for {}", it.filter);
        let now = self.history.add(&it.receiver, None, text);
        it.is_confirmed = true;
        it.ended = it.ending.map(|_| now);
    }

    /// Begins a publish with the topic, QoS and retain flag of the message. Its payload is [`Model::payload`].
    pub fn publish(
        &mut self,
        publisher: &str,
        site: Site,
        message: &Message,
        padding: usize,
    ) -> Id {
        let id = self.publishes.len();
        let text = format!(
            "publishes to {} at QoS {}, retained: {}",
            message.topic, message.qos, message.retain
        );
        let publish = Publish {
            publisher: publisher.to_owned(),
            site,
            topic: message.topic.clone(),
            qos: message.qos,
            is_retained: message.retain,
            padding,
            started: self.history.add(publisher, Some(id), text),
            attempts: 0,
            acknowledged: None,
            is_refused: false,
        };
        for it in &mut self.subscriptions {
            let is_active = it.is_confirmed && it.ending.is_none();
            if is_active && publish.must_reach(it.site) && is_match(&it.filter, &publish.topic) {
                it.owed.push(id);
            }
        }
        self.publishes.push(publish);
        id
    }

    pub fn payload(&self, id: Id) -> Vec<u8> {
        let padding = vec![id as u8; self.publishes[id].padding];
        [format!("{id} ").into_bytes(), padding].concat()
    }

    fn identify(&self, payload: &[u8]) -> Option<Id> {
        let digits = payload.split(|byte| *byte == b' ').next()?;
        let id: Id = std::str::from_utf8(digits).ok()?.parse().ok()?;
        (id < self.publishes.len() && self.payload(id) == payload).then_some(id)
    }

    pub fn attempt(&mut self, id: Id) {
        let it = &mut self.publishes[id];
        it.attempts += 1;
        let text = format!("sends attempt {}", it.attempts);
        self.history.add(&it.publisher, Some(id), text);
    }

    /// The PUBACK or PUBREC has arrived.
    pub fn resolve(&mut self, id: Id, reason: u8) {
        let it = &mut self.publishes[id];
        let text = format!("gets the reason code {reason:#04x}");
        let now = self.history.add(&it.publisher, Some(id), text);
        it.is_refused = reason >= 0x80;
        it.acknowledged = (!it.is_refused).then_some(now);
    }

    pub fn is_refused(&self, id: Id) -> bool {
        self.publishes[id].is_refused
    }

    /// How many publishes of a site have been acknowledged or refused.
    pub fn resolved(&self, site: Site) -> usize {
        let of_site = self.publishes.iter().filter(|it| it.site == site);
        of_site
            .filter(|it| it.acknowledged.is_some() || it.is_refused)
            .count()
    }

    /// A message has reached its application. Repeats that the QoS 2 protocol suppresses do not count.
    pub fn deliver(&mut self, receiver: &str, message: &Message) {
        let known = self.identify(&message.payload);
        let Some(id) = known.filter(|id| self.publishes[*id].topic == message.topic) else {
            let start = String::from_utf8_lossy(&message.payload[..message.payload.len().min(20)]);
            let text = format!("got {start:?} on {}, which was not sent", message.topic);
            return self.violate(receiver, known, &text);
        };
        let text = format!(
            "receives packet {} at QoS {}, duplicate: {}, retained: {}",
            message.packet_id, message.qos, message.duplicate, message.retain
        );
        let now = self.history.add(receiver, Some(id), text);
        self.witnesses
            .entry(id)
            .or_insert_with(|| receiver.to_owned());
        let publish = &self.publishes[id];
        if message.retain {
            if !publish.is_retained {
                self.violate(receiver, Some(id), "got it as a retained message");
            }
            return;
        }
        let mut own = self
            .subscriptions
            .iter()
            .filter(|it| it.receiver == receiver);
        if !own.any(|it| it.explains(publish, message.qos)) {
            self.violate(receiver, Some(id), "has no subscription for this delivery");
        }
        let received = self.received.entry(receiver.to_owned()).or_default();
        let first = *received.entry(id).or_insert(now);
        if first != now && message.qos == 2 {
            self.violate(receiver, Some(id), "got it twice at QoS 2");
        }
    }

    /// A stream has this payload.
    pub fn store(&mut self, stream: &str, payload: &[u8]) {
        let message = match self.identify(payload).map(|id| &self.publishes[id]) {
            Some(publish) => Message::new(&publish.topic, payload, publish.qos),
            None => Message::new("an unknown topic", payload, 1),
        };
        self.deliver(stream, &message);
    }

    /// The rules that hold at every moment.
    pub fn check_safety(&self) -> Result<(), Report> {
        let mut violations = self.violations.clone();
        for (id, witness) in &self.witnesses {
            if self.publishes[*id].must_have_no_effect() {
                let text = "got a message that was refused";
                violations.push(Violation::new(witness, Some(*id), text));
            }
        }
        for subscription in self.subscriptions.iter().filter(|it| it.receiver != GROUP) {
            violations.extend(self.overtaken(subscription));
        }
        self.history.report(&violations)
    }

    /// The acknowledged messages that a later one of the same publisher, topic and QoS has passed. This finds the losses
    /// of a subscription that has ended, too.
    fn overtaken(&self, subscription: &Subscription) -> Vec<Violation> {
        let mut violations = Vec::new();
        let mut first_of_later = HashMap::new();
        for id in subscription.owed.iter().rev() {
            let publish = &self.publishes[*id];
            let arrived = self.arrival(subscription, *id).unwrap_or(Tick::MAX);
            let key = (&publish.publisher, &publish.topic, publish.qos);
            let later = first_of_later.entry(key).or_insert(Tick::MAX);
            // A repeated publish may be stored after its successors.
            let is_ordered = publish.attempts == 1 && publish.acknowledged.is_some();
            let is_due = *later < subscription.ending.unwrap_or(Tick::MAX);
            if is_ordered && is_due && *later < arrived {
                let text = format!("got a later message of {} first", subscription.filter);
                violations.push(Violation::new(&subscription.receiver, Some(*id), &text));
            }
            *later = arrived.min(*later);
        }
        violations.reverse();
        violations
    }

    fn arrival(&self, subscription: &Subscription, id: Id) -> Option<Tick> {
        self.received.get(&subscription.receiver)?.get(&id).copied()
    }

    /// Every publish has been acknowledged or refused.
    pub fn check_resolved(&self) -> Result<(), Report> {
        let all = self.publishes.iter().enumerate();
        let open = all.filter(|(_, it)| it.acknowledged.is_none() && !it.is_refused);
        let text = "has no outcome of its publish";
        let violations = open.map(|(id, it)| Violation::new(&it.publisher, Some(id), text));
        self.history.report(&Vec::from_iter(violations))
    }

    /// Every acknowledged message has reached the subscriptions that still exist, of the receivers that are selected.
    pub fn check_delivered(&self, is_selected: impl Fn(&str) -> bool) -> Result<(), Report> {
        let mut violations = Vec::new();
        let lasting = self.subscriptions.iter().filter(|it| it.ending.is_none());
        for it in lasting.filter(|it| is_selected(&it.receiver)) {
            for id in &it.owed {
                if self.publishes[*id].acknowledged.is_some() && self.arrival(it, *id).is_none() {
                    let text = format!("lacks an acknowledged message of {}", it.filter);
                    violations.push(Violation::new(&it.receiver, Some(*id), &text));
                }
            }
        }
        self.history.report(&violations)
    }

    /// Each topic retains its last acknowledged value, or a later one whose fate is unknown.
    pub fn check_retained(&self, reader: &str, found: &[Message]) -> Result<(), Report> {
        let mut last = BTreeMap::new();
        for (id, publish) in self.publishes.iter().enumerate() {
            if publish.is_retained && publish.acknowledged.is_some() {
                last.insert(&publish.topic, id);
            }
        }
        let mut violations = Vec::new();
        for (topic, expected) in last {
            let message = found.iter().find(|it| it.topic == *topic);
            let id = message.and_then(|it| self.identify(&it.payload));
            let is_current = |id: Id| id >= expected && !self.publishes[id].must_have_no_effect();
            if !id.is_some_and(is_current) {
                let text = format!("finds message {id:?} retained on {topic} instead");
                violations.push(Violation::new(reader, Some(expected), &text));
            }
        }
        self.history.report(&violations)
    }

    /// What the run has exercised.
    pub fn summary(&self) -> String {
        let count = |is_counted: fn(&Publish) -> bool| {
            self.publishes.iter().filter(|it| is_counted(it)).count()
        };
        format!(
            "{} publishes acknowledged, {} refused and {} repeated; {} subscriptions; {} deliveries",
            count(|it| it.acknowledged.is_some()),
            count(|it| it.is_refused),
            count(|it| it.attempts > 1),
            self.subscriptions.len(),
            self.received.values().map(HashMap::len).sum::<usize>(),
        )
    }
}

fn is_match(filter: &str, topic: &str) -> bool {
    let mut levels = topic.split('/');
    for pattern in filter.split('/') {
        match (pattern, levels.next()) {
            ("#", _) => return true,
            (_, Some(level)) if pattern == "+" || pattern == level => {}
            _ => return false,
        }
    }
    levels.next().is_none()
}

/// Publishes three messages at QoS 2, of which the last is refused, and delivers those with these ids.
fn play(topic: &str, deliveries: &[Id]) -> Result<(), Report> {
    let mut model = Model::default();
    let subscription = model.subscribe("reader", Site::Hub, "wide/+", 2);
    model.confirm(subscription);
    for reason in [0, 0, 0x97] {
        let id = model.publish("writer", Site::Edge, &Message::new(topic, "", 2), 3);
        model.attempt(id);
        model.resolve(id, reason);
    }
    for id in deliveries {
        let message = Message::new(topic, model.payload(*id), 2);
        model.deliver("reader", &message);
    }
    model.check_safety()?;
    model.check_delivered(|_| true)
}

#[test]
fn the_model_reports_each_kind_of_wrong_delivery() {
    play("wide/a", &[0, 1]).unwrap();
    let cases: [(&str, &[Id], &str); 6] = [
        ("wide/a", &[0], "lacks an acknowledged message"),
        ("wide/a", &[1], "got a later message"),
        ("wide/a", &[1, 0], "got a later message"),
        ("wide/a", &[0, 1, 1], "got it twice"),
        ("wide/a", &[0, 1, 2], "that was refused"),
        ("wide/a/b", &[0], "has no subscription"),
    ];
    for (topic, deliveries, expected) in cases {
        let report = format!("{:?}", play(topic, deliveries));
        assert!(report.contains(expected), "{deliveries:?}: {report}");
    }
}
