//! Work that needs the programs of the last release; see `e2e/compatibility/upgrade/README.md`.

mod accounts;
mod duplicate;
mod features;
mod imports;
mod record;
mod regions;
mod released;
mod roll;
mod skip;
mod stored;
mod traffic;

use std::path::Path;
use std::process::ExitCode;

const USAGE: &str =
    "usage: upgrade-e2e roll|skip PROGRAMS | upgrade-e2e record PROGRAMS SOURCE OUT [PART...]";

#[tokio::main]
async fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match &arguments[..] {
        [command, programs] if command == "roll" => {
            let server = Path::new(programs).join("weir-server");
            roll::run(&server).await;
            regions::run(&server).await;
            accounts::run(&server).await;
        }
        [command, programs] if command == "skip" => {
            let server = Path::new(programs).join("weir-server");
            skip::run(&server).await;
            skip::run_after_replacements(&server).await;
        }
        [command, programs, source, out, parts @ ..] if command == "record" => {
            record::run(programs.as_ref(), source.as_ref(), out.as_ref(), parts).await
        }
        _ => {
            eprintln!("{USAGE}");
            return ExitCode::from(2);
        }
    }
    ExitCode::SUCCESS
}
