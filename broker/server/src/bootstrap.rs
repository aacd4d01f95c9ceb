//! Leaves servers without JetStream out of the size of a cluster that is being bootstrapped.
//!
//! The size must never fall below the number of JetStream servers, or two halves of a partition could both have a
//! majority. So a server is left out only while it is connected, was found at a configured route, and itself declares
//! that JetStream is not configured. A silent or starting server counts.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::{Value, json};
use sockets::{ConfiguredRoute, Hub};

const WITHOUT_JETSTREAM_KEY: &str = "weir_without_jetstream";

/// Announces to the other servers that this one will not run JetStream, or withdraws the announcement if `is_without`
/// is false. JetStream must be off.
pub fn declare_without_jetstream(hub: &Arc<Hub>, is_without: bool) {
    hub.routes.set_info_extra(match is_without {
        true => json!({ WITHOUT_JETSTREAM_KEY: true }),
        false => Value::Null,
    });
}

/// How many of the listed servers may run JetStream, this one included. `None` if none can be left out.
pub fn expected_servers(hub: &Hub) -> Option<usize> {
    let (mut without, mut others) = (BTreeSet::new(), BTreeSet::new());
    for peer in hub.routes.peers() {
        match peer.extra[WITHOUT_JETSTREAM_KEY] == true {
            true => without.insert(peer.server_id),
            false => others.insert(peer.server_id),
        };
    }
    let own_id = &hub.shared.options().server.server_id;
    count(&hub.routes.configured_routes(), own_id, &without, &others)
}

fn count(
    routes: &[ConfiguredRoute],
    own_id: &str,
    without: &BTreeSet<String>,
    others: &BTreeSet<String>,
) -> Option<usize> {
    let is_listed = |id: &str| routes.iter().any(|route| route.server_ids.contains(id));
    // An unlisted JetStream server shows that the routes are only seeds, which say nothing about the size.
    if !without.iter().any(|id| is_listed(id)) || !others.iter().all(|id| is_listed(id)) {
        return None;
    }
    let remaining = routes.iter().map(|route| {
        let left_out = route.server_ids.intersection(without).count();
        route.servers.max(1).saturating_sub(left_out)
    });
    Some(remaining.sum::<usize>() + usize::from(!is_listed(own_id)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A letter is a server: `a` is this one, and capitals have no JetStream. `?` is an address that has not answered.
    fn expected(routes: &str, connected: &str) -> Option<usize> {
        let ids = |text: &str, keep: fn(&char) -> bool| -> BTreeSet<String> {
            text.chars().filter(keep).map(String::from).collect()
        };
        let route = |addresses: &str| ConfiguredRoute {
            servers: addresses.len(),
            server_ids: ids(addresses, char::is_ascii_alphabetic),
        };
        let routes: Vec<_> = routes.split(' ').map(route).collect();
        let without = ids(connected, char::is_ascii_uppercase);
        count(
            &routes,
            "a",
            &without,
            &ids(connected, char::is_ascii_lowercase),
        )
    }

    #[test]
    fn listed_servers_without_jetstream_are_left_out() {
        assert_eq!(expected("a b c X Y Z", "bcXYZ"), Some(3));
        assert_eq!(expected("b c X Y Z", "bcXYZ"), Some(3));
        assert_eq!(expected("abcXYZ", "bcXYZ"), Some(3));
        assert_eq!(expected("ab ?? WXYZ", "bWXYZ"), Some(4));
    }

    #[test]
    fn every_server_that_may_run_jetstream_counts() {
        assert_eq!(expected("a b ? ? X Y", "bXY"), Some(4), "partitioned");
        assert_eq!(expected("a b X Y Z", "bX"), Some(4), "disconnected since");
        assert_eq!(expected("a b ? ?", "bXY"), None, "not listed");
        assert_eq!(expected("X Y Z", "bXYZ"), None, "seeds");
    }
}
