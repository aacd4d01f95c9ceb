//! Ending a connection with an error that its peer is told.

use std::sync::Arc;

use routing::connection::Connection;
use wire::{CloseReason, Error, encode};

/// Tells a client why, and ends its connection.
pub(crate) fn disconnect(client: &Arc<Connection>, error: &Error, reason: CloseReason) {
    if let Some(text) = error.text().filter(|_| !client.is_mqtt()) {
        client.send(text.len(), |out| encode::err(out, &text));
    }
    client.flush();
    client.close(reason);
}

/// The same with the error's own close reason.
pub(crate) fn fail(connection: &Arc<Connection>, error: Error) {
    disconnect(connection, &error, error.close_reason());
}
