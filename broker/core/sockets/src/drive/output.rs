//! Writes the output that publishers could not write directly, and limits what the kernel holds of it.

use std::{
    io,
    task::{Context, Poll},
};

use super::{Driver, Protocol, socket::write_through};

impl<P: Protocol> Driver<P> {
    pub(super) fn write(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        if self.socket_limit.follows_rate(&self.unsent_limit) && self.connection.is_blocked() {
            let age_ms = self.connection.age_ms();
            let sent_bytes = self.sent_bytes();
            if (self.socket_limit).update(&self.unsent_limit, age_ms, sent_bytes) {
                self.limit_unsent();
            }
        }
        if let Some(transport) = &mut self.transport {
            return write_through(&self.connection, transport, self.socket_limit.bytes(), cx);
        }
        while self.connection.is_blocked() {
            let ready = self
                .socket
                .as_ref()
                .map(|socket| socket.poll_write_ready(cx));
            match ready {
                Some(Poll::Ready(ready)) => ready?,
                Some(Poll::Pending) | None => return Ok(()),
            }
            self.connection.unblock();
            self.connection.flush();
        }
        Ok(())
    }

    pub(super) fn follow_unsent_limit(&mut self) {
        let is_full = self.connection.is_blocked();
        let sent_bytes = self.sent_bytes();
        (self.socket_limit).follow(&self.unsent_limit, is_full, sent_bytes);
        self.limit_unsent();
    }

    /// The bytes that the socket has taken, after any compression.
    fn sent_bytes(&mut self) -> u64 {
        if let Some(tcp) = self.transport_socket() {
            return tcp.written_bytes();
        }
        let out = self.connection.out.lock();
        out.offset() - out.pending() as u64
    }

    fn limit_unsent(&mut self) {
        let bytes = self.socket_limit.bytes();
        if let Some(tcp) = &self.socket {
            tcp.limit_unsent(bytes);
        } else if let Some(tcp) = self.transport_socket() {
            tcp.limit_unsent(bytes);
        }
    }
}
