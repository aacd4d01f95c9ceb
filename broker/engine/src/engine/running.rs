//! The engine of a server whose JetStream can be turned on and off.

use std::sync::Arc;

use parking_lot::RwLock;

use crate::Engine;

/// Where everybody else of a server finds its engine while JetStream is on. Cheap to clone. Who keeps the engine
/// longer than for one piece of work keeps its files from being closed.
#[derive(Clone, Default)]
pub struct Running(Arc<RwLock<Option<Engine>>>);

impl Running {
    /// The engine, if JetStream is on.
    pub fn get(&self) -> Option<Engine> {
        self.0.read().clone()
    }

    /// Cheaper than [`Running::get`], for work that does not block.
    pub(super) fn with<T>(&self, work: impl FnOnce(&Engine) -> T) -> Option<T> {
        self.0.read().as_ref().map(work)
    }

    /// Shows another engine, or none.
    pub fn set(&self, engine: Option<Engine>) {
        *self.0.write() = engine;
    }
}
