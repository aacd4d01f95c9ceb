//! API requests that wait for a worker.
//!
//! The task that receives a request puts it straight into a [`Lane`]: that of its stream, or else that of its account.
//! Each lane has its own worker and limit, and its memory is charged to the account, so a flood in one lane delays no
//! other lane.

use std::collections::{BTreeMap, VecDeque};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::{Arc, OnceLock, Weak};

use budget::{Holding, Purpose, Reason};
use bytes::Bytes;
use coordination::Cluster;
use parking_lot::Mutex;
use replicas::bus::{Handler, Incoming};
use replicas::meta::StreamKey;
use replicas::peer::RequestKey;
use tokio::sync::Notify;

use super::{Job, lookup};

/// The lanes are spread over this many locks.
const SHARDS: usize = 32;
/// The maximum number of dropped requests that wait for their error response. Further ones get no response.
const SHED_MAX: usize = 10_000;
/// The number of recent requests from local clients whose sender is remembered.
const REQUESTERS_MAX: usize = 1024;

/// The queue of API requests. Cheap to clone.
#[derive(Clone)]
pub(crate) struct RequestQueue(Arc<Shared>);

type Shard = Arc<Mutex<BTreeMap<StreamKey, Backlog>>>;
type SpawnWorker = Box<dyn Fn(Lane) + Send + Sync>;

#[derive(Default)]
struct Shared {
    /// Weak, because the cluster's bus holds this queue.
    cluster: Weak<Cluster>,
    shards: [Shard; SHARDS],
    spawn_worker: OnceLock<SpawnWorker>,
    overflow: Mutex<Overflow>,
    has_overflowed: Notify,
    /// The reply subjects and connections of local clients' latest requests. The server that responds may ask who the
    /// client was.
    requesters: Mutex<VecDeque<(String, RequestKey, u64)>>,
}

struct Backlog {
    jobs: VecDeque<Job>,
    memory: Holding,
    arrived: Arc<Notify>,
}

/// Requests for which their lane had no space.
#[derive(Default)]
pub(crate) struct Overflow {
    pub count: u64,
    /// The first [`SHED_MAX`] dropped requests, without their bodies.
    pub jobs: Vec<Job>,
}

/// A worker's end of one lane.
pub(crate) struct Lane {
    shard: Shard,
    key: StreamKey,
    pub arrived: Arc<Notify>,
}

impl Lane {
    fn new(shard: &Shard, key: &StreamKey, backlog: &Backlog) -> Lane {
        Lane {
            shard: shard.clone(),
            key: key.clone(),
            arrived: backlog.arrived.clone(),
        }
    }

    pub(crate) fn account(&self) -> &str {
        &self.key.0
    }

    pub(crate) fn has_requests(&self) -> bool {
        let shard = self.shard.lock();
        shard.get(&self.key).is_some_and(|it| !it.jobs.is_empty())
    }

    /// The oldest request, and whether more wait.
    pub(crate) fn pop(&self) -> Option<(Job, bool)> {
        let mut shard = self.shard.lock();
        let backlog = shard.get_mut(&self.key)?;
        let job = backlog.jobs.pop_front()?;
        backlog.memory.release(job.size() as u64);
        Some((job, !backlog.jobs.is_empty()))
    }

    /// Closes the lane, unless a request is waiting. If it returns true the worker must end, because the next request
    /// starts a new one.
    pub(crate) fn try_close(&self) -> bool {
        let mut shard = self.shard.lock();
        let is_empty = shard.get(&self.key).is_none_or(|it| it.jobs.is_empty());
        if is_empty {
            shard.remove(&self.key);
        }
        is_empty
    }
}

impl RequestQueue {
    pub(crate) fn new(cluster: Weak<Cluster>) -> Self {
        RequestQueue(Arc::new(Shared {
            cluster,
            ..Shared::default()
        }))
    }

    /// Calls `spawn_worker` for each lane, now and whenever one is created. Call it once.
    pub(crate) fn start(&self, spawn_worker: impl Fn(Lane) + Send + Sync + 'static) {
        // With all locks held, so that no lane gets two workers.
        let locked = self.0.shards.each_ref().map(|shard| (shard, shard.lock()));
        let spawn_worker = self.0.spawn_worker.get_or_init(|| Box::new(spawn_worker));
        for (shard, lanes) in &locked {
            for (key, backlog) in lanes.iter() {
                spawn_worker(Lane::new(shard, key, backlog));
            }
        }
    }

    pub(crate) fn add(&self, job: Job) {
        let Some(cluster) = self.0.cluster.upgrade() else {
            return;
        };
        let Some(key) = lookup::stream_of(&cluster.meta, &job) else {
            return;
        };
        let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(&key);
        let shard = &self.0.shards[hash as usize % SHARDS];
        let (mut lanes, mut worker) = (shard.lock(), None);
        let backlog = lanes.entry(key).or_insert_with_key(|key| {
            let share = cluster.env.memory.pool.share(&key.0);
            let backlog = Backlog {
                jobs: VecDeque::new(),
                memory: share.holding(Purpose::Queues),
                arrived: Arc::default(),
            };
            let spawn_worker = self.0.spawn_worker.get();
            worker = spawn_worker.zip(Some(Lane::new(shard, key, &backlog)));
            backlog
        });
        let limit =
            if backlog.jobs.len() >= cluster.env.offer().ceilings.max_waiting_requests.max(1) {
                Some(Reason::RequestQueue)
            } else {
                (!backlog.memory.try_add(job.size() as u64)).then_some(Reason::QueueMemory)
            };
        if let Some(reason) = limit {
            backlog.memory.share().refuse(reason, 1);
            return self.shed(job);
        }
        backlog.jobs.push_back(job);
        backlog.arrived.notify_one();
        drop(lanes);
        if let Some((spawn_worker, lane)) = worker {
            spawn_worker(lane);
        }
    }

    fn shed(&self, job: Job) {
        let mut overflow = self.0.overflow.lock();
        overflow.count += 1;
        if overflow.jobs.len() < SHED_MAX {
            overflow.jobs.push(Job {
                headers: Bytes::new(),
                payload: Bytes::new(),
                ..job
            });
        }
        self.0.has_overflowed.notify_one();
    }

    /// Waits until requests have been dropped, and takes them.
    pub(crate) async fn overflow(&self) -> Overflow {
        while self.0.overflow.lock().count == 0 {
            self.0.has_overflowed.notified().await;
        }
        std::mem::take(&mut self.0.overflow.lock())
    }

    /// How many requests wait for a worker.
    pub(crate) fn waiting(&self) -> usize {
        let count = |shard: &Shard| shard.lock().values().map(|it| it.jobs.len()).sum::<usize>();
        self.0.shards.iter().map(count).sum()
    }

    /// The connection of the local client that sent this request with this reply subject.
    pub(crate) fn requester(&self, reply: &str, request: &RequestKey) -> Option<u64> {
        let requesters = self.0.requesters.lock();
        let requester = requesters
            .iter()
            .rfind(|(to, key, _)| to == reply && key == request);
        requester.map(|(.., connection)| *connection)
    }

    fn note_requester(&self, job: &Job) {
        let mut requesters = self.0.requesters.lock();
        if requesters.len() == REQUESTERS_MAX {
            requesters.pop_front();
        }
        requesters.push_back((job.reply.clone(), job.key(), job.connection));
    }
}

impl Handler for RequestQueue {
    fn deliver(&self, message: &Incoming<'_>) {
        let Some(job) = Job::of(message) else { return };
        if job.connection != 0 {
            self.note_requester(&job);
        }
        if let Some(cluster) = self.0.cluster.upgrade()
            && !lookup::is_for_others(&cluster, &job)
        {
            self.add(job);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;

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

    #[test]
    fn the_latest_who_asked_are_known() {
        let waiting = RequestQueue::new(Weak::new());
        for connection in 1..=REQUESTERS_MAX as u64 + 1 {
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
        let requester = |account: &str, subject: &str, reply| {
            let (account, subject) = (account.to_owned(), subject.to_owned());
            waiting.requester(reply, &RequestKey { account, subject })
        };
        assert_eq!(requester("A", "call", "r1"), None);
        assert_eq!(requester("A", "call", "r2"), Some(2));
        assert_eq!(requester("B", "call", "r2"), None);
        assert_eq!(requester("A", "other", "r2"), None);
    }

    #[tokio::test]
    async fn a_flood_costs_only_the_account_that_makes_it() {
        let (engine, _start) = testing::lone_server();
        engine.env().offer.write().ceilings.max_waiting_requests = 10;
        let waiting = &engine.api.router.queue;
        for _ in 0..20 {
            ask(waiting, "flood", b"x");
        }
        let (sender, lanes) = std::sync::mpsc::channel();
        waiting.start(move |lane| sender.send(lane).unwrap());
        ask(waiting, "other", b"x");
        assert_eq!(
            (waiting.waiting(), waiting.overflow().await.count),
            (11, 10)
        );
        let firsts: Vec<_> = lanes
            .try_iter()
            .map(|lane| lane.pop().unwrap().0.account)
            .collect();
        assert_eq!(firsts, ["flood", "other"]);
    }

    #[tokio::test]
    async fn requests_that_wait_are_charged_to_the_memory_for_queues() {
        let (engine, _start) = testing::lone_server();
        for _ in 0..3 {
            ask(&engine.api.router.queue, "flood", &vec![0; 1 << 20]);
        }
        assert!(engine.env().memory.pool.used() >= 3 << 20);
    }
}
