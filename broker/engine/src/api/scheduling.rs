//! The request that releases a consumer's blocked keys.

use jetstream::api::consumer::{ReleaseRequest, ReleaseResponse};
use jetstream::api::{ApiRequest, respond};
use jetstream::dead_letter::refusal;
use replicas::bus::Outgoing;
use replicas::leader::LocalStream;

use super::{Handled, Job, Outcome};

/// The response is sent once the release is committed.
pub(super) fn release(local: &LocalStream, job: &Job, request: &ApiRequest<'_>) -> Handled {
    let body: ReleaseRequest = job.read_if_any()?;
    if body.key.is_some() == body.all {
        return Err(refusal("a release needs either key or all").into());
    }
    let leadership = local.leadership().ok_or(Outcome::Leaderless)?;
    let replica = &local.replica;
    leadership.with_settled_consumers(replica, |consumers| {
        let released = consumers.release_keys(replica, request.consumer, &body)?;
        let response = respond(request.verb.response_name(), &ReleaseResponse { released });
        consumers.confirm(Outgoing::new(job.reply.clone(), response));
        Ok(Outcome::Silent)
    })
}
