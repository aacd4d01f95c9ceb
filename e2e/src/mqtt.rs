//! An MQTT 3.1.1 and 5.0 client for tests. It shares no code with the broker's codec, can send anything, and panics when the server
//! sends a malformed packet or nothing for [`DEADLINE`].

pub mod id;
mod packets;

use std::collections::VecDeque;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::DEADLINE;
pub use packets::{
    ConnAck, Connect, Message, PUBACK, PUBCOMP, PUBREC, PUBREL, Packet, Properties, Value, Version,
    ack, packet, string,
};

/// A TCP connection, or one with TLS on it.
pub trait Link: AsyncRead + AsyncWrite + Unpin + Send + Sync {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send + Sync> Link for T {}

pub struct Client {
    pub version: Version,
    link: Box<dyn Link>,
    input: Vec<u8>,
    /// What arrived while another packet was awaited.
    skipped: VecDeque<Packet>,
    last_id: u16,
}

impl Connect {
    /// Connects to a loopback port, and expects to be accepted.
    pub async fn open(&self, port: u16) -> (Client, ConnAck) {
        match self.try_open(port).await {
            Some((client, answer)) if answer.reason == 0 => (client, answer),
            other => panic!("{self:?} got {:?}", other.map(|(_, answer)| answer)),
        }
    }

    /// `None` if nothing listens, or the connection is closed without a CONNACK.
    pub async fn try_open(&self, port: u16) -> Option<(Client, ConnAck)> {
        let mut client = Client::dial(port, self.version).await?;
        client.send(self.encode()).await;
        match client.next().await? {
            Packet::ConnAck(answer) => Some((client, answer)),
            other => panic!("the first packet is {other:?}"),
        }
    }
}

impl Client {
    /// An accepted connection with a clean session.
    pub async fn connect(port: u16, version: Version, client_id: &str) -> Client {
        Connect::new(version, client_id).open(port).await.0
    }

    /// A connection on which nothing was sent yet.
    pub async fn dial(port: u16, version: Version) -> Option<Client> {
        let socket = TcpStream::connect(("127.0.0.1", port)).await.ok()?;
        socket.set_nodelay(true).ok()?;
        Some(Client::over(socket, version))
    }

    pub fn over(link: impl Link + 'static, version: Version) -> Client {
        Client {
            version,
            link: Box::new(link),
            input: Vec::new(),
            skipped: VecDeque::new(),
            last_id: 0,
        }
    }

    /// A closed connection shows when reading.
    pub async fn send(&mut self, bytes: impl AsRef<[u8]>) {
        self.link.write_all(bytes.as_ref()).await.ok();
        self.link.flush().await.ok();
    }

    /// The next packet; `None` once the connection is closed. Cancel safe.
    pub async fn next(&mut self) -> Option<Packet> {
        self.next_that(|_| true).await
    }

    /// The first packet that is wanted. The others stay for later. Cancel safe.
    pub async fn next_that(&mut self, is_wanted: impl Fn(&Packet) -> bool) -> Option<Packet> {
        if let Some(index) = self.skipped.iter().position(&is_wanted) {
            return self.skipped.remove(index);
        }
        loop {
            let packet = self.read().await?;
            if is_wanted(&packet) {
                return Some(packet);
            }
            self.skipped.push_back(packet);
        }
    }

    async fn read(&mut self) -> Option<Packet> {
        loop {
            if let Some((packet, size)) = Packet::parse(&self.input, self.version) {
                self.input.drain(..size);
                return Some(packet);
            }
            self.input.reserve(4096);
            match tokio::time::timeout(DEADLINE, self.link.read_buf(&mut self.input)).await {
                Ok(Ok(1..)) => {}
                Ok(_) => return None,
                Err(_) => panic!(
                    "the awaited packet does not come; others: {:?}",
                    self.skipped
                ),
            }
        }
    }

    pub fn new_packet_id(&mut self) -> u16 {
        self.last_id = self.last_id % u16::MAX + 1;
        self.last_id
    }

    /// `options` is the byte of that name: the QoS, and more in 5.0. Returns the reason code.
    pub async fn subscribe(&mut self, filter: &str, options: u8) -> u8 {
        self.subscribe_with(&[(filter, options)], &Properties::default())
            .await[0]
    }

    pub async fn subscribe_with(
        &mut self,
        filters: &[(&str, u8)],
        properties: &Properties,
    ) -> Vec<u8> {
        let entries = filters
            .iter()
            .flat_map(|(filter, options)| [string(filter), vec![*options]].concat());
        self.request(0x82, properties, entries.collect()).await
    }

    /// Returns the reason codes, which 3.1.1 does not have.
    pub async fn unsubscribe(&mut self, filters: &[&str]) -> Vec<u8> {
        let entries = filters.iter().flat_map(string).collect();
        self.request(0xA2, &Properties::default(), entries).await
    }

    async fn request(&mut self, first: u8, properties: &Properties, entries: Vec<u8>) -> Vec<u8> {
        let id = self.new_packet_id();
        let body = [
            &id.to_be_bytes()[..],
            &properties.encode(self.version),
            &entries,
        ]
        .concat();
        self.send(packet(first, &body)).await;
        let answer = self.next_that(|it| matches!(it, Packet::SubAck(..) | Packet::UnsubAck(..)));
        match (first, answer.await) {
            (0x82, Some(Packet::SubAck(answered, reasons)))
            | (0xA2, Some(Packet::UnsubAck(answered, reasons)))
                if answered == id =>
            {
                reasons
            }
            (_, other) => panic!("request {id} got {other:?} after {:?}", self.skipped),
        }
    }

    /// Sends a message and completes its QoS flow. Returns the reason code of PUBACK or PUBREC.
    pub async fn publish(&mut self, message: Message) -> u8 {
        let reason = self.try_publish(message).await;
        reason.unwrap_or_else(|| panic!("closed while publishing, after {:?}", self.skipped))
    }

    /// `None` if the connection is closed first. A message without a packet identifier gets one.
    pub async fn try_publish(&mut self, mut message: Message) -> Option<u8> {
        if message.packet_id == 0 {
            message.packet_id = self.new_packet_id();
        }
        let id = message.packet_id;
        self.send(message.encode(self.version)).await;
        let reason = match message.qos {
            0 => 0,
            1 => self.acknowledgement(PUBACK, id).await?,
            _ => self.acknowledgement(PUBREC, id).await?,
        };
        if message.qos == 2 && reason < 0x80 {
            self.send(ack(PUBREL, id)).await;
            self.acknowledgement(PUBCOMP, id).await?;
        }
        Some(reason)
    }

    /// Waits for a PUBACK, PUBREC, PUBREL or PUBCOMP, and returns its reason code.
    pub async fn acknowledgement(&mut self, kind: u8, packet_id: u16) -> Option<u8> {
        let is_it =
            |it: &Packet| matches!(it, Packet::Ack(a, b, _) if (*a, *b) == (kind, packet_id));
        match self.next_that(is_it).await? {
            Packet::Ack(_, _, reason) => Some(reason),
            _ => None,
        }
    }

    /// The next message, not acknowledged.
    pub async fn message(&mut self) -> Message {
        match self.next_that(|it| matches!(it, Packet::Publish(_))).await {
            Some(Packet::Publish(message)) => message,
            _ => panic!("closed before a message came, after {:?}", self.skipped),
        }
    }

    /// The next message, with its QoS flow completed.
    pub async fn receive(&mut self) -> Message {
        let message = self.message().await;
        self.acknowledge(&message).await;
        message
    }

    pub async fn acknowledge(&mut self, message: &Message) {
        let id = message.packet_id;
        match message.qos {
            0 => {}
            1 => self.send(ack(PUBACK, id)).await,
            _ => {
                self.send(ack(PUBREC, id)).await;
                assert_eq!(self.acknowledgement(PUBREL, id).await, Some(0));
                self.send(ack(PUBCOMP, id)).await;
            }
        }
    }

    /// Waits for the answer to a PINGREQ.
    pub async fn ping(&mut self) {
        self.send([0xC0, 0]).await;
        let answer = self.next_that(|it| *it == Packet::PingResp).await;
        assert!(answer.is_some(), "closed after {:?}", self.skipped);
    }

    /// Takes the packets that arrived while others were awaited.
    pub fn take_skipped(&mut self) -> Vec<Packet> {
        self.skipped.drain(..).collect()
    }

    /// Sends a normal DISCONNECT and waits until the server closes the connection.
    pub async fn disconnect(mut self) {
        self.send([0xE0, 0]).await;
        self.rest().await;
    }

    /// All packets until the server closes the connection.
    pub async fn rest(&mut self) -> Vec<Packet> {
        self.next_that(|_| false).await;
        self.take_skipped()
    }

    /// Waits until the server closes the connection. Returns the reason code if its last packet was a DISCONNECT.
    pub async fn closed(&mut self) -> Option<u8> {
        match self.rest().await.pop()? {
            Packet::Disconnect(reason, _) => Some(reason),
            _ => None,
        }
    }
}
