//! Runs the same workloads on two servers in turn, and prints Markdown tables. `docs/reference/benchmarks.md` describes the method.
//!
//! [`catalog`] lists the rows, [`workloads`] implements them, [`row`] runs their rounds and [`table`] formats the results.
//! [`published`] selects and formats those of the manual.
//! Clients speak the protocols over blocking sockets, so that they take little CPU from the servers.

mod catalog;
mod cgroup;
mod client;
mod deployment;
mod figures;
mod growth;
mod measure;
mod mqtt;
mod options;
mod process;
mod published;
mod row;
mod server;
mod slow_disk;
mod table;
mod target;
mod tls;
mod websocket;
mod workloads;

use std::process::ExitCode;
use std::time::Instant;

use rustix::process::{Resource, getrlimit, setrlimit};

use options::Options;
use row::{Results, Row};

type Outcome<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let outcome = match &arguments[..] {
        [mode, directory, servers @ ..] if mode == "growth" => {
            growth::grow(directory.as_ref(), servers)
        }
        [mode, arguments @ ..] if mode == "mqtt" => mqtt::compare(arguments),
        [mode, arguments @ ..] if mode == "fleet" => mqtt::fleet::measure(arguments),
        _ => Options::parse(arguments).and_then(|options| compare(&options)),
    };
    if let Err(error) = outcome {
        eprintln!("bench: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

/// The servers inherit the limit.
fn raise_file_limit() -> Outcome<()> {
    let mut files = getrlimit(Resource::Nofile);
    files.current = files.maximum;
    Ok(setrlimit(Resource::Nofile, files)?)
}

fn compare(options: &Options) -> Outcome<()> {
    raise_file_limit()?;
    if options.is_published {
        return published::print(options);
    }
    let mut sections = catalog::sections();
    for section in &mut sections {
        section
            .rows
            .retain(|row| options.selects(section.name, &row.name));
    }
    sections.retain(|section| !section.rows.is_empty());
    if sections.is_empty() {
        return Err("no row has such a name; see --list".into());
    }
    let mut failed = 0;
    for section in sections {
        if options.only_lists {
            for row in section.rows {
                println!("{}/{}", section.name, row.name);
            }
            continue;
        }
        println!("{}", table::header(section.title, section.columns));
        for row in section.rows {
            let results = run(section.name, &row, options);
            failed += usize::from(results.iter().any(|it| it.error.is_some()));
            println!("{}", table::line(&row.name, section.columns, &results));
        }
    }
    ensure(failed == 0, || format!("failed rows: {failed}"))
}

fn run(section: &str, row: &Row, options: &Options) -> [Results; 2] {
    let started = Instant::now();
    let results = row.run(options);
    server::release_ports();
    eprintln!("{section}/{} took {:.1?}", row.name, started.elapsed());
    results
}

fn ensure(condition: bool, error: impl FnOnce() -> String) -> Outcome<()> {
    condition.then_some(()).ok_or_else(|| error().into())
}
