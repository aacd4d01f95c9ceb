//! A NATS connection that reads and writes only when the test asks it to.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpStream, ToSocketAddrs};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::ClientConfig;

use crate::DEADLINE;
use crate::frame::{self, Frame, Message};

const PING: &[u8] = b"PING\r\n";
/// The least free space in the buffer before a read.
const READ_BYTES: usize = 8192;
/// How much of a malformed frame a failure shows.
const SHOWN_BYTES: usize = 500;

/// Any byte stream, for connections that may or may not use TLS.
pub trait Transport: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> Transport for T {}

/// For handshakes, exact bytes and clients that stall. A read panics after [`DEADLINE`].
pub struct Connection<S = TcpStream> {
    stream: S,
    unread: Vec<u8>,
    deadline: Duration,
}

/// The server's output up to a `PONG`.
#[derive(Debug, Default)]
pub struct Exchange {
    pub messages: Vec<Message>,
    /// The `-ERR` lines.
    pub errors: Vec<String>,
}

impl Connection {
    /// Connects to a loopback port. `INFO` is still to be read.
    pub async fn connect(port: u16) -> Connection {
        let connection = Connection::open(("127.0.0.1", port)).await;
        connection.unwrap_or_else(|error| panic!("connecting to port {port}: {error}"))
    }

    pub async fn open(address: impl ToSocketAddrs) -> io::Result<Connection> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Connection::new(stream))
    }
}

impl<S: AsyncRead + Unpin> Connection<S> {
    pub fn new(stream: S) -> Connection<S> {
        Connection {
            stream,
            unread: Vec::new(),
            deadline: DEADLINE,
        }
    }

    /// For a service that may be idle for any time.
    pub fn without_deadline(mut self) -> Connection<S> {
        self.deadline = Duration::MAX;
        self
    }

    /// Discards the buffered input.
    pub fn into_stream(self) -> S {
        self.stream
    }

    pub fn has_buffered_input(&self) -> bool {
        !self.unread.is_empty()
    }

    /// Reads more input; false if the connection was closed or reset.
    async fn fill(&mut self) -> bool {
        self.unread.reserve(READ_BYTES);
        let read = timeout(self.deadline, self.stream.read_buf(&mut self.unread)).await;
        let read = read.unwrap_or_else(|_| panic!("no bytes in time, have {:?}", self.text()));
        matches!(read, Ok(1..))
    }

    fn text(&self) -> String {
        String::from_utf8_lossy(&self.unread).into_owned()
    }

    /// The next bytes are exactly these.
    pub async fn expect(&mut self, bytes: impl AsRef<[u8]>) {
        let bytes = bytes.as_ref();
        self.skip_pings(bytes);
        while self.unread.len() < bytes.len() {
            if !bytes.starts_with(&self.unread) || !self.fill().await {
                break;
            }
            self.skip_pings(bytes);
        }
        let expected = String::from_utf8_lossy(bytes);
        assert!(
            self.unread.starts_with(bytes),
            "expected {expected:?}, got {:?}",
            self.text()
        );
        self.unread.drain(..bytes.len());
    }

    /// On a slow machine, the server's own `PING` may arrive between any two lines.
    fn skip_pings(&mut self, expected: &[u8]) {
        let mut line = 0;
        while line < expected.len() && line < self.unread.len() {
            if self.unread[line..].starts_with(PING) && !expected[line..].starts_with(PING) {
                self.unread.drain(line..line + PING.len());
                continue;
            }
            let end = expected[line..].windows(2).position(|pair| pair == b"\r\n");
            line = end.map_or(expected.len(), |end| line + end + 2);
        }
    }

    /// The connection ends here.
    pub async fn expect_end(&mut self) {
        assert_eq!(self.rest().await, "", "bytes before the end");
    }

    /// All input until the connection closes, without PINGs.
    pub async fn rest(&mut self) -> String {
        while self.fill().await {}
        self.text().replace("PING\r\n", "")
    }

    /// The next line other than `PING`, with its terminator.
    pub async fn line(&mut self) -> String {
        let line = self.line_bytes().await;
        let line = line.unwrap_or_else(|| panic!("the connection ended after {:?}", self.text()));
        String::from_utf8(line).expect("the line is text")
    }

    /// The next line that starts with `prefix`, or `None` if the connection closes first.
    pub async fn skip_to(&mut self, prefix: &str) -> Option<String> {
        let found = timeout(self.deadline, async {
            loop {
                let line = self.line_bytes().await?;
                if line.starts_with(prefix.as_bytes()) {
                    return Some(String::from_utf8_lossy(&line).into_owned());
                }
            }
        });
        found
            .await
            .unwrap_or_else(|_| panic!("no {prefix:?} in time"))
    }

    async fn line_bytes(&mut self) -> Option<Vec<u8>> {
        loop {
            if let Some(end) = self.unread.windows(2).position(|pair| pair == b"\r\n") {
                let line: Vec<u8> = self.unread.drain(..end + 2).collect();
                if line != PING {
                    return Some(line);
                }
            } else if !self.fill().await {
                return None;
            }
        }
    }

    /// The next line is an INFO line.
    pub async fn info(&mut self) -> serde_json::Value {
        let line = self.line().await;
        let json = line
            .strip_prefix("INFO ")
            .unwrap_or_else(|| panic!("no INFO: {line:?}"));
        assert!(json.ends_with(" \r\n"), "{json:?}");
        serde_json::from_str(json).unwrap()
    }

    /// `None` if the connection closes first.
    pub(crate) async fn read_frame(&mut self, is_leaf: bool) -> Result<Option<Frame>, String> {
        loop {
            let parsed = frame::parse(&self.unread, is_leaf).map_err(|_| {
                let shown = &self.unread[..self.unread.len().min(SHOWN_BYTES)];
                format!("sent a malformed frame: \"{}\"", shown.escape_ascii())
            })?;
            if let Some((frame, len)) = parsed {
                self.unread.drain(..len);
                return Ok(Some(frame));
            }
            if !self.fill().await {
                return Ok(None);
            }
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    /// Upgrades to TLS with the server name `localhost`.
    pub async fn start_tls(
        self,
        config: Arc<ClientConfig>,
    ) -> io::Result<Connection<TlsStream<S>>> {
        let name = "localhost".try_into().expect("a valid name");
        let handshake = TlsConnector::from(config).connect(name, self.stream);
        let stream = timeout(DEADLINE, handshake).await;
        stream.expect("the handshake ends").map(Connection::new)
    }

    pub fn boxed(self) -> Connection<Box<dyn Transport>>
    where
        S: Send + 'static,
    {
        Connection {
            stream: Box::new(self.stream),
            unread: self.unread,
            deadline: self.deadline,
        }
    }

    pub async fn send(&mut self, bytes: impl AsRef<[u8]>) {
        self.try_send(bytes).await.expect("the server reads");
    }

    /// For input that the server may refuse before it has read all of it.
    pub async fn try_send(&mut self, bytes: impl AsRef<[u8]>) -> io::Result<()> {
        self.stream.write_all(bytes.as_ref()).await?;
        self.stream.flush().await
    }

    /// Publishes a message without a reply subject or headers.
    pub async fn publish(&mut self, subject: &[u8], payload: &[u8]) -> io::Result<()> {
        let size = format!(" {}\r\n", payload.len());
        self.try_send([b"PUB ", subject, size.as_bytes(), payload, b"\r\n"].concat())
            .await
    }

    pub async fn answer_ping(&mut self) {
        while !self.unread.windows(PING.len()).any(|line| line == PING) {
            assert!(self.fill().await, "the connection ended");
        }
        self.send("PONG\r\n").await;
    }

    /// Waits until the server has processed everything sent so far. Nothing else may arrive meanwhile.
    pub async fn sync(&mut self) {
        self.send(PING).await;
        self.expect("PONG\r\n").await;
    }

    /// Like [`Connection::sync`], but discards other input.
    pub async fn flush(&mut self) {
        self.send(PING).await;
        self.skip_to("PONG\r\n").await.expect("the server answers");
    }

    /// The next frame of a client connection, or `None` if it closes first. Answers `PING`.
    pub async fn frame(&mut self) -> Option<Frame> {
        loop {
            match self.read_frame(false).await.expect("the server")? {
                Frame::Control(line) if line.as_bytes() == PING => {
                    self.try_send("PONG\r\n").await.ok();
                }
                frame => return Some(frame),
            }
        }
    }

    /// The next message, or `None` if the connection closes first.
    pub async fn message(&mut self) -> Option<Message> {
        loop {
            if let Frame::Message(message) = self.frame().await? {
                return Some(message);
            }
        }
    }

    /// Publishes with the reply subject `inbox` and returns the next message. `inbox` must be the only subscription.
    pub async fn request(&mut self, subject: &str, body: &str) -> Message {
        self.send(format!("PUB {subject} inbox {}\r\n{body}\r\n", body.len()))
            .await;
        let response = timeout(DEADLINE, self.message()).await.ok().flatten();
        response.unwrap_or_else(|| panic!("no response to {subject}"))
    }

    /// The same for a response that must be JSON.
    pub async fn request_json(&mut self, subject: &str, body: &str) -> serde_json::Value {
        let response = self.request(subject, body).await;
        assert_eq!(response.subject, "inbox");
        serde_json::from_slice(&response.payload)
            .unwrap_or_else(|_| panic!("not JSON: {response:?}"))
    }

    /// Sends operations and collects the output until the server has processed them.
    pub async fn exchange(&mut self, operations: &str) -> Result<Exchange, Closed> {
        // The reason for a failed write may still be readable.
        self.try_send(format!("{operations}PING\r\n")).await.ok();
        let mut exchange = Exchange::default();
        while let Some(frame) = self.frame().await {
            match frame {
                Frame::Message(message) => exchange.messages.push(message),
                Frame::Control(line) if line == "PONG\r\n" => return Ok(exchange),
                Frame::Control(line) if line.starts_with("-ERR") => exchange.errors.push(line),
                Frame::Control(_) => {}
            }
        }
        Err(Closed {
            errors: exchange.errors,
        })
    }
}

/// The server closed the connection after these `-ERR` lines.
#[derive(Debug)]
pub struct Closed {
    pub errors: Vec<String>,
}

impl std::fmt::Display for Closed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the connection was closed after {:?}", self.errors)
    }
}

impl std::error::Error for Closed {}
