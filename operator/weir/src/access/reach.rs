//! What a login can reach in its account. Pure.
//!
//! Where the result cannot be exact, it is too wide. Permissions are checked after mappings, so those add nothing.

mod copies;

use std::collections::{BTreeMap, BTreeSet};

use client::Document;
use identity::Login;
use identity::inboxes::USERS_PREFIX;
use identity::jwt::AccountClaims;
use jetstream_api::config::StreamConfig;
use jetstream_api::consumer::config::ConsumerConfig;
use serde::Serialize;

use super::scope::{Rights, Scope};

/// The calls that change a stream, by the name of the operation.
const STREAM_OPERATIONS: [(&str, &[&str]); 5] = [
    ("update", &["UPDATE"]),
    ("delete", &["DELETE"]),
    ("purge", &["PURGE"]),
    ("delete messages", &["MSG.DELETE"]),
    (
        "move",
        &[
            "LEADER.STEPDOWN",
            "PEER.REMOVE",
            "PEER.EVACUATE",
            "CANCEL_MOVE",
        ],
    ),
];
const CONSUMER_OPERATIONS: [(&str, &[&str]); 6] = [
    ("delete", &["DELETE"]),
    ("pause", &["PAUSE"]),
    ("reset", &["RESET"]),
    ("release", &["RELEASE"]),
    ("unpin", &["UNPIN"]),
    ("move", &["LEADER.STEPDOWN", "PEER.REMOVE", "PEER.EVACUATE"]),
];
/// The requests that list the subscriptions of the account, with the tokens of their inboxes.
const CONNECTION_LISTS: [&str; 2] = ["$SYS.REQ.ACCOUNT.PING.CONNZ", "$SYS.REQ.SERVER.PING.CONNZ"];
const VIA_OWN_STREAM: &str = "a stream that it creates or changes";
const VIA_OWN_REQUEST: &str = "responses to its own requests";

pub type Consumer = Document<ConsumerConfig>;

/// What an account has on the brokers.
#[derive(Default)]
pub struct Inventory {
    pub streams: BTreeMap<String, Stream>,
    pub imports: BTreeSet<Import>,
    pub domains: BTreeSet<String>,
    pub has_jetstream: bool,
    pub is_system: bool,
}

#[derive(Default)]
pub struct Stream {
    pub config: Document<StreamConfig>,
    pub consumers: BTreeMap<String, Consumer>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Import {
    pub account: String,
    /// In the importing account.
    pub subject: String,
    #[serde(rename = "service")]
    pub is_service: bool,
}

/// One way to some subjects or keys.
#[derive(Debug, Serialize)]
pub struct Way {
    #[serde(flatten)]
    pub scope: Scope,
    /// `None` if a permission allows it directly.
    pub via: Option<String>,
}

#[derive(Debug, Default, Serialize)]
pub struct Ways(pub Vec<Way>);

impl Ways {
    /// Returns whether that reaches anything new.
    fn add(&mut self, scope: Scope, via: Option<&str>) -> bool {
        let is_new = !scope.is_empty() && !self.0.iter().any(|way| way.scope.covers(&scope));
        if is_new {
            let via = via.map(str::to_owned);
            self.0.push(Way { scope, via });
        }
        is_new
    }

    fn add_all(&mut self, via: Option<&str>) {
        if via.is_some() {
            self.add(Scope::all(), via);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[derive(Debug, Serialize)]
pub struct Reach {
    pub publish: Ways,
    pub subscribe: Ways,
    /// Only those that it can reach, by the stream's name.
    pub streams: BTreeMap<String, StreamReach>,
    pub imports: Vec<ImportReach>,
    pub replies: Replies,
    /// What it can do beyond the lists above.
    pub notes: Vec<&'static str>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum StreamKind {
    #[default]
    Stream,
    Bucket,
    ObjectStore,
}

/// The scopes of a bucket are keys.
#[derive(Debug, Default, Serialize)]
pub struct StreamReach {
    pub kind: StreamKind,
    pub write: Ways,
    /// Stored messages.
    pub read: Ways,
    /// New messages, by a core subscription.
    pub watch: Ways,
    pub operations: Vec<&'static str>,
    /// The operations on each consumer.
    pub consumers: BTreeMap<String, Vec<&'static str>>,
}

#[derive(Debug, Serialize)]
pub struct ImportReach {
    #[serde(flatten)]
    pub import: Import,
    pub reach: Ways,
}

#[derive(Debug, Serialize)]
pub struct Replies {
    /// Whether the account keeps restricted users from reading its replies.
    #[serde(rename = "private")]
    pub are_private: bool,
    /// Its own inbox prefix, if it may subscribe to one.
    pub prefix: Option<String>,
    /// How it can read the replies to other users, if it can.
    pub reads_others_via: Option<&'static str>,
}

struct Analysis<'a> {
    rights: Rights,
    /// The broker also checks the subjects in its reply subjects, headers and requests.
    is_confined: bool,
    inventory: &'a Inventory,
    /// `$JS.API`, and its form in each domain.
    apis: Vec<String>,
    /// How it can read any subject or stream: a stream can capture and source them.
    reads_all_via: Option<&'static str>,
    /// How it can write to any subject: a stream can republish to it, and a request can name it as its reply subject.
    writes_all_via: Option<&'static str>,
}

pub fn of(login: &Login, account: &AccountClaims, inventory: &Inventory) -> Reach {
    let analysis = Analysis::new(login, inventory);
    let mut streams = BTreeMap::new();
    for (name, stream) in &inventory.streams {
        streams.insert(name.clone(), analysis.stream(name, stream));
    }
    let mut publish = analysis.publish(">");
    copies::follow(inventory, &mut streams, &mut publish);
    streams.retain(|_, reach| !reach.is_empty());
    for reach in streams.values_mut() {
        reach.name_keys();
    }
    let imports = inventory.imports.iter().map(|it| analysis.import(it));
    Reach {
        publish,
        subscribe: analysis.subscribe(">"),
        streams,
        imports: imports.filter(|it| !it.reach.is_empty()).collect(),
        replies: analysis.replies(account),
        notes: analysis.notes(login, account),
    }
}

impl<'a> Analysis<'a> {
    fn new(login: &Login, inventory: &'a Inventory) -> Analysis<'a> {
        let domains = inventory.domains.iter();
        let mut apis = vec![client::api_prefix(None)];
        apis.extend(domains.map(|domain| client::api_prefix(Some(domain.as_str()))));
        let mut analysis = Analysis {
            rights: Rights::new(login.permissions.clone()),
            is_confined: login.permissions.is_confined(),
            inventory,
            apis,
            reads_all_via: None,
            writes_all_via: None,
        };
        let defining = ["STREAM.CREATE.*", "STREAM.UPDATE.*", "STREAM.RESTORE.*"];
        let defines_streams =
            inventory.has_jetstream && defining.iter().any(|call| analysis.may_call(call));
        let rights = &analysis.rights;
        let published = rights.publish(">").subjects;
        let responds_to_itself = !analysis.is_confined
            && rights.permissions.responses().is_some()
            && published.iter().any(|it| !rights.subscribe(it).is_empty());
        analysis.reads_all_via = defines_streams.then_some(VIA_OWN_STREAM);
        let responding = responds_to_itself.then_some(VIA_OWN_REQUEST);
        analysis.writes_all_via = analysis.reads_all_via.or(responding);
        analysis
    }

    fn may_publish(&self, filter: &str) -> bool {
        !self.rights.publish(filter).is_empty()
    }

    fn may_call(&self, call: &str) -> bool {
        let mut apis = self.apis.iter();
        apis.any(|api| self.may_publish(&format!("{api}.{call}")))
    }

    /// For a consumer of another user. A confined user describes or deletes one only if an allow entry names it,
    /// or if it manages that consumer.
    fn may_call_consumer(&self, call: &str, stream: &str, consumer: &str) -> bool {
        let needs_name = self.is_confined
            && matches!(call, "INFO" | "DELETE")
            && !self.manages(stream, consumer);
        let permissions = &self.rights.permissions;
        self.apis.iter().any(|api| {
            let subject = format!("{api}.CONSUMER.{call}.{stream}.{consumer}");
            self.may_publish(&subject)
                && (!needs_name || permissions.names_last_token(subject.as_bytes()))
        })
    }

    /// Whether a confined user may create, and so update, a consumer that is not a watcher.
    fn manages(&self, stream: &str, consumer: &str) -> bool {
        self.may_call(&format!("CONSUMER.DURABLE.CREATE.{stream}.{consumer}"))
    }

    fn lists_connections(&self) -> bool {
        CONNECTION_LISTS.iter().any(|it| self.may_publish(it))
    }

    /// The filters that it may append to a call. They are published as literal tokens, so unless the user is confined, a `*`
    /// in a rule also matches a filter's `>`, and a wildcard passes the denial of a single subject.
    fn filters_of(&self, call: &str) -> Scope {
        let mut scope = Scope::default();
        for api in &self.apis {
            let prefix = format!("{api}.{call}");
            let permitted = self.rights.publish(&format!("{prefix}.>"));
            scope.merge(permitted.below(&prefix));
        }
        if self.is_confined {
            // A denial may hold for only one domain or consumer name.
            let is_denied = |filter: &String| !self.may_call(&format!("{call}.{filter}"));
            scope.except.retain(is_denied);
            return scope;
        }
        let widened = |filter: String| match filter.strip_suffix('*') {
            Some(head) if head.is_empty() || head.ends_with('.') => format!("{head}>"),
            _ => filter,
        };
        Scope::of(scope.subjects.into_iter().map(widened))
    }

    fn publish(&self, filter: &str) -> Ways {
        let mut ways = Ways::default();
        ways.add(self.rights.publish(filter), None);
        if self.writes_all_via.is_some() {
            ways.add(Scope::of([filter.to_owned()]), self.writes_all_via);
        }
        ways
    }

    fn subscribe(&self, filter: &str) -> Ways {
        let mut ways = Ways::default();
        ways.add(self.rights.subscribe(filter), None);
        if self.reads_all_via.is_some() {
            ways.add(Scope::of([filter.to_owned()]), self.reads_all_via);
        }
        ways
    }

    fn import(&self, import: &Import) -> ImportReach {
        let tokens = import.subject.split('.');
        let tokens = tokens.map(|token| if is_reference(token) { "*" } else { token });
        let filter = Vec::from_iter(tokens).join(".");
        ImportReach {
            import: import.clone(),
            reach: match import.is_service {
                true => self.publish(&filter),
                false => self.subscribe(&filter),
            },
        }
    }

    fn stream(&self, name: &str, stream: &Stream) -> StreamReach {
        let config = &stream.config;
        let mut reach = StreamReach {
            kind: match name.split_once('_') {
                Some(("KV", _)) => StreamKind::Bucket,
                Some(("OBJ", _)) => StreamKind::ObjectStore,
                _ => StreamKind::Stream,
            },
            ..StreamReach::default()
        };
        self.add_writes(config, &mut reach);
        self.add_reads(name, config, &mut reach);
        for (operation, calls) in STREAM_OPERATIONS {
            if calls
                .iter()
                .any(|call| self.may_call(&format!("STREAM.{call}.{name}")))
            {
                reach.operations.push(operation);
            }
        }
        if name == api::cluster::MQTT_STREAM
            && self.may_call(&format!("STREAM.SESSION.DELETE.{name}"))
        {
            reach.operations.push("delete sessions");
        }
        let describes = self.may_call(&format!("STREAM.INFO.{name}"));
        let rolls_up = config.allow_rollup_hdrs && !reach.write.is_empty();
        let operations = if self.is_confined {
            let watches = !self.watched(name).is_empty();
            vec![
                (rolls_up, "purge the subjects that it writes"),
                (describes && watches, "list the subjects that it may watch"),
                (watches, "create watchers"),
                (self.manages(name, "*"), "create consumers"),
            ]
        } else {
            vec![
                (rolls_up, "purge by a rollup header"),
                (describes, "list subjects"),
                (self.creates_consumer(name, "*"), "create consumers"),
            ]
        };
        let allowed = operations.into_iter().filter(|(is_allowed, _)| *is_allowed);
        reach.operations.extend(allowed.map(|(_, name)| name));
        for (consumer, config) in &stream.consumers {
            let operations = self.consumer(name, consumer, config, &mut reach.read);
            if !operations.is_empty() {
                reach.consumers.insert(consumer.clone(), operations);
            }
        }
        reach.read.add_all(self.reads_all_via);
        reach
    }

    fn add_writes(&self, config: &StreamConfig, reach: &mut StreamReach) {
        let direct = within(&config.subjects, |filter| self.rights.publish(filter));
        reach.write.add(direct, None);
        for api in self.apis.iter().skip(1) {
            let aliased = within(&config.subjects, |filter| {
                match filter.starts_with("$KV.") || filter.starts_with("$O") {
                    true => self.rights.publish(&format!("{api}.{filter}")).below(api),
                    false => Scope::default(),
                }
            });
            reach.write.add(aliased, Some(api));
        }
        if !config.subjects.is_empty() {
            reach.write.add_all(self.writes_all_via);
        }
        if self.schedules_freely(config) && !reach.write.is_empty() {
            reach.write.add_all(Some("the target of a schedule"));
        }
    }

    /// Whether a schedule that it publishes can have any target and source in the stream.
    fn schedules_freely(&self, config: &StreamConfig) -> bool {
        config.allow_msg_schedules && !self.is_confined
    }

    /// The subjects of a stream that it reads through a consumer that it creates.
    fn watched(&self, stream: &str) -> Scope {
        let unfiltered = [
            format!("CONSUMER.CREATE.{stream}"),
            format!("CONSUMER.CREATE.{stream}.*"),
            format!("CONSUMER.DURABLE.CREATE.{stream}.*"),
        ];
        // A confined user's filters must be allowed in the subject, even if they are in the payload.
        match !self.is_confined && unfiltered.iter().any(|call| self.may_call(call)) {
            true => Scope::all(),
            false => self.filters_of(&format!("CONSUMER.CREATE.{stream}.*")),
        }
    }

    fn add_reads(&self, name: &str, config: &StreamConfig, reach: &mut StreamReach) {
        let unfiltered = [
            ("STREAM.MSG.GET", "get"),
            ("DIRECT.GET", "direct get"),
            ("STREAM.SNAPSHOT", "a snapshot"),
        ];
        for (call, via) in unfiltered {
            if self.may_call(&format!("{call}.{name}")) {
                reach.read.add_all(Some(via));
            }
        }
        let consumed = self.watched(name);
        reach.read.add(consumed, Some("a consumer that it creates"));
        let fetched = self.filters_of(&format!("DIRECT.GET.{name}"));
        reach.read.add(fetched, Some("direct get"));
        let watched = within(&config.subjects, |filter| self.rights.subscribe(filter));
        reach.watch.add(watched, None);
        if copies::republished(config).is_some_and(|to| !self.rights.subscribe(&to).is_empty()) {
            reach.watch.add_all(Some("republished messages"));
        }
        let sees_messages = !reach.read.is_empty() || !reach.watch.is_empty();
        if self.schedules_freely(config) && !reach.write.is_empty() && sees_messages {
            reach.read.add_all(Some("the source of a schedule"));
        }
    }

    /// Creating a consumer under an existing name updates it.
    fn creates_consumer(&self, stream: &str, consumer: &str) -> bool {
        let calls = [
            format!("CONSUMER.CREATE.{stream}"),
            format!("CONSUMER.CREATE.{stream}.{consumer}"),
            format!("CONSUMER.CREATE.{stream}.{consumer}.>"),
            format!("CONSUMER.DURABLE.CREATE.{stream}.{consumer}"),
        ];
        calls.iter().any(|call| self.may_call(call))
    }

    /// Returns the operations on a consumer, and adds the messages that it delivers to `read`.
    fn consumer(
        &self,
        stream: &str,
        name: &str,
        config: &ConsumerConfig,
        read: &mut Ways,
    ) -> Vec<&'static str> {
        let mut operations = Vec::new();
        let receives = match config.deliver_subject.is_empty() {
            true => self.may_call(&format!("CONSUMER.MSG.NEXT.{stream}.{name}")),
            false => self.receives_pushes(stream, name, config),
        };
        if receives {
            operations.push("receive");
            let filters = config
                .filter_subjects
                .iter()
                .chain([&config.filter_subject]);
            let filters = Scope::of(filters.filter(|it| !it.is_empty()).cloned());
            let scope = if filters.is_empty() {
                Scope::all()
            } else {
                filters
            };
            read.add(scope, Some(&format!("consumer {name}")));
        }
        let domains = self.inventory.domains.iter().map(String::as_str);
        let scopes = domains.chain(["_"]).map(|domain| format!("{domain}.*."));
        let mut scopes = scopes.chain([String::new()]);
        let acks = scopes
            .any(|scope| self.may_publish(&format!("$JS.ACK.{scope}{stream}.{name}.1.1.1.1.0")));
        if acks || receives && self.rights.permissions.responses().is_some() {
            operations.push("acknowledge");
        }
        if self.manages(stream, name) || !self.is_confined && self.creates_consumer(stream, name) {
            operations.push("update");
        }
        for (operation, calls) in CONSUMER_OPERATIONS {
            if calls
                .iter()
                .any(|call| self.may_call_consumer(call, stream, name))
            {
                operations.push(operation);
            }
        }
        operations
    }

    fn receives_pushes(&self, stream: &str, name: &str, config: &ConsumerConfig) -> bool {
        let subject = &config.deliver_subject;
        // Only the inbox of an ephemeral consumer is certain to have a random token.
        let is_secret = config.durable_name.is_empty()
            && self.rights.permissions.is_private_inbox(subject.as_bytes())
            && !self
                .rights
                .permissions
                .names_subscription(subject.as_bytes())
            && !self.lists_connections()
            && !self.may_call_consumer("INFO", stream, name)
            && !self.may_call(&format!("CONSUMER.LIST.{stream}"));
        !is_secret && !self.rights.subscribe(subject).is_empty()
    }

    fn replies(&self, account: &AccountClaims) -> Replies {
        let permissions = &self.rights.permissions;
        let samples = ["_INBOX.>", "_INBOX.*.*"].map(|filter| self.rights.samples(filter));
        let mut samples = samples.iter().flatten().map(String::as_bytes);
        let direct = match samples.find(|inbox| permissions.can_deliver(inbox, None)) {
            None => None,
            Some(inbox) if !permissions.is_private_inbox(inbox) => Some("a wildcard subscription"),
            Some(_) if self.lists_connections() => Some("the inboxes in the list of connections"),
            Some(_) => None,
        };
        let own = self
            .rights
            .subscribe(&format!("{USERS_PREFIX}.*.>"))
            .subjects;
        let mut prefixes = own.iter().filter_map(|it| it.strip_suffix(".>"));
        let prefix = prefixes.find(|prefix| subject::is_literal(prefix.as_bytes()));
        Replies {
            are_private: account.body.private_inboxes,
            prefix: prefix.map(str::to_owned),
            reads_others_via: direct.or(self.reads_all_via),
        }
    }

    fn notes(&self, login: &Login, account: &AccountClaims) -> Vec<&'static str> {
        let publishes = self.rights.publish(">");
        let is_restricted = self.writes_all_via.is_none() && !publishes.covers(&Scope::all());
        let redirects = is_restricted && !self.is_confined;
        let callout = &account.body.authorization;
        let notes = [
            (
                self.inventory.is_system,
                "This is the system account, whose subjects monitor and administer all brokers and accounts.",
            ),
            (
                callout.is_enabled() && !callout.auth_users.contains(&login.user),
                "The account's auth callout service decides on each login, and can give it other permissions or another account.",
            ),
            (
                account.body.password_users.contains_key(&login.user),
                "The account lists it as a password or token user, and that entry is shown while it is valid.",
            ),
            (
                self.rights.permissions.responses().is_some(),
                "It may respond to the reply subject of any request that it receives.",
            ),
            (
                redirects && !publishes.is_empty(),
                "It can name any reply subject, so it can have responses and pulled messages sent to any subject or stream.",
            ),
            (
                redirects && self.inventory.has_jetstream && self.creates_consumer("*", "*"),
                "It can name any deliver subject, so it can have the messages that it may read sent to any subject or stream.",
            ),
        ];
        let applicable = notes.into_iter().filter(|(applies, _)| *applies);
        applicable.map(|(_, note)| note).collect()
    }
}

impl StreamReach {
    fn is_empty(&self) -> bool {
        let has_no_way = self.write.is_empty() && self.read.is_empty() && self.watch.is_empty();
        has_no_way && self.operations.is_empty() && self.consumers.is_empty()
    }

    /// Turns the subjects of a bucket into keys.
    fn name_keys(&mut self) {
        if self.kind != StreamKind::Bucket {
            return;
        }
        for ways in [&mut self.write, &mut self.read, &mut self.watch] {
            for way in &mut ways.0 {
                let keys = way.scope.below("$KV.*");
                // A stream can have a bucket's name without its subjects.
                if !keys.is_empty() {
                    way.scope = keys;
                }
            }
        }
    }
}

/// The permitted part of a stream's subjects, which is [`Scope::all`] if that is all of them.
fn within(subjects: &[String], permitted: impl Fn(&str) -> Scope) -> Scope {
    let mut scope = Scope::default();
    for filter in subjects {
        scope.merge(permitted(filter));
    }
    match !scope.is_empty() && scope.covers(&Scope::of(subjects.iter().cloned())) {
        true => Scope::all(),
        false => scope,
    }
}

/// Whether a token such as `$1` stands for a wildcard of another subject.
fn is_reference(token: &str) -> bool {
    let position = token.strip_prefix('$');
    position.is_some_and(|position| position.parse::<usize>().is_ok())
}

#[cfg(test)]
mod tests;
