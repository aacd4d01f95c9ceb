//! The entry point of the Weir operator. The library's documentation describes its structure.

use std::io::IsTerminal;
use std::process::ExitCode;

use clap::Parser;

use weir_operator::options::{Cli, Command};
use weir_operator::{backup, free, manager};

fn main() -> ExitCode {
    let outcome = match Cli::parse().command {
        Command::BackupJob => run("warn", backup::worker::run()),
        Command::Crds => print_definitions(),
        Command::Run(options) => run(&options.log_level.clone(), manager::run(*options)),
        Command::Free(options) => run(&options.operator.log_level.clone(), free::run(*options)),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("weir-operator: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn print_definitions() -> anyhow::Result<()> {
    for definition in api::crds::definitions() {
        print!("---\n{}", api::crds::to_yaml(&definition)?);
    }
    Ok(())
}

/// Sets up logging and the runtime, and runs a command.
fn run(log_level: &str, program: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    tracing_subscriber::fmt()
        .with_env_filter(tracing_subscriber::EnvFilter::try_new(log_level)?)
        .with_writer(std::io::stderr)
        .with_ansi(std::io::stderr().is_terminal())
        .init();
    tokio::runtime::Runtime::new()?.block_on(program)
}
