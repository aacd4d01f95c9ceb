//! The broker: assembles all parts, and handles flags and signals.
//!
//! Logic that belongs to a part stays in that part. [`run`] is the program; `start` assembles a server; the other
//! modules adapt one part to another: `bus` joins JetStream to live connections, `links` gives consensus the peers that
//! routes discover, and `auth` joins the hub to the `identity` crate.

mod account_settings;
mod accounts;
mod archive;
mod auth;
mod auth_rules;
mod bootstrap;
mod bus;
mod callout;
mod check;
mod claims;
mod client_port;
mod descriptors;
mod domain;
mod files;
mod gateways;
mod https;
mod import;
mod jetstream;
mod leafnodes;
mod limits;
mod links;
mod listen;
mod listeners;
mod logging;
mod memory;
mod monitoring;
mod mqtt;
mod old_store;
mod operators;
mod reload;
mod resident;
mod routes;
mod runtime;
mod sharing;
mod signals;
mod sizing;
mod snapshot;
mod socket_memory;
mod start;
mod store_location;
mod switch;
mod system_account;
mod token_issuers;
mod transport;
mod trust;
mod uplinks;
mod varz;
mod volume_id;
mod warnings;
mod websocket;

use std::path::Path;
use std::process::ExitCode;

use settings::flags::{self, Action, Flags};
use settings::{Options, Source};

/// The nats-server version whose behaviour this server has.
pub const NATS_VERSION: &str = ::jetstream::level::VERSION;

/// How long an exit waits for threads, which a hung disk may hold.
const THREADS_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(1);

/// Runs the server with the given command line (without the program's name) until it is stopped.
pub fn run(arguments: impl IntoIterator<Item = String>) -> ExitCode {
    execute(arguments).unwrap_or_else(|error| {
        eprintln!("weir-server: {error:#}");
        ExitCode::FAILURE
    })
}

fn execute(arguments: impl IntoIterator<Item = String>) -> anyhow::Result<ExitCode> {
    match flags::parse(arguments)? {
        Action::Help => println!("{}", flags::help("weir-server")),
        Action::HelpTls => println!("{}", flags::help_tls()),
        Action::Version => println!("nats-server: v{NATS_VERSION}"),
        Action::Signal(signal) => signals::send(&signal)?,
        Action::Test(flags) => {
            let valid = with_source(|source| check::configuration(&flags, source))?;
            report_valid(&flags, &valid);
        }
        Action::Run(flags) => {
            let options = with_source(|source| Options::from_flags_and_file(&flags, source))?;
            let log = logging::start(&options.logging)?;
            if let Err(error) = serve(flags, options, log) {
                tracing::error!(fatal = true, "{error:#}");
                return Ok(ExitCode::FAILURE);
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn report_valid(flags: &Flags, valid: &check::Valid) {
    for warning in &valid.warnings {
        eprintln!("weir-server: warning: {warning}");
    }
    if let Some(file) = &flags.config_file {
        println!(
            "weir-server: configuration file {} is valid ({})",
            file.display(),
            valid.digest
        );
    }
    if let Some(file) = &flags.test_reload {
        println!(
            "weir-server: configuration file {} can be reloaded",
            file.display()
        );
    }
}

fn serve(flags: Flags, options: Options, log: logging::Log) -> anyhow::Result<()> {
    std::panic::set_hook(Box::new(|panic| {
        let backtrace = std::backtrace::Backtrace::capture();
        tracing::error!(%backtrace, "{panic}");
    }));
    allocator::fit_to_limit(memory::limit_bytes());
    storage::fs::set_blocking_hook(engine::hand_off);
    let runtime = runtime::build(memory::limit_bytes())?;
    let handle = runtime.handle().clone();
    storage::fs::start_watchdog(move || {
        task_cpu::resume_yielded();
        // If the stuck worker was the one that polled sockets and timers, the others sleep until they get a task.
        handle.spawn(async {});
    })?;
    let outcome = runtime.block_on(start::serve(flags, options, log));
    runtime.shutdown_timeout(THREADS_TIMEOUT);
    outcome
}

/// Calls `read` with access to the file system and this process's environment.
fn with_source<T>(read: impl FnOnce(&Source<'_>) -> T) -> T {
    let read_file = |path: &Path| std::fs::read_to_string(path);
    let environment = |name: &str| std::env::var(name).ok();
    read(&Source {
        read_file: &read_file,
        environment: &environment,
    })
}
