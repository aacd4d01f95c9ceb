//! HTTP requests with one connection each.

use std::io;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, ToSocketAddrs};

use crate::DEADLINE;

pub struct Response {
    pub status: u16,
    pub headers: String,
    pub body: String,
}

pub async fn get(address: impl ToSocketAddrs, path: &str) -> io::Result<Response> {
    send(address, &format!("GET {path} HTTP/1.0\r\n\r\n")).await
}

/// Sends a request verbatim, and reads until the server closes the connection.
pub async fn send(address: impl ToSocketAddrs, request: &str) -> io::Result<Response> {
    let mut socket = TcpStream::connect(address).await?;
    socket.write_all(request.as_bytes()).await?;
    let mut text = String::new();
    tokio::time::timeout(DEADLINE, socket.read_to_string(&mut text)).await??;
    parse(&text).ok_or_else(|| io::Error::other(format!("not an HTTP response: {text:?}")))
}

fn parse(text: &str) -> Option<Response> {
    let (head, body) = text.split_once("\r\n\r\n")?;
    let (status, headers) = head.split_once("\r\n").unwrap_or((head, ""));
    Some(Response {
        status: status.split(' ').nth(1)?.parse().ok()?,
        headers: headers.to_owned(),
        body: body.to_owned(),
    })
}
