//! What is asked of account tokens in the system account: by people, who push, list and delete them, and
//! by other servers.
//!
//! A server that keeps all tokens answers everything; one that keeps some follows those it has; one
//! without a directory follows what is pushed to it until it stops.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use hub::{Delivery, Hub, InterestWatcher, Publish, SubscriptionId};
use identity::jwt::{AccountClaims, GenericClaims};
use monitor::Sources;
use monitor::statsz::{self, ServerInfo};
use pki::now_s;
use serde::Serialize;
use tokio::sync::{Notify, mpsc};

use super::source::Source;
use super::{Order, Place, Resolver, State};

/// Where servers tell each other of tokens.
pub const TOKENS: &str = "$SYS._CLAIMS.TOKENS";
/// Where a server says which tokens it has, so that those who have others answer.
const STATE: &str = "$SYS._CLAIMS.STATE";
/// The last token of its reply subject. A server that has just come into reach of others asks with the first, and those who
/// differ then ask too: their own question may have found no way back yet.
const ARRIVED: &str = "ARRIVED";
const ROUTINE: &str = "ROUTINE";
/// The one of all servers that answers those who want every token.
const RESPONDERS: &str = "responder";

/// Requests that wait for their turn; more are dropped, and asked again.
const MAX_WAITING: usize = 1024;
/// How often files are looked at whose time may be over.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(60);
/// How often a system account is asked for whose token is not here.
const BOOTSTRAP_INTERVAL: Duration = Duration::from_secs(1);

const DONE: u16 = 200;
const FAILED: u16 = 500;

/// Serves the claims services of the system account.
pub struct ClaimsService {
    resolver: Arc<Resolver>,
    /// Where its tokens are. When that is elsewhere, another service takes its place.
    place: Arc<Place>,
    hub: Weak<Hub>,
    sources: Weak<Sources>,
    system_account: String,
    /// Asks for a comparison ahead of time.
    differs: Notify,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Asked {
    /// A token is pushed; its account may be in the subject.
    Update,
    Delete,
    List,
    /// Every token is wanted.
    Pack,
    Lookup,
    /// Another server tells what it has.
    State,
    /// Another server tells tokens.
    Tokens,
}

struct Request {
    asked: Asked,
    /// The account in the subject.
    account: Option<String>,
    reply: Bytes,
    body: Bytes,
}

/// What a push led to.
type Outcome = Result<(String, String), (String, String)>;

/// How the kinds of resolvers tell what they did.
struct Words {
    updated: &'static str,
    skipped: &'static str,
    failed: &'static str,
    invalid: &'static str,
}

const IN_FORCE: Words = Words {
    updated: "jwt updated",
    skipped: "jwt update skipped",
    failed: "jwt update resulted in error",
    invalid: "jwt validation failed",
};

const CACHED: Words = Words {
    updated: "jwt updated cache",
    skipped: "jwt update cache skipped",
    failed: "jwt update cache resulted in error",
    invalid: "jwt update cache validation failed",
};

impl ClaimsService {
    /// Starts to serve, in place of the service that there was when tokens were elsewhere.
    pub fn start(
        resolver: Arc<Resolver>,
        hub: &Arc<Hub>,
        sources: &Arc<Sources>,
        system_account: &str,
    ) {
        let place = resolver.place();
        place.source.attach(sources, system_account);
        let mut services = std::mem::take(&mut *resolver.services.lock());
        for earlier in services.drain(..) {
            hub.router.unsubscribe(earlier);
        }
        let service = Arc::new(ClaimsService {
            resolver,
            place,
            hub: Arc::downgrade(hub),
            sources: Arc::downgrade(sources),
            system_account: system_account.to_owned(),
            differs: Notify::new(),
        });
        let (waiting, requests) = mpsc::channel(MAX_WAITING);
        for (subject, asked) in service.subjects() {
            let waiting = waiting.clone();
            let queue = (asked == Asked::Pack).then_some(RESPONDERS);
            let handler = move |delivery: &Delivery<'_>| {
                if waiting.try_send(Request::new(asked, delivery)).is_err() {
                    tracing::debug!("claims request dropped: queue is full");
                }
            };
            services.push(
                hub.router
                    .subscribe(system_account, subject, queue, Arc::new(handler)),
            );
        }
        tokio::spawn(answer_all(service.clone(), requests));
        if !matches!(service.place.source, Source::Nowhere) {
            let inbox = format!(
                "$SYS._INBOX.CLAIMS.{}",
                hub.shared.options().server.server_id
            );
            services.push(service.hear_others(hub, &format!("{inbox}.*"), waiting));
            tokio::spawn(service.clone().compare(inbox));
            tokio::spawn(service.clone().expire());
            tokio::spawn(service.clone().bootstrap());
        }
        *service.resolver.services.lock() = services;
    }

    fn subjects(&self) -> Vec<(&'static str, Asked)> {
        let mut subjects = vec![
            ("$SYS.REQ.ACCOUNT.*.CLAIMS.UPDATE", Asked::Update),
            ("$SYS.ACCOUNT.*.CLAIMS.UPDATE", Asked::Update),
        ];
        if self.place.store.is_some() {
            subjects.extend([
                ("$SYS.REQ.CLAIMS.UPDATE", Asked::Update),
                ("$SYS.REQ.CLAIMS.DELETE", Asked::Delete),
                ("$SYS.REQ.CLAIMS.LIST", Asked::List),
            ]);
        }
        if self.place.keeps_all() {
            subjects.extend([
                ("$SYS.REQ.CLAIMS.PACK", Asked::Pack),
                ("$SYS.REQ.ACCOUNT.*.CLAIMS.LOOKUP", Asked::Lookup),
            ]);
        }
        if !matches!(self.place.source, Source::Nowhere) {
            subjects.extend([(STATE, Asked::State), (TOKENS, Asked::Tokens)]);
        }
        subjects
    }

    /// Takes in what the other servers answer to [`STATE`].
    fn hear_others(
        &self,
        hub: &Arc<Hub>,
        inbox: &str,
        waiting: mpsc::Sender<Request>,
    ) -> SubscriptionId {
        let hear = move |delivery: &Delivery<'_>| {
            // What is dropped here is learnt with the next comparison.
            waiting.try_send(Request::new(Asked::Tokens, delivery)).ok();
        };
        hub.router
            .subscribe(&self.system_account, inbox, None, Arc::new(hear))
    }

    /// Learns from the other servers what this one missed: now and then, and whenever one begins to listen. That is a moment
    /// after its route came up; what is sent in between reaches nobody.
    async fn compare(self: Arc<Self>, inbox: String) {
        let listens = Arc::new(Notify::new());
        let begins = listens.clone();
        let begins: InterestWatcher = Arc::new(move || begins.notify_one());
        let watch = |hub: Arc<Hub>| {
            hub.router
                .watch_interest(&self.system_account, STATE, begins)
        };
        let watch = self.hub.upgrade().map(watch);
        let mut occasion = ARRIVED;
        while self.is_current() {
            self.send(
                STATE,
                &format!("{inbox}.{occasion}"),
                &self.resolver.state(),
            );
            occasion = tokio::select! {
                goes_on = self.passes(self.resolver.interval()) => if goes_on { ROUTINE } else { break },
                () = listens.notified() => ARRIVED,
                () = self.differs.notified() => ROUTINE,
            };
        }
        if let (Some(hub), Some(watch)) = (self.hub.upgrade(), watch) {
            hub.router.unwatch_interest(watch);
        }
    }

    async fn expire(self: Arc<Self>) {
        while self.passes(EXPIRY_INTERVAL).await {
            let Some(store) = &self.place.store else {
                return;
            };
            if let Err(error) = store.lock().expire(now_s()) {
                tracing::warn!("cannot remove expired account JWT: {error:#}");
            }
        }
    }

    /// Asks for the token of the system account until it is here.
    async fn bootstrap(self: Arc<Self>) {
        let Some(claims) = &self.place.bootstrap else {
            return;
        };
        let is_known = || self.resolver.tokens.read().contains_key(&claims.subject);
        if is_known() {
            return;
        }
        tracing::info!("Using bootstrapping system account");
        while !is_known() {
            if !self.passes(BOOTSTRAP_INTERVAL).await {
                return;
            }
            self.resolver.try_again(&claims.subject).await;
        }
        tracing::info!("System account fetched and updated");
    }

    /// Whether this is still the service of a running server after this time.
    async fn passes(&self, time: Duration) -> bool {
        tokio::time::sleep(time).await;
        self.hub.strong_count() > 0 && self.is_current()
    }

    fn is_current(&self) -> bool {
        Arc::ptr_eq(&self.place, &self.resolver.place())
    }

    fn answer(&self, request: &Request) {
        let body = String::from_utf8_lossy(&request.body);
        let body = body.trim();
        match request.asked {
            Asked::Update => {
                let outcome = self.update(request.account.as_deref(), body);
                self.report(&request.reply, outcome);
            }
            Asked::Delete => self.report(&request.reply, self.delete(body)),
            Asked::List => self.list(&request.reply),
            Asked::Pack => self.pack(&request.reply, &request.body),
            Asked::Lookup => {
                let account = request.account.as_deref().unwrap_or_default();
                let tokens = self.resolver.tokens.read();
                // Nothing is an answer, too: there is no such account.
                let token = tokens.get(account).map(|token| token.text.clone());
                drop(tokens);
                self.reply(&request.reply, token.unwrap_or_default().as_bytes());
            }
            Asked::State => {
                let theirs = State::try_from(&*request.body).ok();
                if theirs != Some(self.resolver.state()) {
                    for pack in self.resolver.packs() {
                        self.reply(&request.reply, pack.as_bytes());
                    }
                    if request.reply.ends_with(ARRIVED.as_bytes()) {
                        self.differs.notify_one();
                    }
                }
            }
            Asked::Tokens => self.resolver.merge(body),
        }
    }

    fn update(&self, account: Option<&str>, token: &str) -> Outcome {
        let words = match self.place.is_cache {
            true => CACHED,
            false => IN_FORCE,
        };
        let named = account.unwrap_or("n/a");
        let failed = |account: &str, error: &dyn std::fmt::Display| {
            (account.to_owned(), format!("{} - {error}", words.failed))
        };
        let claims = AccountClaims::decode(token).map_err(|error| failed(named, &error))?;
        let subject = &claims.subject;
        if account.is_some_and(|account| account != subject) {
            return Err(failed(named, &"subject does not match jwt content"));
        }
        if !self.place.keeps_all() && !self.resolver.tokens.read().contains_key(subject) {
            return Ok((subject.clone(), words.skipped.to_owned()));
        }
        let faults = claims.faults();
        if !faults.is_empty() {
            let reason = format!(
                "{} - validation errors: [{}]",
                words.invalid,
                faults.join(" ")
            );
            return Err((subject.clone(), reason));
        }
        let known = self.resolver.tokens.read().get(subject).cloned();
        if known.is_some_and(|known| known.outlasts(&claims, Order::Newer)) {
            return Err(failed(
                subject,
                &"jwt is older than the stored jwt, it must be re-issued",
            ));
        }
        let kept = self.resolver.keep(token, Order::Newer);
        kept.map_err(|error| failed(subject, &format_args!("{error:#}")))?;
        self.resolver.follow_imports(&claims);
        Ok((claims.subject, words.updated.to_owned()))
    }

    fn delete(&self, request: &str) -> Outcome {
        let claims = GenericClaims::decode(request);
        let subject = claims.as_ref().map(|claims| claims.subject.clone()).ok();
        let deleted = match claims {
            Ok(claims) => self.resolver.delete(&claims, &self.system_account),
            Err(error) => Err(error.into()),
        };
        match deleted {
            Ok(count) => Ok((String::new(), format!("deleted {count} accounts"))),
            Err(error) => {
                let by = subject.unwrap_or_default();
                let reason = format!("delete accounts request by {by} failed - {error:#}");
                Err((String::new(), reason))
            }
        }
    }

    fn list(&self, reply: &[u8]) {
        let Some(store) = &self.place.store else {
            return;
        };
        let accounts = store.lock().accounts();
        if let Some(server) = self.server() {
            let list = List {
                data: &accounts,
                server: &server,
            };
            self.reply(reply, &json(&list));
        }
    }

    /// Sends every token by itself, and an empty message at the end. Who has them all gets only that.
    fn pack(&self, reply: &[u8], theirs: &[u8]) {
        if *theirs != self.resolver.state() {
            let tokens: Vec<String> = {
                let tokens = self.resolver.tokens.read();
                let tokens = tokens.iter();
                tokens
                    .map(|(account, token)| format!("{account}|{}", token.text))
                    .collect()
            };
            for token in tokens {
                self.reply(reply, token.as_bytes());
            }
        }
        self.reply(reply, b"");
    }

    fn report(&self, reply: &[u8], outcome: Outcome) {
        match &outcome {
            Ok((account, message)) => tracing::debug!(account, "{message}"),
            Err((account, reason)) => tracing::error!(account, "{reason}"),
        }
        let Some(server) = self.server() else { return };
        let (data, error) = match &outcome {
            Ok((account, message)) => (
                Some(Done {
                    account,
                    code: DONE,
                    message,
                }),
                None,
            ),
            Err((account, description)) => (
                None,
                Some(Failure {
                    account,
                    code: FAILED,
                    description,
                }),
            ),
        };
        let report = Report {
            server: &server,
            data,
            error,
        };
        self.reply(reply, &json(&report));
    }

    fn server(&self) -> Option<ServerInfo> {
        Some(statsz::server_info(&*self.sources.upgrade()?))
    }

    fn reply(&self, subject: &[u8], payload: &[u8]) {
        if !subject.is_empty() {
            self.publish(subject, b"", payload);
        }
    }

    fn send(&self, subject: &str, reply: &str, payload: &[u8]) {
        self.publish(subject.as_bytes(), reply.as_bytes(), payload);
    }

    fn publish(&self, subject: &[u8], reply: &[u8], payload: &[u8]) {
        if let Some(hub) = self.hub.upgrade() {
            let account = hub.router.account(&self.system_account);
            let message = Publish {
                subject,
                reply,
                payload,
                ..Publish::default()
            };
            hub.router.publish(&account, &message);
        }
    }
}

/// One request after the other, away from the threads that serve connections: tokens are written to
/// disk.
async fn answer_all(service: Arc<ClaimsService>, mut requests: mpsc::Receiver<Request>) {
    while let Some(request) = requests.recv().await {
        let service = service.clone();
        let answering = tokio::task::spawn_blocking(move || service.answer(&request));
        // A panic is in the log. It costs one answer, not all that follow.
        answering.await.ok();
    }
}

impl Request {
    fn new(asked: Asked, delivery: &Delivery<'_>) -> Request {
        Request {
            asked,
            account: account_in(&String::from_utf8_lossy(delivery.subject)).map(str::to_owned),
            reply: Bytes::copy_from_slice(delivery.reply),
            body: Bytes::copy_from_slice(delivery.payload()),
        }
    }
}

/// The account that a subject names.
fn account_in(subject: &str) -> Option<&str> {
    let rest = subject
        .strip_prefix("$SYS.REQ.ACCOUNT.")
        .or_else(|| subject.strip_prefix("$SYS.ACCOUNT."))?;
    rest.split('.').next()
}

#[derive(Serialize)]
struct Report<'a> {
    server: &'a ServerInfo,
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<Done<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<Failure<'a>>,
}

#[derive(Serialize)]
struct Done<'a> {
    #[serde(skip_serializing_if = "str::is_empty")]
    account: &'a str,
    code: u16,
    message: &'a str,
}

#[derive(Serialize)]
struct Failure<'a> {
    #[serde(skip_serializing_if = "str::is_empty")]
    account: &'a str,
    code: u16,
    description: &'a str,
}

#[derive(Serialize)]
struct List<'a> {
    data: &'a [String],
    server: &'a ServerInfo,
}

fn json(message: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(message).unwrap_or_else(|error| {
        tracing::error!(%error, "cannot encode claims response");
        Vec::new()
    })
}
