//! The controllers of the kinds that live on brokers: Accounts, Users, Policies, Streams, KVBuckets, ObjectStores and Consumers.
//!
//! Each kind has a controller, which runs the steps of the `reconcile` crate for one object at a time. `watches` fill the `world`
//! and publish the changes that `triggers` map to dependent objects. `object` finds the servers (`placement`, `sites`),
//! reconciles, and reports the result (`writing`). In addition, `enforcement` withdraws access that no resource justifies any
//! more, and `bridges` runs the pods of Bridges.

mod bridges;
pub(crate) mod clusters;
mod coverage;
mod enforcement;
mod kinds;
mod lending;
mod object;
mod placement;
mod sites;
mod tenancy;
#[cfg(test)]
mod tests;
mod triggers;
mod users;
mod watches;
mod world;
mod writing;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use api::{Account, Consumer, KVBucket, ObjectStore, Policy, ResourceId, Stream, User};
use futures::FutureExt;
use futures::future::BoxFuture;
use k8s_openapi::api::core::v1::Secret;
use kube::core::PartialObjectMeta;
use kube::runtime::{Controller, watcher};
use parking_lot::Mutex;
use reconcile::OwnerId;
use tokio::sync::OnceCell;

use crate::context::{Context, MANAGER};
use crate::drive::drive;
use crate::owners;
use crate::secrets::MANAGED_BY;
use crate::stop::Stop;
use coverage::Coverage;
use kinds::Topological;
use sites::Sites;
use triggers::{Dependent, Feed};
use watches::Controllers;
use world::{Guarded, World};

/// The state that the controllers of all kinds share.
pub struct Topology {
    context: Arc<Context>,
    world: World,
    feed: Feed,
    sites: Sites,
    /// The ID of this installation, once it is known.
    owner: OnceCell<OwnerId>,
    /// For each object, the age of its status and the instant at which that age was recorded.
    written: Mutex<HashMap<ResourceId, (Instant, Duration)>>,
}

impl Topology {
    fn new(context: Arc<Context>, world: World) -> Topology {
        Topology {
            sites: Sites::new(context.client.clone(), context.environment.clone()),
            context,
            world,
            feed: Feed::default(),
            owner: OnceCell::new(),
            written: Mutex::new(HashMap::new()),
        }
    }

    async fn owner(&self) -> kube::Result<&OwnerId> {
        let found = async || Ok(OwnerId::new(&self.context.installation_id().await?));
        self.owner.get_or_try_init(found).await
    }
}

/// The controllers of all kinds. Each runs until `stop`.
pub fn controllers(context: &Arc<Context>, stop: &Stop) -> Vec<BoxFuture<'static, ()>> {
    let (feed, coverage) = (Feed::default(), Coverage::default());
    let accounts = watches::controllers::<Account>(context, &feed, &coverage);
    let users = with_secrets(
        context,
        watches::controllers::<User>(context, &feed, &coverage),
    );
    let policies = watches::controllers::<Policy>(context, &feed, &coverage);
    let streams = watches::controllers::<Stream>(context, &feed, &coverage);
    let kv_buckets = watches::controllers::<KVBucket>(context, &feed, &coverage);
    let object_stores = watches::controllers::<ObjectStore>(context, &feed, &coverage);
    let consumers = watches::controllers::<Consumer>(context, &feed, &coverage);
    let bridges = watches::bridges(context, &feed, &coverage);
    let (clusters, mut all) = watches::clusters(context, stop, &feed, &coverage);
    let world = World {
        accounts: stores(&accounts),
        users: stores(&users),
        policies: stores(&policies),
        streams: stores(&streams),
        kv_buckets: stores(&kv_buckets),
        object_stores: stores(&object_stores),
        consumers: stores(&consumers),
        bridges: bridges.iter().map(Controller::store).collect(),
        clusters,
        namespaces: context.namespaces().to_vec(),
        coverage,
    };
    let topology = &Arc::new(Topology {
        feed,
        ..Topology::new(Arc::clone(context), world)
    });
    all.push(enforcement::run(Arc::clone(topology), stop.clone()).boxed());
    all.extend(bridges::start(topology, stop, bridges));
    all.extend(start(topology, stop, accounts));
    all.extend(start(topology, stop, users));
    all.extend(start(topology, stop, policies));
    all.extend(start(topology, stop, streams));
    all.extend(start(topology, stop, kv_buckets));
    all.extend(start(topology, stop, object_stores));
    all.extend(start(topology, stop, consumers));
    all
}

/// A User is reconciled when its Secret is changed or deleted.
fn with_secrets(context: &Context, users: Controllers<User>) -> Controllers<User> {
    let ours = watcher::Config::default().labels(&format!("{MANAGED_BY}={MANAGER}"));
    let secrets = context.watched::<PartialObjectMeta<Secret>>();
    let watched = users.into_iter().zip(secrets);
    watched
        .map(|(controller, secrets)| {
            controller.watches(secrets, ours.clone(), |secret| owners::of(&secret))
        })
        .collect()
}

fn stores<K: Topological>(controllers: &Controllers<K>) -> Vec<Guarded<K>> {
    controllers.iter().map(Controller::store).collect()
}

fn start<K: Dependent>(
    topology: &Arc<Topology>,
    stop: &Stop,
    controllers: Controllers<K>,
) -> Vec<BoxFuture<'static, ()>> {
    let start = |controller: Controller<_>| {
        let store = controller.store();
        let [for_triggers, for_groups, for_work] = [(); 3].map(|()| Arc::clone(topology));
        let dependents =
            triggers::matching(topology.feed.subscribe(), store, move |object, changes| {
                triggers::is_affected(&for_triggers.world, object, changes)
            });
        let driven = drive(
            controller.reconcile_on(dependents),
            Arc::clone(&topology.context),
            stop.clone(),
            move |object: &K| for_groups.world.group_of(object).unwrap_or_default(),
            move |object, _| object::reconcile(Arc::clone(&for_work), object),
        );
        driven.boxed()
    };
    controllers.into_iter().map(start).collect()
}
