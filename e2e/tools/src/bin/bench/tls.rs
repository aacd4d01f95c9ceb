//! TLS: the server's certificate, and a client that trusts it.

use std::io::{self, BufReader, Cursor, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::{Outcome, client};

/// Bytes read from the socket at once.
const READ_BYTES: usize = 256 * 1024;

/// A certificate for this machine, with its files.
pub struct Certificate {
    der: CertificateDer<'static>,
    block: String,
}

impl Certificate {
    /// Makes a certificate and writes it and its key into the directory.
    pub fn make(dir: &Path) -> Outcome<Certificate> {
        let signing_key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let cert =
            rcgen::CertificateParams::new(["localhost".to_owned()])?.self_signed(&signing_key)?;
        let made = rcgen::CertifiedKey { cert, signing_key };
        let (cert, key) = (dir.join("cert.pem"), dir.join("key.pem"));
        std::fs::write(&cert, made.cert.pem())?;
        std::fs::write(&key, made.signing_key.serialize_pem())?;
        let (cert, key) = (cert.display(), key.display());
        Ok(Certificate {
            der: made.cert.der().clone(),
            block: format!("tls {{ cert_file: \"{cert}\", key_file: \"{key}\" }}"),
        })
    }

    /// The part of a server's configuration that uses it.
    pub fn block(&self) -> &str {
        &self.block
    }
}

/// An encrypted connection.
pub struct Link {
    /// The server's first line, which comes in the clear, as far as it was not read yet.
    greeting: Cursor<Vec<u8>>,
    stream: StreamOwned<ClientConnection, Socket>,
}

/// rustls reads little at a time, which would cost the client more than it costs any server.
struct Socket(BufReader<TcpStream>);

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer)
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.get_mut().write(bytes)
    }

    fn write_vectored(&mut self, pieces: &[io::IoSlice<'_>]) -> io::Result<usize> {
        self.0.get_mut().write_vectored(pieces)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.get_mut().flush()
    }
}

impl Link {
    /// Reads the server's first line and encrypts what follows.
    pub fn open(mut socket: TcpStream, certificate: &Certificate) -> Outcome<Link> {
        let mut roots = RootCertStore::empty();
        roots.add(certificate.der.clone())?;
        let config = ClientConfig::builder_with_provider(
            rustls::crypto::aws_lc_rs::default_provider().into(),
        )
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
        let session = ClientConnection::new(Arc::new(config), ServerName::try_from("localhost")?)?;
        let mut greeting = Vec::new();
        while !greeting.ends_with(b"\n") {
            let mut byte = [0];
            socket.read_exact(&mut byte)?;
            greeting.extend(byte);
        }
        let socket = Socket(BufReader::with_capacity(READ_BYTES, socket));
        let mut stream = StreamOwned::new(session, socket);
        stream.conn.complete_io(&mut stream.sock)?;
        let greeting = Cursor::new(greeting);
        Ok(Link { greeting, stream })
    }
}

impl Read for Link {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.greeting.read(buffer)? {
            0 => self.stream.read(buffer),
            read => Ok(read),
        }
    }
}

impl client::Link for Link {
    fn send_packed(&mut self, packed: &[u8]) -> io::Result<()> {
        self.stream.write_all(packed)?;
        self.stream.flush()
    }
}
