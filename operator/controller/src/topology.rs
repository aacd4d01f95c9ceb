//! Accounts, users, streams, buckets, object stores and consumers: the kinds that end up on brokers.
//!
//! Each kind has a controller. All go through the same steps, those of `reconcile`, one object at a time:
//! `object` finds the servers (`world`, `clusters`, `sites`), takes the steps, and writes what came of
//! it (`writing`). Beside them, `enforcement` withdraws access that no resource justifies any more, and
//! `bridges` runs the pods of Bridges.

mod bridges;
pub(crate) mod clusters;
mod enforcement;
mod kinds;
mod lending;
mod object;
mod reading;
mod sites;
mod tenancy;
#[cfg(test)]
mod tests;
mod triggers;
mod users;
mod world;
mod writing;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use api::{Account, Consumer, KVBucket, ObjectStore, ResourceId, Stream, User};
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, TryStreamExt};
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use kube::api::DynamicObject;
use kube::core::DeserializeGuard;
use kube::runtime::reflector;
use kube::runtime::{Controller, WatchStreamExt, watcher};
use parking_lot::Mutex;
use reconcile::OwnerId;
use serde_json::Value;
use tokio::sync::{OnceCell, broadcast};

use crate::context::{Context, MANAGER};
use crate::drive::drive;
use crate::secrets::MANAGED_BY;
use crate::stop::Stop;
use clusters::ClusterView;
use kinds::Topological;
use reading::Unread;
use sites::Sites;
use triggers::Interest;
use world::{Guarded, World};

/// Changes of Clusters that wait to be noticed. Who misses some looks at everything anyway.
const CLUSTER_CHANGES: usize = 16;
/// The same of Accounts, and of Streams: many come at once when the operator starts.
const OBJECT_CHANGES: usize = 1024;

/// What the controllers of all kinds share.
pub struct Topology {
    context: Arc<Context>,
    world: World,
    sites: Sites,
    /// The mark of this installation, once it is known.
    owner: OnceCell<OwnerId>,
    /// When statuses were written last. As large as the number of objects.
    written: Mutex<HashMap<ResourceId, Instant>>,
}

impl Topology {
    fn new(context: Arc<Context>, world: World) -> Topology {
        Topology {
            sites: Sites::new(context.client.clone(), context.environment.clone()),
            context,
            world,
            owner: OnceCell::new(),
            written: Mutex::new(HashMap::new()),
        }
    }

    /// The mark that tells what belongs to this installation.
    async fn owner(&self) -> kube::Result<&OwnerId> {
        let found = async || Ok(OwnerId::new(&self.context.installation_id().await?));
        self.owner.get_or_try_init(found).await
    }
}

/// The controllers of all kinds. Each runs until told to stop.
pub fn controllers(context: &Arc<Context>, stop: &Stop) -> Vec<BoxFuture<'static, ()>> {
    let accounts = controllers_of::<Account>(context);
    let users = with_secrets(context, controllers_of::<User>(context));
    let streams = controllers_of::<Stream>(context);
    let kv_buckets = controllers_of::<KVBucket>(context);
    let object_stores = controllers_of::<ObjectStore>(context);
    let consumers = controllers_of::<Consumer>(context);
    let (changes, _) = broadcast::channel(CLUSTER_CHANGES);
    let unread = Unread::default();
    let (clusters, watching) = watch_clusters(context, stop, &changes, &unread);
    let world = World {
        accounts: stores(&accounts),
        users: stores(&users),
        streams: stores(&streams),
        kv_buckets: stores(&kv_buckets),
        object_stores: stores(&object_stores),
        consumers: stores(&consumers),
        clusters,
        namespaces: context.namespaces().to_vec(),
        unread,
    };
    let topology = Arc::new(Topology::new(Arc::clone(context), world));
    let run = Run {
        context,
        topology: &topology,
        stop,
        changes: &changes,
        accounts: broadcast::channel(OBJECT_CHANGES).0,
        streams: broadcast::channel(OBJECT_CHANGES).0,
    };
    let mut all = watching;
    all.extend(run.tell(&run.accounts, triggers::interest_in_account));
    all.extend(run.tell(&run.streams, triggers::interest_in_stream));
    let access_changes = futures::stream::select(
        triggers::changes(changes.subscribe()).map(drop),
        triggers::changes(run.accounts.subscribe()).map(drop),
    );
    all.push(enforcement::run(Arc::clone(&topology), access_changes, stop.clone()).boxed());
    all.extend(bridges::controllers(&run));
    all.extend(run.all(accounts, |controller, run| {
        let (accounts, store) = (run.accounts.subscribe(), controller.store());
        controller.reconcile_on(triggers::concerned(accounts, store, triggers::depends_on))
    }));
    all.extend(run.all(users, |controller, run| run.on_accounts(controller)));
    all.extend(run.all(streams, |controller, run| run.on_accounts(controller)));
    all.extend(run.all(kv_buckets, |controller, run| run.on_accounts(controller)));
    all.extend(run.all(object_stores, |controller, run| run.on_accounts(controller)));
    all.extend(run.all(consumers, |controller, run| {
        run.on_streams(run.on_accounts(controller))
    }));
    all
}

type Controllers<K> = Vec<Controller<DeserializeGuard<K>>>;

fn controllers_of<K: Topological>(context: &Context) -> Controllers<K> {
    let apis = context.watched::<DeserializeGuard<K>>();
    apis.into_iter()
        .map(|api| Controller::new(api, watcher::Config::default()))
        .collect()
}

/// Users are looked at when somebody changes or deletes their Secrets.
fn with_secrets(context: &Context, users: Controllers<User>) -> Controllers<User> {
    let ours = watcher::Config::default().labels(&format!("{MANAGED_BY}={MANAGER}"));
    let secrets = context.watched::<Secret>();
    let watched = users.into_iter().zip(secrets);
    watched
        .map(|(controller, secrets)| controller.owns(secrets, ours.clone()))
        .collect()
}

fn stores<K: Topological>(controllers: &Controllers<K>) -> Vec<Guarded<K>> {
    controllers.iter().map(Controller::store).collect()
}

/// Keeps the Clusters that are watched, and says when one changes in a way that matters to others.
fn watch_clusters(
    context: &Arc<Context>,
    stop: &Stop,
    changes: &broadcast::Sender<()>,
    unread: &Unread,
) -> (
    Vec<reflector::Store<DynamicObject>>,
    Vec<BoxFuture<'static, ()>>,
) {
    let resource = ClusterView::resource();
    let watch = |api: Api<DynamicObject>| {
        let writer = reflector::store::Writer::new(resource.clone());
        let store = writer.as_reader();
        let (changes, stop) = (changes.clone(), stop.clone());
        let (interest, deletions) = (Interest::default(), changes.clone());
        let watching = watcher(api, watcher::Config::default())
            .default_backoff()
            .reflect(writer)
            .inspect_ok(move |event| {
                // A Cluster without a finalizer goes without any change to its last state.
                if matches!(event, watcher::Event::Delete(_)) {
                    deletions.send(()).ok();
                }
            })
            .touched_objects()
            .take_until(stop.wait())
            .for_each(move |found| {
                match found {
                    Ok(cluster) if interest.is_new(&cluster, clusters::interest(&cluster)) => {
                        // Without controllers nobody needs to know.
                        changes.send(()).ok();
                    }
                    Ok(_) => {}
                    Err(error) => {
                        tracing::warn!(%error, "watch of Clusters failed; retrying")
                    }
                }
                std::future::ready(())
            });
        (store.clone(), unread.count(store, watching.boxed()))
    };
    context.watched_as(&resource).into_iter().map(watch).unzip()
}

/// What starting controllers needs.
struct Run<'a> {
    context: &'a Arc<Context>,
    topology: &'a Arc<Topology>,
    stop: &'a Stop,
    changes: &'a broadcast::Sender<()>,
    accounts: broadcast::Sender<ResourceId>,
    streams: broadcast::Sender<ResourceId>,
}

impl Run<'_> {
    /// Says which objects of a kind change in a way that matters to others. One watch for all who want to know: with one
    /// for each their number would grow with the square of that of the namespaces.
    fn tell<K: Topological>(
        &self,
        changed: &broadcast::Sender<ResourceId>,
        interest: fn(&K) -> Value,
    ) -> Vec<BoxFuture<'static, ()>> {
        let tell = |api: Api<DeserializeGuard<K>>| {
            let (changed, seen) = (changed.clone(), Interest::default());
            watcher(api, watcher::Config::default())
                .default_backoff()
                .touched_objects()
                .take_until(self.stop.clone().wait())
                .for_each(move |found| {
                    match found {
                        Ok(DeserializeGuard(Ok(object))) => {
                            if seen.is_new(&object, interest(&object)) {
                                // Without controllers nobody needs to know.
                                changed.send(object.into_resource().id()).ok();
                            }
                        }
                        Ok(_) => {}
                        Err(error) => {
                            tracing::warn!(kind = %K::KIND, %error, "watch failed; retrying");
                        }
                    }
                    std::future::ready(())
                })
                .boxed()
        };
        self.context.watched().into_iter().map(tell).collect()
    }

    fn all<K: Topological>(
        &self,
        controllers: Controllers<K>,
        extend: impl Fn(Controller<DeserializeGuard<K>>, &Self) -> Controller<DeserializeGuard<K>>,
    ) -> Vec<BoxFuture<'static, ()>> {
        let run = |controller: Controller<DeserializeGuard<K>>| {
            let store = controller.store();
            let controller = extend(controller, self)
                .reconcile_all_on(triggers::changes(self.changes.subscribe()).map(drop));
            let topology = Arc::clone(self.topology);
            let reconcile = move |object: Arc<DeserializeGuard<K>>, _: Arc<Context>| {
                object::reconcile(Arc::clone(&topology), object)
            };
            let topology = Arc::clone(self.topology);
            let driven = drive(
                controller,
                Arc::clone(self.context),
                self.stop.clone(),
                move |object| topology.world.group_of(object).unwrap_or_default(),
                reconcile,
            );
            self.topology.world.unread.count(store, driven.boxed())
        };
        controllers.into_iter().map(run).collect()
    }

    /// Objects are looked at when their account changes.
    fn on_accounts<K: Topological>(
        &self,
        controller: Controller<DeserializeGuard<K>>,
    ) -> Controller<DeserializeGuard<K>> {
        let (accounts, store) = (self.accounts.subscribe(), controller.store());
        controller.reconcile_on(triggers::concerned(
            accounts,
            store,
            triggers::is_of_account,
        ))
    }

    /// Consumers are looked at when their stream changes.
    fn on_streams(
        &self,
        controller: Controller<DeserializeGuard<Consumer>>,
    ) -> Controller<DeserializeGuard<Consumer>> {
        let (streams, store) = (self.streams.subscribe(), controller.store());
        controller.reconcile_on(triggers::concerned(streams, store, triggers::is_of_stream))
    }
}
