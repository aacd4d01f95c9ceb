//! A fake API server for tests. It implements only what reconciliations can observe: it stores objects and records writes.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;

use clap::Parser;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, Method, Request, Response, StatusCode};
use kube::Client;
use kube::client::Body;
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::context::Context;
use crate::metrics::Metrics;
use crate::options::{Cli, Command};

/// An object that contains this text is refused as invalid.
pub const INVALID: &str = "not valid in Kubernetes";

/// Stores objects by their API path.
#[derive(Clone, Default)]
pub struct Kubernetes(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    objects: BTreeMap<String, Value>,
    /// The last applied version of each object, by path.
    applied: BTreeMap<String, Value>,
    writes: Vec<String>,
    event_notes: Vec<Value>,
    version: u64,
}

impl Kubernetes {
    pub fn client(&self) -> Client {
        let state = self.clone();
        let service = tower::service_fn(move |request: Request<Body>| {
            let state = state.clone();
            async move { Ok::<_, Infallible>(state.response(request).await) }
        });
        Client::new(service, "default")
    }

    /// A controller context that uses this API server.
    pub fn context(&self) -> Context {
        let arguments = ["weir-operator", "run", "--installation", "here"];
        let Command::Run(options) = Cli::parse_from(arguments).command else {
            panic!("the program runs");
        };
        let metrics = Metrics::new().expect("names differ");
        Context::new(self.client(), metrics, &options)
    }

    pub fn put(&self, path: &str, object: Value) {
        self.0.lock().objects.insert(path.to_owned(), object);
    }

    pub fn get(&self, path: &str) -> Option<Value> {
        self.0.lock().objects.get(path).cloned()
    }

    /// The objects of a kind, by its plural.
    pub fn all(&self, plural: &str) -> Vec<Value> {
        let list = self.0.lock().list(plural, "").expect("a known kind");
        list["items"].as_array().cloned().unwrap_or_default()
    }

    pub fn remove(&self, path: &str) {
        self.0.lock().objects.remove(path);
    }

    pub fn remove_below(&self, prefix: &str) {
        self.0
            .lock()
            .objects
            .retain(|path, _| !path.starts_with(prefix));
    }

    /// The method and path of each write since the last call. Events are not included.
    pub fn writes(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock().writes)
    }

    /// The note of each Event that was created.
    pub fn event_notes(&self) -> Vec<Value> {
        self.0.lock().event_notes.clone()
    }

    async fn response(&self, request: Request<Body>) -> Response<Body> {
        let (parts, body) = request.into_parts();
        let body = body.collect_bytes().await.expect("a body");
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        // Both versions serve the same objects.
        let path = parts
            .uri
            .path()
            .replace(api::ALPHA_API_VERSION, api::API_VERSION);
        let mut state = self.0.lock();
        if path.contains("/events") {
            if parts.method == Method::POST {
                state.event_notes.push(body["note"].clone());
            }
            return respond(StatusCode::CREATED, &body);
        }
        let namespace = path
            .rsplit_once('/')
            .and_then(|(namespace, _)| state.objects.get(namespace));
        if parts.method == Method::POST
            && namespace.is_some_and(|found| found["status"]["phase"] == "Terminating")
        {
            let causes = json!([{"reason": "NamespaceTerminating"}]);
            let status = json!({"status": "Failure", "code": 403, "details": {"causes": causes}});
            return respond(StatusCode::FORBIDDEN, &status);
        }
        if !path.contains("/weir.dev/") && body.to_string().contains(INVALID) {
            return failure(StatusCode::UNPROCESSABLE_ENTITY, "Invalid");
        }
        if parts.uri.query().is_some_and(|it| it.contains("dryRun")) {
            return respond(StatusCode::OK, &body);
        }
        if parts.method != Method::GET {
            state.writes.push(format!("{} {path}", parts.method));
        }
        if let Some(pod) = path.strip_suffix("/eviction") {
            state.objects.remove(pod);
            return respond(StatusCode::CREATED, &body);
        }
        let (path, part) = match path.strip_suffix("/status") {
            Some(whole) => (whole.to_owned(), "status"),
            None => (path, ""),
        };
        state.version += 1;
        let version = state.version.to_string();
        match parts.method {
            Method::POST => {
                let name = body["metadata"]["name"].as_str().unwrap_or_default();
                let path = format!("{path}/{name}");
                let mut created = body;
                created["metadata"]["resourceVersion"] = version.into();
                state.objects.insert(path, created.clone());
                respond(StatusCode::CREATED, &created)
            }
            Method::DELETE => match state.objects.remove(&path) {
                Some(removed) => respond(StatusCode::OK, &removed),
                None => missing(),
            },
            Method::PATCH if part.is_empty() && is_applied(&parts.headers) => {
                let former = state.applied.insert(path.clone(), body.clone());
                let found = state.objects.entry(path).or_insert(Value::Null);
                if !found.is_null() && is_outdated(found, &body) {
                    return conflict();
                }
                forget(found, &former.unwrap_or_default(), &body);
                merge(found, &body);
                found["metadata"]["resourceVersion"] = version.into();
                respond(StatusCode::OK, found)
            }
            Method::PATCH => match state.objects.get_mut(&path) {
                Some(found) if is_outdated(found, &body) => conflict(),
                Some(found) if part == "status" => {
                    if is_applied(&parts.headers) {
                        found["status"] = body["status"].clone();
                    } else if let Some(status) = body.get("status") {
                        merge(&mut found["status"], status);
                    }
                    respond(StatusCode::OK, found)
                }
                Some(found) => {
                    merge(found, &body);
                    found["metadata"]["resourceVersion"] = version.into();
                    respond(StatusCode::OK, found)
                }
                None => missing(),
            },
            _ => match state.objects.get(&path) {
                Some(found) => respond(StatusCode::OK, found),
                None => match state.list(&path, parts.uri.query().unwrap_or_default()) {
                    Some(list) => respond(StatusCode::OK, &list),
                    None => missing(),
                },
            },
        }
    }
}

impl State {
    /// The objects of a collection that match the query's label selector. Without a namespace, the path lists all.
    fn list(&self, path: &str, query: &str) -> Option<Value> {
        const KINDS: [&str; 13] = [
            "clusters",
            "accounts",
            "users",
            "policies",
            "streams",
            "kvbuckets",
            "objectstores",
            "consumers",
            "secrets",
            "services",
            "statefulsets",
            "pods",
            "persistentvolumeclaims",
        ];
        let plural = path.rsplit('/').next()?;
        let is_one = |found: &str| match path.contains("/namespaces/") {
            true => found.starts_with(&format!("{path}/")),
            false => found.rsplit('/').nth(1) == Some(plural),
        };
        let found = self.objects.iter().filter(|(found, _)| is_one(found));
        let items: Vec<&Value> = found
            .map(|(_, object)| object)
            .filter(|object| is_selected(object, query))
            .collect();
        let list = json!({"kind": "List", "apiVersion": "v1", "metadata": {}, "items": items});
        KINDS.contains(&plural).then_some(list)
    }
}

/// Supports the requirements `KEY`, `!KEY` and `KEY=VALUE`.
fn is_selected(object: &Value, query: &str) -> bool {
    let mut parameters = query.split('&');
    let Some(selector) = parameters.find_map(|one| one.strip_prefix("labelSelector=")) else {
        return true;
    };
    let selector = percent_encoding::percent_decode_str(selector).decode_utf8_lossy();
    let labels = &object["metadata"]["labels"];
    selector.split(',').all(|requirement| {
        match (requirement.strip_prefix('!'), requirement.split_once('=')) {
            (Some(key), _) => labels[key].is_null(),
            (None, Some((key, value))) => labels[key] == value,
            (None, None) => labels[requirement].is_string(),
        }
    })
}

fn is_applied(headers: &HeaderMap) -> bool {
    let type_ = headers.get(CONTENT_TYPE);
    type_.is_some_and(|type_| type_ == "application/apply-patch+yaml")
}

/// Removes the fields that the previous apply had and the new one lacks.
fn forget(found: &mut Value, former: &Value, new: &Value) {
    let (Some(found), Some(former)) = (found.as_object_mut(), former.as_object()) else {
        return;
    };
    for (name, former) in former {
        match (found.get_mut(name), new.get(name)) {
            (Some(found), Some(new)) => forget(found, former, new),
            _ => drop(found.remove(name)),
        }
    }
}

fn is_outdated(found: &Value, patch: &Value) -> bool {
    let desired = &patch["metadata"]["resourceVersion"];
    !desired.is_null() && *desired != found["metadata"]["resourceVersion"]
}

fn merge(into: &mut Value, patch: &Value) {
    let Value::Object(fields) = patch else {
        *into = patch.clone();
        return;
    };
    if !into.is_object() {
        *into = json!({});
    }
    for (name, value) in fields {
        if value.is_null() {
            into.as_object_mut().and_then(|fields| fields.remove(name));
        } else {
            merge(&mut into[name], value);
        }
    }
}

fn missing() -> Response<Body> {
    failure(StatusCode::NOT_FOUND, "NotFound")
}

fn conflict() -> Response<Body> {
    failure(StatusCode::CONFLICT, "Conflict")
}

fn failure(code: StatusCode, reason: &str) -> Response<Body> {
    let status = json!({
        "kind": "Status", "apiVersion": "v1", "status": "Failure", "message": reason,
        "reason": reason, "code": code.as_u16(),
    });
    respond(code, &status)
}

fn respond(code: StatusCode, body: &Value) -> Response<Body> {
    let body = Body::from(body.to_string().into_bytes());
    let mut response = Response::new(body);
    *response.status_mut() = code;
    response
}
