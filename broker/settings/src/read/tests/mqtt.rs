//! The listener for MQTT clients.

use std::time::Duration;

use crate::options::{Mqtt, MqttLimits, Port};

use super::{check_errors, check_warning, ok};

#[test]
fn options_and_their_aliases() {
    let mqtt = ok("mqtt {
        listen: 'localhost:1883', ack_wait: '10s', js_api_timeout: '2s', max_ack_pending: 65535
        authorization { user: u, password: p, timeout: 1.5 }, consumer_inactive_threshold: '1h'
    }")
    .mqtt;
    assert_eq!(mqtt.port, Some(Port::Fixed(1883)));
    assert_eq!(mqtt.ack_wait, Some(Duration::from_secs(10)));
    assert_eq!(mqtt.js_api_timeout, Some(Duration::from_secs(2)));
    assert_eq!(mqtt.max_ack_pending, Some(u16::MAX));
    assert_eq!(mqtt.authorization.user.as_deref(), Some("u"));
    let hour = Duration::from_secs(3600);
    assert_eq!(mqtt.consumer_inactive_threshold, Some(hour));
    let aliased = ok("MQTT {
        net: localhost, port: 1883, ackwait: '10s', api_timeout: '2s', max_inflight: 65535
        authentication { username: u, pass: p, timeout: '1500ms' }, consumer_auto_cleanup: '1h'
    }");
    assert_eq!(aliased.mqtt, mqtt);
}

#[test]
fn zero_is_the_default() {
    let zeros = "mqtt { port: 0, ack_wait: '0s', max_pending: 0, stream_replicas: -1 }";
    assert_eq!(ok(zeros).mqtt, Mqtt::default());
}

#[test]
fn limits_of_the_session_store() {
    let options = ok("mqtt {
        max_sessions: 1, max_session_subscriptions: 2, max_queued_messages: 3
        max_queued_bytes: 4KB, max_retained_messages: 5, max_state_bytes: '6M'
        max_backlog_bytes: 7GB, max_absence: '8h'
    }");
    let expected = MqttLimits {
        max_sessions: Some(1),
        max_session_subscriptions: Some(2),
        max_queued_messages: Some(3),
        max_queued_bytes: Some(4 << 10),
        max_retained_messages: Some(5),
        max_state_bytes: Some(6 << 20),
        max_backlog_bytes: Some(7 << 30),
        max_absence: Some(Duration::from_secs(8 * 3600)),
    };
    assert_eq!(options.mqtt.limits, expected);
}

#[test]
fn wrong_values_are_reported() {
    for (option, error) in [
        ("prot: 1", "1:8: unknown field \"prot\""),
        ("port: x", "1:14: \"port\" must be an integer"),
        ("max_pending: 65536", "should in [0..65535] range"),
        ("max_pending: -1", "invalid value -1"),
        ("ack_wait: '-1s'", "ack wait must be a positive value"),
        ("api_timeout: -1", "JS API timeout must be a positive value"),
        ("max_sessions: 0", "\"max_sessions\" must be positive"),
        ("max_state_bytes: -1", "must be positive, got -1"),
        ("max_backlog_bytes: 0", "must be positive, got 0"),
        ("max_absence: '0s'", "\"max_absence\" must be positive"),
        ("max_absence: '-1h'", "can not be negative"),
        ("max_absence: 30", "a string like"),
        ("authorization { users: [] }", "unknown field \"users\""),
    ] {
        check_errors(&format!("mqtt {{ {option} }}"), &[error]);
    }
    check_warning("mqtt { consumer_replicas: 1 }", "setting ignored");
}

#[test]
fn what_a_listener_needs() {
    let users = "jetstream: true, authorization { users: [ {user: a, password: b} ] }";
    for (rest, option, error) in [
        ("", "", Some("requires JetStream to be enabled")),
        ("jetstream: true", "", None),
        ("leafnodes { port: -1 }", "", None),
        ("leafnodes { port: -1 }", "wait_for_streams: true", None),
        ("leafnodes { remotes: [{url: 'nats://h:1'}] }", "", None),
        ("cluster { port: -1 }", "", Some("requires server name")),
        ("server_name: n, cluster { port: -1 }", "", None),
        (users, "no_auth_user: a", None),
        (users, "no_auth_user: c", Some("not present as user")),
        (
            users,
            "authorization { user: c }",
            Some("mqtt authentication username not"),
        ),
        (
            users,
            "authorization { token: c }",
            Some("mqtt authentication token not"),
        ),
        (
            users,
            "js_domain: 'a.>'",
            Some("js_domain \"a.>\" may not contain"),
        ),
    ] {
        let text = format!("{rest}\nmqtt {{ port: 1883\n{option} }}");
        let found = ok(&text).validate().err().map(|found| found.to_string());
        match (found, error) {
            (Some(found), Some(error)) => assert!(found.contains(error), "{text}: {found}"),
            (found, error) => assert_eq!(found.as_deref(), error, "{text}"),
        }
    }
}
