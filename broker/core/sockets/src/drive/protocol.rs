//! What the driver and the session of a connection ask of each other.

use std::{future::Future, time::Duration};

use wire::ConnectOptions;

use super::InboundBudget;

/// The driver's next action, as requested by a session.
pub(crate) enum Next {
    /// More bytes: the buffer must hold at least this many.
    Read { needed: usize },
    /// A login with these options; then the rest of the buffer.
    Login(Box<ConnectOptions>),
    /// A login without CONNECT; then the rest of the buffer.
    ImplicitLogin,
    /// Nothing is read until [`Protocol::events`] resumes reading; then the rest of the buffer.
    Pause,
    /// A delay, during which the connection is written but not read; then the rest of the buffer.
    Wait(Duration),
    /// A wait for the queue that the last message has filled, if any; then the rest of the buffer.
    Backpressure,
    /// The connection closes.
    Close,
}

/// The protocol of one kind of connection.
pub(crate) trait Protocol: Send {
    fn inbound_budget(&self) -> InboundBudget<'_>;
    /// Processes every complete operation in `buf`. Returns the number of bytes consumed.
    fn process(&mut self, buf: &[u8]) -> (usize, Next);
    /// `options` is `None` if the client sent no CONNECT and was not required to.
    fn login(
        &mut self,
        options: Option<Box<ConnectOptions>>,
    ) -> impl Future<Output = Result<(), Next>> + Send;
    fn reauthenticate(&mut self) -> impl Future<Output = Result<(), Next>> + Send;
    /// Called when the server's limits may have changed.
    fn refresh_limits(&mut self);
    fn end(&mut self);
    /// Whether this connection is stalled when its subscribers are far behind.
    fn stalls_on_slow_consumers(&self) -> bool;
    /// Handles events that do not come from the socket; see [`routing::connection::signal::EVENTS`].
    /// Returns whether reading is paused.
    fn events(&mut self) -> bool {
        false
    }
    /// Whether events that were deferred because the socket was full can be handled now.
    fn has_events(&self) -> bool {
        false
    }
    /// The memory that those events hold.
    fn deferred_bytes(&self) -> usize {
        0
    }
    /// Called once the connection is closed, to append the final output for its peer.
    fn write_final_output(&mut self) {}
}
