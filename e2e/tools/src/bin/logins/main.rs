//! The login and permission matrix: authentication mode x credential state x operation, run against
//! nats-server and Weir. Fails if Weir allows anything that nats-server refuses, or refuses more
//! without a reason in [`verdict`].
//!
//! `logins NATS_SERVER WEIR_SERVER DIRECTORY [MODE]`; the directory keeps configurations and logs.

mod callout;
mod case;
mod certificates;
mod configured;
mod jwt;
mod operations;
mod operator;
mod server;
mod states;
mod tokens;
mod verdict;

use std::path::Path;
use std::process::ExitCode;

use futures::future::try_join_all;
use tokio::sync::Mutex;

use case::{Case, Mode};
use operations::Allowed;
use server::Server;

type Outcome<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

#[tokio::main]
async fn main() -> Outcome<ExitCode> {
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
    modes.extend(tokens::modes());
    modes.retain(|mode| only.is_empty() || only.contains(&mode.name));
    if modes.is_empty() {
        return Err(format!("no mode is named {only:?}").into());
    }
    let mut report = verdict::Report::default();
    for mode in &modes {
        let run = async |program: &str, name: &str, mode: &Mode| {
            observe(program, mode, &dir.join(&mode.name).join(name))
                .await
                .map_err(|error| format!("{name}, {}: {error}", mode.name))
        };
        let for_weir = mode.for_weir();
        let (of_nats, of_weir) = tokio::join!(
            run(nats, "nats-server", mode),
            run(weir, "weir-server", &for_weir)
        );
        report.compare(mode, &of_nats?, &of_weir?);
    }
    Ok(report.finish(only.is_empty()))
}

/// What one server allows in each case of a mode.
async fn observe(program: &str, mode: &Mode, dir: &Path) -> Outcome<Vec<Allowed>> {
    let server = Server::start(program, mode, dir).await?;
    let service = callout::Service::start(&server, mode).await?;
    // Logins overlap, because nats-server refuses some only after a timeout. Operations take turns,
    // because cases share accounts.
    let turn = Mutex::new(());
    let observe_case = async |case: &Case| -> Outcome<Allowed> {
        let client = server.login(&case.name, &case.credentials).await?;
        let _turn = turn.lock().await;
        let mut allowed = operations::attempt(&server, case, client).await?;
        if let Some(service) = &service {
            allowed.insert("reach the service".into(), service.was_asked(&case.name));
        }
        Ok(allowed)
    };
    let cases = mode.cases.iter().map(|case| {
        let observed = observe_case(case);
        async move {
            observed
                .await
                .map_err(|error| format!("{}: {error}", case.name))
        }
    });
    Ok(try_join_all(cases).await?)
}
