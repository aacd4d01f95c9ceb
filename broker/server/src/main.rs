//! `weir-server`: the broker, with nats-server's flags and configuration.

use std::process::ExitCode;

/// The server allocates many short-lived buffers of all sizes, and mimalloc returns their memory sooner. Huge pages are
/// off (`no_thp`): they would pin half of a server's memory for a few touched bytes.
#[global_allocator]
static ALLOCATOR: allocator::Allocator = allocator::Allocator;

fn main() -> ExitCode {
    server::run(std::env::args().skip(1))
}
