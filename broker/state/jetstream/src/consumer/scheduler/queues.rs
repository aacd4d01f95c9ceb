//! Orders the messages that can be sent: by priority class, then by tenant, then by age.

use std::collections::BTreeMap;
use std::sync::Arc;

use ahash::RandomState;
use hashbrown::HashMap;

use crate::consumer::progress::LaneKey;
use crate::consumer::scheduling::Scheduling;

/// A delivery advances the virtual time of its class by this, divided by the class's weight.
const STRIDE: u128 = 1 << 32;
/// Estimated memory of a tenant with one node of its queue, without its name.
const TENANT_BYTES: u64 = 896;

/// Once this many of a tenant's messages in one class wait for a retry, its new messages in that class are held back.
/// This keeps one tenant from using up the consumer's limit on retries.
const MAX_RETRIES_PER_TENANT: u64 = 50_000;

pub(super) type TenantName = Arc<[u8]>;

/// The kind of capacity that sending a message needs. A tenant's kinds are served in rotation, so that none
/// starves the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// Needs no capacity, because the message is in flight already.
    Redelivery,
    /// Needs a slot, which the message gave up while it was delayed or blocked.
    Return,
    /// Needs a slot, and must fit within the limits on pending messages.
    First,
}

const KINDS: [Kind; 3] = [Kind::Redelivery, Kind::Return, Kind::First];

/// A place in a tenant's queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    pub class: u8,
    pub kind: Kind,
    /// The stream sequence for a first delivery; else the order in which messages became due.
    pub order: u64,
}

#[derive(Clone)]
pub(super) enum Entry {
    Pending(u64),
    Head(LaneKey),
}

/// The order in which tenants are served, lowest rank first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    /// The number of the tenant's messages that workers are processing.
    load: u64,
    turn: u64,
    /// The tenant's arrival number. It is unique, and so breaks ties.
    arrival: u64,
    last_kind: Kind,
}

/// The virtual time of start-time fair queuing, which divides deliveries among the classes by their weights.
#[derive(Default)]
struct ClassClock {
    now: u128,
    /// The virtual finish time of each class's last delivery.
    finishes: Vec<u128>,
}

impl ClassClock {
    /// Each class begins one stride in. With equal starts, every new tenant's second delivery would be of the second class.
    fn staggered(classes: &[Class]) -> ClassClock {
        let finishes = classes
            .iter()
            .map(|it| STRIDE / u128::from(it.weight))
            .collect();
        ClassClock { now: 0, finishes }
    }

    /// The class with the earliest start is served next.
    fn start(&self, class: u8) -> u128 {
        let finish = self.finishes.get(usize::from(class));
        finish.map_or(self.now, |finish| self.now.max(*finish))
    }

    fn charge(&mut self, class: u8, weight: u32) {
        let index = usize::from(class);
        self.now = self.start(class);
        self.finishes.resize(self.finishes.len().max(index + 1), 0);
        self.finishes[index] = self.now + STRIDE / u128::from(weight);
    }
}

struct Tenant {
    name: TenantName,
    in_flight: u64,
    /// The number of in-flight messages that are queued for redelivery.
    due: u64,
    /// For each class, how many messages wait for a retry without a slot. Classes without such messages have no entry.
    retries: BTreeMap<u8, u64>,
    /// For each class, how many first deliveries are queued.
    heads: Vec<u32>,
    /// The tenant has used up its delivery rate.
    is_throttled: bool,
    /// It has reached its rate or its cap since it arrived.
    was_limited: bool,
    /// The turn in which the tenant was last served. A new tenant ranks just ahead of the most recently served one.
    turn: u64,
    arrival: u64,
    last_kind: Kind,
    clock: ClassClock,
    queue: BTreeMap<Place, Entry>,
}

impl Tenant {
    fn rank(&self) -> Rank {
        Rank {
            load: self.in_flight.saturating_sub(self.due),
            turn: self.turn,
            arrival: self.arrival,
            last_kind: self.last_kind,
        }
    }

    fn has_too_many_retries(&self, front: Place, retry_cap: u64) -> bool {
        let retries = self.retries.get(&front.class);
        front.kind == Kind::First && retries.is_some_and(|count| *count >= retry_cap)
    }

    fn is_held_by_retries(&self, retry_cap: u64) -> bool {
        !self.retries.is_empty()
            && self
                .fronts()
                .any(|front| self.has_too_many_retries(front, retry_cap))
    }

    fn has_heads(&self) -> bool {
        self.heads.iter().any(|count| *count > 0)
    }

    fn is_held_by_rate(&self) -> bool {
        self.is_throttled && !self.queue.is_empty()
    }

    /// The first place of each class and kind.
    fn fronts(&self) -> impl Iterator<Item = Place> {
        std::iter::successors(self.queue.keys().next().copied(), |front| {
            let end = Place {
                order: u64::MAX,
                ..*front
            };
            self.queue.range(end..).next().map(|(place, _)| *place)
        })
    }

    fn remove(&mut self, place: Place) {
        let was_queued = self.queue.remove(&place).is_some();
        self.due -= u64::from(was_queued && place.kind == Kind::Redelivery);
        self.heads[usize::from(place.class)] -= u32::from(was_queued && place.kind == Kind::First);
    }
}

struct Class {
    weight: u32,
    /// For each [`Kind`], the tenants that have a message of that kind and are allowed a delivery.
    ready: [BTreeMap<Rank, TenantName>; KINDS.len()],
    /// The time since which this class has had a message ready while other classes were served.
    passed_over_ns: Option<i64>,
}

impl Class {
    fn is_ready(&self) -> bool {
        self.ready.iter().any(|tenants| !tenants.is_empty())
    }
}

/// The next entry to serve.
pub(super) struct Choice {
    pub place: Place,
    pub entry: Entry,
    /// True if the tenant's rotation calls for a first delivery, but it has none queued.
    pub skips_first: bool,
}

#[derive(Default)]
pub(in crate::consumer) struct Queues {
    classes: Vec<Class>,
    is_strict: bool,
    tenant_cap: u64,
    /// The limit on one tenant's waiting retries in a class. `None` if the consumer has neither tenants nor classes, or
    /// if `max-delayed` sets the limit.
    retry_cap: Option<u64>,
    tenants_held_by_retries: u64,
    tenants_held_by_rate: u64,
    tenants_with_heads: u64,
    tenants: HashMap<TenantName, Tenant, RandomState>,
    name_bytes: u64,
    clock: ClassClock,
    /// The class whose turn the last choice used. A limited tenant may spend that turn on another class.
    turn_class: u8,
    /// Advances by 2 with each delivery. A new tenant gets this even value, and a served tenant gets the next odd value.
    turn: u64,
    arrivals: u64,
}

impl Queues {
    pub(super) fn new(settings: &Scheduling) -> Queues {
        let weights = settings.priorities.iter().map(|priority| priority.weight);
        let classes = weights.chain([1]).map(|weight| Class {
            weight,
            ready: Default::default(),
            passed_over_ns: None,
        });
        Queues {
            classes: classes.collect(),
            is_strict: settings.is_strict,
            tenant_cap: settings.max_in_flight_per_tenant.unwrap_or(u64::MAX),
            retry_cap: (settings.looks_ahead() && settings.max_delayed.is_none())
                .then_some(MAX_RETRIES_PER_TENANT),
            ..Queues::default()
        }
    }

    /// The memory of the queues without their entries, which the lanes and messages account for.
    pub(super) fn memory_bytes(&self) -> u64 {
        self.tenants.len() as u64 * TENANT_BYTES + self.name_bytes
    }

    /// For each class, the time since which it has had a message ready without being served.
    pub(in crate::consumer) fn passed_over_ns(&self) -> impl Iterator<Item = Option<i64>> {
        let since = |class: &Class| class.passed_over_ns.filter(|_| class.is_ready());
        self.classes.iter().map(since)
    }

    pub(super) fn push(&mut self, tenant: &[u8], place: Place, entry: Entry) {
        self.update(tenant, |tenant| {
            let is_new = tenant.queue.insert(place, entry).is_none();
            tenant.due += u64::from(is_new && place.kind == Kind::Redelivery);
            tenant.heads[usize::from(place.class)] +=
                u32::from(is_new && place.kind == Kind::First);
        });
    }

    pub(super) fn remove(&mut self, tenant: &[u8], place: Place) {
        self.update(tenant, |tenant| tenant.remove(place));
    }

    /// Counts a message of the tenant as in flight, and returns the shared name.
    pub(super) fn add_in_flight(&mut self, tenant: &[u8]) -> TenantName {
        self.update(tenant, |tenant| {
            tenant.in_flight += 1;
            tenant.name.clone()
        })
    }

    pub(super) fn remove_in_flight(&mut self, tenant: &[u8]) {
        self.update(tenant, |tenant| tenant.in_flight -= 1);
    }

    /// Increments or decrements the number of the tenant's messages that wait for a retry without a slot.
    pub(super) fn count_retry(&mut self, tenant: &[u8], class: u8, begins: bool) {
        self.update(tenant, |tenant| {
            let count = tenant.retries.entry(class).or_default();
            *count = if begins { *count + 1 } else { *count - 1 };
            tenant.retries.retain(|_, count| *count > 0);
        });
    }

    /// The number of tenants whose new messages are held back because the tenant has too many waiting retries.
    pub(in crate::consumer) fn tenants_held_by_retries(&self) -> u64 {
        self.tenants_held_by_retries
    }

    /// The number of tenants whose messages are held back by the per-tenant rate.
    pub(in crate::consumer) fn tenants_held_by_rate(&self) -> u64 {
        self.tenants_held_by_rate
    }

    pub(super) fn set_throttled(&mut self, tenant: &[u8], is_throttled: bool) {
        self.update(tenant, |tenant| tenant.is_throttled = is_throttled);
    }

    /// The throttled tenants, in order of arrival.
    pub(super) fn throttled_tenants(&self) -> impl Iterator<Item = &TenantName> {
        let throttled = self.tenants.values().filter(|tenant| tenant.is_throttled);
        BTreeMap::from_iter(throttled.map(|tenant| (tenant.arrival, &tenant.name))).into_values()
    }

    /// The number of lanes whose heads are queued for a tenant in a class.
    pub(super) fn heads(&self, tenant: &[u8], class: u8) -> u32 {
        let count = self
            .tenants
            .get(tenant)
            .and_then(|it| it.heads.get(usize::from(class)));
        count.copied().unwrap_or(0)
    }

    /// Whether any tenant has a new message queued.
    pub(super) fn has_heads(&self) -> bool {
        self.tenants_with_heads > 0
    }

    /// Whether any tenant has a new message queued, and is allowed a delivery.
    pub(super) fn has_ready_head(&self) -> bool {
        self.classes
            .iter()
            .any(|class| !class.ready[Kind::First as usize].is_empty())
    }

    /// The entry to serve next, among the kinds up to `admitted`.
    ///
    /// A tenant at its rate or cap is ready only now and then, and the class that is due at those moments depends on
    /// the other tenants' traffic. Such a tenant therefore divides its turns among the classes by a clock of its own.
    pub(super) fn choose(&mut self, admitted: Kind) -> Option<Choice> {
        let mut candidates = (0..).zip(&self.classes).filter_map(|(index, class)| {
            let kinds = KINDS.into_iter().filter(|kind| *kind <= admitted);
            let firsts = kinds.filter_map(|kind| {
                let (rank, name) = class.ready[kind as usize].first_key_value()?;
                let rotation = (kind <= rank.last_kind, kind);
                Some((*rank, rotation, name))
            });
            let (_, (_, kind), name) =
                firsts.min_by_key(|(rank, rotation, _)| (*rank, *rotation))?;
            Some((self.clock.start(index), index, kind, name))
        });
        let (_, class, kind, name) = match self.is_strict {
            true => candidates.next(),
            false => candidates.min_by_key(|(start, ..)| *start),
        }?;
        let tenant = self.tenants.get(name)?;
        self.turn_class = class;
        let front = match tenant.was_limited && !self.is_strict {
            true => self.own_choice(tenant, admitted)?,
            false => Place {
                class,
                kind,
                order: 0,
            },
        };
        let (place, entry) = tenant.queue.range(front..).next()?;
        Some(Choice {
            place: *place,
            entry: entry.clone(),
            skips_first: tenant.last_kind != Kind::First && place.kind <= tenant.last_kind,
        })
    }

    /// The tenant's next place by its own clock.
    fn own_choice(&self, tenant: &Tenant, admitted: Kind) -> Option<Place> {
        let is_ready = |front: &Place| {
            let ready = &self.classes[usize::from(front.class)].ready[front.kind as usize];
            front.kind <= admitted && ready.contains_key(&tenant.rank())
        };
        tenant.fronts().filter(is_ready).min_by_key(|front| {
            let rotation = (front.kind <= tenant.last_kind, front.kind);
            (tenant.clock.start(front.class), front.class, rotation)
        })
    }

    /// Notes the delivery of the last choice, or of a message that was never queued. Returns the tenant's shared name.
    pub(super) fn serve(&mut self, tenant: &[u8], place: Place, now_ns: i64) -> TenantName {
        self.turn += 2;
        let turn = self.turn + 1;
        let [weight, turn_weight] =
            [place.class, self.turn_class].map(|class| self.classes[usize::from(class)].weight);
        self.clock.charge(self.turn_class, turn_weight);
        let name = self.update(tenant, |tenant| {
            tenant.clock.charge(place.class, weight);
            tenant.remove(place);
            tenant.in_flight += u64::from(place.kind != Kind::Redelivery);
            (tenant.turn, tenant.last_kind) = (turn, place.kind);
            tenant.name.clone()
        });
        for (index, class) in (0..).zip(&mut self.classes) {
            let is_passed_over = index != place.class && class.is_ready();
            let since_ns = class.passed_over_ns.unwrap_or(now_ns);
            class.passed_over_ns = is_passed_over.then_some(since_ns);
        }
        name
    }

    /// Changes a tenant, and keeps its ranks current. A tenant exists while it has messages or is throttled.
    fn update<T>(&mut self, name: &[u8], change: impl FnOnce(&mut Tenant) -> T) -> T {
        let tenant = match self.tenants.get_mut(name) {
            Some(tenant) => tenant,
            None => {
                self.arrivals += 1;
                self.name_bytes += name.len() as u64;
                let name = TenantName::from(name);
                self.tenants.entry(name.clone()).or_insert(Tenant {
                    name,
                    in_flight: 0,
                    due: 0,
                    retries: BTreeMap::new(),
                    heads: vec![0; self.classes.len()],
                    is_throttled: false,
                    was_limited: false,
                    turn: self.turn,
                    arrival: self.arrivals,
                    last_kind: Kind::First,
                    clock: ClassClock::staggered(&self.classes),
                    queue: BTreeMap::new(),
                })
            }
        };
        for Place { class, kind, .. } in tenant.fronts() {
            self.classes[usize::from(class)].ready[kind as usize].remove(&tenant.rank());
        }
        let retry_cap = self.retry_cap.unwrap_or(u64::MAX);
        self.tenants_held_by_retries -= u64::from(tenant.is_held_by_retries(retry_cap));
        self.tenants_held_by_rate -= u64::from(tenant.is_held_by_rate());
        self.tenants_with_heads -= u64::from(tenant.has_heads());
        let result = change(tenant);
        tenant.was_limited |= tenant.is_throttled || tenant.in_flight >= self.tenant_cap;
        self.tenants_with_heads += u64::from(tenant.has_heads());
        self.tenants_held_by_rate += u64::from(tenant.is_held_by_rate());
        self.tenants_held_by_retries += u64::from(tenant.is_held_by_retries(retry_cap));
        for front @ Place { class, kind, .. } in tenant.fronts() {
            let has_slot = kind == Kind::Redelivery || tenant.in_flight < self.tenant_cap;
            if has_slot && !tenant.is_throttled && !tenant.has_too_many_retries(front, retry_cap) {
                let ready = &mut self.classes[usize::from(class)].ready[kind as usize];
                ready.insert(tenant.rank(), tenant.name.clone());
            }
        }
        let has_messages =
            tenant.in_flight > 0 || !tenant.queue.is_empty() || !tenant.retries.is_empty();
        if !has_messages && !tenant.is_throttled {
            self.tenants.remove(name);
            self.name_bytes -= name.len() as u64;
            super::lanes::shrink(&mut self.tenants);
        }
        result
    }
}
