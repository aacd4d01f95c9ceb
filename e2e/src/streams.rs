//! Streams that tests work with.

use async_nats::jetstream::{Context, stream};

/// A stream on so many brokers, whose one subject is its name in small letters.
pub fn stream_config(name: &str, replicas: usize) -> stream::Config {
    stream::Config {
        name: name.into(),
        subjects: vec![name.to_lowercase()],
        num_replicas: replicas,
        ..Default::default()
    }
}

/// Creates a stream with one request, which a healthy cluster has to answer.
pub async fn create_stream(context: &Context, config: &stream::Config) -> stream::Stream {
    let created = context.create_stream(config.clone()).await;
    created.unwrap_or_else(|error| panic!("creating {}: {error}", config.name))
}
