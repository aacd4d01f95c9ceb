//! Runs workloads on a cluster while faults and administration overlap, and checks what the clients saw.
//!
//! After each round of faults every workload has to serve again, and the brokers have to converge on the acknowledged
//! configuration. In the end all replicas have to be equal, and to hold exactly what was acknowledged.
//! `docs/internals/testing.md` describes the faults and checks. `WEIR_SERVER` names another server to test.

mod admin;
mod api;
mod campaign;
mod catalog;
mod convergence;
mod corruption;
mod faults;
mod journal;
mod machine;
mod replicas;
mod workloads;

use std::process::ExitCode;
use std::time::UNIX_EPOCH;

use clap::Parser;

use machine::Machine;

/// A longer run would fill the brokers' disks.
const SECONDS_MAX: u64 = 900;

#[derive(Parser)]
#[command(about = "Checks the histories of clients under faults and administration")]
pub struct Options {
    /// Each fault happens once, and again until this time is over.
    #[arg(default_value_t = 0, value_parser = clap::value_parser!(u64).range(..=SECONDS_MAX))]
    seconds: u64,
    /// Fixes the faults and their order, but not the timing. Taken from the clock by default.
    seed: Option<u64>,
    /// Only the faults whose names contain one of these words.
    faults: Vec<String>,
    /// The size of the cluster.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(3..=5))]
    brokers: u8,
    /// Seconds from the end of a round's faults until every workload has to serve.
    #[arg(long, default_value_t = e2e::DEADLINE.as_secs())]
    recovery_max: u64,
}

fn main() -> ExitCode {
    let options = Options::parse();
    let isolated = e2e::isolate();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime can be started");
    runtime.block_on(run(&options, isolated))
}

async fn run(options: &Options, isolated: Result<(), String>) -> ExitCode {
    let now = UNIX_EPOCH.elapsed().expect("it is later than 1970");
    let seed = options.seed.unwrap_or(now.as_millis() as u64 % 1_000_000);
    println!("seed {seed}, {} brokers", options.brokers);
    let machine = Machine::start(isolated, options.brokers.into(), seed).await;
    let mut violations = campaign::run(&machine, options, seed).await;
    violations.extend(machine.logged_violations().await);
    for missing in &machine.missing {
        println!("NOT TESTED: {missing}");
    }
    if violations.is_empty() {
        println!("seed {seed} passed");
        return ExitCode::SUCCESS;
    }
    for violation in &violations {
        println!("VIOLATION: {violation}");
    }
    let evidence = machine.save_evidence().await;
    println!("seed {seed} failed; logs are in {}", evidence.display());
    ExitCode::FAILURE
}
