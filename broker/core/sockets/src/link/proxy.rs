//! Reaching a hub through an HTTP proxy.

use std::io;

use base64::{Engine, engine::general_purpose::STANDARD};

use super::{Handshake, refused, with_timeout};

use crate::{
    address::host_and_port,
    options::{ClientTls, HttpProxy},
};

/// Maximum number of header lines in a proxy's response.
const HEADERS_MAX: usize = 64;

impl Handshake {
    /// Opens a tunnel to a host, which the proxy resolves.
    pub async fn tunnel(
        proxy: &HttpProxy,
        tls: Option<&ClientTls>,
        host: &str,
        port: u16,
    ) -> io::Result<Handshake> {
        let mut handshake = Handshake::dial(&proxy.host, proxy.port, proxy.timeout).await?;
        if let Some(tls) = tls {
            handshake = handshake.connect_tls(tls, &proxy.host).await?;
            // The certificate is the proxy's, not the hub's.
            handshake.tls = None;
        }
        let target = host_and_port(host, port);
        let authorization = proxy
            .user
            .as_ref()
            .map_or(String::new(), |(user, password)| {
                format!(
                    "Proxy-Authorization: Basic {}\r\n",
                    STANDARD.encode(format!("{user}:{password}"))
                )
            });
        let request = format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n{authorization}\r\n");
        let exchange = async {
            handshake.write(request.as_bytes()).await?;
            loop {
                match established(&handshake.unread)? {
                    Some(length) => return Ok(length),
                    None => handshake.read_more().await?,
                }
            }
        };
        let length = with_timeout(proxy.timeout, "proxy CONNECT", exchange).await?;
        handshake.unread.drain(..length);
        Ok(handshake)
    }
}

/// The length of the proxy's response, once it is complete and successful.
fn established(bytes: &[u8]) -> io::Result<Option<usize>> {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut response = httparse::Response::new(&mut headers);
    match (response.parse(bytes), response.code) {
        (Ok(httparse::Status::Partial), _) => Ok(None),
        (Ok(httparse::Status::Complete(length)), Some(200)) => Ok(Some(length)),
        (Ok(_), code) => Err(refused(format!(
            "proxy CONNECT failed: HTTP {}",
            code.unwrap_or_default()
        ))),
        (Err(error), _) => Err(refused(format!("proxy CONNECT failed: {error}"))),
    }
}
