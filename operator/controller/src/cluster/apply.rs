//! Applies the built objects to the Kubernetes API.
//!
//! It uses server-side apply with one field manager. An object that is already in its desired state is not written again.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Secret, Service, ServiceAccount};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::{DeleteParams, Patch, PatchParams};
use kube::core::NamespaceResourceScope;
use kube::{Api, Client, Resource, ResourceExt};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::build::Objects;
use super::issue::{Certificate, Issuance};
use super::validate::ValidCluster;
use crate::context::MANAGER;
use crate::difference::{APPLIED_ANNOTATION, hash, needs_update};
use crate::explain::chain;
use crate::names;

/// The applied objects that later steps need, as the API server returned them.
pub struct Applied {
    pub stateful_sets: Vec<StatefulSet>,
    pub client_service: Service,
    pub websocket_service: Option<Service>,
    pub mqtt_service: Option<Service>,
    pub leafnode_service: Option<Service>,
    pub gateway_service: Option<Service>,
    /// Why Services of single brokers could not be applied, by their name.
    pub failed_services: BTreeMap<String, String>,
    /// A message for each object that was restored after a change or deletion outside the operator.
    pub repaired: Vec<String>,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{kind} {name}")]
    Request {
        kind: String,
        name: String,
        #[source]
        source: Box<kube::Error>,
    },
    #[error(
        "{kind} {name} already exists and is not owned by this Cluster; rename the Cluster or its pool, or \
         delete that object"
    )]
    Taken { kind: String, name: String },
}

/// What applying objects means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The API server checks the objects, and changes nothing.
    DryRun,
    Change,
    /// All objects were already applied for the current spec, so a missing one was deleted.
    Repair,
}

/// Applies the desired cert-manager Certificates, and deletes the `leftover` ones.
pub async fn issue(
    client: &Client,
    cluster: &ValidCluster,
    issuance: &Issuance,
    desired: Vec<Certificate>,
    leftover: &[String],
) -> Result<(), Error> {
    let mut to = Target::new(client, cluster, Mode::Change);
    for name in leftover {
        to.remove::<Certificate>(name).await?;
    }
    if let Issuance::Served(_) = issuance {
        for certificate in desired {
            to.ensure(certificate).await?;
        }
    }
    Ok(())
}

/// Applies all objects. StatefulSets come last, so that pods never start without the configuration and Secrets that they mount.
pub async fn apply(
    client: &Client,
    cluster: &ValidCluster,
    objects: Objects,
    mode: Mode,
) -> Result<Applied, Error> {
    // The pattern has no `..`, so that a new field fails to compile until it is applied here.
    let Objects {
        service_account,
        config,
        certificates,
        route_ca,
        client_ca,
        client_service,
        websocket_service,
        mqtt_service,
        leafnode_service,
        gateway_service,
        servers_service,
        broker_services,
        disruption_budget,
        network_policy,
        stateful_sets,
    } = objects;
    let mut to = Target::new(client, cluster, mode);
    if let Some(account) = service_account {
        to.ensure::<ServiceAccount>(account).await?;
    }
    // Store a CA before anything trusts it. Its creation is not reported as a repair, because an upgraded Cluster has none yet.
    if route_ca.is_none() {
        let name = names::route_ca_secret(&cluster.name);
        to.remove::<Secret>(&name).await?;
    }
    for ca in route_ca.into_iter().chain(client_ca) {
        Target::new(client, cluster, mode).ensure(ca).await?;
    }
    // Apply the certificates before the configuration, whose hash signals to servers that they have changed.
    match certificates {
        Some(certificates) => drop(to.ensure(certificates).await?),
        None => {
            let name = names::certificates_secret(&cluster.name);
            to.remove::<Secret>(&name).await?;
        }
    }
    to.ensure::<Secret>(config).await?;
    let client_service = to.ensure(client_service).await?;
    let websocket_service = to
        .service(websocket_service, names::websocket_service)
        .await?;
    let mqtt_service = to.service(mqtt_service, names::mqtt_service).await?;
    let leafnode_service = to
        .service(leafnode_service, names::leafnode_service)
        .await?;
    let gateway_service = to.service(gateway_service, names::gateway_service).await?;
    to.ensure::<Service>(servers_service).await?;
    // A Service that is created during a scale-up is not reported as a repair.
    let of_brokers = Target::new(client, cluster, mode).broker_services(broker_services);
    let failed_services = Box::pin(of_brokers).await?;
    match disruption_budget {
        Some(budget) => drop(to.ensure(budget).await?),
        None => to.remove::<PodDisruptionBudget>(&cluster.name).await?,
    }
    match network_policy {
        Some(policy) => drop(to.ensure(policy).await?),
        None => to.remove::<NetworkPolicy>(&cluster.name).await?,
    }
    for name in &cluster.leftover {
        to.remove::<StatefulSet>(name).await?;
    }
    let mut applied = Vec::new();
    for stateful_set in stateful_sets {
        applied.push(to.ensure(stateful_set).await?);
    }
    Ok(Applied {
        stateful_sets: applied,
        client_service,
        websocket_service,
        mqtt_service,
        leafnode_service,
        gateway_service,
        failed_services,
        repaired: to.repaired,
    })
}

struct Target<'a> {
    client: &'a Client,
    cluster: &'a ValidCluster,
    mode: Mode,
    repaired: Vec<String>,
}

impl<'a> Target<'a> {
    fn new(client: &'a Client, cluster: &'a ValidCluster, mode: Mode) -> Target<'a> {
        Target {
            client,
            cluster,
            mode,
            repaired: Vec::new(),
        }
    }

    /// Creates the object, or corrects it if it differs.
    async fn ensure<K>(&mut self, mut desired: K) -> Result<K, Error>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
        K: Clone + Serialize + DeserializeOwned + std::fmt::Debug,
    {
        let api = self.api::<K>();
        let name = desired.name_any();
        let failed = |source| Error::request::<K>(&name, source);
        let hash = hash(&desired);
        desired
            .annotations_mut()
            .insert(APPLIED_ANNOTATION.to_owned(), hash.clone());
        let found = api.get_opt(&name).await.map_err(failed)?;
        let drift = match &found {
            Some(found) if !self.owns(found) => {
                return Err(Error::Taken {
                    kind: K::kind(&()).into_owned(),
                    name,
                });
            }
            Some(found) if !needs_update(&desired, found) => return Ok(found.clone()),
            // The annotation shows that this version was applied, so the object was changed afterwards.
            Some(found) if found.annotations().get(APPLIED_ANNOTATION) == Some(&hash) => {
                Some("changed")
            }
            Some(_) => None,
            None => (self.mode == Mode::Repair).then_some("deleted"),
        };
        let dry_run = self.mode == Mode::DryRun;
        let params = PatchParams {
            dry_run,
            ..PatchParams::apply(MANAGER).force()
        };
        let held = match api.patch(&name, &params, &Patch::Apply(&desired)).await {
            // Server-side apply keeps list items that others added, such as a port, and they may conflict with the desired ones.
            // A merge patch replaces whole lists.
            Err(kube::Error::Api(status)) if status.is_invalid() && found.is_some() => {
                let params = PatchParams {
                    dry_run,
                    field_manager: Some(MANAGER.to_owned()),
                    ..PatchParams::default()
                };
                api.patch(&name, &params, &Patch::Merge(&desired)).await
            }
            outcome => outcome,
        };
        let held = held.map_err(failed)?;
        self.repaired.extend(drift.map(|drift| {
            let kind = K::kind(&());
            format!("{kind} {name} was {drift} outside the operator and has been restored")
        }));
        Ok(held)
    }

    /// Applies an optional Service, or deletes it if it is not desired.
    async fn service(
        &mut self,
        desired: Option<Service>,
        name: fn(&str) -> String,
    ) -> Result<Option<Service>, Error> {
        match desired {
            Some(service) => self.ensure(service).await.map(Some),
            None => self
                .remove::<Service>(&name(&self.cluster.name))
                .await
                .map(|()| None),
        }
    }

    /// Applies the Services of single brokers, and deletes the others. Returns why some could not be applied.
    ///
    /// One that exceeds a quota must stop neither the care of the brokers nor later changes of the spec.
    async fn broker_services(
        mut self,
        desired: Vec<Service>,
    ) -> Result<BTreeMap<String, String>, Error> {
        for name in self.cluster.assigned.services.keys() {
            if desired.iter().all(|service| service.name_any() != *name) {
                self.remove::<Service>(name).await?;
            }
        }
        let mut failed = BTreeMap::new();
        for service in desired {
            let name = service.name_any();
            if let Err(error) = self.ensure(service).await {
                let is_forbidden = matches!(
                    &error,
                    Error::Request { source, .. } if matches!(&**source, kube::Error::Api(status) if status.code == 403)
                );
                if self.mode == Mode::DryRun && !is_forbidden {
                    return Err(error);
                }
                failed.insert(name, chain(&error));
            }
        }
        Ok(failed)
    }

    /// Deletes an object that must not exist, if the Cluster owns it.
    async fn remove<K>(&self, name: &str) -> Result<(), Error>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
        K: Clone + DeserializeOwned + std::fmt::Debug,
    {
        let api = self.api::<K>();
        let failed = |source| Error::request::<K>(name, source);
        let Some(found) = api.get_opt(name).await.map_err(failed)? else {
            return Ok(());
        };
        if !self.owns(&found) || self.mode == Mode::DryRun {
            return Ok(());
        }
        match api.delete(name, &DeleteParams::default()).await {
            Err(kube::Error::Api(status)) if status.is_not_found() => Ok(()),
            outcome => outcome.map(drop).map_err(failed),
        }
    }

    fn owns<K: Resource>(&self, found: &K) -> bool {
        names::is_owned(found.meta(), &self.cluster.name, &self.cluster.owner.uid)
    }

    fn api<K>(&self) -> Api<K>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    {
        Api::namespaced(self.client.clone(), &self.cluster.namespace)
    }
}

impl Error {
    fn request<K: Resource<DynamicType = ()>>(name: &str, source: kube::Error) -> Error {
        Error::Request {
            kind: K::kind(&()).into_owned(),
            name: name.to_owned(),
            source: Box::new(source),
        }
    }
}
