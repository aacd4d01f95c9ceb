//! Exports the assets on servers as resources that would adopt them.
//!
//! Each exported resource is validated and compared with the server's configuration again.
//! Fields that the resource cannot express, and that would therefore show up as drift, are reported.

mod names;
mod policy;
pub(crate) mod spec;
#[cfg(test)]
mod tests;

use api::cluster::MQTT_STREAM_PREFIX;
use api::{AccountRef, Connection, Kind};
use client::settings::without_policy;
use client::{ConsumerInfo, Document, StreamInfo};
use jetstream_api::config::StreamConfig;
use serde_json::{Map, Value, json};

use crate::broker::{Broker, Caller, RequestError};
use crate::config::{Config, compare};
use crate::dereference::{AckCeilings, Place, References};
use crate::observe::{Listings, Observer};
use crate::validate::{Validated, complete_consumer, validate};
use names::Names;

/// An upper bound on the pages of one listing.
const PAGES_MAX: usize = 10_000;

/// The account or connection that the exported resources refer to.
#[derive(Clone, Debug, PartialEq)]
pub enum Target {
    Account(AccountRef),
    Connection(Box<Connection>),
}

/// The settings that all exported resources share.
#[derive(Clone, Debug, PartialEq)]
pub struct Export {
    pub target: Target,
    /// The namespace of the resources. `None` omits it from the documents.
    pub namespace: Option<String>,
    /// JetStream domain.
    pub domain: Option<String>,
}

/// One resource, as a document.
#[derive(Clone, Debug, PartialEq)]
pub struct Exported {
    pub kind: Kind,
    /// The asset's name on the server.
    pub found: String,
    pub document: Value,
    /// The fields that the resource cannot express, by their names in the JetStream API.
    pub lost: Vec<String>,
}

/// Exports all streams, buckets, object stores, durable consumers and policies that a caller can see.
///
/// # Errors
/// If a request to the servers fails.
pub async fn export(
    broker: &dyn Broker,
    caller: &Caller,
    export: &Export,
    now: k8s_openapi::jiff::Timestamp,
) -> Result<Vec<Exported>, RequestError> {
    let listings = Listings::new(std::time::Duration::ZERO);
    let observer = Observer {
        broker,
        caller,
        domain: export.domain.as_deref(),
        listings: &listings,
        now,
    };
    let mut names = Names::default();
    let mut found = Vec::new();
    let streams = observer.list_pages::<StreamInfo>("STREAM.LIST", "streams", PAGES_MAX);
    for StreamInfo { config, .. } in streams.await? {
        // Servers manage the streams of MQTT sessions, and their consumers.
        if config.name.starts_with(MQTT_STREAM_PREFIX) {
            continue;
        }
        let stream = export_stream(export, &config, &mut names);
        let (kind, name) = (stream.kind, stream.found.clone());
        let resource = stream.document["metadata"]["name"].clone();
        found.push(stream);
        let list = format!("CONSUMER.LIST.{name}");
        let consumers = observer.list_pages::<ConsumerInfo>(&list, "consumers", PAGES_MAX);
        // Ephemeral consumers belong to the clients that created them.
        for info in consumers.await?.iter().filter(|it| it.config.is_durable()) {
            let of = match kind {
                Kind::Stream => Of::Resource(resource.as_str().unwrap_or_default()),
                _ => Of::Name(&name),
            };
            let consumer = export_consumer(export, &of, config.json(), info, &mut names);
            found.push(consumer);
        }
    }
    // A Policy has no `connection`.
    if matches!(export.target, Target::Account(_)) {
        found.extend(policy::all(observer, export, &mut names).await?);
    }
    Ok(found)
}

/// The stream of an exported consumer.
enum Of<'a> {
    Resource(&'a str),
    Name(&'a str),
}

fn export_stream(export: &Export, config: &Document<StreamConfig>, names: &mut Names) -> Exported {
    let name = config.name.as_str();
    let config = &without_policy(config.json());
    for (kind, prefix) in [(Kind::KVBucket, "KV_"), (Kind::ObjectStore, "OBJ_")] {
        let Some(bucket) = name.strip_prefix(prefix) else {
            continue;
        };
        let spec = match kind {
            Kind::KVBucket => spec::kv_bucket(bucket, config),
            _ => spec::object_store(bucket, config),
        };
        let document = export.document(kind, bucket, spec);
        // A stream that is named like a bucket but configured differently is exported as a Stream.
        if lost(&document, config, &Value::Null).is_some_and(|lost| lost.is_empty()) {
            return export.named(kind, name, document, Vec::new(), names);
        }
    }
    let document = export.document(Kind::Stream, name, spec::stream(config));
    let lost = lost(&document, config, &Value::Null).unwrap_or_else(unreadable);
    export.named(Kind::Stream, name, document, lost, names)
}

fn export_consumer(
    export: &Export,
    of: &Of<'_>,
    stream: &Value,
    info: &ConsumerInfo,
    names: &mut Names,
) -> Exported {
    let name = info.config.consumer_name();
    let config = &without_policy(info.config.json());
    let mut spec = spec::consumer(config);
    match of {
        Of::Resource(stream) => spec.insert("streamRef".to_owned(), json!({ "name": stream })),
        Of::Name(stream) => spec.insert("streamName".to_owned(), json!(stream)),
    };
    let document = export.document(Kind::Consumer, name, spec);
    let lost = lost(&document, config, stream).unwrap_or_else(unreadable);
    export.named(Kind::Consumer, name, document, lost, names)
}

fn unreadable() -> Vec<String> {
    vec!["all fields: the exported resource is invalid".to_owned()]
}

impl Export {
    fn document(&self, kind: Kind, name: &str, mut spec: Map<String, Value>) -> Value {
        match &self.target {
            Target::Account(account) => spec.insert("accountRef".to_owned(), json!(account)),
            Target::Connection(connection) => {
                spec.insert("connection".to_owned(), json!(connection))
            }
        };
        if let Some(domain) = &self.domain {
            spec.insert("domain".to_owned(), json!(domain));
        }
        json!({
            "apiVersion": api::API_VERSION,
            "kind": kind.as_str(),
            "metadata": { "name": names::resource_name(name) },
            "spec": spec,
        })
    }

    /// Gives the document a unique name and its namespace.
    fn named(
        &self,
        kind: Kind,
        found: &str,
        mut document: Value,
        lost: Vec<String>,
        names: &mut Names,
    ) -> Exported {
        let name = document["metadata"]["name"].as_str().unwrap_or_default();
        document["metadata"]["name"] = names.unused(kind, name).into();
        if let Some(namespace) = &self.namespace {
            document["metadata"]["namespace"] = namespace.as_str().into();
        }
        Exported {
            kind,
            found: found.to_owned(),
            document,
            lost,
        }
    }
}

/// The fields in which the server's configuration differs from an exported resource. `None` if the resource is invalid.
fn lost(document: &Value, config: &Value, stream: &Value) -> Option<Vec<String>> {
    let resource = api::parse_document(document.clone()).ok()?;
    let references = References {
        place: Place::Connection,
        stream: Some("S".to_owned()),
        exporters: Vec::new(),
        user_keys: Default::default(),
        max_ack_pending: AckCeilings::default(),
    };
    let Ok(Validated::Asset(mut asset)) = validate(&resource, references) else {
        return None;
    };
    if resource.kind() == Kind::Consumer {
        let empty = Map::new();
        let stream = stream.as_object().unwrap_or(&empty);
        complete_consumer(&mut asset, &Config::from_map(stream));
    }
    let observed = Config::from_map(config.as_object()?);
    let differences = compare(&asset.config, &observed, asset.fields);
    Some(
        differences
            .iter()
            .map(|found| found.field.api.to_owned())
            .collect(),
    )
}
