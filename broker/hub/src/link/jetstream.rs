//! Which JetStream subjects stay on their side of a link.
//!
//! Each JetStream system answers the same API subjects. If those crossed a link, a request would be executed twice, so
//! another system is reached only through the prefix of its domain.

use routing::link::filter::Filter;

use super::RemoteServer;
use crate::hub::Hub;

/// The API, and nats-server's subjects for its own clustering.
const API: [&str; 3] = ["$JS.API.>", "$JSC.>", "$NRG.>"];
/// Buckets of the same name may exist in several domains.
const BUCKETS: [&str; 2] = ["$KV.>", "$OBJ.>"];

pub(crate) fn leaf_filter(hub: &Hub, account: &str, remote: &RemoteServer) -> Filter {
    let mut filter = Filter {
        blocks_reserved: true,
        ..Filter::default()
    };
    let leafnodes = hub.leafnodes();
    if leafnodes
        .open_jetstream_accounts
        .iter()
        .any(|open| open == account)
    {
        return filter;
    }
    filter.blocked = [&API[..], &BUCKETS].concat();
    if account != hub.system_account() {
        // Mirrors and sources get the answers of their origins on `$JSC.R.`.
        filter.blocked.retain(|subject| *subject != "$JSC.>");
    }
    let own = hub.jetstream();
    if own.is_on && !own.domain.is_empty() && own.domain != remote.domain {
        filter
            .inbound_only
            .push(format!("$JS.{}.API.>", own.domain));
    }
    filter
}

pub(crate) fn gateway_filter(_remote: &RemoteServer) -> Filter {
    Filter {
        blocked: API.to_vec(),
        blocks_reserved: true,
        ..Filter::default()
    }
}

/// Whether interest in this subject shows that the peer is a nats-server with clustered JetStream.
pub(crate) fn is_foreign_clustering(subject: &[u8]) -> bool {
    subject.starts_with(b"$NRG.") || subject.starts_with(b"$JSC.")
}
