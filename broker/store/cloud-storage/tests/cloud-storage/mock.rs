//! Loopback stand-ins for S3, credential services and proxies.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

#[derive(Debug, Clone, Default)]
pub struct Request {
    pub method: String,
    pub target: String,
    headers: BTreeMap<String, String>,
    pub body: Vec<u8>,
}

impl Request {
    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }

    pub fn parameter(&self, name: &str) -> Option<String> {
        let (_, query) = self.target.split_once('?')?;
        let mut parameters = form_urlencoded::parse(query.as_bytes());
        Some(parameters.find(|(key, _)| key == name)?.1.into_owned())
    }

    async fn read(stream: &mut BufReader<impl AsyncRead + Unpin>) -> Option<Request> {
        let mut line = String::new();
        stream.read_line(&mut line).await.ok()?;
        let mut words = line.split(' ').map(str::to_owned);
        let mut request = Request {
            method: words.next()?,
            target: words.next()?,
            ..Request::default()
        };
        loop {
            let mut line = String::new();
            stream.read_line(&mut line).await.ok()?;
            let Some((name, value)) = line.trim_end().split_once(": ") else {
                break;
            };
            request
                .headers
                .insert(name.to_lowercase(), value.to_owned());
        }
        request.body = vec![0; request.header("content-length").parse().unwrap_or(0)];
        stream.read_exact(&mut request.body).await.ok()?;
        Some(request)
    }
}

pub fn response(head: &str, body: impl AsRef<[u8]>) -> Vec<u8> {
    let length = body.as_ref().len();
    let head = format!("HTTP/1.1 {head}\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n");
    [head.as_bytes(), body.as_ref()].concat()
}

type Handler = Arc<dyn Fn(&Request) -> Vec<u8> + Send + Sync>;

pub struct Server {
    pub address: SocketAddr,
    pub requests: Arc<Mutex<Vec<Request>>>,
}

impl Server {
    pub async fn start(
        tls: Option<TlsAcceptor>,
        handler: impl Fn(&Request) -> Vec<u8> + Send + Sync + 'static,
    ) -> Server {
        let (listener, server) = Server::listen().await;
        let requests = server.requests.clone();
        let handler: Handler = Arc::new(move |request| {
            requests.lock().push(request.clone());
            handler(request)
        });
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (tls, handler) = (tls.clone(), handler.clone());
                tokio::spawn(async move {
                    match tls {
                        Some(tls) => serve(tls.accept(stream).await.ok()?, handler).await,
                        None => serve(stream, handler).await,
                    }
                });
            }
        });
        server
    }

    /// A proxy that leads every CONNECT to `upstream`.
    pub async fn tunnel(upstream: SocketAddr) -> Server {
        let (listener, server) = Server::listen().await;
        let requests = server.requests.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let requests = requests.clone();
                tokio::spawn(async move {
                    let mut stream = BufReader::new(stream);
                    let request = Request::read(&mut stream).await?;
                    requests.lock().push(request);
                    let mut far = TcpStream::connect(upstream).await.ok()?;
                    stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.ok()?;
                    tokio::io::copy_bidirectional(&mut stream, &mut far)
                        .await
                        .ok()
                });
            }
        });
        server
    }

    async fn listen() -> (TcpListener, Server) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = Server {
            address: listener.local_addr().unwrap(),
            requests: Arc::default(),
        };
        (listener, server)
    }

    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    pub fn first(&self) -> Request {
        self.requests.lock()[0].clone()
    }
}

async fn serve(stream: impl AsyncRead + AsyncWrite + Unpin, handler: Handler) -> Option<()> {
    let mut stream = BufReader::new(stream);
    let request = Request::read(&mut stream).await?;
    stream.write_all(&handler(&request)).await.ok()?;
    stream.shutdown().await.ok()
}

/// As much of S3 as is needed, for the one bucket `bucket`.
#[derive(Clone, Default)]
pub struct Bucket {
    pub objects: Arc<Mutex<BTreeMap<String, Vec<u8>>>>,
    /// The prefix that the bucket policy allows.
    pub allowed: &'static str,
}

impl Bucket {
    pub async fn start(&self, tls: Option<TlsAcceptor>) -> Server {
        let bucket = self.clone();
        Server::start(tls, move |request| bucket.handle(request)).await
    }

    pub fn keys(&self) -> Vec<String> {
        self.objects.lock().keys().cloned().collect()
    }

    fn handle(&self, request: &Request) -> Vec<u8> {
        let path = request.target.split('?').next().unwrap();
        let key = path
            .split_once("/bucket")
            .unwrap()
            .1
            .trim_start_matches('/');
        let key = percent_encoding::percent_decode_str(key).decode_utf8_lossy();
        let prefix = request.parameter("prefix").unwrap_or_default();
        if !key.starts_with(self.allowed) && !prefix.starts_with(self.allowed) {
            return response("403 Forbidden", "<Error><Code>AccessDenied</Code></Error>");
        }
        let mut objects = self.objects.lock();
        match request.method.as_str() {
            "PUT" => {
                objects.insert(key.into_owned(), request.body.clone());
                response("200 OK\r\netag: \"e\"", "")
            }
            "DELETE" => {
                objects.remove(&*key);
                response("204 No Content", "")
            }
            _ if key.is_empty() => {
                let is_shallow = request.parameter("delimiter").is_some();
                let entries = objects.iter().filter_map(|(key, content)| {
                    Some(match key.strip_prefix(&prefix)?.split_once('/') {
                        Some((folder, _)) if is_shallow => format!(
                            "<CommonPrefixes><Prefix>{prefix}{folder}/</Prefix></CommonPrefixes>"
                        ),
                        _ => format!(
                            "<Contents><Key>{key}</Key><Size>{}</Size><ETag>e</ETag>\
                             <LastModified>2026-01-01T00:00:00.000Z</LastModified></Contents>",
                            content.len()
                        ),
                    })
                });
                let entries: String = entries.collect();
                response(
                    "200 OK",
                    format!("<ListBucketResult>{entries}</ListBucketResult>"),
                )
            }
            _ => match objects.get(&*key) {
                Some(content) => response(
                    "200 OK\r\netag: \"e\"\r\nlast-modified: Thu, 01 Jan 2026 00:00:00 GMT",
                    content,
                ),
                None => response("404 Not Found", ""),
            },
        }
    }
}
