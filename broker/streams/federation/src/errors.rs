//! The API errors that name another cluster.

use coordination::placement;
use jetstream::ApiError;

use super::Federation;

pub fn no_such_place(federation: &Federation, cluster: &str) -> ApiError {
    let refusal = placement::Refusal::default();
    match federation.is_member(cluster) {
        true => ApiError::cluster_no_peers(format_args!("{refusal}, {}", unreachable(cluster))),
        false => {
            let mut known = federation.members();
            known.push(federation.name());
            known.sort_unstable();
            ApiError::cluster_no_peers(format_args!(
                "{refusal}, cluster {cluster:?} is not in this JetStream system, which only Weir clusters can join; known: {}",
                known.join(", ")
            ))
        }
    }
}

pub fn unreachable(cluster: &str) -> String {
    format!("cluster {cluster:?} is unreachable")
}

/// The error that clients retry, with its cause.
pub fn unavailable(cause: impl std::fmt::Display) -> ApiError {
    let error = ApiError::CLUSTER_NOT_AVAIL;
    ApiError {
        description: format!("{}: {cause}", error.description).into(),
        ..error
    }
}
