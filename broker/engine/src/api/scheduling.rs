//! The request that releases a consumer's blocked keys.

use jetstream::ApiError;
use jetstream::api::consumer::{ReleaseRequest, ReleaseResponse};
use jetstream::api::{ApiRequest, respond};
use jetstream::dead_letter::refusal;
use replicas::bus::Outgoing;
use replicas::leader::LocalStream;

use super::{Job, Outcome};

/// The response is sent once the release is committed.
pub(super) fn release(local: &LocalStream, job: &Job, request: &ApiRequest<'_>) -> Outcome {
    let body: ReleaseRequest = match job.read_if_any() {
        Ok(body) => body,
        Err(error) => return error.into(),
    };
    if body.key.is_some() == body.all {
        return refusal("a release needs either key or all").into();
    }
    let Some(leadership) = local.leadership() else {
        return Outcome::Leaderless;
    };
    let replica = &local.replica;
    let outcome = leadership.with_settled_consumers(replica, |consumers| {
        let released = consumers.release_keys(replica, request.consumer, &body)?;
        let response = respond(request.verb.response_name(), &ReleaseResponse { released });
        consumers.confirm(Outgoing::new(job.reply.clone(), response));
        Ok::<_, ApiError>(Outcome::Silent)
    });
    outcome.unwrap_or_else(Outcome::from)
}
