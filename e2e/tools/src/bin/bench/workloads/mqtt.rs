//! MQTT beside many sessions or retained messages. [`crate::mqtt`] has the comparison with Mosquitto.

use std::io::{BufReader, Read, Write};
use std::net::TcpStream;

use super::several;
use crate::deployment::VALUE;
use crate::measure::{repeat, settle};
use crate::row::Round;
use crate::server::{LAZY, Server, Setup, free_port, listen, socket};
use crate::target::Target;
use crate::{Outcome, ensure};

/// QoS 1 messages in flight.
const BATCH: usize = 50;

// The first bytes of the packets of MQTT 3.1.1.
const CONNECT: u8 = 0x10;
const CONNACK: u8 = 0x20;
const PUBLISH_QOS_1: u8 = 0x32;
const PUBLISH_RETAINED: u8 = 0x33;
const PUBACK: u8 = 0x40;
const SUBSCRIBE: u8 = 0x82;
const SUBACK: u8 = 0x90;
const UNSUBSCRIBE: u8 = 0xa2;
const UNSUBACK: u8 = 0xb0;
/// The packet id of subscriptions.
const ID: &[u8] = &[0, 1];

/// Returns the server and its MQTT port.
pub fn start(target: &Target, setup: Setup) -> Outcome<([Server; 1], u16)> {
    let port = free_port();
    let server = Server::start(target, setup.with(&format!("mqtt {{ {} }}", listen(port))))?;
    target.until(|| Device::connect(port, "probe", true))?;
    Ok(([server], port))
}

/// An operation is a QoS 1 message to one subscriber.
pub fn qos_1(target: &Target) -> Outcome<Round> {
    let (servers, port) = start(target, Setup::jetstream(LAZY))?;
    let mut pair = Pair::connect(port, "readings", "")?;
    Ok(Box::new(move |target| {
        Ok(repeat(target, &servers, |_| pair.exchange())?.figures())
    }))
}

/// An operation is a QoS 1 message to the only connected member of a shared subscription.
pub fn shared_subscription(target: &Target, offline: usize) -> Outcome<Round> {
    let (servers, port) = start(target, Setup::jetstream(LAZY))?;
    several(offline, |number| {
        Device::connect(port, &format!("offline{number}"), false)?.subscribe("$share/g/jobs", 1)
    })?;
    let mut pair = Pair::connect(port, "jobs", "$share/g/")?;
    settle(&servers)?;
    Ok(Box::new(move |target| {
        repeat(target, &servers, |_| pair.exchange())?.with_memory(&servers)
    }))
}

/// An operation subscribes to a wildcard that matches none of the retained messages, and unsubscribes.
pub fn retained(target: &Target, count: usize) -> Outcome<Round> {
    const FILTER: &str = "dev/+/alarm";
    let (servers, port) = start(target, Setup::jetstream(LAZY))?;
    let mut device = Device::connect(port, "device", true)?;
    for first in (0..count).step_by(BATCH) {
        device.publish_batch(PUBLISH_RETAINED, |index| {
            format!("dev/{}/state", first + index)
        })?;
    }
    settle(&servers)?;
    Ok(Box::new(move |target| {
        let cost = repeat(target, &servers, |_| {
            device.subscribe(FILTER, 0)?;
            device.queue(UNSUBSCRIBE, &[ID, &text(FILTER)]);
            device.expect(UNSUBACK)?;
            Ok(1)
        })?;
        cost.with_memory(&servers)
    }))
}

/// A publisher, and a subscriber with a persistent session.
pub struct Pair {
    publisher: Device,
    subscriber: Device,
    topic: String,
}

impl Pair {
    pub fn connect(port: u16, topic: &str, share_prefix: &str) -> Outcome<Pair> {
        let publisher = Device::connect(port, &format!("to-{topic}"), true)?;
        let mut subscriber = Device::connect(port, &format!("from-{topic}"), false)?;
        subscriber.subscribe(&format!("{share_prefix}{topic}"), 1)?;
        Ok(Pair {
            publisher,
            subscriber,
            topic: topic.to_owned(),
        })
    }

    /// Publishes, receives and acknowledges a batch, and returns its size.
    pub fn exchange(&mut self) -> Outcome<usize> {
        self.publisher
            .publish_batch(PUBLISH_QOS_1, |_| self.topic.clone())?;
        for _ in 0..BATCH {
            let body = self.subscriber.expect(PUBLISH_QOS_1)?;
            let id = body.strip_suffix(VALUE).and_then(<[u8]>::last_chunk::<2>);
            self.subscriber
                .queue(PUBACK, &[id.ok_or("a wrong payload")?]);
        }
        self.subscriber.flush()?;
        Ok(BATCH)
    }
}

struct Device {
    socket: BufReader<TcpStream>,
    output: Vec<u8>,
}

impl Device {
    fn connect(port: u16, name: &str, is_clean: bool) -> Outcome<Device> {
        let mut device = Device {
            socket: BufReader::new(socket(port)?),
            output: Vec::new(),
        };
        let (version, flags, keep_alive) = (4, u8::from(is_clean) << 1, [0, 0]);
        device.queue(
            CONNECT,
            &[&text("MQTT"), &[version, flags], &keep_alive, &text(name)],
        );
        ensure(device.expect(CONNACK)?.ends_with(&[0]), || {
            "the connection was refused".into()
        })?;
        Ok(device)
    }

    fn subscribe(&mut self, filter: &str, qos: u8) -> Outcome<()> {
        self.queue(SUBSCRIBE, &[ID, &text(filter), &[qos]]);
        ensure(self.expect(SUBACK)?.ends_with(&[qos]), || {
            format!("{filter} was refused")
        })
    }

    fn publish_batch(&mut self, kind: u8, topic: impl Fn(usize) -> String) -> Outcome<()> {
        for index in 0..BATCH {
            let id = (index as u16 + 1).to_be_bytes();
            self.queue(kind, &[&text(&topic(index)), &id, VALUE]);
        }
        (0..BATCH).try_for_each(|_| self.expect(PUBACK).map(drop))
    }

    fn queue(&mut self, kind: u8, parts: &[&[u8]]) {
        let mut length: usize = parts.iter().map(|part| part.len()).sum();
        self.output.push(kind);
        while length > 0x7f {
            self.output.push(length as u8 | 0x80);
            length >>= 7;
        }
        self.output.push(length as u8);
        parts
            .iter()
            .for_each(|part| self.output.extend_from_slice(part));
    }

    fn flush(&mut self) -> Outcome<()> {
        self.socket.get_mut().write_all(&self.output)?;
        self.output.clear();
        Ok(())
    }

    /// Reads the next packet, which must be of this kind, and returns its body.
    fn expect(&mut self, kind: u8) -> Outcome<Vec<u8>> {
        if self.socket.buffer().is_empty() {
            self.flush()?;
        }
        let (found, mut length) = (self.byte()?, 0);
        ensure(found == kind, || {
            format!("expected packet {kind:#x}, got {found:#x}")
        })?;
        for shift in [0, 7, 14, 21] {
            let byte = self.byte()?;
            length |= usize::from(byte & 0x7f) << shift;
            if byte <= 0x7f {
                break;
            }
        }
        let mut body = vec![0; length];
        self.socket.read_exact(&mut body)?;
        Ok(body)
    }

    fn byte(&mut self) -> Outcome<u8> {
        let mut byte = [0];
        self.socket.read_exact(&mut byte)?;
        Ok(byte[0])
    }
}

fn text(value: &str) -> Vec<u8> {
    [&(value.len() as u16).to_be_bytes(), value.as_bytes()].concat()
}
