//! Consumer info with the list of unacknowledged messages.

use jetstream::ApiError;
use jetstream::api::Verb;
use jetstream::api::unacked::{InfoRequest, InfoResponse};
use replicas::leader::LocalStream;

use super::consumer_info::describe;
use super::{Infos, Job, Outcome};

pub fn info(infos: &Infos, local: &LocalStream, job: &Job, name: &str) -> Outcome {
    let Ok(request) = serde_json::from_slice::<InfoRequest>(&job.payload) else {
        return ApiError::NOT_EMPTY_REQUEST.into();
    };
    let Some(leadership) = local.leadership() else {
        return Outcome::Leaderless;
    };
    let replica = &local.replica;
    let found = leadership.with_settled_consumers(replica, |consumers| {
        let delivery = consumers.inspect(replica, name);
        let unacked = match delivery {
            Some(delivery) => request.unacked.list(delivery.state()),
            None => replica.read(|machine| {
                Some(request.unacked.list(&machine.consumers().get(name)?.state))
            })?,
        };
        Some((describe(&infos.env, replica, name, delivery)?, unacked))
    });
    let Some((info, unacked)) = found else {
        return ApiError::CONSUMER_NOT_FOUND.into();
    };
    let info = infos.complete(local, info);
    Outcome::respond(Verb::ConsumerInfo, &InfoResponse { info, unacked })
}
