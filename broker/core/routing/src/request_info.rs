//! Builds the [`ClientInfo`] of a connection, and the request info header that an imported service receives.

use crate::{
    client_info::{ClientInfo, rfc3339},
    model::{
        account::Account,
        delivery::{Origin, OriginKind},
        registry::Registry,
    },
    snapshot::ConnectionSnapshot,
};

/// The suffix of a fast batch message's reply subject, which tells the stream the message's position.
const FAST_BATCH: &[u8] = b".$FI";

impl Registry {
    pub(crate) fn describe(&self, connection: &ConnectionSnapshot) -> ClientInfo {
        let jwt = match &connection.closed_record {
            Some(closed_record) => closed_record.jwt.clone(),
            None => self.jwt_of(connection.cid),
        };
        ClientInfo {
            jwt: jwt.unwrap_or_default(),
            client_id: connection.mqtt_client.clone().unwrap_or_default(),
            ..ClientInfo::detailed(connection)
        }
    }
}

impl ClientInfo {
    /// All details of a connection except its server and cluster.
    pub(crate) fn detailed(connection: &ConnectionSnapshot) -> ClientInfo {
        let login = connection.login.as_deref();
        ClientInfo {
            start: rfc3339(connection.start),
            host: connection.peer.ip().to_string(),
            id: connection.cid,
            user: connection.user.clone(),
            name: connection.name.clone(),
            lang: connection.lang.clone(),
            ver: connection.version.clone(),
            stop: connection.stop.map(rfc3339).unwrap_or_default(),
            issuer_key: login
                .and_then(|login| login.issuer.clone())
                .unwrap_or_default(),
            name_tag: login.map_or(String::new(), |login| login.name_tag.clone()),
            tags: login.map_or(Vec::new(), |login| login.tags.clone()),
            management: login.is_some_and(|login| login.is_management),
            kind: match connection.is_leaf {
                true => "Leafnode".to_owned(),
                false => "Client".to_owned(),
            },
            client_type: connection.client_type().to_owned(),
            ..ClientInfo::brief(connection)
        }
    }

    /// The details that an import without `share` reveals.
    fn brief(connection: &ConnectionSnapshot) -> ClientInfo {
        ClientInfo {
            acc: connection.account.clone(),
            rtt: connection.rtt.map_or(0, |rtt| rtt.as_nanos() as u64),
            ..ClientInfo::default()
        }
    }

    /// Adds the client's server and cluster.
    pub(crate) fn add_location(&mut self, registry: &Registry) {
        self.server = registry.server_name.clone();
        self.cluster = registry.cluster_name.lock().clone().unwrap_or_default();
    }

    fn json(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }
}

/// The details of a message's sender in an account.
pub(crate) fn of_sender(
    registry: &Registry,
    origin: Origin,
    account: &Account,
    share: bool,
) -> ClientInfo {
    let connection = match origin.kind {
        OriginKind::Client => registry.client(origin.connection),
        OriginKind::Leaf => registry.leaf(origin.connection),
        OriginKind::Route | OriginKind::Gateway | OriginKind::System => None,
    };
    match connection {
        Some(connection) if share => {
            let mut info = registry.describe(&connection);
            info.add_location(registry);
            info
        }
        Some(connection) => ClientInfo::brief(&connection),
        None => ClientInfo {
            acc: account.name().to_owned(),
            ..ClientInfo::default()
        },
    }
}

/// The request info header for the first import that a request crosses. System services always receive the requester's
/// server and cluster, whatever is shared.
pub(crate) fn request_info(
    registry: &Registry,
    origin: Origin,
    account: &Account,
    share: bool,
    is_system: bool,
    reply: Option<&[u8]>,
) -> String {
    let mut info = of_sender(registry, origin, account, share);
    if let Some(reply) = reply.filter(|reply| reply.ends_with(FAST_BATCH)) {
        info.reply = String::from_utf8_lossy(reply).into_owned();
    }
    if is_system {
        info.add_location(registry);
    }
    info.json()
}

/// The request info header for a further import.
pub(crate) fn forwarded_request_info(
    earlier: &[u8],
    by: &Account,
    with_location: bool,
    registry: &Registry,
) -> String {
    let mut info: ClientInfo = serde_json::from_slice(earlier).unwrap_or_default();
    info.svc = by.name().to_owned();
    if with_location && info.server.is_empty() {
        info.add_location(registry);
    }
    info.json()
}

/// Replaces a request info header that a spoke wrote, keeping only the fields that do not identify the sender.
pub fn confine_to_account(account: &Account, claimed: &[u8]) -> String {
    let claimed: ClientInfo = serde_json::from_slice(claimed).unwrap_or_default();
    let info = ClientInfo {
        acc: account.name().to_owned(),
        reply: claimed.reply,
        ..ClientInfo::default()
    };
    info.json()
}
