//! Writes the publishes of MQTT clients to the streams that capture them.
//!
//! A server has one batch in flight to each stream, and repeats it from the first message without an outcome. That keeps the
//! order across a change of leader.

pub(super) mod target;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use consensus::NodeId;
use coordination::meta_group::MetaGroup;
use coordination::{Cluster, Registry, Servers, read_index};
use jetstream::Publish;
use jetstream::command::{MAX_BATCH_BYTES, MAX_BATCH_MESSAGES};
use mqtt::capture::{Stream, Unavailable, Verdict, Write};
use parking_lot::Mutex;
use replicas::env::Env;
use replicas::holders;
use replicas::peer::rpc::StoreCaptured;
use replicas::tasks::Tasks;
use tokio::sync::{OnceCell, mpsc};
use tokio::time::{Instant, sleep, timeout};

const RETRY: Duration = Duration::from_millis(50);
/// After this long without an outcome, all writes to the stream fail.
const OUTAGE_MAX: Duration = Duration::from_secs(30);
/// A writer without work ends after this.
const IDLE_MAX: Duration = Duration::from_secs(60);
/// The minimum time between two warnings about one stream.
const WARNING_PAUSE: Duration = Duration::from_secs(60);

/// This server's writers, one for each stream that it has recently written to.
pub struct Capture {
    env: Arc<Env>,
    meta: Arc<MetaGroup>,
    servers: Arc<Servers>,
    registry: Arc<Registry>,
    tasks: Arc<Tasks>,
    /// The queued writes, by group. The connections limit how much they queue.
    queues: Mutex<BTreeMap<u64, mpsc::UnboundedSender<Write>>>,
    /// Set once the meta state has caught up for the first time.
    caught_up: OnceCell<()>,
}

impl Capture {
    pub fn new(cluster: &Cluster) -> Capture {
        Capture {
            env: cluster.env.clone(),
            meta: cluster.meta.clone(),
            servers: cluster.servers.clone(),
            registry: cluster.registry.clone(),
            tasks: cluster.tasks.clone(),
            queues: Mutex::default(),
            caught_up: OnceCell::new(),
        }
    }

    /// Waits until this server knows every stream that existed at its start. JetStream must be ready.
    pub async fn catch_up(&self) {
        let catch_up = async || {
            while self.env.is_clustered() && !read_index::catch_up(&self.servers).await {
                sleep(RETRY).await;
            }
        };
        self.caught_up.get_or_init(catch_up).await;
    }

    /// The stream that captures a subject, if there is one.
    pub fn stream_for(&self, account: &str, subject: &[u8]) -> Result<Option<Stream>, Unavailable> {
        // A connection can be older than the engine, so it may ask before the meta state has caught up.
        if !self.caught_up.initialized() {
            return Err(Unavailable);
        }
        let Ok(subject) = std::str::from_utf8(subject) else {
            return Ok(None);
        };
        Ok(self.meta.read(|meta| {
            let name = meta.streams().overlapping(account, subject).pop()?;
            let stream = meta.stream(account, name)?;
            (!stream.is_arriving()).then(|| stream.for_mqtt())
        }))
    }

    /// Queues each write for its stream. Dropping a write reports its verdict.
    pub fn write(self: &Arc<Self>, account: &str, writes: Vec<Write>) {
        let mut queues = self.queues.lock();
        for write in writes {
            let queue = queues.entry(write.stream.group).or_insert_with(|| {
                let (sender, queue) = mpsc::unbounded_channel();
                let writer = Writer {
                    capture: self.clone(),
                    account: account.to_owned(),
                    stream: write.stream.clone(),
                    leader: None,
                    warned: None,
                };
                self.tasks.spawn(writer.run(queue));
                sender
            });
            queue.send(write).ok();
        }
    }
}

struct Writer {
    capture: Arc<Capture>,
    account: String,
    stream: Stream,
    /// The server that answered last.
    leader: Option<NodeId>,
    warned: Option<Instant>,
}

impl Writer {
    async fn run(mut self, mut queue: mpsc::UnboundedReceiver<Write>) {
        loop {
            let Ok(Some(first)) = timeout(IDLE_MAX, queue.recv()).await else {
                let mut queues = self.capture.queues.lock();
                if queue.is_empty() {
                    queues.remove(&self.stream.group);
                    return;
                }
                continue;
            };
            let (mut bytes, mut batch) = (first.message.size(), VecDeque::from([first]));
            // Under the lock, so that the writes of one call are not split over two commits.
            {
                let _queues = self.capture.queues.lock();
                while batch.len() < MAX_BATCH_MESSAGES
                    && bytes < MAX_BATCH_BYTES
                    && let Ok(next) = queue.try_recv()
                {
                    bytes += next.message.size();
                    batch.push_back(next);
                }
            }
            if let Err(reason) = self.commit(batch).await {
                self.warn(reason);
                // Fail the queued writes too, because they would overtake the failed ones that the clients will resend.
                while queue.try_recv().is_ok() {}
            }
        }
    }

    async fn commit(&mut self, mut batch: VecDeque<Write>) -> Result<(), &'static str> {
        let deadline = Instant::now() + OUTAGE_MAX;
        loop {
            let messages = batch.iter().map(|Write { message, .. }| {
                let publish = Publish {
                    subject: message.subject.clone(),
                    headers: message.headers.clone(),
                    payload: message.payload.clone(),
                };
                let reply = Some(message.reply.clone()).filter(|it| !it.is_empty());
                (publish, reply)
            });
            let (group, messages) = (self.stream.group, messages.collect());
            let request = StoreCaptured { group, messages };
            for outcome in self.send(&request).await? {
                if let Err(reason) = &outcome {
                    self.warn(reason);
                }
                if let Some(write) = batch.front_mut() {
                    write.verdict = outcome.map_or(Verdict::Refused, |()| Verdict::Committed);
                }
                batch.pop_front();
            }
            if batch.is_empty() {
                return Ok(());
            }
            if Instant::now() >= deadline {
                return Err("the stream has no leader, or is overloaded");
            }
            sleep(RETRY).await;
        }
    }

    /// Offers the request to the stream's servers until its leader responds. The list of outcomes is empty if no leader
    /// does.
    async fn send(
        &mut self,
        request: &StoreCaptured,
    ) -> Result<Vec<Result<(), String>>, &'static str> {
        let Capture { env, registry, .. } = &*self.capture;
        let nodes = self.capture.meta.read(|meta| {
            let stream = meta.stream(&self.account, &self.stream.name)?;
            (stream.group == request.group).then(|| Vec::from_iter(stream.holders()))
        });
        let mut nodes = nodes.ok_or("the stream was deleted or has left the cluster")?;
        nodes.sort_by_key(|node| Some(*node) != self.leader);
        self.leader = None;
        for node in nodes {
            let here = target::store(registry, request);
            if let Some(outcomes) = holders::offer(env, node, request, here).await {
                self.leader = Some(node);
                return Ok(outcomes);
            }
        }
        Ok(Vec::new())
    }

    fn warn(&mut self, reason: &str) {
        if self.warned.is_none_or(|at| at.elapsed() >= WARNING_PAUSE) {
            self.warned = Some(Instant::now());
            let (account, stream) = (&self.account, &*self.stream.name);
            tracing::warn!(account, stream, reason, "cannot store an MQTT publish");
        }
    }
}
