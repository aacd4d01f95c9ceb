//! The rules of a pipeline that its types do not express.

use std::fmt;
use std::time::Duration;

use primitives::timestamp::unix_nanoseconds;

use crate::destination::Remote;
use crate::template::Template;
use crate::{NatsSink, Pipeline, STATE_BUCKET, Start};

const MAX_TIMEOUT: Duration = Duration::from_secs(300);

/// A field of the spec, such as `sink.kafka.topic`, and what is wrong with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invalid {
    pub field: String,
    pub message: String,
}

impl fmt::Display for Invalid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "spec.{}: {}", self.field, self.message)
    }
}

/// Reads a timeout such as `5s`.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    primitives::duration::parse(text)
        .and_then(|nanoseconds| u64::try_from(nanoseconds).ok())
        .map(Duration::from_nanos)
        .filter(|duration| !duration.is_zero() && *duration <= MAX_TIMEOUT)
        .ok_or_else(|| format!("{text:?} is not a duration above 0 and up to 5m, such as 30s"))
}

impl Start {
    /// [`Start::time`] in milliseconds since 1970.
    pub fn unix_millis(&self) -> Option<i64> {
        i64::try_from(unix_nanoseconds(self.time.as_deref()?)? / 1_000_000).ok()
    }
}

#[derive(Default)]
struct Findings(Vec<Invalid>);

impl Findings {
    fn require(&mut self, holds: bool, field: &str, message: impl fmt::Display) {
        if !holds {
            self.0.push(Invalid {
                field: field.to_owned(),
                message: message.to_string(),
            });
        }
    }

    fn check<T>(&mut self, field: &str, result: Result<T, String>) -> Option<T> {
        result
            .map_err(|message| self.require(false, field, message))
            .ok()
    }

    fn stream_name(&mut self, field: &str, name: &str) {
        let forbidden = |c: char| c.is_whitespace() || c.is_control() || ".*>/\\".contains(c);
        let valid = !name.is_empty() && !name.contains(forbidden);
        self.require(valid, field, format_args!("{name:?} is not a stream name"));
    }

    fn filter(&mut self, field: &str, filter: &str) {
        let valid =
            subject::is_valid_subscribe(filter.as_bytes()) && !filter.contains(char::is_whitespace);
        self.require(
            valid,
            field,
            format_args!("{filter:?} is not a subject filter"),
        );
    }

    /// Foreign data must not reach the JetStream API, inboxes or the state of bridges.
    fn publishable(&mut self, field: &str, filter: &str) {
        self.filter(field, filter);
        let mut tokens = filter.split('.');
        let first = tokens.next().unwrap_or_default();
        let is_bucket = first == "$KV"
            && tokens
                .next()
                .is_some_and(|bucket| !["*", ">", STATE_BUCKET].contains(&bucket));
        self.require(
            !["*", ">"].contains(&first),
            field,
            "start the subject with a literal token, as in events.{subject}, or list allowedSubjects that do",
        );
        self.require(
            is_bucket || !first.starts_with(['$', '_']),
            field,
            format_args!("{filter:?} is reserved; only $KV.BUCKET may start with $ or _"),
        );
    }

    fn target(&mut self, field: &str, target: &NatsSink) {
        let subject_field = format!("{field}.subject");
        let Some(template) = self.check(&subject_field, target.template()) else {
            return;
        };
        let derived = template.subject_filter();
        let text = target.subject.as_deref().unwrap_or_default();
        let has_wildcard = text.split('.').any(|token| token == "*" || token == ">");
        self.require(
            !has_wildcard,
            &subject_field,
            "a subject template has no wildcards; use {subject} or {key}",
        );
        if target.allowed_subjects.is_empty() {
            return self.publishable(&subject_field, &derived);
        }
        self.filter(&subject_field, &derived);
        for filter in &target.allowed_subjects {
            self.publishable(&format!("{field}.allowedSubjects"), filter);
        }
    }

    fn range(&mut self, field: &str, value: Option<i32>, min: i32, max: i32) {
        let valid = value.is_none_or(|value| (min..=max).contains(&value));
        self.require(
            valid,
            field,
            format_args!("must be between {min} and {max}"),
        );
    }
}

fn count_set(value: &impl serde::Serialize) -> usize {
    let value = serde_json::to_value(value).unwrap_or_default();
    value.as_object().map_or(0, serde_json::Map::len)
}

fn is_topic(name: &str) -> bool {
    name.bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

impl Pipeline {
    /// Everything that is wrong with the pipeline.
    pub fn validate(&self) -> Vec<Invalid> {
        let mut found = Findings::default();
        let (source, sink) = (&self.source, &self.sink);
        let kinds = "set exactly one of stream, nats, kafka, redisStream, redisPubSub, rabbitmq, jms and http";
        found.require(count_set(source) == 1, "source", kinds);
        found.require(count_set(sink) == 1, "sink", kinds);
        let from_nats = source.stream.is_some() || source.nats.is_some();
        let to_nats = sink.stream.is_some() || sink.nats.is_some();
        found.require(
            from_nats != to_nats,
            "sink",
            "exactly one of source and sink must be stream or nats",
        );
        self.validate_nats(&mut found);
        self.validate_remotes(&mut found);
        self.validate_mapping(&mut found);
        if let Some(start) = &self.start {
            found.require(
                count_set(start) == 1,
                "start",
                "set exactly one of position, time and sequence",
            );
            let replays =
                source.stream.is_some() || source.kafka.is_some() || source.redis_stream.is_some();
            found.require(
                replays,
                "start",
                "only stream, kafka and redisStream sources have a start position",
            );
            let is_time = start.time.is_some() == start.unix_millis().is_some();
            found.require(
                is_time,
                "start.time",
                "use RFC 3339, such as 2026-01-31T12:00:00Z",
            );
            let is_sequence = start
                .sequence
                .is_none_or(|sequence| sequence > 0 && source.stream.is_some());
            found.require(
                is_sequence,
                "start.sequence",
                "needs a stream source, and counts from 1",
            );
        }
        found.0
    }

    fn validate_nats(&self, found: &mut Findings) {
        if let Some(stream) = &self.source.stream {
            found.stream_name("source.stream.name", &stream.name);
            for filter in &stream.subjects {
                found.filter("source.stream.subjects", filter);
            }
        }
        if let Some(nats) = &self.source.nats {
            found.require(
                !nats.subjects.is_empty(),
                "source.nats.subjects",
                "list at least one subject",
            );
            for filter in &nats.subjects {
                found.filter("source.nats.subjects", filter);
            }
        }
        if let Some(stream) = &self.sink.stream {
            found.stream_name("sink.stream.name", &stream.name);
        }
        for (field, target) in self.nats_targets() {
            found.target(field, target);
        }
        let Some(dead_letter) = &self.dead_letter else {
            return;
        };
        let subject = dead_letter.subject.as_bytes();
        found.stream_name("deadLetter.stream", &dead_letter.stream);
        found.publishable("deadLetter.subject", &dead_letter.subject);
        found.require(
            subject::is_literal(subject),
            "deadLetter.subject",
            "must have no wildcards",
        );
        let matches = |filters: &[String]| {
            filters
                .iter()
                .any(|filter| subject::matches(filter.as_bytes(), subject))
        };
        let loops = self
            .source
            .nats
            .as_ref()
            .is_some_and(|nats| matches(&nats.subjects))
            || self.source.stream.as_ref().is_some_and(|stream| {
                stream.name == dead_letter.stream
                    && (stream.subjects.is_empty() || matches(&stream.subjects))
            });
        found.require(
            !loops,
            "deadLetter",
            "the bridge would read its own dead letters; choose another stream and subject",
        );
    }

    fn validate_remotes(&self, found: &mut Findings) {
        for (field, remote) in self.remotes() {
            let (url_field, url, tls) = match remote {
                Remote::Kafka(cluster) => {
                    if let Some(sasl) = &cluster.sasl {
                        found.require(
                            sasl.oauth.is_some()
                                == (sasl.mechanism == crate::SaslMechanism::OAuthBearer),
                            &format!("{field}.sasl.oauth"),
                            "set it with the mechanism OAUTHBEARER, and with no other",
                        );
                    }
                    let field = format!("{field}.brokers");
                    found.require(
                        !cluster.brokers.is_empty(),
                        &field,
                        "list at least one broker",
                    );
                    found.check(&field, remote.destinations());
                    continue;
                }
                Remote::Redis(server) | Remote::Amqp(server) => ("url", &server.url, &server.tls),
                Remote::Webhook(webhook) => ("url", &webhook.url, &webhook.tls),
                Remote::TokenEndpoint(oauth) => ("tokenUrl", &oauth.token_url, &oauth.tls),
            };
            found.check(&format!("{field}.{url_field}"), remote.destinations());
            let secure = ["rediss:", "amqps:", "https:"]
                .iter()
                .any(|scheme| url.starts_with(scheme));
            found.require(
                secure || tls.is_none(),
                &format!("{field}.tls"),
                "needs a rediss://, amqps:// or https:// URL",
            );
        }
        for name in self.secrets() {
            let valid = !name.starts_with('.') && !name.is_empty() && is_topic(name);
            found.require(
                valid,
                "source",
                format_args!("{name:?} is not the name of a Secret"),
            );
        }
        let (source, sink) = (&self.source, &self.sink);
        if let Some(kafka) = &source.kafka {
            let valid = !kafka.topics.is_empty()
                && kafka
                    .topics
                    .iter()
                    .all(|topic| !topic.is_empty() && is_topic(topic));
            found.require(
                valid,
                "source.kafka.topics",
                "list topic names of letters, digits and . _ -",
            );
        }
        if let Some(redis) = &source.redis_pub_sub {
            let any = !redis.channels.is_empty() || !redis.patterns.is_empty();
            found.require(any, "source.redisPubSub", "list channels or patterns");
        }
        found.range(
            "source.kafka.fetchBytes",
            source.kafka.as_ref().and_then(|it| it.fetch_bytes),
            1024,
            16 << 20,
        );
        found.range(
            "source.rabbitmq.prefetch",
            source.rabbitmq.as_ref().and_then(|it| it.prefetch),
            1,
            10_000,
        );
        found.range(
            "source.jms.prefetch",
            source.jms.as_ref().and_then(|it| it.prefetch),
            1,
            10_000,
        );
        found.range(
            "source.http.port",
            source.http.as_ref().and_then(|it| it.port),
            1024,
            65_535,
        );
        found.range(
            "sink.rabbitmq.maxInFlight",
            sink.rabbitmq.as_ref().and_then(|it| it.max_in_flight),
            1,
            4096,
        );
        found.range(
            "sink.jms.maxInFlight",
            sink.jms.as_ref().and_then(|it| it.max_in_flight),
            1,
            4096,
        );
        found.range(
            "sink.http.maxAttempts",
            sink.http.as_ref().and_then(|it| it.max_attempts),
            1,
            1_000_000,
        );
        found.range(
            "sink.http.concurrency",
            sink.http.as_ref().and_then(|it| it.concurrency),
            1,
            256,
        );
        let request = source.http.as_ref().and_then(|http| http.request.as_ref());
        for (field, timeout) in [
            (
                "source.http.request.timeout",
                request.and_then(|it| it.timeout.as_ref()),
            ),
            (
                "sink.http.timeout",
                sink.http.as_ref().and_then(|it| it.timeout.as_ref()),
            ),
        ] {
            if let Some(timeout) = timeout {
                found.check(field, parse_duration(timeout));
            }
        }
    }

    fn validate_mapping(&self, found: &mut Findings) {
        let sink = &self.sink;
        if let Some(kafka) = &sink.kafka
            && let Some(topic) = found.check("sink.kafka.topic", Template::parse(&kafka.topic))
        {
            let valid = !kafka.topic.is_empty() && is_topic(topic.prefix());
            found.require(
                valid,
                "sink.kafka.topic",
                "topic names have only letters, digits and . _ -",
            );
        }
        let rules = self.headers.iter().flat_map(|rules| rules.set.values());
        let templates = [
            (
                "sink.kafka.key",
                sink.kafka.as_ref().and_then(|it| it.key.as_ref()),
            ),
            (
                "sink.redisPubSub.channel",
                sink.redis_pub_sub
                    .as_ref()
                    .and_then(|it| it.channel.as_ref()),
            ),
            (
                "sink.rabbitmq.routingKey",
                sink.rabbitmq
                    .as_ref()
                    .and_then(|it| it.routing_key.as_ref()),
            ),
        ];
        for (field, text) in templates
            .into_iter()
            .chain(rules.map(|text| ("headers.set", Some(text))))
        {
            if let Some(text) = text {
                found.check(field, Template::parse(text));
            }
        }
    }
}
