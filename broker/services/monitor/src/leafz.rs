//! `leafz`: the leafnode links, and the remotes that this server connects to.

use jetstream::timestamp::Timestamp;
use serde::Serialize;
use sockets::{LeafRemoteStatus, LeafSnapshot, SubscriptionRef};

use crate::interest::LeafInterest;
use crate::options::LeafzOptions;
use crate::varz::Proxy;
use crate::{Sources, text};

#[derive(Serialize)]
pub struct Leafz {
    pub server_id: String,
    pub now: Timestamp,
    pub leafnodes: usize,
    pub leafs: Vec<LeafInfo>,
    /// In configuration order. nats-server does not have this key.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub remotes: Vec<RemoteInfo>,
}

#[derive(Serialize)]
pub struct LeafInfo {
    pub id: u64,
    /// The name of the server at the other end.
    pub name: String,
    /// This server is the spoke.
    pub is_spoke: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_isolated: bool,
    pub account: String,
    pub ip: String,
    pub port: u16,
    pub rtt: String,
    pub in_msgs: u64,
    pub out_msgs: u64,
    pub in_bytes: u64,
    pub out_bytes: u64,
    pub subscriptions: usize,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[serde(serialize_with = "crate::subsz::subjects")]
    pub subscriptions_list: Vec<SubscriptionRef>,
    pub compression: &'static str,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub websocket: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proxy: Option<Proxy>,
}

#[derive(Serialize)]
pub struct RemoteInfo {
    pub account: String,
    /// `host:port`, without credentials.
    pub urls: Vec<String>,
    pub connected: bool,
    /// Why the last attempt failed or the last link closed.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub error: String,
}

impl From<LeafRemoteStatus> for RemoteInfo {
    fn from(remote: LeafRemoteStatus) -> RemoteInfo {
        RemoteInfo {
            account: remote.account,
            urls: remote.addresses,
            connected: remote.is_connected,
            error: remote.error,
        }
    }
}

pub fn leafz(sources: &Sources, options: &LeafzOptions) -> Leafz {
    let hub = &sources.hub;
    let is_wanted = |account: &str| options.account.is_empty() || options.account == account;
    let mut links = hub.leaves.snapshots();
    links.retain(|link| is_wanted(&link.connection.account));
    links.sort_unstable_by_key(|link| link.connection.cid);
    let mut remotes = hub.leaves.remotes();
    remotes.retain(|remote| is_wanted(&remote.account));
    let mut interest = LeafInterest::default();
    let info = |link: LeafSnapshot| {
        let subscriptions = match options.subscriptions {
            true => interest.of(hub, &link.connection),
            false => Vec::new(),
        };
        info(link, subscriptions)
    };
    Leafz {
        server_id: hub.shared.options().server.server_id.clone(),
        now: text::now(),
        leafnodes: links.len(),
        leafs: links.into_iter().map(info).collect(),
        remotes: remotes.into_iter().map(RemoteInfo::from).collect(),
    }
}

fn info(link: LeafSnapshot, subscriptions: Vec<SubscriptionRef>) -> LeafInfo {
    let connection = link.connection;
    let proxy = connection.login.and_then(|login| login.proxy);
    LeafInfo {
        id: connection.cid,
        name: link.remote.name,
        is_spoke: link.is_spoke,
        is_isolated: link.is_isolated,
        account: connection.account,
        ip: connection.peer.ip().to_canonical().to_string(),
        port: connection.peer.port(),
        rtt: text::precise(connection.rtt.unwrap_or_default()),
        in_msgs: connection.in_messages,
        out_msgs: connection.out_messages,
        in_bytes: connection.in_bytes,
        out_bytes: connection.out_bytes,
        subscriptions: connection.subscriptions,
        subscriptions_list: subscriptions,
        compression: link.compression,
        websocket: connection.is_websocket,
        proxy: proxy.map(|key| Proxy { key }),
    }
}
