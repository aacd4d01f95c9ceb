//! A minimal blocking client. It synchronises with `PING`, never by waiting.

use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};

use rustls::{ClientConnection, StreamOwned};
use serde_json::{Value, json};

use crate::Outcome;
use crate::case::Credentials;
use crate::jwt::merged;
use crate::server::Server;

/// Logins are repeated this often if an overloaded machine lets the server's timeout pass.
const ATTEMPTS_MAX: usize = 5;

trait Stream: Read + Write + Send {}
impl<T: Read + Write + Send> Stream for T {}

pub struct Client {
    stream: BufReader<Box<dyn Stream>>,
    pub id: u64,
    /// The errors since the last [`Client::exchange`] began.
    pub errors: Vec<String>,
}

pub struct Message {
    pub subject: String,
    pub reply: String,
    pub payload: String,
}

impl Client {
    /// `None` if the server refuses the login.
    pub fn connect(
        server: &Server,
        name: &str,
        credentials: &Credentials,
    ) -> Outcome<Option<Client>> {
        for _ in 0..ATTEMPTS_MAX {
            let mut socket = BufReader::new(server.dial("nats")?);
            let mut info = String::new();
            socket.read_line(&mut info)?;
            if !socket.buffer().is_empty() {
                continue;
            }
            let info: Value = serde_json::from_str(info.trim_start_matches("INFO"))?;
            let stream: Box<dyn Stream> = match &credentials.tls {
                Some(tls) => {
                    let session = ClientConnection::new(tls.clone(), "localhost".try_into()?)?;
                    Box::new(StreamOwned::new(session, socket.into_inner()))
                }
                None => Box::new(socket.into_inner()),
            };
            let mut client = Client {
                stream: BufReader::new(stream),
                id: info["client_id"].as_u64().ok_or("INFO has no client_id")?,
                errors: Vec::new(),
            };
            let mut fields =
                json!({"verbose": false, "pedantic": false, "echo": false, "name": name});
            if let Some(key) = &credentials.key {
                fields["sig"] = key.sign(info["nonce"].as_str().unwrap_or_default()).into();
            }
            match client.exchange(&format!(
                "CONNECT {}\r\n",
                merged(fields, &credentials.fields)
            )) {
                Ok(_) => return Ok(Some(client)),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Err(error.into()),
                Err(_) if client.errors.iter().any(|error| error.contains("Timeout")) => {}
                Err(_) => return Ok(None),
            }
        }
        Err("every login timed out".into())
    }

    pub fn send(&mut self, operations: &str) -> io::Result<()> {
        self.stream.get_mut().write_all(operations.as_bytes())
    }

    /// Sends operations and returns the messages that arrive until the server has processed them.
    pub fn exchange(&mut self, operations: &str) -> io::Result<Vec<Message>> {
        self.errors.clear();
        self.send(&format!("{operations}PING\r\n"))?;
        std::iter::from_fn(|| self.receive().transpose()).collect()
    }

    /// The next message, or `None` at a `PONG`.
    pub fn receive(&mut self) -> io::Result<Option<Message>> {
        loop {
            let line = self.line()?;
            match line.split(' ').collect::<Vec<_>>().as_slice() {
                ["PONG"] => return Ok(None),
                ["PING"] => self.send("PONG\r\n")?,
                ["-ERR", ..] => self.errors.push(line),
                ["MSG", subject, _, reply @ .., _] => {
                    return Ok(Some(Message {
                        subject: subject.to_string(),
                        reply: reply.concat(),
                        payload: self.line()?,
                    }));
                }
                _ => {}
            }
        }
    }

    fn line(&mut self) -> io::Result<String> {
        let mut line = String::new();
        match self.stream.read_line(&mut line)? {
            0 => Err(ErrorKind::UnexpectedEof.into()),
            _ => Ok(line.trim_end().to_owned()),
        }
    }
}
