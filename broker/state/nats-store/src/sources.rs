//! How far a stream has copied its sources.

use std::collections::BTreeMap;

use jetstream::StreamConfig;
use jetstream::config::StreamSource;
use jetstream::stream::Position;
use stream_snapshot::Entry;
use stream_snapshot::legacy::{number, take};

use crate::inventory::{SourcePosition, StreamReplica};
use crate::raft::little_endian;

const VERSION: u8 = 1;

/// The last sequence that was copied from each source, by the source's key.
#[derive(Default)]
pub struct Positions {
    by_source: BTreeMap<String, Position>,
    /// The stream's first sequence that the positions do not reflect.
    next_seq: u64,
    /// The last sequence before `next_seq` that has left no record, and may have been a copy from any source.
    unrecorded_seq: u64,
    /// The sequence and time of each source's last recorded copy.
    copied_at: BTreeMap<String, (u64, i64)>,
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
            let (key, seq, identity) = (text(&mut input)?, number(&mut input)?, text(&mut input)?);
            by_source.insert(key, Position { seq, identity });
        }
        Ok(Positions {
            by_source,
            next_seq,
            ..Positions::default()
        })
    }

    /// Takes the position from a copied message, which counts even if the stream has removed it since.
    pub(crate) fn observe(&mut self, message: &Entry) {
        let header = wire::headers::get(&message.headers, "Nats-Stream-Source");
        let header = header.and_then(|header| std::str::from_utf8(header).ok());
        let is_new = message.seq >= self.next_seq;
        if message.seq > self.next_seq {
            self.unrecorded_seq = message.seq - 1;
        }
        self.next_seq = self.next_seq.max(message.seq + 1);
        if let Some(header) = header
            && let [origin, seq, filters, destinations, ref rest @ ..] =
                header.split(' ').collect::<Vec<_>>()[..]
            && let Ok(seq) = seq.parse()
        {
            let key = format!("{origin} {filters} {destinations}");
            // `sources.db` lacks the keys that were cut inside a function; see `finish`.
            let is_cut = destinations.rfind("{{") > destinations.rfind("}}");
            if !is_new && !is_cut {
                return;
            }
            self.copied_at
                .insert(key.clone(), (message.seq, message.time_ns));
            // Since 2.15, the origin's identity follows the original subject.
            let identity = rest.get(1).copied().unwrap_or_default().to_owned();
            self.by_source.insert(key, Position { seq, identity });
        }
    }

    /// The position that each source has certainly reached. `is_unchanged` means that the stream has had this
    /// configuration since its last recorded message.
    pub(crate) fn finish(
        &self,
        config: &StreamConfig,
        replica: &StreamReplica,
        is_unchanged: bool,
    ) -> BTreeMap<String, SourcePosition> {
        let before_first = config.first_seq.saturating_sub(1);
        let unrecorded = replica
            .state
            .last_seq
            .saturating_sub(self.next_seq.saturating_sub(1).max(before_first));
        let has_one_input = is_unchanged
            && config.sources.len() == 1
            && config.subjects.is_empty()
            && config.subject_delete_marker_ttl_ns == 0;
        let position = |source: &StreamSource| {
            let mut key = source.key();
            // nats-server cuts a destination such as `{{ wildcard(1) }}` at its first space when it records a position.
            if let Some((end, _)) = key.match_indices(' ').nth(2) {
                let is_alike = |it: &&StreamSource| it.key().starts_with(&key[..=end]);
                if config.sources.iter().filter(is_alike).count() == 1 {
                    key.truncate(end);
                }
            }
            let Position { mut seq, identity } =
                self.by_source.get(&key).cloned().unwrap_or_default();
            let copied = self.copied_at.get(&key).copied();
            let (copied_at, mut time_ns) = copied.unwrap_or((before_first, 0));
            // With one input, each message that has left no record has advanced the source by at least one.
            if has_one_input && unrecorded > 0 && (seq > 0 || source.opt_start_time.is_none()) {
                seq = seq
                    .max(source.opt_start_seq.saturating_sub(1))
                    .saturating_add(unrecorded);
                time_ns = replica.last_time_ns;
            }
            let is_exact = unrecorded == 0 && self.unrecorded_seq <= copied_at;
            let position = SourcePosition {
                seq,
                identity,
                is_exact,
                time_ns,
            };
            (source.key(), position)
        };
        config.sources.iter().map(position).collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_destination_with_spaces_keeps_its_position() {
        for destination in ["p.$1", "p.{{ wildcard(1) }}", "p.{{partition(3, 1)}}.$1"] {
            let source =
                json!({"name": "O", "subject_transforms": [{"src": "o.*", "dest": destination}]});
            let config: StreamConfig =
                serde_json::from_value(json!({"name": "S", "sources": [source]})).unwrap();
            let cut = destination.split(' ').next().unwrap();
            let headers = format!("NATS/1.0\r\nNats-Stream-Source: O 7 o.* {cut} o.a\r\n\r\n");
            // A cut key counts even if `sources.db` is newer than its message.
            let next_seq = if cut == destination { 0 } else { 2 };
            let mut positions = Positions {
                next_seq,
                ..Positions::default()
            };
            positions.observe(&Entry {
                seq: 1,
                headers: headers.into(),
                ..Entry::default()
            });
            let found = positions.finish(&config, &StreamReplica::default(), true);
            assert_eq!(found[&config.sources[0].key()].seq, 7, "{destination}");
        }
    }
}
