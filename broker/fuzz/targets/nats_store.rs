#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzz::nats_store::check(input));
