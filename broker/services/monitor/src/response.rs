//! Encodes pages for HTTP and for the system account, within the broker's free memory.

use std::io::{self, Write};

use budget::{Holding, Purpose, Reason};
use serde::Serialize;

use crate::Sources;

/// The account name under which metrics show the memory of responses.
const ACCOUNT: &str = "(monitoring)";
/// A response up to this size is neither charged nor refused.
const UNCHARGED_BYTES: u64 = 1 << 20;
const CHARGE_STEP_BYTES: u64 = 64 << 10;
/// However full the pool is, all responses together may take its size divided by this.
const POOL_PER_RESPONSES: u64 = 16;

/// A page as JSON. It is charged to the pool until it is dropped.
pub struct Encoded {
    pub bytes: Vec<u8>,
    memory: Holding,
}

impl Encoded {
    /// Fails if all responses would then take more than half of the free memory. The other half is for a copy, which is made when
    /// the buffer grows or is published.
    pub fn new(
        sources: &Sources,
        page: &impl Serialize,
        is_indented: bool,
    ) -> serde_json::Result<Encoded> {
        let share = sources.hub.router.memory().share(ACCOUNT);
        let (bytes, memory) = (Vec::new(), share.holding(Purpose::Queues));
        let mut encoded = Encoded { bytes, memory };
        match is_indented {
            true => serde_json::to_writer_pretty(&mut encoded, page)?,
            false => serde_json::to_writer(&mut encoded, page)?,
        }
        Ok(encoded)
    }
}

impl Write for Encoded {
    fn write(&mut self, part: &[u8]) -> io::Result<usize> {
        let size = (self.bytes.len() + part.len()) as u64;
        if size > self.memory.amount().max(UNCHARGED_BYTES) {
            self.memory.set(size + CHARGE_STEP_BYTES);
            let (share, reason) = (self.memory.share(), Reason::MonitoringResponse);
            let (pool, total) = (share.pool(), share.used(Purpose::Queues));
            if total > pool.free().max(pool.limit() / POOL_PER_RESPONSES) {
                pool.share(sockets::SERVER_ACCOUNT).refuse(reason, 1);
                let text = format!("{}; {}", reason.cause(), reason.remedy());
                return Err(io::Error::other(text));
            }
        }
        self.bytes.write(part)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl AsRef<[u8]> for Encoded {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
