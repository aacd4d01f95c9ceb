//! `weir-server` with an allocator that counts, so that a test can compare the heap with what the broker has charged.
//!
//! Each connection to the port `WEIR_HEAP_PORT` on 127.0.0.1 gets the number of allocated bytes as one line.

use std::io::Write;
use std::net::TcpListener;
use std::process::ExitCode;

use cap::Cap;
use mimalloc::MiMalloc;

#[global_allocator]
static ALLOCATOR: Cap<MiMalloc> = Cap::new(MiMalloc, usize::MAX);

fn main() -> ExitCode {
    if let Ok(port) = std::env::var("WEIR_HEAP_PORT") {
        let listener = match TcpListener::bind(format!("127.0.0.1:{port}")) {
            Ok(listener) => listener,
            Err(error) => {
                eprintln!("cannot listen on WEIR_HEAP_PORT {port}: {error}");
                return ExitCode::FAILURE;
            }
        };
        std::thread::spawn(move || {
            for mut peer in listener.incoming().flatten() {
                // A peer that has left needs no answer.
                writeln!(peer, "{}", ALLOCATOR.allocated()).ok();
            }
        });
    }
    server::run(std::env::args().skip(1))
}
