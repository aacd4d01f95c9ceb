//! `gatewayz`: the links to the other clusters of the super-cluster.

use std::collections::BTreeMap;

use jetstream::timestamp::Timestamp;
use primitives::json::is_empty;
use serde::Serialize;
use sockets::{GatewayLink, GatewayOptions, GatewaySnapshot, Hub, SubscriptionRef};

use crate::connz::{self, ConnInfo};
use crate::options::GatewayzOptions;
use crate::{Sources, text};

/// The only mode that this server uses.
const INTEREST_ONLY: &str = "Interest-Only";
/// nats-server reports this constant for every account, in any mode.
const INTEREST_ONLY_THRESHOLD: u32 = 1000;

#[derive(Serialize)]
pub struct Gatewayz {
    pub server_id: String,
    pub now: Timestamp,
    /// `None` without a gateway.
    #[serde(flatten)]
    pub listener: Option<Listener>,
    /// `None` if one cluster was asked for and there is no link to it.
    pub outbound_gateways: Option<BTreeMap<String, LinkInfo>>,
    pub inbound_gateways: BTreeMap<String, Vec<LinkInfo>>,
    /// Every known cluster, connected or not. nats-server does not have this key.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub remotes: Vec<RemoteInfo>,
}

/// This cluster's name, and the address that this server advertises.
#[derive(Serialize)]
pub struct Listener {
    pub name: String,
    pub host: String,
    pub port: u16,
}

#[derive(Serialize)]
pub struct LinkInfo {
    /// Always false for an inbound link.
    pub configured: bool,
    pub connection: ConnInfo,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub accounts: Vec<AccountInterest>,
}

#[derive(Serialize)]
pub struct AccountInterest {
    pub name: String,
    pub interest_mode: &'static str,
    pub interest_only_threshold: u32,
    #[serde(skip_serializing_if = "is_empty")]
    pub num_subs: usize,
    #[serde(skip_serializing_if = "is_empty")]
    pub num_queue_subs: usize,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[serde(serialize_with = "crate::subsz::subjects")]
    pub subscriptions_list: Vec<SubscriptionRef>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[serde(serialize_with = "crate::subsz::details::<_, false>")]
    pub subscriptions_list_detail: Vec<SubscriptionRef>,
}

#[derive(Serialize)]
pub struct RemoteInfo {
    pub name: String,
    pub configured: bool,
    /// `host:port`, configured and discovered, without credentials.
    pub urls: Vec<String>,
    /// The outbound link is up.
    pub connected: bool,
    /// Links that the cluster's servers have opened to this one.
    pub inbound: usize,
    /// Why the last attempt failed or the last outbound link closed.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub error: String,
}

pub fn gatewayz(sources: &Sources, options: &GatewayzOptions) -> Gatewayz {
    let hub = &sources.hub;
    let listener = hub
        .gateways
        .options()
        .map(|gateway| listener(hub, &gateway));
    let mut clusters = hub.gateways.snapshots();
    clusters.retain(|cluster| options.name.is_empty() || options.name == cluster.name);
    clusters.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    let remotes = clusters.iter().map(remote).collect();
    let (mut outbound_gateways, mut inbound_gateways) = (BTreeMap::new(), BTreeMap::new());
    for cluster in clusters {
        if let Some(link) = cluster.outbound {
            let link = outbound(hub, link, cluster.is_configured, options);
            outbound_gateways.insert(cluster.name.clone(), link);
        }
        if !cluster.inbound.is_empty() {
            let links = cluster.inbound.into_iter();
            let links = links.map(|link| inbound(hub, link, options));
            inbound_gateways.insert(cluster.name, links.collect());
        }
    }
    let is_missing = listener.is_some() && !options.name.is_empty() && outbound_gateways.is_empty();
    Gatewayz {
        server_id: hub.shared.options().server.server_id.clone(),
        now: text::now(),
        listener,
        outbound_gateways: (!is_missing).then_some(outbound_gateways),
        inbound_gateways,
        remotes,
    }
}

fn listener(hub: &Hub, gateway: &GatewayOptions) -> Listener {
    let address = gateway.configured.advertise.as_deref().unwrap_or_default();
    let split = address.rsplit_once(':');
    let (host, port) = match split.and_then(|(host, port)| Some((host, port.parse().ok()?))) {
        Some(advertised) => advertised,
        None if address.is_empty() => (gateway.host.as_str(), hub.gateways.port()),
        None => (address, hub.gateways.port()),
    };
    Listener {
        name: gateway.name.clone(),
        host: host.trim_matches(['[', ']']).to_owned(),
        port,
    }
}

fn remote(cluster: &GatewaySnapshot) -> RemoteInfo {
    RemoteInfo {
        name: cluster.name.clone(),
        configured: cluster.is_configured,
        urls: cluster.addresses.clone(),
        connected: cluster.outbound.is_some(),
        inbound: cluster.inbound.len(),
        error: cluster.error.clone(),
    }
}

/// Lists the accounts in which the other cluster has interest.
fn outbound(hub: &Hub, link: GatewayLink, configured: bool, options: &GatewayzOptions) -> LinkInfo {
    let mut accounts: BTreeMap<String, Vec<SubscriptionRef>> = BTreeMap::new();
    if options.lists_accounts() {
        let cid = link.connection.cid;
        for account in hub.router.accounts() {
            let name = account.name().to_owned();
            if options.includes(&name) {
                let mut by_link = hub.router.link_subscriptions(&[account], |it| it.id == cid);
                accounts.extend(by_link.remove(&cid).map(|list| (name, list)));
            }
        }
    }
    let interest = |(name, subscriptions)| interest(name, subscriptions, options);
    LinkInfo {
        configured,
        connection: connz::gateway(hub, link),
        accounts: accounts.into_iter().map(interest).collect(),
    }
}

/// Lists this server's accounts, whose interest it announces over the link.
fn inbound(hub: &Hub, link: GatewayLink, options: &GatewayzOptions) -> LinkInfo {
    let accounts = match options.lists_accounts() {
        true => hub.router.accounts(),
        false => Vec::new(),
    };
    let names = accounts.iter().map(|account| account.name());
    LinkInfo {
        configured: false,
        connection: connz::gateway(hub, link),
        accounts: names
            .filter(|name| options.includes(name))
            .map(|name| interest(name.to_owned(), Vec::new(), options))
            .collect(),
    }
}

fn interest(
    name: String,
    subscriptions: Vec<SubscriptionRef>,
    options: &GatewayzOptions,
) -> AccountInterest {
    let queues = subscriptions
        .iter()
        .filter(|sub| sub.snapshot().queue.is_some());
    let mut interest = AccountInterest {
        name,
        interest_mode: INTEREST_ONLY,
        interest_only_threshold: INTEREST_ONLY_THRESHOLD,
        num_subs: subscriptions.len(),
        num_queue_subs: queues.count(),
        subscriptions_list: Vec::new(),
        subscriptions_list_detail: Vec::new(),
    };
    if options.subscriptions_detail {
        interest.subscriptions_list_detail = subscriptions;
    } else if options.subscriptions {
        interest.subscriptions_list = subscriptions;
    }
    interest
}
