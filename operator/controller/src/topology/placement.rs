//! Finds the servers that a resource belongs to.

use std::sync::Arc;

use api::{Connection, DeletionPolicy, Kind, Reason, Resource};
use reconcile::{Location, Lookup, Obstacle, OwnerId};

use super::Topology;
use super::clusters::ClusterView;
use super::sites::{ClusterSite, ExternalSite};
use super::world::{NoCluster, is_known};

const CLUSTER_GONE: Obstacle =
    Obstacle::Gone("its Cluster is gone; retained volumes still hold the data");

pub enum Site {
    Cluster(Box<ClusterView>, Arc<ClusterSite>),
    External(Arc<ExternalSite>),
}

pub struct Placement<'a> {
    pub topology: &'a Topology,
    pub resource: &'a Resource,
}

impl Placement<'_> {
    /// The servers a resource belongs to, or why there are none.
    pub async fn site(&self, owner: &OwnerId) -> Result<Site, Obstacle> {
        let topology = self.topology;
        if let (None, Some(connection)) = self.resource.target() {
            return self.external(connection, owner).await;
        }
        topology
            .sites
            .keep(|namespace, name| topology.world.cluster(namespace, name).is_some());
        let is_deleted = self.resource.is_deleted();
        let Some(account) = topology.world.account_of(self.resource) else {
            let cluster = self.recorded_cluster().ok_or_else(|| self.no_account())?;
            if cluster.is_hibernated {
                return Err(hibernated(&cluster));
            }
            let site = topology.sites.cluster(&cluster, owner).await;
            return site.map(|site| Site::Cluster(Box::new(cluster), site));
        };
        let cluster = match topology.world.cluster_of(&account) {
            Ok(cluster) if cluster.is_deleted && is_deleted => return Err(CLUSTER_GONE),
            Ok(cluster) => cluster,
            // Brokers that are permanently gone, or no longer admit the account, must not block a deletion.
            Err(NoCluster::NotFound { .. } | NoCluster::None { .. }) if is_deleted => {
                return Err(CLUSTER_GONE);
            }
            Err(NoCluster::NotAllowed { .. }) if is_deleted => {
                return Err(Obstacle::Gone(
                    "its Cluster does not allow the Account's namespace",
                ));
            }
            Err(error @ (NoCluster::NotFound { .. } | NoCluster::None { .. })) => {
                return Err(Obstacle::Waiting {
                    reason: Reason::ReferenceNotUsable,
                    message: error.to_string(),
                });
            }
            Err(error) => {
                return Err(Obstacle::Stalled {
                    reason: Reason::ReferenceNotUsable,
                    message: error.to_string(),
                });
            }
        };
        if is_deleted && self.resource.kind() == Kind::Account {
            let leaving = topology.world.leaving(&account);
            if let Some(first) = leaving.first() {
                let message = format!(
                    "waiting for {} resources of the account to be deleted first, such as {first}",
                    leaving.len()
                );
                return Err(retrying(Reason::StillUsed, message));
            }
        }
        // Credentials are issued and removed without brokers. Only a revocation, or an account that they do
        // not know yet, needs them.
        let needs_brokers = match self.resource {
            Resource::User(user) if is_deleted => {
                user.spec.deletion_policy == DeletionPolicy::Delete
            }
            Resource::User(_) => !is_known(&account),
            _ => true,
        };
        if cluster.is_hibernated && needs_brokers {
            return Err(hibernated(&cluster));
        }
        // An empty stream would accept publishes, and the restore could then not replace it.
        if let Some(restore) = &cluster.awaited_restore
            && self.resource.kind() > Kind::User
            && !is_deleted
        {
            let message = format!(
                "Cluster {} is waiting for Restore {restore} to complete; to go on without it, remove the Cluster's \
                 spec.bootstrap",
                cluster.id()
            );
            let reason = Reason::AwaitingRestore;
            return Err(Obstacle::Waiting { reason, message });
        }
        if self.resource.kind() > Kind::User && !is_deleted && !is_known(&account) {
            let message = "the account has not been created on the brokers yet".to_owned();
            return Err(retrying(Reason::AccountNotReady, message));
        }
        let site = topology.sites.cluster(&cluster, owner).await;
        site.map(|site| Site::Cluster(Box::new(cluster), site))
    }

    async fn external(&self, connection: &Connection, owner: &OwnerId) -> Result<Site, Obstacle> {
        let topology = self.topology;
        let site = topology
            .sites
            .external(self.resource, connection, owner)
            .await;
        // The deletion of a namespace removes the connection's Secrets, and they cannot be created again.
        if matches!(
            site,
            Err(Obstacle::Retrying {
                reason: Reason::SecretNotFound,
                ..
            })
        ) && self.resource.is_deleted()
            && topology
                .context
                .is_terminating(&self.resource.id().namespace)
                .await
        {
            return Err(Obstacle::Gone(
                "the Secret of its connection was deleted with the namespace",
            ));
        }
        site.map(Site::External)
    }

    /// The location to record for a stream, bucket or consumer. `None` while its references cannot be resolved.
    pub fn location(&self) -> Option<Location> {
        let world = &self.topology.world;
        let stream = match reconcile::stream_id(self.resource) {
            Some(id) => Some(world.find(&id)?),
            None if self.resource.kind() > Kind::User => None,
            None => return None,
        };
        let cluster = match self.resource.target() {
            (None, Some(_)) => None,
            _ => Some(
                world
                    .cluster_of(&world.account_of(self.resource)?)
                    .ok()?
                    .id(),
            ),
        };
        Some(Location::new(cluster, stream.as_ref())).filter(|it| *it != Location::default())
    }

    /// The Cluster of a deleted stream, bucket or consumer whose Account is gone.
    fn recorded_cluster(&self) -> Option<ClusterView> {
        let world = &self.topology.world;
        let account =
            reconcile::account_id(&self.resource.id().namespace, self.resource.target().0?);
        let id = Location::recorded(self.resource)?.cluster?;
        let (namespace, name) = id.split_once('/')?;
        let is_orphan = self.resource.is_deleted()
            && self.resource.kind() > Kind::User
            && world.is_gone(&account);
        world
            .cluster(namespace, name)
            .filter(|it| is_orphan && !it.is_deleted && it.allows(&account.namespace))
    }

    /// The obstacle for a resource whose Account is unavailable, or for a Consumer whose Stream is.
    fn no_account(&self) -> Obstacle {
        let namespace = self.resource.id().namespace;
        let reference = self.resource.target().0;
        let id = reference.map(|reference| reconcile::account_id(&namespace, reference));
        let coverage = &self.topology.world.coverage;
        let is_leaving_user = self.resource.is_deleted() && self.resource.kind() == Kind::User;
        let message = match id.or_else(|| reconcile::stream_id(self.resource)) {
            Some(id) if self.topology.world.has(&id) => {
                format!("{id} cannot be parsed; correct it")
            }
            Some(id) if !is_leaving_user && !coverage.covers(&id.namespace, id.kind.as_str()) => {
                format!("the operator cannot read {id}; restore its Role in that namespace")
            }
            _ if self.resource.is_deleted() => {
                return Obstacle::Gone(
                    "its Account or Stream is gone, and its Cluster is unknown, gone or does not allow it",
                );
            }
            Some(id) => {
                return Obstacle::Waiting {
                    reason: Reason::ReferenceNotUsable,
                    message: format!("{id} does not exist; create it or correct the reference"),
                };
            }
            None => "neither accountRef nor connection is set; set one of them".to_owned(),
        };
        Obstacle::Stalled {
            reason: Reason::ReferenceNotUsable,
            message,
        }
    }
}

fn retrying(reason: Reason, message: String) -> Obstacle {
    Obstacle::Retrying { reason, message }
}

fn hibernated(cluster: &ClusterView) -> Obstacle {
    let message = format!(
        "Cluster {} is hibernated; reconciliation resumes when its brokers run again",
        cluster.id()
    );
    Obstacle::Hibernated { message }
}
