//! Cluster metadata and placement: the servers and streams, their leaders, and the replicas on this server. A
//! standalone server is a cluster of one.

pub mod accounts;
pub mod advisory;
pub mod assignment;
pub mod candidates;
pub mod dead_letters;
mod desired;
pub mod drift;
pub mod exclusion;
pub mod info;
pub mod leader_transfer;
mod member;
pub mod membership;
pub mod meta_group;
pub mod offline;
pub mod placement;
pub mod policies;
pub mod pools;
pub mod read_index;
mod registry;
mod servers;
pub mod set_aside;
pub mod sizes;
pub mod verdict;

use std::sync::Arc;
use std::time::Duration;

pub use member::{LocalMember, Witnessed};
use meta_group::MetaGroup;
pub use registry::{Registry, Totals};
use replicas::env::Env;
use replicas::tasks::Tasks;
pub use servers::Servers;
pub use servers::standing::Standing;

const RPC_TIMEOUT: Duration = Duration::from_secs(1);

/// All parts of this server's view of its cluster. Controllers take only the parts that they use.
pub struct Cluster {
    pub env: Arc<Env>,
    pub meta: Arc<MetaGroup>,
    pub servers: Arc<Servers>,
    pub member: Arc<LocalMember>,
    pub registry: Arc<Registry>,
    pub tasks: Arc<Tasks>,
}

impl Cluster {
    pub fn new(env: Arc<Env>, meta: Arc<MetaGroup>) -> Arc<Cluster> {
        let servers = Arc::new(Servers::new(env.clone(), meta.clone()));
        Arc::new(Cluster {
            member: Arc::new(LocalMember::new(servers.clone())),
            servers,
            env,
            meta,
            registry: Arc::default(),
            tasks: Arc::default(),
        })
    }
}
