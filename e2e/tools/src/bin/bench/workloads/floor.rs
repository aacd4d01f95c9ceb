//! The floors: threads that make the system calls that a workload needs, and do nothing else.
//!
//! Each function returns their CPU for one operation, in microseconds.

use std::fs::File;
use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::thread;

use super::flow::Flow;
use crate::Outcome;
use crate::deployment::VALUE;
use crate::measure::{for_a_round, join};
use crate::process::thread_cpu_seconds;
use crate::target::Target;

/// A log is written beforehand and then reused, so that an fsync has no metadata to write.
const LOG_PAGES: usize = 64;
const PAGE_BYTES: usize = 4096;
/// As much as Weir reads at once.
const READ_BYTES: usize = 256 * 1024;

/// What a server does with a message before it responds.
#[derive(Clone, Copy, PartialEq)]
pub enum Storing {
    Nothing,
    Write,
    Fsync,
}

/// One message at a time goes to a leader, which responds when it and its followers have stored it.
pub fn exchange(target: &Target, replicas: usize, storing: Storing) -> Outcome<f64> {
    round_trips(target, 1, replicas, storing)
}

/// A request and its reply each pass through the server.
pub fn request_reply(target: &Target) -> Outcome<f64> {
    round_trips(target, 2, 1, Storing::Nothing)
}

fn round_trips(
    target: &Target,
    per_operation: usize,
    replicas: usize,
    storing: Storing,
) -> Outcome<f64> {
    thread::scope(|scope| {
        let mut servers = Vec::new();
        let mut start = |followers| -> Outcome<TcpStream> {
            let ((near, far), log) = (pair()?, empty_log()?);
            servers.push(scope.spawn(move || serve(far, followers, &log, storing)));
            Ok(near)
        };
        let followers = super::several(replicas - 1, |_| start(Vec::new()))?;
        let (mut client, mut operations) = (start(followers)?, 0.0);
        for _ in for_a_round(target) {
            for _ in 0..per_operation {
                client.write_all(VALUE)?;
                client.read_exact(&mut [0; VALUE.len()])?;
            }
            operations += 1.0;
        }
        drop(client);
        Ok(servers.into_iter().map(join).sum::<Outcome<f64>>()? * 1e6 / operations)
    })
}

fn empty_log() -> Outcome<File> {
    let mut log = tempfile::tempfile()?;
    (0..LOG_PAGES).try_for_each(|_| log.write_all(&[0; PAGE_BYTES]))?;
    log.sync_all()?;
    Ok(log)
}

/// Returns the thread's CPU seconds when the client disconnects.
fn serve(
    mut client: TcpStream,
    mut followers: Vec<TcpStream>,
    log: &File,
    storing: Storing,
) -> Outcome<f64> {
    let (mut message, mut offset) = ([0; VALUE.len()], 0);
    loop {
        match client.read_exact(&mut message) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => return own_cpu_seconds(),
            outcome => outcome?,
        }
        for follower in &mut followers {
            follower.write_all(&message)?;
        }
        if storing != Storing::Nothing {
            log.write_all_at(&message, offset as u64)?;
            offset = (offset + message.len()) % (LOG_PAGES * PAGE_BYTES);
        }
        if storing == Storing::Fsync {
            log.sync_data()?;
        }
        for follower in &mut followers {
            follower.read_exact(&mut message)?;
        }
        client.write_all(&message)?;
    }
}

/// The bytes of a flow pass through one thread.
pub fn relay(target: &Target, flow: Flow) -> Outcome<f64> {
    let (mut from, mut publisher) = pair()?;
    let (mut subscriber, mut to) = pair()?;
    let reader = thread::spawn(move || -> Outcome<()> {
        let mut buffer = vec![0; READ_BYTES];
        while subscriber.read(&mut buffer)? > 0 {}
        Ok(())
    });
    let (block, per_block) = flow.block();
    let writes = for_a_round(target);
    let writer = thread::spawn(move || -> Outcome<usize> {
        let mut messages = 0;
        for _ in writes {
            publisher.write_all(&block)?;
            messages += per_block;
        }
        publisher.shutdown(Shutdown::Write)?;
        Ok(messages)
    });
    let relay = thread::spawn(move || -> Outcome<f64> {
        let mut buffer = vec![0; READ_BYTES];
        loop {
            let read = from.read(&mut buffer)?;
            if read == 0 {
                to.shutdown(Shutdown::Write)?;
                return own_cpu_seconds();
            }
            to.write_all(&buffer[..read])?;
        }
    });
    let messages = writer.join().map_err(|_| "writer failed")?? as f64;
    let cpu = relay.join().map_err(|_| "relay failed")??;
    reader.join().map_err(|_| "reader failed")??;
    Ok(cpu * 1e6 / messages)
}

fn own_cpu_seconds() -> Outcome<f64> {
    thread_cpu_seconds("/proc/thread-self".as_ref())
}

/// The two ends of a connection over the loopback.
fn pair() -> Outcome<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let connected = TcpStream::connect(listener.local_addr()?)?;
    let (accepted, _) = listener.accept()?;
    accepted.set_nodelay(true)?;
    connected.set_nodelay(true)?;
    Ok((accepted, connected))
}
