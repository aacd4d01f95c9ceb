//! Assembles the layers, and runs the controllers that keep this server in line with the cluster's metadata.

mod accounts;
mod alone;
mod archiving;
mod balance;
mod catching_up;
mod changes;
mod checkpoints;
mod clocks;
mod company;
mod copied;
mod dead_letters;
mod federation;
mod formation;
mod housekeeping;
mod identity;
mod inspect;
mod leaving;
mod leftovers;
mod mending;
mod mqtt_store;
mod peer_service;
mod recovery;
mod relocation;
mod repacking;
mod running;
mod stalls;
mod stream_recovery;
mod supervisor;

mod takeover;
mod transfer;
mod upgrade;
mod uplinks;
mod usage;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use consensus::formation::Identity;
use consensus::{NodeId, Role};
use parking_lot::RwLock;
use storage::fs::FileSystem;
use tokio::sync::{Notify, mpsc};
use tokio::task::yield_now;

use crate::api::{self, Api};
use crate::cluster::Cluster;
use crate::cluster::meta_group::{Change, MetaGroup};
use crate::env::{Env, Offer};
use crate::meta::{META_GROUP, ServerFacts};
use crate::peer::Lineage;
use crate::router::waiting_pulls;

pub use formation::Founding;
pub use identity::load_identity;
pub use inspect::{ConsumerNumbers, Queue, RaftGroup};
pub use leaving::Remains;
pub use running::Running;

/// Directory of the meta group's checkpoint in the store.
const META_DIR: &str = "meta";

/// Refuses a store that needs a newer release. It changes nothing; call it before anything that does.
pub fn check_store(fs: &dyn FileSystem, store_dir: &Path) -> std::io::Result<()> {
    clocks::check_format(fs, store_dir)?;
    MetaGroup::check_format(fs, &store_dir.join(META_DIR))
}

/// JetStream on this server. Cheap to clone.
#[derive(Clone)]
pub struct Engine {
    pub(crate) shared: Arc<Shared>,
}

/// What only the controllers of this layer use.
pub(crate) struct Shared {
    pub api: Arc<Api>,
    /// Tags that this server carries now.
    tags: RwLock<Vec<String>>,
    /// Whether the meta group's replica was damaged and joins anew.
    rejoins: AtomicBool,
    pub quotas: usage::Quotas,
    /// Streams were changed or removed.
    streams_changed: Notify,
    uplinks: uplinks::Uplinks,
}

impl std::ops::Deref for Engine {
    type Target = Arc<Api>;

    fn deref(&self) -> &Arc<Api> {
        &self.shared.api
    }
}

impl Engine {
    /// Prepares JetStream; nothing runs yet.
    pub fn new(env: Env) -> std::io::Result<(Engine, Start)> {
        let env = Arc::new(env);
        clocks::resume(&env);
        let dir = env.options.store_dir.join(META_DIR);
        let (meta, changes) = MetaGroup::open(env.fs.clone(), &dir)?;
        let shared = Arc::new(Shared {
            tags: RwLock::new(env.options.tags.clone()),
            api: Api::new(Cluster::new(env, meta)),
            rejoins: AtomicBool::new(false),
            quotas: usage::Quotas::default(),
            streams_changed: Notify::new(),
            uplinks: uplinks::Uplinks::default(),
        });
        let engine = Engine { shared };
        upgrade::activate(&engine);
        Ok((engine, Start { changes }))
    }

    /// Starts JetStream on a server that stands alone, with everything it stored.
    pub async fn start_alone(&self, start: Start) -> Result<(), consensus::OpenError> {
        api::serve_requests(self);
        alone::leave_others(&self.env, META_GROUP, self.meta.clone()).await?;
        let group = self
            .env
            .consensus
            .local(META_GROUP, self.meta.clone())
            .await?;
        self.meta.attach(group);
        self.run_meta(start.changes).await;
        self.spawn(alone::forget_others(self.cluster()));
        Ok(())
    }

    /// Starts JetStream on a server of a cluster. It is ready once the cluster is formed.
    pub fn start_clustered(&self, start: Start, founding: Founding, identity: Identity) {
        api::serve_requests(self);
        alone::revoke(self.env());
        self.lineage.send_replace(Lineage::of(&identity));
        *self.formation.lock() = Some(founding.events.clone());
        self.spawn(formation::run(
            self.clone(),
            founding,
            identity,
            start.changes,
        ));
    }

    /// Changes the tags of this server while it runs. The cluster hears of it within a moment, and
    /// streams that may not be here any more move away.
    pub fn set_tags(&self, tags: Vec<String>) {
        *self.shared.tags.write() = tags;
    }

    /// Changes what this server offers to streams. The cluster hears of it within a moment.
    pub fn set_offer(&self, offer: Offer) {
        *self.env().offer.write() = offer;
    }

    /// Tells that the connection to another server came or went.
    pub fn peer_changed(&self, node: NodeId, is_up: bool) {
        let mut peers_up = self.peers_up.lock();
        match is_up {
            true => peers_up.insert(node),
            false => peers_up.remove(&node),
        };
        drop(peers_up);
        if !is_up {
            // Others lead its streams now, and count them.
            self.shared.quotas.elsewhere.lock().remove(&node);
        }
        self.env().consensus.set_reachable(node, is_up);
        formation::peer_changed(self, node, is_up);
        if !is_up {
            self.spawn(takeover::server_lost(self.cluster(), node));
        }
    }

    /// Tells that the process of a server that is not connected any more has ended.
    pub fn peer_ended(&self, node: NodeId) {
        self.env().consensus.set_ended(node);
    }

    /// Tells the system account whenever this server begins to lead the meta group.
    async fn tell_when_leading(&self) {
        let mut roles = self.meta().role_changes();
        loop {
            if matches!(*roles.borrow_and_update(), Role::Leader { .. }) {
                crate::cluster::advisory::domain_leader_elected(self);
            }
            if roles.changed().await.is_err() {
                return;
            }
        }
    }

    /// Opens what the meta state assigns to this server, then follows its changes.
    pub(crate) async fn run_meta(&self, mut changes: mpsc::UnboundedReceiver<Change>) {
        self.announce_fenced_stores();
        clocks::compare(self).await;
        // What was reported so far is in the state that is looked at now.
        while changes.try_recv().is_ok() {}
        changes::reconcile(self).await;
        usage::settle_offer(self);
        self.ready.send_replace(true);
        let engine = self.clone();
        self.spawn(async move {
            while let Some(change) = changes.recv().await {
                changes::follow(&engine, change).await;
                // Many streams may come at once, and each opens its files.
                yield_now().await;
            }
        });
        self.spawn(housekeeping::run(self.clone()));
        self.spawn(clocks::run(self.cluster()));
        let engine = self.clone();
        self.spawn(async move { engine.tell_when_leading().await });
        self.spawn(relocation::run(self.clone()));
        self.spawn(mending::run(self.clone()));
        self.spawn(repacking::run(self.cluster()));
        if self.env().is_clustered() {
            self.spawn(waiting_pulls::run(self.cluster()));
            self.spawn(stream_recovery::run(self.cluster()));
        }
        self.spawn(archiving::run(self.cluster()));
        self.spawn(copied::run(self.clone()));
        self.spawn(checkpoints::run(self.cluster()));
        self.spawn(upgrade::run(self.cluster()));
    }
}

/// What [`Engine::new`] leaves to be started.
pub struct Start {
    changes: mpsc::UnboundedReceiver<Change>,
}

impl Engine {
    /// This server, as the meta group should know it.
    fn facts(&self) -> ServerFacts {
        let (options, offer) = (&self.env.options, self.env.offer());
        ServerFacts {
            name: options.server_name.clone(),
            tags: self.shared.tags.read().clone(),
            max_file_bytes: offer.max_file_bytes,
            max_memory_bytes: offer.max_memory_bytes,
            start: options.start_id,
        }
    }

    fn cluster(&self) -> Arc<Cluster> {
        Arc::clone(self)
    }

    fn rejoins(&self) -> bool {
        self.shared.rejoins.load(Ordering::Relaxed)
    }
}
