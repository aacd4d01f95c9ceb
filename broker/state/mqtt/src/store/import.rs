//! Writes sessions and messages from elsewhere into a stream on which no store is running.

use super::record::{EdgeProgress, Entry, Position, Session};
use super::{Commit, Log};
use crate::session::Filter;

/// Its caller commits what [`Importer::take`] returns, in order, and waits until that is applied before it goes on.
pub struct Importer {}

impl Importer {
    /// Fails if the stream has a malformed record.
    pub fn new(_log: &dyn Log, _now_ms: u64) -> Result<Importer, &'static str> {
        unimplemented!()
    }

    /// Stores a packed message once, for any number of entries.
    pub fn message(&mut self, _packed: &[u8], _expires_ms: Option<u64>) -> Position {
        unimplemented!()
    }

    /// Retains a packed message, in place of any other on its subject.
    pub fn retained(&mut self, _packed: &[u8], _expires_ms: Option<u64>) {
        unimplemented!()
    }

    /// Adds a session, whose queue is in `listed` and whose flights are in `progress`. Their positions are those from
    /// [`Importer::message`]. The importer sets the cursor, the starts of the subscriptions and the time of absence, and
    /// counts the session as a member of its groups. Each client id may be added once.
    ///
    /// If the stream has a session with this client id, the new one takes over its backlog and its other subscriptions,
    /// unless both have users and these differ. Then the new one replaces it.
    pub fn session(&mut self, _log: &dyn Log, _session: Session) {
        unimplemented!()
    }

    /// Adds a message to the backlog of a shared subscription.
    pub fn shared(&mut self, _log: &dyn Log, _filter: &Filter, _entry: Entry) {
        unimplemented!()
    }

    /// Adds an edge, so that its connections continue.
    pub fn edge(&mut self, _id: u64, _progress: EdgeProgress) {
        unimplemented!()
    }

    /// Whether it is time to [take](Importer::take) a commit.
    pub fn is_full(&self) -> bool {
        unimplemented!()
    }

    pub fn take(&mut self) -> Commit {
        unimplemented!()
    }

    /// The last commits. The very last writes [`INTEREST`](super::log::INTEREST), which marks the import as complete.
    pub fn finish(self) -> Vec<Commit> {
        unimplemented!()
    }
}
