//! Resources of a Kubernetes cluster, as they are reported.

use anyhow::Context;
use api::UnmanagedList;
use clap::Args;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, ListParams};
use kube::{Api, Client};
use serde::Deserialize as _;
use serde_json::Value;

/// All kinds, brokers first.
pub const KINDS: [&str; 8] = [
    "Cluster",
    "Account",
    "User",
    "Stream",
    "KVBucket",
    "ObjectStore",
    "Consumer",
    "Bridge",
];
/// How many objects are asked for at once.
const PAGE: u32 = 500;
const OPERATOR_PODS: &str = "app.kubernetes.io/name=weir,app.kubernetes.io/component=operator";

/// Which namespaces are looked at.
#[derive(Args, Clone, Debug)]
pub struct Where {
    /// Namespace. Default: that of the current kubeconfig context.
    #[arg(short, long)]
    namespace: Option<String>,
    /// List resources in all namespaces.
    #[arg(short = 'A', long, conflicts_with = "namespace")]
    all_namespaces: bool,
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

    /// What an Account or a Cluster holds without a resource.
    pub fn unmanaged(&self) -> UnmanagedList {
        UnmanagedList::deserialize(&self.status["unmanaged"]).unwrap_or_default()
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
    let client = Client::try_default()
        .await
        .context("cannot load a kubeconfig; set KUBECONFIG")?;
    let mut all = Vec::new();
    for kind in KINDS {
        let resource = GroupVersionKind::gvk(api::GROUP, api::VERSION, kind);
        let resource = ApiResource::from_gvk(&resource);
        let client = client.clone();
        let api: Api<DynamicObject> = match &place.namespace {
            _ if place.all_namespaces => Api::all_with(client, &resource),
            Some(namespace) => Api::namespaced_with(client, namespace, &resource),
            None => Api::default_namespaced_with(client, &resource),
        };
        let mut page = ListParams::default().limit(PAGE);
        loop {
            let list = match api.list(&page).await {
                // An older release of the operator has fewer CRDs.
                Err(kube::Error::Api(status)) if status.code == 404 && kind != KINDS[0] => break,
                list => list.with_context(|| format!("cannot list {kind} resources"))?,
            };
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
    }
    Ok(all)
}

/// Whether no pod of the operator is ready. False if the caller may not list pods.
pub async fn lacks_operator() -> bool {
    let Ok(client) = Client::try_default().await else {
        return false;
    };
    let labelled = ListParams::default().labels(OPERATOR_PODS);
    let pods = Api::<Pod>::all(client).list(&labelled).await;
    pods.is_ok_and(|pods| {
        let statuses = pods.iter().flat_map(|pod| &pod.status);
        let mut conditions = statuses.flat_map(|status| &status.conditions).flatten();
        !conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
    })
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
    Found {
        outdated,
        kind,
        namespace: object.metadata.namespace.unwrap_or_default(),
        name: object.metadata.name.unwrap_or_default(),
        spec: object.data["spec"].take(),
        status: object.data["status"].take(),
    }
}
