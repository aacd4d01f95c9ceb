//! The floor: the bytes of a flow through a thread that does nothing but read and write.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::thread;
use std::time::Instant;

use super::flow::Flow;
use crate::Outcome;
use crate::figures::{CPU, Figures, RATE};
use crate::measure::for_a_round;
use crate::process::thread_cpu_seconds;
use crate::target::Target;

/// As much as Weir reads at once.
const READ_BYTES: usize = 256 * 1024;

/// Measures the relay's CPU for each message of the flow, and how many a second arrive.
pub fn relay(target: &Target, flow: Flow) -> Outcome<Figures> {
    let (mut from, mut publisher) = pair()?;
    let (mut subscriber, mut to) = pair()?;
    let reader = thread::spawn(move || -> Outcome<()> {
        let mut buffer = vec![0; READ_BYTES];
        while subscriber.read(&mut buffer)? > 0 {}
        Ok(())
    });
    let (block, per_block) = flow.block();
    let writes = for_a_round(target);
    let started = Instant::now();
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
                return thread_cpu_seconds("/proc/thread-self".as_ref());
            }
            to.write_all(&buffer[..read])?;
        }
    });
    let messages = writer.join().map_err(|_| "writer failed")?? as f64;
    let cpu = relay.join().map_err(|_| "relay failed")??;
    reader.join().map_err(|_| "reader failed")??;
    Ok(vec![
        (CPU, cpu * 1e6 / messages),
        (RATE, messages / started.elapsed().as_secs_f64()),
    ])
}

/// The two ends of a connection over the loopback.
fn pair() -> Outcome<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let connected = TcpStream::connect(listener.local_addr()?)?;
    let (accepted, _) = listener.accept()?;
    Ok((accepted, connected))
}
