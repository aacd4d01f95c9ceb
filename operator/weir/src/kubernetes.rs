//! Reads the resources of a Kubernetes cluster and their statuses.

use anyhow::{Context, bail};
use api::{Cluster, UnmanagedList};
use clap::Args;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, ListParams};
use kube::{Api, Client, ResourceExt as _};
use serde::Deserialize as _;
use serde_json::Value;

use crate::kubeconfig::Kubeconfig;

/// All kinds, brokers first.
pub const KINDS: [&str; 9] = [
    "Cluster",
    "Account",
    "User",
    "Policy",
    "Stream",
    "KVBucket",
    "ObjectStore",
    "Consumer",
    "Bridge",
];
/// How many objects are asked for at once.
const PAGE: u32 = 500;
pub const BROKER_PODS: &str = "app.kubernetes.io/component=broker";
pub const OPERATOR_PODS: &str = "app.kubernetes.io/name=weir,app.kubernetes.io/component=operator";

/// Which namespaces are looked at.
#[derive(Args, Clone, Debug)]
pub struct Where {
    /// Namespace. Default: that of the current kubeconfig context.
    #[arg(short, long)]
    namespace: Option<String>,
    /// List resources in all namespaces.
    #[arg(short = 'A', long, conflicts_with = "namespace")]
    all_namespaces: bool,
    #[command(flatten)]
    pub kubeconfig: Kubeconfig,
}

/// One object as the API server has it.
#[derive(Clone, Debug)]
pub struct Found {
    pub kind: &'static str,
    pub namespace: String,
    pub name: String,
    pub spec: Value,
    pub status: Value,
    /// Why the status does not describe the object as it is now, if it does not.
    pub outdated: Option<&'static str>,
    /// When it was last written, if the operator has not looked at its spec since.
    pub unobserved_since: Option<Timestamp>,
}

impl Found {
    pub fn id(&self) -> String {
        format!("{}/{}/{}", self.kind, self.namespace, self.name)
    }

    /// A condition's status, reason and message.
    pub fn condition(&self, type_: &str) -> Option<(&str, &str, &str)> {
        let conditions = self.status["conditions"].as_array()?;
        let found = conditions.iter().find(|found| found["type"] == type_)?;
        let text = |field: &str| found[field].as_str().unwrap_or_default();
        Some((text("status"), text("reason"), text("message")))
    }

    pub fn is_ready(&self) -> bool {
        let ready = self.condition("Ready");
        self.outdated.is_none() && ready.is_some_and(|(status, ..)| status == "True")
    }

    /// The objects in an Account or a Cluster that no resource manages.
    pub fn unmanaged(&self) -> UnmanagedList {
        UnmanagedList::deserialize(&self.status["unmanaged"]).unwrap_or_default()
    }

    /// For `-o json`.
    pub fn summary(&self) -> Value {
        let (kind, namespace, name) = (self.kind, &self.namespace, &self.name);
        serde_json::json!({"kind": kind, "namespace": namespace, "name": name, "ready": self.is_ready(), "status": self.status})
    }

    /// Why it is not ready, in one line.
    pub fn why(&self) -> String {
        match (self.condition("Ready"), self.outdated) {
            (Some(("True", ..)), Some(why)) => format!("{}: {why}", self.id()),
            (Some((_, reason, message)), _) => format!("{}: {reason}: {message}", self.id()),
            (None, _) => format!(
                "{}: not reconciled yet; is the operator running?",
                self.id()
            ),
        }
    }
}

/// All objects of all kinds in some namespaces.
///
/// # Errors
/// If the API server can not be asked.
pub async fn read(place: &Where) -> anyhow::Result<Vec<Found>> {
    let client = place.kubeconfig.client().await?;
    let namespace = place
        .namespace
        .as_deref()
        .unwrap_or(client.default_namespace());
    let mut all = Vec::new();
    for kind in KINDS {
        all.extend(list(&client, kind, (!place.all_namespaces).then_some(namespace)).await?);
    }
    Ok(all)
}

/// The objects of one kind in a namespace, or in all.
pub async fn list(
    client: &Client,
    kind: &'static str,
    namespace: Option<&str>,
) -> anyhow::Result<Vec<Found>> {
    let mut all = Vec::new();
    let resource = GroupVersionKind::gvk(api::GROUP, api::VERSION, kind);
    let resource = ApiResource::from_gvk(&resource);
    let client = client.clone();
    let api: Api<DynamicObject> = match namespace {
        Some(namespace) => Api::namespaced_with(client, namespace, &resource),
        None => Api::all_with(client, &resource),
    };
    let mut page = ListParams::default().limit(PAGE);
    loop {
        let list = api.list(&page).await;
        // An installation of 0.4.0 lacks this CRD.
        if kind == "Policy" && matches!(&list, Err(kube::Error::Api(status)) if status.code == 404)
        {
            break;
        }
        let list = list.with_context(|| format!("cannot list {kind} resources"))?;
        let next = list
            .metadata
            .continue_
            .clone()
            .filter(|next| !next.is_empty());
        all.extend(list.items.into_iter().map(|object| found(kind, object)));
        let Some(next) = next else {
            break;
        };
        page = ListParams::default().limit(PAGE).continue_token(&next);
    }
    Ok(all)
}

/// Whether no pod of the operator is ready. False if the caller may not list pods.
pub async fn lacks_operator(client: Client) -> bool {
    let labelled = ListParams::default().labels(OPERATOR_PODS);
    let pods = Api::<Pod>::all(client).list(&labelled).await;
    pods.is_ok_and(|pods| {
        let statuses = pods.iter().flat_map(|pod| &pod.status);
        let mut conditions = statuses.flat_map(|status| &status.conditions).flatten();
        !conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
    })
}

/// The named Cluster, or the only one in the namespace.
pub async fn find_cluster(
    client: &Client,
    namespace: &str,
    name: Option<&str>,
) -> anyhow::Result<Cluster> {
    let clusters: Api<Cluster> = Api::namespaced(client.clone(), namespace);
    if let Some(name) = name {
        let cluster = clusters.get(name).await;
        return cluster.with_context(|| format!("cannot read Cluster {namespace}/{name}"));
    }
    let all = clusters.list(&ListParams::default()).await;
    let mut all = all
        .with_context(|| format!("cannot list the Clusters in {namespace}"))?
        .items;
    match all.len() {
        0 => bail!("namespace {namespace} has no Cluster; use -n for another, or pass --server"),
        1 => Ok(all.remove(0)),
        _ => {
            let names: Vec<String> = all.iter().map(Cluster::name_any).collect();
            bail!("name one of the Clusters: {}", names.join(", "))
        }
    }
}

pub fn found(kind: &'static str, mut object: DynamicObject) -> Found {
    let observed = object.data["status"]["observedGeneration"].as_i64();
    let outdated = if object.metadata.deletion_timestamp.is_some() {
        Some("it is being deleted")
    } else if observed.is_some() && observed < object.metadata.generation {
        Some("its latest change is not reconciled yet")
    } else {
        None
    };
    let metadata = &object.metadata;
    let writes = metadata
        .managed_fields
        .iter()
        .flatten()
        .flat_map(|it| &it.time);
    let written = writes
        .chain(&metadata.deletion_timestamp)
        .map(|it| it.0)
        .max();
    Found {
        outdated,
        unobserved_since: written.filter(|_| observed.is_some() && observed < metadata.generation),
        kind,
        namespace: object.metadata.namespace.unwrap_or_default(),
        name: object.metadata.name.unwrap_or_default(),
        spec: object.data["spec"].take(),
        status: object.data["status"].take(),
    }
}
