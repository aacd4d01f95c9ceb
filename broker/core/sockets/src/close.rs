//! Closing a connection with an error that is sent to its peer.

use std::sync::Arc;

use routing::connection::Connection;
use wire::{CloseReason, Error, encode};

/// Sends the error to a client and closes its connection.
pub(crate) fn disconnect(client: &Arc<Connection>, error: &Error, reason: CloseReason) {
    if let Some(text) = error.text().filter(|_| !client.is_mqtt()) {
        client.send(text.len(), |out| encode::err(out, &text));
    }
    client.flush();
    client.close(reason);
}

/// Like [`disconnect`], with the error's own close reason.
pub(crate) fn fail(connection: &Arc<Connection>, error: Error) {
    disconnect(connection, &error, error.close_reason());
}

/// The line that reports an error to a peer without a session.
pub(crate) fn error_line(error: &Error) -> Vec<u8> {
    let mut line = Vec::new();
    encode::err(&mut line, &error.text().unwrap_or_default());
    line
}
