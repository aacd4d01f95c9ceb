//! How far a stream has copied its sources.

use std::collections::BTreeMap;

use jetstream::StreamConfig;
use jetstream::config::StreamSource;
use jetstream::stream::lineages::start_time_key;
use stream_snapshot::Entry;
use stream_snapshot::legacy::{number, take};

use crate::inventory::StreamState;
use crate::raft::little_endian;

const VERSION: u8 = 1;

/// The last sequence that was copied from each source, by the source's key.
#[derive(Default)]
pub struct Positions {
    by_source: BTreeMap<String, u64>,
    /// The stream's first sequence that the positions do not reflect.
    next_seq: u64,
}

impl Positions {
    /// Reads `sources.db`, which nats-server 2.15 writes.
    pub fn parse(mut input: &[u8]) -> Result<Positions, &'static str> {
        fn text(input: &mut &[u8]) -> Result<String, &'static str> {
            let length = number(input)?;
            Ok(String::from_utf8_lossy(take(input, length)?).into_owned())
        }
        if take(&mut input, 1)? != [VERSION] {
            return Err("unsupported version");
        }
        let (count, next_seq) = (little_endian(&mut input, 8)?, little_endian(&mut input, 8)?);
        let mut by_source = BTreeMap::new();
        for _ in 0..count {
            by_source.insert(text(&mut input)?, number(&mut input)?);
            let _identity = text(&mut input)?;
        }
        Ok(Positions {
            by_source,
            next_seq,
        })
    }

    /// Takes the position from a copied message, which counts even if the stream has removed it since.
    pub(crate) fn observe(&mut self, message: &Entry) {
        let header = wire::headers::get(&message.headers, "Nats-Stream-Source");
        let header = header.and_then(|header| std::str::from_utf8(header).ok());
        let is_new = message.seq >= self.next_seq;
        self.next_seq = self.next_seq.max(message.seq + 1);
        if let Some(header) = header.filter(|_| is_new)
            && let [origin, seq, filters, destinations, ..] =
                header.split(' ').collect::<Vec<_>>()[..]
            && let Ok(seq) = seq.parse()
        {
            self.by_source
                .insert(format!("{origin} {filters} {destinations}"), seq);
        }
    }

    /// The entries of Weir's position table. Like nats-server, a source without a position continues at `last_time_ns` if
    /// the stream has removed its first messages, which may have been that source's.
    pub(crate) fn entries(
        mut self,
        config: &StreamConfig,
        state: &StreamState,
        last_time_ns: i64,
    ) -> BTreeMap<String, u64> {
        let Some(start_ns) = u64::try_from(last_time_ns).ok().filter(|ns| *ns > 0) else {
            return self.by_source;
        };
        let has_removed = state.first_seq > config.first_seq.max(1);
        // With only one input, messages that left no record are later copies from it.
        let has_one_input = config.sources.len() == 1 && config.subjects.is_empty();
        let is_outdated = has_one_input && self.next_seq <= state.last_seq;
        for key in config.sources.iter().map(StreamSource::key) {
            if is_outdated || has_removed && !self.by_source.contains_key(&key) {
                self.by_source.insert(start_time_key(&key), start_ns);
                // This overrides the position that a restore takes from the header of an old copy.
                self.by_source.insert(key, 0);
            }
        }
        self.by_source
    }
}
