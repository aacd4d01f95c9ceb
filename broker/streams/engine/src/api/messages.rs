//! Requests to a stream's leader for single messages.

use jetstream::ApiError;
use jetstream::api::stream::{MsgDeleteRequest, MsgGetRequest, MsgGetResponse};
use jetstream::api::{SUCCESS, Verb};
use jetstream::command::Action;
use jetstream::read::{self, ReadError};
use replicas::leader::{LocalStream, read_index};
use replicas::replica::Replica;
use replicas::replica::archive::ArchivedGet;
use replicas::replica::repair::repair_if_corrupt;
use serde::de::DeserializeOwned;

use super::{Handled, Job, Outcome};

pub(crate) async fn get(local: &LocalStream, job: &Job) -> Handled {
    let replica = &*local.replica;
    let request: MsgGetRequest = stated(job)?;
    // Another server may be the leader by now, and have stored messages that this one lacks.
    if !read_index::reach(local).await {
        return Err(Outcome::Leaderless);
    }
    let mut seq = match read_local(replica, &request).await {
        Ok(outcome) => return Ok(outcome),
        Err(seq) => seq,
    };
    let mut get = ArchivedGet::new(replica, job.routing.arrived);
    let (may_detach, replica) = (get.may_detach(), local.replica.clone());
    let outcome = Box::pin(async move {
        loop {
            if let Err(error) = get.fetch(&replica, seq).await {
                return Outcome::Refused(ApiError::stream_general_error(error));
            }
            match read_local(&replica, &request).await {
                Ok(outcome) => return outcome,
                Err(archived) => seq = archived,
            }
        }
    });
    Ok(match may_detach {
        true => Outcome::Deferred(outcome),
        false => outcome.await,
    })
}

/// The error is the sequence of a message that must first be fetched from the archive.
async fn read_local(replica: &Replica, request: &MsgGetRequest) -> Result<Outcome, u64> {
    let found = replica.read_messages(|machine| {
        match read::msg_get(machine.store(), machine.timeline(), request) {
            Ok(message) => Ok(Ok(message)),
            Err(ReadError::Api(error)) => Ok(Err(error)),
            Err(ReadError::Store(error)) => Err(error),
        }
    });
    Ok(match found.await {
        Ok(Ok(message)) => Outcome::respond(Verb::StreamMsgGet, &MsgGetResponse { message }),
        Ok(Err(error)) => error.into(),
        Err(messages::Error::Archived { seq }) => return Err(seq),
        Err(error) => {
            repair_if_corrupt(replica, &error);
            ApiError::stream_general_error(error).into()
        }
    })
}

pub(crate) async fn delete(replica: &Replica, job: &Job) -> Handled {
    let request: MsgDeleteRequest = stated(job)?;
    let action = Action::DeleteMsg {
        seq: request.seq,
        no_erase: request.no_erase,
    };
    replica.execute(job.id(), action).await??;
    Ok(Outcome::respond(Verb::StreamMsgDelete, &SUCCESS))
}

/// Parses the body of a request that must not be empty.
pub(super) fn stated<T: DeserializeOwned>(job: &Job) -> Result<T, ApiError> {
    match jetstream::json::says_nothing(&job.payload) {
        true => Err(ApiError::BAD_REQUEST),
        false => job.read(jetstream::json::parse),
    }
}
