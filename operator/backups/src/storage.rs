//! The object store of a repository: retries, checksums for Object Lock, readable errors, and dry runs.

use std::io;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use cloud_storage::{Object, Options, Store};

/// How long transient errors, such as `503 SlowDown`, are retried with backoff.
const RETRY_FOR: Duration = Duration::from_secs(60);

#[derive(Clone)]
pub(crate) struct Storage {
    options: Arc<Options>,
    store: Store,
    /// The store for uploads once the bucket has demanded checksums. They are off at first, because not every service
    /// accepts them.
    checksummed: Arc<OnceLock<Store>>,
    /// In a dry run, the store that receives all changes.
    scratch: Option<Store>,
}

impl Storage {
    pub fn open(options: &Options) -> io::Result<Storage> {
        let options = Options {
            retry_for: Some(RETRY_FOR),
            ..options.clone()
        };
        Ok(Storage {
            store: Store::open(&options)?,
            options: Arc::new(options),
            checksummed: Arc::default(),
            scratch: None,
        })
    }

    pub fn divert_changes(&mut self, directory: &Path) -> io::Result<()> {
        let options = Options::new(format!("file://{}", directory.display()));
        self.scratch = Some(Store::open(&options)?);
        Ok(())
    }

    pub async fn put(&self, name: &str, content: Bytes) -> io::Result<()> {
        if let Some(store) = self.scratch.as_ref().or(self.checksummed.get()) {
            return store.put(name, content).await.map_err(readable);
        }
        match self.store.put(name, content.clone()).await {
            Err(error) if error.to_string().to_lowercase().contains("content-md5") => {
                let store = Store::open(&Options {
                    sends_checksums: true,
                    ..Options::clone(&self.options)
                })?;
                let store = self.checksummed.get_or_init(|| store);
                store.put(name, content).await.map_err(readable)
            }
            written => written.map_err(readable),
        }
    }

    pub async fn get(&self, name: &str) -> io::Result<Bytes> {
        if let Some(scratch) = &self.scratch
            && let Ok(content) = scratch.get(name).await
        {
            return Ok(content);
        }
        self.store.get(name).await.map_err(readable)
    }

    pub async fn delete(&self, name: &str) -> io::Result<()> {
        let store = self.scratch.as_ref().unwrap_or(&self.store);
        store.delete(name).await.map_err(readable)
    }

    /// Lists a folder, without the objects that a dry run wrote.
    pub async fn list(&self, folder: &str) -> io::Result<Vec<Object>> {
        self.store.list(folder).await.map_err(readable)
    }
}

/// Shortens an error and drops its causes, which the text already includes.
fn readable(error: io::Error) -> io::Error {
    io::Error::new(error.kind(), condensed(&error.to_string()))
}

/// Drops the retry settings, and reduces an S3 error document to its code and message.
fn condensed(text: &str) -> String {
    let mut text = text.to_owned();
    if let Some((head, rest)) = text.split_once(", max_retries: ")
        && let Some((_, cause)) = rest.split_once(" - ")
    {
        text = format!("{head}: {cause}");
    }
    let element = |name: &str| {
        let (_, rest) = text.split_once(&format!("<{name}>"))?;
        Some(rest.split_once('<')?.0)
    };
    let head = text.split('<').next().unwrap_or_default();
    match (element("Code"), element("Message")) {
        (Some(code), Some(message)) => format!("{head}{code}: {message}"),
        (Some(code), None) => format!("{head}{code}"),
        (None, _) => text.clone(),
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    /// A bucket with Object Lock that is overloaded for more requests than the default retries cover.
    async fn serve(listener: TcpListener) {
        for number in 0..usize::MAX {
            let (mut socket, _) = listener.accept().await.unwrap();
            let mut request = String::new();
            while !request.ends_with("\r\n\r\ncontent") {
                request.push(socket.read_u8().await.unwrap().into());
            }
            let (status, body) = match request.contains("x-amz-checksum-sha256: ") {
                _ if number < 5 => (503, "<Error><Code>SlowDown</Code></Error>"),
                false => (
                    400,
                    "Content-MD5 OR x-amz-checksum- HTTP header is required",
                ),
                true => (200, ""),
            };
            let head = "connection: close\r\netag: \"1\"\r\ncontent-length";
            let response = format!(
                "HTTP/1.1 {status} X\r\n{head}: {}\r\n\r\n{body}",
                body.len()
            );
            socket.write_all(response.as_bytes()).await.unwrap();
        }
    }

    #[tokio::test]
    async fn an_upload_outlasts_slow_downs_and_adds_a_checksum_on_demand() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let options = Options {
            endpoint: Some(format!("http://{}", listener.local_addr().unwrap())),
            keys: Some(cloud_storage::Keys {
                id: "id".to_owned(),
                secret: "secret".to_owned(),
            }),
            environment: cloud_storage::Environment::default(),
            ..Options::new("s3://bucket")
        };
        tokio::spawn(serve(listener));
        let storage = Storage::open(&options).unwrap();
        storage.put("a", "content".into()).await.unwrap();
    }

    #[test]
    fn an_error_document_becomes_one_line() {
        let text = "PUT in 60s, after 9 retries, max_retries: 99, retry_timeout: 60s  - status 503: <?xml version=\"1.0\"?>\n\
                    <Error><Code>SlowDown</Code><Message>Reduce your rate.</Message><HostId>x</HostId></Error>";
        assert_eq!(
            condensed(text),
            "PUT in 60s, after 9 retries: status 503: SlowDown: Reduce your rate."
        );
    }
}
