//! Three calls that `broker/deterministic.toml` bans. `.ci/full lint` checks that clippy refuses each.
//!
//! It is compiled under the name `rand`, so that it needs no dependency.

pub fn random() {}

pub fn violations() {
    let _ = std::time::Instant::now();
    let _ = std::time::SystemTime::now();
    random();
}
