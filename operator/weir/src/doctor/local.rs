//! Examines the brokers of a data directory of `weir up`.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::Path;

use anyhow::ensure;
use doctor::CrashLoop;
use futures::future::join_all;
use k8s_openapi::jiff::civil::DateTime;

use super::bundle::LOG_BYTES_MAX;
use super::{Evidence, monitor};
use crate::{brokers, local_status};

pub fn is_data(path: &Path) -> bool {
    brokers::configured(path).is_ok_and(|brokers| !brokers.is_empty())
}

pub async fn gather(data: &Path, is_bundled: bool) -> anyhow::Result<Evidence> {
    let brokers = brokers::configured(data)?;
    ensure!(
        !brokers.is_empty(),
        "{} is not a data directory of weir up",
        data.display()
    );
    let samples = join_all(
        brokers
            .iter()
            .map(|it| monitor::sample(it.monitor, is_bundled)),
    )
    .await;
    let mut evidence = Evidence::default();
    let observation = &mut evidence.observation;
    for (broker, samples) in brokers.into_iter().zip(samples) {
        monitor::add(observation, broker.name.clone(), samples);
        match tail(&broker.log) {
            Ok(log) => {
                let sample = observation
                    .samples
                    .iter()
                    .find(|it| it.latest.server == broker.name);
                let is_recent =
                    sample.is_none_or(|it| it.latest.uptime < CrashLoop::WINDOW.as_secs_f64());
                observation
                    .crash_loops
                    .extend(crash_loop(&broker.name, &log).filter(|_| is_recent));
                evidence
                    .logs
                    .extend(is_bundled.then_some((broker.name, log)));
            }
            Err(error) => observation
                .unseen
                .push(format!("the log of broker {}: {error}", broker.name)),
        }
    }
    match local_status::read(data) {
        Ok(resources) => {
            (observation.resources, observation.renews_credentials) = (resources, true)
        }
        Err(_) => observation.unseen.push(
            "resources and bridges, because weir up is not running or still starting".to_owned(),
        ),
    }
    Ok(evidence)
}

fn tail(path: &Path) -> io::Result<String> {
    let mut file = File::open(path)?;
    file.seek(SeekFrom::Start(
        file.metadata()?.len().saturating_sub(LOG_BYTES_MAX),
    ))?;
    let mut bytes = Vec::new();
    file.take(LOG_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Detects a crash loop: starts without a preceding orderly exit, shortly before the last start.
fn crash_loop(broker: &str, log: &str) -> Option<CrashLoop> {
    let time = |line: &str| {
        DateTime::strptime(
            "%Y/%m/%d %H:%M:%S",
            line.split_once("] ")?.1.split('.').next()?,
        )
        .ok()
    };
    let (mut failures, mut end, mut last_start) = (Vec::new(), None, None);
    for line in log.lines() {
        if line.ends_with("[INF] Starting nats-server") {
            last_start = time(line);
            failures.extend(last_start.zip(end));
            end = Some("it was killed");
        } else if line.contains("[INF] Server Exiting") {
            end = None;
        } else if let Some((_, fatal)) = line.split_once("[FTL] ") {
            end = Some(fatal);
        }
    }
    let last_start = last_start?;
    failures
        .retain(|(start, _)| last_start.duration_since(*start).unsigned_abs() < CrashLoop::WINDOW);
    let cause = failures
        .last()
        .filter(|_| failures.len() >= CrashLoop::FAILURES_MIN)?
        .1;
    Some(CrashLoop {
        broker: broker.to_owned(),
        failures: failures.len(),
        cause: cause.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_recent_failures_make_a_crash_loop() {
        let log = |times: [&str; 4], end: &str| {
            times
                .map(|time| {
                    format!("[1] 2026/01/01 {time}.5 [INF] Starting nats-server\n[1] {end}\n")
                })
                .concat()
        };
        let quick = ["10:00:00", "10:00:10", "10:00:20", "10:00:30"];
        let found = crash_loop("a", &log(quick, "[FTL] fsync failed")).unwrap();
        assert_eq!((found.failures, &*found.cause), (3, "fsync failed"));
        assert!(crash_loop("a", &log(quick, "[INF] Server Exiting..")).is_none());
        assert!(
            crash_loop(
                "a",
                &log(["07:00:00", "08:00:00", "09:00:00", "10:00:00"], "")
            )
            .is_none()
        );
    }
}
