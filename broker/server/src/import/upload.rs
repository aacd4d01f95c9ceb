//! Sends one stream to the restore API, as a client with a backup does. The restore makes it complete or removes it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use bytes::Bytes;
use consensus::{BoxFuture, NodeId};
use engine::Engine;
use engine::bus::{Bus, Handler, Incoming, Outgoing};
use engine::listening::Listening;
use jetstream::timestamp::Timestamp;
use nats_store::{Messages, PlannedStream};
use serde_json::{Value, json};
use stream_snapshot::{BackupWriter, PADDING};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::LOG_INTERVAL;

const CHUNK_BYTES_MAX: usize = 1024 * 1024;
/// Chunks that are sent before the first is confirmed.
const WINDOW_CHUNKS: usize = 4;
/// A restore gives up after 4 s of silence.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// For the confirmation of a chunk. That of the last waits until the stream's limits are applied.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(120);
/// How often a wait for a confirmation checks that the restore still runs.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Tells whether the restore is complete or abandoned. After a leader change or a timeout, no response reports that.
type HasEnded<'a> = &'a (dyn Fn() -> BoxFuture<'a, bool> + Sync);

pub(super) async fn upload(
    engine: &Engine,
    stream: &PlannedStream,
    placement: &[NodeId],
    messages: Option<Arc<Messages>>,
    has_ended: HasEnded<'_>,
) -> anyhow::Result<()> {
    // Before the restore begins, because large consumers would keep it silent for too long.
    let mut writer = BackupWriter::uncompressed(0);
    stream.files().iter().for_each(|file| writer.add(file));
    let mut api = Requester::new(engine.env().bus.clone(), &stream.account);
    let created = Timestamp::parse(&stream.created).filter(|_| stream.keeps_sequences());
    // The plan has checked the sizes. A declared size would count as a reservation on top of those of other streams.
    let state = json!({"weir_created": created, "weir_replicas": placement});
    let request = json!({"config": stream.config, "state": state}).to_string();
    api.send(
        &format!("$JS.API.STREAM.RESTORE.{}", stream.name),
        request.into(),
    );
    let response = api.response(REQUEST_TIMEOUT).await?;
    let subject = response["deliver_subject"]
        .as_str()
        .context("the response has no subject")?;

    let (sender, mut pieces) = mpsc::channel(1);
    let (label, total) = (stream.label(), stream.state.messages);
    // The stream's identifier must precede any padding.
    sender.try_send((writer.take(usize::MAX), 0))?;
    let reader = tokio::task::spawn_blocking(move || encode(writer, messages.as_deref(), &sender));
    let chunk_bytes = (api.bus.max_payload(&stream.account) as usize).clamp(1, CHUNK_BYTES_MAX);
    let mut logged = Instant::now();
    loop {
        let (mut piece, count) = match timeout(KEEPALIVE_INTERVAL, pieces.recv()).await {
            Ok(Some(piece)) => piece,
            Ok(None) => break,
            Err(_) => (Bytes::from_static(PADDING), 0),
        };
        while !piece.is_empty() {
            api.confirm(WINDOW_CHUNKS - 1, has_ended).await?;
            api.send(subject, piece.split_to(chunk_bytes.min(piece.len())));
        }
        if count > 0 && logged.elapsed() >= LOG_INTERVAL {
            logged = Instant::now();
            tracing::info!("import: {label}: {count} of {total} messages");
        }
    }
    reader.await??;
    api.confirm(0, has_ended).await?;
    api.send(subject, Bytes::new());
    api.confirm(0, has_ended).await
}

/// Sends the rest of the backup in pieces of whole S2 chunks, each with the number of messages so far.
fn encode(
    mut writer: BackupWriter,
    messages: Option<&Messages>,
    to: &mpsc::Sender<(Bytes, u64)>,
) -> anyhow::Result<()> {
    let mut count = 0;
    for (messages, batch) in messages
        .iter()
        .flat_map(|it| (0..it.batch_count()).map(move |batch| (it, batch)))
    {
        ensure!(!to.is_closed(), "the restore has ended");
        messages.read(batch, |message| {
            writer.add(message);
            count += 1;
            if writer.ready_bytes() >= CHUNK_BYTES_MAX * WINDOW_CHUNKS {
                to.blocking_send((writer.take(usize::MAX), count)).ok();
            }
        })?;
    }
    writer.finish();
    Ok(to.blocking_send((writer.take(usize::MAX), count))?)
}

/// Makes requests in an account, whose responses come in order.
struct Requester {
    bus: Arc<dyn Bus>,
    account: String,
    inbox: String,
    responses: mpsc::Receiver<Bytes>,
    outstanding: usize,
    _listening: Listening,
}

struct Responses(mpsc::Sender<Bytes>);

impl Handler for Responses {
    fn deliver(&self, message: &Incoming<'_>) {
        self.0
            .try_send(Bytes::copy_from_slice(message.payload))
            .ok();
    }
}

impl Requester {
    fn new(bus: Arc<dyn Bus>, account: &str) -> Requester {
        let inbox = format!("_INBOX.{:032x}", rand::random::<u128>());
        let (sender, responses) = mpsc::channel(WINDOW_CHUNKS);
        Requester {
            _listening: Listening::open(
                &bus,
                account,
                &format!("{inbox}.*"),
                Arc::new(Responses(sender)),
            ),
            bus,
            account: account.to_owned(),
            inbox,
            responses,
            outstanding: 0,
        }
    }

    fn send(&mut self, subject: &str, payload: Bytes) {
        // Use a new reply subject each time, because a leader treats requests with the same one as duplicates.
        let reply = format!("{}.{:x}", self.inbox, rand::random::<u64>());
        let request = Outgoing {
            reply: Some(reply.into()),
            ..Outgoing::new(subject.to_owned(), payload)
        };
        self.bus.publish(&self.account, &[request]);
        self.outstanding += 1;
    }

    /// The next response, or the error in it.
    async fn response(&mut self, limit: Duration) -> anyhow::Result<Value> {
        let Ok(Some(payload)) = timeout(limit, self.responses.recv()).await else {
            bail!("no response within {} s", limit.as_secs());
        };
        self.outstanding -= 1;
        let response: Value = serde_json::from_slice(&payload).unwrap_or_default();
        match response.get("error") {
            Some(error) => bail!("{}", error["description"].as_str().unwrap_or("refused")),
            None => Ok(response),
        }
    }

    /// Waits until no more than this many chunks are unconfirmed.
    async fn confirm(
        &mut self,
        outstanding_max: usize,
        has_ended: HasEnded<'_>,
    ) -> anyhow::Result<()> {
        while self.outstanding > outstanding_max {
            let ended = async {
                sleep(CHECK_INTERVAL).await;
                while !has_ended().await {
                    sleep(CHECK_INTERVAL).await;
                }
                // The last response may still be on its way.
                sleep(CHECK_INTERVAL).await;
            };
            tokio::select! {
                biased;
                response = self.response(CHUNK_TIMEOUT) => response?,
                () = ended => bail!("the restore was interrupted"),
            };
        }
        Ok(())
    }
}
