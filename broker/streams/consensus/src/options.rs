//! Server-wide settings for all groups.

use std::sync::Arc;
use std::time::Duration;

use storage::wal::Wal;

use crate::{NodeId, Transport};

/// Everything [`Consensus`](crate::Consensus) needs from outside.
#[derive(Clone)]
pub struct Options {
    /// This server.
    pub node: NodeId,
    /// The server's shared write-ahead log. The caller runs its writer.
    pub wal: Wal,
    /// The transport to other servers.
    pub transport: Arc<dyn Transport>,
    /// Heartbeats and elections.
    pub timing: Timing,
    /// Bounds of queues and messages.
    pub limits: Limits,
    /// Where long machine calls run.
    pub blocking: Blocking,
    /// Seed of all randomness (election timeouts, tick phases); must differ between servers.
    pub seed: u64,
}

/// Heartbeat and election timing, in milliseconds.
///
/// A follower campaigns after hearing nothing for `election_max_ms` (the lease that it grants its leader) plus a random
/// time between `election_min_ms` and `election_max_ms`: 6.5 s to 8 s by default. That timeout covers a single hung
/// leader. When a whole server is lost, its groups elect sooner; see
/// [`Consensus::take_over_from`](crate::Consensus::take_over_from). Thousands of idle groups can therefore send
/// heartbeats rarely.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Timing {
    /// Time between two heartbeats of a leader to each follower.
    pub heartbeat_ms: u64,
    /// Shortest random part of the election timeout; must exceed one heartbeat and a third.
    pub election_min_ms: u64,
    /// Longest random part of the election timeout, and the lease of a leader.
    pub election_max_ms: u64,
    /// The leader's lease, counted from when it sent a request that a majority acknowledged; see
    /// [`Group::lease`](crate::Group::lease). No other leader is elected before it ends, so it must be much shorter
    /// than `election_min_ms`.
    pub lease_ms: u64,
    /// How long one chunk of a snapshot may take to be sent and stored. After this time the sender
    /// also asks again whether the snapshot has been installed.
    pub snapshot_chunk_timeout_ms: u64,
    /// How long a snapshot may take to be installed at the receiver after the last chunk.
    pub snapshot_install_timeout_ms: u64,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            heartbeat_ms: 1800,
            election_min_ms: 2500,
            election_max_ms: 4000,
            lease_ms: 750,
            snapshot_chunk_timeout_ms: 10_000,
            snapshot_install_timeout_ms: 60_000,
        }
    }
}

impl Timing {
    /// The round-trip time that the defaults allow for.
    pub const DEFAULT_RTT: Duration = Duration::from_millis(375);

    /// The defaults, stretched for servers that are up to `rtt` apart.
    pub fn for_rtt(rtt: Duration) -> Timing {
        let (usual, factor) = (
            Timing::default(),
            rtt.div_duration_f64(Self::DEFAULT_RTT).max(1.0),
        );
        let stretch = |ms: u64| (ms as f64 * factor) as u64;
        Timing {
            heartbeat_ms: stretch(usual.heartbeat_ms),
            election_min_ms: stretch(usual.election_min_ms),
            election_max_ms: stretch(usual.election_max_ms),
            lease_ms: stretch(usual.lease_ms),
            ..usual
        }
    }

    /// The extra time added to a failover's short waits on slow links. It is zero with the defaults.
    pub(crate) fn slow_link_delay(&self) -> Duration {
        self.lease().saturating_sub(Timing::default().lease())
    }

    pub(crate) fn heartbeat(&self) -> Duration {
        Duration::from_millis(self.heartbeat_ms)
    }

    pub(crate) fn election_max(&self) -> Duration {
        Duration::from_millis(self.election_max_ms)
    }

    /// How long the target of a leadership transfer may take to campaign. By default, that is about as long as the
    /// detection of a silent server takes.
    pub(crate) fn transfer_timeout(&self) -> Duration {
        Duration::from_millis(self.election_min_ms / 2)
    }

    pub(crate) fn lease(&self) -> Duration {
        Duration::from_millis(self.lease_ms)
    }

    /// How long followers respect a leader's lease. It is longer than the lease, to cover clock drift and work that the
    /// leader starts just before expiry.
    pub(crate) fn lease_of_others(&self) -> Duration {
        self.lease() * 6 / 5
    }
}

/// Bounds of queues and messages, each per group unless it says otherwise.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limits {
    /// Commands proposed and not yet applied; above it `propose` answers `Busy`.
    pub in_flight_count_max: usize,
    /// The limit on the bytes of commands in flight. A single command is always admitted.
    pub in_flight_bytes_max: usize,
    /// Longest command, in bytes. A little less than the longest entry of the write-ahead log.
    pub command_bytes_max: usize,
    /// Size at which a message of log entries to a follower is closed, in bytes.
    pub append_bytes_max: usize,
    /// Messages of log entries on the way to one follower at a time.
    pub append_window: usize,
    /// The number of snapshot chunks that may be in flight across all groups, in addition to one per transfer.
    pub snapshot_window: usize,
    /// The snapshot transfers to one peer that send at a time, across all groups.
    pub snapshot_transfers: usize,
    /// The bytes of entries that have been read from the log and are being applied, across all groups.
    pub apply_bytes_max: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            in_flight_count_max: 4096,
            in_flight_bytes_max: 64 * 1024 * 1024,
            command_bytes_max: 30 * 1024 * 1024,
            append_bytes_max: 1024 * 1024,
            append_window: 8,
            snapshot_window: 24,
            snapshot_transfers: 8,
            apply_bytes_max: 128 * 1024 * 1024,
        }
    }
}

/// Where the machine calls that may take long run: checkpoint, snapshot chunks, install.
#[derive(Debug, Clone, Copy)]
pub enum Blocking {
    /// On the task that drives the group: simulations and tests, where there is one thread.
    Inline,
    /// The same, but calls wait while the flag is set, as they do on a hung disk.
    InlineUnless(&'static std::sync::atomic::AtomicBool),
    /// On tokio's pool of blocking threads.
    Threads,
}
