//! The consumers that a stream keeps for mirrors and sources: makes them when it begins to remove what was read, and ends
//! those of mirrors and sources that are no more.
//!
//! Such a consumer keeps messages however long nobody reads them. So it ends when the stream that copies is
//! deleted, or copies something else, and never only because it is away. The meta state knows that, once it is as
//! new here as it was in the cluster when the consumer was looked at.

use std::sync::Arc;
use std::time::Duration;

use jetstream::command::Action;
use jetstream::config::Retention;
use jetstream::consumer::{ConsumerConfig, StreamFacts, config};
use jetstream::copier::Setup;

use super::Engine;
use super::catching_up::CatchingUp;
use crate::asset::Asset;

/// How often to look without a reason: what was due may have been missed while another server led.
const LOOK: Duration = Duration::from_secs(10);

/// A consumer for a stream that does not copy this one any more.
struct Abandoned {
    asset: Arc<Asset>,
    name: String,
    /// Whoever asks for the consumer again has it deliver elsewhere.
    deliver_subject: String,
}

/// Looks after each change of a stream, and now and then. Never ends.
pub(super) async fn run(engine: Engine) {
    loop {
        let changed = engine.shared.streams_changed.notified();
        end_abandoned(&engine).await;
        end_short_lived(&engine).await;
        let _ = tokio::time::timeout(LOOK, changed).await;
    }
}

/// Keeps what mirrors and sources have not stored, if they read this stream with consumers that end by themselves.
pub(super) async fn keep_for_copies(engine: &Engine, asset: &Asset) {
    let limits = crate::api::consumer_limits(engine, asset, 1, false);
    let kept: Vec<ConsumerConfig> = asset.read(|machine| {
        let facts = StreamFacts {
            config: machine.config(),
            consumer_count: 0,
            others: &[],
        };
        let consumers = machine.consumers().copying().map(|(_, consumer)| consumer);
        let successors = consumers.filter_map(|consumer| consumer.config.kept_successor());
        let successors = successors.filter(|kept| !machine.consumers().contains_key(&kept.name));
        let successors = successors.map(|kept| config::validate_create(kept, &facts, &limits));
        successors.filter_map(Result::ok).collect()
    });
    for config in kept {
        let (name, config) = (config.name.clone(), Box::new(config));
        asset.request(Action::CreateConsumer { name, config }).await;
    }
}

/// Has mirrors and sources that go on with a consumer from before the stream removed what was read ask for the one
/// that is kept: they do when they hear nothing more.
async fn end_short_lived(engine: &Engine) {
    for asset in engine.assets() {
        if !asset.is_leader() || asset.config().retention == Retention::Limits {
            continue;
        }
        let short_lived: Vec<String> = asset.read(|machine| {
            let consumers = machine.consumers().copying();
            let short_lived = consumers.filter(|(_, one)| one.config.kept_successor().is_some());
            short_lived.map(|(name, _)| name.clone()).collect()
        });
        if !short_lived.is_empty() {
            keep_for_copies(engine, &asset).await;
        }
        for name in short_lived {
            asset.request(Action::DeleteConsumer { name }).await;
        }
    }
}

async fn end_abandoned(engine: &Engine) {
    let seen = abandoned(engine);
    if seen.is_empty() || !CatchingUp::default().is_done(engine).await {
        return;
    }
    for Abandoned {
        asset,
        name,
        deliver_subject,
    } in abandoned(engine)
    {
        let is_same = |seen: &Abandoned| {
            Arc::ptr_eq(&seen.asset, &asset)
                && (&seen.name, &seen.deliver_subject) == (&name, &deliver_subject)
        };
        if seen.iter().any(is_same) {
            let (account, stream) = asset.key();
            tracing::info!(
                account,
                stream,
                name,
                "nobody copies with this consumer any more"
            );
            asset.request(Action::DeleteConsumer { name }).await;
        }
    }
}

/// As far as this server knows.
fn abandoned(engine: &Engine) -> Vec<Abandoned> {
    let mut found = Vec::new();
    for asset in engine.assets() {
        if !asset.is_leader() {
            continue;
        }
        let kept: Vec<ConsumerConfig> = asset.read(|machine| {
            let configs = machine
                .consumers()
                .copying()
                .map(|(_, consumer)| consumer)
                .map(|consumer| &consumer.config);
            let kept = configs.filter(|config| config.is_kept_for_copying());
            kept.cloned().collect()
        });
        for consumer in kept
            .iter()
            .filter(|one| !is_in_use(engine, &asset, one, &kept))
        {
            found.push(Abandoned {
                asset: asset.clone(),
                name: consumer.name.clone(),
                deliver_subject: consumer.deliver_subject.clone(),
            });
        }
    }
    found
}

/// Whether the stream for which the consumer is kept copies this one. If it asks for consumers of other names
/// now, this one stays until they are there.
fn is_in_use(
    engine: &Engine,
    asset: &Asset,
    consumer: &ConsumerConfig,
    kept: &[ConsumerConfig],
) -> bool {
    let domain = &engine.env().options.domain;
    let Some(reader) = consumer.copying_stream() else {
        return true;
    };
    if !reader.domain.is_empty() && reader.domain != domain {
        return true;
    }
    let config = engine.meta().read(|meta| {
        let stream = meta.stream(reader.account, reader.stream);
        stream.map(|stream| stream.config.clone())
    });
    let setups = config.map(|config| Setup::all(reader.account, domain, &config));
    let (_, origin) = asset.key();
    let wanted = setups.into_iter().flatten();
    let wanted =
        wanted.filter(|setup| setup.source.name == origin && setup.source.consumer.is_none());
    let wanted: Vec<String> = wanted.map(|setup| setup.consumer_name()).collect();
    let is_there = |name: &String| kept.iter().any(|other| other.name == *name);
    wanted.contains(&consumer.name) || !wanted.iter().all(is_there)
}
