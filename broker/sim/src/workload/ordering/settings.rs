//! Draws the configuration of a consumer with per-key order, fairness or priorities.

use serde_json::{Value, json};

use crate::dice::Dice;
use crate::key_order::Key;
use crate::names::CONSUMER;

/// Subjects are `STREAM.CLASS.TENANT.ID`.
pub const CLASSES: [&str; 3] = ["high", "low", "other"];
const MAX_DELIVER: u64 = 3;
const ACK_WAIT_NS: u64 = 1_000_000_000;

/// The value of `weir.dev/order-by`, what it means, and its weight. The messages of most keys differ in class or tenant.
const KEYS: &[((Option<&str>, Key), u64)] = &[
    ((Some("subject"), Key::Subject), 3),
    ((Some("4"), Key::Tokens(&[4])), 2),
    ((Some("3,4"), Key::Tokens(&[3, 4])), 2),
    ((Some("4,2"), Key::Tokens(&[2, 4])), 1),
    ((None, Key::None), 1),
];

#[derive(Debug, Clone)]
pub struct Settings {
    pub key: Key,
    /// The delivery after which a key continues without an acknowledgement.
    pub last_delivery: Option<u64>,
    /// The consumer's configuration.
    pub config: Value,
}

impl Settings {
    pub fn draw(dice: &mut Dice, stream: &str) -> Settings {
        let (order_by, key) = dice.weighted(KEYS).expect("there are keys");
        let mut config = json!({
            "durable_name": CONSUMER, "ack_policy": "explicit", "ack_wait": ACK_WAIT_NS,
            "max_ack_pending": dice.pick(&[3, 200, 200]),
        });
        match dice.percent(30) {
            true => config["filter_subjects"] = json!(CLASSES.map(|it| format!("{stream}.{it}.>"))),
            false => config["filter_subject"] = json!(format!("{stream}.>")),
        }
        if dice.percent(20) {
            config["deliver_subject"] = json!(format!("pushed.{stream}"));
        }
        let mut metadata = json!({});
        let mut set = |name: &str, value: &str| metadata[format!("weir.dev/{name}")] = json!(value);
        let mut on_max_deliver = None;
        if let Some(order_by) = order_by {
            set("order-by", order_by);
            on_max_deliver = dice
                .pick(&[None, Some("block"), Some("continue")])
                .flatten();
        }
        if let Some(policy) = on_max_deliver {
            set("on-max-deliver", policy);
            config["max_deliver"] = json!(MAX_DELIVER);
        }
        if order_by.is_none() || dice.percent(40) {
            set("fair-by", "3");
            if dice.percent(50) {
                set("max-in-flight-per-tenant", "2");
            }
        }
        match dice.roll(5) {
            0 => set(
                "priorities",
                &format!("{stream}.high.>=4, {stream}.low.>=1"),
            ),
            1 => {
                set("priorities", &format!("{stream}.high.> {stream}.low.>"));
                set("priority-mode", "strict");
            }
            _ => {}
        }
        if dice.percent(40) {
            set("max-delayed", "2");
        }
        config["metadata"] = metadata;
        Settings {
            key,
            last_delivery: (on_max_deliver == Some("continue")).then_some(MAX_DELIVER),
            config,
        }
    }
}
