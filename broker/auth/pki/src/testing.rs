//! An HTTP server for tests.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

/// Serves connections one at a time, replying with the result of `handler`. Returns the server's
/// address.
pub async fn serve(handler: impl Fn(&[u8]) -> Vec<u8> + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0")
        .await
        .expect("a test server works");
    let address = listener
        .local_addr()
        .expect("a test server works")
        .to_string();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = Vec::new();
            while !is_complete(&request) && stream.read_buf(&mut request).await.unwrap_or(0) > 0 {}
            // The client may close the connection before the response is complete.
            stream.write_all(&handler(&request)).await.ok();
        }
    });
    address
}

fn is_complete(request: &[u8]) -> bool {
    let text = String::from_utf8_lossy(request).to_lowercase();
    let Some((head, _)) = text.split_once("\r\n\r\n") else {
        return false;
    };
    let length = head
        .split("content-length: ")
        .nth(1)
        .and_then(|rest| rest.split("\r\n").next()?.parse().ok())
        .unwrap_or(0);
    let head = request.windows(4).position(|end| end == b"\r\n\r\n");
    request.len() >= head.expect("a test server works") + 4 + length
}

pub fn http_response(head: &str, body: &[u8]) -> Vec<u8> {
    let length = body.len();
    let head = format!("HTTP/1.1 {head}\r\nconnection: close\r\ncontent-length: {length}\r\n");
    [head.as_bytes(), b"\r\n", body].concat()
}
