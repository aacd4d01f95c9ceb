//! What clients send to JetStream: bodies of API requests, pull requests, acknowledgements.

use jetstream::StreamConfig;
use jetstream::api::{self, consumer, stream};
use jetstream::config::{self, Context};
use jetstream::consumer::{
    AckPrefix, AckSubject, AckVerb, ConsumerConfig, CreateLimits, PullRequest, StreamFacts,
};
use jetstream::json;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub fn check(input: &[u8]) {
    check_bodies(input);
    check_acks(input);
    if let Ok(request) = stream::ConfigRequest::parse(input, json::Unknown::Shown) {
        check_stream(&request);
    }
    if let Ok(request) = json::parse::<consumer::CreateRequest>(input) {
        check_consumer(&request);
    }
}

fn check_bodies(input: &[u8]) {
    json::is_blank(input);
    json::parse::<api::StepDownRequest>(input).ok();
    json::parse::<api::PeerRequest>(input).ok();
    json::parse::<api::EvacuateRequest>(input).ok();
    json::parse::<api::StreamMoveRequest>(input).ok();
    json::parse::<stream::ListRequest>(input).ok();
    json::parse::<stream::InfoRequest>(input).ok();
    json::parse::<stream::MsgDeleteRequest>(input).ok();
    json::parse::<stream::SnapshotRequest>(input).ok();
    json::parse::<stream::RestoreRequest>(input).ok();
    json::parse::<consumer::PauseRequest>(input).ok();
    json::parse::<consumer::UnpinRequest>(input).ok();
    json::parse::<consumer::ResetRequest>(input).ok();
    if let Ok(purge) = json::parse::<stream::PurgeRequest>(input) {
        purge.command().ok();
    }
    let direct = jetstream::read::parse_request(input, "");
    if let Ok(strict) = json::parse::<stream::MsgGetRequest>(input)
        && let Ok(lenient) = direct
        && !input.is_empty()
    {
        assert_eq!(lenient, strict);
    }
    if let Ok(pull) = PullRequest::parse(input) {
        assert!(pull.batch > 0 && pull.priority < 10);
    }
}

fn check_acks(input: &[u8]) {
    AckVerb::parse(input);
    let Some(ack) = AckSubject::parse(input) else {
        return;
    };
    let names = (
        std::str::from_utf8(ack.stream),
        std::str::from_utf8(ack.consumer),
    );
    if let (Ok(stream), Ok(consumer)) = names {
        let mut written = Vec::new();
        AckPrefix::new(stream, consumer).write(&ack.token, &mut written);
        let again = AckSubject::parse(&written).expect("an ack subject");
        assert_eq!(
            (again.stream, again.consumer, again.token),
            (ack.stream, ack.consumer, ack.token)
        );
    }
}

/// What passed the rules is stored as JSON, and may be sent again by a client that read it.
fn check_stream(request: &stream::ConfigRequest) {
    check_again(&request.config);
    for clustered in [false, true] {
        let context = Context {
            clustered,
            pedantic: request.pedantic,
            ..Context::default()
        };
        if let Ok(config) = config::validate_create(&request.config, &context) {
            check_again(&config);
            assert_eq!(config::validate_create(&config, &context), Ok(config));
        }
    }
}

fn check_consumer(request: &consumer::CreateRequest) {
    check_again(&request.config);
    let stream = StreamConfig {
        name: "S".to_owned(),
        subjects: vec!["s.>".to_owned()],
        ..StreamConfig::default()
    };
    let facts = StreamFacts {
        config: &stream,
        consumer_count: 0,
        others: &[],
    };
    let limits = CreateLimits {
        pedantic: request.pedantic,
        ..CreateLimits::default()
    };
    let validate = |config: &ConsumerConfig| {
        jetstream::consumer::validate_create(config.clone(), &facts, &limits)
    };
    if let Ok(config) = validate(&request.config) {
        check_again(&config);
        assert_eq!(validate(&config), Ok(config));
    }
}

fn check_again<T: Serialize + DeserializeOwned + PartialEq + std::fmt::Debug>(value: &T) {
    assert_eq!(json::parse::<T>(&json::to_vec(value)).as_ref(), Ok(value));
}
