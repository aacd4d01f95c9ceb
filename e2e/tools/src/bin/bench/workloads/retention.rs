//! What it costs to keep old messages in an archive, and to expire them.

use std::path::Path;
use std::time::Duration;
use std::{fs, thread};

use serde_json::json;
use tempfile::TempDir;

use crate::deployment::{SECOND_NS, VALUE, WINDOW, deploy};
use crate::figures::{Figures, Metric};
use crate::measure::{memory, seconds};
use crate::server::{DEFAULTS, LAZY, Server, Setup, start_again};
use crate::target::Target;
use crate::{Outcome, ensure};

const ARCHIVED_MESSAGES: usize = 500_000;
const PAYLOAD_BYTES_MAX: usize = 2048;
const SUBJECTS: usize = 1000;
/// A replica keeps the segment that takes messages, and perhaps the one before.
const LOCAL_BYTES_MAX: f64 = (17 << 20) as f64;

const MAX_AGE_S: u64 = 5;
/// Pauses between the publishes to a slow stream, in turn. Even ones would make each message expire just as another arrives.
const PAUSES_MS: [u64; 7] = [130, 410, 270, 50, 460, 190, 340];
const SLOW_MESSAGES: usize = 28;

fn bytes_below(dir: &Path) -> Outcome<f64> {
    let size = |entry: std::io::Result<fs::DirEntry>| -> Outcome<f64> {
        let (path, metadata) = entry.and_then(|it| Ok((it.path(), it.metadata()?)))?;
        if metadata.is_dir() {
            bytes_below(&path)
        } else {
            Ok(metadata.len() as f64)
        }
    };
    fs::read_dir(dir)?.map(size).sum()
}

fn metric(server: &Server, name: &str) -> Outcome<f64> {
    let page = server.monitor("/metrics")?;
    let value = page
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    Ok(value.ok_or_else(|| format!("no metric {name}"))?.parse()?)
}

/// Archives an R3 stream, and gives a follower an empty volume.
pub fn archive(target: &Target) -> Outcome<Figures> {
    let bucket = TempDir::with_prefix("weir-bench-")?;
    let options = format!(
        "{LAZY}\narchive {{ url: 'file://{}', after: 1s }}",
        bucket.path().display()
    );
    let (mut servers, mut client) = deploy(target, Setup::jetstream(&options), 3, json!({}))?;
    client.pipeline(
        0..target.size(ARCHIVED_MESSAGES),
        WINDOW,
        |client, number| {
            let payload = &[b'x'; PAYLOAD_BYTES_MAX][..number * 7919 % PAYLOAD_BYTES_MAX];
            client.queue_request(format_args!("s.{}", number % SUBJECTS), payload)
        },
    )?;
    let stream_bytes = client.api("STREAM.INFO.S", &json!({}))?["state"]["bytes"]
        .as_f64()
        .ok_or("no size")?;
    let is_archived = |server: &Server| {
        let local_bytes = stream_bytes - metric(server, "weir_archive_bytes")?;
        ensure(local_bytes <= LOCAL_BYTES_MAX, || {
            format!("{local_bytes} bytes are not archived")
        })
    };
    target.until(|| servers.iter().try_for_each(is_archived))?;
    let copies = bytes_below(bucket.path())? / metric(&servers[0], "weir_archive_bytes")?;

    servers[2].process.kill();
    fs::remove_dir_all(servers[2].store())?;
    let elapsed = seconds(|| {
        start_again(target, &mut servers[2..])?;
        target.until(|| {
            is_archived(&servers[2])?;
            let info = client.api("STREAM.INFO.S", &json!({}))?;
            let followers = info["cluster"]["replicas"]
                .as_array()
                .ok_or("no replicas")?;
            let is_current =
                followers.len() == 2 && followers.iter().all(|it| it["current"] == true);
            ensure(is_current, || format!("not current: {}", info["cluster"]))
        })
    })?;
    let downloaded = metric(&servers[2], "weir_archive_downloads_total")?
        / metric(&servers[2], "weir_archive_segments")?;
    Ok(vec![
        memory(&servers)?,
        (Metric::Lower("Copies in the archive"), copies),
        (Metric::Lower("Current again, s"), elapsed),
        (Metric::Lower("Downloaded for that, %"), 100.0 * downloaded),
    ])
}

/// The bytes that three servers write for each message of a slow stream, once its oldest ones have reached `max_age_s`.
fn written_per_message(target: &Target, max_age_s: u64) -> Outcome<f64> {
    let config = json!({"max_age": max_age_s * SECOND_NS, "duplicate_window": SECOND_NS});
    let (servers, mut client) = deploy(target, Setup::jetstream(DEFAULTS), 3, config)?;
    let mut publish = || -> Outcome<f64> {
        for pause_ms in PAUSES_MS.into_iter().cycle().take(SLOW_MESSAGES) {
            client.request("s.0", VALUE)?;
            thread::sleep(Duration::from_millis(pause_ms));
        }
        servers
            .iter()
            .map(|server| server.process.written_bytes())
            .sum()
    };
    let before = publish()?;
    Ok((publish()? - before) / SLOW_MESSAGES as f64)
}

pub fn slow_expiry(target: &Target) -> Outcome<Figures> {
    let (without, with) = (
        written_per_message(target, 0)?,
        written_per_message(target, MAX_AGE_S)?,
    );
    Ok(vec![
        (Metric::Lower("Bytes written per message"), with),
        (
            Metric::Lower("Times those without `max_age`"),
            with / without,
        ),
    ])
}
