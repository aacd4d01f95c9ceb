//! Checks this broker's clock against its last run and its peers, and keeps the streams that it leads in step with the
//! clock.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use consensus::{MachineError, NodeId};
use coordination::meta_group::MetaGroup;
use coordination::{Cluster, Registry, Servers};
use futures::future::{join, join_all};
use replicas::activity::Duty;
use replicas::clock::Reading;
use replicas::env::{Env, StorageEnv};
use replicas::format::json_version;
use replicas::peer::rpc;
use storage::format::{Format, NewerFormat};
use storage::fs::{FileSystem, read_either_copy, write_file_twice};
use tokio::time::{Instant, MissedTickBehavior};

const FORMAT: Format = Format::new("clock file", 1);
const FILE: &str = "clock";
/// The setback has a file of its own, because older releases read [`FILE`] as a single number.
const SETBACK_FILE: &str = "clock-setback";
const FILE_BYTES_MAX: u64 = 4096;
const SECOND_NS: i64 = 1_000_000_000;
/// How often the time is written to the clock file.
const RECORD_INTERVAL: Duration = Duration::from_secs(600);
/// How often the clock is checked for steps while no command is proposed.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How often peers are asked while this broker's clock agrees with theirs.
const VOTE_INTERVAL: Duration = Duration::from_secs(10);
/// How long the clock of a peer that does not answer still counts.
const VOTE_TTL: Duration = Duration::from_secs(3600);
/// How long a start waits for a peer's time.
const START_TIMEOUT: Duration = Duration::from_secs(2);
const START_RETRY: Duration = Duration::from_millis(50);
const RPC_TIMEOUT: Duration = Duration::from_secs(1);

/// Refuses a clock file from a newer release, because it would be overwritten. A missing or corrupt file is accepted.
pub(crate) fn check_format(fs: &dyn FileSystem, store_dir: &Path) -> Result<(), NewerFormat> {
    match read_either_copy(fs, &store_dir.join(FILE), FILE_BYTES_MAX) {
        Ok(text) => FORMAT.check(json_version(&text)),
        Err(error) => NewerFormat::of(&error).map_or(Ok(()), Err),
    }
}

/// Compares the clock with the time at which this broker last ran.
pub(crate) fn resume(env: &StorageEnv) {
    let setback_ns = read_ns(env, SETBACK_FILE).unwrap_or(0);
    if let Some(recorded_ns) = read_ns(env, FILE)
        && !env.clock.resume(recorded_ns, setback_ns)
    {
        tracing::warn!(
            gap_seconds = env.now_ns().saturating_sub(recorded_ns) / SECOND_NS,
            "system clock is far from the time of the last run; \
             the gap does not count toward the age of messages unless peers confirm it"
        );
    }
}

/// Compares this broker's clock with those of its peers, and corrects the streams that it leads.
pub(crate) struct ClockMonitor {
    env: Arc<StorageEnv>,
    meta: Arc<MetaGroup>,
    servers: Arc<Servers>,
    registry: Arc<Registry>,
}

impl ClockMonitor {
    pub(crate) fn new(env: &Arc<StorageEnv>, cluster: &Cluster) -> ClockMonitor {
        ClockMonitor {
            env: env.clone(),
            meta: cluster.meta.clone(),
            servers: cluster.servers.clone(),
            registry: cluster.registry.clone(),
        }
    }

    /// Compares the clock with those of peers before streams are opened. Downtime that they do not confirm does not count
    /// toward the age of messages: the clock may be ahead, or may have been slow before.
    pub(crate) async fn compare(&self) -> Votes {
        let (env, mut votes) = (&self.env, Votes::default());
        if !env.is_clustered() || self.meta.voters() == BTreeSet::from([env.node()]) {
            return votes;
        }
        let asked = self.query_peers(&mut votes);
        match tokio::time::timeout(START_TIMEOUT, asked).await {
            Ok(trusted_ns) if env.clock.verify_downtime(trusted_ns) => env.clock.confirm(),
            Ok(_) => {}
            Err(_) => {
                if let Some(recorded_ns) = read_ns(env, FILE) {
                    tracing::info!(
                        "no peer has confirmed the time yet; \
                         messages that may have expired during the downtime are kept, but not served"
                    );
                    env.clock.await_peers(recorded_ns);
                    votes.is_downtime_open = true;
                }
            }
        }
        votes
    }

    /// Waits for a peer, and collects the votes. Returns the earliest time that a peer trusts.
    async fn query_peers(&self, votes: &mut Votes) -> i64 {
        let env = &self.env;
        loop {
            let peers = self.servers.connected();
            let ask =
                |peer: &NodeId| rpc::call(&*env.peers, *peer, &rpc::TrustedTime {}, RPC_TIMEOUT);
            let answers = join_all(peers.iter().map(ask));
            // Send both queries concurrently, so that one silent peer does not use up `START_TIMEOUT`.
            let ((), answers) = join(votes.collect(env, peers.clone()), answers).await;
            match answers.into_iter().flatten().min() {
                Some(trusted_ns) => return trusted_ns,
                None => tokio::time::sleep(START_RETRY).await,
            }
        }
    }

    /// Runs as long as the broker does.
    pub(crate) async fn run(self, votes: Votes) {
        let is_downtime_open = votes.is_downtime_open;
        let verify_downtime = async {
            // Verify the downtime once a peer is up. Streams that are led by then count it in `follow_clock`.
            if is_downtime_open {
                let trusted_ns = self.query_peers(&mut Votes::default()).await;
                self.env.clock.verify_downtime(trusted_ns);
            }
        };
        join(verify_downtime, self.monitor(votes)).await;
    }

    /// Corrects the streams whose time may differ from the clock, and returns their lags. An idle stream needs a visit
    /// only after the clock steps. `followed` holds the clock's skew at the previous call.
    fn follow_clock(&self, followed: &mut Option<i64>) -> Vec<i64> {
        let now = self.env.clock.read();
        let skew_ns = now.wall_ns.saturating_sub(now.steady_ns);
        let is_steady = followed.replace(skew_ns) == Some(skew_ns);
        let replicas = match is_steady {
            true => self.registry.due(Duty::FollowClock),
            false => self.registry.all(),
        };
        replicas
            .iter()
            .map(|local| {
                let before_ns = local.replica.now_ns();
                let lag_ns = local.replica.follow_clock();
                // The leader's sleep uses the monotonic clock, so wake it when its stream time has jumped.
                if (!is_steady || local.replica.now_ns().saturating_sub(before_ns) > SECOND_NS)
                    && let Some(leadership) = local.leadership()
                {
                    leadership.inbox.wake.notify_one();
                }
                lag_ns
            })
            .collect()
    }

    async fn monitor(&self, mut votes: Votes) {
        let env = &self.env;

        let mut ticks = tokio::time::interval(POLL_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut next_record, mut reported) = (Instant::now(), Report::default());
        let mut followed = None;
        let mut recorded_setback_ns = read_ns(env, SETBACK_FILE).unwrap_or(0);
        loop {
            ticks.tick().await;
            let peers = self.servers.connected();
            if votes.is_stale(&peers, Instant::now()) || env.clock.read().is_outvoted {
                votes.collect(env, peers).await;
            }
            let lags = self.follow_clock(&mut followed);
            let now = env.clock.read();
            reported = reported.update(now);
            let setback_ns = env.clock.setback_ns();
            let is_due = Instant::now() >= next_record || setback_ns != recorded_setback_ns;
            if is_due && may_record(&lags) {
                for (file, ns) in writes(now.trusted_ns(), setback_ns, recorded_setback_ns) {
                    write_ns(env, file, ns).await;
                }
                (next_record, recorded_setback_ns) = (Instant::now() + RECORD_INTERVAL, setback_ns);
            }
        }
    }
}

/// The peers' reports about the time.
#[derive(Default)]
pub(crate) struct Votes {
    /// Each peer's clock minus this broker's monotonic clock, and when it was measured.
    clocks: BTreeMap<NodeId, (i64, Instant)>,
    /// The peers that were queried last, and when.
    asked: Option<(BTreeSet<NodeId>, Instant)>,
    /// The downtime is still unverified, because no peer responded at startup.
    is_downtime_open: bool,
}

impl Votes {
    fn is_stale(&self, peers: &BTreeSet<NodeId>, now: Instant) -> bool {
        let asked = self.asked.as_ref();
        asked.is_none_or(|(asked, at)| asked != peers || now - *at >= VOTE_INTERVAL)
    }

    /// Asks `peers`, and gives the result to the clock.
    async fn collect(&mut self, env: &Env, peers: BTreeSet<NodeId>) {
        let answers = join_all(peers.iter().map(|peer| ask(env, *peer))).await;
        let answers = peers.into_iter().zip(answers).collect();
        env.clock.set_peers(self.count(answers, Instant::now()));
    }

    /// Records the results of [`ask`], and returns the clocks that count.
    fn count(&mut self, answers: Vec<(NodeId, Option<Option<i64>>)>, now: Instant) -> Vec<i64> {
        let mut answered = BTreeSet::new();
        for (peer, answer) in answers {
            match answer {
                Some(Some(clock_ns)) => self.clocks.insert(peer, (clock_ns, now)),
                Some(None) => self.clocks.remove(&peer),
                None => continue,
            };
            answered.insert(peer);
        }
        self.asked = Some((answered, now));
        self.clocks.retain(|_, (_, at)| now - *at < VOTE_TTL);
        self.clocks.values().map(|(ns, _)| *ns).collect()
    }
}

/// A peer's clock minus this broker's monotonic clock. The inner `None` is a peer that abstains.
async fn ask(env: &Env, peer: NodeId) -> Option<Option<i64>> {
    let sent_ns = env.clock.monotonic_ns();
    let time_ns = rpc::call(&*env.peers, peer, &rpc::Time {}, RPC_TIMEOUT).await?;
    offset(time_ns, sent_ns, env.clock.monotonic_ns() - sent_ns)
}

fn offset(time_ns: Option<i64>, sent_ns: i64, round_trip_ns: i64) -> Option<Option<i64>> {
    // A process that was stalled can read an answer long after the timeout.
    let is_timely = round_trip_ns <= RPC_TIMEOUT.as_nanos() as i64;
    is_timely.then(|| time_ns.map(|ns| ns.saturating_sub(sent_ns + round_trip_ns / 2)))
}

/// The clock's state as last logged.
#[derive(Default)]
struct Report {
    is_on_probation: bool,
    is_outvoted: bool,
}

impl Report {
    /// Logs what has changed.
    fn update(self, now: Reading) -> Report {
        let new = Report {
            is_on_probation: now.doubt_ns > 0,
            is_outvoted: now.is_outvoted,
        };
        match (self.is_on_probation, new.is_on_probation) {
            (false, true) => tracing::warn!(
                step_seconds = now.doubt_ns / SECOND_NS,
                "system clock jumped forward; schedules follow it if it persists"
            ),
            (true, false) => tracing::info!("system clock is no longer on probation"),
            _ => {}
        }
        match (self.is_outvoted, new.is_outvoted) {
            (false, true) => {
                tracing::warn!("system clock disagrees with the other servers; using their time")
            }
            (true, false) => tracing::info!("system clock agrees with the other servers again"),
            _ => {}
        }
        new
    }
}

/// Reads the number in a clock file. If it is missing or unreadable, the caller trusts the clock.
fn read_ns(env: &StorageEnv, file: &str) -> Option<i64> {
    let path = env.options.store_dir.join(file);
    let text = read_either_copy(&*env.fs, &path, FILE_BYTES_MAX).ok()?;
    std::str::from_utf8(&text).ok()?.parse().ok()
}

async fn write_ns(env: &Arc<StorageEnv>, file: &str, ns: i64) {
    let path = env.options.store_dir.join(file);
    let (env, consensus) = (env.clone(), env.consensus.clone());
    let write = move || {
        let written = write_file_twice(&*env.fs, &path, ns.to_string().as_bytes());
        written.map_err(MachineError::new)
    };
    if let Err(error) = consensus.blocking(write).await {
        tracing::debug!(%error, "cannot write the clock file");
    }
}

/// The writes that record the time, ordered so that a crash between them leaves the larger setback on disk.
fn writes(now_ns: i64, setback_ns: i64, recorded_setback_ns: i64) -> Vec<(&'static str, i64)> {
    match setback_ns.cmp(&recorded_setback_ns) {
        Ordering::Greater => vec![(SETBACK_FILE, setback_ns), (FILE, now_ns)],
        Ordering::Equal => vec![(FILE, now_ns)],
        Ordering::Less => vec![(FILE, now_ns), (SETBACK_FILE, setback_ns)],
    }
}

/// The time is not recorded while a stream still lags after a clock step. The next start would count that step as
/// downtime.
fn may_record(lags: &[i64]) -> bool {
    lags.iter().all(|lag_ns| *lag_ns <= 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_larger_setback_is_on_disk_while_the_time_is_written() {
        assert_eq!(writes(9, 2, 1), [(SETBACK_FILE, 2), (FILE, 9)]);
        assert_eq!(writes(9, 1, 1), [(FILE, 9)]);
        assert_eq!(writes(9, 0, 1), [(FILE, 9), (SETBACK_FILE, 0)]);
    }

    #[test]
    fn one_lagging_stream_keeps_the_time_from_being_recorded() {
        assert!(may_record(&[]) && may_record(&[0, -1]));
        assert!(!may_record(&[0, 1, -1]));
    }

    #[test]
    fn a_response_counts_from_the_middle_of_its_round_trip_unless_it_is_late() {
        assert_eq!(offset(Some(100), 10, 4), Some(Some(88)));
        assert_eq!(offset(None, 10, 4), Some(None));
        assert_eq!(offset(Some(100), 10, SECOND_NS + 1), None);
    }

    #[test]
    fn a_vote_counts_until_it_is_replaced_withdrawn_or_expired() {
        let (peer, start) = (NodeId(1), Instant::now());
        let peers = BTreeSet::from([peer]);
        for response in [None, Some(None), Some(Some(2))] {
            for age in [Duration::ZERO, VOTE_TTL - POLL_INTERVAL, VOTE_TTL] {
                let (mut votes, now) = (Votes::default(), start + age);
                votes.count(vec![(peer, Some(Some(1)))], start);
                let earlier = (age < VOTE_TTL).then_some(1);
                let expected: Vec<i64> = Vec::from_iter(response.unwrap_or(earlier));
                assert_eq!(votes.count(vec![(peer, response)], now), expected);
                assert_eq!(votes.is_stale(&peers, now), response.is_none());
                assert!(votes.is_stale(&peers, now + VOTE_INTERVAL));
            }
        }
    }
}
