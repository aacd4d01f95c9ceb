//! The location of a resource's stream or consumer, as recorded in an annotation of the resource.
//!
//! Resources are deleted in any order, so a deletion cannot rely on the Account or Stream that the resource refers to. Anyone who
//! may write the resource can forge the record. That is harmless: a deletion removes only assets with the resource's ownership
//! mark, and an Account that exists still decides who may refer to it.

use api::{AccountRef, Resource};
use serde::{Deserialize, Serialize};

/// Holds a [`Location`] as JSON. It is written with the finalizer, before anything is created.
pub const LOCATION_ANNOTATION: &str = "weir.dev/location";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Location {
    /// The Cluster, as `namespace/name`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
    /// A Consumer inherits this field and the following ones from its Stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    account: Option<AccountRef>,
    #[serde(skip_serializing_if = "Option::is_none")]
    stream: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    domain: Option<String>,
}

impl Location {
    /// `stream` is the Stream that a Consumer refers to.
    pub fn new(cluster: Option<String>, stream: Option<&Resource>) -> Location {
        let Some(Resource::Stream(stream)) = stream else {
            return Location {
                cluster,
                ..Location::default()
            };
        };
        Location {
            cluster,
            account: stream.spec.account_ref.clone(),
            stream: Some(stream.stream_name()),
            domain: stream.spec.domain.clone(),
        }
    }

    pub fn recorded(resource: &Resource) -> Option<Location> {
        serde_json::from_str(resource.annotation(LOCATION_ANNOTATION)?).ok()
    }

    /// A copy of a Consumer that no longer needs its Stream. A connection is not recorded, since it names Secrets.
    pub(crate) fn detach(self, resource: &Resource) -> Option<Resource> {
        let Resource::Consumer(consumer) = resource else {
            return None;
        };
        let mut consumer = consumer.clone();
        if resource.target() == (None, None) {
            consumer.spec.account_ref = Some(self.account?);
        }
        consumer.spec.stream_ref = None;
        consumer.spec.stream_name = Some(self.stream?);
        consumer.spec.domain = consumer.spec.domain.take().or(self.domain);
        Some(Resource::Consumer(consumer))
    }
}
