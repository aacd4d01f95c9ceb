//! Applies load for the time of a round, and measures what it costs the servers.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, ScopedJoinHandle};
use std::time::{Duration, Instant};

use crate::Outcome;
use crate::figures::{CPU, Figures, IDLE, MEMORY, Metric, P50, P99, RATE, SLEEPS, Sample};
use crate::server::Server;
use crate::target::Target;

/// Servers have settled when they use less than this many cores for an interval.
const SETTLED_CORES: f64 = 0.1;
const SETTLE_INTERVAL: Duration = Duration::from_millis(50);
const SETTLE_INTERVALS_MAX: usize = 60;
/// Long enough to include timers that fire once a second.
const IDLE_MIN: Duration = Duration::from_secs(2);
/// The work that follows a set-up, such as first pings, checkpoints and moves of leaders, ends within this time.
const REST_DELAY: Duration = Duration::from_secs(12);

/// The cost of one operation.
pub struct Cost {
    pub cpu_us: f64,
    pub per_second: f64,
}

impl Cost {
    pub fn figures(&self) -> Figures {
        vec![(CPU, self.cpu_us), (RATE, self.per_second)]
    }

    pub fn with_memory(&self, servers: &[Server]) -> Outcome<Figures> {
        Ok([self.figures(), vec![memory(servers)?]].concat())
    }
}

/// Measures `work`, which returns how many operations it did.
pub fn cost(servers: &[Server], work: impl FnOnce() -> Outcome<usize>) -> Outcome<Cost> {
    let (before, started) = (cpu_seconds(servers)?, Instant::now());
    let count = work()? as f64;
    Ok(Cost {
        per_second: count / started.elapsed().as_secs_f64(),
        cpu_us: (cpu_seconds(servers)? - before) * 1e6 / count,
    })
}

/// Repeats `step`, which returns how many operations it did, for the time of a round.
pub fn repeat(
    target: &Target,
    servers: &[Server],
    step: impl FnMut(usize) -> Outcome<usize>,
) -> Outcome<Cost> {
    cost(servers, || for_a_round(target).map(step).sum())
}

/// Lets each client do one operation at a time, for the time of a round.
pub fn one_at_a_time<C: Send>(
    target: &Target,
    servers: &[Server],
    clients: &mut [C],
    operation: impl Fn(&mut C, usize) -> Outcome<()> + Sync,
) -> Outcome<Figures> {
    let sleeps = || {
        servers
            .iter()
            .map(|it| it.process.sleeps())
            .sum::<Outcome<f64>>()
    };
    let (mut waits, sleeps_before) = (Vec::new(), sleeps()?);
    let cost = cost(servers, || {
        let run = |client: &mut C, _| -> Outcome<Vec<f64>> {
            for_a_round(target)
                .map(|number| Ok(seconds(|| operation(client, number))? * 1e3))
                .collect()
        };
        waits = in_parallel(clients, run)?.concat();
        Ok(waits.len())
    })?;
    let sleeps = (sleeps()? - sleeps_before) / waits.len() as f64;
    let waits = Sample::new(waits).ok_or("no clients")?;
    Ok([
        cost.figures(),
        vec![
            (P50, waits.median()),
            (P99, waits.quantile(0.99)),
            (SLEEPS, sleeps),
        ],
    ]
    .concat())
}

/// Repeats `probe` with pauses while `work` runs. Returns the probe's latencies in milliseconds, and the result of the work.
pub fn probe_during<T>(
    pause: Duration,
    mut probe: impl FnMut() -> Outcome<()> + Send,
    work: impl FnOnce() -> Outcome<T>,
) -> Outcome<(Sample, T)> {
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        let prober = scope.spawn(|| {
            let mut waits = Vec::new();
            while waits.is_empty() || !is_done.load(Ordering::Relaxed) {
                waits.push(seconds(&mut probe)? * 1e3);
                thread::sleep(pause);
            }
            Ok(waits)
        });
        let outcome = work();
        is_done.store(true, Ordering::Relaxed);
        Ok((Sample::new(join(prober)?).ok_or("no probes")?, outcome?))
    })
}

/// Counts from 0, at least once, until the time of a round is over. In a paced row, it waits until each number is due.
pub fn for_a_round(target: &Target) -> impl Iterator<Item = usize> + use<> {
    let (started, duration) = (Instant::now(), target.conditions.duration);
    let interval = target.conditions.interval;
    (0..).take_while(move |&number: &usize| {
        if let Some(interval) = interval {
            thread::sleep((interval * number as u32).saturating_sub(started.elapsed()));
        }
        number == 0 || started.elapsed() < duration
    })
}

/// Runs `work` with each client and its index, on a thread of its own.
pub fn in_parallel<C: Send, T: Send>(
    clients: &mut [C],
    work: impl Fn(&mut C, usize) -> Outcome<T> + Sync,
) -> Outcome<Vec<T>> {
    thread::scope(|scope| {
        let work = &work;
        let spawn = |(index, client)| scope.spawn(move || work(client, index));
        let threads: Vec<_> = clients.iter_mut().enumerate().map(spawn).collect();
        threads.into_iter().map(join).collect()
    })
}

pub fn join<T>(thread: ScopedJoinHandle<'_, Outcome<T>>) -> Outcome<T> {
    thread.join().map_err(|_| "a client panicked")?
}

pub fn seconds<T>(work: impl FnOnce() -> Outcome<T>) -> Outcome<f64> {
    let started = Instant::now();
    work()?;
    Ok(started.elapsed().as_secs_f64())
}

pub fn memory(servers: &[Server]) -> Outcome<(Metric, f64)> {
    let each = servers.iter().map(|it| it.process.memory_mib());
    Ok((MEMORY, each.sum::<Outcome<f64>>()?))
}

/// Call it between a set-up and [`idle`].
pub fn come_to_rest(target: &Target) {
    thread::sleep(REST_DELAY / target.conditions.shrink.get() as u32);
}

pub fn idle(target: &Target, servers: &[Server]) -> Outcome<(Metric, f64)> {
    Ok((
        IDLE,
        cores(servers, IDLE_MIN.max(target.conditions.duration))? * 1e3,
    ))
}

/// Lets the servers finish their background work. Gives up on servers that are busy even at rest.
pub fn settle(servers: &[Server]) -> Outcome<()> {
    for _ in 0..SETTLE_INTERVALS_MAX {
        if cores(servers, SETTLE_INTERVAL)? < SETTLED_CORES {
            break;
        }
    }
    Ok(())
}

fn cores(servers: &[Server], interval: Duration) -> Outcome<f64> {
    let (before, started) = (cpu_seconds(servers)?, Instant::now());
    thread::sleep(interval);
    Ok((cpu_seconds(servers)? - before) / started.elapsed().as_secs_f64())
}

pub fn cpu_seconds(servers: &[Server]) -> Outcome<f64> {
    servers.iter().map(|it| it.process.cpu_seconds()).sum()
}
