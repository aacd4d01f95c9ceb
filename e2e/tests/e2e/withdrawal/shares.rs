//! The subjects that a scenario's owner exports and its receivers import.

use serde_json::{Value, json};

use super::scenario::{Delivery, Role, Scenario};

/// The prefix under which a mirror's or source's account imports the owner's API.
pub const API_PREFIX: &str = "origin.API";
/// Outlasts every test, so that no request or pull ends by a timeout.
pub const HOUR_NS: u64 = 3_600_000_000_000;

pub struct Share {
    /// `service` or `stream`.
    kind: &'static str,
    subject: String,
    local: Option<String>,
}

impl Share {
    fn service(subject: String) -> Share {
        Share {
            kind: "service",
            subject,
            local: None,
        }
    }

    fn stream(subject: String) -> Share {
        Share {
            kind: "stream",
            subject,
            local: None,
        }
    }

    /// The shares that carry a receiver's messages, and that a withdrawal ends.
    pub fn private(scenario: &Scenario, role: Role) -> Vec<Share> {
        if !scenario.is_imported() {
            return Vec::new();
        }
        match scenario.delivery {
            Delivery::Subscription
            | Delivery::QueueSubscription
            | Delivery::MqttLive
            | Delivery::MqttStored
            | Delivery::LeafSubscription => vec![Share::stream(role.event_subject())],
            Delivery::Response => vec![Share::service(role.request_subject())],
            Delivery::Pull | Delivery::LeafPull => vec![Share::service(role.pull_subject())],
            Delivery::NextPull => vec![
                Share::service(role.pull_subject()),
                Share::service(format!("$JS.ACK.ORDERS.{}.>", role.name())),
            ],
            Delivery::Push => vec![Share::stream(scenario.deliver_subject(role))],
            Delivery::Mirror | Delivery::Source => {
                let subject = format!("{}.>", scenario.deliver_subject(role));
                vec![Share::stream(subject)]
            }
        }
    }

    /// The services that mirrors and sources need besides.
    pub fn public(scenario: &Scenario) -> Vec<Share> {
        if !scenario.delivery.is_copy() {
            return Vec::new();
        }
        let api = Share {
            local: Some(format!("{API_PREFIX}.>")),
            ..Share::service("$JS.API.>".to_owned())
        };
        vec![api, Share::service("$JS.FC.>".to_owned())]
    }

    pub fn configured_export(&self) -> Value {
        match self.kind {
            "service" => {
                json!({"service": self.subject, "response_type": "stream", "response_threshold": "1h"})
            }
            _ => json!({"stream": self.subject}),
        }
    }

    pub fn configured_import(&self, owner: &str) -> Value {
        let mut import = json!({});
        import[self.kind] = json!({"account": owner, "subject": self.subject});
        if let Some(local) = &self.local {
            import["to"] = json!(local);
        }
        import
    }

    pub fn claimed_export(&self) -> Value {
        let mut export = json!({"type": self.kind, "subject": self.subject});
        if self.kind == "service" {
            export["response_type"] = json!("Stream");
            export["response_threshold"] = json!(HOUR_NS);
        }
        export
    }

    pub fn claimed_import(&self, owner: &str) -> Value {
        let mut import = json!({"type": self.kind, "subject": self.subject, "account": owner});
        if let Some(local) = &self.local {
            import["local_subject"] = json!(local);
        }
        import
    }

    pub fn activation(&self) -> Value {
        json!({"type": "activation", "subject": self.subject, "kind": self.kind})
    }
}
