//! Writes the last output of a closed connection, and ends its stream.

use std::{future::poll_fn, pin::pin, task::Poll};

use routing::batch;
use tokio::{io::AsyncWrite, net::TcpStream, time::timeout};
use wire::CloseReason;

use super::{Driver, Protocol, socket::write_through};
use crate::{linger, transport::Transport};

impl<P: Protocol> Driver<P> {
    /// Writes the final output of a connection. It does not wait for a peer that is not reading, except at server
    /// shutdown, when pending output gets a short time to drain.
    pub(super) async fn flush_on_close(&mut self) {
        batch::run(|| self.protocol.write_final_output());
        let reason = self.connection.close_reason();
        self.connection.flush();
        if reason == CloseReason::ServerShutdown {
            // Boxed, to keep the future of a live connection small.
            Box::pin(timeout(linger::TIMEOUT, self.write_all()))
                .await
                .ok();
        }
        if let Some(transport) = &mut self.transport {
            let _ = poll_fn(|cx| {
                let written = write_through(&self.connection, transport, None, cx);
                transport.queue_close(reason);
                let _ = pin!(&mut *transport).poll_flush(cx);
                Poll::Ready(written)
            })
            .await;
        }
    }

    /// Writes all pending output, without a timeout, unless the peer is gone.
    async fn write_all(&mut self) {
        poll_fn(|cx| {
            self.connection.register(cx.waker());
            if self.write(cx).is_err() {
                return Poll::Ready(());
            }
            if self.connection.out.lock().pending() == 0 {
                return match &mut self.transport {
                    Some(transport) => pin!(transport).poll_flush(cx).map(drop),
                    None => Poll::Ready(()),
                };
            }
            // A concurrent writer does not wake this task when it is done.
            if !self.connection.is_blocked() {
                cx.waker().wake_by_ref();
            }
            Poll::Pending
        })
        .await;
    }
}

/// Whether the close reason implies that the peer cannot receive any more output.
pub(super) fn is_peer_unreachable(reason: CloseReason) -> bool {
    use CloseReason::*;
    matches!(
        reason,
        ClientClosed
            | ReadError
            | WriteError
            | SlowConsumerPendingBytes
            | SlowConsumerWriteDeadline
    )
}

pub(super) async fn close_gracefully(socket: Option<TcpStream>, transport: Option<Transport>) {
    if let Some(mut socket) = socket {
        linger::close_gracefully(&mut socket).await;
    }
    if let Some(mut transport) = transport {
        linger::close_gracefully(&mut transport).await;
    }
}
