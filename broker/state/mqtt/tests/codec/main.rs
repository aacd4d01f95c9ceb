//! The codec and the mappings to NATS, against examples and seeded random input.

mod packets;
mod properties;
mod sparkplug;
mod topics;

use mqtt::packet::{Decoded, MAX_SIZE, Packet, Publish, Version, decode};
use proptest::test_runner::{Config, RngSeed};

fn seeded() -> Config {
    Config {
        rng_seed: RngSeed::Fixed(1883),
        failure_persistence: None,
        ..Config::default()
    }
}

fn decode_publish(bytes: &[u8], version: Version) -> Publish<'_> {
    match decode(bytes, Some(version), MAX_SIZE) {
        Ok(Decoded::Packet(Packet::Publish(publish), size)) if size == bytes.len() => publish,
        other => panic!("{other:?}"),
    }
}
