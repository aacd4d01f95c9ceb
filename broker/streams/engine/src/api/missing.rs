//! The error for a request about a stream that does not exist.

use jetstream::ApiError;
use jetstream::api::consumer::{ListRequest, PauseRequest};
use jetstream::api::stream::{InfoRequest, MsgDeleteRequest, MsgGetRequest, PurgeRequest};
use jetstream::api::{ApiRequest, Verb};
use replicas::env::Env;

use super::{Job, consumers, messages};

/// nats-server parses some requests before it looks up the stream. For those, a malformed body is reported instead of
/// the missing stream.
pub(super) fn error(env: &Env, job: &Job, request: &ApiRequest<'_>) -> ApiError {
    use Verb::*;
    let is_empty = jetstream::json::is_blank(&job.payload);
    let malformed = match request.verb {
        ConsumerCreate | ConsumerDurableCreate => consumers::read_create(job, request).err(),
        ConsumerNames | ConsumerList => job.read_if_any::<ListRequest>().err(),
        ConsumerPause => job.read_if_any::<PauseRequest>().err(),
        ConsumerInfo | ConsumerDelete if !is_empty => Some(ApiError::NOT_EMPTY_REQUEST),
        _ if env.is_clustered() => None,
        ConsumerUnpin => consumers::read_unpin(job).err(),
        StreamInfo => job.read_if_any::<InfoRequest>().err(),
        StreamPurge => job.read_if_any().and_then(PurgeRequest::command).err(),
        StreamMsgGet => messages::stated::<MsgGetRequest>(job).err(),
        StreamMsgDelete => messages::stated::<MsgDeleteRequest>(job).err(),
        StreamSnapshot if is_empty => Some(ApiError::BAD_REQUEST),
        _ => None,
    };
    malformed.unwrap_or(ApiError::STREAM_NOT_FOUND)
}
