//! Chooses the cluster for a stream whose placement names none: this one if it can hold the stream, otherwise the first
//! other cluster that accepts it.

use consensus::NodeId;
use coordination::assignment;
use coordination::candidates::required_tags;
use coordination::placement::{Reason, Refusal};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use jetstream::{ApiError, StreamConfig};

use super::Federation;
use crate::wire::Probe;

/// The other cluster that is to hold the stream; `None` leaves the request to this one. `keep` are its replicas here.
pub async fn choose(
    federation: &Federation,
    account: &str,
    config: &StreamConfig,
    keep: &[NodeId],
) -> Result<Option<String>, ApiError> {
    let is_standalone = !federation.env.is_clustered();
    let is_pinned = config.placement.iter().any(|it| !it.cluster.is_empty());
    // The MQTT session stream stays near its clients, and uses fewer replicas if necessary.
    if is_pinned || config.name == mqtt::limits::STREAM {
        return Ok(None);
    }
    let Err(mut refusal) = assignment::probe(&federation.servers, config, keep) else {
        return Ok(None);
    };
    // Stay in this cluster if servers are only offline or still starting. A restart must not permanently decide a
    // stream's region.
    let has_tags = !required_tags(config).is_empty();
    if refusal.0.contains(&Reason::Offline)
        || !has_tags && (is_standalone || assignment::expects_servers(&federation.servers))
    {
        return Ok(None);
    }
    match probe_others(federation, account, config).await {
        Ok(cluster) => return Ok(Some(cluster)),
        Err(theirs) => refusal.0.extend(theirs.0),
    }
    // Earlier releases accepted any tags here, and manifests rely on that.
    if is_standalone {
        tracing::warn!(account, stream = config.name, %refusal, "ignoring placement tags on a standalone server");
        return Ok(None);
    }
    Err(ApiError::cluster_no_peers(refusal))
}

/// The first cluster to accept the stream, which is usually the nearest. The error has the reasons of all clusters.
async fn probe_others(
    federation: &Federation,
    account: &str,
    config: &StreamConfig,
) -> Result<String, Refusal> {
    let mut members = federation.votes_by_member();
    // A leafnode gets only the streams that ask for one of its tags.
    let selects = required_tags(config)
        .iter()
        .any(|tag| !tag.starts_with('!'));
    members.retain(|(name, votes)| *votes || selects && federation.is_reachable(name));
    let ask = async |(name, _): (String, bool)| {
        let probe = Box::new(Probe {
            account: account.to_owned(),
            config: config.clone(),
        });
        let answer = match federation.is_reachable(&name) {
            true => federation.call(&name, probe).await,
            false => None,
        };
        answer
            .unwrap_or_else(|| Err(Reason::Offline.into()))
            .map(|()| name)
    };
    let mut answers: FuturesUnordered<_> = members.into_iter().map(ask).collect();
    let mut refusal = Refusal::default();
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(name) => return Ok(name),
            Err(theirs) => refusal.0.extend(theirs.0),
        }
    }
    Err(refusal)
}
