//! Checks against the meta state whether dead letters can go from one stream to another.

use std::collections::BTreeSet;

use consensus::NodeId;
use jetstream::consumer::DeadLetterInfo;
use jetstream::dead_letter::{ANY_STREAM, ORIGINS_KEY};
use replicas::meta::{MetaState, StreamKey};

use super::meta_group::MetaGroup;

/// The servers that hold the stream `target`, or why it gets no dead letters from `origin`.
pub fn route(meta: &MetaGroup, origin: &StreamKey, target: &str) -> Result<Vec<NodeId>, String> {
    let (account, origin) = origin;
    meta.read(|meta| {
            let stream = meta.stream(account, target);
            let stream = stream.ok_or("the stream does not exist in this account and cluster")?;
            let accepted = stream.config.check_dead_letters_from(origin);
            accepted.map_err(|error| error.description)?;
            if may_return(meta, account, origin, target) {
                return Err(format!(
                    "dead letters could loop: the metadata {ORIGINS_KEY} of {origin} lets them return from {target}"
                ));
            }
            Ok(stream.holders().collect())
        })
}

/// Adds the error that copying the next dead letter would hit, so that the info shows it in advance.
pub fn check_route(meta: &MetaGroup, origin: &StreamKey, info: &mut DeadLetterInfo) {
    if let Err(error) = route(meta, origin, &info.stream) {
        info.error = Some(error);
    }
}

/// Whether `origin` accepts dead letters from `target`, directly or by way of other streams.
fn may_return(meta: &MetaState, account: &str, origin: &str, target: &str) -> bool {
    let (mut seen, mut next) = (BTreeSet::new(), vec![origin]);
    while let Some(name) = next.pop() {
        if name == target || name == ANY_STREAM {
            return true;
        }
        if let Some(stream) = meta.stream(account, name)
            && seen.insert(name)
        {
            next.extend(stream.config.dead_letter_origins());
        }
    }
    false
}
