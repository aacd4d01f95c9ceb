//! The client through which all of the operator's Kubernetes requests go. It gives each a deadline, and serves Secrets
//! from a [`SecretCache`].

mod secret_cache;

use std::sync::Arc;
use std::time::Duration;

use http::header::ACCEPT;
use http::{Method, Request, Response};
use kube::Client;
use kube::client::Body;
use prometheus::IntCounterVec;
use serde_json::Value;
use tower::BoxError;

pub use secret_cache::SecretCache;
use secret_cache::{Name, Reply};

/// The timeout for a whole response, or for the headers of a watch. kube has no request timeout, and only ends idle watches.
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// Wraps a client. `requests` counts the requests that reach the API server.
pub fn wrap(inner: Client, secrets: Arc<SecretCache>, requests: IntCounterVec) -> Client {
    let namespace = inner.default_namespace().to_owned();
    let upstream = Arc::new(Upstream {
        inner,
        secrets,
        requests,
    });
    let service = tower::service_fn(move |request| {
        let upstream = Arc::clone(&upstream);
        async move {
            let response = tokio::time::timeout(TIMEOUT, upstream.serve(request)).await;
            response.unwrap_or_else(|_| {
                Err(format!("the API server did not respond within {TIMEOUT:?}").into())
            })
        }
    });
    Client::new(service, namespace)
}

struct Upstream {
    inner: Client,
    secrets: Arc<SecretCache>,
    requests: IntCounterVec,
}

impl Upstream {
    async fn serve(&self, request: Request<Body>) -> Result<Response<Body>, BoxError> {
        let query = request.uri().query().unwrap_or_default();
        if query.split('&').any(|it| it == "watch=true") {
            return self.send(request).await;
        }
        // A query or an `Accept` header can select another representation, which must not come from the cache.
        let is_plain = query.is_empty() && !request.headers().contains_key(ACCEPT);
        let (parts, body) = request.into_parts();
        let body = body.collect_bytes().await?;
        let secret = secret_name(parts.uri.path(), &body);
        let is_read = parts.method == Method::GET;
        let request = Request::from_parts(parts, Body::from(body));
        let reply = match secret {
            Some(name) if is_read && is_plain => {
                self.secrets.read(name, self.fetch(request)).await?
            }
            Some(name) if !is_read => {
                let reply = self.fetch(request).await;
                // The next read must not wait for the watch to see this write.
                self.secrets.evict(&name);
                reply?
            }
            _ => self.fetch(request).await?,
        };
        Ok(Response::builder()
            .status(reply.status)
            .body(Body::from(reply.body))?)
    }

    async fn fetch(&self, request: Request<Body>) -> Result<Reply, BoxError> {
        let response = self.send(request).await?;
        Ok(Reply {
            status: response.status(),
            body: response.into_body().collect_bytes().await?.to_vec(),
        })
    }

    async fn send(&self, request: Request<Body>) -> Result<Response<Body>, BoxError> {
        self.requests
            .with_label_values(&[request.method().as_str()])
            .inc();
        Ok(self.inner.send(request).await?)
    }
}

/// The Secret that a request refers to. A create request has the name in its body.
fn secret_name(path: &str, body: &[u8]) -> Option<Name> {
    let (namespace, rest) = path.strip_prefix("/api/v1/namespaces/")?.split_once('/')?;
    let name = match rest {
        "secrets" => serde_json::from_slice::<Value>(body).ok()?["metadata"]["name"]
            .as_str()?
            .to_owned(),
        _ => rest.strip_prefix("secrets/")?.to_owned(),
    };
    Some((namespace.to_owned(), name))
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::Secret;
    use kube::Api;
    use kube::runtime::watcher::Event;
    use serde_json::json;

    use super::*;
    use crate::kubernetes::Kubernetes;
    use crate::metrics::Metrics;

    #[tokio::test(start_paused = true)]
    async fn a_request_without_a_response_ends() {
        let silent =
            tower::service_fn(|_| std::future::pending::<Result<Response<Body>, BoxError>>());
        let requests = Metrics::new().unwrap().kubernetes_requests();
        let client = wrap(Client::new(silent, "default"), Arc::default(), requests);
        let error = client.apiserver_version().await.unwrap_err();
        assert!(crate::explain::chain(&error).contains("did not respond"));
    }

    #[tokio::test]
    async fn a_secret_is_read_once_for_each_change() {
        let (kubernetes, cache) = (Kubernetes::default(), Arc::new(SecretCache::default()));
        let requests = Metrics::new().unwrap().kubernetes_requests();
        let client = wrap(kubernetes.client(), Arc::clone(&cache), requests.clone());
        let api: Api<Secret> = Api::namespaced(client, "shop");
        let read_twice = async || {
            api.get_opt("a").await.unwrap();
            let found = api.get_opt("a").await.unwrap();
            (
                found.and_then(|it| it.type_),
                requests.with_label_values(&["GET"]).get(),
            )
        };
        let secret = |type_| json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "a", "namespace": "shop"}, "type": type_});
        assert_eq!(
            read_twice().await,
            (None, 2),
            "nothing is cached without a watch"
        );
        cache.observe(None, &Event::InitDone);
        assert_eq!(read_twice().await, (None, 3));

        let own: Secret = serde_json::from_value(secret("own")).unwrap();
        api.create(&Default::default(), &own).await.unwrap();
        assert_eq!(read_twice().await, (Some("own".to_owned()), 4));

        kubernetes.put("/api/v1/namespaces/shop/secrets/a", secret("other"));
        cache.observe(
            None,
            &Event::Apply(serde_json::from_value(secret("other")).unwrap()),
        );
        assert_eq!(read_twice().await, (Some("other".to_owned()), 5));

        cache.observe(None, &Event::Init);
        assert_eq!(
            read_twice().await.1,
            7,
            "changes are missed while the watch starts again"
        );
    }
}
