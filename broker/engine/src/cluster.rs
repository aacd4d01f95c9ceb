//! Cluster metadata and placement: the servers and streams, their leaders, and the replicas on this server. A
//! standalone server is a cluster of one.

pub(crate) mod accounts;
pub(crate) mod advisory;
pub(crate) mod assignment;
pub(crate) mod candidates;
pub(crate) mod dead_letters;
mod desired;
pub(crate) mod drift;
pub(crate) mod exclusion;
mod foreign;
pub(crate) mod info;
mod leaderless;
mod member;
pub(crate) mod membership;
pub(crate) mod meta_group;
pub(crate) mod meta_plan;
pub(crate) mod offline;
pub(crate) mod placement;
pub(crate) mod read_index;
mod registry;
mod servers;
pub(crate) mod succession;

use std::sync::Arc;
use std::time::Duration;

use crate::env::Env;
use crate::tasks::Tasks;
use meta_group::MetaGroup;

pub use member::LocalMember;
pub use registry::Registry;
pub use servers::Servers;

const RPC_TIMEOUT: Duration = Duration::from_secs(1);

/// All parts of this server's view of its cluster. Controllers take only the parts that they use.
pub struct Cluster {
    pub(crate) env: Arc<Env>,
    pub(crate) meta: Arc<MetaGroup>,
    pub(crate) servers: Arc<Servers>,
    pub(crate) member: Arc<LocalMember>,
    pub(crate) registry: Arc<Registry>,
    pub(crate) tasks: Arc<Tasks>,
}

impl Cluster {
    pub(crate) fn new(env: Arc<Env>, meta: Arc<MetaGroup>) -> Arc<Cluster> {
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
