//! A client or leafnode that sends any bytes, accepts only well-formed protocol, and keeps everything it receives.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

pub use crate::frame::Message;
use crate::{Connection, DEADLINE, Frame, until};

/// How long a fence waits before it is sent again: interest may not have spread yet.
const FENCE_RETRY: Duration = Duration::from_millis(250);

#[derive(Default)]
struct Received {
    messages: Vec<Message>,
    errors: Vec<String>,
    pongs: usize,
    failure: Option<String>,
}

pub struct Client {
    pub user: String,
    is_leaf: bool,
    out: mpsc::UnboundedSender<Vec<u8>>,
    received: watch::Receiver<Received>,
}

impl Client {
    /// Logs in with the password `p`, or anonymously if `user` is empty.
    pub async fn connect(port: u16, user: &str) -> Client {
        Client::connect_with(port, user, json!({})).await
    }

    /// The same with more fields of `CONNECT`.
    pub async fn connect_with(port: u16, user: &str, options: Value) -> Client {
        Client::open(port, user, options, false).await.admitted()
    }

    /// `None` if the server refuses the login.
    pub async fn try_connect(port: u16, user: &str, options: Value) -> Option<Client> {
        let client = Client::open(port, user, options, false).await;
        (!client.is_closed()).then_some(client)
    }

    /// Logs in at a leafnode port, as a server with a new name. Its messages have no subscription id.
    pub async fn connect_leaf(port: u16, user: &str, options: Value) -> Client {
        Client::open(port, user, options, true).await.admitted()
    }

    /// `None` if the server refuses the login.
    pub async fn try_connect_leaf(port: u16, user: &str, options: Value) -> Option<Client> {
        let client = Client::open(port, user, options, true).await;
        (!client.is_closed()).then_some(client)
    }

    fn admitted(self) -> Client {
        let failure = self.received.borrow().failure.clone();
        assert_eq!(failure, None, "{} got {:?}", self.user, self.errors());
        self
    }

    /// Returns when the server has admitted the client or closed the connection.
    async fn open(port: u16, user: &str, mut options: Value, is_leaf: bool) -> Client {
        if is_leaf {
            let name = json!(unique("leaf"));
            (options["name"], options["server_id"]) = (name.clone(), name);
        }
        let socket = Connection::connect(port).await.into_stream();
        let (reader, mut writer) = socket.into_split();
        let (out, mut outgoing) = mpsc::unbounded_channel::<Vec<u8>>();
        let (log, received) = watch::channel(Received::default());
        tokio::spawn(async move {
            while let Some(bytes) = outgoing.recv().await {
                writer.write_all(&bytes).await.ok();
            }
        });
        let pongs = out.downgrade();
        tokio::spawn(async move {
            let mut reader = Connection::new(reader).without_deadline();
            let failure = loop {
                match reader.read_frame(is_leaf).await {
                    Ok(Some(Frame::Message(message))) => {
                        log.send_modify(|log| log.messages.push(message))
                    }
                    Ok(Some(Frame::Control(line))) => match line.split_ascii_whitespace().next() {
                        Some("PING") => {
                            if let Some(out) = pongs.upgrade() {
                                out.send(b"PONG\r\n".to_vec()).ok();
                            }
                        }
                        Some("PONG") => log.send_modify(|log| log.pongs += 1),
                        Some("-ERR") => log.send_modify(|log| log.errors.push(line)),
                        Some("+OK") => break "sent +OK without verbose".to_owned(),
                        _ => {}
                    },
                    Ok(None) => break "closed".to_owned(),
                    Err(failure) => break failure,
                }
            };
            log.send_modify(|log| log.failure = Some(failure));
        });
        let client = Client {
            user: user.to_owned(),
            is_leaf,
            out,
            received,
        };
        if !user.is_empty() {
            (options["user"], options["pass"]) = (json!(user), json!("p"));
        }
        (options["verbose"], options["headers"]) = (json!(false), json!(true));
        client
            .send_until_closed(format!("CONNECT {options}\r\n"))
            .await;
        client
    }

    /// Returns when the server has processed the operations.
    pub async fn send(&self, operations: impl AsRef<[u8]>) {
        let pongs = self.received.borrow().pongs;
        self.out
            .send([operations.as_ref(), b"PING\r\n"].concat())
            .unwrap();
        self.wait("PONG", |log| (log.pongs > pongs).then_some(()))
            .await;
    }

    /// Like [`Client::send`], but the server may close the connection instead.
    pub async fn send_until_closed(&self, operations: impl AsRef<[u8]>) {
        let (pongs, mut received) = (self.received.borrow().pongs, self.received.clone());
        self.out
            .send([operations.as_ref(), b"PING\r\n"].concat())
            .unwrap();
        let end = received.wait_for(|log| log.pongs > pongs || log.failure.is_some());
        assert!(
            timeout(DEADLINE, end).await.is_ok(),
            "{} got no PONG",
            self.user
        );
    }

    pub async fn publish(
        &self,
        subject: impl AsRef<[u8]>,
        reply: impl AsRef<[u8]>,
        headers: impl AsRef<[u8]>,
        payload: &str,
    ) {
        let (subject, reply, headers) = (subject.as_ref(), reply.as_ref(), headers.as_ref());
        self.send(self.publication(subject, reply, headers, payload))
            .await;
    }

    /// The operation that publishes a message.
    pub fn publication(
        &self,
        subject: &[u8],
        reply: &[u8],
        headers: &[u8],
        payload: &str,
    ) -> Vec<u8> {
        let verbs = if self.is_leaf {
            ["LMSG", "HMSG"]
        } else {
            ["PUB", "HPUB"]
        };
        let (verb, sizes) = match headers.len() {
            0 => (verbs[0], format!("{}\r\n", payload.len())),
            len => (verbs[1], format!("{len} {}\r\n", len + payload.len())),
        };
        let line = [verb.as_bytes(), subject, reply, sizes.as_bytes()].join(&b' ');
        [&line, headers, payload.as_bytes(), b"\r\n"].concat()
    }

    pub async fn request(&self, subject: &str, headers: &str, payload: &str) -> Message {
        let inbox = unique("_INBOX");
        self.send(format!("SUB {inbox} {inbox}\r\n")).await;
        self.publish(subject, &inbox, headers, payload).await;
        self.message(subject, |message| message.sid == inbox).await
    }

    /// A request to the JetStream API, which may be refused.
    pub async fn try_api(&self, call: &str, body: Value) -> Value {
        let body = if body.is_null() {
            String::new()
        } else {
            body.to_string()
        };
        self.request(&format!("$JS.API.{call}"), "", &body)
            .await
            .json()
    }

    pub async fn api(&self, call: &str, body: Value) -> Value {
        let response = self.try_api(call, body).await;
        assert!(
            response["error"].is_null(),
            "{}: {call}: {response}",
            self.user
        );
        response
    }

    pub async fn create_stream(&self, config: Value) {
        let call = format!("STREAM.CREATE.{}", config["name"].as_str().unwrap());
        self.api(&call, config).await;
    }

    pub async fn create_consumer(&self, stream: &str, name: &str) {
        let config = json!({"durable_name": name, "ack_policy": "explicit", "ack_wait": 3_600_000_000_000_u64});
        let body = json!({"stream_name": stream, "config": config});
        self.api(&format!("CONSUMER.CREATE.{stream}.{name}"), body)
            .await;
    }

    /// Waits for a message, which may have arrived already.
    pub async fn message(&self, what: &str, is_it: impl Fn(&Message) -> bool) -> Message {
        self.wait(what, |log| {
            log.messages.iter().rfind(|it| is_it(it)).cloned()
        })
        .await
    }

    pub fn messages(&self) -> Vec<Message> {
        self.messages_after(0)
    }

    /// All but the first `count` messages.
    pub fn messages_after(&self, count: usize) -> Vec<Message> {
        self.received.borrow().messages[count..].to_vec()
    }

    pub fn errors(&self) -> Vec<String> {
        self.received.borrow().errors.clone()
    }

    /// Whether the connection has ended.
    pub fn is_closed(&self) -> bool {
        self.received.borrow().failure.is_some()
    }

    async fn wait<T>(&self, what: &str, find: impl Fn(&Received) -> Option<T>) -> T {
        let mut received = self.received.clone();
        let is_over = |log: &Received| log.failure.is_some() || find(log).is_some();
        let Ok(Ok(log)) = timeout(DEADLINE, received.wait_for(is_over)).await else {
            panic!("{} got no {what:?}; errors: {:?}", self.user, self.errors());
        };
        assert_eq!(log.failure, None, "the server of {}", self.user);
        find(&log).unwrap()
    }
}

/// A subject that this process has not used yet.
pub fn unique(prefix: &str) -> String {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    format!("{prefix}.{}", NEXT.fetch_add(1, Ordering::Relaxed))
}

/// Returns when every server has processed what the others routed in the observers' account so far: an account's
/// messages and interest keep their order between two servers.
pub async fn fence(observers: &[Client]) {
    for sender in observers {
        let subject = unique("fence");
        until("a message reaches every server", async || {
            sender.publish(&subject, "", "", "").await;
            let all = observers
                .iter()
                .map(|observer| observer.message("fence", |it| it.subject == subject));
            timeout(FENCE_RETRY, futures::future::join_all(all)).await
        })
        .await;
    }
}
