//! Listening sockets.

use std::io;
use std::net::{Ipv6Addr, SocketAddr};

use anyhow::Context;
use settings::options::Port;
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::TcpListener;

/// The accept backlog, sized for a fleet of devices that reconnects. Linux caps it at `net.core.somaxconn`.
const BACKLOG: i32 = 65_535;

/// A bound socket that refuses connections until [`Reserved::listen`] is called.
pub struct Reserved {
    socket: Socket,
    pub address: SocketAddr,
    error_context: String,
}

impl Reserved {
    pub fn listen(self) -> anyhow::Result<TcpListener> {
        self.socket.listen(BACKLOG).context(self.error_context)?;
        Ok(TcpListener::from_std(self.socket.into())?)
    }
}

/// Reserves a port and listens on it at once.
pub async fn bind(host: &str, port: Port, purpose: &str) -> anyhow::Result<TcpListener> {
    reserve(host, port, purpose).await?.listen()
}

/// Binds to a host, which may be in brackets. The wildcard address of either family covers both: users who configure
/// `0.0.0.0` expect IPv6 clients to be served.
pub async fn reserve(host: &str, port: Port, purpose: &str) -> anyhow::Result<Reserved> {
    let host = host.trim_matches(['[', ']']);
    let host = if host.is_empty() { "0.0.0.0" } else { host };
    let port = port.to_bind();
    let error_context = format!("Error listening on port: {port}, {purpose} on {host}");
    let socket = bind_host(host, port).await.context(error_context.clone())?;
    let address = socket
        .local_addr()?
        .as_socket()
        .context("not an IP socket")?;
    Ok(Reserved {
        socket,
        address,
        error_context,
    })
}

/// A name can have addresses of both families. IPv4 is preferred, because clients of `localhost` try it.
async fn bind_host(host: &str, port: u16) -> io::Result<Socket> {
    let mut addresses: Vec<SocketAddr> = tokio::net::lookup_host((host, port)).await?.collect();
    addresses.sort_by_key(SocketAddr::is_ipv6);
    if host == "0.0.0.0" {
        addresses.insert(0, (Ipv6Addr::UNSPECIFIED, port).into());
    }
    let mut bound = Err(io::ErrorKind::AddrNotAvailable.into());
    for address in addresses {
        bound = bound.or_else(|_| bind_address(address));
    }
    bound
}

fn bind_address(address: SocketAddr) -> io::Result<Socket> {
    let socket = Socket::new(
        Domain::for_address(address),
        Type::STREAM,
        Some(Protocol::TCP),
    )?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn a_reserved_port_refuses_connections_until_it_listens() {
        let reserved = reserve("127.0.0.1", Port::Random, "tests").await.unwrap();
        let address = reserved.address;
        let refused = TcpStream::connect(address).await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
        let _listener = reserved.listen().unwrap();
        TcpStream::connect(address).await.unwrap();
    }

    #[tokio::test]
    async fn the_wildcard_address_covers_both_families() {
        let listener = bind("0.0.0.0", Port::Random, "tests").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        for host in ["127.0.0.1", "::1"] {
            // A host without IPv6 has no address to connect from.
            if std::net::UdpSocket::bind((host, 0)).is_ok() {
                TcpStream::connect((host, port)).await.unwrap();
                listener.accept().await.unwrap();
            }
        }
    }

    #[tokio::test]
    async fn a_host_name_prefers_ipv4() {
        let listener = bind("localhost", Port::Random, "tests").await.unwrap();
        assert!(listener.local_addr().unwrap().is_ipv4());
    }

    #[tokio::test]
    async fn a_specific_address_is_bound_alone() {
        let listener = bind("[::1]", Port::Random, "tests").await;
        if let Ok(listener) = listener {
            let address = listener.local_addr().unwrap();
            assert!(address.is_ipv6() && address.ip().is_loopback());
        }
        let first = bind("127.0.0.1", Port::Random, "tests").await.unwrap();
        assert_eq!(first.local_addr().unwrap().ip().to_string(), "127.0.0.1");
        let taken = Port::Fixed(first.local_addr().unwrap().port());
        let error = bind("127.0.0.1", taken, "tests").await.unwrap_err();
        assert!(error.to_string().contains("tests on 127.0.0.1"));
    }
}
