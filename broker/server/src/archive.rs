//! Object storage for old segments: an S3 bucket or a folder.

use std::io;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use bytes::Bytes;
use consensus::{BoxFuture, NodeId};
use engine::archive::{Archive, ObjectStorage, Rules};
use futures::StreamExt;
use http_body_util::BodyExt;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector as Tcp;
use hyper_util::rt::TokioExecutor;
use object_store::aws::AmazonS3Builder;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpResponseBody, HttpService,
};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ClientOptions, ObjectStore, ObjectStoreExt, RetryConfig};
use settings::options;
use storage::fs::{DiskFs, FileSystem};

use crate::tls;

/// How long one operation may take, with all its retries and the content.
const OPERATION_TIMEOUT: Duration = Duration::from_secs(120);
/// How long the service may take to answer one request.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
const RETRIES_MAX: usize = 3;
/// Connections that are kept for the next request.
const MAX_IDLE: usize = 8;

/// The archive that the configuration names, for a server whose store has this node id.
pub fn open(options: &options::Archive, node: NodeId) -> anyhow::Result<Arc<Archive>> {
    let storage = Arc::new(storage(options)?);
    Ok(Arc::new(Archive::new(storage, node, rules(options))))
}

/// Validates the options without creating a directory or sending a request.
pub fn check(options: &options::Archive) -> anyhow::Result<()> {
    if !options.url.starts_with("file://") {
        storage(options)?;
    }
    Ok(())
}

pub fn rules(options: &options::Archive) -> Rules {
    Rules {
        after: options.after,
        max_cache_bytes: options.max_cache_bytes,
    }
}

fn storage(options: &options::Archive) -> anyhow::Result<Objects> {
    let url = &options.url;
    if let Some(folder) = url.strip_prefix("file://") {
        let folder = PathBuf::from(folder);
        DiskFs
            .create_dir_all(&folder)
            .with_context(|| format!("could not create {}", folder.display()))?;
        let files = LocalFileSystem::new_with_prefix(&folder)?;
        return Ok(Objects {
            store: Arc::new(files.with_fsync(true).with_automatic_cleanup(true)),
            prefix: String::new(),
        });
    }
    let Some(place) = url.strip_prefix("s3://") else {
        bail!("invalid archive URL {url:?}: expected s3:// or file://");
    };
    let (bucket, prefix) = place.split_once('/').unwrap_or((place, ""));
    let credentials = options
        .access_key_id
        .as_ref()
        .zip(options.secret_access_key.as_ref());
    let s3 = match credentials {
        // What the environment has may belong to other credentials.
        Some((id, secret)) => AmazonS3Builder::new()
            .with_access_key_id(id)
            .with_secret_access_key(secret),
        None => AmazonS3Builder::from_env(),
    };
    let mut s3 = s3
        .with_bucket_name(bucket)
        .with_http_connector(Connector)
        // Not every service can delete many objects at once.
        .with_disable_bulk_delete(true)
        .with_retry(RetryConfig {
            max_retries: RETRIES_MAX,
            retry_timeout: OPERATION_TIMEOUT,
            ..RetryConfig::default()
        });
    if let Some(region) = &options.region {
        s3 = s3.with_region(region);
    }
    if let Some(endpoint) = &options.endpoint {
        s3 = s3
            .with_endpoint(endpoint)
            .with_allow_http(endpoint.starts_with("http://"));
    }
    Ok(Objects {
        store: Arc::new(s3.build()?),
        prefix: prefix.trim_matches('/').to_owned(),
    })
}

/// Objects below a prefix.
#[derive(Clone)]
struct Objects {
    store: Arc<dyn ObjectStore>,
    prefix: String,
}

impl Objects {
    fn path(&self, name: &str) -> Path {
        Path::from(format!("{}/{name}", self.prefix))
    }

    /// The name of an object at a path.
    fn name(&self, path: &Path) -> Option<String> {
        let name = path.as_ref().strip_prefix(&self.prefix)?;
        Some(name.trim_start_matches('/').to_owned())
    }
}

impl ObjectStorage for Objects {
    fn put(&self, name: String, content: Bytes) -> BoxFuture<'static, io::Result<()>> {
        let (store, path) = (self.store.clone(), self.path(&name));
        in_time(async move { store.put(&path, content.into()).await.map(drop) })
    }

    fn get(&self, name: String) -> BoxFuture<'static, io::Result<Bytes>> {
        let (store, path) = (self.store.clone(), self.path(&name));
        in_time(async move { store.get(&path).await?.bytes().await })
    }

    fn delete(&self, name: String) -> BoxFuture<'static, io::Result<()>> {
        let (store, path) = (self.store.clone(), self.path(&name));
        in_time(async move {
            match store.delete(&path).await {
                Err(object_store::Error::NotFound { .. }) => Ok(()),
                deleted => deleted,
            }
        })
    }

    fn list(&self, folder: String) -> BoxFuture<'static, io::Result<Vec<String>>> {
        let (objects, path) = (self.clone(), self.path(&folder));
        in_time(async move {
            let mut names = Vec::new();
            let mut listed = objects.store.list(Some(&path));
            while let Some(object) = listed.next().await {
                names.extend(objects.name(&object?.location));
            }
            Ok(names)
        })
    }
}

/// An operation with a limit of time, and its error as the engine understands it.
fn in_time<T: Send + 'static>(
    operation: impl Future<Output = object_store::Result<T>> + Send + 'static,
) -> BoxFuture<'static, io::Result<T>> {
    Box::pin(async move {
        match tokio::time::timeout(OPERATION_TIMEOUT, operation).await {
            Ok(Ok(done)) => Ok(done),
            Ok(Err(error @ object_store::Error::NotFound { .. })) => {
                Err(io::Error::new(io::ErrorKind::NotFound, error))
            }
            Ok(Err(error)) => Err(io::Error::other(error)),
            Err(_) => Err(io::ErrorKind::TimedOut.into()),
        }
    })
}

/// Requests to S3 go out with the TLS that everything else here uses.
#[derive(Debug)]
struct Connector;

#[derive(Debug)]
struct Requests(Client<HttpsConnector<Tcp>, HttpRequestBody>);

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(tls::for_web())
            .https_or_http()
            .enable_http1()
            .build();
        let client = Client::builder(TokioExecutor::new())
            .pool_max_idle_per_host(MAX_IDLE)
            .build(connector);
        Ok(HttpClient::new(Requests(client)))
    }
}

impl HttpService for Requests {
    // As the attribute `async_trait` of the trait writes it.
    fn call<'a, 'b>(
        &'a self,
        request: HttpRequest,
    ) -> Pin<Box<dyn Future<Output = Result<HttpResponse, HttpError>> + Send + 'b>>
    where
        'a: 'b,
        Self: 'b,
    {
        Box::pin(async move {
            let answer = tokio::time::timeout(ANSWER_TIMEOUT, self.0.request(request)).await;
            let answer = answer.map_err(|late| HttpError::new(HttpErrorKind::Timeout, late))?;
            let answer = answer.map_err(|error| {
                let kind = match error.is_connect() {
                    true => HttpErrorKind::Connect,
                    false => HttpErrorKind::Request,
                };
                HttpError::new(kind, error)
            })?;
            Ok(answer.map(|body| {
                let interrupted = |error| HttpError::new(HttpErrorKind::Interrupted, error);
                HttpResponseBody::new(body.map_err(interrupted))
            }))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use parking_lot::Mutex;

    use super::*;
    use crate::web::tests::{answer, serve};

    async fn check(objects: &Objects) {
        let content = Bytes::from(vec![7; 100_000]);
        let put = |name: &str| objects.put(name.to_owned(), content.clone());
        for name in ["n/1/a", "n/1/b", "n/2/c"] {
            put(name).await.unwrap();
        }
        assert_eq!(objects.get("n/1/a".to_owned()).await.unwrap(), content);
        let mut names = objects.list("n/1".to_owned()).await.unwrap();
        names.sort();
        assert_eq!(names, ["n/1/a", "n/1/b"]);
        for _ in 0..2 {
            objects.delete("n/1/a".to_owned()).await.unwrap();
        }
        let gone = objects.get("n/1/a".to_owned()).await.unwrap_err();
        assert_eq!(gone.kind(), io::ErrorKind::NotFound);
        assert_eq!(objects.list("n/1".to_owned()).await.unwrap(), ["n/1/b"]);
    }

    fn at(url: String) -> options::Archive {
        options::Archive {
            url,
            after: Duration::ZERO,
            max_cache_bytes: 0,
            endpoint: None,
            region: None,
            access_key_id: None,
            secret_access_key: None,
        }
    }

    #[tokio::test]
    async fn a_folder_is_an_archive() {
        let dir = tempfile::tempdir().unwrap();
        let url = format!("file://{}/new/folder", dir.path().display());
        check(&storage(&at(url)).unwrap()).await;
    }

    /// As much of S3 as is needed, for one bucket.
    fn s3(objects: &mut BTreeMap<String, Vec<u8>>, request: &[u8]) -> Vec<u8> {
        let end = request
            .windows(4)
            .position(|end| end == b"\r\n\r\n")
            .unwrap();
        let (head, body) = (
            String::from_utf8_lossy(&request[..end]),
            &request[end + 4..],
        );
        assert!(head.contains("AWS4-HMAC-SHA256 Credential=id/"), "{head}");
        let mut words = head.split(' ');
        let (method, target) = (words.next().unwrap(), words.next().unwrap());
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let key = path.trim_start_matches("/bucket").trim_start_matches('/');
        match method {
            "PUT" => {
                objects.insert(key.to_owned(), body.to_vec());
                answer("200 OK\r\netag: \"e\"", b"")
            }
            "DELETE" => {
                objects.remove(key);
                answer("204 No Content", b"")
            }
            "GET" if key.is_empty() => {
                let prefix = query
                    .split('&')
                    .find_map(|part| part.strip_prefix("prefix="));
                let prefix = prefix.unwrap_or_default().replace("%2F", "/");
                let contents = objects.iter().filter(|(key, _)| key.starts_with(&prefix));
                let contents: String = contents
                    .map(|(key, content)| {
                        let size = content.len();
                        format!(
                            "<Contents><Key>{key}</Key><Size>{size}</Size><ETag>e</ETag>\
                             <LastModified>2026-01-01T00:00:00.000Z</LastModified></Contents>"
                        )
                    })
                    .collect();
                let list = format!("<ListBucketResult>{contents}</ListBucketResult>");
                answer("200 OK", list.as_bytes())
            }
            _ => match objects.get(key) {
                Some(content) => {
                    let head =
                        "200 OK\r\netag: \"e\"\r\nlast-modified: Thu, 01 Jan 2026 00:00:00 GMT";
                    answer(head, content)
                }
                None => answer("404 Not Found", b""),
            },
        }
    }

    #[tokio::test]
    async fn a_bucket_is_an_archive() {
        let objects = Mutex::new(BTreeMap::new());
        let server = serve(move |request| s3(&mut objects.lock(), request)).await;
        let bucket = options::Archive {
            endpoint: Some(format!("http://{server}")),
            region: Some("r".to_owned()),
            access_key_id: Some("id".to_owned()),
            secret_access_key: Some("secret".to_owned()),
            ..at("s3://bucket/some/prefix".to_owned())
        };
        check(&storage(&bucket).unwrap()).await;
    }
}
