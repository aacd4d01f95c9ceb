//! A client that sends any bytes, accepts only well-formed protocol, and keeps everything it receives.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use e2e::{DEADLINE, until};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpStream, tcp::OwnedReadHalf};
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

/// How long a fence waits before it is sent again: interest may not have spread yet.
const FENCE_RETRY: Duration = Duration::from_millis(250);

#[derive(Clone, Debug)]
pub struct Message {
    pub subject: Bytes,
    pub sid: Bytes,
    pub reply: Bytes,
    pub headers: Bytes,
    pub payload: Bytes,
}

impl Message {
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.payload).unwrap_or_default()
    }

    /// The values that the most tolerant client library would find.
    pub fn header(&self, name: &str) -> Vec<String> {
        let text = String::from_utf8_lossy(&self.headers);
        let all = text
            .split(['\r', '\n'])
            .filter_map(|line| line.split_once(':'));
        all.filter(|(key, _)| key.trim().eq_ignore_ascii_case(name))
            .map(|(_, value)| value.trim().to_owned())
            .collect()
    }
}

#[derive(Default)]
struct Received {
    messages: Vec<Message>,
    errors: Vec<String>,
    pongs: usize,
    failure: Option<String>,
}

pub struct Client {
    pub user: String,
    out: mpsc::UnboundedSender<Vec<u8>>,
    received: watch::Receiver<Received>,
}

impl Client {
    pub async fn connect(port: u16, user: &str) -> Client {
        let socket = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        socket.set_nodelay(true).unwrap();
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
            let (mut reader, mut line) = (BufReader::new(reader), Vec::new());
            while read(&mut reader, &mut line, &log).await.is_some() {
                if let (b"PING\r\n", Some(out)) = (&line[..], pongs.upgrade()) {
                    out.send(b"PONG\r\n".to_vec()).ok();
                }
            }
            let failure = format!(
                "closed, or sent a broken frame: \"{}\"",
                line.escape_ascii()
            );
            log.send_modify(|log| log.failure = Some(failure));
        });
        let client = Client {
            user: user.to_owned(),
            out,
            received,
        };
        let options = json!({"user": user, "pass": "p", "verbose": false, "headers": true});
        client.send(format!("CONNECT {options}\r\n")).await;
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

    pub async fn publish(
        &self,
        subject: impl AsRef<[u8]>,
        reply: impl AsRef<[u8]>,
        headers: impl AsRef<[u8]>,
        payload: &str,
    ) {
        let (subject, reply, headers) = (subject.as_ref(), reply.as_ref(), headers.as_ref());
        let (verb, sizes) = match headers.len() {
            0 => ("PUB", format!("{}\r\n", payload.len())),
            len => ("HPUB", format!("{len} {}\r\n", len + payload.len())),
        };
        let line = [verb.as_bytes(), subject, reply, sizes.as_bytes()].join(&b' ');
        self.send([&line, headers, payload.as_bytes(), b"\r\n"].concat())
            .await;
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
        self.received.borrow().messages.clone()
    }

    pub fn errors(&self) -> Vec<String> {
        self.received.borrow().errors.clone()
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

/// Reads one operation; `None` if there is no well-formed one.
async fn read(
    reader: &mut BufReader<OwnedReadHalf>,
    line: &mut Vec<u8>,
    log: &watch::Sender<Received>,
) -> Option<()> {
    line.clear();
    reader.read_until(b'\n', line).await.ok()?;
    let words: Vec<&[u8]> = line
        .strip_suffix(b"\r\n")?
        .split(u8::is_ascii_whitespace)
        .collect();
    let number = |word| str::from_utf8(word).ok()?.parse::<usize>().ok();
    let (address, header_len, size) = match &words[..] {
        [b"MSG", address @ .., size] => (address, 0, number(size)?),
        [b"HMSG", address @ .., header_len, size] => (address, number(header_len)?, number(size)?),
        [verb @ (b"PING" | b"PONG" | b"INFO" | b"-ERR"), ..] => {
            log.send_modify(|log| match *verb {
                b"PONG" => log.pongs += 1,
                b"-ERR" => log.errors.push(String::from_utf8_lossy(line).into_owned()),
                _ => {}
            });
            return Some(());
        }
        _ => return None,
    };
    if !(2..=3).contains(&address.len()) || address.iter().any(|word| word.is_empty()) {
        return None;
    }
    let mut body = vec![0; size + 2];
    reader.read_exact(&mut body).await.ok()?;
    let (headers, payload) = body.strip_suffix(b"\r\n")?.split_at_checked(header_len)?;
    let reply = address.get(2).copied().unwrap_or_default();
    let [subject, sid, reply, headers, payload] =
        [address[0], address[1], reply, headers, payload].map(Bytes::copy_from_slice);
    let message = Message {
        subject,
        sid,
        reply,
        headers,
        payload,
    };
    log.send_modify(|log| log.messages.push(message));
    Some(())
}

fn unique(prefix: &str) -> String {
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
