//! Work that needs the programs of a release; see `e2e/compatibility/upgrade/README.md`.

mod imports;
mod record;
mod regions;
mod released;
mod roll;
mod traffic;

use std::path::Path;
use std::process::ExitCode;

use e2e::upgrade::Release;

const USAGE: &str = "usage: upgrade-e2e roll RELEASE PROGRAMS | upgrade-e2e record RELEASE PROGRAMS SOURCE OUT [PART...]";

#[tokio::main]
async fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let release = arguments.get(1).and_then(|name| Release::named(name));
    match (&arguments[..], release) {
        ([command, _, programs], Some(release)) if command == "roll" => {
            let server = Path::new(programs).join("weir-server");
            roll::run(release, &server).await;
            if release.has("super-cluster") {
                regions::run(&server).await;
            }
        }
        ([command, _, programs, source, out, parts @ ..], Some(release)) if command == "record" => {
            record::run(
                release,
                programs.as_ref(),
                source.as_ref(),
                out.as_ref(),
                parts,
            )
            .await
        }
        _ => {
            eprintln!("{USAGE}");
            return ExitCode::from(2);
        }
    }
    ExitCode::SUCCESS
}
