//! A snapshot as a replica receives it: of the meta group if it starts with `{"`, else of a stream.

use bytes::Bytes;
use consensus::{Machine, MachineError};
use engine::{Replica, testing};
use jetstream::StreamConfig;
use jetstream::codec::Reader;

/// The record for a corrupt message. The receiver writes a placeholder of the announced size, up to that of the largest
/// message, which the simulated disk would keep in memory.
const PLACEHOLDER: u8 = 4;
const PLACEHOLDER_BYTES_MAX: u64 = 1 << 16;

pub fn check(input: &[u8]) {
    if has_large_placeholder(input) {
        return;
    }
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build();
    runtime.expect("a runtime").block_on(async {
        assert_eq!(
            is_installed(input, input.len().max(1)),
            is_installed(input, 7)
        );
    });
}

fn has_large_placeholder(mut input: &[u8]) -> bool {
    while let Some((length, rest)) = input.split_first_chunk()
        && let Some((record, rest)) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)
    {
        if let [PLACEHOLDER, body @ ..] = record {
            let mut fields = Reader::new(Bytes::copy_from_slice(body));
            let size = fields
                .u64("sequence")
                .and(fields.i64("time"))
                .and(fields.u64("size"));
            if size.is_ok_and(|size| size > PLACEHOLDER_BYTES_MAX) {
                return true;
            }
        }
        input = rest;
    }
    false
}

fn is_installed(input: &[u8], step: usize) -> bool {
    let (engine, _start) = testing::lone_server();
    let open = || {
        Replica::open(
            engine.env().clone(),
            testing::assignment(StreamConfig::default()),
        )
    };
    let asset = open().expect("an empty stream opens");
    let machine: &dyn Machine = match input.starts_with(b"{\"") {
        true => &**engine.meta(),
        false => &*asset,
    };
    let before = send(machine).expect("an empty replica has a snapshot");
    let installed = install(machine, input, step);
    let after = send(machine);
    if installed.is_err() {
        assert_eq!(
            after.ok(),
            Some(before),
            "a refused snapshot changed the replica"
        );
    }
    drop(asset);
    open().expect("the stream opens after any snapshot");
    installed.is_ok()
}

fn install(machine: &dyn Machine, input: &[u8], step: usize) -> Result<(), MachineError> {
    let mut writer = machine.receive()?;
    for chunk in input.chunks(step) {
        writer.chunk(Bytes::copy_from_slice(chunk))?;
    }
    writer.finish(Bytes::new())
}

fn send(machine: &dyn Machine) -> Result<Vec<Bytes>, MachineError> {
    let mut reader = machine.snapshot()?;
    std::iter::from_fn(|| reader.next_chunk().transpose()).collect()
}

#[cfg(test)]
mod tests {
    #[tokio::test]
    async fn the_seeds_are_valid_snapshots() {
        let seeds: [&[u8]; 3] = [
            include_bytes!("../corpus/snapshot/stream"),
            include_bytes!("../corpus/snapshot/meta_version_1"),
            include_bytes!("../corpus/snapshot/meta_version_2"),
        ];
        assert_eq!(seeds.map(|seed| super::is_installed(seed, 64)), [true; 3]);
    }
}
