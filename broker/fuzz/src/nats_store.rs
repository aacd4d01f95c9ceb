//! The files of nats-server's store, below their checksums. Every parser gets the whole input.

use bytes::Bytes;
use nats_store::catalog::Catalog;
use nats_store::raft::{self, Item};
use nats_store::sources::Positions;
use nats_store::{consumer, stream_log};
use serde_json::json;
use stream_snapshot::legacy::{Block, Checksum, Index, consumer_config};

/// A short index can describe very many sequences.
const RANGES_MAX: usize = 10_000;

pub fn check(input: &[u8]) {
    check_index(input);
    check_block(input);
    consumer_config(input).ok();
    Positions::parse(input).ok();
    raft::parse_snapshot(input).ok();
    let logged = raft::parse_record(input).map(|(_, items)| items);
    let direct = [Item::Snapshot(input), Item::Command(input)];
    let (mut catalog, mut decoder) = (Catalog::default(), stream_log::Decoder::default());
    let mut consumers = ["explicit", "all", "none"]
        .map(|policy| (None, json!({"ack_policy": policy, "max_deliver": 3})));
    for item in logged.unwrap_or_default().into_iter().chain(direct) {
        catalog.apply(item).ok();
        decoder.decode(item).ok();
        for (state, config) in &mut consumers {
            consumer::apply(state, config, item).ok();
        }
    }
}

fn check_index(input: &[u8]) {
    let Ok(index) = Index::parse(input) else {
        return;
    };
    let (last_seq, mut previous) = (index.last_seq(), 0);
    assert!(index.blocks().all(|(_, seq)| seq <= last_seq));
    for range in index.removals().take(RANGES_MAX) {
        assert!(
            previous < *range.start() && *range.end() <= last_seq,
            "{range:?} after {previous}"
        );
        previous = *range.end();
    }
}

/// The input as a block, and as one record with a right length and checksum.
fn check_block(input: &[u8]) {
    let mut blocks = vec![input.to_vec()];
    if let Some((head, body)) = input.split_first_chunk::<18>() {
        let has_headers = head[0] & 1 == 1;
        let subject_bytes = usize::from(u16::from_le_bytes([head[16], head[17]])).min(body.len());
        let (subject, rest) = body.split_at(subject_bytes);
        let content = rest
            .get(if has_headers { 4 } else { 0 }..)
            .unwrap_or_default();
        let checksum = Checksum::new("S-1").of(&[&head[..16], subject, content].concat());
        let length = (input.len() as u32 + 12) | u32::from(has_headers) << 31;
        blocks.push([&length.to_le_bytes()[..], input, &checksum].concat());
    }
    for content in blocks {
        let mut block = Block::new(Bytes::from(content), Checksum::new("S-1"));
        while let Ok(Some(_)) = block.next_record() {}
    }
}
