//! The request that gives the original of a dead letter back to one consumer.

use bytes::Bytes;
use jetstream::ApiError;
use jetstream::api::{ApiRequest, SUCCESS, respond};
use jetstream::consumer::RedriveRequest;
use jetstream::consumer::detached::{self, LetterId};
use jetstream::dead_letter::refusal;
use messages::StoredMessage;
use replicas::bus::Outgoing;
use replicas::env::Env;
use replicas::leader::LocalStream;
use replicas::level::Feature;
use replicas::replica::Replica;

use super::{Handled, Job, Outcome};

/// The response is sent once the consumer's copy of the message is committed.
pub(super) fn request(
    env: &Env,
    local: &LocalStream,
    job: &Job,
    request: &ApiRequest<'_>,
) -> Handled {
    if !env.level.has(Feature::DetachedMessages) {
        return Err(refusal(
            "a redrive needs feature level 6; upgrade all brokers, and remove any max_feature_level",
        )
        .into());
    }
    let (id, message) = read(request.rest, &job.payload)
        .ok_or_else(|| refusal("the redrive request does not describe a valid message"))?;
    let replica = &local.replica;
    admit(env, replica, request.consumer, &message)?;
    let leadership = local.leadership().ok_or(Outcome::Leaderless)?;
    leadership.with_settled_consumers(replica, |consumers| {
        let queued = consumers.with_delivery(replica, request.consumer, |delivery| {
            delivery.redrive(id, message)
        });
        queued.ok_or(ApiError::CONSUMER_NOT_FOUND)??;
        let response = respond(request.verb.response_name(), &SUCCESS);
        consumers.confirm(Outgoing::new(job.reply.clone(), response));
        Ok(Outcome::Silent)
    })
}

fn read(tokens: &str, body: &[u8]) -> Option<(LetterId, StoredMessage)> {
    let request = RedriveRequest::parse(tokens)?;
    let (headers, payload) = body.split_at_checked(request.header_bytes)?;
    let id = LetterId {
        seq: request.letter_seq,
        time_ns: request.letter_time_ns,
    };
    let message = StoredMessage {
        seq: request.seq,
        time_ns: request.time_ns,
        subject: Bytes::copy_from_slice(request.subject.as_bytes()),
        headers: Bytes::copy_from_slice(headers),
        payload: Bytes::copy_from_slice(payload),
    };
    detached::is_deliverable(&message).then_some((id, message))
}

/// Refuses a message that the consumer's workers do not expect, or that the broker cannot keep.
fn admit(
    env: &Env,
    replica: &Replica,
    name: &str,
    message: &StoredMessage,
) -> Result<(), ApiError> {
    let matches = replica.read(|machine| {
        let consumer = machine.consumers().get(name)?;
        Some(consumer.filters.matches(&message.subject))
    });
    if !matches.ok_or(ApiError::CONSUMER_NOT_FOUND)? {
        return Err(refusal("the subject does not match the consumer's filters"));
    }
    let bytes = detached::size_of_message(message);
    // The command that carries the message also has other progress.
    if bytes > env.consensus.limits().command_bytes_max as u64 / 2 {
        return Err(refusal("the message is too large for a redrive"));
    }
    let share = replica.memory_share();
    match bytes <= share.consumer_headroom() {
        true => Ok(()),
        false => Err(replica.refusal(share.consumer_limit(), 1)),
    }
}
