//! Filters for the JetStream subjects that must not cross a link.
//!
//! Each JetStream system answers the same API subjects. If those crossed a link, a request would be executed twice, so
//! another system is reached only through the prefix of its domain. Weir clusters that form one system relay management
//! requests themselves, over `$JS.FED.`; pulls and direct gets are queue groups, and cross like any other.

use routing::link::filter::Filter;

use super::RemoteServer;

use crate::{options::LeafOptions, shared::Shared};

/// The API, and nats-server's subjects for its own clustering.
const API: [&str; 3] = ["$JS.API.>", "$JSC.>", "$NRG.>"];
/// The API and the buckets, since buckets of the same name may exist in several domains.
const FOR_CLIENTS: [&str; 3] = ["$JS.API.>", "$KV.>", "$OBJ.>"];
/// Subjects that each cluster of one system handles locally.
const PER_CLUSTER: [&str; 21] = [
    "$JS.API.INFO",
    "$JS.API.STREAM.>",
    "$JS.API.POLICY.>",
    "$JS.API.META.>",
    "$JS.API.SERVER.>",
    "$JS.API.ACCOUNT.>",
    "$JS.API.CONSUMER.CREATE.>",
    "$JS.API.CONSUMER.DURABLE.>",
    "$JS.API.CONSUMER.NAMES.>",
    "$JS.API.CONSUMER.LIST.>",
    "$JS.API.CONSUMER.INFO.>",
    "$JS.API.CONSUMER.DELETE.>",
    "$JS.API.CONSUMER.PAUSE.>",
    "$JS.API.CONSUMER.UNPIN.>",
    "$JS.API.CONSUMER.RESET.>",
    "$JS.API.CONSUMER.RELEASE.>",
    "$JS.API.CONSUMER.REDRIVE.>",
    "$JS.API.CONSUMER.LEADER.>",
    "$JS.API.CONSUMER.PEER.>",
    "$JS.LEADER.>",
    "$NRG.>",
];

pub(crate) fn leaf_filter(
    shared: &Shared,
    leafnodes: &LeafOptions,
    account: &str,
    remote: &RemoteServer,
    is_solicited: bool,
    remote_sends_api: bool,
) -> Filter {
    let own = shared.jetstream();
    let is_system = account == shared.router.system_account();
    // A server without JetStream may have routes to servers that run it. It indicates that by configuring their domain,
    // or with the hint `will_extend`.
    let is_in_system = own.is_on || !own.domain.is_empty() || leafnodes.will_extend;
    let shares_domain = is_in_system && own.domain == remote.domain;
    // Only the side that dials knows whether another of its links carries the system account. If none does, its own
    // filter keeps the two systems apart.
    let may_extend = !is_solicited
        || !leafnodes.never_extends && leafnodes.has_remote_for(shared.router.system_account());
    let mut open = leafnodes.open_jetstream_accounts.iter();
    let is_open = open.any(|open| open == account);
    if shares_domain && may_extend && !is_open && !remote_sends_api && remote.weir_link > 0 {
        return within_one_system(is_system);
    }
    if shares_domain && own.is_on && is_system && remote.weir_link == 0 {
        tracing::warn!(
            "Leafnode {:?} is a nats-server that shares the system account and JetStream domain, but its JetStream cannot form one system with Weir's. Only core NATS crosses this link; give each side its own domain to share streams",
            remote.name
        );
    }
    let mut filter = Filter {
        blocks_reserved: true,
        ..Filter::default()
    };
    if is_open {
        return filter;
    }
    filter.blocked.push("$NRG.>");
    // In other accounts, mirrors and sources receive responses from their origins on `$JSC.R.`.
    filter.blocked.extend(is_system.then_some("$JSC.>"));
    match remote_sends_api && !is_system {
        true => filter.inbound_only.extend(FOR_CLIENTS.map(str::to_owned)),
        false => filter.blocked.extend(FOR_CLIENTS),
    }
    if own.is_on && !own.domain.is_empty() && own.domain != remote.domain {
        filter
            .inbound_only
            .push(format!("$JS.{}.API.>", own.domain));
    }
    filter
}

pub(crate) fn gateway_filter(remote: &RemoteServer) -> Filter {
    match remote.weir_link {
        0 => Filter {
            blocked: API.to_vec(),
            blocks_reserved: true,
            ..Filter::default()
        },
        _ => within_one_system(true),
    }
}

fn within_one_system(carries_system_account: bool) -> Filter {
    Filter {
        blocked: PER_CLUSTER.to_vec(),
        blocks_reserved: !carries_system_account,
        ..Filter::default()
    }
}

/// Whether interest in this subject shows that the peer is a nats-server with clustered JetStream.
pub(crate) fn is_foreign_clustering(subject: &[u8]) -> bool {
    // Weir's mirrors and sources also subscribe to `$JSC.R.`.
    !subject.starts_with(b"$JSC.R.")
        && (subject.starts_with(b"$NRG.") || subject.starts_with(b"$JSC."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mirrors_reply_subject_is_not_taken_for_nats_server() {
        assert!(is_foreign_clustering(b"$NRG.V._meta_"));
        assert!(!is_foreign_clustering(b"$JSC.R.token"));
    }

    #[test]
    fn a_gateway_to_weir_carries_reads_and_federation_but_no_management() {
        let to = |weir_link| {
            gateway_filter(&RemoteServer {
                weir_link,
                ..RemoteServer::default()
            })
        };
        for subject in [
            "$JS.API.CONSUMER.MSG.NEXT.S.C",
            "$JS.API.DIRECT.GET.S",
            "$JS.FED.ALL",
        ] {
            assert!(!to(1).is_blocked(subject.as_bytes()), "{subject}");
            assert!(to(0).is_blocked(subject.as_bytes()), "{subject}");
        }
        for subject in [
            "$JS.API.STREAM.CREATE.S",
            "$JS.API.CONSUMER.CREATE.S",
            "$JS.LEADER.x",
        ] {
            assert!(to(1).is_blocked(subject.as_bytes()), "{subject}");
        }
    }
}
