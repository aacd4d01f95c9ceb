//! Plays seeds and reports the failures: `sim [FIRST] [COUNT]`. A single seed prints its history.
//!
//! `SIM_PLAN` selects one plan instead of the mix, and `RUST_LOG` shows what the brokers log.

use std::process::ExitCode;
use std::sync::OnceLock;

use sim::mix;
use sim::plan::Plan;
use sim::report::Report;
use tokio::time::Instant;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;

/// Stamps log lines with the simulated time, in milliseconds.
struct SimulatedTime(OnceLock<Instant>);

impl FormatTime for SimulatedTime {
    fn format_time(&self, line: &mut Writer<'_>) -> std::fmt::Result {
        let start = self.0.get_or_init(Instant::now);
        write!(line, "{:>7} ms ", start.elapsed().as_millis())
    }
}

fn main() -> ExitCode {
    let plan: fn(u64) -> Plan = match std::env::var("SIM_PLAN").as_deref() {
        Err(_) => mix::plan,
        Ok("administration") => Plan::administration,
        Ok("super-cluster") => Plan::super_cluster,
        Ok("restores") => Plan::restores,
        Ok("messaging") => Plan::new,
        Ok("copying") => |seed| Plan {
            is_copying: true,
            ..Plan::new(seed)
        },
        Ok("ordering") => |seed| Plan {
            is_ordering: true,
            ..match seed % 7 {
                0 | 1 => Plan::new(seed),
                2 => Plan::super_cluster(seed),
                _ => Plan::administration(seed),
            }
        },
        Ok("founding") => Plan::founding,
        Ok("votes") => Plan::forgetting_votes,
        Ok("sync") => Plan::syncing_late,
        Ok(other) => {
            eprintln!("there is no plan {other:?}");
            return ExitCode::FAILURE;
        }
    };
    let filter = std::env::var("RUST_LOG").unwrap_or_else(|_| "off".to_owned());
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_timer(SimulatedTime(OnceLock::new()))
        .with_ansi(false)
        .init();
    let mut numbers = std::env::args().skip(1).filter_map(|arg| arg.parse().ok());
    let first: u64 = numbers.next().unwrap_or(1);
    let count: u64 = numbers.next().unwrap_or(1);
    let print = |report: &Report| {
        if count == 1 {
            println!("{}", report.lines.join("\n"));
            println!("{} events, trace {:016x}", report.events, report.trace_hash);
        }
        for violation in &report.violations {
            println!("seed {}: {violation}", report.seed);
        }
    };
    let summary = mix::play(first..first + count, plan, print);
    for (what, count) in &summary.counts {
        println!("{count:>9} {what}");
    }
    let failed = summary.failed_seeds();
    println!("{} of {count} seeds failed: {failed:?}", failed.len());
    ExitCode::from(u8::from(!failed.is_empty()))
}
