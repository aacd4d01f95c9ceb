//! The listeners that may be encrypted, and what a Cluster's spec says about each.

use api::cluster::{ClientTls, ClusterSpec, IssuerRef};

use crate::names;

/// A listener that may be encrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Listener {
    Client,
    Cluster,
    WebSocket,
    Mqtt,
    Leafnode,
    Gateway,
}

/// The certificate that a listener's spec requests.
pub struct DesiredCertificate {
    pub secret: String,
    /// Whether cert-manager issues the certificate.
    pub is_issued: bool,
    pub verifies: bool,
}

impl Listener {
    pub const ALL: [Listener; 6] = [
        Listener::Client,
        Listener::Cluster,
        Listener::WebSocket,
        Listener::Mqtt,
        Listener::Leafnode,
        Listener::Gateway,
    ];

    /// The path of the listener's TLS settings in the Cluster spec.
    pub(super) fn field(self) -> &'static str {
        match self {
            Listener::Client => "listeners.client.tls",
            Listener::Cluster => "listeners.cluster.tls",
            Listener::WebSocket => "listeners.websocket.tls",
            Listener::Mqtt => "listeners.mqtt.tls",
            Listener::Leafnode => "listeners.leafnode.tls",
            Listener::Gateway => "gateway.tls",
        }
    }

    /// The listener's name in the Cluster. It prefixes the listener's entries in the Secret that servers mount.
    pub fn name(self) -> &'static str {
        match self {
            Listener::Client => "client",
            Listener::Cluster => "cluster",
            Listener::WebSocket => "websocket",
            Listener::Mqtt => "mqtt",
            Listener::Leafnode => "leafnode",
            Listener::Gateway => "gateway",
        }
    }

    /// The directory of the listener's certificate files in a pod. The route certificate is in the configuration Secret instead.
    pub fn directory(self) -> Option<&'static str> {
        match self {
            Listener::Client => Some(names::CLIENT_TLS_PATH),
            Listener::Cluster => None,
            Listener::WebSocket => Some(names::WEBSOCKET_TLS_PATH),
            Listener::Mqtt => Some(names::MQTT_TLS_PATH),
            Listener::Leafnode => Some(names::LEAFNODE_TLS_PATH),
            Listener::Gateway => Some(names::GATEWAY_TLS_PATH),
        }
    }

    /// Whether the spec has a `tls` block for the listener.
    pub fn has_tls(self, spec: &ClusterSpec) -> bool {
        self.is_managed(spec) || self.desired("", spec).is_some()
    }

    /// Whether the listener's certificate comes from `client_ca` or `gateway_ca`.
    pub fn is_managed(self, spec: &ClusterSpec) -> bool {
        match self {
            Listener::Gateway => {
                let tls = spec.gateway.as_ref().and_then(|it| it.tls.as_ref());
                tls.is_some_and(|tls| tls.managed)
            }
            _ => self.of_clients(spec).is_some_and(|tls| tls.managed),
        }
    }

    pub fn is_enabled(self, spec: &ClusterSpec) -> bool {
        self.plaintext(spec).is_some()
    }

    pub fn requests_plaintext(self, spec: &ClusterSpec) -> bool {
        self.plaintext(spec) == Some(true)
    }

    /// The listener's field `plaintext`, or `None` if the listener is disabled.
    fn plaintext(self, spec: &ClusterSpec) -> Option<bool> {
        let listeners = &spec.listeners;
        Some(match self {
            Listener::Client => listeners.client.plaintext,
            Listener::Cluster => false,
            Listener::WebSocket => listeners.websocket.as_ref()?.plaintext,
            Listener::Mqtt => listeners.mqtt.as_ref()?.plaintext,
            Listener::Leafnode => listeners.leafnode.as_ref()?.plaintext,
            Listener::Gateway => spec.gateway.as_ref()?.plaintext,
        })
    }

    /// Gives the listener managed TLS, and enables it.
    pub fn manage(self, spec: &mut ClusterSpec) {
        let listeners = &mut spec.listeners;
        let tls = match self {
            Listener::Client => &mut listeners.client.tls,
            // Routes without `tls` have a managed certificate.
            Listener::Cluster => return,
            Listener::WebSocket => &mut listeners.websocket.get_or_insert_default().tls,
            Listener::Mqtt => &mut listeners.mqtt.get_or_insert_default().tls,
            Listener::Leafnode => &mut listeners.leafnode.get_or_insert_default().tls,
            Listener::Gateway => {
                let gateway = spec.gateway.get_or_insert_default();
                gateway.tls.get_or_insert_default().managed = true;
                return;
            }
        };
        tls.get_or_insert_default().managed = true;
    }

    /// Whether the listener's certificate comes from a Secret or an issuer whose `ca.crt` is not meant to admit clients.
    pub fn has_unverified_source(self, spec: &ClusterSpec) -> bool {
        self.desired("", spec).is_some_and(|it| !it.verifies)
    }

    /// The listener's desired certificate. `None` unless it comes from a Secret or an issuer.
    pub(super) fn desired(self, cluster: &str, spec: &ClusterSpec) -> Option<DesiredCertificate> {
        if self.is_managed(spec) {
            return None;
        }
        let verifies = self.of_clients(spec).is_none_or(|tls| tls.verify);
        let named = match self {
            Listener::Cluster => spec.listeners.cluster.tls.as_ref()?.secret_name.as_ref(),
            Listener::Gateway => spec.gateway.as_ref()?.tls.as_ref()?.secret_name.as_ref(),
            Listener::Client | Listener::WebSocket | Listener::Mqtt | Listener::Leafnode => {
                self.of_clients(spec)?.secret_name.as_ref()
            }
        };
        Some(DesiredCertificate {
            secret: named.map_or_else(|| names::issued(cluster, self.name()), Clone::clone),
            is_issued: named.is_none(),
            verifies,
        })
    }

    /// The cert-manager issuer of the listener's certificate, if any.
    pub fn issuer(self, spec: &ClusterSpec) -> Option<&IssuerRef> {
        match self {
            Listener::Cluster => spec.listeners.cluster.tls.as_ref()?.issuer_ref.as_ref(),
            Listener::Gateway => spec.gateway.as_ref()?.tls.as_ref()?.issuer_ref.as_ref(),
            Listener::Client | Listener::WebSocket | Listener::Mqtt | Listener::Leafnode => {
                self.of_clients(spec)?.issuer_ref.as_ref()
            }
        }
    }

    fn of_clients(self, spec: &ClusterSpec) -> Option<&ClientTls> {
        let listeners = &spec.listeners;
        match self {
            Listener::Client => listeners.client.tls.as_ref(),
            Listener::Cluster | Listener::Gateway => None,
            Listener::Mqtt => listeners.mqtt.as_ref()?.tls.as_ref(),
            Listener::Leafnode => listeners.leafnode.as_ref()?.tls.as_ref(),
            Listener::WebSocket => listeners.websocket.as_ref()?.tls.as_ref(),
        }
    }

    /// The entry of the certificates Secret that holds the previous certificate. Servers do not mount it.
    pub(super) fn former_entry(self) -> String {
        format!("{}-former.crt", self.name())
    }

    /// Entries of the Secret that servers mount, and the names of the files they become.
    pub fn entries(self) -> [(String, &'static str); 3] {
        let name = self.name();
        [
            (format!("{name}.crt"), "tls.crt"),
            (format!("{name}.key"), "tls.key"),
            (format!("{name}-ca.crt"), "ca.crt"),
        ]
    }
}
