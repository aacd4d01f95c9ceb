//! `ipqueuesz`: the lengths of this server's internal queues.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::Sources;
use crate::options::IpqueueszOptions;

/// Queues by name.
pub type Ipqueuesz = BTreeMap<String, QueueInfo>;

#[derive(Debug, Serialize)]
pub struct QueueInfo {
    pub pending: usize,
}

/// The queues that have something in them, or all, if their name contains the filter.
pub fn ipqueuesz(sources: &Sources, options: &IpqueueszOptions) -> Ipqueuesz {
    let own = sources.queues();
    let of_engine = sources.engine().map(|engine| engine.queues());
    own.into_iter()
        .chain(of_engine.into_iter().flatten())
        .filter(|queue| options.all || queue.pending > 0)
        .filter(|queue| queue.name.contains(&options.filter))
        .map(|queue| {
            let pending = queue.pending;
            (queue.name, QueueInfo { pending })
        })
        .collect()
}
