//! Leases: keys that stay reserved for a worker although their message is no longer pending.

use std::collections::{BTreeMap, BTreeSet};

use crate::codec::{Damaged, Reader, Writer};
use crate::consumer::progress::{Lease, sequence};

/// Estimated memory of a lease, without its key. It takes less when encoded.
const LEASE_BYTES: u64 = 128;
/// Once leases use this many bytes, no new messages are delivered, so that the state still fits into one command.
const MAX_BYTES: u64 = 16 << 20;

/// A consumer's leases, by the stream sequence of the worker's message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leases {
    by_seq: BTreeMap<u64, Lease>,
    by_end: BTreeSet<(i64, u64)>,
    key_bytes: u64,
}

impl Leases {
    pub fn all(&self) -> &BTreeMap<u64, Lease> {
        &self.by_seq
    }

    /// The end and the sequence of the lease that ends first.
    pub fn next_end(&self) -> Option<(i64, u64)> {
        self.by_end.first().copied()
    }

    pub(super) fn memory_bytes(&self) -> u64 {
        self.by_seq.len() as u64 * LEASE_BYTES + self.key_bytes
    }

    pub fn is_full(&self) -> bool {
        self.memory_bytes() >= MAX_BYTES
    }

    pub(super) fn set(&mut self, stream_seq: u64, lease: Option<Lease>) {
        if let Some(former) = self.by_seq.remove(&stream_seq) {
            self.by_end.remove(&(former.until_ns, stream_seq));
            self.key_bytes -= former.lane.len() as u64;
        }
        if let Some(lease) = lease {
            self.by_end.insert((lease.until_ns, stream_seq));
            self.key_bytes += lease.lane.len() as u64;
            self.by_seq.insert(stream_seq, lease);
        }
    }

    pub(super) fn encode(&self, out: &mut Writer) {
        out.u64(self.by_seq.len() as u64);
        for (&stream_seq, lease) in &self.by_seq {
            out.u64(stream_seq);
            Lease::write(out, lease);
        }
    }

    /// Decodes the leases. Memory use is proportional to the size of the input.
    pub(super) fn decode(input: &mut Reader) -> Result<Leases, Damaged> {
        let mut leases = Leases::default();
        for _ in 0..input.count(usize::MAX, "lease count")? {
            leases.set(sequence(input)?, Some(Lease::read(input)?));
        }
        Ok(leases)
    }
}
