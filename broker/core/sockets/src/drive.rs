//! The task of one connection: polls its socket, reads, and writes the output that publishers could not write directly.

mod backpressure;
mod closing;
mod input;
mod login;
mod memory;
mod output;
mod pacing;
mod protocol;
mod socket;
mod waiting;

use std::{
    future::{Future, poll_fn},
    io::{self, ErrorKind},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll, ready},
};

use routing::{
    batch,
    connection::{Connection, NewConnection, Socket, signal},
};
use tokio::{net::TcpStream, time::Sleep};
use wire::{CloseReason, ConnectOptions};

use self::{
    backpressure::{PausedSubscriptions, Waiter},
    closing::{close_gracefully, is_peer_unreachable},
    login::unless_closed,
    memory::Charges,
    pacing::Pacing,
};
pub(crate) use self::{
    memory::InboundBudget,
    protocol::{Next, Protocol},
};
use crate::{
    linger::OpenConnection,
    panics::PanicCounter,
    shared::Shared,
    stream::{AsyncStream, Tcp},
    transport::Transport,
    unsent::{SocketLimit, UnsentLimit},
};

/// The read size before a login, under a rate limit, and while memory is short. The rest of a longer operation is read
/// only once it has been charged to the account.
const SMALL_READ_BYTES: usize = 4 * 1024;
/// Reads per turn, before the task yields to other connections.
const READS_PER_TURN: usize = 2;

/// The reason a turn ended without waiting for the socket.
enum Turn {
    Login(Option<Box<ConnectOptions>>),
    Reauthenticate,
    End,
}

/// A new connection and the source that its task reads from: the plain socket or a transport.
pub(crate) struct Endpoint {
    pub connection: Arc<Connection>,
    socket: Option<Arc<Tcp>>,
    transport: Option<Transport>,
}

impl Endpoint {
    pub fn new(
        mut new: NewConnection,
        socket: Option<TcpStream>,
        transport: Option<Transport>,
    ) -> Endpoint {
        let socket = socket.map(|socket| Arc::new(Tcp::new(socket)));
        new.socket = socket.clone().map(|socket| socket as Arc<dyn Socket>);
        Endpoint {
            connection: Connection::new(new),
            socket,
            transport,
        }
    }
}

pub(crate) struct Driver<P> {
    connection: Arc<Connection>,
    protocol: P,
    socket: Option<Arc<Tcp>>,
    transport: Option<Transport>,
    /// The beginning of an operation whose rest has not arrived.
    leftover: Vec<u8>,
    /// Bytes `leftover` must grow to before parsing it again makes sense.
    needed: usize,
    pacing: Pacing,
    /// `leftover` may hold complete operations, and must be processed before the next read.
    unread: bool,
    is_paused: bool,
    /// Nothing is read until it has elapsed.
    waiting: Option<Pin<Box<Sleep>>>,
    /// Nothing is read until the queue that this waiter polls has room.
    waiter: Option<Box<Waiter>>,
    /// Created when a link first needs it.
    paused_subscriptions: Option<Arc<PausedSubscriptions>>,
    charges: Charges,
    claim_changes: Arc<AtomicU64>,
    unsent_limit: Arc<UnsentLimit>,
    socket_limit: SocketLimit,
    panics: Arc<PanicCounter>,
    open: OpenConnection,
}

impl<P: Protocol> Driver<P> {
    pub fn new(endpoint: Endpoint, protocol: P, shared: &Shared) -> Driver<P> {
        Driver {
            socket_limit: SocketLimit::new(endpoint.connection.kind),
            connection: endpoint.connection,
            protocol,
            socket: endpoint.socket,
            transport: endpoint.transport,
            leftover: Vec::new(),
            needed: 0,
            pacing: Pacing::new(),
            unread: false,
            is_paused: false,
            waiting: None,
            waiter: None,
            paused_subscriptions: None,
            charges: Charges::new(&shared.anonymous_share),
            claim_changes: shared.claim_changes.clone(),
            unsent_limit: shared.unsent_limit.clone(),
            panics: shared.panics.clone(),
            open: shared.open.register(),
        }
    }

    pub fn connection(&self) -> &Arc<Connection> {
        &self.connection
    }

    /// Starts with bytes that were read before this driver existed.
    pub fn with_leftover(mut self, leftover: Vec<u8>) -> Driver<P> {
        self.unread = !leftover.is_empty();
        self.leftover = leftover;
        self
    }

    /// Runs the connection until it closes. A panic closes only this connection.
    pub async fn run(mut self) {
        let panics = self.panics.clone();
        if panics.contain_task(self.turns()).await.is_none() {
            tracing::error!(cid = self.connection.id, "connection closed after a panic");
            self.connection.close(CloseReason::InternalError);
        }
        panics.contain_task(self.flush_on_close()).await;
        panics.contain(|| batch::run(|| self.protocol.end()));
        // All output is written. The kernel delivers it even if this process exits now.
        drop(self.open);
        self.connection.release();
        let socket = self.socket.and_then(Arc::into_inner).map(|tcp| tcp.stream);
        if !is_peer_unreachable(self.connection.close_reason()) {
            // Boxed, to keep the future of a live connection small.
            let end = Box::pin(close_gracefully(socket, self.transport));
            panics.contain_task(end).await;
        }
    }

    async fn turns(&mut self) {
        self.follow_unsent_limit();
        loop {
            let turn = poll_fn(|cx| self.charged_turn(cx)).await;
            let outcome = match turn {
                Turn::Login(options) => Box::pin(self.login(options)).await,
                Turn::Reauthenticate => {
                    let login = self.protocol.reauthenticate();
                    Box::pin(unless_closed(&self.connection, None, login)).await
                }
                Turn::End => break,
            };
            self.connection.flush();
            if outcome.is_err() {
                break;
            }
            if let InboundBudget::Account(share) | InboundBudget::RateLimited(share) =
                self.protocol.inbound_budget()
            {
                self.charges.move_to(share, &self.connection);
            }
        }
    }

    fn charged_turn(&mut self, cx: &mut Context<'_>) -> Poll<Turn> {
        let turn = self.turn(cx);
        let is_metered = self.protocol.inbound_budget().is_metered();
        let transport = self.transport.as_ref().filter(|_| is_metered);
        let memory = transport.map(Transport::memory).unwrap_or_default();
        let memory = memory.with_buffered(self.protocol.deferred_bytes());
        self.charges.hold_layers(&self.connection, memory);
        turn
    }

    fn turn(&mut self, cx: &mut Context<'_>) -> Poll<Turn> {
        self.connection.register(cx.waker());
        if self.connection.is_closed() {
            return Poll::Ready(Turn::End);
        }
        let signals = self.connection.take_signals();
        if signals & signal::REFRESH_LIMITS != 0 {
            self.protocol.refresh_limits();
            self.follow_unsent_limit();
        }
        if signals & signal::RETRY_WRITE != 0 {
            if let Some(tcp) = &self.socket {
                tcp.retry_writes();
            } else if let Some(tcp) = self.transport_socket() {
                tcp.retry_writes();
            }
        }
        if signals & signal::REAUTHENTICATE != 0 {
            if signals & signal::EVENTS != 0 {
                self.connection.signal(signal::EVENTS);
            }
            return Poll::Ready(Turn::Reauthenticate);
        }
        if let Err(error) = self.write(cx) {
            self.close_on_io_error(CloseReason::WriteError, &error);
            return Poll::Ready(Turn::End);
        }
        if signals & signal::EVENTS != 0 || self.protocol.has_events() {
            self.is_paused = batch::run(|| self.protocol.events());
            if self.connection.is_closed() {
                return Poll::Ready(Turn::End);
            }
        }
        for _ in 0..READS_PER_TURN {
            if self.is_paused {
                return Poll::Pending;
            }
            while let Some(waiting) = &mut self.waiting {
                ready!(waiting.as_mut().poll(cx));
                self.waiting = None;
                self.wait_for_queue();
            }
            let step = if self.unread {
                self.process_leftover()
            } else {
                let read = self.read(cx);
                // Links only: a proxy's WebSocket pings must not keep a dead client alive.
                if read.is_pending()
                    && self.connection.liveness.is_some()
                    && self.transport_socket().is_some_and(Tcp::take_has_read)
                {
                    self.record_activity();
                }
                if read.is_pending()
                    && self.charges.is_stalled(
                        self.protocol.inbound_budget(),
                        &self.connection,
                        self.needed > 0,
                        cx,
                    )
                {
                    self.connection.out.lock().lacked_memory = true;
                    self.connection.close(CloseReason::StaleConnection);
                    return Poll::Ready(Turn::End);
                }
                ready!(read)
            };
            match step {
                Ok(Step::Done) => {}
                Ok(Step::EndTurn(turn)) => return Poll::Ready(turn),
                Err(error) => {
                    self.close_on_io_error(CloseReason::ReadError, &error);
                    return Poll::Ready(Turn::End);
                }
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    fn transport_socket(&mut self) -> Option<&mut Tcp> {
        self.transport.as_mut()?.tcp()
    }

    fn close_on_io_error(&self, reason: CloseReason, error: &io::Error) {
        let reason = match error.kind() {
            ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset => CloseReason::ClientClosed,
            _ => reason,
        };
        self.connection.close(reason);
    }

    fn record_activity(&self) {
        self.connection
            .last_in_ms
            .store(self.connection.age_ms(), Ordering::Relaxed);
    }
}

enum Step {
    Done,
    EndTurn(Turn),
}
