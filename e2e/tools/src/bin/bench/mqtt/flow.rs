//! One publisher and one subscriber with persistent sessions, on blocking sockets that only count and acknowledge.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use e2e::mqtt::Version::V311;
use e2e::mqtt::{Connect, Message, PUBACK, packet, string};

use super::server::Server;
use crate::Outcome;

pub const FIGURES: [&str; 2] = ["us/message", "messages/s"];

const DURATION: Duration = Duration::from_secs(2);
pub const TOPIC: &str = "bench/flow";
/// With it a packet has less than 128 bytes, so its length takes one.
const PAYLOAD: [u8; 100] = [b'x'; 100];
/// Unacknowledged QoS 1 messages, and the QoS 0 messages of one write.
const BATCH: usize = 100;
/// How far the publisher may be ahead of the subscriber, so that no server drops messages.
const LEAD: usize = 5_000;
/// What the payload of the last message consists of.
const LAST: u8 = b'.';

pub fn measure(server: &Server, qos: u8) -> Outcome<[f64; 2]> {
    let mut subscriber = connect(server, "subscriber")?;
    subscriber.write_all(&packet(
        0x82,
        &[vec![0, 1], string(TOPIC), vec![qos]].concat(),
    ))?;
    let mut answer = [0; 5];
    subscriber.read_exact(&mut answer)?;
    if answer != [0x90, 3, 0, 1, qos] {
        return Err(format!("SUBSCRIBE was answered with {answer:02x?}").into());
    }
    let publisher = connect(server, "publisher")?;
    let (report, progress) = mpsc::channel();
    let (cpu, started) = (server.process.cpu_seconds(), Instant::now());
    let receiving = std::thread::spawn(move || receive(subscriber, qos, report));
    let sent = publish(publisher, qos, progress)?;
    let received = receiving.join().map_err(|_| "the subscriber panicked")??;
    let (cpu, elapsed) = (server.process.cpu_seconds() - cpu, started.elapsed());
    if sent != received {
        return Err(format!("{sent} messages were sent and {received} received").into());
    }
    Ok([cpu * 1e6 / sent as f64, sent as f64 / elapsed.as_secs_f64()])
}

/// A persistent session, which later rounds resume.
fn connect(server: &Server, client_id: &str) -> Outcome<TcpStream> {
    let mut socket = TcpStream::connect(("127.0.0.1", server.port))?;
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(e2e::DEADLINE))?;
    socket.write_all(&Connect::new(V311, client_id).persistent().encode())?;
    let mut answer = [0; 4];
    socket.read_exact(&mut answer)?;
    match answer {
        [0x20, 2, _, 0] => Ok(socket),
        _ => Err(format!("CONNECT was answered with {answer:02x?}").into()),
    }
}

/// Returns how many were sent, once all are acknowledged.
fn publish(mut socket: TcpStream, qos: u8, progress: mpsc::Receiver<usize>) -> Outcome<usize> {
    let encode = |id: usize, payload: &[u8]| {
        Message::new(TOPIC, payload, qos)
            .numbered(id as u16)
            .encode(V311)
    };
    // Acknowledgements come in order, so the identifiers can go round. Twice, for any batch to be one slice.
    let ring: Vec<u8> = (0..2 * BATCH)
        .flat_map(|at| encode(1 + at % BATCH, &PAYLOAD))
        .collect();
    let size = ring.len() / (2 * BATCH);
    let (mut sent, mut received, mut ack_bytes) = (0, 0, 0);
    let mut acks = [0; 4 * BATCH];
    let started = Instant::now();
    while started.elapsed() < DURATION {
        while sent > received + LEAD {
            received = progress.recv()?;
        }
        let count = if qos == 0 {
            BATCH
        } else {
            BATCH + ack_bytes / 4 - sent
        };
        socket.write_all(&ring[sent % BATCH * size..][..count * size])?;
        sent += count;
        if qos > 0 {
            ack_bytes += read_some(&mut socket, &mut acks)?;
        }
    }
    socket.write_all(&encode(BATCH + 1, &[LAST; PAYLOAD.len()]))?;
    sent += 1;
    while qos > 0 && ack_bytes < 4 * sent {
        ack_bytes += read_some(&mut socket, &mut acks)?;
    }
    Ok(sent)
}

/// Returns how many came up to the last message.
fn receive(mut socket: TcpStream, qos: u8, report: mpsc::Sender<usize>) -> Outcome<usize> {
    let size = Message::new(TOPIC, PAYLOAD, qos).encode(V311).len();
    let id_at = 4 + TOPIC.len();
    let (mut buffer, mut acks) = (vec![0; 1 << 16], Vec::new());
    let (mut filled, mut received, mut is_over) = (0, 0, false);
    while !is_over {
        filled += read_some(&mut socket, &mut buffer[filled..])?;
        for message in buffer[..filled].chunks_exact(size) {
            if message[..2] != [0x30 + 2 * qos, size as u8 - 2] {
                return Err(format!("the subscriber got {:02x?}", &message[..2]).into());
            }
            if qos > 0 {
                acks.extend_from_slice(&[PUBACK, 2, message[id_at], message[id_at + 1]]);
            }
            is_over = message[size - 1] == LAST;
            received += 1;
        }
        buffer.copy_within(filled - filled % size..filled, 0);
        filled %= size;
        socket.write_all(&acks)?;
        acks.clear();
        report.send(received).ok();
    }
    Ok(received)
}

fn read_some(socket: &mut TcpStream, buffer: &mut [u8]) -> Outcome<usize> {
    match socket.read(buffer)? {
        0 => Err("the server closed the connection".into()),
        count => Ok(count),
    }
}
