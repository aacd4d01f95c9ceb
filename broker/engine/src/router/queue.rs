//! Requests that wait for a worker. Accounts take turns, and the one that asks most loses requests
//! when there are too many, so that nobody waits for the flood of another account.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::Notify;

use super::Job;
use crate::bus::{Handler, Incoming};
use crate::peer::RequestKey;

/// Most bytes of all requests that wait.
const MAX_BYTES: usize = 128 * 1024 * 1024;

const SHED_MAX: usize = 10_000;
/// Latest requests of clients here of which it is known who asked.
const ASKERS_MAX: usize = 1024;

/// Where requests wait; cheap to clone.
#[derive(Clone)]
pub struct RequestQueue(Arc<Shared>);

struct Shared {
    /// Most requests that wait.
    limit: usize,
    bytes_max: usize,
    /// Dropped requests without their bodies, to be refused; at most [`SHED_MAX`].
    shed: Mutex<Vec<Job>>,
    queues: Mutex<Queues>,
    arrived: Notify,
    /// Requests that found no room.
    dropped: AtomicU64,
    /// Reply subjects and connections of the latest requests of clients here: another server may answer them.
    askers: Mutex<VecDeque<(String, RequestKey, u64)>>,
}

#[derive(Default)]
struct Queues {
    by_account: HashMap<String, Queue>,
    /// Accounts with requests, the next one first.
    turns: VecDeque<String>,
    count: usize,
    bytes: usize,
}

#[derive(Default)]
struct Queue {
    jobs: VecDeque<Job>,
    bytes: usize,
}

impl RequestQueue {
    pub fn new(limit: usize, memory_bytes: u64) -> Self {
        RequestQueue(Arc::new(Shared {
            limit,
            bytes_max: MAX_BYTES.min((memory_bytes / 2) as usize),
            shed: Mutex::default(),
            queues: Mutex::default(),
            arrived: Notify::new(),
            dropped: AtomicU64::new(0),
            askers: Mutex::default(),
        }))
    }

    /// The next request, as soon as there is one.
    pub async fn next(&self) -> Job {
        loop {
            let arrived = self.0.arrived.notified();
            let (job, is_last) = {
                let mut queues = self.0.queues.lock();
                (queues.take(), queues.count == 0)
            };
            if let Some(job) = job {
                if !is_last {
                    // Several may have come before anybody slept.
                    self.0.arrived.notify_one();
                }
                return job;
            }
            arrived.await;
        }
    }

    /// How many requests wait for a worker.
    pub fn waiting(&self) -> usize {
        self.0.queues.lock().count
    }

    /// How many requests were dropped since this was last asked.
    pub fn take_dropped(&self) -> u64 {
        self.0.dropped.swap(0, Ordering::Relaxed)
    }

    /// The connection of the client of this server that wants an answer there.
    pub fn asker(&self, reply: &str, request: &RequestKey) -> Option<u64> {
        let askers = self.0.askers.lock();
        let asker = askers
            .iter()
            .rev()
            .find(|(to, key, _)| to == reply && key == request);
        asker.map(|(.., connection)| *connection)
    }

    fn note_asker(&self, job: &Job) {
        let mut askers = self.0.askers.lock();
        if askers.len() == ASKERS_MAX {
            askers.pop_front();
        }
        askers.push_back((job.reply.clone(), job.key(), job.connection));
    }

    pub fn take_shed(&self) -> Vec<Job> {
        std::mem::take(&mut self.0.shed.lock())
    }

    pub fn add(&self, job: Job) {
        let mut queues = self.0.queues.lock();
        queues.add(job);
        while queues.count > self.0.limit || queues.bytes > self.0.bytes_max {
            let (dropped, mut shed) = (queues.drop_one(), self.0.shed.lock());
            if shed.len() < SHED_MAX {
                shed.extend(dropped.map(|job| Job {
                    headers: Bytes::new(),
                    payload: Bytes::new(),
                    ..job
                }));
            }
            self.0.dropped.fetch_add(1, Ordering::Relaxed);
        }
        drop(queues);
        self.0.arrived.notify_one();
    }
}

impl Queues {
    fn add(&mut self, job: Job) {
        let size = job.size();
        if !self.by_account.contains_key(&job.account) {
            self.turns.push_back(job.account.clone());
        }
        let queue = self.by_account.entry(job.account.clone()).or_default();
        queue.jobs.push_back(job);
        queue.bytes += size;
        self.bytes += size;
        self.count += 1;
    }

    fn take(&mut self) -> Option<Job> {
        let account = self.turns.pop_front()?;
        let job = self.by_account.get_mut(&account)?.jobs.pop_front()?;
        if self.forget(&account, &job) {
            self.turns.push_back(account);
        }
        Some(job)
    }

    /// Drops the latest request of the account that has most waiting.
    fn drop_one(&mut self) -> Option<Job> {
        let most = self.by_account.iter().max_by_key(|(_, queue)| queue.bytes);
        let account = most?.0.clone();
        let job = self.by_account.get_mut(&account)?.jobs.pop_back()?;
        if !self.forget(&account, &job) {
            self.turns.retain(|turn| *turn != account);
        }
        Some(job)
    }

    /// Counts a request out; whether its account has more.
    fn forget(&mut self, account: &str, job: &Job) -> bool {
        let size = job.size();
        self.bytes -= size;
        self.count -= 1;
        let Some(queue) = self.by_account.get_mut(account) else {
            return false;
        };
        queue.bytes -= size;
        let has_more = !queue.jobs.is_empty();
        if !has_more {
            self.by_account.remove(account);
        }
        has_more
    }
}

impl Handler for RequestQueue {
    fn deliver(&self, message: &Incoming<'_>) {
        // A request without a reply subject has nobody to answer; one that is not text is none.
        let Some(reply) = message
            .reply
            .and_then(|reply| std::str::from_utf8(reply).ok())
        else {
            return;
        };
        let Ok(subject) = std::str::from_utf8(message.subject) else {
            return;
        };
        let job = Job {
            account: message.account.to_owned(),
            subject: subject.to_owned(),
            reply: reply.to_owned(),
            headers: Bytes::copy_from_slice(message.headers),
            payload: Bytes::copy_from_slice(message.payload),
            connection: message.connection,
            client: Value::Null,
            is_audited: false,
            is_tolerated: false,
            routing: super::Routing::arriving(),
        };
        if job.connection != 0 {
            self.note_asker(&job);
        }
        self.add(job);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ask(waiting: &RequestQueue, account: &str, payload: &[u8]) {
        waiting.deliver(&Incoming {
            account,
            subject: b"$JS.API.INFO",
            reply: Some(b"r"),
            headers: b"",
            payload,
            connection: 1,
            trace: None,
        });
    }

    #[tokio::test]
    async fn accounts_take_turns() {
        let waiting = RequestQueue::new(100, u64::MAX);
        for payload in [b"1", b"2", b"3"] {
            ask(&waiting, "flood", payload);
        }
        ask(&waiting, "other", b"1");
        let mut order = Vec::new();
        for _ in 0..4 {
            let job = waiting.next().await;
            order.push((job.account, job.payload));
        }
        let expected = [
            ("flood", "1"),
            ("other", "1"),
            ("flood", "2"),
            ("flood", "3"),
        ];
        let expected =
            expected.map(|(account, payload)| (account.to_owned(), Bytes::from(payload)));
        assert_eq!(order, expected);
        assert_eq!(waiting.waiting(), 0);
    }

    #[test]
    fn the_latest_who_asked_are_known() {
        let waiting = RequestQueue::new(10, u64::MAX);
        for connection in 1..=ASKERS_MAX as u64 + 1 {
            waiting.deliver(&Incoming {
                account: "A",
                subject: b"call",
                reply: Some(format!("r{connection}").as_bytes()),
                headers: b"",
                payload: b"",
                connection,
                trace: None,
            });
        }
        let asker = |account: &str, subject: &str, reply| {
            let (account, subject) = (account.to_owned(), subject.to_owned());
            waiting.asker(reply, &RequestKey { account, subject })
        };
        assert_eq!(asker("A", "call", "r1"), None);
        assert_eq!(asker("A", "call", "r2"), Some(2));
        assert_eq!(asker("B", "call", "r2"), None);
        assert_eq!(asker("A", "other", "r2"), None);
    }

    #[tokio::test]
    async fn a_flood_costs_only_the_account_that_makes_it() {
        let waiting = RequestQueue::new(10, u64::MAX);
        for _ in 0..20 {
            ask(&waiting, "flood", b"x");
        }
        ask(&waiting, "other", b"x");
        assert_eq!((waiting.waiting(), waiting.take_dropped()), (10, 11));
        waiting.next().await;
        assert_eq!(waiting.next().await.account, "other");
    }

    #[test]
    fn requests_that_wait_are_bounded_in_bytes() {
        let waiting = RequestQueue::new(usize::MAX, u64::MAX);
        let large = vec![0; MAX_BYTES / 4];
        for _ in 0..9 {
            ask(&waiting, "flood", &large);
        }
        assert_eq!((waiting.waiting(), waiting.take_dropped()), (3, 6));
    }
}
