//! Reads and writes the objects of one Bridge, and leaves others of the same name alone.

use std::fmt::Debug;

use api::bridge::LABEL;
use api::{Bridge, Reason};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, Preconditions};
use kube::core::{NamespaceResourceScope, PartialObjectMeta};
use kube::{Api, Client, Resource, ResourceExt as _};
use reconcile::bridge::Health;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::{Halt, build};
use crate::context::MANAGER;
use crate::difference::{APPLIED_ANNOTATION, hash, needs_update};
use crate::secrets::{MANAGED_BY, is_missing};

/// No object has this resource version, so applying it creates one or fails with a conflict.
const CREATE_ONLY: &str = "1";
/// On pods. Changing an annotation makes the kubelet update mounted Secrets at once, not within a minute or two.
const SECRETS_ANNOTATION: &str = "weir.dev/secrets";

pub trait Object:
    Resource<DynamicType = (), Scope = NamespaceResourceScope>
    + Clone
    + Debug
    + Serialize
    + DeserializeOwned
{
}

impl<K> Object for K where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>
        + Clone
        + Debug
        + Serialize
        + DeserializeOwned
{
}

pub struct Owned<'a> {
    client: &'a Client,
    bridge: &'a Bridge,
    name: String,
}

impl<'a> Owned<'a> {
    pub fn new(client: &'a Client, bridge: &'a Bridge) -> Owned<'a> {
        Owned {
            client,
            bridge,
            name: bridge.owned_name(),
        }
    }

    pub fn api<K: Object>(&self) -> Api<K> {
        Api::namespaced(self.client.clone(), self.bridge.namespace_or_default())
    }

    /// Creates the object, or corrects it if it differs.
    pub async fn ensure<K: Object>(&self, mut desired: K) -> Result<K, Halt> {
        let applied = (APPLIED_ANNOTATION.to_owned(), hash(&desired));
        desired.annotations_mut().extend([applied]);
        match self.api::<K>().get_opt(&self.name).await? {
            Some(found) if !self.owns(&found) => return Err(self.taken::<K>().into()),
            Some(found) if !needs_update(&desired, &found) => return Ok(found),
            // Both preconditions make the request fail if another object has taken the name in the meantime.
            Some(found) => desired.meta_mut().uid = found.uid(),
            None => desired.meta_mut().resource_version = Some(CREATE_ONLY.to_owned()),
        }
        let (params, patch) = (PatchParams::apply(MANAGER).force(), Patch::Apply(&desired));
        Ok(self.api().patch(&self.name, &params, &patch).await?)
    }

    /// Scales the Deployment to zero.
    pub async fn stop(&self) -> kube::Result<()> {
        let api = self.api::<Deployment>();
        let runs = |found: &Deployment| {
            self.owns(found) && found.spec.as_ref().and_then(|spec| spec.replicas) != Some(0)
        };
        let Some(found) = api.get_opt(&self.name).await?.filter(runs) else {
            return Ok(());
        };
        let patch = json!({"metadata": {"uid": found.uid()}, "spec": {"replicas": 0}});
        let patch = Patch::Merge(patch);
        api.patch(&self.name, &merging(), &patch).await.map(drop)
    }

    pub async fn remove<K: Object>(&self) -> kube::Result<()> {
        let api = self.api::<K>();
        let stays = |found: &PartialObjectMeta<K>| {
            self.owns(found) && found.metadata.deletion_timestamp.is_none()
        };
        let Some(found) = api.get_metadata_opt(&self.name).await?.filter(stays) else {
            return Ok(());
        };
        let params = DeleteParams::default().preconditions(Preconditions {
            uid: found.uid(),
            resource_version: None,
        });
        match api.delete(&self.name, &params).await {
            Err(error) if !is_missing(&error) => Err(error),
            _ => Ok(()),
        }
    }

    /// The Bridge's pods that have not terminated.
    pub async fn pods(&self) -> kube::Result<Vec<Pod>> {
        let labels = build::selector(self.bridge).into_iter();
        let labels: Vec<String> = labels.map(|(key, it)| format!("{key}={it}")).collect();
        let params = ListParams::default()
            .labels(&labels.join(","))
            .fields("status.phase!=Failed,status.phase!=Succeeded");
        Ok(self.api::<Pod>().list(&params).await?.items)
    }

    /// Makes the kubelet refresh a pod's Secrets if their versions have changed.
    pub async fn refresh(&self, pod: &Pod, versions: &str) -> kube::Result<()> {
        if pod
            .annotations()
            .get(SECRETS_ANNOTATION)
            .map(String::as_str)
            == Some(versions)
        {
            return Ok(());
        }
        let patch = json!({"metadata": {"annotations": {SECRETS_ANNOTATION: versions}}});
        let (api, patch) = (self.api::<Pod>(), Patch::Merge(patch));
        match api.patch(&pod.name_any(), &merging(), &patch).await {
            Err(error) if !is_missing(&error) => Err(error),
            _ => Ok(()),
        }
    }

    pub fn taken<K: Object>(&self) -> Health {
        let message = format!(
            "{} {} already exists and is not owned by this Bridge; rename the Bridge, or delete that object",
            K::kind(&()),
            self.name
        );
        Health::stalled(Reason::Conflict, message)
    }

    /// An orphan with the operator's labels for this Bridge is adopted, as after a restore from a backup.
    fn owns(&self, found: &impl Resource) -> bool {
        let label = |key: &str| found.labels().get(key).map(String::as_str);
        let mut owners = found.owner_references().iter();
        match owners.find(|owner| owner.controller == Some(true)) {
            Some(owner) => Some(&owner.uid) == self.bridge.metadata.uid.as_ref(),
            None => {
                label(LABEL) == Some(self.bridge.name_or_empty())
                    && label(MANAGED_BY) == Some(MANAGER)
            }
        }
    }
}

fn merging() -> PatchParams {
    PatchParams {
        field_manager: Some(MANAGER.to_owned()),
        ..PatchParams::default()
    }
}
