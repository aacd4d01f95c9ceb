//! Tells mirrors whether their origin is a stream of this cluster that promises linearizable reads.

use parking_lot::Mutex;
use replicas::meta::MetaState;
use tokio::sync::watch;

use super::{MetaGroup, StreamKey};

/// One entry for each mirror that this server leads.
#[derive(Default)]
pub(super) struct Watchers(Mutex<Vec<(StreamKey, watch::Sender<bool>)>>);

fn needs_fresh_reads(meta: &MetaState, (account, name): &StreamKey) -> bool {
    meta.stream(account, name)
        .is_some_and(|stream| !stream.config.allows_stale_reads())
}

impl Watchers {
    /// Wakes only the watchers whose answer has changed, so that idle mirrors stay idle.
    pub(super) fn update(&self, meta: &MetaState) {
        self.0.lock().retain(|(key, sender)| {
            let current = needs_fresh_reads(meta, key);
            sender.send_if_modified(|known| std::mem::replace(known, current) != current);
            !sender.is_closed()
        });
    }
}

impl MetaGroup {
    /// Watches whether this cluster has the stream, and the stream does not allow stale reads.
    pub fn watch_fresh_reads(&self, key: StreamKey) -> watch::Receiver<bool> {
        self.read(|meta| {
            let (sender, receiver) = watch::channel(needs_fresh_reads(meta, &key));
            let mut watchers = self.fresh_reads.0.lock();
            watchers.retain(|(_, sender)| !sender.is_closed());
            watchers.push((key, sender));
            receiver
        })
    }
}
