//! Writes the publishes of MQTT clients to the streams that capture them.
//!
//! A server has one batch in flight to each stream, and repeats it from the first message without an outcome. That keeps the
//! order across a change of leader.

pub(super) mod target;

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use consensus::NodeId;
use jetstream::Publish;
use jetstream::command::{MAX_BATCH_BYTES, MAX_BATCH_MESSAGES};
use mqtt::capture::{Stream, Streams, Unavailable, Verdict, Write};
use parking_lot::Mutex;
use tokio::sync::{OnceCell, mpsc};
use tokio::time::{Instant, sleep, timeout};

use super::{Running, holders};
use crate::cluster::{Cluster, read_index};
use crate::level::Level;
use crate::peer::rpc::StoreCaptured;

const RETRY: Duration = Duration::from_millis(50);
/// After so long without an outcome, all writes to the stream fail.
const OUTAGE_MAX: Duration = Duration::from_secs(30);
/// A writer without work ends after this.
const IDLE_MAX: Duration = Duration::from_secs(60);
/// Least time between two warnings about one stream.
const WARNING_PAUSE: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Writers {
    /// By group. The connections limit how much they queue.
    queues: Mutex<BTreeMap<u64, mpsc::UnboundedSender<Write>>>,
    /// Set once the meta state has been current.
    caught_up: OnceCell<()>,
}

impl Streams for Running {
    fn ready(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(async move {
            let engine = loop {
                match self.get() {
                    Some(engine) => break engine,
                    None => sleep(RETRY).await,
                }
            };
            let caught_up = &engine.mqtt_writers.caught_up;
            caught_up.get_or_init(|| catch_up(&engine.cluster)).await;
        })
    }

    fn capturing(&self, account: &str, subject: &[u8]) -> Result<Option<Stream>, Unavailable> {
        let found = self.with(|engine| {
            // A connection can be older than the engine.
            let is_ready = engine.mqtt_writers.caught_up.initialized();
            is_ready.then(|| find_stream(&engine.cluster, account, subject))
        });
        found.flatten().ok_or(Unavailable)
    }

    fn write(&self, account: &str, writes: Vec<Write>) {
        self.with(|engine| {
            let mut queues = engine.mqtt_writers.queues.lock();
            for write in writes {
                let queue = queues.entry(write.stream.group).or_insert_with(|| {
                    let (sender, queue) = mpsc::unbounded_channel();
                    let writer = Writer {
                        cluster: engine.cluster.clone(),
                        account: account.to_owned(),
                        stream: write.stream.clone(),
                        leader: None,
                        warned: None,
                    };
                    engine
                        .cluster
                        .tasks
                        .spawn(writer.run(queue, engine.mqtt_writers.clone()));
                    sender
                });
                queue.send(write).ok();
            }
        });
    }
}

fn find_stream(cluster: &Cluster, account: &str, subject: &[u8]) -> Option<Stream> {
    let subject = std::str::from_utf8(subject).ok()?;
    if cluster.env.level.get() < Level::V3 {
        return None;
    }
    cluster.meta.read(|meta| {
        let name = meta.streams().overlapping(account, subject).pop()?;
        let stream = meta.stream(account, name)?;
        (!stream.is_arriving()).then(|| stream.for_mqtt())
    })
}

async fn catch_up(cluster: &Cluster) {
    cluster.member.ready().await;
    while cluster.env.is_clustered() && !read_index::catch_up(&cluster.servers).await {
        sleep(RETRY).await;
    }
    if !cluster.env.level.allows(Level::V3).await {
        tracing::warn!("MQTT wait_for_streams has no effect until feature level 3 is reached");
    }
}

struct Writer {
    cluster: Arc<Cluster>,
    account: String,
    stream: Stream,
    /// The server that answered last.
    leader: Option<NodeId>,
    warned: Option<Instant>,
}

impl Writer {
    async fn run(mut self, mut queue: mpsc::UnboundedReceiver<Write>, writers: Arc<Writers>) {
        loop {
            let Ok(Some(first)) = timeout(IDLE_MAX, queue.recv()).await else {
                let mut queues = writers.queues.lock();
                if queue.is_empty() {
                    queues.remove(&self.stream.group);
                    return;
                }
                continue;
            };
            let (mut bytes, mut batch) = (first.message.size(), VecDeque::from([first]));
            // Under the lock, so that the writes of one call are not split over two commits.
            {
                let _queues = writers.queues.lock();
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
                // They would overtake what the clients are going to repeat.
                while queue.try_recv().is_ok() {}
            }
        }
    }

    async fn commit(&mut self, mut batch: VecDeque<Write>) -> Result<(), &'static str> {
        let deadline = Instant::now() + OUTAGE_MAX;
        loop {
            let request = StoreCaptured {
                group: self.stream.group,
                messages: batch
                    .iter()
                    .map(|Write { message, .. }| {
                        let publish = Publish {
                            subject: message.subject.clone(),
                            headers: message.headers.clone(),
                            payload: message.payload.clone(),
                        };
                        (
                            publish,
                            Some(message.reply.clone()).filter(|it| !it.is_empty()),
                        )
                    })
                    .collect(),
            };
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

    /// Offers the request to the stream's servers until its leader answers. No outcomes if none does.
    async fn send(
        &mut self,
        request: &StoreCaptured,
    ) -> Result<Vec<Result<(), String>>, &'static str> {
        let cluster = &*self.cluster;
        let nodes = cluster.meta.read(|meta| {
            let stream = meta.stream(&self.account, &self.stream.name)?;
            (stream.group == request.group).then(|| Vec::from_iter(stream.holders()))
        });
        let mut nodes = nodes.ok_or("the stream was deleted or has left the cluster")?;
        nodes.sort_by_key(|node| Some(*node) != self.leader);
        self.leader = None;
        for node in nodes {
            let here = target::store(&cluster.registry, request);
            if let Some(outcomes) = holders::offer(&cluster.env, node, request, here).await {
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
