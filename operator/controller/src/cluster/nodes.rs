//! The nodes that brokers run on: their labels and addresses, and whether they are down.

use std::collections::{BTreeMap, BTreeSet};

use api::cluster::Cluster;
use k8s_openapi::api::core::v1::Node;
use kube::{Api, Client};

use super::addresses;
use super::dereference::Error;
use crate::names;

/// The state of nodes, by node name.
#[derive(Debug, Default)]
pub struct Nodes {
    pub labels: BTreeMap<String, BTreeMap<String, String>>,
    /// The IP addresses at which clients outside Kubernetes reach the nodes.
    pub addresses: BTreeMap<String, String>,
    /// The nodes that are not ready or were deleted.
    pub down: BTreeSet<String>,
}

/// Reads the nodes with these names.
///
/// # Errors
/// If they cannot be read and `serverTags` needs their labels, or if a passing failure would withdraw a broker's address.
/// Otherwise a failure is ignored.
pub async fn read(
    cluster: &Cluster,
    client: &Client,
    names: BTreeSet<&String>,
) -> Result<Nodes, Error> {
    let tags = cluster.spec.server_tags.as_ref();
    let needs_labels = tags.is_some_and(|tags| !tags.from_node_labels.is_empty());
    let needs_addresses = addresses::needs_nodes(&cluster.spec);
    let api: Api<Node> = Api::all(client.clone());
    let mut nodes = Nodes::default();
    for name in names {
        let labels = match api.get_opt(name).await {
            Ok(node) => {
                if !node.as_ref().is_some_and(is_ready) {
                    nodes.down.insert(name.clone());
                }
                let address = node.as_ref().and_then(address);
                nodes.addresses.extend(address.map(|it| (name.clone(), it)));
                node.map(|node| node.metadata.labels.unwrap_or_default())
            }
            Err(source) if needs_labels || needs_addresses && !is_forbidden(&source) => {
                let what = format!("Node {name}");
                return Err(Error::Read { what, source });
            }
            Err(error) => {
                tracing::debug!(node = name, %error, "cannot read the Node");
                None
            }
        };
        let labels = labels.or_else(|| last_known(cluster, name));
        nodes.labels.extend(labels.map(|it| (name.clone(), it)));
    }
    Ok(nodes)
}

fn is_forbidden(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if status.code == 403)
}

/// A node's external IP address, or else its internal one.
fn address(node: &Node) -> Option<String> {
    let all = node.status.as_ref()?.addresses.as_ref()?;
    let of_type = |type_: &str| all.iter().find(|it| it.type_ == type_);
    let found = of_type("ExternalIP").or_else(|| of_type("InternalIP"))?;
    Some(found.address.clone())
}

fn is_ready(node: &Node) -> bool {
    let conditions = node.status.iter().flat_map(|status| &status.conditions);
    let mut conditions = conditions.flatten();
    conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

/// A node's zone from the previous status. Nodes do not move, so it stays valid while the node cannot be read.
fn last_known(cluster: &Cluster, node: &str) -> Option<BTreeMap<String, String>> {
    let mut members = cluster.status.iter().flat_map(|status| &status.members);
    let member = members.find(|member| member.node.as_deref() == Some(node))?;
    Some([(names::ZONE_LABEL.to_owned(), member.zone.clone()?)].into())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::kubernetes::Kubernetes;

    #[test]
    fn an_external_address_is_preferred() {
        let of = |types: &[&str]| {
            let all = types.iter().map(|it| json!({"type": it, "address": it}));
            let node = json!({"status": {"addresses": Vec::from_iter(all)}});
            address(&serde_json::from_value(node).unwrap())
        };
        assert_eq!(of(&["InternalIP", "ExternalIP"]).unwrap(), "ExternalIP");
        assert_eq!(of(&["Hostname", "InternalIP"]).unwrap(), "InternalIP");
        assert_eq!(of(&["Hostname"]), None);
    }

    #[tokio::test]
    async fn silent_and_deleted_nodes_are_down_and_keep_their_zone() {
        let kubernetes = Kubernetes::default();
        for (name, ready) in [("n1", "True"), ("n2", "Unknown")] {
            let node = json!({
                "metadata": {"name": name, "labels": {names::ZONE_LABEL: "a"}},
                "status": {"conditions": [{"type": "Ready", "status": ready}]},
            });
            kubernetes.put(&format!("/api/v1/nodes/{name}"), node);
        }
        let mut cluster = Cluster::new("shop", Default::default());
        let status = json!({"members": [{"name": "shop-2", "node": "n3", "zone": "c"}]});
        cluster.status = serde_json::from_value(status).unwrap();
        let used = ["n1", "n2", "n3"].map(str::to_owned);
        let nodes = read(&cluster, &kubernetes.client(), used.iter().collect()).await;
        let nodes = nodes.unwrap();
        assert_eq!(Vec::from_iter(&nodes.down), ["n2", "n3"]);
        let zones = nodes.labels.values().map(|it| &it[names::ZONE_LABEL]);
        assert_eq!(Vec::from_iter(zones), ["a", "a", "c"]);
    }
}
