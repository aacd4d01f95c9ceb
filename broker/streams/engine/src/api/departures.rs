//! Requests that begin or cancel a stream's move to another cluster. `federation::transfer` carries it out.

use federation::ownership::{abandon, begin};
use jetstream::api::Verb;
use jetstream::config::is_same_config;
use jetstream::{ApiError, StreamConfig, level};
use replicas::meta::{Assignment, Phase};

use super::{Api, Outcome};

/// Handles an update that moves a stream to the cluster `target`, or any update of a stream that is already leaving.
pub(super) async fn update(
    api: &Api,
    old: &Assignment,
    mut config: StreamConfig,
    target: Option<&str>,
) -> Outcome {
    let begun = match (old.departure(), target) {
        (None, Some(target)) => begin(&api.federation, old, &config, target).await,
        (Some(_), None) if is_same_config(&old.config, &config) => {
            return cancel(api, old, Verb::StreamUpdate).await;
        }
        (Some(moving), _) if moving.config == config && moving.phase != Phase::Cancelled => Ok(()),
        _ => Err(ApiError::STREAM_MOVE_IN_PROGRESS),
    };
    if let Err(error) = begun {
        return error.into();
    }
    let names = [config.name.clone()];
    let infos = api.infos.gather_infos(&old.account, &names).await;
    let Some(mut info) = infos.first().map(|it| it.to_value()) else {
        return ApiError::CLUSTER_NOT_AVAIL.into();
    };
    level::add_server(&mut config.metadata);
    info["config"] = serde_json::to_value(config).unwrap_or_default();
    Outcome::respond(Verb::StreamUpdate, &info)
}

pub(super) async fn cancel(api: &Api, stream: &Assignment, verb: Verb) -> Outcome {
    let is_cancelled = match stream.departure().map(|departure| departure.phase) {
        Some(Phase::Copying) => abandon(&api.federation, stream, "requested by a client").await,
        phase => phase == Some(Phase::Cancelled),
    };
    let (account, name) = stream.key();
    match is_cancelled {
        true => api.infos.gathered_info(&account, &name, verb).await,
        false => ApiError::STREAM_MOVE_IN_PROGRESS.into(),
    }
}
