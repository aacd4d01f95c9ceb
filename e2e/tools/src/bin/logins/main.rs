//! The login and permission matrix: authentication mode x credential state x operation, run against
//! nats-server and Weir. Fails if Weir allows anything that nats-server refuses, or refuses more
//! without a reason in [`verdict`].
//!
//! `logins NATS_SERVER WEIR_SERVER DIRECTORY [MODE]`; the directory keeps configurations and logs.

mod callout;
mod case;
mod certificates;
mod client;
mod configured;
mod jwt;
mod operations;
mod operator;
mod server;
mod states;
mod verdict;

use std::path::Path;
use std::process::ExitCode;
use std::thread;

use parking_lot::Mutex;

use case::{Case, Mode};
use operations::Allowed;
use server::Server;

type Outcome<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

fn main() -> Outcome<ExitCode> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [nats, weir, dir, only @ ..] = arguments.as_slice() else {
        return Err("usage: logins NATS_SERVER WEIR_SERVER DIRECTORY [MODE]".into());
    };
    let dir = std::path::absolute(dir)?;
    std::fs::create_dir_all(&dir)?;
    let mut modes = configured::modes()?;
    modes.push(certificates::mode(&dir)?);
    modes.extend(operator::modes());
    modes.extend(callout::modes());
    modes.retain(|mode| only.is_empty() || only.contains(&mode.name));
    if modes.is_empty() {
        return Err(format!("no mode is named {only:?}").into());
    }
    let mut report = verdict::Report::default();
    for mode in &modes {
        let run = |program: &str, name: &str| {
            observe(program, mode, &dir.join(&mode.name).join(name))
                .map_err(|error| format!("{name}, {}: {error}", mode.name))
        };
        let (of_nats, of_weir) = thread::scope(|scope| {
            let of_nats = scope.spawn(|| run(nats, "nats-server"));
            let of_weir = run(weir, "weir-server");
            (of_nats.join().expect("no panic"), of_weir)
        });
        report.compare(mode, &of_nats?, &of_weir?);
    }
    Ok(report.finish(only.is_empty()))
}

/// What one server allows in each case of a mode.
fn observe(program: &str, mode: &Mode, dir: &Path) -> Outcome<Vec<Allowed>> {
    let server = Server::start(program, mode, dir)?;
    let service = callout::Service::start(&server, mode)?;
    // Logins overlap, because nats-server refuses some only after a timeout. Operations take turns,
    // because cases share accounts.
    let turn = Mutex::new(());
    let observe_case = |case: &Case| -> Outcome<Allowed> {
        let client = client::Client::connect(&server, &case.name, &case.credentials)?;
        let _turn = turn.lock();
        let mut allowed = operations::attempt(&server, case, client)?;
        if let Some(service) = &service {
            allowed.insert("reach the service".into(), service.was_asked(&case.name));
        }
        Ok(allowed)
    };
    thread::scope(|scope| {
        let cases = mode.cases.iter();
        let running: Vec<_> = cases
            .map(|case| (case, scope.spawn(|| observe_case(case))))
            .collect();
        let results = running.into_iter().map(|(case, thread)| {
            let result = thread.join().expect("no panic");
            result.map_err(|error| format!("{}: {error}", case.name).into())
        });
        results.collect()
    })
}
