//! `mqtt`.

use std::time::Duration;

use super::tls::Side;
use super::{Reader, duration, set};
use crate::options::{Mqtt, MqttLimits};
use crate::value::{Entry, Value};

impl Reader<'_> {
    pub fn mqtt(&mut self, entry: &Entry, mqtt: &mut Mqtt) {
        let Some(map) = self.map(entry) else { return };
        for entry in &map.entries {
            match entry.key.to_ascii_lowercase().as_str() {
                "listen" => self.address(entry, &mut mqtt.host, &mut mqtt.port),
                "port" => set(&mut mqtt.port, self.port(entry)),
                "host" | "net" => set(&mut mqtt.host, self.text(entry)),
                "tls" => set(&mut mqtt.tls, self.tls(entry, Side::Clients)),
                "authorization" | "authentication" => {
                    self.listener_authorization(entry, &mut mqtt.authorization);
                }
                "no_auth_user" => set(&mut mqtt.no_auth_user, self.text(entry)),
                "ack_wait" | "ackwait" => mqtt.ack_wait = self.mqtt_timeout(entry, "ack wait"),
                "js_api_timeout" | "api_timeout" => {
                    mqtt.js_api_timeout = self.mqtt_timeout(entry, "JS API timeout");
                }
                "max_ack_pending" | "max_pending" | "max_inflight" => {
                    mqtt.max_ack_pending = self.mqtt_window(entry);
                }
                "js_domain" => set(&mut mqtt.js_domain, self.text(entry)),
                "stream_replicas" => set(&mut mqtt.stream_replicas, self.positive_limit(entry)),
                "consumer_replicas" => {
                    let reason = format!(
                        "invalid use of field {:?}: consumer replicas setting ignored in this server version",
                        entry.key
                    );
                    self.warning(&entry.position, reason);
                }
                "consumer_memory_storage" => {
                    set(&mut mqtt.consumer_memory_storage, self.boolean(entry))
                }
                "consumer_inactive_threshold" | "consumer_auto_cleanup" => {
                    mqtt.consumer_inactive_threshold = self.nonzero_duration(entry);
                }
                "wait_for_streams" => set(&mut mqtt.wait_for_streams, self.boolean(entry)),
                "reject_qos2_publish" => set(&mut mqtt.reject_qos2_publish, self.boolean(entry)),
                "downgrade_qos2_subscribe" => {
                    set(&mut mqtt.downgrade_qos2_subscribe, self.boolean(entry))
                }
                key if self.mqtt_limits(key, entry, &mut mqtt.limits) => {}
                _ => self.unknown(entry),
            }
        }
    }

    fn mqtt_limits(&mut self, key: &str, entry: &Entry, limits: &mut MqttLimits) -> bool {
        let (limit, value) = match key {
            "max_sessions" => (&mut limits.max_sessions, self.integer(entry)),
            "max_session_subscriptions" => {
                (&mut limits.max_session_subscriptions, self.integer(entry))
            }
            "max_queued_messages" => (&mut limits.max_queued_messages, self.integer(entry)),
            "max_queued_bytes" => (&mut limits.max_queued_bytes, self.size(entry)),
            "max_retained_messages" => (&mut limits.max_retained_messages, self.integer(entry)),
            "max_state_bytes" => (&mut limits.max_state_bytes, self.size(entry)),
            _ => return false,
        };
        if let Some(value) = value {
            *limit = usize::try_from(value).ok().filter(|limit| *limit > 0);
            if limit.is_none() {
                let reason = format!("{:?} must be positive, got {value}", entry.key);
                self.problem(&entry.value.position, reason);
            }
        }
        true
    }

    /// Zero is the default.
    fn mqtt_timeout(&mut self, entry: &Entry, what: &str) -> Option<Duration> {
        let is_negative = match &entry.value.value {
            Value::Integer(seconds) => *seconds < 0,
            Value::String(text) => duration::parse(text).is_ok_and(|nanos| nanos < 0),
            _ => false,
        };
        if is_negative {
            return self.invalid(entry, format!("{what} must be a positive value"));
        }
        self.nonzero_duration(entry)
    }

    /// Zero is the default.
    fn mqtt_window(&mut self, entry: &Entry) -> Option<u16> {
        let value = self.integer(entry)?;
        let window = u16::try_from(value).ok();
        if window.is_none() {
            let reason = format!("invalid value {value}, should in [0..{}] range", u16::MAX);
            self.problem(&entry.position, reason);
        }
        window.filter(|window| *window > 0)
    }
}
