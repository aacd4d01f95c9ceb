//! Runs a connection's login, and cancels it if the connection closes.

use std::{
    future::{Future, poll_fn},
    sync::atomic::Ordering,
    task::Poll,
    time::Duration,
};

use routing::{
    connection::{Connection, signal},
    delivery::OriginKind,
};
use wire::{CloseReason, ConnectOptions};

use super::{Driver, Next, Protocol};
use crate::stream::Tcp;

/// A login that has taken this long is cancelled if its peer has closed the socket. A quicker one is answered, since a
/// script may close only its sending side.
const ABANDONED_LOGIN: Duration = Duration::from_secs(1);

impl<P: Protocol> Driver<P> {
    pub(super) async fn login(&mut self, options: Option<Box<ConnectOptions>>) -> Result<(), Next> {
        let claim_changes = self.claim_changes.load(Ordering::Acquire);
        let has_more = !matches!(&self.leftover[..], b"" | b"PING\r\n");
        let socket = self.socket.as_deref().filter(|_| !has_more);
        unless_closed(&self.connection, socket, self.protocol.login(options)).await?;
        // If claims changed during the login, it may have been verified against the old ones. The connection was not in
        // its account yet, so the change did not reauthenticate it.
        let has_account = matches!(self.connection.kind, OriginKind::Client | OriginKind::Leaf);
        if has_account && self.claim_changes.load(Ordering::Acquire) != claim_changes {
            self.connection.signal(signal::REAUTHENTICATE);
        }
        Ok(())
    }
}

/// Runs a login, which may wait long for another service. Cancels it if the connection is closed or the peer closes
/// `socket`.
pub(super) async fn unless_closed(
    connection: &Connection,
    socket: Option<&Tcp>,
    login: impl Future<Output = Result<(), Next>>,
) -> Result<(), Next> {
    let closed = poll_fn(|cx| {
        connection.register(cx.waker());
        match connection.is_closed() {
            true => Poll::Ready(()),
            false => Poll::Pending,
        }
    });
    let abandoned = async {
        tokio::time::sleep(ABANDONED_LOGIN).await;
        match socket {
            Some(tcp) if tcp.stream.peek(&mut [0]).await.unwrap_or(0) == 0 => {}
            _ => std::future::pending().await,
        }
    };
    tokio::select! {
        biased;
        () = closed => Err(Next::Close),
        outcome = login => outcome,
        () = abandoned => {
            connection.close(CloseReason::ClientClosed);
            Err(Next::Close)
        }
    }
}
