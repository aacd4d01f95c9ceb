//! Five servers whose connections break and heal.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use sockets::{Delivery, Publish, SubscriptionId};

use crate::{
    support::{Server, eventually},
    way::{GROUPS, Way},
};

const SERVERS: usize = 5;
/// The first connection to each other server, and the default pool.
const CONNECTIONS: usize = 4;
const ACCOUNT: &str = "$G";

/// How often each server has had each message.
#[derive(Default)]
struct Seen(Mutex<HashMap<(u64, usize), usize>>);

impl Seen {
    fn listen(
        self: &Arc<Self>,
        server: &Server,
        number: usize,
        subject: &str,
        queue: Option<&str>,
    ) -> SubscriptionId {
        let seen = self.clone();
        let handler = move |delivery: &Delivery<'_>| {
            let message = String::from_utf8_lossy(delivery.payload()).parse().unwrap();
            *seen.0.lock().entry((message, number)).or_default() += 1;
        };
        let handler = Arc::new(handler);
        server
            .hub
            .router
            .subscribe(ACCOUNT, subject, queue, handler)
    }

    /// How many messages from this one on have arrived.
    fn since(&self, first: u64) -> usize {
        let seen = self.0.lock();
        let later = seen.iter().filter(|((message, _), _)| *message >= first);
        later.map(|(_, times)| times).sum()
    }

    /// No server had anything twice.
    fn assert_no_duplicates(&self) {
        let seen = self.0.lock();
        let twice = seen.iter().find(|(_, times)| **times > 1);
        assert_eq!(twice, None, "(message, server) and how often");
    }
}

fn publish(server: &Server, subject: &str, message: u64) {
    let account = server.hub.router.account(ACCOUNT);
    let text = message.to_string();
    let message = Publish {
        subject: subject.as_bytes(),
        payload: text.as_bytes(),
        ..Publish::default()
    };
    server.hub.router.publish(&account, &message);
}

/// Every server has all connections, and knows what the others want: all of them listen to `all`, and
/// all but the first are members of the group.
async fn healed(servers: &[(Way, Server)]) {
    let knows_all = |number: usize| {
        let routes = servers[number].1.hub.routes.snapshots();
        let wanted: usize = routes
            .iter()
            .map(|route| route.connection.subscriptions)
            .sum();
        let members = (1..SERVERS).filter(|other| *other != number).count();
        routes.len() == (SERVERS - 1) * CONNECTIONS && wanted == SERVERS - 1 + members
    };
    eventually("all routes are up", || (0..SERVERS).all(knows_all)).await;
}

/// Every connection is another one: a server that has not noticed yet that one broke would lose messages.
async fn renewed(servers: &[(Way, Server)]) {
    let connections = |(_, server): &(Way, Server)| -> HashSet<u64> {
        let routes = server.hub.routes.snapshots();
        routes.iter().map(|route| route.connection.cid).collect()
    };
    let old: Vec<_> = servers.iter().map(connections).collect();
    for (way, _) in servers {
        way.cut_all();
    }
    eventually("the old routes are gone", || {
        let mut all = servers.iter().map(connections).zip(&old);
        all.all(|(now, old)| now.is_disjoint(old))
    })
    .await;
    healed(servers).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_and_queue_groups_are_right_while_routes_break_and_heal() {
    const MESSAGES: u64 = 1000;
    let mut servers = Vec::new();
    for number in 0..SERVERS {
        servers.push(Way::to_member(&format!("N{number}")).await);
    }
    let urls: Vec<_> = servers.iter().map(|(way, _)| way.url()).collect();
    let (all, team): (Arc<Seen>, Arc<Seen>) = Default::default();
    for (number, (_, server)) in servers.iter().enumerate() {
        server.hub.routes.set_routes(&urls);
        all.listen(server, number, "all", None);
        if number > 0 {
            team.listen(server, number, "work", Some("team"));
        }
    }
    healed(&servers).await;

    // While connections break, messages get lost, but none arrives twice.
    for message in 0..MESSAGES {
        let from = &servers[message as usize % SERVERS].1;
        publish(from, "all", message);
        publish(from, "work", message);
        if message % 20 == 0 {
            let cut = message as usize / 20;
            servers[cut % SERVERS].0.cut(cut % GROUPS);
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
    healed(&servers).await;
    renewed(&servers).await;
    all.assert_no_duplicates();
    {
        let mut members = HashMap::new();
        for ((message, _), times) in team.0.lock().iter() {
            *members.entry(*message).or_insert(0) += times;
        }
        let twice = members.iter().find(|(_, times)| **times > 1);
        assert_eq!(twice, None, "one member has each message");
    }

    // Afterwards everything arrives, and the members without a publisher beside them share the work.
    for message in MESSAGES..2 * MESSAGES {
        publish(&servers[0].1, "all", message);
        publish(&servers[0].1, "work", message);
    }
    let expected = (MESSAGES as usize * SERVERS, MESSAGES as usize);
    let arrived = || (all.since(MESSAGES), team.since(MESSAGES));
    eventually("everything arrived", || {
        let (all, team) = arrived();
        all >= expected.0 && team >= expected.1
    })
    .await;
    assert_eq!(arrived(), expected);
    all.assert_no_duplicates();
    for member in 1..SERVERS {
        let seen = team.0.lock();
        let share = seen
            .keys()
            .filter(|(message, server)| *message >= MESSAGES && *server == member);
        let share = share.count();
        assert!((150..350).contains(&share), "member {member} had {share}");
    }
}

/// Ordinary pings would take 90 s, which is past the tests' deadline.
#[tokio::test]
async fn pooled_routes_that_go_silent_are_replaced() {
    let (a, b) = (Way::to_member("A").await, Way::to_member("B").await);
    a.1.hub.routes.set_routes(&[b.0.url()]);
    let heard = b.1.hear("after", None);
    let connections = |server: &Server| -> HashSet<u64> {
        let routes = server.hub.routes.snapshots();
        routes.iter().map(|route| route.connection.cid).collect()
    };
    let is_whole = || [&a.1, &b.1].map(|it| connections(it).len()) == [CONNECTIONS; 2];
    eventually("the pool is up", is_whole).await;
    a.1.learns("after").await;
    let old = [&a.1, &b.1].map(connections);

    a.0.silence_all();
    b.0.silence_all();
    eventually("every connection is replaced", || {
        let now = [&a.1, &b.1].map(connections);
        is_whole() && now[0].is_disjoint(&old[0]) && now[1].is_disjoint(&old[1])
    })
    .await;
    a.1.learns("after").await;
    a.1.say("after");
    heard.until("after").await;
}
