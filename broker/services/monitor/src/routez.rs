//! `routez`: the routes to the other servers of the cluster.

use std::collections::HashMap;

use jetstream::timestamp::Timestamp;
use serde::Serialize;
use sockets::{OriginKind, RouteSnapshot, SubjectPermission, SubscriptionRef};

use crate::options::RoutezOptions;
use crate::{Sources, text};

#[derive(Serialize)]
pub struct Routez {
    pub server_id: String,
    pub server_name: String,
    pub now: Timestamp,
    /// The subject permissions for messages from and to the other servers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub import: Option<SubjectPermission>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub export: Option<SubjectPermission>,
    pub num_routes: usize,
    pub routes: Vec<RouteInfo>,
}

#[serde_with::skip_serializing_none]
#[derive(Serialize)]
pub struct RouteInfo {
    pub rid: u64,
    pub remote_id: String,
    pub remote_name: String,
    pub did_solicit: bool,
    pub is_configured: bool,
    pub ip: String,
    pub port: u16,
    pub start: Timestamp,
    pub last_activity: Timestamp,
    pub rtt: Option<String>,
    pub uptime: String,
    pub idle: String,
    pub import: Option<SubjectPermission>,
    pub export: Option<SubjectPermission>,
    pub pending_size: usize,
    pub in_msgs: u64,
    pub out_msgs: u64,
    pub in_bytes: u64,
    pub out_bytes: u64,
    pub subscriptions: usize,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[serde(serialize_with = "crate::subsz::subjects")]
    pub subscriptions_list: Vec<SubscriptionRef>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[serde(serialize_with = "crate::subsz::details::<_, false>")]
    pub subscriptions_list_detail: Vec<SubscriptionRef>,
    pub account: Option<String>,
    pub compression: &'static str,
}

/// The routes, with the subscriptions of the servers at their other ends.
pub fn routez(sources: &Sources, options: &RoutezOptions) -> Routez {
    let hub = &sources.hub;
    let server = &hub.shared.options().server;
    let mut subscriptions = match options.subscriptions || options.subscriptions_detail {
        true => hub
            .router
            .link_subscriptions(&hub.router.accounts(), |link| {
                link.kind == OriginKind::Route
            }),
        false => HashMap::new(),
    };
    let routes = hub.routes.snapshots().into_iter().map(|route| {
        let list = subscriptions
            .remove(&route.connection.cid)
            .unwrap_or_default();
        info(route, list, options.subscriptions_detail)
    });
    let routes: Vec<RouteInfo> = routes.collect();
    let (import, export) = hub.routes.permissions();
    Routez {
        server_id: server.server_id.clone(),
        server_name: server.server_name.clone(),
        now: text::now(),
        import,
        export,
        num_routes: routes.len(),
        routes,
    }
}

fn info(route: RouteSnapshot, list: Vec<SubscriptionRef>, is_detailed: bool) -> RouteInfo {
    let (detailed, short) = match is_detailed {
        true => (list, Vec::new()),
        false => (Vec::new(), list),
    };
    RouteInfo {
        rid: route.connection.cid,
        remote_id: route.remote_id,
        remote_name: route.remote_name,
        did_solicit: route.did_solicit,
        is_configured: route.is_configured,
        ip: route.connection.peer.ip().to_canonical().to_string(),
        port: route.connection.peer.port(),
        start: text::timestamp(route.connection.start),
        last_activity: text::timestamp(route.connection.last_activity),
        rtt: route.connection.rtt.map(text::precise),
        uptime: text::lasted(route.connection.uptime),
        idle: text::lasted(route.connection.idle),
        import: route.import,
        export: route.export,
        pending_size: route.connection.pending_bytes,
        in_msgs: route.connection.in_messages,
        out_msgs: route.connection.out_messages,
        in_bytes: route.connection.in_bytes,
        out_bytes: route.connection.out_bytes,
        subscriptions: route.connection.subscriptions,
        subscriptions_list: short,
        subscriptions_list_detail: detailed,
        account: route.account,
        compression: route.compression,
    }
}
