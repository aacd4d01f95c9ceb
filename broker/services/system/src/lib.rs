//! The services of the system account: monitoring and control requests on `$SYS.REQ.…`, and server
//! events.
//!
//! Every server receives a request addressed to all servers and responds for itself. Subscription
//! handlers only enqueue. One task handles the requests in order, except slow ones, which run
//! concurrently. Requests from ordinary accounts have their own queue and task, and see only their
//! own account.

mod encoding;
mod envelope;
mod events;
mod handlers;
mod remote_connections;
mod request;
mod servers;
mod subscribers;
mod user;

use std::sync::Arc;
use std::time::Duration;

use budget::{Queue, Reason, Ticket};
use bytes::Bytes;
use monitor::Sources;
use parking_lot::Mutex;
use pki::ocsp::clients::Registry;
use sockets::{Account, Delivery, Hub, Origin, Publish, SubscriptionId};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinHandle;
use wire::headers;

use request::{AccountEndpoint, RequestKind, ServerEndpoint};

/// Capacity of each request queue. Further requests are dropped.
const MAX_QUEUED_REQUESTS: usize = 1024;
/// An account's requests to one subject that may wait before their senders are paused, so that it cannot fill the queue for the others.
const WINDOW_BYTES: u64 = 256 * 1024;
/// What a request counts at least.
const REQUEST_BYTES_MIN: usize = 16 * 1024;
/// Maximum number of concurrent slow requests. Further ones are dropped and must be retried.
const MAX_SLOW_REQUESTS: usize = 16;
/// Interval between checks for accounts that have no services yet.
const ACCOUNTS_INTERVAL: Duration = Duration::from_secs(1);

/// Answers `$SYS.REQ.…` and sends `$SYS.SERVER.…` events until it is dropped.
pub struct SystemServices {
    shared: Arc<Shared>,
    tasks: Vec<JoinHandle<()>>,
}

/// State shared by handlers and tasks.
struct Shared {
    hub: Arc<Hub>,
    sources: Arc<Sources>,
    system: Arc<Account>,
    system_queue: mpsc::Sender<Request>,
    /// Requests from ordinary accounts.
    user_queue: mpsc::Sender<Request>,
    reload: Reload,
    /// Held from numbering a heartbeat or connection count until it is published: nats-server logs an error for one that
    /// arrives out of order.
    sequence_order: Mutex<()>,
    /// How many of the router's accounts have their services.
    served_accounts: Mutex<usize>,
    subscriptions: Mutex<Vec<SubscriptionId>>,
}

/// See [`start`].
pub type Reload = Box<dyn Fn() -> Result<(), String> + Send + Sync>;

/// A queued request.
struct Request {
    kind: RequestKind,
    /// The account that the request is about.
    target_account: String,
    /// The requester's account, in which the response is published.
    account: Arc<Account>,
    origin: Origin,
    reply: Bytes,
    headers: Bytes,
    body: Bytes,
    /// Counts it among its account's requests to that subject.
    queue: Arc<Queue>,
}

impl Request {
    fn size(&self) -> u64 {
        REQUEST_BYTES_MIN.max(self.reply.len() + self.headers.len() + self.body.len()) as u64
    }
}

impl Drop for Request {
    fn drop(&mut self) {
        self.queue.pop(self.size());
    }
}

/// Queues the requests to one subject.
struct Enqueuer {
    kind: RequestKind,
    requests: mpsc::Sender<Request>,
    queue: Arc<Queue>,
}

impl sockets::Handler for Enqueuer {
    fn deliver(&self, delivery: &Delivery<'_>) {
        let kind = self.kind;
        if delivery.reply.is_empty() && !kind.needs_no_reply() {
            return;
        }
        let request = Request {
            kind,
            target_account: kind.target_account(delivery.subject, delivery.account.name()),
            account: delivery.account.clone(),
            origin: delivery.origin,
            reply: Bytes::copy_from_slice(delivery.reply),
            headers: Bytes::copy_from_slice(delivery.headers()),
            body: Bytes::copy_from_slice(delivery.payload()),
            queue: self.queue.clone(),
        };
        let share = self.queue.share();
        let is_flooded = self.queue.bytes() > 0 && share.is_flooded();
        self.queue.push(request.size());
        // The requester retries if it gets no response.
        if is_flooded {
            share.refuse(Reason::QueueMemory, 1);
        } else if self.requests.try_send(request).is_err() {
            share.refuse(Reason::RequestQueue, 1);
        }
    }

    fn backpressure(&self) -> Option<Ticket> {
        self.queue.ticket()
    }
}

/// Starts the services in the system account. Must be called inside a tokio runtime. `reload`
/// reloads the configuration and returns the reason if that fails.
pub fn start(
    sources: Arc<Sources>,
    hub: &Arc<Hub>,
    system_account: &str,
    reload: Reload,
) -> SystemServices {
    let (system_queue, requests) = mpsc::channel(MAX_QUEUED_REQUESTS);
    let (user_queue, user_requests) = mpsc::channel(MAX_QUEUED_REQUESTS);
    let queue = system_queue.downgrade();
    sources.show_queue("System recvQ", move || {
        queue
            .upgrade()
            .map_or(0, |queue| queue.max_capacity() - queue.capacity())
    });
    let shared = Arc::new(Shared {
        hub: hub.clone(),
        sources,
        system: hub.router.account(system_account),
        system_queue,
        user_queue,
        reload,
        sequence_order: Mutex::default(),
        served_accounts: Mutex::default(),
        subscriptions: Mutex::default(),
    });
    shared.serve_system();
    shared.serve_accounts();
    let tasks = vec![
        task_cpu::spawn("system", handle_requests(shared.clone(), requests)),
        task_cpu::spawn("system", handle_requests(shared.clone(), user_requests)),
        task_cpu::spawn("system", serve_new_accounts(shared.clone())),
        task_cpu::spawn("system", events::publish_heartbeats(shared.clone())),
        task_cpu::spawn("system", events::publish_client_events(shared.clone())),
        task_cpu::spawn("system", events::publish_traces(shared.clone())),
        task_cpu::spawn("system", events::publish_connection_counts(shared.clone())),
        task_cpu::spawn("system", remote_connections::track(shared.clone())),
        task_cpu::spawn("system", servers::track(shared.clone())),
    ];
    SystemServices { shared, tasks }
}

impl SystemServices {
    /// Returns a callback that starts the services of newly created accounts.
    pub fn account_watcher(&self) -> impl Fn() + Send + Sync + 'static {
        let shared = Arc::downgrade(&self.shared);
        move || {
            if let Some(shared) = shared.upgrade() {
                shared.serve_accounts();
            }
        }
    }

    /// Publishes OCSP peer rejections in the system account.
    pub fn publish_ocsp_rejections(&self, registry: &Registry) {
        events::publish_ocsp_rejections(&self.shared, registry);
    }

    /// Announces to the cluster that this server is entering lame duck mode.
    pub fn announce_lame_duck(&self) {
        events::publish_server_event(&self.shared, "LAMEDUCK");
    }

    /// Announces to the cluster that this server is shutting down.
    pub fn announce_shutdown(&self) {
        events::publish_server_event(&self.shared, "SHUTDOWN");
    }
}

impl Drop for SystemServices {
    fn drop(&mut self) {
        for task in &self.tasks {
            task.abort();
        }
        for id in std::mem::take(&mut *self.shared.subscriptions.lock()) {
            self.shared.hub.router.unsubscribe(id);
        }
    }
}

impl Shared {
    /// Subscribes the system account's services, which cover every server and account.
    fn serve_system(&self) {
        let (id, system) = (
            &self.hub.shared.options().server.server_id,
            self.system.name(),
        );
        let serve = |subject: &str, kind| self.serve(system, subject, kind);
        for (name, endpoint) in ServerEndpoint::ALL {
            let kind = RequestKind::Server(*endpoint);
            for target in ["PING", id.as_str()] {
                serve(&format!("$SYS.REQ.SERVER.{target}.{name}"), kind);
            }
        }
        let statsz = RequestKind::Server(ServerEndpoint::Statsz);
        serve("$SYS.REQ.SERVER.PING", statsz);
        for (name, command) in request::Command::ALL {
            let subject = format!("$SYS.REQ.SERVER.{id}.{name}");
            serve(&subject, RequestKind::Command(*command));
        }
        serve("$SYS.REQ.ACCOUNT.NSUBS", RequestKind::LocalSubscribers);
        serve("$SYS.DEBUG.SUBSCRIBERS", RequestKind::ClusterSubscribers);
        for (name, endpoint) in AccountEndpoint::ALL {
            let kind = RequestKind::Account(*endpoint);
            serve(&format!("$SYS.REQ.ACCOUNT.*.{name}"), kind);
        }
        serve("$SYS.REQ.USER.INFO", RequestKind::User);
    }

    /// Subscribes the services of every other account, which cover only the requester and its
    /// account.
    fn serve_accounts(self: &Arc<Self>) {
        let mut served = self.served_accounts.lock();
        for account in self.hub.router.accounts_after(*served) {
            *served += 1;
            let name = account.name();
            if name == self.system.name() {
                continue;
            }
            let own = RequestKind::OwnAccount;
            for (subject, kind) in [
                ("$SYS.REQ.SERVER.PING.DIAGZ", own(AccountEndpoint::Diagz)),
                ("$SYS.REQ.USER.INFO", RequestKind::User),
                ("$SYS.REQ.ACCOUNT.PING.CONNZ", own(AccountEndpoint::Connz)),
                ("$SYS.REQ.SERVER.PING.CONNZ", own(AccountEndpoint::Connz)),
                ("$SYS.REQ.ACCOUNT.PING.STATZ", own(AccountEndpoint::Statz)),
            ] {
                self.serve(name, subject, kind);
            }
        }
    }

    fn serve(&self, account: &str, subject: &str, kind: RequestKind) {
        let requests = match kind.is_user_request() {
            true => self.user_queue.clone(),
            false => self.system_queue.clone(),
        };
        let queue = Queue::new(&self.hub.router.memory().share(account), WINDOW_BYTES);
        let handler = Arc::new(Enqueuer {
            kind,
            requests,
            queue,
        });
        let router = &self.hub.router;
        let id = match kind {
            // These are answered only for this server's own clients.
            RequestKind::User | RequestKind::ClusterSubscribers => {
                router.subscribe_local(account, subject, None, handler)
            }
            _ => router.subscribe(account, subject, None, handler),
        };
        self.subscriptions.lock().push(id);
    }

    /// Whether the system account may reach servers beyond this server's routes.
    fn may_have_links(&self) -> bool {
        let leafnodes = self.hub.leaves.options();
        self.hub.gateways.options().is_some()
            || leafnodes.listener.is_some()
            || leafnodes.has_remote_for(self.system.name())
    }

    fn publish(&self, account: &Arc<Account>, subject: &[u8], payload: &[u8]) {
        let publish = Publish {
            subject,
            payload,
            ..Publish::default()
        };
        self.hub.router.publish(account, &publish);
    }
}

async fn handle_requests(shared: Arc<Shared>, mut requests: mpsc::Receiver<Request>) {
    let slow = Arc::new(Semaphore::new(MAX_SLOW_REQUESTS));
    while let Some(request) = requests.recv().await {
        if !request.kind.is_slow() {
            let shared = shared.clone();
            let handling =
                task_cpu::spawn(
                    "system",
                    async move { handle_request(&shared, &request).await },
                );
            // A panic is logged and loses only this response.
            handling.await.ok();
        } else if let Ok(slot) = slow.clone().try_acquire_owned() {
            let shared = shared.clone();
            task_cpu::spawn("system", async move {
                handle_request(&shared, &request).await;
                drop(slot);
            });
        } else {
            request.queue.share().refuse(Reason::RequestQueue, 1);
        }
        // Yields so that consecutive expensive responses do not starve this thread's other tasks.
        task_cpu::yield_now().await;
    }
}

async fn handle_request(shared: &Shared, request: &Request) {
    let Some(response) = handlers::respond(shared, request).await else {
        return;
    };
    if request.reply.is_empty() {
        // A `STATSZ` request without a reply subject is answered by a broadcast.
        if request.kind == RequestKind::Server(ServerEndpoint::Statsz) {
            let subject = events::subject(shared, "STATSZ");
            shared.publish(&shared.system, subject.as_bytes(), &response);
        }
        return;
    }
    let (headers, payload) = match request.kind {
        RequestKind::Server(ServerEndpoint::Idz | ServerEndpoint::Statsz) => (Vec::new(), response),
        _ => {
            let accepted = headers::get(&request.headers, encoding::ACCEPT_ENCODING);
            encoding::encode_payload(response, accepted.map(String::from_utf8_lossy).as_deref())
        }
    };
    let publish = Publish {
        subject: &request.reply,
        headers: &headers,
        payload: &payload,
        ..Publish::default()
    };
    shared.hub.router.publish(&request.account, &publish);
}

async fn serve_new_accounts(shared: Arc<Shared>) {
    let mut ticks = tokio::time::interval(ACCOUNTS_INTERVAL);
    loop {
        ticks.tick().await;
        shared.serve_accounts();
    }
}

#[cfg(test)]
mod tests;
