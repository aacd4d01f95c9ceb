//! Lines for syslog (RFC 3164), written as nats-server writes them.

use std::fmt;
use std::io::{self, Write as _};
use std::net::{TcpStream, ToSocketAddrs, UdpSocket};
use std::os::unix::net::{UnixDatagram, UnixStream};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use jiff::ZonedDateTime;
use tracing::Level;

/// The sockets of the local syslog daemon.
const LOCAL: [&str; 3] = ["/dev/log", "/var/run/syslog", "/var/run/log"];
/// How long a line may block its caller.
const IO_TIMEOUT: Duration = Duration::from_millis(200);
/// After a failure, lines are dropped for this long before reconnecting.
const RECONNECT_DELAY: Duration = Duration::from_secs(5);
/// The `daemon` facility, as part of a line's priority. Lines to remote services have no facility.
const DAEMON: u8 = 3 << 3;

/// The address of the syslog service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Address {
    /// The local daemon.
    Local,
    Udp(String),
    Tcp(String),
    Unix(PathBuf),
}

impl Address {
    /// `udp://host:port`, `tcp://host:port` or `unix:///path`.
    pub fn parse(url: &str) -> anyhow::Result<Address> {
        match url.split_once("://") {
            Some(("udp", address)) => Ok(Address::Udp(address.to_owned())),
            Some(("tcp", address)) => Ok(Address::Tcp(address.to_owned())),
            Some(("unix", path)) => Ok(Address::Unix(path.into())),
            _ => bail!("remote_syslog {url:?} must begin with udp://, tcp:// or unix://"),
        }
    }

    fn connect(&self) -> io::Result<Socket> {
        match self {
            Address::Local => {
                let datagrams = LOCAL.iter().map(|path| datagram(Path::new(path)));
                let streams = LOCAL.iter().map(|path| stream(Path::new(path)));
                let mut found = datagrams.chain(streams).filter_map(Result::ok);
                found.next().ok_or_else(|| {
                    let text = "no syslog service listens on this machine";
                    io::Error::new(io::ErrorKind::NotFound, text)
                })
            }
            Address::Udp(address) => {
                let to = resolve(address)?;
                let any = if to.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
                let socket = UdpSocket::bind(any)?;
                socket.connect(to)?;
                socket.set_nonblocking(true)?;
                Ok(Socket::Udp(socket))
            }
            Address::Tcp(address) => {
                let socket = TcpStream::connect_timeout(&resolve(address)?, IO_TIMEOUT)?;
                socket.set_write_timeout(Some(IO_TIMEOUT))?;
                Ok(Socket::Tcp(socket))
            }
            Address::Unix(path) => stream(path),
        }
    }
}

fn resolve(address: &str) -> io::Result<std::net::SocketAddr> {
    let mut found = address.to_socket_addrs()?;
    found.next().ok_or_else(|| io::ErrorKind::NotFound.into())
}

fn datagram(path: &Path) -> io::Result<Socket> {
    let socket = UnixDatagram::unbound()?;
    socket.connect(path)?;
    socket.set_nonblocking(true)?;
    Ok(Socket::Datagram(socket))
}

fn stream(path: &Path) -> io::Result<Socket> {
    let socket = UnixStream::connect(path)?;
    socket.set_write_timeout(Some(IO_TIMEOUT))?;
    Ok(Socket::Stream(socket))
}

enum Socket {
    Datagram(UnixDatagram),
    Stream(UnixStream),
    Udp(UdpSocket),
    Tcp(TcpStream),
}

impl Socket {
    fn write(&mut self, line: &[u8]) -> io::Result<()> {
        match self {
            Socket::Datagram(socket) => socket.send(line).map(drop),
            Socket::Udp(socket) => socket.send(line).map(drop),
            Socket::Stream(socket) => socket.write_all(line),
            Socket::Tcp(socket) => socket.write_all(line),
        }
    }
}

/// A connection to the service. Lines are dropped while it is unavailable, so that the server keeps running.
pub struct Syslog {
    address: Address,
    socket: Option<Socket>,
    failed_at: Option<Instant>,
}

impl Syslog {
    pub fn open(address: Address) -> anyhow::Result<Syslog> {
        let socket = address.connect().context("error connecting to syslog")?;
        Ok(Syslog {
            address,
            socket: Some(socket),
            failed_at: None,
        })
    }

    /// The line prefix for this service.
    pub fn header(&self) -> Header {
        let system = rustix::system::uname();
        let program = std::env::args().next().unwrap_or_default();
        let tag = Path::new(&program).file_name().unwrap_or_default();
        Header {
            host: match self.address {
                Address::Local | Address::Unix(_) => None,
                Address::Udp(_) | Address::Tcp(_) => {
                    Some(system.nodename().to_string_lossy().into_owned())
                }
            },
            facility: match self.address {
                Address::Local => DAEMON,
                _ => 0,
            },
            tag: tag.to_string_lossy().into_owned(),
        }
    }

    pub fn write(&mut self, line: &[u8]) {
        if let Some(socket) = &mut self.socket
            && socket.write(line).is_ok()
        {
            return;
        }
        self.socket = None;
        if self
            .failed_at
            .is_some_and(|at| at.elapsed() < RECONNECT_DELAY)
        {
            return;
        }
        let again = self.address.connect().and_then(|mut socket| {
            socket.write(line)?;
            Ok(socket)
        });
        self.failed_at = again.is_err().then(Instant::now);
        self.socket = again.ok();
    }
}

/// The prefix of a line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Header {
    /// Set for remote services, which need to know the sender.
    host: Option<String>,
    facility: u8,
    tag: String,
}

impl Header {
    pub fn write(
        &self,
        out: &mut impl fmt::Write,
        severity: Severity,
        now: &ZonedDateTime,
    ) -> fmt::Result {
        let priority = self.facility | severity as u8;
        let format = match self.host {
            Some(_) if now.offset().is_zero() => "%Y-%m-%dT%H:%M:%SZ",
            Some(_) => "%Y-%m-%dT%H:%M:%S%:z",
            None => "%b %e %H:%M:%S",
        };
        write!(out, "<{priority}>{} ", now.strftime(format))?;
        if let Some(host) = &self.host {
            write!(out, "{host} ")?;
        }
        write!(out, "{}[{}]: ", self.tag, std::process::id())
    }
}

/// The severity, the other part of a line's priority.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Severity {
    Critical = 2,
    Error = 3,
    Warning = 4,
    Notice = 5,
    Debug = 7,
}

impl From<Level> for Severity {
    fn from(level: Level) -> Severity {
        match level {
            Level::ERROR => Severity::Error,
            Level::WARN => Severity::Warning,
            Level::DEBUG => Severity::Debug,
            // Not `Debug`: a user who enables tracing wants to see it.
            Level::INFO | Level::TRACE => Severity::Notice,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn begin(header: &Header, severity: Severity) -> String {
        let mut line = String::new();
        let now = "2026-12-07T05:06:07.8[+01:00]".parse().unwrap();
        header.write(&mut line, severity, &now).unwrap();
        line.replace(&std::process::id().to_string(), "PID")
    }

    #[test]
    fn lines_begin_as_services_expect() {
        let local = Header {
            host: None,
            facility: DAEMON,
            tag: "nats-server".to_owned(),
        };
        let wanted = "<29>Dec  7 05:06:07 nats-server[PID]: ";
        assert_eq!(begin(&local, Severity::Notice), wanted);
        let remote = Header {
            host: Some("n1".to_owned()),
            facility: 0,
            tag: "nats-server".to_owned(),
        };
        let wanted = "<2>2026-12-07T05:06:07+01:00 n1 nats-server[PID]: ";
        assert_eq!(begin(&remote, Severity::Critical), wanted);
    }

    #[test]
    fn addresses_are_urls() {
        let parse = |url: &str| Address::parse(url).ok();
        assert_eq!(parse("udp://x:514"), Some(Address::Udp("x:514".to_owned())));
        assert_eq!(parse("unix:///a/b"), Some(Address::Unix("/a/b".into())));
        assert_eq!(parse("x:514"), None);
        assert_eq!(parse("http://x"), None);
    }

    #[test]
    fn a_service_that_comes_back_gets_lines_again() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let listen = || std::os::unix::net::UnixListener::bind(&path).unwrap();
        let first = listen();
        let mut syslog = Syslog::open(Address::Unix(path.clone())).unwrap();
        drop(first);
        std::fs::remove_file(&path).unwrap();
        syslog.write(b"lost\n");
        assert!(syslog.failed_at.is_some());
        let second = listen();
        syslog.write(b"too soon\n");
        syslog.failed_at = None;
        syslog.write(b"heard\n");
        let mut line = [0; 6];
        let (mut stream, _) = second.accept().unwrap();
        io::Read::read_exact(&mut stream, &mut line).unwrap();
        assert_eq!(&line, b"heard\n");
    }
}
