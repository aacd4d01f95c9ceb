//! The brokers' memory while one absent session's backlog grows, and while it is delivered.

use std::path::Path;
use std::time::Instant;

use e2e::mqtt::Connect;
use e2e::mqtt::Version::V311;

use super::brokers::{Brokers, STORE, connect, subscriber};
use super::traffic::Traffic;
use super::{mib, print_target};
use crate::Outcome;

const FRAMES: Traffic<'static> = Traffic {
    topic: "camera/frames",
    qos: 1,
    bytes: 16 << 10,
};
const BATCH: usize = 100;
const STEPS: usize = 10;
/// From the first step to the last, during which the backlog grows tenfold. It leaves a margin for the allocator.
const GROWTH_MAX: f64 = 1.25;

pub async fn measure(program: &Path, bytes: usize, memory_bytes: u64) -> Outcome<()> {
    let step = (bytes / FRAMES.bytes).div_ceil(STEPS).max(1);
    let share = format!("max_backlog_bytes: {}", 2 * bytes + (64 << 20));
    let brokers = Brokers::start(program, STORE, &share, |_, setup| {
        setup.memory_bytes = Some(memory_bytes);
    })
    .await?;
    let port = brokers.ports[0];
    let archiver = subscriber(port, "archiver", FRAMES.topic, 1).await?;
    archiver.disconnect().await;

    let mut camera = connect(port, &Connect::new(V311, "camera")).await;
    let mut peaks = Vec::new();
    let started = Instant::now();
    for first in (0..STEPS).map(|index| index * step) {
        let published = FRAMES
            .publish(&mut camera, first..first + step, BATCH)
            .await;
        published.map_err(|error| format!("filling the backlog; is the disk full? {error}"))?;
        let peak = mib(brokers.highest_memory_bytes("VmHWM"));
        println!(
            "backlog of {:.0} MiB after {:.1?}: the largest broker has {:.0} MiB, and had {peak:.0} at most",
            mib(((first + step) * FRAMES.bytes) as u64),
            started.elapsed(),
            mib(brokers.highest_memory_bytes("VmRSS")),
        );
        peaks.push(peak);
    }
    let growth = peaks[STEPS - 1] / peaks[0];
    print_target(
        "peak memory, ratio to a tenth of the backlog",
        growth,
        GROWTH_MAX,
    );

    let started = Instant::now();
    let mut archiver = connect(
        brokers.ports[1],
        &Connect::new(V311, "archiver").persistent(),
    )
    .await;
    FRAMES.receive(&mut archiver, 0..STEPS * step).await?;
    println!(
        "{} messages delivered in {:.1?}",
        STEPS * step,
        started.elapsed()
    );
    let peak = mib(brokers.highest_memory_bytes("VmHWM"));
    print_target("peak MiB with the delivery", peak, mib(memory_bytes));
    Ok(())
}
