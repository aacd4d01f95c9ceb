//! Several connections between two servers.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use settings::options::RoutePool;
use sockets::{ClusterOptions, Delivery, Publish, RouteSnapshot};

use crate::{
    routes::meshed,
    support::{Server, Users, cluster_with, eventually, options},
};

pub fn pool(pool_size: u32, accounts: &[&str]) -> ClusterOptions {
    cluster_with(|it| {
        it.pool = match pool_size {
            0 => RoutePool::Disabled,
            size => RoutePool::Connections(size),
        };
        it.accounts = accounts.iter().map(|account| account.to_string()).collect();
    })
}

async fn pair(ours: ClusterOptions, theirs: ClusterOptions) -> (Server, Server) {
    let member = async |id: &str, cluster: ClusterOptions| {
        let mut options = options(id);
        options.cluster = Some(cluster);
        Server::with(options, Users::default()).await
    };
    let (a, b) = (member("NA", ours).await, member("NB", theirs).await);
    b.join(&[&a]);
    meshed(&[&a, &b]).await;
    (a, b)
}

async fn connected(servers: &[&Server], connections: usize) {
    let all = || {
        let mut counts = servers
            .iter()
            .map(|server| server.hub.routes.snapshots().len());
        counts.all(|count| count == connections)
    };
    eventually(&format!("there are {connections} connections"), all).await;
}

/// Subscribes in every account on one server, publishes numbers on the other, and returns the routes
/// of the first once each number has arrived in its place.
async fn count_through(from: &Server, to: &Server, accounts: &[String]) -> Vec<RouteSnapshot> {
    const MESSAGES: u32 = 50;
    let seen: Arc<Mutex<BTreeMap<String, Vec<u32>>>> = Arc::default();
    let mut ids = Vec::new();
    for account in accounts {
        let log = seen.clone();
        let handler = move |delivery: &Delivery<'_>| {
            let number = String::from_utf8_lossy(delivery.payload()).parse().unwrap();
            let account = delivery.account.name().to_owned();
            log.lock().entry(account).or_default().push(number);
        };
        ids.push(
            to.hub
                .router
                .subscribe(account, "count", None, Arc::new(handler)),
        );
        let account = from.hub.router.account(account);
        eventually("interest has spread", || {
            from.hub.router.has_interest(&account, "count")
        })
        .await;
    }
    for number in 0..MESSAGES {
        for account in accounts {
            let text = number.to_string();
            let message = Publish {
                subject: b"count",
                payload: text.as_bytes(),
                ..Publish::default()
            };
            from.hub
                .router
                .publish(&from.hub.router.account(account), &message);
        }
    }
    let expected: Vec<u32> = (0..MESSAGES).collect();
    eventually("everything arrived", || {
        let seen = seen.lock();
        seen.len() == accounts.len() && seen.values().all(|numbers| numbers.len() >= expected.len())
    })
    .await;
    for (account, numbers) in seen.lock().iter() {
        assert_eq!(*numbers, expected, "in order in {account}");
    }
    let routes = to.hub.routes.snapshots();
    for id in ids {
        to.hub.router.unsubscribe(id);
    }
    // Or the next count would take this interest for its own.
    for account in accounts {
        let account = from.hub.router.account(account);
        eventually("interest has ended", || {
            !from.hub.router.has_interest(&account, "count")
        })
        .await;
    }
    routes
}

fn accounts() -> Vec<String> {
    (0..12).map(|number| format!("A{number}")).collect()
}

#[tokio::test]
async fn accounts_are_spread_over_connections_and_stay_in_order() {
    let (a, b) = pair(pool(3, &["A7"]), pool(3, &[])).await;
    connected(&[&a, &b], 5).await;
    let routes = count_through(&a, &b, &accounts()).await;
    let of = |account: Option<&str>| {
        let of = routes
            .iter()
            .filter(|route| route.account.as_deref() == account);
        of.map(|route| route.connection.in_messages)
            .collect::<Vec<_>>()
    };
    assert_eq!(of(Some("A7")), [50]);
    assert_eq!(of(Some("$SYS")), [0]);
    let shared = of(None);
    assert_eq!(shared.iter().sum::<u64>(), 11 * 50);
    assert!(
        shared.len() == 3 && shared.iter().all(|count| *count > 0),
        "{shared:?}"
    );
    count_through(&b, &a, &accounts()).await;
}

#[tokio::test]
async fn servers_with_other_wishes_find_together() {
    let (a, b) = pair(pool(2, &[]), pool(4, &["A1", "A2"])).await;
    connected(&[&a, &b], 7).await;
    count_through(&a, &b, &accounts()).await;
    let (a, b) = pair(pool(3, &["A1"]), pool(0, &[])).await;
    let routes = count_through(&a, &b, &accounts()).await;
    assert_eq!(routes.len(), 1);
    assert_eq!(routes[0].account, None);
}

#[tokio::test]
async fn the_pool_can_be_changed_while_servers_run() {
    let (a, b) = pair(pool(3, &[]), pool(3, &[])).await;
    connected(&[&a, &b], 4).await;
    let events = Arc::new(Mutex::new(Vec::new()));
    let log = events.clone();
    a.hub
        .routes
        .on_change(Arc::new(move |event| log.lock().push(event.up)));
    // Whoever dialled or not.
    a.hub.routes.reconfigure(pool(5, &["A3"]));
    connected(&[&a, &b], 7).await;
    count_through(&a, &b, &accounts()).await;
    b.hub.routes.reconfigure(pool(1, &["A3"]));
    a.hub.routes.reconfigure(pool(1, &[]));
    connected(&[&a, &b], 3).await;
    count_through(&b, &a, &accounts()).await;
    assert_eq!(*events.lock(), [true], "no server was taken for gone");
    // One connection for everything is another first connection.
    b.hub.routes.reconfigure(pool(0, &[]));
    connected(&[&a, &b], 1).await;
    count_through(&a, &b, &accounts()).await;
}
