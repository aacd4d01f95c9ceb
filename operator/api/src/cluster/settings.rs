//! What brokers are told in their configuration.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{ClientTls, Expose, RouteTls};
use crate::{Duration, Quantity, quantity};

/// Tags of servers, by which streams are placed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ServerTags {
    /// Tags that every server has.
    #[serde(rename = "static", skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 32),
        inner(length(min = 1, max = 128), regex(pattern = r#"^[^\s"\\]+$"#))
    )]
    pub fixed: Vec<String>,
    /// Tags from labels of the node that a server runs on: `zone: topology.kubernetes.io/zone` gives the
    /// tag `zone:eu-1` where the label's value is `eu-1`. A changed label reaches the running server.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 16))]
    pub from_node_labels: BTreeMap<String, String>,
}

/// What streams may use on one server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct JetStream {
    /// Bytes of streams in files, those in the archive included. Default: nine tenths of the volume.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file_store: Option<Quantity>,
    /// Bytes of streams in memory; they also count as bytes in files. Default: servers take three quarters of their memory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_store: Option<Quantity>,
    /// The JetStream domain.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64), regex(pattern = r"^[-_A-Za-z0-9]+$"))]
    pub domain: Option<String>,
    /// Replicas of one stream are put on servers that differ in tags with this beginning, such as
    /// `zone:`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64), regex(pattern = r#"^[^\s"\\]+$"#))]
    pub unique_tag: Option<String>,
    /// How often data are made durable. Default: before every acknowledgement. With a time, a crash
    /// of a node can lose what was acknowledged since the last fsync. Replicas make that less likely,
    /// but do not rule it out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sync_interval: Option<Duration>,
    /// Encrypts what servers store, also what they have stored already. Default: nothing is encrypted. It
    /// can not be taken back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encryption: Option<Encryption>,
    /// Keeps old messages in object storage, and the volumes for new ones. Default: all are on the volumes. What is there is
    /// missed while this says another place, or none: who changes `bucket` or `prefix` has to bring the objects along.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub archive: Option<Archive>,
    /// Ceilings for streams and consumers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limits: Option<JetStreamCeilings>,
}

/// How servers encrypt what they store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Encryption {
    /// Name of a Secret in the same namespace whose entry `key` is the key, any text that is hard to guess.
    /// Without it nobody can read the volumes any more: keep a copy elsewhere. To change the key, put the
    /// present one into `previousKey` and a new one into `key`. Servers are restarted one after the other;
    /// then `previousKey` may go.
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: String,
    /// How it is encrypted. Another one is for what is stored from then on, and for the rest by and by.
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

/// A bucket of a storage that speaks S3.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("!self.bucket.contains('/')").message(
    "write the name of the bucket alone, without s3://; a folder in it is prefix, and the address of a service that is not Amazon's endpoint"
))]
#[x_kube(validation = Rule::new("!has(self.endpoint) || self.endpoint.startsWith('https://') || self.endpoint.startsWith('http://')").message(
    "endpoint is a URL, such as https://minio.example:9000; for Amazon's S3 write region instead"
))]
#[serde(rename_all = "camelCase")]
pub struct Archive {
    /// The bucket's name.
    #[schemars(length(min = 1, max = 255), regex(pattern = r#"^[^\s"\\]+$"#))]
    pub bucket: String,
    /// A folder in the bucket, in which nothing else may write. Default: the whole bucket.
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
    /// Where the service is, if it is not Amazon's, such as `https://minio.example:9000`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub endpoint: Option<String>,
    /// Name of a Secret in the same namespace whose entries `accessKeyId` and `secretAccessKey` may read, write, list
    /// and delete objects. Servers are restarted one after the other when it changes. Default: the role that the nodes have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,
    /// Age at which messages go there. A stream says otherwise with the metadata `weir.archive.after`. Default: 24h.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<Duration>,
    /// Bytes of messages that were brought back to be read and stay on a volume. Default: 1Gi.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_cache: Option<Quantity>,
}

/// Ceilings for streams and consumers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct JetStreamCeilings {
    /// Largest `ack.maxPending` of a consumer.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub max_ack_pending: Option<u32>,
    /// Largest number of replicas on one server.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub max_replicas_per_server: Option<u32>,
    /// Largest batch of one request for messages.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub max_request_batch: Option<u32>,
    /// Longest `duplicateWindow` of a stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub duplicate_window: Option<Duration>,
}

/// Where connections are accepted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Listeners {
    /// Clients, on port 4222.
    pub client: ClientListener,
    /// Other servers of the cluster, on port 6222.
    pub cluster: RouteListener,
    /// Clients that speak WebSocket, such as browsers, on port 8080. Default: none are accepted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub websocket: Option<WebSocketListener>,
}

/// The clients' listener.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("!has(self.noAdvertise) || !self.noAdvertise || !has(self.expose) || !has(self.expose.advertise)").message(
    "expose.advertise says what clients are told, and noAdvertise that they are told nothing: remove one of them"
))]
#[serde(rename_all = "camelCase")]
pub struct ClientListener {
    /// Encrypts connections. Default: they are not encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<ClientTls>,
    /// Whether servers do not tell clients the names of the others. For clients outside Kubernetes,
    /// which can not use them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_advertise: bool,
    /// Lets clients outside Kubernetes connect: the Service that has the Cluster's name. Default: it is
    /// reached from inside Kubernetes only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expose: Option<Expose>,
}

/// The listener for clients that speak WebSocket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct WebSocketListener {
    /// Encrypts connections. Default: they are not encrypted, for an Ingress or a gateway that does
    /// so itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls: Option<ClientTls>,
    /// Origins of the pages that may connect, such as `https://shop.example`. Default: all, as far as
    /// `sameOrigin` does not forbid it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 64),
        inner(length(max = 256), regex(pattern = r#"^https?://[^\s"\\/]+$"#))
    )]
    pub allowed_origins: Vec<String>,
    /// Whether pages may connect only to the host that they came from.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub same_origin: bool,
    /// Whether messages are compressed for clients that ask for it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub compression: bool,
    /// Gives this listener a Service of its own, called `CLUSTER-websocket`. Default: it is a port of the
    /// clients' Service, and exposed as that is.
    #[serde(skip_serializing_if = "Option::is_none")]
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
    /// Client connections. Default: 65536.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub max_connections: Option<u32>,
    /// Size of one message, at most `maxPending`. Default: 1Mi.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "quantity::short_text")]
    pub max_payload: Option<Quantity>,
    /// Bytes that wait for one slow connection. Default: 64Mi.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "quantity::short_text")]
    pub max_pending: Option<Quantity>,
    /// Subscriptions of one connection. Default: unlimited.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub max_subscriptions: Option<u32>,
    /// How long a write may wait before a connection counts as slow. Default: 10s.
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
            ("{archive: {bucket: old}}", "say in fileStore"),
            (
                "{fileStore: 1Ti, archive: {bucket: 's3://old/shop'}}",
                "the bucket alone",
            ),
            (
                "{fileStore: 1Ti, archive: {bucket: old, endpoint: 'minio:9000'}}",
                "is a URL",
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
        assert!(refused.contains("stays encrypted"), "{refused}");
    }
}
