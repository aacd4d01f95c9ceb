//! What a connection may publish, subscribe to and receive.

mod client_id;

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use subject::Sublist;

pub use self::client_id::{CLIENT_ID, UnfitClientId};
use crate::inboxes;

/// Subjects that are allowed and denied. A deny beats an allow.
///
/// Entries for subscriptions may have the form `subject queue`: they then speak of that queue group
/// only. The queue may have wildcards.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SubjectRules {
    /// `None` allows everything, an empty list nothing. With a response permission, publishing
    /// defaults to nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub allow: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub deny: Vec<String>,
}

/// Permission to answer requests on reply subjects that are otherwise denied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResponseRules {
    /// Messages per request; -1 is unlimited.
    pub max_msgs: i64,
    /// How long after the request, in nanoseconds; -1 is for ever.
    pub expires_ns: i64,
}

impl ResponseRules {
    /// Zero stands for the default in configuration and tokens.
    pub fn with_defaults(self) -> ResponseRules {
        let or = |value, default| if value == 0 { default } else { value };
        ResponseRules {
            max_msgs: or(self.max_msgs, Self::default().max_msgs),
            expires_ns: or(self.expires_ns, Self::default().expires_ns),
        }
    }
}

impl Default for ResponseRules {
    fn default() -> ResponseRules {
        ResponseRules {
            max_msgs: 1,
            expires_ns: 120 * 1_000_000_000,
        }
    }
}

/// Permissions as they are written down; [`Permissions::new`] makes them fast.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PermissionRules {
    pub publish: SubjectRules,
    pub subscribe: SubjectRules,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub allow_responses: Option<ResponseRules>,
    /// A subscription receives from an inbox only if it names the inbox's random token, see [`inboxes`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_private_inboxes: bool,
    /// The user may not reach other subjects indirectly: by a reply subject, a deliver subject, a header, or a listing
    /// of keys. It implies [`PermissionRules::with_private_inboxes`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_confined: bool,
}

impl PermissionRules {
    /// The same rules with private inboxes, unless they allow every subscription.
    pub fn with_private_inboxes(mut self) -> PermissionRules {
        self.has_private_inboxes = self.restricts_subscriptions();
        self
    }

    fn restricts_subscriptions(&self) -> bool {
        let allow = self.subscribe.allow.as_ref();
        let allows_all = allow.is_none_or(|allow| allow.iter().any(|entry| entry == ">"));
        !allows_all || !self.subscribe.deny.is_empty()
    }
}

/// Compiled permissions. Cheap to clone; the default allows everything.
#[derive(Clone, Debug, Default)]
pub struct Permissions {
    compiled: Option<Arc<Compiled>>,
}

#[derive(Debug)]
struct Compiled {
    rules: PermissionRules,
    publish_allow: Option<Sublist<()>>,
    publish_deny: Sublist<()>,
    subscribe_allow: Option<Vec<Entry>>,
    subscribe_deny: Vec<Entry>,
    /// The subjects of `subscribe_allow`, asked for each delivery.
    deliver_allow: Option<Sublist<()>>,
    /// The plain part of `subscribe_deny`, asked for each delivery.
    deliver_deny: Sublist<()>,
    deliver_deny_queue: Vec<Entry>,
    /// The same permissions with every inbox denied. Present if inboxes are private, and any of them is allowed.
    without_inboxes: Option<Permissions>,
}

/// See [`Permissions::delivery_rules`].
pub type DeliveryRules<'a> = (Option<Vec<&'a [u8]>>, Vec<&'a [u8]>);

/// One entry of the rules for subscriptions.
#[derive(Debug)]
struct Entry {
    subject: Vec<u8>,
    queue: Option<Vec<u8>>,
}

/// A deny entry that is not a valid subject. Ignoring it would allow what it was meant to forbid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid subject {0:?} in a deny list")]
pub struct MalformedDeny(String);

impl Permissions {
    /// Builds permissions. Rules from every source (configuration, JWT, account defaults, scope,
    /// callout) get their defaults and their meaning here.
    ///
    /// Fails closed: a malformed allow entry allows nothing, and a malformed deny entry is an error.
    pub fn try_new(mut rules: PermissionRules) -> Result<Permissions, MalformedDeny> {
        let publish = rules.publish.deny.iter().filter(|text| !is_subject(text));
        let subscribe = rules
            .subscribe
            .deny
            .iter()
            .filter(|text| entry(text).is_none());
        if let Some(malformed) = publish.chain(subscribe).next() {
            return Err(MalformedDeny(malformed.clone()));
        }
        if let Some(responses) = &mut rules.allow_responses {
            *responses = responses.with_defaults();
            rules.publish.allow.get_or_insert_default();
        }
        if rules.is_confined {
            rules = rules.with_private_inboxes();
        }
        for list in [&mut rules.publish, &mut rules.subscribe] {
            if let Some(allow) = &mut list.allow {
                add_identified_acks(allow);
            }
            add_identified_acks(&mut list.deny);
        }
        Ok(Permissions::compile(rules))
    }

    /// [`Permissions::try_new`] for rules that were validated when they were read. Should they be
    /// malformed, nothing is allowed.
    pub fn new(rules: PermissionRules) -> Permissions {
        Permissions::try_new(rules).unwrap_or_else(|_| {
            let nothing = SubjectRules {
                allow: Some(Vec::new()),
                deny: Vec::new(),
            };
            Permissions::compile(PermissionRules {
                publish: nothing.clone(),
                subscribe: nothing,
                ..PermissionRules::default()
            })
        })
    }

    fn compile(rules: PermissionRules) -> Permissions {
        if rules == PermissionRules::default() {
            return Permissions::default();
        }
        let subscribe_deny = entries(&rules.subscribe.deny);
        let plain_deny = subscribe_deny.iter().filter(|entry| entry.queue.is_none());
        let deliver_deny = index(plain_deny);
        let subscribe_allow = rules.subscribe.allow.as_deref().map(entries);
        let deliver_allow = subscribe_allow.as_ref().map(index);
        let guards_inboxes =
            rules.has_private_inboxes && subscribe_allow.as_deref().is_none_or(reach_inboxes);
        let without_inboxes = guards_inboxes.then(|| {
            let mut rules = rules.clone();
            rules.has_private_inboxes = false;
            rules
                .subscribe
                .deny
                .extend(inboxes::all().map(str::to_owned));
            Permissions::compile(rules)
        });
        let compiled = Compiled {
            without_inboxes,
            publish_allow: rules.publish.allow.as_deref().map(subjects),
            publish_deny: subjects(&rules.publish.deny),
            subscribe_allow,
            deliver_allow,
            deliver_deny_queue: entries(&rules.subscribe.deny)
                .into_iter()
                .filter(|entry| entry.queue.is_some())
                .collect(),
            subscribe_deny,
            deliver_deny,
            rules,
        };
        Permissions {
            compiled: Some(Arc::new(compiled)),
        }
    }

    /// The same, but that nothing may be published to this subject.
    pub fn without_publishing_to(&self, subject: &str) -> Permissions {
        let mut rules = self.rules().cloned().unwrap_or_default();
        rules.publish.deny.push(subject.to_owned());
        Permissions::new(rules)
    }

    /// The rules these permissions were made of; `None` when everything is allowed.
    pub fn rules(&self) -> Option<&PermissionRules> {
        self.compiled.as_deref().map(|compiled| &compiled.rules)
    }

    /// How requests may be answered on subjects that [`Permissions::can_publish`] denies.
    pub fn responses(&self) -> Option<ResponseRules> {
        self.compiled.as_deref()?.rules.allow_responses
    }

    /// Whether a message may be published to this subject. Responses are not considered.
    #[inline]
    pub fn can_publish(&self, subject: &[u8]) -> bool {
        let Some(compiled) = &self.compiled else {
            return true;
        };
        let allow = compiled.publish_allow.as_ref();
        allow.is_none_or(|allow| allow.has_interest(subject))
            && !compiled.publish_deny.has_interest(subject)
    }

    /// Whether a deny entry for publishing matches this subject, whatever is allowed.
    pub fn denies_publishing(&self, subject: &[u8]) -> bool {
        let compiled = self.compiled.as_deref();
        compiled.is_some_and(|compiled| compiled.publish_deny.has_interest(subject))
    }

    /// See [`PermissionRules::is_confined`].
    #[inline]
    pub fn is_confined(&self) -> bool {
        self.rules().is_some_and(|rules| rules.is_confined)
    }

    /// Whether one allow entry covers every subject that this filter matches, and none of them is denied.
    pub fn can_publish_all(&self, filter: &[u8]) -> bool {
        let Some(rules) = self.rules() else {
            return true;
        };
        let covers =
            |entry: &String| is_subject(entry) && subject::is_subset(filter, entry.as_bytes());
        let overlaps = |entry: &String| subject::overlaps(filter, entry.as_bytes());
        let allow = rules.publish.allow.as_ref();
        subject::is_valid_subscribe(filter)
            && allow.is_none_or(|allow| allow.iter().any(covers))
            && !rules.publish.deny.iter().any(overlaps)
    }

    /// Whether an allow entry for publishing matches this subject without a wildcard for its last token.
    pub fn names_last_token(&self, subject: &[u8]) -> bool {
        let names = |entry: &String| {
            !matches!(entry.rsplit('.').next(), Some("*" | ">"))
                && subject::matches(entry.as_bytes(), subject)
        };
        let allow = self.rules().and_then(|rules| rules.publish.allow.as_ref());
        allow.is_some_and(|allow| allow.iter().any(names))
    }

    /// Whether this subscription may be made. One that is wider than a deny may, and `a.>` where `a.*` is allowed, as
    /// in nats-server; its deliveries are then filtered, see [`Permissions::filters_delivery`].
    pub fn can_subscribe(&self, subject: &[u8], queue: Option<&[u8]>) -> bool {
        let Some(compiled) = &self.compiled else {
            return true;
        };
        let allowed = match &compiled.subscribe_allow {
            None => true,
            Some(allow) => allows(allow, subject, queue),
        };
        allowed
            && !denies(&compiled.subscribe_deny, subject, queue)
            && !self.is_inbox_wildcard(subject)
    }

    /// Whether subscriptions are restricted, but may receive the replies to any client of the account.
    pub fn shares_inboxes(&self) -> bool {
        // No rule names this token, so only a wildcard in its place allows it.
        const ARBITRARY: [&str; 2] = ["_INBOX.8Kq3vXo1TzLw", "_INBOX.8Kq3vXo1TzLw.1"];
        let is_shared =
            |rules: &PermissionRules| rules.restricts_subscriptions() && !rules.has_private_inboxes;
        self.rules().is_some_and(is_shared)
            && ARBITRARY
                .iter()
                .any(|inbox| self.can_deliver(inbox.as_bytes(), None))
    }

    /// Whether this subject or filter matches only inboxes, and those are private.
    #[inline]
    pub fn is_private_inbox(&self, subject: &[u8]) -> bool {
        self.without_inboxes().is_some() && inboxes::contain(subject)
    }

    /// Whether a subscription matches only private inboxes whose tokens it does not name, so that it is refused.
    #[inline]
    pub fn is_inbox_wildcard(&self, subject: &[u8]) -> bool {
        self.is_private_inbox(subject) && inboxes::are_spanned_by(subject)
    }

    /// The permissions to check deliveries against, if a subscription such as `>` also matches private inboxes.
    pub fn inbox_filter(&self, subject: &[u8]) -> Option<Permissions> {
        let filter = self.without_inboxes()?;
        inboxes::are_spanned_by(subject).then(|| filter.clone())
    }

    #[inline]
    fn without_inboxes(&self) -> Option<&Permissions> {
        self.compiled.as_deref()?.without_inboxes.as_ref()
    }

    /// Whether an allow entry for subscriptions is exactly this subject, rather than a wildcard that matches it.
    pub fn names_subscription(&self, subject: &[u8]) -> bool {
        let compiled = self.compiled.as_deref();
        let allow = compiled.and_then(|compiled| compiled.subscribe_allow.as_ref());
        allow.is_some_and(|allow| allow.iter().any(|entry| entry.subject == subject))
    }

    /// Whether messages for this subscription must be asked for with [`Permissions::can_deliver`],
    /// because it is wider than something denied, or than what is allowed.
    pub fn filters_delivery(&self, subject: &[u8], queue: Option<&[u8]>) -> bool {
        let Some(compiled) = &self.compiled else {
            return false;
        };
        let allow = compiled.subscribe_allow.as_ref();
        let covers = |entry: &Entry| subject::is_subset(subject, &entry.subject);
        let is_wide = allow.is_some_and(|allow| !allow.iter().any(covers));
        is_wide
            || compiled.subscribe_deny.iter().any(|deny| {
                (deny.queue.is_none() || queue.is_some())
                    && subject::overlaps(&deny.subject, subject)
            })
    }

    /// The permissions that deliveries of this subscription must be checked against, if any.
    pub fn delivery_filter(&self, subject: &[u8], queue: Option<&[u8]>) -> Option<Permissions> {
        self.inbox_filter(subject)
            .or_else(|| self.filters_delivery(subject, queue).then(|| self.clone()))
    }

    /// The subjects that are allowed and denied to the deliveries of this subscription. `None` allows everything.
    pub fn delivery_rules(&self, subject: &[u8], queue: Option<&[u8]>) -> DeliveryRules<'_> {
        let without_inboxes = self
            .without_inboxes()
            .filter(|_| inboxes::are_spanned_by(subject));
        let Some(compiled) = &without_inboxes.unwrap_or(self).compiled else {
            return (None, Vec::new());
        };
        let allow = compiled.subscribe_allow.as_ref();
        let allowed = allow.map(|allow| allow.iter().map(|it| it.subject.as_slice()).collect());
        let denied = (compiled.subscribe_deny.iter())
            .filter(|it| it.queue.is_none() || queue.is_some_and(|queue| it.names(queue)))
            .map(|it| it.subject.as_slice());
        (allowed, denied.collect())
    }

    /// Whether a message on this literal subject may be delivered to the connection.
    #[inline]
    pub fn can_deliver(&self, subject: &[u8], queue: Option<&[u8]>) -> bool {
        let Some(compiled) = &self.compiled else {
            return true;
        };
        let allow = compiled.deliver_allow.as_ref();
        allow.is_none_or(|allow| allow.has_interest(subject))
            && !self.denies_delivery(subject, queue)
    }

    /// Whether a deny entry names this literal subject, whatever is allowed.
    #[inline]
    pub fn denies_delivery(&self, subject: &[u8], queue: Option<&[u8]>) -> bool {
        let Some(compiled) = &self.compiled else {
            return false;
        };
        if compiled.deliver_deny.has_interest(subject) {
            return true;
        }
        let Some(queue) = queue else { return false };
        compiled
            .deliver_deny_queue
            .iter()
            .any(|deny| subject::matches(&deny.subject, subject) && deny.names(queue))
    }
}

impl Entry {
    /// Whether the entry applies to a subscription. As in nats-server, its `*` also matches the
    /// subscription's `>`.
    fn applies_to(&self, subject: &[u8]) -> bool {
        subject::is_subset(subject, &self.subject) || subject::matches(&self.subject, subject)
    }

    fn names(&self, queue: &[u8]) -> bool {
        let Some(pattern) = self.queue.as_deref() else {
            return false;
        };
        pattern == queue || (!subject::is_literal(pattern) && subject::is_subset(queue, pattern))
    }
}

/// When entries with a queue cover the subject of a queue subscription, they decide alone.
fn allows(entries: &[Entry], subject: &[u8], queue: Option<&[u8]>) -> bool {
    let mut plain = false;
    let mut queues_named = false;
    for entry in entries.iter().filter(|entry| entry.applies_to(subject)) {
        match (&entry.queue, queue) {
            (None, _) => plain = true,
            (Some(_), Some(queue)) if entry.names(queue) => return true,
            (Some(_), Some(_)) => queues_named = true,
            (Some(_), None) => {}
        }
    }
    plain && !queues_named
}

/// An entry without a queue denies the subject to queue subscriptions, too, whatever others say of queues.
fn denies(entries: &[Entry], subject: &[u8], queue: Option<&[u8]>) -> bool {
    entries
        .iter()
        .filter(|entry| entry.applies_to(subject))
        .any(|entry| entry.queue.is_none() || queue.is_some_and(|queue| entry.names(queue)))
}

/// An entry that counts the tokens of an ack subject applies to the same ack with its consumer's ID. The added entries are
/// part of the rules, so that links and their peers apply them too.
fn add_identified_acks(list: &mut Vec<String>) {
    let identified = |entry: &String| wire::reserved::identified_acks(entry.as_bytes());
    let filters = Vec::from_iter(list.iter().filter_map(identified));
    if filters.is_empty() {
        return;
    }
    let listed = subjects(list);
    for filter in filters.iter().filter(|filter| !listed.has_interest(filter)) {
        list.push(String::from_utf8_lossy(filter).into_owned());
    }
}

fn reach_inboxes(entries: &[Entry]) -> bool {
    entries.iter().any(|entry| {
        inboxes::all().any(|inboxes| subject::overlaps(&entry.subject, inboxes.as_bytes()))
    })
}

fn subjects(list: &[String]) -> Sublist<()> {
    let mut compiled = Sublist::new();
    for subject in list.iter().filter(|subject| is_subject(subject)) {
        compiled.insert(subject.as_bytes(), None, ());
    }
    compiled
}

fn index<'a>(entries: impl IntoIterator<Item = &'a Entry>) -> Sublist<()> {
    let mut subjects = Sublist::new();
    for entry in entries {
        subjects.insert(&entry.subject, None, ());
    }
    subjects
}

fn entries(list: &[String]) -> Vec<Entry> {
    list.iter().filter_map(|text| entry(text)).collect()
}

fn entry(text: &str) -> Option<Entry> {
    let mut words = text.split_ascii_whitespace();
    let (subject, queue) = (words.next()?, words.next());
    let is_valid = is_subject(subject) && queue.is_none_or(is_subject) && words.next().is_none();
    is_valid.then(|| Entry {
        subject: subject.into(),
        queue: queue.map(Vec::from),
    })
}

fn is_subject(text: &str) -> bool {
    subject::is_valid_subscribe(text.as_bytes())
}

#[cfg(test)]
mod inbox_tests;
#[cfg(test)]
mod tests;
