//! What leafnode links carry, in each arrangement of servers.

use serde_json::Value;

use crate::Scenario;
use crate::delivery::Want::{Apart, Each, Imported, Never, OneOf};
use crate::delivery::{Probe, Subscriber, check};
use crate::lab::{Kind, Lab, cluster, listener, remote};
use crate::proxy::Proxy;
use crate::traffic::{exchange, no_responders, request, trace};

/// `B` imports from `A`, which also maps subjects.
pub const SHARING: &str = r#"accounts {
  A {
    users: [{user: a, password: p}]
    exports: [{stream: "events.>"}, {service: "work.*"}]
    mappings: {"old.*": "new.{{wildcard(1)}}"}
  }
  B {
    users: [{user: b, password: p}]
    imports: [
      {stream: {account: A, subject: "events.>"}, prefix: from}
      {service: {account: A, subject: "work.*"}, to: "ask.*"}
    ]
  }
}
"#;

pub fn scenarios() -> Vec<Scenario> {
    vec![
        Scenario::new("leaf traffic", traffic),
        Scenario::new("leaf queue preference and failover", queues),
        Scenario::new("leaf queue weights", weights),
        Scenario::new("leaf queue above and below", queue_above_and_below),
        Scenario::new("leaf imports on the hub", async |lab| {
            imports(lab, SHARING, "").await
        }),
        Scenario::new("leaf imports on the leaf", async |lab| {
            imports(lab, "", SHARING).await
        }),
        Scenario::new("leaf permissions", permissions),
        Scenario::new("leaf deny lists", deny_lists),
        Scenario::new("leaf clusters", clusters),
        Scenario::new("leaf clusters, imports on the hub", async |lab| {
            cluster_imports(lab, SHARING, "").await
        }),
        Scenario::new("leaf clusters, imports on the leaf", async |lab| {
            cluster_imports(lab, "", SHARING).await
        }),
        Scenario::new("leaf of two hubs", two_hubs),
        Scenario::new("leaf that may only respond", responses),
        Scenario::new("leaf chain", chain),
        Scenario::new("leaf that is the hub", dialing_hub),
        Scenario::new("leaf isolation by the hub", async |lab| {
            isolation(lab, "isolate_leafnode_interest: true", "").await
        }),
        Scenario::new("leaf isolation on request", async |lab| {
            isolation(lab, "", "request_isolation: true").await
        }),
        Scenario::new("leaf reconnects", reconnects),
        Scenario::new("leaf discovers hub servers", discovery),
        Scenario::new("leaf reload of remotes", reload),
        Scenario::new("leaf tracing", tracing),
    ]
}

pub fn hub(name: &str, options: &str) -> String {
    format!("leafnodes {{ {}{options}\n}}\n", listener(name))
}

pub fn leaf(remotes: &str) -> String {
    format!("leafnodes {{ remotes: [{remotes}] }}\n")
}

/// Remotes for both accounts.
pub fn both(address: &str) -> String {
    remote("A", address, "") + &remote("B", address, "")
}

async fn pair(lab: &Lab) {
    lab.start(lab.a, "hub", &hub("hub", "")).await;
    lab.start(lab.b, "leaf", &leaf(&both("hub.leaf"))).await;
}

async fn traffic(lab: &Lab) {
    pair(lab).await;
    let foreign = [
        lab.subscribe("b@hub", "t.>").await,
        lab.subscribe("b@leaf", "t.>").await,
    ];
    lab.delivers("b@hub", "other", [Never(&foreign[1])]).await;
    exchange(lab, "a@hub", "a@leaf").await;
    lab.delivers("b@hub", "other", [Never(&foreign[0]), Never(&foreign[1])])
        .await;
    lab.delivers("b@leaf", "other", [Never(&foreign[0])]).await;
    for subscriber in foreign {
        let mut messages = subscriber.client.messages();
        messages.retain(|it| it.sid == Subscriber::SID);
        assert!(messages.is_empty(), "another account received {messages:?}");
    }
}

async fn queues(lab: &Lab) {
    pair(lab).await;
    for (near, far, subject) in [("a@hub", "a@leaf", "down"), ("a@leaf", "a@hub", "up")] {
        let local = lab.subscribe(near, &format!("{subject} q")).await;
        let remote = lab.subscribe(far, &format!("{subject} q")).await;
        let plain = lab.subscribe(far, subject).await;
        let second = lab.subscribe(far, &format!("{subject} r")).await;
        let wants = [Each(&local), Never(&remote), Each(&plain), Each(&second)];
        lab.delivers(near, subject, wants).await;
        local.unsubscribe().await;
        let wants = [Never(&local), Each(&remote), Each(&plain), Each(&second)];
        lab.delivers(near, subject, wants).await;
    }
}

/// The hub must not choose the member behind the link on which a message arrived.
async fn queue_above_and_below(lab: &Lab) {
    let middle = hub("middle", &format!("\nremotes: [{}]", both("hub.leaf")));
    pair(lab).await;
    lab.start(lab.b, "middle", &middle).await;
    lab.start(lab.b, "edge", &leaf(&both("middle.leaf"))).await;
    let members = [
        lab.subscribe("a@leaf", "work q").await,
        lab.subscribe("a@edge", "work q").await,
    ];
    lab.delivers("a@middle", "work", [OneOf(members.iter().collect())])
        .await;
}

/// A leaf with nine members gets more than a leaf with one.
async fn weights(lab: &Lab) {
    pair(lab).await;
    lab.start(lab.b, "small", &leaf(&both("hub.leaf"))).await;
    let mut members = vec![lab.subscribe("a@small", "work q").await];
    for _ in 0..9 {
        members.push(lab.subscribe("a@leaf", "work q").await);
    }
    for _ in 0..10 {
        lab.delivers("a@hub", "work", [OneOf(members.iter().collect())])
            .await;
    }
    let count = |it: &Subscriber| {
        let messages = it.client.messages();
        messages
            .iter()
            .filter(|it| it.sid == Subscriber::SID)
            .count()
    };
    let (small, all) = (count(&members[0]), members.iter().map(count).sum::<usize>());
    // A tenth is expected, of at least 600.
    assert!(
        small > 0 && small * 3 < all,
        "one member of ten got {small} of {all}"
    );
}

async fn imports(lab: &Lab, on_hub: &str, on_leaf: &str) {
    lab.start(lab.a, "hub", &(hub("hub", "") + on_hub)).await;
    lab.start(lab.b, "leaf", &(leaf(&both("hub.leaf")) + on_leaf))
        .await;
    for (from, to) in [("hub", "leaf"), ("leaf", "hub"), ("leaf", "leaf")] {
        let named = shared(lab, from, to).await;
        // A request that crosses the link after its import names the link's account, except on a Weir spoke.
        let is_confined = match on_hub.is_empty() {
            true => to == "hub",
            false => to == "leaf" && lab.b == Kind::Nats,
        };
        assert_eq!(
            named,
            [if is_confined { "A" } else { "B" }],
            "from {from} to {to}"
        );
    }
    // A mapping applies where it is configured, also to what arrives over the link.
    let (mapping, other) = if on_hub.is_empty() {
        ("a@leaf", "a@hub")
    } else {
        ("a@hub", "a@leaf")
    };
    let (near, far) = (
        lab.subscribe(mapping, "new.*").await,
        lab.subscribe(other, "new.x").await,
    );
    lab.delivers(mapping, "old.x", [Each(&near), Each(&far)])
        .await;
    lab.delivers(other, "old.y", [Each(&near)]).await;
}

/// Uses the imports of [`SHARING`] between two servers. Returns the accounts that `Nats-Request-Info` names.
pub async fn shared(lab: &Lab, from: &str, to: &str) -> Vec<Value> {
    let name = format!("{from}-{to}");
    let plain = lab
        .subscribe(&format!("b@{to}"), &format!("from.events.{name}"))
        .await;
    let member = lab
        .subscribe(&format!("b@{to}"), &format!("from.events.{name} q"))
        .await;
    let unprefixed = lab.subscribe(&format!("b@{to}"), "events.>").await;
    let wants = [Imported(&plain), Imported(&member), Apart(&unprefixed)];
    lab.delivers(&format!("a@{from}"), &format!("events.{name}"), wants)
        .await;

    let responder = lab
        .subscribe(&format!("a@{to}"), &format!("work.{name}"))
        .await;
    let seen = request(
        lab,
        &format!("b@{from}"),
        &format!("ask.{name}"),
        &responder,
    )
    .await;
    let account = |info: &String| serde_json::from_str::<Value>(info).unwrap()["acc"].clone();
    let accounts: Vec<Value> = seen
        .header("Nats-Request-Info")
        .iter()
        .map(account)
        .collect();
    accounts
}

async fn permissions(lab: &Lab) {
    let accounts = r#"accounts { A { users: [
      {user: admin, password: p}
      {user: a, password: p, permissions: {
        publish: {allow: ["up.>", "fence.>"], deny: "up.secret"}
        subscribe: {allow: ["down.>", "fence.>"], deny: "down.secret"}
      }}
    ] } }"#;
    lab.start(lab.a, "hub", &(hub("hub", "") + accounts)).await;
    lab.start(lab.b, "leaf", &leaf(&remote("A", "hub.leaf", "")))
        .await;
    for (from, to, root) in [
        ("a@leaf", "admin@hub", "up"),
        ("admin@hub", "a@leaf", "down"),
    ] {
        restricted(lab, from, to, root).await;
        let other = lab.subscribe(to, "other").await;
        lab.delivers(from, "other", [Never(&other)]).await;
    }
}

async fn deny_lists(lab: &Lab) {
    lab.start(lab.a, "hub", &hub("hub", "")).await;
    let lists = r#"deny_exports: ["up.secret"], deny_imports: ["down.secret"]"#;
    lab.start(lab.b, "leaf", &leaf(&remote("A", "hub.leaf", lists)))
        .await;
    restricted(lab, "a@leaf", "a@hub", "up").await;
    restricted(lab, "a@hub", "a@leaf", "down").await;
}

/// `root.open` crosses the link and `root.secret` does not, whatever the subscription.
async fn restricted(lab: &Lab, from: &str, to: &str, root: &str) {
    let (open, secret) = (format!("{root}.open"), format!("{root}.secret"));
    let literal = lab.subscribe(to, &secret).await;
    let wildcard = lab.subscribe(to, &format!("{root}.>")).await;
    let member = lab.subscribe(to, &format!("{root}.* q")).await;
    let local = lab.subscribe(from, &secret).await;
    let wants = [
        Never(&literal),
        Never(&wildcard),
        Never(&member),
        Each(&local),
    ];
    lab.delivers(from, &secret, wants).await;
    lab.delivers(from, &open, [Each(&wildcard), Each(&member)])
        .await;
}

/// From each place, every place gets each message once, and so does a group with members in some of them.
pub async fn everywhere(lab: &Lab, places: &[&str]) {
    let mut plain = Vec::new();
    for place in places {
        plain.push(lab.subscribe(place, "all").await);
    }
    for (index, (one, other)) in places.iter().zip(places.iter().cycle().skip(1)).enumerate() {
        let group = format!("all q{index}");
        let members = [
            lab.subscribe(one, &group).await,
            lab.subscribe(other, &group).await,
        ];
        for from in places {
            let mut wants: Vec<_> = plain.iter().map(Each).collect();
            wants.push(OneOf(members.iter().collect()));
            let publisher = &lab.client(from).await;
            let probe = Probe {
                publisher,
                subject: "all",
                wants,
            };
            check(&[probe], 10).await;
        }
    }
}

async fn clusters(lab: &Lab) {
    for name in ["hub1", "hub2", "hub3"] {
        lab.start(lab.a, name, &(cluster("hub", 3, name) + &hub(name, "")))
            .await;
    }
    for (name, address) in [
        ("edge1", "hub1.leaf"),
        ("edge2", "hub1.leaf"),
        ("edge3", "hub2.leaf"),
    ] {
        lab.start(
            lab.b,
            name,
            &(cluster("edge", 3, name) + &leaf(&both(address))),
        )
        .await;
    }
    everywhere(
        lab,
        &[
            "a@hub1", "a@hub2", "a@edge1", "a@edge3", "a@hub3", "a@edge2",
        ],
    )
    .await;
    exchange(lab, "a@hub3", "a@edge2").await;

    // A member in the publisher's cluster is preferred to one across the link.
    let (on_hub, on_edge) = (
        lab.subscribe("a@hub3", "w q").await,
        lab.subscribe("a@edge3", "w q").await,
    );
    lab.delivers("a@hub1", "w", [Each(&on_hub), Never(&on_edge)])
        .await;
    lab.delivers("a@edge1", "w", [Never(&on_hub), Each(&on_edge)])
        .await;
}

async fn cluster_imports(lab: &Lab, on_hub: &str, on_leaf: &str) {
    for name in ["hub1", "hub2"] {
        lab.start(
            lab.a,
            name,
            &(cluster("hub", 2, name) + &hub(name, "") + on_hub),
        )
        .await;
    }
    for (name, address) in [("edge1", "hub1.leaf"), ("edge2", "hub2.leaf")] {
        lab.start(
            lab.b,
            name,
            &(cluster("edge", 2, name) + &leaf(&both(address)) + on_leaf),
        )
        .await;
    }
    for user in ["a", "b"] {
        let places = ["hub1", "hub2", "edge1", "edge2"].map(|name| format!("{user}@{name}"));
        everywhere(lab, &places.each_ref().map(String::as_str)).await;
    }
    for (from, to) in [
        ("hub1", "edge1"),
        ("hub1", "edge2"),
        ("edge1", "hub1"),
        ("edge1", "hub2"),
    ] {
        shared(lab, from, to).await;
    }
}

/// A leafnode does not connect its hubs with each other.
async fn two_hubs(lab: &Lab) {
    lab.start(lab.a, "left", &hub("left", "")).await;
    lab.start(lab.a, "right", &hub("right", "")).await;
    lab.start(
        lab.b,
        "leaf",
        &leaf(&(both("left.leaf") + &both("right.leaf"))),
    )
    .await;
    let (left, right) = (
        lab.subscribe("a@left", "x").await,
        lab.subscribe("a@right", "x").await,
    );
    let members = [
        lab.subscribe("a@left", "x q").await,
        lab.subscribe("a@right", "x q").await,
    ];
    lab.delivers(
        "a@leaf",
        "x",
        [Each(&left), Each(&right), OneOf(members.iter().collect())],
    )
    .await;
    let hidden = lab.subscribe("a@right", "hidden").await;
    lab.delivers("a@leaf", "hidden", [Each(&hidden)]).await;
    exchange(lab, "a@left", "a@leaf").await;
    no_responders(&lab.client("a@left").await, "hidden").await;
}

async fn responses(lab: &Lab) {
    let accounts = r#"accounts { A { users: [
      {user: admin, password: p}
      {user: a, password: p, permissions: {publish: ["fence.>", "_INBOX.>"], subscribe: ["work", "fence.>"]}}
    ] } }"#;
    lab.start(lab.a, "hub", &(hub("hub", "") + accounts)).await;
    lab.start(lab.b, "leaf", &leaf(&remote("A", "hub.leaf", "")))
        .await;
    request(
        lab,
        "admin@hub",
        "work",
        &lab.subscribe("a@leaf", "work q").await,
    )
    .await;
    let other = lab.subscribe("admin@hub", "other").await;
    lab.delivers("a@leaf", "other", [Never(&other)]).await;
}

async fn chain(lab: &Lab) {
    lab.start(lab.a, "top", &hub("top", "")).await;
    let up = |address| format!("remotes: [{}]", both(address));
    lab.start(lab.b, "middle", &hub("middle", &up("top.leaf")))
        .await;
    lab.start(lab.a, "left", &leaf(&both("middle.leaf"))).await;
    lab.start(lab.b, "right", &leaf(&both("middle.leaf"))).await;
    everywhere(lab, &["a@top", "a@left", "a@right", "a@middle"]).await;
    exchange(lab, "a@top", "a@left").await;
    exchange(lab, "a@left", "a@right").await;
}

/// One server dials two others and relays between them and its cluster.
async fn dialing_hub(lab: &Lab) {
    lab.start(lab.a, "left", &hub("left", "")).await;
    lab.start(lab.a, "right", &hub("right", "")).await;
    let remotes = remote("A", "left.leaf", "hub: true") + &remote("A", "right.leaf", "hub: true");
    lab.start(
        lab.b,
        "core1",
        &(cluster("core", 2, "core1") + &leaf(&remotes)),
    )
    .await;
    lab.start(lab.b, "core2", &cluster("core", 2, "core2"))
        .await;
    everywhere(lab, &["a@left", "a@right", "a@core1", "a@core2"]).await;
    exchange(lab, "a@left", "a@core2").await;
}

async fn isolation(lab: &Lab, on_hub: &str, on_remote: &str) {
    for name in ["hub1", "hub2"] {
        lab.start(lab.a, name, &(cluster("hub", 2, name) + &hub(name, on_hub)))
            .await;
    }
    for (name, address) in [
        ("one", "hub1.leaf"),
        ("near", "hub1.leaf"),
        ("far", "hub2.leaf"),
    ] {
        lab.start(lab.b, name, &leaf(&remote("A", address, on_remote)))
            .await;
    }
    exchange(lab, "a@one", "a@hub2").await;
    for other in ["near", "far"] {
        let hidden = lab.subscribe(&format!("a@{other}"), other).await;
        lab.delivers("a@hub1", other, [Each(&hidden)]).await;
        // Interest that the hub learned later has reached the leaf.
        let later = lab.subscribe("a@hub1", "later").await;
        lab.delivers("a@one", "later", [Each(&later)]).await;
        no_responders(&lab.client("a@one").await, other).await;
    }
}

async fn reconnects(lab: &Lab) {
    let proxy = Proxy::start(lab, "hub.leaf").await;
    lab.start(lab.b, "leaf", &leaf(&both("hub.leaf.via"))).await;
    let (old, member) = (
        lab.subscribe("a@leaf", "old").await,
        lab.subscribe("a@leaf", "old q").await,
    );
    lab.start(lab.a, "hub", &hub("hub", "")).await;
    lab.delivers("a@hub", "old", [Each(&old), Each(&member)])
        .await;

    proxy.cut();
    no_responders(&lab.client("a@hub").await, "old").await;
    let new = lab.subscribe("a@hub", "new").await;
    proxy.heal();
    lab.delivers("a@leaf", "new", [Each(&new)]).await;

    lab.kill("hub");
    lab.start(lab.a, "hub", &hub("hub", "")).await;
    lab.delivers("a@hub", "old", [Each(&old), Each(&member)])
        .await;
    no_responders(&lab.client("a@leaf").await, "new").await;
}

async fn discovery(lab: &Lab) {
    for name in ["hub1", "hub2"] {
        let leafnodes = format!("leafnodes {{ listen: \"<{name}.leaf>\" }}");
        lab.start(lab.a, name, &(cluster("hub", 2, name) + &leafnodes))
            .await;
    }
    lab.start(lab.b, "leaf", &leaf(&remote("A", "hub1.leaf", "")))
        .await;
    exchange(lab, "a@hub2", "a@leaf").await;
    lab.kill("hub1");
    exchange(lab, "a@hub2", "a@leaf").await;
}

async fn reload(lab: &Lab) {
    lab.start(lab.a, "hub", &hub("hub", "")).await;
    let a = remote("A", "hub.leaf", "");
    lab.start(lab.b, "leaf", &leaf(&a)).await;
    let (kept, added) = (
        lab.subscribe("a@leaf", "x").await,
        lab.subscribe("b@leaf", "x").await,
    );
    for b in [remote("B", "hub.leaf", "disabled: true"), String::new()] {
        lab.reload("leaf", &leaf(&both("hub.leaf"))).await;
        lab.delivers("b@hub", "x", [Each(&added)]).await;
        lab.reload("leaf", &leaf(&format!("{a}{b}"))).await;
        no_responders(&lab.client("b@hub").await, "x").await;
        lab.delivers("a@hub", "x", [Each(&kept)]).await;
    }
}

async fn tracing(lab: &Lab) {
    pair(lab).await;
    lab.start(lab.b, "other", &leaf(&both("hub.leaf"))).await;
    trace(lab, "a@leaf", "a@other", 3).await;
}
