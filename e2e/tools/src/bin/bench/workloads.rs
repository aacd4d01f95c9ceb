//! The workloads. Each checks the servers' answers, and fails if a message is refused or missing.
//!
//! A function that returns `Figures` is one round on new servers. One that returns a `Round` sets up what all rounds share.

pub mod accounts;
pub mod applications;
pub mod connections;
pub mod disk;
pub mod floods;
pub mod floor;
pub mod flow;
pub mod interest;
pub mod leases;
pub mod leaves;
pub mod lifecycle;
pub mod mqtt;
pub mod offered;
pub mod ordering;
pub mod policies;
pub mod reads;
pub mod retention;
pub mod retries;
pub mod size;
pub mod streams;
pub mod tasks;

use crate::Outcome;

/// Calls `make` with each index.
fn several<T>(count: usize, make: impl FnMut(usize) -> Outcome<T>) -> Outcome<Vec<T>> {
    (0..count).map(make).collect()
}

/// Spreads consecutive numbers over a range.
fn scatter(number: usize, range: usize) -> usize {
    number * 7919 % range
}

/// Text like an application's, so that compressing it is neither futile nor trivial.
fn payload(number: usize, bytes: usize) -> Vec<u8> {
    let mut text = String::new();
    let mut state = number as u64;
    while text.len() < bytes {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        text.push_str(&format!(
            "{{\"order\": {}, \"item\": \"{:08x}\", \"paid\": true}} ",
            number * 7,
            state >> 32
        ));
    }
    text.truncate(bytes);
    text.into_bytes()
}
