//! What a consumer acknowledged stays acknowledged.

use std::collections::BTreeMap;

use super::Evidence;
use crate::names::{EVENTS, ORDERS};

pub fn check(evidence: &Evidence) -> Vec<String> {
    let mut violations = Vec::new();
    let orders = evidence.orders.iter().map(|views| (ORDERS, views));
    for (stream, views) in [(EVENTS, &evidence.events)].into_iter().chain(orders) {
        let confirmed = evidence.history.confirmed(stream);
        for (node, view) in views {
            let Some(consumer) = &view.consumer else {
                if evidence.history.readings.contains_key(stream) {
                    violations.push(format!("broker {} has no consumer of {stream}", node.0));
                }
                continue;
            };
            for seq in confirmed.intersection(&consumer.unfinished) {
                violations.push(format!(
                    "{seq} of {stream} was confirmed; broker {} would deliver it again",
                    node.0
                ));
            }
        }
    }
    let mut highest_floors = BTreeMap::new();
    for ((stream, index), floor) in &evidence.sightings.floors {
        let highest = highest_floors.entry(stream).or_insert(0);
        if *floor < *highest {
            violations.push(format!(
                "{stream} has ack floor {floor} at index {index}, after it was {highest}"
            ));
        }
        *highest = u64::max(*highest, *floor);
    }
    violations
}
