//! The streams and the consumer of the messaging workload.

pub const EVENTS: &str = "EVENTS";
pub const KEYS: &str = "KEYS";
/// A work queue.
pub const JOBS: &str = "JOBS";
/// A stream of what a push consumer is interested in.
pub const NEWS: &str = "NEWS";
/// The streams of every run.
pub const STREAMS: [&str; 4] = [EVENTS, KEYS, JOBS, NEWS];
/// The consumer of each stream that has one.
pub const CONSUMER: &str = "reader";
/// A stream of what only those that copy it are interested in.
pub const LETTERS: &str = "LETTERS";
/// Its mirror.
pub const COPIES: &str = "COPIES";
/// The mirror of the keys, whose messages go when newer ones come.
pub const TWIN: &str = "TWIN";
/// A stream whose sources are events and letters.
pub const ALBUM: &str = "ALBUM";
/// The streams of a run in which some copy others.
pub const COPYING_STREAMS: [&str; 4] = [LETTERS, COPIES, TWIN, ALBUM];
/// The stream of the consumer that orders by key.
pub const ORDERS: &str = "ORDERS";

/// The streams of a run.
pub fn streams(is_copying: bool) -> Vec<&'static str> {
    let copying = COPYING_STREAMS.into_iter().filter(|_| is_copying);
    STREAMS.into_iter().chain(copying).collect()
}
