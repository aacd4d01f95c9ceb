//! An HTTP proxy on loopback that tunnels to one server, whose name only it knows.

use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

/// Serves until the test's runtime ends.
pub struct Proxy {
    pub address: SocketAddr,
    /// The heads of all requests.
    pub requests: Mutex<Vec<String>>,
    host: &'static str,
    server: SocketAddr,
}

impl Proxy {
    /// Connects tunnels for port 443 of `host` to `server`, and refuses all others.
    pub async fn start(host: &'static str, server: SocketAddr) -> Arc<Proxy> {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let proxy = Arc::new(Proxy {
            address: listener.local_addr().expect("an address"),
            requests: Mutex::default(),
            host,
            server,
        });
        let serving = proxy.clone();
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                tokio::spawn(serving.clone().tunnel(socket));
            }
        });
        proxy
    }

    async fn tunnel(self: Arc<Self>, socket: TcpStream) -> std::io::Result<()> {
        let mut client = BufReader::new(socket);
        let mut request = String::new();
        while client.read_line(&mut request).await? > 2 {}
        let is_known = request.starts_with(&format!("CONNECT {}:443 ", self.host));
        self.requests.lock().push(request);
        if !is_known {
            return client.write_all(b"HTTP/1.1 502 Bad Gateway\r\n\r\n").await;
        }
        let mut server = TcpStream::connect(self.server).await?;
        client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
        tokio::io::copy_bidirectional(&mut client, &mut server).await?;
        Ok(())
    }
}
