//! Work that needs the programs of the last release; see `e2e/upgrade/README.md`.

mod record;
mod released;
mod roll;
mod traffic;

use std::path::Path;
use std::process::ExitCode;

#[tokio::main]
async fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match &arguments[..] {
        [command, programs] if command == "roll" => {
            roll::run(&Path::new(programs).join("weir-server")).await
        }
        [command, programs, source, out] if command == "record" => {
            record::run(programs.as_ref(), source.as_ref(), out.as_ref()).await
        }
        _ => {
            eprintln!("usage: upgrade-e2e roll PROGRAMS | upgrade-e2e record PROGRAMS SOURCE OUT");
            return ExitCode::from(2);
        }
    }
    ExitCode::SUCCESS
}
