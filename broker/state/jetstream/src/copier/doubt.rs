//! Checks whether a mirror's origin still has the history that the mirror copied, after either of them was restored.
//!
//! The origin is read from the time of the mirror's last message up to the mirror's position. A newer message at an
//! already copied sequence shows that the histories differ. Finding no such message proves nothing, because the origin
//! may have removed it.

/// The mirror's position and last message, with which the origin's messages are compared.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Trace {
    pub position: u64,
    /// The sequence of the last message that the mirror still holds.
    pub held: Option<u64>,
    /// The time of the last message that the mirror ever stored; 0 if there was none.
    pub stored_ns: i64,
}

/// The evidence about an origin that may have been replaced.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Doubt {
    /// When the origin was created, if it replaced the one that the mirror copied.
    pub replaced_ns: Option<i64>,
    /// The origin's messages from before this time come from the stream that the mirror copied.
    pub inherited_before_ns: i64,
    /// The origin is followed unless a message contradicts the mirror.
    pub is_credible: bool,
}

impl Doubt {
    pub(super) fn is_contradicted_by(&self, trace: Trace, seq: u64, time_ns: i64) -> bool {
        // A restored mirror has no record of the messages that were removed from it before its backup.
        let is_held = trace.held.is_some_and(|held| seq <= held);
        let is_new = self.replaced_ns.is_some_and(|ns| time_ns > ns);
        time_ns > trace.stored_ns && (is_held || seq <= trace.position && is_new)
    }

    /// Whether a message confirms the mirror's history. It does if it is the mirror's last message, or if it is at or
    /// after the mirror's position and comes from the stream that the mirror copied.
    pub(super) fn is_answered_by(&self, trace: Trace, seq: u64, time_ns: i64) -> bool {
        let is_last = time_ns == trace.stored_ns && seq >= trace.held.unwrap_or(0);
        let is_inherited = (trace.stored_ns..self.inherited_before_ns).contains(&time_ns);
        is_last || seq >= trace.position && is_inherited
    }
}
