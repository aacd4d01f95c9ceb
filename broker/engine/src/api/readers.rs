//! What this JetStream system knows of the mirror or source for which a consumer is.

use jetstream::consumer::ConsumerConfig;
use jetstream::copier::{LOCAL_HEADER, Setup};

use super::Job;
use crate::cluster::Cluster;
use crate::replica::Replica;

/// Whether a stream of this system asks for the consumer. Account, name and domain alone do not tell: a stream behind a
/// leafnode link can have the same.
pub(super) fn is_local(
    cluster: &Cluster,
    origin: &Replica,
    job: &Job,
    consumer: &ConsumerConfig,
) -> bool {
    if !consumer.sourcing {
        return false;
    }
    // The consumer of a stream with limits retention has a suffix.
    let is_named = |name: &String| consumer.name.starts_with(name);
    wire::headers::get(&job.headers, LOCAL_HEADER).is_some()
        || wanted_names(cluster, origin, consumer).iter().any(is_named)
}

/// The names of the consumers with which the stream that `consumer` is for copies `origin` now.
pub(crate) fn wanted_names(
    cluster: &Cluster,
    origin: &Replica,
    consumer: &ConsumerConfig,
) -> Vec<String> {
    let Some(reader) = consumer.copying_stream() else {
        return Vec::new();
    };
    let (_, origin) = origin.key();
    cluster.meta.read(|meta| {
        let here = meta.stream(reader.account, reader.stream);
        let domain = &cluster.env.options.domain;
        let setups = here.map(|stream| Setup::all(reader.account, domain, &stream.config));
        let setups = setups.into_iter().flatten();
        let setups = setups.filter(|it| it.source.name == origin && it.source.consumer.is_none());
        let elsewhere = meta.directory().holders(reader.account, reader.stream);
        let elsewhere = elsewhere.flat_map(|(_, entry)| &entry.origins);
        let elsewhere = elsewhere.filter(|copied| copied.name == origin);
        let names = setups.map(|setup| setup.consumer_name());
        names
            .chain(elsewhere.map(|copied| copied.consumer.clone()))
            .collect()
    })
}
