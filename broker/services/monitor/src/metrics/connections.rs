//! Clients, accounts and routes.

use std::{collections::BTreeMap, time::Duration};

use sockets::{AccountSnapshot, RouteSnapshot};

use super::definitions::*;
use super::sheet::Sheet;
use super::{MAX_ACCOUNTS, OTHER, links};
use crate::Sources;

pub(super) fn fill(sources: &Sources, sheet: &mut Sheet) {
    let totals = sources.hub.totals();
    sheet.count(&CONNECTIONS, &[], totals.connections as u64);
    sheet.count(&CONNECTIONS_TOTAL, &[], totals.total_connections);
    sheet.count(&SUBSCRIPTIONS, &[], totals.subscriptions as u64);
    sheet.count(&RECEIVED_MESSAGES, &[], totals.in_messages);
    sheet.count(&RECEIVED_BYTES, &[], totals.in_bytes);
    sheet.count(&SENT_MESSAGES, &[], totals.out_messages);
    sheet.count(&SENT_BYTES, &[], totals.out_bytes);
    sheet.count(&SLOW_CONSUMERS, &[], totals.slow_consumers.total());
    sheet.count(&STALE_CONNECTIONS, &[], totals.stale_connections.total());
    sheet.count(&PANICS, &[], totals.panics);
    let shared = &sources.hub.shared;
    for (definition, rejections) in [
        (&LOGIN_FAILURES, shared.login_failures()),
        (&VIOLATIONS, shared.violations.all()),
    ] {
        for one in rejections {
            sheet.count(definition, &[&one.account, one.cause], one.count);
        }
    }
    let accounts = sources.hub.account_snapshots();
    links::fill(&sources.hub, &accounts, sheet);
    let has_leafnodes = links::has_leafnodes(&sources.hub);
    let has_mqtt = sources.hub.mqtt.options().is_some();
    for account in capped(accounts, MAX_ACCOUNTS) {
        fill_account(&account, sheet);
        if has_mqtt {
            let count = account.mqtt_connections as u64;
            sheet.count(&MQTT_CONNECTIONS, &[&account.name], count);
        }
        if has_leafnodes {
            sheet.count(
                &ACCOUNT_LEAFNODES,
                &[&account.name],
                account.leafnodes as u64,
            );
        }
    }
    for (name, remote) in remotes(&sources.hub.routes.snapshots()) {
        let name = [name];
        sheet.put(&ROUTE_UP, &name, 1.0);
        sheet.count(&ROUTE_PENDING, &name, remote.pending_bytes);
        if let Some(rtt) = remote.rtt {
            sheet.put(&ROUTE_RTT, &name, rtt.as_secs_f64());
        }
        sheet.count(&ROUTE_RECEIVED_MESSAGES, &name, remote.in_messages);
        sheet.count(&ROUTE_RECEIVED_BYTES, &name, remote.in_bytes);
        sheet.count(&ROUTE_SENT_MESSAGES, &name, remote.out_messages);
        sheet.count(&ROUTE_SENT_BYTES, &name, remote.out_bytes);
    }
}

/// Names every account that the sheet has a series of, so that a join with this metric loses none.
pub(super) fn fill_account_names(sources: &Sources, sheet: &mut Sheet) {
    for account in sheet.accounts() {
        sheet.count(
            &ACCOUNT_INFO,
            &[&account, &sources.account_name(&account)],
            1,
        );
    }
}

/// The totals of all connections to one server.
#[derive(Debug, Default, PartialEq)]
struct Remote {
    /// The highest measured round-trip time.
    rtt: Option<Duration>,
    pending_bytes: u64,
    in_messages: u64,
    in_bytes: u64,
    out_messages: u64,
    out_bytes: u64,
}

fn remotes(routes: &[RouteSnapshot]) -> BTreeMap<&str, Remote> {
    let mut remotes: BTreeMap<&str, Remote> = BTreeMap::new();
    for route in routes {
        let remote = remotes.entry(&route.remote_name).or_default();
        remote.rtt = remote.rtt.max(route.connection.rtt);
        remote.pending_bytes += route.connection.pending_bytes as u64;
        remote.in_messages += route.connection.in_messages;
        remote.in_bytes += route.connection.in_bytes;
        remote.out_messages += route.connection.out_messages;
        remote.out_bytes += route.connection.out_bytes;
    }
    remotes
}

fn fill_account(account: &AccountSnapshot, sheet: &mut Sheet) {
    let name = [account.name.as_str()];
    sheet.count(&ACCOUNT_CONNECTIONS, &name, account.connections as u64);
    sheet.count(&ACCOUNT_SUBSCRIPTIONS, &name, account.subscriptions as u64);
    sheet.count(&ACCOUNT_RECEIVED_MESSAGES, &name, account.in_messages);
    sheet.count(&ACCOUNT_RECEIVED_BYTES, &name, account.in_bytes);
    sheet.count(&ACCOUNT_SENT_MESSAGES, &name, account.out_messages);
    sheet.count(&ACCOUNT_SENT_BYTES, &name, account.out_bytes);
    sheet.count(&ACCOUNT_SLOW_CONSUMERS, &name, account.slow_consumers);
    sheet.put(&ACCOUNT_THROTTLED, &name, account.throttled.as_secs_f64());
}

/// The first `max` accounts, and one entry that sums the rest.
fn capped(mut accounts: Vec<AccountSnapshot>, max: usize) -> Vec<AccountSnapshot> {
    if accounts.len() <= max {
        return accounts;
    }
    let mut other = AccountSnapshot {
        name: OTHER.to_owned(),
        ..AccountSnapshot::default()
    };
    for account in accounts.drain(max..) {
        other.connections += account.connections;
        other.mqtt_connections += account.mqtt_connections;
        other.leafnodes += account.leafnodes;
        other.subscriptions += account.subscriptions;
        other.in_messages += account.in_messages;
        other.in_bytes += account.in_bytes;
        other.out_messages += account.out_messages;
        other.out_bytes += account.out_bytes;
        other.slow_consumers += account.slow_consumers;
        other.throttled += account.throttled;
    }
    accounts.push(other);
    accounts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accounts_beyond_the_limit_are_summed() {
        let account = |name: &str, connections| AccountSnapshot {
            name: name.to_owned(),
            connections,
            in_bytes: 10,
            ..AccountSnapshot::default()
        };
        let all = vec![
            account("A", 1),
            account("B", 2),
            account("C", 3),
            account("D", 4),
        ];
        let shown = capped(all.clone(), 2);
        let names: Vec<_> = shown.iter().map(|one| one.name.as_str()).collect();
        assert_eq!(names, ["A", "B", OTHER]);
        assert_eq!((shown[2].connections, shown[2].in_bytes), (7, 20));
        assert_eq!(capped(all, 4).len(), 4);
    }
}
