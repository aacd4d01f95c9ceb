//! `weir redrive`: the command line of `migrate::redrive`.

use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::ensure;
use clap::Args;
use client::{Endpoint, Flags};
use migrate::redrive::{Letter, Redrive, Selection, Summary};
use tokio::signal::unix::{SignalKind, signal};

use crate::output::{print, record};

#[derive(Args, Clone, Debug)]
pub struct Options {
    /// The dead-letter stream.
    stream: String,
    /// List what would be sent, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Only dead letters from this stream.
    #[arg(long, value_name = "STREAM")]
    origin: Option<String>,
    /// Only dead letters of this consumer.
    #[arg(long, value_name = "NAME")]
    consumer: Option<String>,
    /// Only dead letters whose original subject matches; wildcards are allowed.
    #[arg(long, value_name = "FILTER")]
    subject: Option<String>,
    /// Only dead letters with this reason.
    #[arg(long, value_parser = ["max_deliver", "terminated", "expired", "too_large", "unmappable", "refused"])]
    reason: Option<String>,
    /// Start at this sequence of the dead-letter stream.
    #[arg(long, value_name = "SEQ")]
    first_seq: Option<u64>,
    /// End with this sequence of the dead-letter stream. Default: the last one at the start.
    #[arg(long, value_name = "SEQ")]
    last_seq: Option<u64>,
    /// Send at most this many.
    #[arg(long, value_name = "COUNT")]
    limit: Option<u64>,
    #[command(flatten)]
    connection: Flags,
}

pub async fn run(options: Options) -> anyhow::Result<()> {
    let named = async_nats::ConnectOptions::new().name("weir redrive");
    let endpoint = Endpoint::connect("server", &options.connection.resolve()?, named).await?;
    let stop = AtomicBool::new(false);
    let redrive = Redrive {
        endpoint: &endpoint,
        stream: &options.stream,
        selection: Selection {
            origin: options.origin,
            consumer: options.consumer,
            subject: options.subject,
            reason: options.reason,
            first_seq: options.first_seq,
            last_seq: options.last_seq,
            limit: options.limit,
        },
        dry_run: options.dry_run,
        stop: &stop,
    };
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    // The first signal lets the messages in flight finish; the second does not wait.
    let signals = async {
        for _ in 0..2 {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
            stop.store(true, Ordering::Relaxed);
        }
    };
    let mut summary = Summary::default();
    let outcome = tokio::select! {
        outcome = redrive.run(&mut summary, |letter| print(line(letter))) => outcome,
        () = signals => Ok(()),
    };
    record(
        serde_json::json!({"stream": options.stream, "redriven": summary.redriven, "skipped": summary.skipped, "dry_run": options.dry_run}),
    );
    for (why, count) in &summary.skipped {
        print(format!("skipped {count}: {why}\n"))?;
    }
    if outcome.is_err() && summary.redriven == 0 {
        return outcome;
    }
    let verb = if options.dry_run {
        "would redrive"
    } else {
        "redrove"
    };
    print(format!(
        "{verb} {} from {}\n",
        summary.redriven, options.stream
    ))?;
    outcome?;
    ensure!(
        !stop.load(Ordering::Relaxed),
        "interrupted; run again to continue"
    );
    Ok(())
}

/// Headers are clients' text, so control characters are escaped.
fn line(letter: &Letter) -> String {
    let names = ["Stream", "Consumer", "Subject", "Reason", "Detail"];
    let fields = names.into_iter().filter_map(|name| {
        Some(format!(
            " {}={:?}",
            name.to_lowercase(),
            letter.field(name)?
        ))
    });
    format!("{}{}\n", letter.seq, String::from_iter(fields))
}
