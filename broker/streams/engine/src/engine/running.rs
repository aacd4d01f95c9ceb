//! The engine of a server whose JetStream can be turned on and off.

use std::sync::Arc;

use parking_lot::RwLock;

use crate::Engine;

/// A shared handle through which the rest of the server reaches the engine while JetStream is on. Cheap to clone. Do
/// not hold an engine beyond one operation, because that keeps its files open.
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

    /// Replaces the engine; `None` means that JetStream is off.
    pub fn set(&self, engine: Option<Engine>) {
        *self.0.write() = engine;
    }
}
