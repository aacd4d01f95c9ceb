//! This server's name, its cluster and its connections: the part of the router that describes a request's sender.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;

use super::connection::Connection;

/// Connections by id.
pub type ConnectionTable = Arc<Mutex<HashMap<u64, Arc<Connection>>>>;

/// Owned by the router. Service imports hold it weakly, because its connections lead back to them.
pub struct Registry {
    pub server_name: String,
    pub cluster_name: Mutex<Option<String>>,
    pub clients: ConnectionTable,
    pub leaf_connections: ConnectionTable,
}
