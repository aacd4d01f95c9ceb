//! What brokers are told in their configuration.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::tls::{ONE_OF_TLS_AND_PLAINTEXT, TLS_EXCLUDES_PLAINTEXT};
use super::{ClientTls, Expose, LeafnodeListener, MqttListener, RouteTls};
use crate::{Duration, Quantity};

/// Tags of servers, by which streams are placed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ServerTags {
    /// Tags applied to every broker.
    #[serde(rename = "static", skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 32),
        inner(length(min = 1, max = 128), regex(pattern = r#"^[^\s"\\]+$"#))
    )]
    pub fixed: Vec<String>,
    /// Tags derived from the labels of a broker's node: `zone: topology.kubernetes.io/zone` yields the tag `zone:eu-1`
    /// on a node whose label value is `eu-1`. Label changes are applied without a restart.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 16))]
    pub from_node_labels: BTreeMap<String, String>,
}

/// What streams may use on one server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct JetStream {
    /// Maximum file storage per broker in bytes, including archived messages. Default: 90% of the volume.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file_store: Option<Quantity>,
    /// Maximum memory storage per broker in bytes. Memory streams also count as file storage. Default: 75% of the
    /// broker's memory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_store: Option<Quantity>,
    /// The JetStream domain. Clusters that are linked by leafnodes need different domains.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64), regex(pattern = r"^[-_A-Za-z0-9]+$"))]
    pub domain: Option<String>,
    /// Tag prefix, such as `zone:`. The replicas of a stream are placed on brokers whose tags with this prefix differ.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64), regex(pattern = r#"^[^\s"\\]+$"#))]
    pub unique_tag: Option<String>,
    /// Interval between fsyncs. Default: fsync before every acknowledgement. With an interval, a node crash can lose
    /// writes acknowledged since the last fsync. Replication makes that less likely but does not rule it out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sync_interval: Option<Duration>,
    /// Encryption at rest, including data already stored. Cannot be removed once set. Default: no encryption.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encryption: Option<Encryption>,
    /// Tiered storage: moves old messages from the volumes to S3-compatible object storage. Default: all messages stay
    /// on the volumes. Archived messages are unavailable while this is removed or points elsewhere; copy the objects
    /// when you change `bucket` or `prefix`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub archive: Option<Archive>,
    /// Per-broker limits for streams and consumers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limits: Option<JetStreamCeilings>,
}

/// How servers encrypt what they store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Encryption {
    /// Name of a Secret in the same namespace whose `key` entry is the encryption key, any hard-to-guess string. Back
    /// it up: the volumes are unreadable without it. To rotate the key, move it to `previousKey` and put a new one in
    /// `key`; remove `previousKey` after the resulting rolling restart.
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: String,
    /// Cipher: `ChaCha` (ChaCha20-Poly1305) or `AES` (AES-256-GCM). A change applies to new data at once and to
    /// existing data gradually.
    #[serde(default)]
    pub cipher: Cipher,
}

/// Both keep others from reading and from changing what is stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Cipher {
    /// ChaCha20-Poly1305.
    #[default]
    ChaCha,
    /// AES-256-GCM.
    #[serde(rename = "AES")]
    Aes,
}

/// A service for object storage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Provider {
    #[default]
    S3,
    #[serde(rename = "GCS")]
    Gcs,
    Azure,
}

/// A bucket of an object storage service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("!self.bucket.contains('/')").message(
    "bucket must be a plain bucket name, without s3://; use prefix for a path in the bucket and endpoint for \
     a service other than Amazon S3"
))]
#[x_kube(validation = Rule::new("!has(self.endpoint) || self.endpoint.startsWith('https://') || self.endpoint.startsWith('http://')").message(
    "endpoint must be an http:// or https:// URL, such as https://minio.example:9000; for Amazon S3, set \
     region instead"
))]
#[x_kube(validation = Rule::new("has(self.account) == (has(self.provider) && self.provider == 'Azure')").message(
    "account is required with provider Azure, and not allowed with another"
))]
#[x_kube(validation = Rule::new("!has(self.provider) || self.provider == 'S3' || !(has(self.region) || has(self.secretName))").message(
    "region and secretName apply only to provider S3; use workload identity, or pass credentials in podTemplate.envFrom"
))]
#[serde(rename_all = "camelCase")]
pub struct Archive {
    /// Amazon S3 or a compatible service, Google Cloud Storage, or Azure Blob Storage. Default: S3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub provider: Option<Provider>,
    /// Name of the Azure storage account.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 24), regex(pattern = r"^[a-z0-9]+$"))]
    pub account: Option<String>,
    /// Name of the bucket, or of the Azure container.
    #[schemars(length(min = 1, max = 255), regex(pattern = r#"^[^\s"\\]+$"#))]
    pub bucket: String,
    /// Key prefix in the bucket. Nothing else may write under it. Default: the whole bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 512),
        regex(pattern = r#"^[^\s"\\/]([^\s"\\]*[^\s"\\/])?$"#)
    )]
    pub prefix: Option<String>,
    /// The bucket's region. Default: us-east-1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64), regex(pattern = r"^[-a-zA-Z0-9]+$"))]
    pub region: Option<String>,
    /// URL of the service, if it is not the public cloud's, such as `https://minio.example:9000`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub endpoint: Option<String>,
    /// Name of a Secret in the same namespace with `accessKeyId` and `secretAccessKey`. The credentials must be allowed
    /// to read, write, list and delete objects. Changing them triggers a rolling restart. Default: the nodes' IAM role.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,
    /// Age at which messages are archived. A stream can override it with the metadata key `weir.archive.after`.
    /// Default: 24h.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<Duration>,
    /// Size of each volume's read cache for archived messages. Default: 1Gi.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_cache: Option<Quantity>,
}

impl Archive {
    /// The URL in the broker's configuration.
    pub fn url(&self) -> String {
        let bucket = &self.bucket;
        let root = match self.provider.unwrap_or_default() {
            Provider::S3 => format!("s3://{bucket}"),
            Provider::Gcs => format!("gs://{bucket}"),
            Provider::Azure => format!(
                "az://{bucket}@{}",
                self.account.as_deref().unwrap_or_default()
            ),
        };
        self.prefix
            .iter()
            .fold(root, |root, prefix| format!("{root}/{prefix}"))
    }
}

/// Ceilings for streams and consumers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct JetStreamCeilings {
    /// Upper limit for a consumer's `ack.maxPending`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub max_ack_pending: Option<u32>,
    /// Maximum number of replicas on one broker (`max_ha_assets`).
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub max_replicas_per_server: Option<u32>,
    /// Maximum batch size of a pull request.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub max_request_batch: Option<u32>,
    /// Upper limit for a stream's `duplicateWindow`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub duplicate_window: Option<Duration>,
}

/// Where connections are accepted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Listeners {
    /// Client listener, on port 4222.
    pub client: ClientListener,
    /// Route listener for traffic between brokers, on port 6222.
    pub cluster: RouteListener,
    /// WebSocket listener, for clients such as browsers, on port 8080. Default: disabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub websocket: Option<WebSocketListener>,
    /// MQTT listener, on port 8883, or 1883 in plaintext, behind the Service `CLUSTER-mqtt`. It also enables MQTT on the
    /// WebSocket listener, at the path `/mqtt`. Default: disabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mqtt: Option<MqttListener>,
    /// Leafnode listener, on port 7422. It accepts only Users whose `limits.allowedConnectionTypes` lists `LEAFNODE`.
    /// Default: disabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leafnode: Option<LeafnodeListener>,
}

/// The clients' listener.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("!has(self.noAdvertise) || !self.noAdvertise || !has(self.expose) || !has(self.expose.advertise)").message(
    "expose.advertise and noAdvertise are mutually exclusive; remove one of them"
))]
#[x_kube(validation = Rule::new(ONE_OF_TLS_AND_PLAINTEXT).message(TLS_EXCLUDES_PLAINTEXT))]
#[serde(rename_all = "camelCase")]
pub struct ClientListener {
    /// TLS for client connections. Default: `managed: true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<ClientTls>,
    /// Serve without TLS, so that the network can read messages, passwords and tokens.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub plaintext: bool,
    /// Do not advertise broker addresses to clients. Use it for clients outside Kubernetes, which cannot resolve them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_advertise: bool,
    /// Exposes the client Service, which is named after the Cluster, outside Kubernetes. Default: in-cluster access
    /// only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expose: Option<Expose>,
}

/// The listener for clients that speak WebSocket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new(ONE_OF_TLS_AND_PLAINTEXT).message(TLS_EXCLUDES_PLAINTEXT))]
#[serde(rename_all = "camelCase")]
pub struct WebSocketListener {
    /// TLS for WebSocket connections. Default: `managed: true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<ClientTls>,
    /// Serve without TLS, as behind an Ingress or gateway that terminates it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub plaintext: bool,
    /// Allowed origins, such as `https://shop.example`. Default: all, unless `sameOrigin` is set.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 64),
        inner(length(max = 256), regex(pattern = r#"^https?://[^\s"\\/]+$"#))
    )]
    pub allowed_origins: Vec<String>,
    /// Require the request's origin to match its host.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub same_origin: bool,
    /// Enable WebSocket compression for clients that request it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub compression: bool,
    /// Creates a separate Service, `CLUSTER-websocket`, for this listener. Default: the port is part of the client
    /// Service and is exposed with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expose: Option<Expose>,
}

/// The servers' listener.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct RouteListener {
    /// The certificate for mutual TLS between servers. Default: one from a CA that the operator manages. Can be added,
    /// changed or removed while the cluster runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<RouteTls>,
}

/// Limits of one server's connections. What is left out is as in nats-server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Limits {
    /// Maximum number of client connections. Default: 65536.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub max_connections: Option<u32>,
    /// Maximum message payload size, at most `maxPending`. Default: 1Mi.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_payload: Option<Quantity>,
    /// Maximum bytes buffered for one connection before it is a slow consumer. Default: 64Mi.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_pending: Option<Quantity>,
    /// Maximum number of subscriptions per connection. Default: unlimited.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub max_subscriptions: Option<u32>,
    /// How long a write may block before the connection is a slow consumer. Default: 10s.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub write_deadline: Option<Duration>,
}

/// What servers log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum LogLevel {
    /// What people should know.
    #[default]
    Info,
    /// More, to find out what happens.
    Debug,
    /// Every operation of the protocol.
    Trace,
}

#[cfg(test)]
mod tests {
    use crate::Cluster;

    #[test]
    fn a_message_fits_into_what_may_wait() {
        let check = |limits: &str| {
            let text = format!(
                "{{apiVersion: weir.dev/v1alpha1, kind: Cluster, metadata: {{name: shop}}, spec: {{limits: {limits}}}}}"
            );
            let cluster: Cluster = serde_yaml::from_str(&text).expect("a Cluster");
            cluster
                .validate_cel()
                .map_err(|refused| refused.to_string())
        };
        for limits in [
            "{maxPayload: 100Mi}",
            "{maxPending: 512Ki}",
            "{maxPayload: 3Mi, maxPending: 2Mi}",
        ] {
            let refused = check(limits).expect_err(limits);
            assert!(refused.contains("raise maxPending"), "{refused}");
        }
        for limits in [
            "{}",
            "{maxPayload: 64Mi}",
            "{maxPayload: 100Mi, maxPending: 1Gi}",
        ] {
            check(limits).expect(limits);
        }
    }

    #[test]
    fn a_place_of_old_messages_is_said_in_parts() {
        let check = |jetstream: &str| {
            let text = format!(
                "{{apiVersion: weir.dev/v1alpha1, kind: Cluster, metadata: {{name: shop}}, spec: {{jetstream: {jetstream}}}}}"
            );
            let cluster: Cluster = serde_yaml::from_str(&text).expect("a Cluster");
            cluster
                .validate_cel()
                .map_err(|refused| refused.to_string())
        };
        for (jetstream, why) in [
            ("{archive: {bucket: old}}", "requires jetstream.fileStore"),
            (
                "{fileStore: 1Ti, archive: {provider: Azure, bucket: old}}",
                "account is required",
            ),
            (
                "{fileStore: 1Ti, archive: {provider: GCS, bucket: old, region: r}}",
                "only to provider S3",
            ),
            (
                "{fileStore: 1Ti, archive: {bucket: 's3://old/shop'}}",
                "plain bucket name",
            ),
            (
                "{fileStore: 1Ti, archive: {bucket: old, endpoint: 'minio:9000'}}",
                "https:// URL",
            ),
        ] {
            let refused = check(jetstream).expect_err(jetstream);
            assert!(refused.contains(why), "{refused}");
        }
        check("{fileStore: 1Ti, archive: {bucket: old}}").expect("the rest has defaults");
        check("{fileStore: 1Ti, archive: {bucket: old, prefix: shop/eu, endpoint: 'http://minio:9000', secretName: a}}")
            .expect("all that belongs together");
    }

    #[test]
    fn what_is_encrypted_stays_encrypted() {
        let cluster = |jetstream: &str| -> Cluster {
            let text = format!(
                "{{apiVersion: weir.dev/v1alpha1, kind: Cluster, metadata: {{name: shop}}, spec: {{jetstream: {jetstream}}}}}"
            );
            serde_yaml::from_str(&text).expect("a Cluster")
        };
        let plain = cluster("{}");
        let encrypted = cluster("{encryption: {secretName: a}}");
        let other = cluster("{encryption: {secretName: b, cipher: AES}}");
        for (new, old) in [(&encrypted, &plain), (&other, &encrypted), (&plain, &plain)] {
            new.validate_cel_update(old).expect("it may change so");
        }
        let refused = plain.validate_cel_update(&encrypted);
        let refused = refused.expect_err("nobody could read it").to_string();
        assert!(refused.contains("cannot be removed"), "{refused}");
    }
}
