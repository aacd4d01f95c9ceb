//! Whether this server's JetStream can be part of a super-cluster.

use engine::{Engine, Membership};
use settings::Options;

use crate::system_account;

/// Does nothing on a server that no other cluster can reach.
pub fn federate(options: &Options, engine: &Engine) {
    let system = system_account::name(options);
    let has_gateway = options.gateway.port.is_some();
    let remotes = options.leafnodes.enabled_remotes();
    let shared: Vec<_> = remotes
        .filter(|remote| remote.account == system && !options.jetstream.never_extends())
        .collect();
    let (dials_system, extends) = (!shared.is_empty(), shared.iter().any(|it| !it.is_hub));
    // A leafnode may connect to any other server of the cluster.
    let may_be_extended = options.leafnodes.port.is_some() || options.cluster.port.is_some();
    if !has_gateway && !dials_system && !may_be_extended {
        return;
    }
    let name = options
        .cluster
        .name
        .as_ref()
        .or(options.server_name.as_ref());
    engine.federate(Membership {
        // The server id changes with each start; the store's does not.
        standalone_name: name.map_or_else(|| engine.env().node().to_string(), String::clone),
        votes: has_gateway || !extends,
        initiates: has_gateway || dials_system,
        has_gateway,
        awaits_hub: extends && options.jetstream.will_extend(),
    });
}
