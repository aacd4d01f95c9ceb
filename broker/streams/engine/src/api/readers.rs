//! Looks up, in this JetStream system, the mirror or source that a consumer serves.

use coordination::meta_group::MetaGroup;
use jetstream::ApiError;
use jetstream::config::source::short_hash;
use jetstream::consumer::ConsumerConfig;
use jetstream::copier::{LOCAL_HEADER, Setup};
use jetstream::lineage::{LINEAGE_HEADER, Lineage, POSITION_HEADER};
use jetstream::timestamp::Timestamp;
use replicas::env::Env;
use replicas::replica::Replica;
use wire::headers::Builder;

use super::{Job, Outcome};

/// The header that distinguishes streams of the same name, for mirrors and sources.
const IDENTITY: &str = "Nats-Stream-Identity";

/// Refuses a mirror or source whose copied history does not match that of `origin`. Returns the headers for the response.
pub(super) async fn check_history(origin: &Replica, job: &Job) -> Result<Vec<u8>, Outcome> {
    let Some(copied_identity) = wire::headers::get(&job.headers, IDENTITY) else {
        return Ok(Vec::new());
    };
    let (own, created_ns) = origin.read(|machine| (machine.identity(), machine.created_ns()));
    // An imported stream keeps its creation time, from which nats-server derived the identity that its readers know.
    let former = short_hash(Timestamp(created_ns).to_string().as_bytes());
    let identity = match copied_identity == former.as_bytes() {
        true => former,
        false => own,
    };
    let mut is_continued = copied_identity.is_empty() || copied_identity == identity.as_bytes();
    let mut headers = Builder::new().add(IDENTITY, &identity);
    let position = wire::headers::get(&job.headers, POSITION_HEADER);
    let position = position.and_then(|text| std::str::from_utf8(text).ok()?.parse::<u64>().ok());
    if let Some(position) = position
        && let Some(mut lineage) = origin.current_lineage().await?
    {
        lineage.identity.clone_from(&identity);
        let copied = Lineage::from_headers(&job.headers);
        if let Some(shared_seq) = copied.and_then(|copied| copied.shared_with(&lineage)) {
            is_continued = position <= shared_seq;
        }
        headers = headers.add(LINEAGE_HEADER, lineage.to_string());
    }
    if is_continued {
        return Ok(headers.build());
    }
    let error = ApiError::consumer_stream_identity_mismatch(identity);
    Err(match position {
        Some(_) => Outcome::RefusedWith(error, headers.build()),
        None => Outcome::RefusedWith(error, Vec::new()),
    })
}

/// Whether the consumer is requested by a stream of this JetStream system. Account, name and domain are not enough to
/// decide, because a stream behind a leafnode link can match all three.
pub(super) fn is_local(
    env: &Env,
    meta: &MetaGroup,
    origin: &Replica,
    job: &Job,
    consumer: &ConsumerConfig,
) -> bool {
    if !consumer.sourcing {
        return false;
    }
    // On an origin with limits retention, the consumer's name has a suffix.
    let is_named = |name: &String| consumer.name.starts_with(name);
    wire::headers::get(&job.headers, LOCAL_HEADER).is_some()
        || expected_names(env, meta, origin, consumer)
            .iter()
            .any(is_named)
}

/// The consumer names that the mirror or source behind `consumer` currently uses to copy `origin`.
pub(crate) fn expected_names(
    env: &Env,
    meta: &MetaGroup,
    origin: &Replica,
    consumer: &ConsumerConfig,
) -> Vec<String> {
    let Some(reader) = consumer.copying_stream() else {
        return Vec::new();
    };
    let (_, origin) = origin.key();
    meta.read(|meta| {
        let here = meta.stream(reader.account, reader.stream);
        let domain = &env.options.domain;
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
