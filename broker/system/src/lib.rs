//! The services of the system account: servers tell about themselves on `$SYS.REQ.…`.
//!
//! Every server hears every request for "all servers" and answers for itself. Handlers only queue;
//! one task answers, one request after the other, but for answers that take their time. Requests of
//! ordinary accounts have a queue and a task of their own, which tells them about their account only.

mod answer;
mod elsewhere;
mod encoding;
mod envelope;
mod events;
mod request;
mod servers;
mod subscribers;
mod user;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hub::{Account, Delivery, Hub, Origin, Publish, SubscriptionId};
use monitor::Sources;
use parking_lot::Mutex;
use pki::ocsp::clients::Registry;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinHandle;
use wire::headers;

use request::{Asked, OfAccount, OfServer};

/// Requests that wait for an answer; more are dropped.
const MAX_WAITING: usize = 1024;
/// Answers that take their time at the same moment; who gets none asks again.
const MAX_SLOW: usize = 16;
/// How often accounts are looked for that have no services yet.
const ACCOUNTS_INTERVAL: Duration = Duration::from_secs(1);

/// Answers `$SYS.REQ.…` and sends `$SYS.SERVER.…` events until it is dropped.
pub struct SystemServices {
    shared: Arc<Shared>,
    tasks: Vec<JoinHandle<()>>,
}

/// What handlers and tasks have in common.
struct Shared {
    hub: Arc<Hub>,
    sources: Arc<Sources>,
    system: Arc<Account>,
    waiting: mpsc::Sender<Request>,
    /// Requests of ordinary accounts.
    waiting_of_users: mpsc::Sender<Request>,
    reload: Reload,
    /// Held from numbering a heartbeat or connection count until it is published: nats-server logs an error for one that
    /// arrives out of order.
    sequence_order: Mutex<()>,
    /// Subscriptions by account.
    subscriptions: Mutex<BTreeMap<String, Vec<SubscriptionId>>>,
}

/// See [`start`].
pub type Reload = Box<dyn Fn() -> Result<(), String> + Send + Sync>;

/// A request that waits for its answer.
struct Request {
    asked: Asked,
    /// The account it is about.
    about: String,
    /// Where it came from, which is where the answer goes.
    account: Arc<Account>,
    origin: Origin,
    reply: Bytes,
    headers: Bytes,
    body: Bytes,
}

/// Starts the services in the system account. Must be called inside a tokio runtime.
/// `reload` reads the configuration again, and says why if that fails.
pub fn start(
    sources: Arc<Sources>,
    hub: &Arc<Hub>,
    system_account: &str,
    reload: Reload,
) -> SystemServices {
    let (waiting, requests) = mpsc::channel(MAX_WAITING);
    let (waiting_of_users, requests_of_users) = mpsc::channel(MAX_WAITING);
    let queue = waiting.downgrade();
    sources.show_queue("System recvQ", move || {
        queue
            .upgrade()
            .map_or(0, |queue| queue.max_capacity() - queue.capacity())
    });
    let shared = Arc::new(Shared {
        hub: hub.clone(),
        sources,
        system: hub.router.account(system_account),
        waiting,
        waiting_of_users,
        reload,
        sequence_order: Mutex::default(),
        subscriptions: Mutex::default(),
    });
    shared.serve_system();
    shared.serve_accounts();
    let tasks = vec![
        tokio::spawn(answer_all(shared.clone(), requests)),
        tokio::spawn(answer_all(shared.clone(), requests_of_users)),
        tokio::spawn(follow_accounts(shared.clone())),
        tokio::spawn(events::tell_statistics(shared.clone())),
        tokio::spawn(events::tell_changes(shared.clone())),
        tokio::spawn(events::tell_traces(shared.clone())),
        tokio::spawn(events::tell_connections(shared.clone())),
        tokio::spawn(elsewhere::count(shared.clone())),
        tokio::spawn(servers::track(shared.clone())),
    ];
    SystemServices { shared, tasks }
}

impl SystemServices {
    /// Serves accounts that have just come to be, when it is called.
    pub fn account_watcher(&self) -> impl Fn() + Send + Sync + 'static {
        let shared = Arc::downgrade(&self.shared);
        move || {
            if let Some(shared) = shared.upgrade() {
                shared.serve_accounts();
            }
        }
    }

    /// Tells the system account of certificates that are refused.
    pub fn tell_of_certificates(&self, known: &Registry) {
        events::tell_of_certificates(&self.shared, known);
    }

    /// Tells the cluster that this server is about to stop serving.
    pub fn announce_lame_duck(&self) {
        events::tell(&self.shared, "LAMEDUCK");
    }

    /// Tells the cluster that this server stops now.
    pub fn announce_shutdown(&self) {
        events::tell(&self.shared, "SHUTDOWN");
    }
}

impl Drop for SystemServices {
    fn drop(&mut self) {
        for task in &self.tasks {
            task.abort();
        }
        for id in std::mem::take(&mut *self.shared.subscriptions.lock())
            .into_values()
            .flatten()
        {
            self.shared.hub.router.unsubscribe(id);
        }
    }
}

impl Shared {
    /// Services for the system account's users: everything about every server and account.
    fn serve_system(self: &Arc<Self>) {
        let id = &self.hub.shared.options().server.server_id;
        let mut ids = Vec::new();
        for (name, service) in OfServer::ALL {
            let asked = Asked::Server(*service);
            for whom in ["PING", id.as_str()] {
                ids.push(self.listen(&format!("$SYS.REQ.SERVER.{whom}.{name}"), asked));
            }
        }
        ids.push(self.listen("$SYS.REQ.SERVER.PING", Asked::Server(OfServer::Statsz)));
        for (name, order) in request::Order::ALL {
            let subject = format!("$SYS.REQ.SERVER.{id}.{name}");
            ids.push(self.listen(&subject, Asked::Order(*order)));
        }
        ids.push(self.listen("$SYS.REQ.ACCOUNT.NSUBS", Asked::CountSubscribers));
        let about_subscribers = Asked::Subscribers;
        ids.push(self.listen_local(
            self.system.name(),
            "$SYS.DEBUG.SUBSCRIBERS",
            about_subscribers,
        ));
        for (name, service) in OfAccount::ALL {
            let asked = Asked::Account(*service);
            ids.push(self.listen(&format!("$SYS.REQ.ACCOUNT.*.{name}"), asked));
        }
        ids.push(self.listen_local(self.system.name(), "$SYS.REQ.USER.INFO", Asked::User));
        self.subscriptions
            .lock()
            .insert(self.system.name().to_owned(), ids);
    }

    /// Services for the users of every other account: about themselves and their account.
    fn serve_accounts(self: &Arc<Self>) {
        for account in self.hub.router.accounts() {
            let name = account.name();
            {
                let mut served = self.subscriptions.lock();
                if served.contains_key(name) {
                    continue;
                }
                // Nobody else serves it meanwhile.
                served.insert(name.to_owned(), Vec::new());
            }
            let own = |service| Asked::OwnAccount(service);
            let ids = vec![
                self.listen_local(name, "$SYS.REQ.USER.INFO", Asked::User),
                self.listen_in(name, "$SYS.REQ.ACCOUNT.PING.CONNZ", own(OfAccount::Connz)),
                self.listen_in(name, "$SYS.REQ.SERVER.PING.CONNZ", own(OfAccount::Connz)),
                self.listen_in(name, "$SYS.REQ.ACCOUNT.PING.STATZ", own(OfAccount::Statz)),
            ];
            self.subscriptions.lock().insert(name.to_owned(), ids);
        }
    }

    fn listen(self: &Arc<Self>, subject: &str, asked: Asked) -> SubscriptionId {
        self.listen_in(self.system.name(), subject, asked)
    }

    fn listen_in(self: &Arc<Self>, account: &str, subject: &str, asked: Asked) -> SubscriptionId {
        self.hub
            .router
            .subscribe(account, subject, None, self.handler(asked))
    }

    /// Hears only the users of this server.
    fn listen_local(
        self: &Arc<Self>,
        account: &str,
        subject: &str,
        asked: Asked,
    ) -> SubscriptionId {
        self.hub
            .router
            .subscribe_local(account, subject, None, self.handler(asked))
    }

    fn handler(self: &Arc<Self>, asked: Asked) -> Arc<dyn hub::Handler> {
        let waiting = match asked.is_of_users() {
            true => self.waiting_of_users.clone(),
            false => self.waiting.clone(),
        };
        Arc::new(move |delivery: &Delivery<'_>| {
            if delivery.reply.is_empty() && !asked.needs_no_reply() {
                return;
            }
            let request = Request {
                asked,
                about: asked.about(delivery.subject, delivery.account.name()),
                account: delivery.account.clone(),
                origin: delivery.origin,
                reply: Bytes::copy_from_slice(delivery.reply),
                headers: Bytes::copy_from_slice(delivery.headers()),
                body: Bytes::copy_from_slice(delivery.payload()),
            };
            // Who gets no answer asks again.
            if waiting.try_send(request).is_err() {
                tracing::debug!("system request dropped: queue is full");
            }
        })
    }

    /// Whether the system account may reach servers beyond this server's routes.
    fn may_have_links(&self) -> bool {
        let leafnodes = self.hub.leaves.options();
        let mut remotes = leafnodes.remotes.iter();
        self.hub.gateways.options().is_some()
            || leafnodes.listener.is_some()
            || remotes.any(|remote| remote.settings.account == self.system.name())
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

async fn answer_all(shared: Arc<Shared>, mut requests: mpsc::Receiver<Request>) {
    let slow = Arc::new(Semaphore::new(MAX_SLOW));
    while let Some(request) = requests.recv().await {
        if !request.asked.takes_time() {
            let shared = shared.clone();
            let answering = tokio::spawn(async move { answer_one(&shared, &request).await });
            // A panic is in the log. It costs one answer, not all that follow.
            answering.await.ok();
        } else if let Ok(slot) = slow.clone().try_acquire_owned() {
            let shared = shared.clone();
            tokio::spawn(async move {
                answer_one(&shared, &request).await;
                drop(slot);
            });
        }
        // A long answer must not keep this thread from its other tasks for two.
        tokio::task::yield_now().await;
    }
}

async fn answer_one(shared: &Shared, request: &Request) {
    let Some(answer) = answer::answer(shared, request).await else {
        return;
    };
    if request.reply.is_empty() {
        // Whoever asks for statistics without waiting for an answer wants everybody to hear them.
        if request.asked == Asked::Server(OfServer::Statsz) {
            let subject = events::subject(shared, "STATSZ");
            shared.publish(&shared.system, subject.as_bytes(), &answer);
        }
        return;
    }
    let (headers, payload) = match request.asked {
        Asked::Server(OfServer::Idz | OfServer::Statsz) => (Vec::new(), answer),
        _ => {
            let accepted = headers::get(&request.headers, encoding::ACCEPTS);
            encoding::encoded(answer, accepted.map(String::from_utf8_lossy).as_deref())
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

async fn follow_accounts(shared: Arc<Shared>) {
    let mut ticks = tokio::time::interval(ACCOUNTS_INTERVAL);
    loop {
        ticks.tick().await;
        shared.serve_accounts();
    }
}

#[cfg(test)]
mod tests;
