//! A lean NATS client. It queues what it sends until it has to wait for the server, and parses messages in place.

use std::borrow::Cow;
use std::fmt::Display;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};

use memchr::memchr;
use serde_json::{Value, json};

use crate::{Outcome, ensure};

/// The input buffer doubles whenever a read fills it. No message is larger than its maximum.
const INPUT_BYTES_MIN: usize = 2048;
const INPUT_BYTES_MAX: usize = 512 * 1024;
const STATUS: &[u8] = b"NATS/1.0 ";

/// The transport: a socket, TLS or WebSocket.
pub trait Link: Read + Send {
    /// Frames bytes of the protocol for the transport.
    fn pack<'a>(&self, bytes: &'a [u8]) -> Cow<'a, [u8]> {
        bytes.into()
    }

    /// Writes what [`Link::pack`] made.
    fn send_packed(&mut self, packed: &[u8]) -> io::Result<()>;
}

impl Link for TcpStream {
    fn send_packed(&mut self, packed: &[u8]) -> io::Result<()> {
        self.write_all(packed)
    }
}

/// One connection to a server.
pub struct Client {
    link: Box<dyn Link>,
    input: Vec<u8>,
    unread: Range<usize>,
    output: Vec<u8>,
    inbox: String,
}

/// One message, valid until the next one is read.
pub struct Message<'a> {
    line: &'a [u8],
    /// Header block and payload.
    pub body: &'a [u8],
}

impl Message<'_> {
    fn reply(&self) -> Option<&[u8]> {
        let mut words = self
            .line
            .split(|byte| *byte == b' ')
            .filter(|word| !word.is_empty());
        let sizes = if words.next()? == b"HMSG" { 2 } else { 1 };
        let reply = words.nth(2)?;
        (words.count() == sizes).then_some(reply)
    }

    /// Fails for a status, and for an error of JetStream.
    pub fn check(&self) -> Outcome<()> {
        let has_error = || self.body.windows(8).any(|it| it == b"\"error\":");
        let is_failure = self.body.starts_with(STATUS)
            || self.body.starts_with(b"{\"error\"")
            || self.body.starts_with(b"{\"type\"") && has_error();
        ensure(!is_failure, || String::from_utf8_lossy(self.body).into())
    }

    pub fn json(&self) -> Outcome<Value> {
        self.check()?;
        Ok(serde_json::from_slice(self.body)?)
    }

    pub fn has_status(&self, code: &str) -> bool {
        self.body
            .strip_prefix(STATUS)
            .is_some_and(|rest| rest.starts_with(code.as_bytes()))
    }

    pub fn reply_subject(&self) -> Option<String> {
        String::from_utf8(self.reply()?.to_vec()).ok()
    }
}

impl Client {
    pub fn greet(link: Box<dyn Link>, mut login: Value) -> Outcome<Client> {
        static CLIENTS: AtomicUsize = AtomicUsize::new(0);
        let mut client = Client {
            link,
            input: vec![0; INPUT_BYTES_MIN],
            unread: 0..0,
            output: Vec::new(),
            inbox: format!("inbox.{:07}", CLIENTS.fetch_add(1, Ordering::Relaxed)),
        };
        client.receive()?;
        (login["verbose"], login["pedantic"]) = (json!(false), json!(false));
        (login["headers"], login["no_responders"]) = (json!(true), json!(true));
        client.queue(format_args!("CONNECT {login}"));
        client.sync()?;
        Ok(client)
    }

    /// Subscribes to the answers to this client's requests.
    pub fn with_inbox(mut self) -> Outcome<Client> {
        self.queue(format!("SUB {} inbox", self.inbox));
        self.flush()?;
        Ok(self)
    }

    pub fn inbox(&self) -> &str {
        &self.inbox
    }

    /// Queues a line of the protocol.
    pub fn queue(&mut self, line: impl Display) {
        write!(self.output, "{line}\r\n").expect("writing to a vector cannot fail");
    }

    pub fn queue_publish(&mut self, subject: impl Display, body: &[u8]) {
        self.queue(format_args!("PUB {subject} {}", body.len()));
        self.queue_body(body);
    }

    pub fn queue_request(&mut self, subject: impl Display, body: &[u8]) {
        write!(
            self.output,
            "PUB {subject} {} {}\r\n",
            self.inbox,
            body.len()
        )
        .expect("writing to a vector cannot fail");
        self.queue_body(body);
    }

    pub fn queue_request_with(&mut self, subject: impl Display, headers: &str, body: &[u8]) {
        let block = headers.len() + "NATS/1.0\r\n\r\n\r\n".len();
        let (inbox, total) = (&self.inbox, block + body.len());
        self.queue(format!(
            "HPUB {subject} {inbox} {block} {total}\r\nNATS/1.0\r\n{headers}\r\n"
        ));
        self.queue_body(body);
    }

    pub fn queue_api(&mut self, call: impl Display, body: &Value) {
        self.queue_request(format_args!("$JS.API.{call}"), body.to_string().as_bytes());
    }

    fn queue_body(&mut self, body: &[u8]) {
        self.output.extend_from_slice(body);
        self.output.extend_from_slice(b"\r\n");
    }

    pub fn flush(&mut self) -> Outcome<()> {
        if !self.output.is_empty() {
            self.link.send_packed(&self.link.pack(&self.output))?;
            self.output.clear();
        }
        Ok(())
    }

    /// The transport, for sending the same bytes many times.
    pub fn link(&mut self) -> &mut dyn Link {
        &mut *self.link
    }

    /// Waits until the server has handled everything sent before. Returns how many messages arrived meanwhile.
    pub fn sync(&mut self) -> Outcome<usize> {
        self.queue("PING");
        let mut messages = 0;
        while self.next()?.is_some() {
            messages += 1;
        }
        Ok(messages)
    }

    pub fn message(&mut self) -> Outcome<Message<'_>> {
        self.next()?.ok_or_else(|| "an unexpected PONG".into())
    }

    pub fn request(&mut self, subject: impl Display, body: &[u8]) -> Outcome<()> {
        self.queue_request(subject, body);
        self.message()?.check()
    }

    pub fn api(&mut self, call: impl Display, body: &Value) -> Outcome<Value> {
        self.queue_api(call, body);
        self.message()?.json()
    }

    /// Makes a request for each number, with at most `window` in flight, and checks the answers. Returns their count.
    pub fn pipeline(
        &mut self,
        mut numbers: impl Iterator<Item = usize>,
        window: usize,
        mut queue: impl FnMut(&mut Client, usize),
    ) -> Outcome<usize> {
        let (mut sent, mut answered) = (0, 0);
        loop {
            // Refilling by halves keeps the size of the writes independent of how the server batches its answers.
            if sent - answered <= window / 2 {
                for number in numbers.by_ref().take(window - (sent - answered)) {
                    queue(self, number);
                    sent += 1;
                }
                self.flush()?;
            }
            if answered == sent {
                return Ok(answered);
            }
            self.message()?.check()?;
            answered += 1;
        }
    }

    /// Reads deliveries of push consumers, and answers flow control.
    pub fn deliveries(&mut self, mut count: usize) -> Outcome<()> {
        while count > 0 {
            let message = self.message()?;
            if !message.has_status("100") {
                message.check()?;
                count -= 1;
            } else if let Some(reply) = message.reply_subject() {
                self.queue_publish(reply, b"");
                self.flush()?;
            }
        }
        Ok(())
    }

    /// The next message, or `None` for a PONG. A read that times out loses no input.
    fn next(&mut self) -> Outcome<Option<Message<'_>>> {
        loop {
            let start = self.unread.start;
            let Some(length) = memchr(b'\n', &self.input[self.unread.clone()]) else {
                self.receive()?;
                continue;
            };
            let body = start + length + 1;
            match &self.input[start..body] {
                [b'M' | b'H', words @ .., b'\r', b'\n'] => {
                    let end = body + last_number(words);
                    if end + 2 > self.unread.end {
                        self.receive()?;
                        continue;
                    }
                    self.unread.start = end + 2;
                    return Ok(Some(Message {
                        line: &self.input[start..body - 2],
                        body: &self.input[body..end],
                    }));
                }
                b"PONG\r\n" => {
                    self.unread.start = body;
                    return Ok(None);
                }
                b"PING\r\n" => self.queue("PONG"),
                line => ensure(line.starts_with(b"INFO"), || {
                    String::from_utf8_lossy(line).into()
                })?,
            }
            self.unread.start = body;
        }
    }

    fn receive(&mut self) -> Outcome<()> {
        self.flush()?;
        ensure(self.unread.len() < INPUT_BYTES_MAX, || {
            "a message is too large".into()
        })?;
        if self.unread.end == self.input.len() {
            self.input
                .resize(INPUT_BYTES_MAX.min(2 * self.input.len()), 0);
        }
        self.input.copy_within(self.unread.clone(), 0);
        self.unread = 0..self.unread.len();
        let read = self.link.read(&mut self.input[self.unread.end..])?;
        self.unread.end += read;
        ensure(read > 0, || "connection closed".into())
    }
}

fn last_number(words: &[u8]) -> usize {
    let digits = words
        .rsplit(|byte| !byte.is_ascii_digit())
        .next()
        .unwrap_or_default();
    digits
        .iter()
        .fold(0, |number, digit| number * 10 + usize::from(digit - b'0'))
}
