//! Ports for servers that must be found again at the same address after a restart.
//!
//! A process reserves a block of TCP ports by holding the UDP port with the block's first number. So tests that run at the same
//! time, in one process or several, never get the same port, even while its server is down.

use std::collections::VecDeque;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::ops::Range;

use parking_lot::Mutex;

/// Below the range from which Linux assigns the ports of outgoing connections.
const PORTS: Range<u16> = 13_000..32_000;
const BLOCK: u16 = 100;
/// From the client port of a broker of `weir up` to itself, its route port and its monitoring port.
const UP_OFFSETS: [u16; 3] = [0, 2000, 4000];

static RESERVED: Mutex<Reserved> = Mutex::new(Reserved {
    blocks: Vec::new(),
    unused: 0..0,
    released: VecDeque::new(),
});

struct Reserved {
    blocks: Vec<UdpSocket>,
    /// What is left of the block that single ports are taken from.
    unused: Range<u16>,
    /// Reused oldest first, so that their listeners have had time to close.
    released: VecDeque<u16>,
}

/// A loopback port that nothing listens on and that no other test gets.
pub fn free() -> u16 {
    let mut reserved = RESERVED.lock();
    if let Some(port) = reserved.released.pop_front() {
        return port;
    }
    if reserved.unused.is_empty() {
        let first = reserved.reserve(&[0]);
        reserved.unused = first..first + BLOCK;
    }
    reserved.unused.next().expect("the block has ports")
}

/// Returns ports for reuse. Only a program that would otherwise exhaust the range needs to.
pub fn release(ports: impl IntoIterator<Item = u16>) {
    RESERVED.lock().released.extend(ports);
}

/// A value for `weir up --port`, such that all ports which it derives from it are free and no other test gets them.
pub fn free_for_up() -> u16 {
    RESERVED.lock().reserve(&UP_OFFSETS)
}

impl Reserved {
    /// Reserves a block at each of these offsets from the returned port.
    fn reserve(&mut self, offsets: &[u16]) -> u16 {
        for first in PORTS.step_by(BLOCK.into()) {
            let blocks = offsets.iter().map(|offset| reserve_block(first + offset));
            if let Some(blocks) = blocks.collect::<Option<Vec<_>>>() {
                self.blocks.extend(blocks);
                return first;
            }
        }
        panic!("no free ports in {PORTS:?}");
    }
}

fn reserve_block(first: u16) -> Option<UdpSocket> {
    let reservation = UdpSocket::bind((Ipv4Addr::LOCALHOST, first)).ok()?;
    let is_free =
        |port| PORTS.contains(&port) && TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
    (first..first + BLOCK).all(is_free).then_some(reservation)
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn no_port_is_given_out_twice_or_lies_in_the_ephemeral_range() {
        let mut ports = Vec::new();
        for _ in 0..4 {
            let first = free_for_up();
            ports.extend(
                UP_OFFSETS
                    .iter()
                    .flat_map(|offset| first + offset..first + offset + 5),
            );
            ports.extend((0..70).map(|_| free()));
        }
        assert_eq!(ports.iter().collect::<HashSet<_>>().len(), ports.len());
        assert!(ports.iter().all(|port| *port < 32_768), "{ports:?}");
    }
}
