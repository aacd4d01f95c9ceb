//! The leader of a dead-letter stream takes a batch, from this server or from a peer.

use bytes::Bytes;
use jetstream::codec::{Damaged, Reader, Writer};
use jetstream::command::{Action, DeadLetterBatch};
use jetstream::{Answer, ApiError};
use serde::{Deserialize, Serialize};

use crate::cluster::Cluster;
use crate::level::Level;
use crate::replica::Replica;

/// First byte of a [`Request`]. Other peer RPCs are JSON, which would inflate the payloads.
pub(crate) const REQUEST_KIND: u8 = 1;

/// The peer RPC. Its answer is a [`Receipt`] as JSON, or null. Needs feature level 2.
#[derive(Clone)]
pub(crate) struct Request {
    pub account: String,
    pub target: String,
    pub batch: DeadLetterBatch,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Receipt {
    /// The letters up to this number are committed.
    pub through: u64,
    /// Why the next one is not.
    pub error: Option<String>,
}

impl Request {
    pub fn encode(&self) -> Bytes {
        let mut out = Writer::default();
        out.u8(REQUEST_KIND);
        out.str(&self.account);
        out.str(&self.target);
        self.batch.write(&mut out);
        out.finish()
    }

    pub fn decode(encoded: Bytes) -> Result<Request, Damaged> {
        let (limit, mut input) = (encoded.len(), Reader::new(encoded));
        input.u8("request kind")?;
        let request = Request {
            account: input.string(limit, "account")?,
            target: input.string(limit, "stream name")?,
            batch: DeadLetterBatch::read(&mut input)?,
        };
        input.finish("end of dead letters")?;
        Ok(request)
    }
}

/// `None` if this server does not lead the target, or does not learn the outcome.
pub(crate) async fn store(cluster: &Cluster, request: Request) -> Option<Receipt> {
    let replica = cluster.replica(&request.account, &request.target)?;
    if replica.leadership().is_none() || replica.env.level.get() < Level::V2 {
        return None;
    }
    let outcome = match admit(&replica, &request.batch) {
        Ok(()) => {
            replica
                .request(Action::StoreDeadLetters(request.batch))
                .await?
        }
        Err(error) => Err(error),
    };
    let (through, refused) = match outcome {
        Ok(Answer::DeadLettersStored { through, refused }) => (through, refused),
        Ok(_) => return None,
        Err(error) => (0, Some(error)),
    };
    let error = refused.map(|error| error.description.into_owned());
    Some(Receipt { through, error })
}

/// The limits of the server and the account, as for a publish.
fn admit(replica: &Replica, batch: &DeadLetterBatch) -> Result<(), ApiError> {
    let (share, memory) = (replica.share(), &replica.env.memory.state);
    let messages = || batch.letters.iter().map(|(_, message)| message);
    let (bytes, needs_memory) = replica.read(|machine| {
        let bytes = messages().map(|message| machine.size_of(message)).sum();
        (
            bytes,
            messages().any(|message| machine.needs_memory(message)),
        )
    });
    if share.is_used_up() {
        Err(ApiError::INSUFFICIENT_RESOURCES)
    } else if !share.is_allowed(bytes) {
        Err(ApiError::ACCOUNT_RESOURCES_EXCEEDED)
    } else if memory.is_exhausted() && (needs_memory || memory.is_overdrawn()) {
        Err(ApiError::MEMORY_RESOURCES_EXCEEDED)
    } else if replica.is_full() {
        Err(ApiError::STORAGE_RESOURCES_EXCEEDED)
    } else if replica.group().is_some() && replica.env.wal.is_ahead_of_checkpoints() {
        Err(ApiError::STREAM_TOO_MANY_REQUESTS)
    } else {
        Ok(())
    }
}
