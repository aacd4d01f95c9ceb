//! Detects that flow control replies do not reach the origin, because it keeps waiting for one that was already sent.

use bytes::Bytes;

/// After this many consecutive heartbeats that report a stall, the flow control replies count as lost.
const COMPLAINTS: u32 = 3;

/// The last flow control reply that was sent, and how often the origin has since reported that it waits for
/// it.
#[derive(Debug, Default)]
pub(super) struct Stall(Option<(Bytes, u32)>);

impl Stall {
    /// Records that a flow control reply was sent to `subject`.
    pub(super) fn answered(&mut self, subject: &Bytes) {
        if self.0.as_ref().is_none_or(|(last, _)| last != subject) {
            self.0 = Some((subject.clone(), 0));
        }
    }

    /// Records that the origin still waits for a reply to `subject`. Returns true once the replies count as lost.
    pub(super) fn complained(&mut self, subject: &Bytes) -> bool {
        match &mut self.0 {
            Some((last, complaints)) if last == subject => {
                *complaints += 1;
                *complaints >= COMPLAINTS
            }
            _ => false,
        }
    }

    /// Records that the origin has resumed.
    pub(super) fn over(&mut self) {
        self.0 = None;
    }
}
