//! Core traffic over leafnode links and gateways, between real processes. `e2e/compatibility/links/README.md` has the usage.

mod certificates;
mod delivery;
mod gateways;
mod lab;
mod leaves;
mod limits;
mod mixing;
mod model;
mod proxy;
mod random;
mod refusals;
mod traffic;
mod transports;

use std::panic::AssertUnwindSafe;
use std::path::PathBuf;
use std::process::ExitCode;

use futures::future::LocalBoxFuture;
use futures::{FutureExt, StreamExt, stream};

use self::lab::{Kind, Lab};

const USAGE: &str =
    "usage: links scenarios [PART_OF_NAME...], or links random weir|mixed|nats FIRST_SEED SEEDS";
/// Scenarios mostly wait for servers to dial.
const SCENARIOS_AT_ONCE: usize = 6;
const SEEDS_AT_ONCE: usize = 3;

type Steps = dyn for<'a> Fn(&'a Lab) -> LocalBoxFuture<'a, ()>;

/// Panics unless the servers behave as it expects.
pub struct Scenario {
    name: String,
    run: Box<Steps>,
    /// For what only Weir promises.
    only: Option<[Kind; 2]>,
}

impl Scenario {
    fn new(name: impl Into<String>, run: impl AsyncFn(&Lab) + Clone + 'static) -> Scenario {
        Scenario {
            name: name.into(),
            run: Box::new(move |lab| {
                let run = run.clone();
                Box::pin(async move { run(lab).await })
            }),
            only: None,
        }
    }

    fn only(self, pairing: [Kind; 2]) -> Scenario {
        let only = Some(pairing);
        Scenario { only, ..self }
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    // Failures are reported with their scenario's name.
    std::panic::set_hook(Box::new(|_| {}));
    let results = match arguments[..] {
        ["scenarios", ref parts @ ..] => scenarios(parts).await,
        ["random", servers, first, count] => {
            let kinds: &[Kind] = match servers {
                "weir" => &[Kind::Weir],
                "mixed" => &[Kind::Weir, Kind::Weir, Kind::Nats],
                "nats" => &[Kind::Nats],
                _ => &[],
            };
            match (first.parse::<u64>(), count.parse::<u64>()) {
                (Ok(first), Ok(count)) if !kinds.is_empty() => seeds(kinds, first, count).await,
                _ => Vec::new(),
            }
        }
        _ => Vec::new(),
    };
    if results.is_empty() {
        eprintln!("nothing to run\n{USAGE}");
        return ExitCode::from(2);
    }
    let failed = results.iter().filter(|passed| !**passed).count();
    println!("{} passed, {failed} failed", results.len() - failed);
    ExitCode::from(u8::from(failed > 0))
}

async fn scenarios(parts: &[&str]) -> Vec<bool> {
    let all = [
        leaves::scenarios(),
        transports::scenarios(),
        gateways::scenarios(),
        refusals::scenarios(),
        limits::scenarios(),
        mixing::scenarios(),
    ];
    let chosen = all
        .into_iter()
        .flatten()
        .filter(|it| parts.is_empty() || parts.iter().any(|part| it.name.contains(part)));
    let results = stream::iter(chosen).map(compare);
    results.buffer_unordered(SCENARIOS_AT_ONCE).concat().await
}

/// Runs a scenario on each pairing. What it notes must equal what it notes on the first.
async fn compare(scenario: Scenario) -> Vec<bool> {
    use Kind::{Nats, Weir};
    let pairings: &[[Kind; 2]] = match Kind::nats_server() {
        Some(_) => &[[Nats, Nats], [Weir, Weir], [Weir, Nats], [Nats, Weir]],
        None => &[[Weir, Weir]],
    };
    let (mut reference, mut results) = (None, Vec::new());
    for &[a, b] in pairings {
        if scenario.only.is_some_and(|only| only != [a, b]) {
            continue;
        }
        let name = format!("{} ({a}/{b})", scenario.name);
        let lab = Lab::new([a, b]);
        let run = async {
            (scenario.run)(&lab).await;
            let notes = lab.notes();
            let reference = reference.get_or_insert_with(|| notes.clone());
            let differing: Vec<_> = notes
                .iter()
                .zip(&*reference)
                .filter(|(a, b)| a != b)
                .collect();
            assert!(notes == *reference, "(found, expected): {differing:#?}");
        };
        results.push(report(&name, &lab, run).await);
    }
    results
}

async fn seeds(kinds: &[Kind], first: u64, count: u64) -> Vec<bool> {
    let run = async |seed| {
        let lab = Lab::new([Kind::Weir, Kind::Nats]);
        report(
            &format!("seed {seed}"),
            &lab,
            random::run(&lab, kinds, seed),
        )
        .await
    };
    let results = stream::iter(first..first + count).map(run);
    results.buffer_unordered(SEEDS_AT_ONCE).collect().await
}

async fn report(name: &str, lab: &Lab, run: impl Future<Output = ()>) -> bool {
    let run = async {
        run.await;
        lab.assert_no_server_failed();
    };
    let Err(panic) = AssertUnwindSafe(run).catch_unwind().await else {
        println!("ok      {name}");
        return true;
    };
    let text = panic.downcast_ref::<String>().map(String::as_str);
    let text = text.or(panic.downcast_ref::<&str>().copied());
    let files: PathBuf = lab.keep_files();
    let (text, files) = (text.unwrap_or_default(), files.display());
    println!("FAILED  {name}: {text}\n        configurations and logs: {files}");
    false
}
