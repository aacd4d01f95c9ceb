//! `bench fleet`: MQTT on three brokers with a million sessions, with a large backlog, and at each QoS.
//!
//! A lost, repeated or corrupt message fails the run. A missed target is printed as such.

mod backlog;
mod brokers;
mod cost;
mod sessions;
mod traffic;

use std::num::NonZeroUsize;
use std::path::PathBuf;

use super::server::runtime;
use crate::Outcome;

const USAGE: &str = "usage: bench fleet weir=PROGRAM [nats-server=PROGRAM] [previous=PROGRAM] [--shrink N] [--memory MIB] [sessions] [backlog] [cost]";
const CASES: [&str; 3] = ["sessions", "backlog", "cost"];
const SESSIONS: usize = 1_000_000;
const BACKLOG_BYTES: usize = 10 << 30;
const MEMORY_MIB: u64 = 512;

#[derive(Debug, Default, PartialEq)]
struct Options {
    weir: Option<PathBuf>,
    nats_server: Option<PathBuf>,
    /// Another release of Weir.
    previous: Option<PathBuf>,
    /// Divides the sessions and the backlog.
    shrink: Option<NonZeroUsize>,
    /// The memory limit that each broker is given.
    memory_mib: Option<u64>,
    cases: Vec<String>,
}

impl Options {
    fn parse(arguments: &[String]) -> Option<Options> {
        let mut options = Options::default();
        let mut arguments = arguments.iter();
        while let Some(argument) = arguments.next() {
            match (argument.as_str(), argument.split_once('=')) {
                (_, Some(("weir", path))) => options.weir = Some(path.into()),
                (_, Some(("nats-server", path))) => options.nats_server = Some(path.into()),
                (_, Some(("previous", path))) => options.previous = Some(path.into()),
                ("--shrink", _) => options.shrink = Some(arguments.next()?.parse().ok()?),
                ("--memory", _) => options.memory_mib = Some(arguments.next()?.parse().ok()?),
                (case, _) if CASES.contains(&case) => options.cases.push(case.to_owned()),
                _ => return None,
            }
        }
        Some(options)
    }

    fn selects(&self, case: &str) -> bool {
        self.cases.is_empty() || self.cases.iter().any(|it| it == case)
    }
}

pub fn measure(arguments: &[String]) -> Outcome<()> {
    let options = Options::parse(arguments).ok_or(USAGE)?;
    let weir = options.weir.as_deref().ok_or(USAGE)?;
    let shrink = options.shrink.map_or(1, NonZeroUsize::get);
    let memory_bytes = options.memory_mib.unwrap_or(MEMORY_MIB) << 20;
    crate::raise_file_limit()?;
    let runtime = runtime()?;
    if options.selects("sessions") {
        runtime.block_on(sessions::measure(weir, SESSIONS / shrink, memory_bytes))?;
    }
    if options.selects("backlog") {
        runtime.block_on(backlog::measure(weir, BACKLOG_BYTES / shrink, memory_bytes))?;
    }
    if options.selects("cost") {
        let nats_server = options.nats_server.as_deref();
        runtime.block_on(cost::measure(
            weir,
            nats_server,
            options.previous.as_deref(),
        ))?;
    }
    Ok(())
}

/// Prints a figure beside the most that it should be.
fn print_target(what: &str, figure: f64, most: f64) {
    let verdict = if figure <= most { "met" } else { "MISSED" };
    println!("{what}: {figure:.2}; target at most {most}: {verdict}");
}

fn mib(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Option<Options> {
        Options::parse(&Vec::from_iter(line.split(' ').map(String::from)))
    }

    #[test]
    fn arguments_choose_the_scale_and_the_cases() {
        let options = parse("weir=w --shrink 100 backlog").unwrap();
        assert_eq!(options.shrink, NonZeroUsize::new(100));
        assert!(options.selects("backlog") && !options.selects("cost"));
        assert!(parse("weir=w").unwrap().selects("cost"));
        for line in ["--shrink 0", "--shrink", "mosquitto=m", "qos1"] {
            assert_eq!(parse(line), None, "{line}");
        }
    }
}
