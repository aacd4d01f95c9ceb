//! One connection to each broker, and JetStream requests that are sent once.

use std::fmt;
use std::time::Duration;

use async_nats::connection::State;
use async_nats::{Client, ConnectOptions, HeaderMap, Message, Request, StatusCode};
use bytes::Bytes;
use futures::StreamExt as _;
use rand::seq::{IndexedRandom as _, IteratorRandom as _};
use serde_json::Value;
use tokio::time::timeout;

/// After this time the outcome of a request under faults is unknown.
const TIMEOUT: Duration = Duration::from_secs(2);
const RECONNECT_DELAY: Duration = Duration::from_millis(100);

pub type Headers<'a> = &'a [(&'static str, String)];

/// Why a request did not succeed. It may have taken effect all the same.
#[derive(Debug)]
pub struct Failure {
    /// The error code, if JetStream answered with one.
    pub code: Option<u64>,
    text: String,
}

impl Failure {
    pub fn new(text: impl fmt::Display) -> Self {
        Failure {
            code: None,
            text: text.to_string(),
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl From<Failure> for String {
    fn from(failure: Failure) -> String {
        failure.text
    }
}

/// A message of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    pub sequence: u64,
    pub time_ns: u64,
    pub subject: String,
    pub payload: Bytes,
}

/// A message as a consumer delivered it.
pub struct Delivered {
    pub stored: Stored,
    pub deliveries: u64,
    pub reply: String,
}

impl Delivered {
    fn of(message: Message) -> Option<Delivered> {
        let reply = message.reply?.to_string();
        // It ends with the deliveries, the stream sequence, the consumer sequence, the time and the pending count.
        let from_end = |index| reply.rsplit('.').nth(index)?.parse().ok();
        let stored = Stored {
            sequence: from_end(3)?,
            time_ns: from_end(1)?,
            subject: message.subject.to_string(),
            payload: message.payload,
        };
        Some(Delivered {
            stored,
            deliveries: from_end(4)?,
            reply,
        })
    }
}

/// A client that stays with one broker.
#[derive(Clone)]
pub struct Connection {
    client: Client,
    timeout: Duration,
}

impl Connection {
    async fn open(url: &str, options: ConnectOptions) -> Connection {
        let options = options
            .ignore_discovered_servers()
            .request_timeout(None)
            .reconnect_delay_callback(|_| RECONNECT_DELAY);
        let client = options.connect(url).await;
        Connection {
            client: client.expect("a broker that is ready accepts clients"),
            timeout: TIMEOUT,
        }
    }

    /// The same connection for a healthy cluster, which answers the first request however busy the machine is.
    pub fn patient(&self) -> Connection {
        Connection {
            timeout: e2e::DEADLINE,
            ..self.clone()
        }
    }

    /// Fails unless the broker has processed everything that was sent on this connection.
    pub async fn is_flushed(&self) -> Result<(), Failure> {
        self.get("INFO").await.map(drop)
    }

    /// Publishes without waiting for an answer.
    pub async fn send(&self, subject: &str, headers: Headers<'_>, payload: Bytes) {
        let sent = (self.client).publish_with_headers(subject.to_owned(), map(headers), payload);
        timeout(self.timeout, sent).await.ok();
    }

    /// Returns the response, or null if that is no JSON.
    pub async fn request(
        &self,
        subject: &str,
        headers: Headers<'_>,
        payload: Bytes,
    ) -> Result<Value, Failure> {
        let failure = |why: &dyn fmt::Display| Failure::new(format_args!("{subject}: {why}"));
        let request = Request::new().headers(map(headers)).payload(payload);
        let response = self.client.send_request(subject.to_owned(), request);
        let response = timeout(self.timeout, response).await;
        let response = response.map_err(|_| failure(&"no response"))?;
        let response = response.map_err(|error| failure(&error))?;
        if let Some(status) = response.status {
            return Err(failure(&status));
        }
        let response: Value = serde_json::from_slice(&response.payload).unwrap_or_default();
        match response.get("error") {
            None => Ok(response),
            Some(error) => Err(Failure {
                code: error["err_code"].as_u64(),
                ..failure(error)
            }),
        }
    }

    /// Publishes to a stream, and returns the sequence.
    pub async fn publish(
        &self,
        subject: &str,
        headers: Headers<'_>,
        payload: Bytes,
    ) -> Result<u64, Failure> {
        let ack = self.request(subject, headers, payload).await?;
        let sequence = ack["seq"].as_u64();
        sequence.ok_or_else(|| Failure::new(format_args!("{subject}: {ack} is no ack")))
    }

    /// Calls the JetStream API.
    pub async fn call(&self, call: &str, body: &Value) -> Result<Value, Failure> {
        let subject = format!("$JS.API.{call}");
        self.request(&subject, &[], body.to_string().into()).await
    }

    /// The same without a body.
    pub async fn get(&self, call: &str) -> Result<Value, Failure> {
        let subject = format!("$JS.API.{call}");
        self.request(&subject, &[], Bytes::new()).await
    }

    /// Pulls once. Returns the messages, and why the pull ended unless it was filled or ran out of messages.
    pub async fn pull(
        &self,
        stream: &str,
        consumer: &str,
        request: &Value,
    ) -> (Vec<Delivered>, Option<Failure>) {
        let mut messages = Vec::new();
        let pulled = timeout(self.timeout, async {
            let (client, inbox) = (&self.client, self.client.new_inbox());
            let mut replies = client.subscribe(inbox.clone()).await?;
            let subject = format!("$JS.API.CONSUMER.MSG.NEXT.{stream}.{consumer}");
            let payload = request.to_string().into();
            client.publish_with_reply(subject, inbox, payload).await?;
            while request["batch"] != messages.len() {
                let reply = replies.next().await.ok_or("connection closed")?;
                match reply.status {
                    None => messages.push(Delivered::of(reply).ok_or("no ack subject")?),
                    Some(StatusCode::TIMEOUT | StatusCode::NOT_FOUND) => break,
                    Some(status) => Err(format!("{status} {:?}", reply.description))?,
                }
            }
            Ok::<(), async_nats::Error>(())
        });
        let failure = match pulled.await {
            Ok(ended) => ended.err().map(Failure::new),
            Err(_) => Some(Failure::new("the pull did not end")),
        };
        (messages, failure)
    }
}

fn map(headers: Headers<'_>) -> HeaderMap {
    let mut map = HeaderMap::new();
    for (name, value) in headers {
        map.insert(*name, value.as_str());
    }
    map
}

pub struct Api {
    application: Vec<Connection>,
    system: Vec<Connection>,
}

impl Api {
    pub async fn connect(urls: &[String]) -> Api {
        let (mut application, mut system) = (Vec::new(), Vec::new());
        for url in urls {
            application.push(Connection::open(url, ConnectOptions::new()).await);
            let login = ConnectOptions::with_user_and_password("sys".into(), "sys".into());
            system.push(Connection::open(url, login).await);
        }
        Api {
            application,
            system,
        }
    }

    /// The application's connections, by broker.
    pub fn all(&self) -> &[Connection] {
        &self.application
    }

    /// The application's connection to a random broker.
    pub fn any(&self) -> &Connection {
        choose(&self.application)
    }

    /// The system account's connection to a random broker.
    pub fn system(&self) -> &Connection {
        choose(&self.system)
    }
}

fn choose(connections: &[Connection]) -> &Connection {
    let is_up = |it: &&Connection| it.client.connection_state() == State::Connected;
    let up = connections.iter().filter(is_up).choose(&mut rand::rng());
    up.or_else(|| connections.choose(&mut rand::rng()))
        .expect("a cluster has brokers")
}
