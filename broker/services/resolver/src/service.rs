//! The claims service of the system account. Users push, list and delete account JWTs through it,
//! and servers synchronize them.
//!
//! A resolver with a directory serves every request, except that a cache serves no lookups and
//! no packs. One without applies updates only to accounts that it has, and keeps them until the
//! server stops.

mod confirming;
mod refreshing;

use std::mem::take;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use anyhow::anyhow;
use bytes::Bytes;
use identity::jwt::{AccountClaims, GenericClaims, pieces};
use monitor::Sources;
use monitor::statsz::{self, ServerInfo};
use parking_lot::Mutex;
use pki::now_s;
use serde::Serialize;
use settings::placeholders::{self, Scope};
use sockets::{Delivery, Hub, InterestWatcher, Publish, SubscriptionId};
use tokio::sync::{Notify, mpsc};
use tokio::time::Instant;

use super::Resolver;
use super::source::JWTS_SUBJECT;
use super::version::{TokenHash, hash_of};
use confirming::{Change, Unconfirmed};

/// Subject on which a server announces the hash of its JWTs. Servers with a different hash reply
/// with their JWTs.
const SYNC_SUBJECT: &str = "$SYS._CLAIMS.STATE";
/// The last token of a sync request's reply subject. A server that has just reached its peers uses
/// `ARRIVED`. Peers with a different hash then send a request too, because replies to their earlier
/// one may have had no route back yet.
const ARRIVED: &str = "ARRIVED";
const ROUTINE: &str = "ROUTINE";
/// Subject of a request for all JWTs.
const PACK_SUBJECT: &str = "$SYS.REQ.CLAIMS.PACK";
/// Queue group that makes only one server respond to a request for all JWTs.
const PACK_QUEUE_GROUP: &str = "responder";

/// Capacity of the request queue. Further requests are dropped and must be retried.
const MAX_QUEUED_REQUESTS: usize = 1024;
/// Maximum number of responses that wait for the disk. Further changes are reported as not stored yet.
const MAX_UNCONFIRMED_CHANGES: usize = 4096;
/// Interval between fetches of the system account's JWT while it is missing.
const BOOTSTRAP_INTERVAL: Duration = Duration::from_secs(1);

const STATUS_OK: u16 = 200;
const STATUS_ERROR: u16 = 500;
/// For a change that is not stored yet. Repeating the request can succeed.
const STATUS_UNAVAILABLE: u16 = 503;

/// Serves the claims services of the system account.
pub struct ClaimsService {
    resolver: Arc<Resolver>,
    /// Identifies this service among those of the resolver. A new resolver type gets a new service.
    number: u64,
    hub: Weak<Hub>,
    sources: Weak<Sources>,
    system_account: String,
    /// Triggers a sync before the interval has elapsed.
    sync_now: Notify,
    /// The start of the JWT that is arriving in pieces.
    incoming: Mutex<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RequestKind {
    /// Pushes a JWT. The subject may name its account.
    Update,
    Piece,
    Delete,
    List,
    /// Requests all JWTs.
    Pack,
    Lookup,
    /// Another server announces the hash of its JWTs.
    Sync,
    /// Another server sends JWTs.
    Jwts,
}

struct Request {
    kind: RequestKind,
    /// The account in the subject.
    account: Option<String>,
    reply: Bytes,
    body: Bytes,
}

/// The account that a response names, and its text.
type Response = (String, String);

const UPDATED: &str = "jwt updated";
const SKIPPED: &str = "jwt update skipped";
const FAILED: &str = "jwt update resulted in error";
const INVALID: &str = "jwt validation failed";
const NOT_STORED: &str = "the change is in effect but not stored yet, the server retries the write";

impl ClaimsService {
    /// Starts the service, replacing the previous one.
    pub fn start(
        resolver: Arc<Resolver>,
        hub: &Arc<Hub>,
        sources: &Arc<Sources>,
        system_account: &str,
    ) {
        let backend = resolver.backend();
        resolver.peers.attach(sources, system_account);
        let number = resolver.service_count.fetch_add(1, Ordering::Relaxed) + 1;
        let mut subscriptions = take(&mut *resolver.subscriptions.lock());
        for previous in subscriptions.drain(..) {
            hub.router.unsubscribe(previous);
        }
        let service = Arc::new(ClaimsService {
            resolver,
            number,
            hub: Arc::downgrade(hub),
            sources: Arc::downgrade(sources),
            system_account: system_account.to_owned(),
            sync_now: Notify::new(),
            incoming: Mutex::default(),
        });
        let (sender, requests) = mpsc::channel(MAX_QUEUED_REQUESTS);
        for (subject, kind) in service.subjects() {
            let sender = sender.clone();
            let queue = (kind == RequestKind::Pack).then_some(PACK_QUEUE_GROUP);
            let handler = move |delivery: &Delivery<'_>| {
                if sender.try_send(Request::new(kind, delivery)).is_err() {
                    tracing::debug!("claims request dropped: queue is full");
                }
            };
            subscriptions.push(hub.router.subscribe(
                system_account,
                subject,
                queue,
                Arc::new(handler),
            ));
        }
        task_cpu::spawn("resolver", handle_requests(service.clone(), requests));
        if !backend.is_memory() {
            let inbox = format!(
                "$SYS._INBOX.CLAIMS.{}",
                hub.shared.options().server.server_id
            );
            subscriptions.push(service.subscribe_sync_replies(hub, &format!("{inbox}.*"), sender));
            task_cpu::spawn("resolver", service.clone().sync(inbox));
            task_cpu::spawn("resolver", service.clone().bootstrap());
        }
        if backend.source.is_cache() {
            task_cpu::spawn("resolver", service.clone().refresh());
        }
        *service.resolver.subscriptions.lock() = subscriptions;
    }

    fn subjects(&self) -> Vec<(&'static str, RequestKind)> {
        let backend = self.resolver.backend();
        let mut subjects = vec![
            ("$SYS.REQ.ACCOUNT.*.CLAIMS.UPDATE", RequestKind::Update),
            ("$SYS.ACCOUNT.*.CLAIMS.UPDATE", RequestKind::Update),
        ];
        if backend.store.is_some() {
            subjects.extend([
                ("$SYS.REQ.CLAIMS.UPDATE", RequestKind::Update),
                (pieces::SUBJECT, RequestKind::Piece),
                ("$SYS.REQ.CLAIMS.DELETE", RequestKind::Delete),
                ("$SYS.REQ.CLAIMS.LIST", RequestKind::List),
            ]);
        }
        if backend.source.is_full() {
            subjects.extend([
                (PACK_SUBJECT, RequestKind::Pack),
                ("$SYS.REQ.ACCOUNT.*.CLAIMS.LOOKUP", RequestKind::Lookup),
            ]);
        }
        if !backend.is_memory() {
            subjects.extend([
                (SYNC_SUBJECT, RequestKind::Sync),
                (JWTS_SUBJECT, RequestKind::Jwts),
            ]);
        }
        subjects
    }

    /// Subscribes to the other servers' replies to [`SYNC_SUBJECT`].
    fn subscribe_sync_replies(
        &self,
        hub: &Arc<Hub>,
        inbox: &str,
        sender: mpsc::Sender<Request>,
    ) -> SubscriptionId {
        let handler = move |delivery: &Delivery<'_>| {
            // The next sync recovers any JWTs dropped here.
            sender
                .try_send(Request::new(RequestKind::Jwts, delivery))
                .ok();
        };
        hub.router
            .subscribe(&self.system_account, inbox, None, Arc::new(handler))
    }

    /// Fetches missed JWTs from the other servers, periodically and whenever one subscribes. A
    /// server subscribes shortly after its route comes up, and messages sent in between are lost.
    async fn sync(self: Arc<Self>, inbox: String) {
        let interest_changed = Arc::new(Notify::new());
        let watcher = interest_changed.clone();
        let watcher: InterestWatcher = Arc::new(move || watcher.notify_one());
        let watch = |hub: Arc<Hub>| {
            hub.router
                .watch_interest(&self.system_account, SYNC_SUBJECT, watcher)
        };
        let watch = self.hub.upgrade().map(watch);
        let mut trigger = ARRIVED;
        while self.is_current() {
            let (reply, hash) = (format!("{inbox}.{trigger}"), self.resolver.hash());
            self.publish(SYNC_SUBJECT.as_bytes(), reply.as_bytes(), &hash);
            let interval = self.resolver.backend().sync_interval;
            trigger = tokio::select! {
                is_active = self.sleep_while_active(interval) => if is_active { ROUTINE } else { break },
                () = interest_changed.notified() => ARRIVED,
                () = self.sync_now.notified() => ROUTINE,
            };
        }
        if let (Some(hub), Some(watch)) = (self.hub.upgrade(), watch) {
            hub.router.unwatch_interest(watch);
        }
    }

    /// Polls for the system account's JWT until it is known.
    async fn bootstrap(self: Arc<Self>) {
        let Some(claims) = self.resolver.backend().bootstrap.clone() else {
            return;
        };
        let is_known = || self.resolver.version(&claims.subject).is_some();
        if is_known() {
            return;
        }
        tracing::info!("Using bootstrapping system account");
        self.resolver.poll(&claims.subject).await;
        while !is_known() {
            if !self.sleep_while_active(BOOTSTRAP_INTERVAL).await {
                return;
            }
            self.resolver.poll(&claims.subject).await;
        }
        tracing::info!("System account fetched and updated");
    }

    /// Sleeps, then returns whether the server is still running and this service is still current.
    async fn sleep_while_active(&self, time: Duration) -> bool {
        tokio::time::sleep(time).await;
        self.hub.strong_count() > 0 && self.is_current()
    }

    fn is_current(&self) -> bool {
        self.resolver.service_count.load(Ordering::Relaxed) == self.number
    }

    /// Handles a request without using the disk. The response to a change is left to `queue`.
    fn handle(&self, request: &Request, queue: &mpsc::Sender<Unconfirmed>) {
        let body = String::from_utf8_lossy(&request.body);
        let body = body.trim();
        let respond = |changed| self.respond(&request.reply, changed, queue);
        match request.kind {
            RequestKind::Update => respond(self.update(request.account.as_deref(), body)),
            RequestKind::Piece => {
                let mut jwt = self.incoming.lock();
                match pieces::append(&mut jwt, body) {
                    Some(true) => respond(self.update(None, &take(&mut *jwt))),
                    Some(false) => self.reply(&request.reply, b""),
                    // The servers that have every piece respond, and the next sync fetches the JWT.
                    None => {
                        tracing::warn!("ignoring an invalid or misplaced piece of an account JWT")
                    }
                }
            }
            RequestKind::Delete => respond(self.delete(body)),
            RequestKind::List => self.list(&request.reply),
            RequestKind::Pack => self.pack(&request.reply, &request.body),
            RequestKind::Lookup => {
                let account = request.account.as_deref().unwrap_or_default();
                // An empty response means that there is no such account.
                let jwt = self.resolver.jwt(account).map(|jwt| jwt.text);
                self.reply(&request.reply, jwt.unwrap_or_default().as_bytes());
            }
            RequestKind::Sync => {
                let their_hash = TokenHash::try_from(&*request.body).ok();
                if their_hash != Some(self.resolver.hash()) {
                    for pack in self.resolver.packs() {
                        self.reply(&request.reply, pack.as_bytes());
                    }
                    if request.reply.ends_with(ARRIVED.as_bytes()) {
                        self.sync_now.notify_one();
                    }
                }
            }
            RequestKind::Jwts => self.resolver.merge(body),
        }
    }

    /// Reports a refusal at once, and queues the response to a change.
    fn respond(
        &self,
        reply: &Bytes,
        changed: Result<Change, Response>,
        queue: &mpsc::Sender<Unconfirmed>,
    ) {
        match changed {
            Ok(change) => {
                let unconfirmed = Unconfirmed {
                    change,
                    reply: reply.clone(),
                    made_at: Instant::now(),
                };
                if let Err(refused) = queue.try_send(unconfirmed) {
                    let error = anyhow!("too many changes wait for the disk");
                    self.conclude(refused.into_inner(), Err(error));
                }
            }
            Err(refusal) => self.report(reply, Err(refusal)),
        }
    }

    fn update(&self, account: Option<&str>, jwt: &str) -> Result<Change, Response> {
        let account_label = account.unwrap_or("n/a");
        let failed = |account: &str, error: &dyn std::fmt::Display| {
            (account.to_owned(), format!("{FAILED} - {error}"))
        };
        let claims = AccountClaims::decode(jwt).map_err(|error| failed(account_label, &error))?;
        let subject = &claims.subject;
        if account.is_some_and(|account| account != subject) {
            return Err(failed(account_label, &"subject does not match jwt content"));
        }
        let change = |success: &str| Change {
            accounts: vec![subject.clone()],
            label: subject.clone(),
            success: success.to_owned(),
            failure: FAILED.to_owned(),
        };
        let known = self.resolver.version(subject);
        let is_used = *subject == self.system_account || known.is_some();
        if self.resolver.backend().store.is_none() && !is_used {
            return Ok(change(SKIPPED));
        }
        let faults = claims.faults();
        if !faults.is_empty() {
            let reason = format!("{INVALID} - validation errors: [{}]", faults.join(" "));
            return Err((subject.clone(), reason));
        }
        // Mappings that an earlier release accepted must not block other changes, such as revocations.
        if known
            .and_then(|known| known.claims)
            .is_none_or(|known| known.body.mappings != claims.body.mappings)
        {
            claims
                .check_mappings(|text| placeholders::expand(text, Scope::Account(subject)))
                .map_err(|fault| (subject.clone(), format!("{INVALID} - {fault}")))?;
        }
        let pushed = self.resolver.push(jwt, claims.clone());
        pushed.map_err(|error| failed(subject, &format_args!("{error:#}")))?;
        self.resolver.fetch_exporters(&claims);
        Ok(change(UPDATED))
    }

    fn delete(&self, request: &str) -> Result<Change, Response> {
        let claims = GenericClaims::decode(request);
        let by = claims.map(|claims| claims.subject).unwrap_or_default();
        let failure = format!("delete accounts request by {by} failed");
        match self.resolver.delete(request) {
            Ok(accounts) => Ok(Change {
                success: format!("deleted {} accounts", accounts.len()),
                accounts,
                label: String::new(),
                failure,
            }),
            Err(error) => Err((String::new(), format!("{failure} - {error:#}"))),
        }
    }

    fn list(&self, reply: &[u8]) {
        let now_s = now_s();
        let live = self.resolver.select(|version| version.is_live(now_s));
        let accounts: Vec<String> = live.into_iter().map(|version| version.account).collect();
        if let Some(server) = self.server() {
            let list = List {
                data: &accounts,
                server: &server,
            };
            self.reply(reply, &json(&list));
        }
    }

    /// Sends one message per JWT, then an empty message. A requester with the same hash gets only
    /// the empty message. Deletions are left out, because nsc and older nats-servers take every token for a JWT.
    fn pack(&self, reply: &[u8], their_hash: &[u8]) {
        let jwts = self.resolver.select(|version| !version.is_deletion());
        if *their_hash != hash_of(jwts.iter()) {
            for jwt in jwts {
                self.reply(reply, format!("{}|{}", jwt.account, jwt.text).as_bytes());
            }
        }
        self.reply(reply, b"");
    }

    fn report(&self, reply: &[u8], outcome: Result<Response, Response>) {
        match &outcome {
            Ok((account, message)) => tracing::debug!(account, "{message}"),
            Err((account, reason)) => tracing::error!(account, "{reason}"),
        }
        let Some(server) = self.server() else { return };
        let result = match &outcome {
            Ok((account, message)) => Status::Data {
                account,
                code: STATUS_OK,
                message,
            },
            Err((account, description)) => Status::Error {
                account,
                code: match description.contains(NOT_STORED) {
                    true => STATUS_UNAVAILABLE,
                    false => STATUS_ERROR,
                },
                description,
            },
        };
        let report = Report { server, result };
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

/// Handles requests one at a time on a blocking thread, because verifying and applying JWTs can take long.
async fn handle_requests(service: Arc<ClaimsService>, mut requests: mpsc::Receiver<Request>) {
    let (queue, unconfirmed) = mpsc::channel(MAX_UNCONFIRMED_CHANGES);
    task_cpu::spawn("resolver", service.clone().confirm_changes(unconfirmed));
    while let Some(request) = requests.recv().await {
        let service = service.clone();
        let queue = queue.clone();
        let handling = tokio::task::spawn_blocking(move || service.handle(&request, &queue));
        // A panic is logged and loses only this response.
        handling.await.ok();
    }
}

impl Request {
    fn new(kind: RequestKind, delivery: &Delivery<'_>) -> Request {
        Request {
            kind,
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
    server: ServerInfo,
    #[serde(flatten)]
    result: Status<'a>,
}

#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
enum Status<'a> {
    Data {
        #[serde(skip_serializing_if = "str::is_empty")]
        account: &'a str,
        code: u16,
        message: &'a str,
    },
    Error {
        #[serde(skip_serializing_if = "str::is_empty")]
        account: &'a str,
        code: u16,
        description: &'a str,
    },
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
